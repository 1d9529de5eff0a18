"""The logged tables and branches in the database of this node, with their position in the log."""
# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.database.feeding.table_feed import POSITION
from app_framework.database.versions.branches import Overlay
from app_framework.database.versions.history import has_hidden_columns, rows_since
from app_framework.database.versions.receipt import DISCARDED_COPY, LOG_POSITION, WRITTEN_LOG, Receipt, Receipts
from app_framework.database.versions.reviews import LastWrites
from app_framework.database.versions.version import Branch, Ledger
from app_framework.distribution.comparison.digests import digest_rows
from app_framework.distribution.log.payloads import list_columns, measure_rows
from app_framework.distribution.log.progress import JobQueue
from app_framework.distribution.log.records import Position, Step, TablePosition, TableState
from app_framework.distribution.log.table_history import WORK_S
from app_framework.distribution.log.table_rows import (
    TableRows,
    apply_step,
    export_table,
    load_branches,
    load_master,
)
from app_framework.distribution.protocol.json_documents import read_json, write_json

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.commits.replay import Replay
    from app_framework.database.engine.duckdb import Cursor


@dataclass(frozen=True, slots=True)
class CopyState:
    """The stored positions."""

    position: Position | None = None
    tables: Mapping[str, TablePosition] = field(default_factory=dict)
    changed: frozenset[str] = frozenset()  # the tables that have got writes without the log since their position


@dataclass(frozen=True, slots=True)
class Update:
    """The work of one transaction."""

    position: Position | None  # None for tables that the log lacks
    tables: Mapping[str, TableState]  # the state that each changed table has afterwards
    steps: Sequence[tuple[Step, bytes]] = ()
    loads: Mapping[str, TableRows] = field(default_factory=dict)  # for the tables that no step changes


class LocalCopy:
    """Reads the logged tables of a database, and applies the log to them.

    Attributes:
        declared: the logged tables, by their names in lower case.
        tables: those that this node stores, which are all or none.
        columns: the columns of each.
        state: the positions. It is replaced and never changed.
        readings: runs jobs that read rows.
        discarded: for the tables whose copy an earlier start has given up, the id of their last change at that time.
    """

    def __init__(self, database: Database) -> None:
        self.database = database
        self.declared = {name.casefold(): table for name, table in database.tables.items() if table.is_logged}
        self.tables = {name: table for name, table in self.declared.items() if not table.is_elsewhere}
        self.columns = {name: list_columns(table) for name, table in self.declared.items()}
        self.readings = JobQueue(self.database.submit_job)
        self._commits = JobQueue(self.database.submit_commit_job)
        self._is_unsure = False
        self.state = self.database.submit_commit_job(self._read_state).result()
        discarded = self.database.read_receipts(DISCARDED_COPY).result()
        self.discarded = {receipt.item: receipt.digest for receipt in discarded}

    @property
    def is_occupied(self) -> bool:
        """Whether the jobs of the log have waited long for other work of the database."""
        return self._commits.is_occupied or self.readings.is_occupied

    def find_position(self, table: str) -> TablePosition | None:
        """Return the position of a table; None if its rows are not from a log."""
        state = self.state
        return None if table in state.changed else state.tables.get(table)

    def read_key(self, table: str) -> tuple[str, ...]:
        """Return the key of a table as a log names it."""
        return tuple(sorted(column.casefold() for column in self.declared[table].key))

    def measure(self, table: str) -> int:
        """Return the size of a table's rows. This blocks the calling thread."""
        schema = self.tables[table]
        return self.database.submit_job(
            lambda cursor: measure_rows(cursor, schema, quote(schema.name)), WORK_S
        ).result()

    async def read_digest(self, table: str) -> str:
        """Return a digest of a table's rows; empty without any."""
        schema = self.tables[table]
        return await self._read(lambda cursor: digest_rows(cursor, schema, quote(schema.name)))

    async def list_own_receipts(self, table: str) -> list[Receipt]:
        """Return the receipts of the commits that a table had without the log."""
        return await self._read(lambda cursor: Receipts(cursor).of_commits(self.tables[table].name))

    async def export(self, tables: Collection[str]) -> tuple[Position | None, dict[str, TableRows]]:
        """Return all rows of some tables, with the position that they have. Commits go on meanwhile."""

        def export(cursor: Cursor) -> tuple[Position | None, dict[str, TableRows]]:
            position = _read_position(cursor, Position, LOG_POSITION)
            ids = {name: state.id for name, state in position.branches.items()} if position else {}
            branches = Ledger(cursor, self.database.clock).branches()
            overlays = {
                id_: Overlay(cursor, branches[name], self.database.tables)
                for name, id_ in ids.items()
                if name in branches
            }
            return position, {name: export_table(cursor, self.tables[name], overlays) for name in tables}

        return await self._read(export)

    async def read_branch(self, name: str) -> tuple[Branch, str, Collection[str]]:
        """Return a logged branch with its token, the id of its last entry, and the tables to which it has written."""

        def read(cursor: Cursor) -> tuple[Branch, str, Collection[str]]:
            branch = Ledger(cursor, self.database.clock).branch(name)
            last_writes = LastWrites.read(cursor)
            written = Overlay(cursor, branch, self.database.tables).written_tables
            return last_writes.add_token(branch), last_writes.logged.get(name, ""), written

        return await self._read(read)

    async def apply(self, update: Update, expected: CopyState) -> bool:
        """Make an update that was planned for a state. Return False if the database is no longer in that state."""
        names = [self.tables[name].name for name in update.tables]

        def commit(cursor: Cursor) -> bool:
            if self._is_unsure:  # a commit can succeed although its caller got an error
                self.state = self._read_state(cursor)
                self.database.writer.logged_branches = Receipts(cursor).read_logged_branches()
                self._is_unsure = False
            if self.state != expected:
                return False
            self._is_unsure = True
            self.state = self.database.writer.replay(cursor, names, lambda replay: self._replay(replay, update))
            self._is_unsure = False
            return True

        # `database.commit-timeout` does not apply, because a node must get through every entry to follow the log.
        return await self._commits.run(commit, WORK_S)

    async def try_changes[T](self, tables: Collection[str], work: Callable[[Replay], T]) -> T:
        """Run a function in a transaction of the writer that is rolled back."""
        names = [self.tables[name].name for name in tables]
        writer = self.database.writer
        return await self._commits.run(lambda cursor: writer.replay(cursor, names, work, is_trial=True))

    def _replay(self, replay: Replay, update: Update) -> CopyState:
        # Master comes first, so that new frozen branches have its rows as their base.
        for name, rows in update.loads.items():
            load_master(replay, self.tables[name], rows)
        for step, data in update.steps:
            apply_step(replay, self.tables, step, data)
        position = update.position or self.state.position
        present = replay.ledger.branches()
        branches = {name: state for name, state in position.branches.items() if name in present} if position else {}
        for name, rows in update.loads.items():
            load_branches(replay, self.tables[name], rows, branches)
        return self._record_positions(replay, update)

    def _record_positions(self, replay: Replay, update: Update) -> CopyState:
        receipts = Receipts(replay.cursor)
        version = replay.ledger.next_version() - 1
        positions = dict(self.state.tables)
        for name, state in update.tables.items():
            stored = self.tables[name].name
            rows = _count_rows(replay.cursor, stored)
            positions[name] = TablePosition(state.origin, state.number, state.id, self.columns[name], version, rows)
            receipts.record(_write_position(positions[name], WRITTEN_LOG.format(stored)), [stored], version)
        if update.position is not None:
            receipts.record(_write_position(update.position, LOG_POSITION), [], version)
        position = update.position or self.state.position
        return CopyState(position, positions, self.state.changed.difference(update.tables))

    def _read_state(self, cursor: Cursor) -> CopyState:
        self.database.snapshots.prepare_ledger()
        state = CopyState(_read_position(cursor, Position, LOG_POSITION))
        for name, table in self.tables.items():
            if (position := _read_position(cursor, TablePosition, WRITTEN_LOG.format(table.name))) is None:
                continue
            is_same = _count_rows(cursor, table.name) == position.rows
            if is_same and has_hidden_columns(cursor, table.name):
                is_same = not cursor.rows(f"FROM {rows_since(table, position.version)} LIMIT 1")
            changed = state.changed if is_same else state.changed | {name}
            state = replace(state, tables={**state.tables, name: position}, changed=changed)
        return state

    async def _read[T](self, job: Callable[[Cursor], T]) -> T:
        def read(cursor: Cursor) -> T:
            with cursor.snapshot():
                return job(cursor)

        return await self.database.submit_job(read, WORK_S).wait()


def _read_position[T](cursor: Cursor, kind: type[T], source: str) -> T | None:
    receipts = Receipts(cursor).of(source)
    return read_json(kind, receipts[-1].digest, "the position in the log") if receipts else None


def _write_position(position: Position | TablePosition, source: str) -> Receipt:
    return Receipt(source, POSITION, write_json(position).decode(), replaces=True)


def _count_rows(cursor: Cursor, table: str) -> int:
    return cursor.count(f"SELECT count(*) FROM {quote(table)}")
