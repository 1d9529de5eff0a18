"""File with the records that a node knew last, so that it can start while the consensus store cannot be reached."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from app_framework._internal.files.disk import replace_file
from app_framework.documents.placement.record import DatabaseRecord
from app_framework.storage.records import decode_record, encode_record

_logger = logging.getLogger("app_framework.documents.record_file")

NAME = "databases.json"
FORMAT = 1


@dataclass(slots=True)
class KnownRecords:
    """The records that a node knows."""

    cluster: str = ""  # the id of the cluster to which their revisions belong
    records: dict[str, DatabaseRecord] = field(default_factory=dict)  # the records of the cluster
    # Databases of this node that the cluster does not have, because it has others with their names.
    conflicting: dict[str, DatabaseRecord] = field(default_factory=dict)

    def copy(self) -> KnownRecords:
        """Return a copy for another thread. Records themselves never change."""
        return KnownRecords(self.cluster, dict(self.records), dict(self.conflicting))


def read_records(folder: Path) -> KnownRecords:
    """Return the records in the folder of a node; none if it has no such file."""
    path = folder / NAME
    if not path.exists():
        return KnownRecords()
    try:
        stored = json.loads(path.read_bytes())
    except ValueError:
        _logger.warning("%s is damaged; the databases are opened when the consensus store responds", path)
        return KnownRecords()
    return KnownRecords(stored["cluster"], _decode_records(stored["records"]), _decode_records(stored["strangers"]))


def write_records(folder: Path, known: KnownRecords) -> None:
    """Replace the file. It is always complete, also after a power failure."""
    stored = {
        "format": FORMAT,
        "cluster": known.cluster,
        "records": [encode_record(record) for record in known.records.values()],
        "strangers": [encode_record(record) for record in known.conflicting.values()],
    }
    replace_file(folder / NAME, json.dumps(stored).encode())


def _decode_records(stored: Iterable[Mapping[str, Any]]) -> dict[str, DatabaseRecord]:
    records = [decode_record(DatabaseRecord, document) for document in stored]
    return {record.name: record for record in records}
