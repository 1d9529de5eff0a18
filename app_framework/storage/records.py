"""Records of databases and keyed tables, and their form in the file in which a node keeps the last ones."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, ClassVar, Protocol, Self


class StoredRecord(Protocol):
    """The record of a database or a keyed table, as the consensus store has it. It is a frozen dataclass."""

    __dataclass_fields__: ClassVar[dict[str, Any]]

    @property
    def id(self) -> str:
        """An id that is created with it."""

    @property
    def key(self) -> str:
        """The key in the consensus store."""

    @property
    def revision(self) -> int:
        """The revision in the consensus store; 0 if it was not written."""

    @property
    def is_deleted(self) -> bool:
        """Whether it was deleted."""

    @property
    def unaware(self) -> tuple[str, ...]:
        """The nodes that have not seen the deletion yet."""

    def to_bytes(self) -> bytes:
        """Return the value for the consensus store."""

    @classmethod
    def from_bytes(cls, value: bytes, revision: int) -> Self:
        """Return the record of a value in the consensus store."""


def encode_record(record: StoredRecord) -> dict[str, Any]:
    """Return a record with its revision, for JSON."""
    return {"revision": record.revision, "record": json.loads(record.to_bytes())}


def decode_record[Record: StoredRecord](kind: type[Record], stored: Mapping[str, Any]) -> Record:
    """Return the record that `encode_record` was given."""
    return kind.from_bytes(json.dumps(stored["record"]).encode(), stored["revision"])
