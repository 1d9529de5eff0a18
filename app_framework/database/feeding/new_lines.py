"""A copy that parses only the lines of CSV that the last one did not have. It knows the others by their hashes.

This takes the key of each row and up to 16 more bytes of memory. All lines are parsed after a start or a failed poll,
in placed tables, and without NumPy and pyarrow.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import compress
from pathlib import Path
from typing import TYPE_CHECKING, override

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from app_framework._internal.tabular.datatype import DataType
from app_framework._internal.tabular.quoting import names, quote
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.feeding.row_copy import MEMORY_BYTES, READ, RowCopy
from app_framework.database.model.changes import Change
from app_framework.database.model.schema import TableSchema

if TYPE_CHECKING:
    from app_framework.database.limits import DatabaseLimits

LINES_MAX = 10_000_000
"""The largest number of lines that are remembered. Their keys may take `MEMORY_BYTES`."""
_KEYS = "#keys"


class AllLinesNeededError(Exception):
    """Raised when the new lines are not enough to decide what has changed."""


@dataclass(frozen=True)
class KnownLines:
    """The lines of all rows of a table. Python's hashes hold only in this process, so they are never stored."""

    hashes: npt.NDArray[np.int64]  # sorted
    keys: pa.Table  # in the same order
    types: Mapping[str, DataType | None]  # with other types, an equal line may be another row

    def find_places(self, wanted: npt.NDArray[np.int64]) -> npt.NDArray[np.int32]:
        """Return the place of each hash, or any place for an unknown one.

        Hashes are evenly spread, so their first bits nearly give the place. A binary search takes five times as long.
        """
        places = self._first_places[self._cut_prefixes(wanted)]
        last = len(self.hashes) - 1
        unfinished = np.flatnonzero(self.hashes[places] < wanted)
        while len(unfinished := unfinished[places[unfinished] < last]):
            places[unfinished] += 1
            unfinished = unfinished[self.hashes[places[unfinished]] < wanted[unfinished]]
        return places

    @cached_property
    def _first_places(self) -> npt.NDArray[np.int32]:
        """The place at which the hashes with each prefix begin."""
        counts = np.bincount(self._cut_prefixes(self.hashes), minlength=1 << self._prefix_bits)
        return np.minimum(counts.cumsum() - counts, len(self.hashes) - 1).astype(np.int32)

    @property
    def _prefix_bits(self) -> int:
        return len(self.hashes).bit_length()

    def _cut_prefixes(self, hashes: npt.NDArray[np.int64]) -> npt.NDArray[np.int64]:
        """Return the first bits of hashes, as numbers from 0 in the same order."""
        return (hashes >> (64 - self._prefix_bits)) + (1 << (self._prefix_bits - 1))


class NewLines(RowCopy):
    """The rows whose lines are new. They replace the rows whose lines are gone. The order of lines does not matter.

    Args:
        table: the table. It has a key, and is not placed.
        limits: the limits of the database that has the table.
        known: the lines of its rows; None to parse all.
    """

    def __init__(self, table: TableSchema, limits: DatabaseLimits, known: KnownLines | None) -> None:
        super().__init__(table, limits)
        self._known = known
        self._types: Mapping[str, DataType | None] = {}
        self._has_come = np.zeros(len(known.hashes) if known else 0, np.bool_)  # for each known line
        self._received = 0
        self._parsed = 0
        self._new_hashes = [np.empty(0, np.int64)]

    @override
    def select_lines(self, lines: Sequence[bytes]) -> bytes:
        hashes = np.fromiter(map(hash, lines), np.int64, len(lines))
        self._received += len(lines)
        if self._known is not None:
            places = self._known.find_places(hashes)
            is_new = self._known.hashes[places] != hashes
            self._has_come[places[~is_new]] = True
            hashes = hashes[is_new]
            lines = [*compress(lines, is_new.tolist())] if len(hashes) else []
        self._parsed += len(lines)
        if self._received <= LINES_MAX:
            self._new_hashes.append(hashes)
        return b"".join(lines)

    @override
    def read_csv(self, path: Path, types: Mapping[str, DataType | None]) -> None:
        self._types = types
        super().read_csv(path, types)

    @override
    def differences(self, held: Cursor) -> list[Change]:
        """Return the changes after which the table has the rows of all lines that have come.

        Raises:
            AllLinesNeededError: a line or a key has come twice, types have changed, or the table has lost rows.
            InvalidRowsError: a key is null, or several rows have it.
        """
        known = self._known
        if known is None:
            return super().differences(held)
        table = quote(self._table.name)
        has_repeats = self._received - self._parsed != np.count_nonzero(self._has_come)
        if has_repeats or known.types != self._types or held.count(f"SELECT count(*) FROM {table}") != len(known.keys):
            raise AllLinesNeededError
        if self._is_unchanged:
            return []
        key = names(self._table.key)
        with self._cursor.registered(_KEYS, known.keys.filter(self._has_come)):
            if self._cursor.count(f"SELECT count(*) FROM {quote(_KEYS)} SEMI JOIN {READ} USING ({key})"):
                raise AllLinesNeededError
        with held.registered(_KEYS, known.keys.filter(~self._has_come)):
            return self._compare(held, f"{table} SEMI JOIN {quote(_KEYS)} USING ({key})")

    def list_all_lines(self) -> KnownLines | None:
        """Return the lines that the table has when the differences are committed; None for none or too many."""
        if not 0 < self._received <= LINES_MAX or self._parsed != self.count:
            return None
        if self._is_unchanged:
            return self._known
        hashes = np.concatenate(self._new_hashes)
        keys: pa.Table = self._cursor.arrow(f"SELECT {names(self._table.key)} FROM {READ}")  # in the order of the lines
        if self._known is not None:
            hashes = np.concatenate([self._known.hashes[self._has_come], hashes])
            keys = pa.concat_tables([self._known.keys.filter(self._has_come), keys])
        if keys.nbytes > MEMORY_BYTES:
            return None
        order = hashes.argsort(kind="stable" if self._known else None)  # a stable sort is quick if most are sorted
        return KnownLines(hashes[order], keys.take(order), self._types)

    @property
    def _is_unchanged(self) -> bool:
        return not self._parsed and bool(self._has_come.all())

    @override
    def _replace_all(self) -> list[Change]:
        if self._parsed != self._received:
            raise AllLinesNeededError
        return super()._replace_all()
