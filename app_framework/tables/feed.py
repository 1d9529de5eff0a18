"""Feed from a keyed table into a table of the analytic database. It reads the changes of all nodes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import aclosing, suppress
from dataclasses import astuple, dataclass, field
from typing import Any, override

from app_framework.database.database import Database
from app_framework.database.feeding.table_feed import RETRY_S
from app_framework.database.properties import ENTRY_KEY
from app_framework.storage.field_feed import FieldTableFeed
from app_framework.storage.upgrades import upgrade_entry_position
from app_framework.tables.changes import SILENT_S, TIMEOUT_S, ConflictedRow, SilentOwners
from app_framework.tables.keyed_tables import DEFAULT, KeyedTables
from app_framework.tables.operations import REQUEST_PREFIX, EntryRow
from app_framework.tables.partition import FeedPosition, PartitionChanges, Row


@dataclass(frozen=True, slots=True)
class KeyedTableSource:
    """The keyed table from which a table gets its rows."""

    table: str  # the name of the keyed table
    # The path of the field for a column, with dots between names. Other columns are called like their field. A value
    # that is not an object has the field ``value``.
    fields: Mapping[str, str] = field(default_factory=dict)
    rows: str = ""  # the field with a list, if the table has one row for each of its elements and not for each entry
    where: str = ""  # the SQL condition on the columns that a row must satisfy; empty for all rows


class KeyedTableFeed(FieldTableFeed):
    """Keeps a table equal to a keyed table. The position is the number of the last change of each partition.

    Args:
        table: the name of the table.
        source: the keyed table.
        tables: the keyed tables of the cluster.
        database: the analytic database.
    """

    _is_pushed = True

    def __init__(self, table: str, source: KeyedTableSource, tables: KeyedTables, database: Database) -> None:
        followed = f"the entries of {source.table}"
        super().__init__(table, followed, f"table {source.table} into {table}", ENTRY_KEY, database)
        self.source = source
        self._tables = tables
        self._table_id = ""
        self._read: dict[int, FeedPosition] = {}
        """The position up to which changes were received, by partition."""
        self._committed: dict[int, FeedPosition] = {}
        self._pending: dict[int, list[Row]] = {}
        """Received changes of partitions with more to come. They are committed together, so no transaction is cut."""
        self._copying: set[int] = set()
        """The partitions whose first copy is not complete."""
        self._is_empty = True
        """Whether the table has no rows of this feed, or only outdated ones."""

    @property
    @override
    def is_possible(self) -> bool:
        return self.source.table == DEFAULT or self.source.table in self._tables.records

    @property
    def lag(self) -> int | None:
        """The number of changes on this node that are not in the table yet."""
        ends = self._tables.ends(self.source.table)
        return sum(max(0, end - self._committed.get(number, FeedPosition()).sequence) for number, end in ends.items())

    @property
    @override
    def source_name(self) -> Mapping[str, str]:
        return {"table": self.source.table}

    def _continue(self, position: Mapping[str, Any]) -> bool:
        record = self._tables.records.get(self.source.table)
        position = upgrade_entry_position(position)
        self._table_id, self._is_empty, self._conflicts = position["table"], False, set(position["conflicts"])
        self._committed = {number: FeedPosition(*numbers) for number, *numbers in position["positions"]}
        self._read, self._copying = dict(self._committed), set(position["copying"])
        return not self._copying and (record is None or record.id == self._table_id)  # a restored one is copied again

    async def _run(self) -> None:
        self._tasks.start(self._refreshes.serve(self._await_end, self.expected), "refreshes")
        self._tasks.start(self._catch_up(), "catching up")
        await super()._run()

    def _handle(self, error: Exception) -> None:
        self._read = dict(self._committed)
        self._pending = {}
        super()._handle(error)

    async def _pause(self) -> None:
        await asyncio.sleep(RETRY_S if self._failures else 0)

    async def _read_source(self) -> None:
        """Take changes and report silent owners, until another keyed table has the name."""
        obstacle = ""
        # An earlier failure is also over if no change comes, and no owner is reported as silent.
        quiet = asyncio.get_running_loop().call_later(2 * SILENT_S, self._report, "")
        try:
            async with aclosing(self._tables.changes(self.source.table, self._read, self._table_id)) as changes:
                async for batch in changes:
                    quiet.cancel()
                    if isinstance(batch, SilentOwners):
                        obstacle = f"no response from {', '.join(batch.nodes)}" if batch.nodes else ""
                    else:
                        with self._reading():
                            await self._take(batch)
                    self._report(obstacle)
        finally:
            quiet.cancel()

    async def _catch_up(self) -> None:
        """Report when the table has the changes from before the start. `_run` reports what prevents it."""
        while self._must_catch_up:
            with suppress(TimeoutError, *self.expected):
                async with asyncio.timeout(TIMEOUT_S):
                    await self._await_end(needs_all=False)
                self.state.is_caught_up = True
            await asyncio.sleep(RETRY_S)

    async def _await_end(self, *, needs_all: bool = True) -> None:
        """Wait until the table has all changes that are acknowledged now; see `TableEngine.find_end`."""
        record = await self._tables.look_up(self.source.table)
        await self._wait_until(lambda: self._table_id == record.id and not self._copying)
        is_reached = await self._tables.engine_of(record).find_end(record, dict(self._committed), needs_all=needs_all)
        await self._wait_until(lambda: not self._copying and is_reached(self._committed))

    async def _take(self, changes: Mapping[int, PartitionChanges]) -> None:
        """Commit the changes of some partitions."""
        record = self._tables.record(self.source.table)
        if record.id != self._table_id or any(partition_changes.begins_again for partition_changes in changes.values()):
            is_first = not self._table_id
            self._begin_again(record.id, record.settings.followed_partitions)
            if not is_first:
                return  # these changes belong to the former positions
        rows: list[Row] = []
        committed = dict(self._committed)
        copying = set(self._copying)
        for number, partition_changes in changes.items():
            self._read[number] = partition_changes.position
            if partition_changes.is_whole or number in copying:
                rows += [*self._pending.pop(number, ()), *partition_changes.rows]
                committed[number] = partition_changes.position
                if partition_changes.is_whole:
                    copying.discard(number)
            else:
                self._pending.setdefault(number, []).extend(partition_changes.rows)
        if rows or copying != self._copying:
            latest = {row.key: row for row in rows}
            conflicts = {key for key, row in latest.items() if isinstance(row, ConflictedRow)}
            conflicts.update(() if self._is_empty else self._conflicts - latest.keys())
            new = await asyncio.to_thread(self._read_entries, latest.values())
            position = {
                "table": self._table_id,
                "positions": [(number, *astuple(position)) for number, position in committed.items()],
                "copying": sorted(copying),
            }
            await self._commit_rows(new, None if self._is_empty else [*latest], conflicts, self.source.where, position)
            self._is_empty = False
        self._committed = committed
        self._copying = copying
        self.state.taken += len(rows)
        if not copying:
            self._complete()

    def _begin_again(self, table_id: str, partitions: int) -> None:
        """Copy everything again. The table keeps its rows until the new ones begin to replace them."""
        self._table_id = table_id
        self._is_empty = True
        self._read.clear()
        self._committed.clear()
        self._pending.clear()
        self._copying = set(range(partitions))
        self._refuse_reads()

    def _read_entries(self, rows: Iterable[Row]) -> list[Mapping[str, object]]:
        """Return the rows of the analytic table for changed entries."""
        found: list[Mapping[str, object]] = []
        for row in rows:
            entry = EntryRow.of(row)
            if entry is not None and not row.key.startswith(REQUEST_PREFIX):
                value = entry.value if isinstance(entry.value, Mapping) else {"value": entry.value}
                found += self._rows_of(row.key, value, self.source.fields, self.source.rows)
        return found
