"""Indexes in memory that find the rows of a few keys without reading all keys of a table.

An index maps hashes of keys to rowids. It consists of up to two sorted scratch tables, called runs: one for most rows,
and one for recent rows. Rows behind the last run are scanned. Entries are only hints, because the key of each row is
compared. Deletions and rollbacks therefore need no upkeep. Checkpoints do, because they can give rows other rowids.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

import logging
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import wait
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from itertools import zip_longest
from typing import TYPE_CHECKING, NamedTuple

from app_framework._internal.tabular.quoting import ROW_NUMBER, names, quote
from app_framework._internal.tabular.rows import Row, whole
from app_framework._internal.tabular.version_columns import ID
from app_framework.database.engine.query_pool import PendingResult, QueryPool
from app_framework.database.engine.scratch import Scratch
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.history import Effect, match_rowids, present_rows

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor, Engine

_logger = logging.getLogger("app_framework.database.key_index")

INDEXED_ROWS_MIN = 16_384
"""The number of rows below which a scan is as fast as an index."""
SCANNED_ROWS_MAX = 4_096
"""The number of rows behind the last run from which the run of recent rows is built again."""
RECENT_ROWS_MAX = 400_000
"""The number of recent rows from which the whole index is built again."""
STALE_SHARE_MAX = 0.25
"""The share of entries without a row from which the whole index is built again. It bounds the memory for each row."""
LOOKUPS_BEFORE_BUILD = 2
LOOKUPS_AFTER_FAILURE = 1_000
SCANS_WORTH_WAITING = 10
"""A lookup waits for a missing index as long as this many scans would take."""
SORTED_ROW_BYTES = 64
"""A generous estimate of the memory that a build takes for each row, if the limit allows it."""
BUILD_TIMEOUT_S = 3_600.0
BLOCK_ROWS = 16_384
"""The number of rowids that share a checksum, which shows whether a checkpoint has moved one of their rows."""


class KeyIndexes:
    """The indexes of a database. Only the writer uses them, but another thread builds them.

    Args:
        engine: the engine of the database.
        scratch: the catalog for the runs, which counts towards the engine's memory limit.
        builder: runs one build at a time.
    """

    def __init__(self, engine: Engine, scratch: Scratch, builder: QueryPool) -> None:
        self._engine = engine
        self._scratch = scratch
        self._builder = builder
        self._indexes: dict[tuple[str, tuple[str, ...]], KeyIndex] = {}

    def find_rows(self, cursor: Cursor, table: TableSchema, keys: KeyQuery) -> dict[int, int]:
        """Return the rowids of master's rows with some keys, each with the number of its key."""
        return self._get_index(table, keys.columns).find_rows(cursor, keys)

    def find_candidates(self, cursor: Cursor, table: TableSchema, keys: KeyQuery) -> list[Candidate]:
        """Return the rows of master that may have some keys, for a statement that compares their keys itself."""
        return self._get_index(table, keys.columns).find_candidates(cursor, keys)

    def count_changes(self, effects: Mapping[str, Effect]) -> None:
        """Take note of the rows that a transaction has added and removed."""
        for index in self._indexes.values():
            if effect := effects.get(index.table.name):
                index.has_history = True
                index.unindexed += effect.added
                index.stale += effect.removed

    @property
    def is_building(self) -> bool:
        """Whether a run is being built."""
        return any(index.build is not None and not index.build.future.done() for index in self._indexes.values())

    def maintain(self, cursor: Cursor) -> bool:
        """Start to use finished runs and begin a build that is due, between transactions. Return whether one runs."""
        for index in self._indexes.values():
            index.finish_build(cursor)
            if not self.is_building and (start := index.plan_build(cursor)) is not None:
                self._engine.stop_automatic_checkpoints()
                build = partial(index.build_run, name=self._scratch.new_table(cursor), start=start)
                index.build = self._builder.submit(build, BUILD_TIMEOUT_S)
                index.finish_build(cursor)
        return any(index.build is not None for index in self._indexes.values())

    def await_builds(self, cursor: Cursor, tables: Sequence[str]) -> None:
        """Wait briefly for the first indexes of some tables, to save a scan. Call this between transactions."""
        for index in self._indexes.values():
            if index.build is not None and index.table.name in tables:
                until_s = time.monotonic() + (0 if index.runs else SCANS_WORTH_WAITING * index.scan_s)
                while time.monotonic() < until_s and wait([index.build.future], 0.01).not_done:
                    cursor.check_wanted()
                index.finish_build(cursor)

    def await_memory(self, cursor: Cursor) -> None:
        """Wait for a build that may fill the memory. It can use the disk, but the deletions of a commit cannot."""
        for index in self._indexes.values():
            if index.build is not None and SORTED_ROW_BYTES * index.planned_rows > self._engine.memory_limit:
                while wait([index.build.future], 0.01).not_done:
                    cursor.check_wanted()

    @contextmanager
    def moving_rows(self) -> Iterator[None]:
        """Cut each index at the first row that a checkpoint in the block moves."""
        with closing(self._engine.cursor()) as cursor, ExitStack() as watching:
            for index in self._indexes.values():
                if index.build is not None:
                    wait([index.build.future])
                    index.finish_build(cursor)
                if index.runs:
                    watching.callback(index.forget_moved, cursor, _read_blocks(cursor, index.table))
            yield

    def forget(self) -> None:
        """Start without indexes, after the engine was opened again."""
        self._indexes = {}

    def close(self) -> None:
        """Stop a running build."""
        self._builder.close()

    def _get_index(self, table: TableSchema, columns: tuple[str, ...]) -> KeyIndex:
        if (table.name, columns) not in self._indexes:
            self._indexes[table.name, columns] = KeyIndex(table, columns)
        return self._indexes[table.name, columns]


def has_rowids(table: TableSchema) -> bool:
    """Return whether SQL can read the rowids of a table. A column with this name hides them."""
    return "rowid" not in map(str.lower, table.columns)


@dataclass(frozen=True, slots=True)
class KeyQuery:
    """Numbered keys, as SQL."""

    columns: tuple[str, ...]  # the columns of the table with which the keys are compared
    values: Sequence[str]  # an expression for each column
    source: str = ""  # the relation of these expressions, with the column `ROW_NUMBER`; empty for a single key
    parameters: Sequence[object] = ()  # the values of $1, $2 and so on

    @classmethod
    def of_values(cls, table: TableSchema, columns: tuple[str, ...], keys: Sequence[Sequence[object]]) -> KeyQuery:
        """Return the query for at least one key. They are numbered from 0."""
        types = [*enumerate((table.columns[name].type.sql for name in columns), 1)]
        if len(keys) == 1:
            return cls(columns, [f"TRY_CAST(${n} AS {kind})" for n, kind in types], "", keys[0])
        lists = ", ".join(f'TRY_CAST(unnest(${n}) AS {kind}) AS "#{n}"' for n, kind in types)
        source = f"(SELECT {lists}, unnest(range(${len(types) + 1})) AS {quote(ROW_NUMBER)}) AS sought"
        return cls(
            columns, [f'sought."#{n}"' for n, _ in types], source, [*map(list, zip(*keys, strict=True)), len(keys)]
        )

    @classmethod
    def of_batch(cls, table: TableSchema, batch: str) -> KeyQuery:
        """Return the query for the keys of a temporary table with numbered rows."""
        values = [f"CAST(sought.{quote(name)} AS {table.columns[name].type.sql})" for name in table.key]
        return cls(table.key, values, f"{batch} AS sought")

    def match(self, rows: str) -> str:
        """Return the SQL of the rowid and the number of the key, for `rows` that have their rowids in `ID`."""
        pairs = zip(self.columns, self.values, strict=True)
        same = " AND ".join(f"held.{quote(name)} = {value}" for name, value in pairs)
        if not self.source:
            return f"SELECT {quote(ID)}, 0 FROM ({rows}) AS held WHERE {same}"
        return f"SELECT {quote(ID)}, sought.{quote(ROW_NUMBER)} FROM ({rows}) AS held JOIN {self.source} ON {same}"

    def match_hash(self, run: str) -> str:
        """Return the SQL of the rowid and the number of the key, for the entries of a run with the hash of a key."""
        same = f"held.key_hash = {_write_hash(self.values)}"
        if not self.source:
            return f"SELECT held.place, 0 FROM {run} AS held WHERE {same}"
        return f"SELECT held.place, sought.{quote(ROW_NUMBER)} FROM {run} AS held JOIN {self.source} ON {same}"


class Candidate(NamedTuple):
    """A row that may have a key."""

    rowid: int
    number: int  # the number of the key
    is_certain: bool  # whether the keys were compared, and not only their hashes


@dataclass(frozen=True, slots=True)
class Run:
    """A scratch table with the hashes and rowids of a range of rows, sorted by hash."""

    name: str  # the table, as SQL
    start: int  # the first rowid
    end: int  # the rowid behind the last one for which the entries are valid
    entries: int


class KeyIndex:
    """The index of some columns of a table."""

    def __init__(self, table: TableSchema, columns: tuple[str, ...]) -> None:
        self.table = table
        self.runs: list[Run] = []
        self.build: PendingResult[Run] | None = None
        self.has_history = False  # the transaction that creates the history may be rolled back
        self.unindexed = SCANNED_ROWS_MAX  # the rows that were added or moved since a build was last considered
        self.stale = 0  # the largest number of entries whose rows were removed or moved
        self.planned_rows = 0  # the rows of the last build
        self.scan_s = 0.0  # the time of the last scan for keys
        self._lookups_needed = LOOKUPS_BEFORE_BUILD
        self._columns = columns
        self._rows = f"SELECT rowid AS {quote(ID)}, {names(columns)} FROM {present_rows(table)}"

    def find_rows(self, cursor: Cursor, keys: KeyQuery) -> dict[int, int]:
        """Return the rowids of the rows with some keys, including rows of the open transaction."""
        candidates = self.find_candidates(cursor, keys)
        found = {candidate.rowid: candidate.number for candidate in candidates if candidate.is_certain}
        if hints := [candidate.rowid for candidate in candidates if not candidate.is_certain]:
            condition, bound = match_rowids(hints, len(keys.parameters) + 1)
            # OFFSET keeps the comparison out of the scan, where it would unpack all keys of a row group.
            rows = cursor.rows(keys.match(f"{self._rows} WHERE {condition} OFFSET 0"), [*keys.parameters, bound])
            found |= {whole(rowid): whole(number) for rowid, number in rows}
        return found

    def find_candidates(self, cursor: Cursor, keys: KeyQuery) -> list[Candidate]:
        """Return the rows behind the last run that have some keys, and the entries of the runs with their hashes."""
        self._lookups_needed -= 1
        recent = keys.match(f"{self._rows} WHERE rowid >= {self.runs[-1].end}" if self.runs else self._rows)
        parts = [f"SELECT *, true FROM ({recent})"]
        parts += [f"SELECT *, false FROM ({keys.match_hash(run.name)})" for run in self.runs]
        began_s = time.monotonic()
        found = cursor.rows(" UNION ALL ".join(parts), keys.parameters)
        self.scan_s = time.monotonic() - began_s
        return [Candidate(whole(rowid), whole(number), bool(is_certain)) for rowid, number, is_certain in found]

    def plan_build(self, cursor: Cursor) -> int | None:
        """Return the first rowid of a run that is worth building now. Drop an index that is no longer worth having."""
        is_stale = bool(self.runs) and self.stale > STALE_SHARE_MAX * sum(run.entries for run in self.runs)
        if self._lookups_needed > 0:
            if is_stale and self.build is None:
                self._replace_runs(cursor, [])
                self.unindexed += SCANNED_ROWS_MAX
            return None
        if self.build is not None or not self.has_history or not (is_stale or self.unindexed >= SCANNED_ROWS_MAX):
            return None
        start = self.runs[0].end if self.runs and not is_stale else 0
        rows = cursor.count(f"SELECT count(*) FROM {present_rows(self.table)} WHERE rowid >= ?", [start])
        self.unindexed = 0
        if not start and rows < INDEXED_ROWS_MIN:
            self._replace_runs(cursor, [])
            return None
        self._lookups_needed = 1
        self.planned_rows = rows
        if start and rows < RECENT_ROWS_MAX:
            return start
        self.planned_rows += start
        self.stale = 0
        return 0

    def build_run(self, cursor: Cursor, name: str, start: int) -> Run:
        """Create the run of all rows from a rowid on. Commits go on meanwhile, and their rows get later rowids."""
        rows = f"{present_rows(self.table)} WHERE rowid >= {start}"
        hashed = _write_hash([f"CAST({quote(c)} AS {self.table.columns[c].type.sql})" for c in self._columns])
        with cursor.transaction():
            is_narrow = cursor.count(f"SELECT max(rowid) FROM {rows}") < 2**32
            place = "CAST(rowid AS UINTEGER)" if is_narrow else "rowid"
            query = f"SELECT {hashed} AS key_hash, {place} AS place FROM {rows} ORDER BY 1"
            entries = cursor.count(f"CREATE TABLE {name} AS {query}")
            end = cursor.count(f"SELECT max(place) FROM {name}") + 1 if entries else start
        return Run(name, start, end, entries)

    def finish_build(self, cursor: Cursor) -> None:
        """Use the new run if its build has ended."""
        if self.build is None or not self.build.future.done():
            return
        built = self.build.future
        self.build = None
        if error := built.exception():
            _logger.warning("cannot index the keys of table %r, so its commits are slower: %s", self.table.name, error)
            self._lookups_needed = LOOKUPS_AFTER_FAILURE
            self.unindexed += SCANNED_ROWS_MAX
            return
        run = built.result()
        self._replace_runs(cursor, [self.runs[0], run] if run.start else [run])

    def forget_moved(self, cursor: Cursor, before: Sequence[Row]) -> None:
        """Stop relying on the entries from the first block of rows on that is not as it was `before`."""
        end = 0  # if the comparison fails, any row may have moved
        try:
            end = _find_unmoved_end(before, _read_blocks(cursor, self.table))
        finally:
            self.unindexed += max(0, self.runs[-1].end - end)
            self.stale += max(0, self.runs[0].end - end)
            self.runs = [replace(run, end=min(run.end, end)) for run in self.runs]

    def _replace_runs(self, cursor: Cursor, runs: list[Run]) -> None:
        old, self.runs = self.runs, runs
        for run in old:
            if run not in runs:
                cursor.execute(f"DROP TABLE {run.name}")


def _write_hash(values: Sequence[str]) -> str:
    return f"CAST(hash({', '.join(values)}) >> 32 AS UINTEGER)"


def _read_blocks(cursor: Cursor, table: TableSchema) -> list[Row]:
    """Return the last rowid and a checksum for each block of rows, in their order."""
    return cursor.rows(
        f"SELECT max(rowid), count(*), sum(rowid) FROM {present_rows(table)} GROUP BY rowid // {BLOCK_ROWS} ORDER BY 1"
    )


def _find_unmoved_end(before: Sequence[Row], after: Sequence[Row]) -> int:
    """Return the rowid behind the last row up to which none has moved. New rows may reuse any later rowid."""
    end = 0
    for old, new in zip_longest(before, after):
        if old != new:
            break
        end = whole(old[0]) + 1
    return end
