"""Retention by values: `keep: {as_of: last 5 values}` deletes the rows of older values soon after each commit.

It needs no clock. It counts back from the default date of the cubes that read the table, and keeps later dates, so the
first rows of a day that is not closed yet push out nothing.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass
from datetime import date
from functools import partial
from typing import TYPE_CHECKING, override

from app_framework._internal.concurrency.background import loop_time_s
from app_framework._internal.tabular.quoting import quote
from app_framework.database.database import Database
from app_framework.database.model.changes import Condition, Delete
from app_framework.database.model.schema import TableSchema
from app_framework.database.retention import INTERVAL_S, RETRY_S, BaseRetention, write_boundary
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.receipt import RETAINED_FROM
from app_framework.database.versions.row_origins import RowOrigins

if TYPE_CHECKING:
    from app_framework.database.commits.commit_listener import CommitListener
    from app_framework.database.database import Database
    from app_framework.database.engine.duckdb import Cursor

_logger = logging.getLogger("app_framework.database.retention")

IDLE_FACTOR = 50
"""After a run, the next one waits this many times as long, so that commits stay cheap."""
IDLE_MAX_S = 2.0


@dataclass(frozen=True, slots=True)
class RetainedValues:
    """The values of a column that a table retains."""

    first: object  # the oldest one; None for a table without values up to its default
    has_older: bool  # whether the table has rows before it
    condition: Condition  # selects these rows, unless a commit has changed the answer meanwhile


def write_counted(database: Database, table: TableSchema, column: str) -> str:
    """Return the condition for the rows whose values count: those up to the defaults of the cubes."""
    name = quote(column)
    anchors = [
        anchor
        for of_cube in database.retention_anchors.values()
        for anchor in of_cube
        if anchor.applies_to(table.name, table.columns[column].type)
    ]
    return " AND ".join([f"{name} IS NOT NULL", *(f"{name} <= ({anchor.sql})" for anchor in anchors)])


def find_retained(cursor: Cursor, database: Database, table: str, column: str, count: int) -> RetainedValues:
    """Return the last values of a column in master, up to the lowest default of the cubes that read the table."""
    name = quote(column)
    kind = database.tables[table].columns[column].type
    counted = write_counted(database, database.tables[table], column)
    rows = cursor.rows(f"SELECT DISTINCT {name} FROM {quote(table)} WHERE {counted} ORDER BY 1 DESC LIMIT {count + 1}")
    first = rows[:count][-1][0] if rows else None
    bound = f"CAST(? AS {kind.sql})"
    remaining = f"SELECT count(DISTINCT {name}) FROM {quote(table)} WHERE {name} >= {bound} AND {counted}"
    condition = Condition(f"{name} < {bound} AND ({remaining}) >= {count}", [_write_value(first)] * 2)
    return RetainedValues(first, len(rows) > count, condition)


class ValueRetention(BaseRetention):
    """Deletes the rows of a table in master before its last values. Of a replicated table, one node does that."""

    def __init__(self, table: str, column: str, count: int, database: Database) -> None:
        super().__init__(f"table {table}")
        self._table = table
        self._column = column
        self._count = count
        self._database = database
        self._is_logged = database.tables[table].is_logged
        self._database.note_value_retention(table, column)

    @override
    async def could_spoil_start(self) -> bool:
        return True  # and only then are the defaults of all cubes known

    @override
    async def start(self) -> None:
        listener = self._database.listen()
        if not self._is_logged:  # otherwise, the node may not have joined its cluster yet
            await self._run()
        self._tasks.start(self._run_after_commits(listener), "runs after commits")

    async def _run_after_commits(self, listener: CommitListener) -> None:
        with listener:
            idle_s = await self._run() if self._is_logged else 0.0
            while True:
                await asyncio.sleep(idle_s)
                with suppress(TimeoutError):  # this node may have become the one that deletes
                    async with asyncio.timeout(RETRY_S if self.problem or self._is_logged else None):
                        if not await self._wait_for_change(listener):
                            return
                idle_s = await self._run()

    async def _wait_for_change(self, listener: CommitListener) -> bool:
        """Wait for a commit to the table or to one that may have its default. Return False if the database closes."""
        while changes := await listener.wait():
            anchors = [anchor for of_cube in self._database.retention_anchors.values() for anchor in of_cube]
            watched = {self._table}.union(*(anchor.tables for anchor in anchors if self._table in anchor.tables))
            if any(news.branch == MASTER and (news.tables is None or news.tables & watched) for news in changes):
                return True
        return False

    async def _run(self) -> float:
        """Delete once, or record why not. Return the seconds to wait before the next run."""
        began_s = loop_time_s()
        try:
            log = self._database.log
            if not self._is_logged or (log is not None and await log.is_preferred(self._table)):
                await self._delete_older()
            self.problem = ""
        except Exception as error:
            self._report_error(error)
        return min((loop_time_s() - began_s) * IDLE_FACTOR, IDLE_MAX_S)

    async def _delete_older(self) -> None:
        find = partial(
            find_retained, database=self._database, table=self._table, column=self._column, count=self._count
        )
        retained = await self._database.submit_job(find).wait()
        if retained.first is None:
            return
        first = _write_value(retained.first)
        if self._is_logged:
            if retained.has_older:
                await self._delete_in_log(retained.first)
        elif retained.has_older or await self._is_refilled(retained.first):
            delete = Delete(self._table, retained.condition)
            boundary = write_boundary(self._table, first)
            commit = await self._database.submit_copy([delete], positions=boundary, timeout_s=INTERVAL_S).wait()
            if count := commit.rows[0]:
                await self._database.submit_commit_job(
                    lambda cursor: RowOrigins(cursor).record_expiry(self._table, count), INTERVAL_S
                ).wait()
                self._log_deletion(count, first, commit.version)

    async def _is_refilled(self, first: object) -> bool:
        """Return whether the table retains a value that it had dropped, as after a longer `keep` and another load."""
        stored = await self._database.read_receipts(RETAINED_FROM.format(self._table)).wait()
        if not stored:
            return False
        if isinstance(first, int):
            return not stored[-1].digest.lstrip("-").isdigit() or first < int(stored[-1].digest)
        return _write_value(first) < stored[-1].digest  # times in ISO 8601 sort like texts

    async def _delete_in_log(self, first: object) -> None:
        from_first = _write_value(first)
        kind = self._database.tables[self._table].columns[self._column].type
        condition = Condition(
            f"{quote(self._column)} < CAST(? AS {kind.sql})",
            [from_first],
            where={self._column: {"below": first if isinstance(first, int) else from_first}},
        )
        commit = await self._database.submit_commit([Delete(self._table, condition)]).wait()
        if count := commit.rows[0]:
            self._log_deletion(count, from_first, commit.version)

    def _log_deletion(self, count: int, first: str, version: int) -> None:
        _logger.info("%s: deleted %d rows before %s (`keep`), version %d", self._name, count, first, version)


def _write_value(value: object) -> str:
    return value.isoformat() if isinstance(value, date) else str(value)
