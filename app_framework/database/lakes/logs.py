"""The two questions about the log of a table that are answered without its library."""

from __future__ import annotations

import gzip
import json
from typing import Any

from app_framework.database.files.errors import FileRefusedError
from app_framework.database.files.formats import LakeFormat
from app_framework.database.lakes.folder import DELTA_COMMIT, DELTA_LOG, ICEBERG_LOG, ICEBERG_METADATA, Folder


def find_metadata(table: Folder) -> str:
    """Return the name of the newest file of metadata of an Iceberg table.

    Raises:
        FileRefusedError: there is none, or only the catalog knows which one counts.
    """
    numbered: dict[int, list[str]] = {}
    for name in (table / ICEBERG_LOG).list_names():
        if found := ICEBERG_METADATA.fullmatch(name):
            numbered.setdefault(int(found[1]), []).append(name)
    if not numbered:
        raise FileRefusedError("there is no Iceberg table", file=str(table))
    # A commit that failed leaves a second file with its number. A table that was created again begins at 0.
    oldest, newest = numbered[min(numbered)], numbered[max(numbered)]
    if len(newest) > 1 or len({_read_metadata(table, name).get("table-uuid") for name in {*oldest, *newest}}) > 1:
        advice = "Name the table with its `catalog`, or the file of metadata that is current"
        raise FileRefusedError("its metadata has several histories", file=str(table), advice=advice)
    return newest[0]


def has_only_appends(table: Folder, kind: LakeFormat) -> bool:
    """Return whether the log is complete, and shows that no row was ever removed."""
    try:
        if kind == "iceberg":
            metadata = _read_metadata(table, find_metadata(table))
            left = {each["snapshot-id"]: each for each in metadata["snapshots"]}
            current = metadata["current-snapshot-id"]
            while current is not None and left[current]["summary"]["operation"] == "append":
                first = left.pop(current)
                current = first.get("parent-snapshot-id")
                if current is None:  # which it may also be because the parent has expired
                    return not left and first.get("sequence-number", 0) <= 1
            return False
        log = table / DELTA_LOG
        commits = sorted(filter(DELTA_COMMIT.fullmatch, log.list_names()))
        actions = (json.loads(line) for name in commits for line in log.read(name).splitlines() if line.strip())
        removes = (each.get("remove") or (each.get("add") or {}).get("deletionVector") for each in actions)
        return commits[-1] == f"{len(commits) - 1:020}.json" and not any(removes)
    except (FileRefusedError, OSError, ValueError, LookupError):
        return False


def _read_metadata(table: Folder, name: str) -> Any:
    content = (table / ICEBERG_LOG).read(name)
    return json.loads(gzip.decompress(content) if ".gz." in name else content)
