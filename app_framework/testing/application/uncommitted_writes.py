"""Explains to a test under `rolled_back` that other connections, such as those of cubes, cannot see its rows."""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, Any

from sqlalchemy import Connection, Engine, event
from sqlalchemy.ext.asyncio import AsyncConnection

from app_framework.boot.deferred_calls import CURRENT_WORK

if TYPE_CHECKING:
    from app_framework.sql.copying.table_feed import SqlTableFeed
    from app_framework.sql.database import SqlDatabase

_logger = logging.getLogger("app_framework.testing.uncommitted_writes")  # the name that users configure
_WRITE = re.compile(
    r"\b(?:(?:INSERT|REPLACE|MERGE)\s+(?:\w+\s+){0,2}?INTO|UPDATE|DELETE\s+FROM|TRUNCATE(?:\s+TABLE)?)\s+"
    r"""(?!(?:SET|OF|SKIP|NOWAIT)\s)(?:["`]?\w+["`]?\.)?["`]?(\w+)""",
    re.IGNORECASE,
)


class UncommittedWrites:
    """Watches the statements to one database until `close` is called.

    Args:
        database: the database, whose test has begun.
        feeds: the feeds that copy its rows for cubes.
        views: the names of its views, each of which may show any table.
    """

    def __init__(self, database: SqlDatabase, feeds: Iterable[SqlTableFeed], views: Collection[str]) -> None:
        shared = database.bound_to
        self._shared = shared.sync_connection if isinstance(shared, AsyncConnection) else shared
        self._feeds = [(feed, _list_words(feed.source_name["sql"])) for feed in feeds]
        self._views = {name.lower() for name in views}
        self._written: set[str] = set()
        self._has_warned = False
        self._engines: list[Engine] = [database.engine] if "engine" in vars(database) else []
        self._engines += [database.async_engine.sync_engine] if "async_engine" in vars(database) else []
        for engine in self._engines:
            event.listen(engine, "before_cursor_execute", self._inspect)

    def close(self) -> None:
        """Stop watching, and let the cubes serve queries again."""
        for engine in self._engines:
            event.remove(engine, "before_cursor_execute", self._inspect)
        for feed, _ in self._feeds:
            feed.state.uncommitted = ""

    def _inspect(self, connection: Connection, _: Any, statement: str, *__: Any) -> None:
        if connection is self._shared:
            for table in _WRITE.findall(statement):
                self._note_write(table.lower())
        elif not self._has_warned and CURRENT_WORK.get()() and (tables := self._written & _list_words(statement)):
            self._has_warned = True
            _logger.warning(
                "the application uses table %r through its engine, so it does not see the rows that this test has "
                "written under `rolled_back`. Receive an `async_sessionmaker` or a `sessionmaker` instead of the "
                "engine, or run the test without `rolled_back`",
                min(tables),
            )

    def _note_write(self, table: str) -> None:
        self._written.add(table)
        for feed, words in self._feeds:
            if table in words or words & self._views:
                feed.state.uncommitted = (
                    f"this test has changed {table!r} under `rolled_back`, and cubes see only committed rows. Run it "
                    "without `rolled_back`, on a new SQLite file or `fresh_database(address)`, and query with "
                    "`fresh=True`"
                )


def _list_words(sql: str) -> set[str]:
    return {*re.findall(r"\w+", sql.lower())}
