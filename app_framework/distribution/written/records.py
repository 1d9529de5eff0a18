"""The records of a log, and the position of a table in it. They are stored, so the names of their fields stay."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from app_framework.database.loading.conversions import is_widening
from app_framework.database.model.datatype import DataType

Columns = Mapping[str, str]
"""Types in SQL, by the name of their column in lower case. The names of types in results would lose nanoseconds."""


@dataclass(frozen=True, slots=True)
class Payload:
    """Rows as compressed Arrow, which are not stored yet."""

    data: bytes
    columns: Columns  # those with a value
    size: int  # the bytes that count for the limit of the table


@dataclass(frozen=True, slots=True)
class Entry:
    """An insert, or the delete of the rows with certain values. Its key is its number."""

    number: int
    id: str
    after: str  # the id of the entry before it
    deletes_by: Columns | None = None  # the columns that a delete compares, which are none for all rows
    data: str = ""  # a small payload, in base64
    pieces: int = 0  # the number of pieces of a large one


@dataclass(frozen=True, slots=True)
class Base:
    """All rows after some entry. The log no longer has that entry, or any before it."""

    number: int
    id: str  # names its pieces
    after: str  # the id of that entry
    pieces: int
    size: int


@dataclass(frozen=True, slots=True)
class Head:
    """The state of a log. Every change of the log replaces it with a compare-and-set."""

    origin: str  # distinguishes the log from another one of the same table
    first_rows: str  # the digest of the rows with which it began; empty without any
    key: tuple[str, ...]
    base: Base
    number: int  # that of the last entry
    id: str
    size: int = 0  # that of the entries after the base
    columns: Columns = field(default_factory=dict)  # all that ever had a value, each with its widest type

    def add(self, entry: Entry, payload: Payload) -> Head:
        """Return the head after an entry."""
        columns = dict(self.columns)
        if entry.deletes_by is None:
            for name, kind in payload.columns.items():
                if name not in columns or holds(kind, columns[name]):
                    columns[name] = kind
        return replace(self, number=entry.number, id=entry.id, size=self.size + payload.size, columns=columns)


@dataclass(frozen=True, slots=True)
class Position:
    """The last entry that a table has. It is stored in the same commit."""

    origin: str
    number: int
    id: str
    columns: Columns  # those of the table at that time
    version: int  # with the number of rows, it shows whether the table was changed without its log
    rows: int


def holds(kind: str, other: str) -> bool:
    """Return whether a type has all values of another one.

    >>> holds("BIGINT", "INTEGER"), holds("INTEGER", "BIGINT")
    (True, False)
    """
    return kind == other or is_widening(DataType.of_engine(other), DataType.of_engine(kind))
