"""Feed from a query of a relational database into a table of the analytic database."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing
from contextvars import copy_context
from dataclasses import asdict
from secrets import token_hex
from typing import Any

from sqlalchemy.exc import SQLAlchemyError
from typing_extensions import override

from app_framework._internal.uninterrupted import in_thread
from app_framework.database.database import BACKGROUND_TIMEOUT_S, Database
from app_framework.database.feeding.row_copy import KEYS_MAX, RowCopy, with_keys
from app_framework.database.feeding.table_feed import FAILURES_LOGGED, RETRY_S, TableFeed
from app_framework.database.model.changes import Change, Condition, Delete
from app_framework.database.model.quoting import quote
from app_framework.errors import ServiceUnavailableError
from app_framework.sql.followed_changes import CopiedChanges, FollowedChanges, remove_old_records
from app_framework.sql.table_query import TableQuery

_logger = logging.getLogger(__name__)

REMOVED_EVERY_S = 3_600.0
RETRY_MAX_S = 60.0
"""The longest pause after a failure. It doubles with each one."""


class SqlTableFeed(TableFeed):
    """Keeps a table equal to a query. Only differences are committed.

    Args:
        table: the name of the table.
        query: the query.
        every_s: the pause between two looks at the database.
        database: the analytic database.
        changes: the records of changed rows. Without them, all rows are read each time, and compared.
        keep_s: the time for which records are kept.
    """

    expected = (*TableFeed.expected, SQLAlchemyError)

    def __init__(
        self,
        table: str,
        query: TableQuery,
        every_s: float,
        database: Database,
        changes: FollowedChanges | None = None,
        keep_s: float = 86_400.0,
    ) -> None:
        super().__init__(table, f"the rows of `{query.database.settings.section}`", f"sql into {table}", database)
        self._query = query
        self._every_s = every_s
        self._changes = changes
        self._keep_s = keep_s
        # With another query or other columns, other rows of the table may be outdated than the changed ones.
        described = f"{query.sql}\0{changes and changes.table}\0{database.tables[table]}"
        self._query_id = hashlib.blake2b(described.encode(), digest_size=16).hexdigest()
        self._position: CopiedChanges | None = None
        self._is_stopping = False
        self._next_removal_s = 0.0

    @property
    @override
    def is_possible(self) -> bool:
        return True

    @property
    @override
    def lag(self) -> int | None:
        # Only the relational database knows the number.
        return None

    @property
    @override
    def source_name(self) -> Mapping[str, str]:
        followed = {"follows": self._changes.table} if self._changes is not None else {}
        return {"sql": self._query.sql, "database": self._query.database.settings.section, **followed}

    @override
    async def stop(self) -> None:
        self._is_stopping = True
        await asyncio.to_thread(self._query.cancel)
        await super().stop()

    def _continue(self, position: Mapping[str, Any]) -> bool:
        if position["query"] != self._query_id:
            return False
        if position["changes"] is not None:
            self._position = CopiedChanges(**position["changes"])
        return True

    async def _run(self) -> None:
        failures = 0
        while True:
            try:
                await in_thread(self._take, copy_context(), self._name)
                self.state.trouble, failures = "", 0
                self._complete()
            except Exception as error:
                if self._is_stopping:
                    return
                failures += 1
                self._handle(error, failures + FAILURES_LOGGED)
            await asyncio.sleep(min(RETRY_S * 2**failures, RETRY_MAX_S) if failures else self._every_s)

    def _take(self) -> None:
        """Commit all changes since the last look. Everything is read from one snapshot."""
        self._remove_old_records()
        table = self._database.tables[self.table]
        position, keys, where = None, None, ""
        with ExitStack() as opened:
            with self._query.snapshot() as connection:
                if self._changes is not None:
                    position = self._changes.position(connection)
                    if self._position is not None and self._position.server == position.server:
                        keys = self._changes.keys(connection, self._position, KEYS_MAX)
                        where = self._changes.condition(self._position, table) if keys else ""
                if keys is None or keys:
                    rows = opened.enter_context(closing(RowCopy(table, self._database.limits)))
                    self._query.copy(connection, table, rows, self._check_wanted, where)
            if keys is None or keys:
                self._commit(rows, keys, position)
        self._position = position

    def _commit(self, rows: RowCopy, keys: Sequence[str] | None, position: CopiedChanges | None) -> None:
        """Commit rows that replace those with some keys, or all rows of the table."""
        commits = self._commits(rows, keys)
        if not commits:
            if position is None and self.state.is_complete:
                return
            commits = [[Delete(self.table, Condition("false"))]]  # only the position is new
        # A commit whose receipt equals an earlier one is not made again, so each has a number of its own.
        changes = None if position is None else asdict(position)
        receipt = self._receipt({"query": self._query_id, "changes": changes, "copy": token_hex(8)})
        for number, each in enumerate(commits, 1):
            self._check_wanted()
            last = receipt if number == len(commits) else None
            done = self._database.submit_commit(each, receipt=last, timeout_s=BACKGROUND_TIMEOUT_S).result()
            self._count(done)
            self.state.taken += sum(done.rows)

    def _commits(self, rows: RowCopy, keys: Sequence[str] | None) -> list[list[Change]]:
        """Return the changes of each commit. Only a table that cannot be read yet is filled by several."""
        table = self._database.tables[self.table]
        if keys is not None:
            return [[Delete(self.table, with_keys(table, [(key,) for key in keys])), *rows.inserts()]]
        if not self.state.is_complete and not self._database.query(f"SELECT 1 FROM {quote(self.table)} LIMIT 1"):  # noqa: S608
            return [[each] for each in rows.inserts()]
        differences = self._database.submit_background(rows.differences).result()
        return [differences] if differences else []

    def _remove_old_records(self) -> None:
        """Remove old records of changes once an hour, unless another node has done it."""
        if self._changes is None or time.monotonic() < self._next_removal_s:
            return
        self._next_removal_s = time.monotonic() + REMOVED_EVERY_S
        try:
            with self._query.database.engine.begin() as connection:
                remove_old_records(connection, self._keep_s)
        except SQLAlchemyError as error:
            reason = getattr(error, "orig", None) or error
            _logger.warning("old records of changes cannot be removed from app_framework.changes: %s", reason)

    def _check_wanted(self) -> None:
        if self._is_stopping:
            raise ServiceUnavailableError("the node stops")
