"""Keeps a table equal to the newest snapshot of a lake table."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Set
from contextlib import closing
from typing import Any

from app_framework._internal.tabular.quoting import names
from app_framework.database.database import Database
from app_framework.database.feeding.table_feed import TableFeed
from app_framework.database.lakes.rows import streaming
from app_framework.database.lakes.snapshot import LakeSnapshot, library_errors, name_feed, open_snapshot
from app_framework.database.loading.source_rows import push_down_condition, write_condition
from app_framework.database.model.changes import Change, Commit, Condition, Delete, Insert
from app_framework.database.model.source import Source
from app_framework.files.errors import FileRefusedError
from app_framework.files.reading.parquet_query import convert_columns

_logger = logging.getLogger("app_framework.database.table_feed")


class LakeFeed(TableFeed):
    """Commits each snapshot that it finds. The start has loaded the first one.

    Args:
        table: the name of the table.
        source: the lake table.
        every_s: the time between two looks at it; None if the table keeps its rows.
        database: the analytic database.
    """

    def __init__(self, table: str, source: Source, every_s: float | None, database: Database) -> None:
        super().__init__(table, f"its {source.format.title()} table", name_feed(table), database)
        self._source = source
        self._every_s = every_s or 0.0
        self._is_following = every_s is not None
        self._position: list[str] = []
        self._files: Set[str] | None = None  # the files whose rows the table has, if new ones can be added to them
        self._changed = database.changes(table).last
        self._at_start = self._database.sources.get(table)

    @property
    def is_possible(self) -> bool:
        """True, because the start has loaded the table."""
        return True

    @property
    def lag(self) -> int | None:
        """None, because snapshots are not counted."""
        return None

    @property
    def source_name(self) -> Mapping[str, str]:
        """The format of the lake table. Its address may have keys."""
        return {"format": self._source.format}

    def report(self) -> dict[str, object]:
        """Return the snapshot that the table has, and the reason why it has no newer one."""
        failure = {"trouble": self.state.error} if self.state.error else {}
        return {**self.source_name, "snapshot": next(iter(self._position), None), **failure}

    def _continue(self, position: Any) -> bool:
        self._position = position
        return True

    async def _restore(self) -> None:
        await super()._restore()
        self._complete()
        if self._at_start.error:  # the start could not reach the lake
            self.state.current_s = self._at_start.current_s
            self.state.is_quiet = False
            self._set_error(self._at_start.error)
        else:
            self.state.is_caught_up = True

    async def _read_source(self) -> None:
        with self._reading():
            await asyncio.to_thread(self._follow)
        self.state.is_caught_up = True
        self._report("")

    def _follow(self) -> None:
        snapshot = open_snapshot(self._source)
        is_new = snapshot.position != self._position
        # With a key, an added row would silently replace an older one, whereas all rows together are checked.
        can_add = snapshot.reads_single_files and not self._database.tables[self.table].key
        if not is_new and (self._files is not None or not can_add):
            return
        types = {name: column.type for name, column in self._database.tables[self.table].columns.items()}
        with closing(self._database.open_file_engine().cursor()) as cursor:
            push_down_condition(cursor, self.table, self._source, snapshot, types)
        with library_errors(self._source):
            listed = snapshot.list_files() if can_add else {}
        files = {*listed} if can_add and all(listed.values()) else None
        if is_new:
            self._count(self._commit(snapshot, self._find_added(snapshot, files)))
            self._changed = self._database.changes(self.table).last
        self._position = snapshot.position
        self._files = files

    def _find_added(self, snapshot: LakeSnapshot, files: Set[str] | None) -> Set[str] | None:
        """Return the new files, None if anything else has changed in the lake or in the table."""
        if files is None or self._files is None or not self._files <= files:
            return None
        is_same = snapshot.identity == self._position[1] and self._changed == self._database.changes(self.table).last
        return files - self._files if is_same else None

    def _commit(self, snapshot: LakeSnapshot, added: Set[str] | None) -> Commit:
        table = self._database.tables[self.table].of_source
        held = {name: column.type for name, column in table.columns.items()}
        with (
            closing(self._database.open_file_engine().cursor()) as cursor,
            streaming(cursor, self._source, snapshot, added) as rows,
        ):
            query = convert_columns(cursor, rows, held)
            if lost := [name for name in held if name not in query.columns]:
                text = f"snapshot {snapshot.label} has no column {lost[0]!r}"
                raise FileRefusedError(text, advice="Restart to load the table with its new columns")
            where = self._source.where and write_condition(cursor, self.table, self._source.where, query.sql)
            if table.parts is not None:
                where = f"({where or 'true'}) AND {table.parts.write_condition(table.columns)}"
            select = f"SELECT {names(held)} FROM ({query.sql}) WHERE {where or 'true'}"  # noqa: S608 - quoted
            changes: list[Change] = [Delete(self.table, Condition("true"))] if added is None else []
            changes.append(Insert(self.table, cursor.lazy_rows(select)))
            commit = self._database.submit_copy(changes, receipt=snapshot.make_receipt(self.table)).result()
        if snapshot.identity not in self._position and (new := [name for name in query.columns if name not in held]):
            _logger.warning("table %s gets its new columns at the next start: %s", self.table, ", ".join(new))
        return commit
