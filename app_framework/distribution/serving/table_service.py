"""The service of a node for writes that query cubes forward to its tables."""
# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from contextlib import ExitStack, aclosing, contextmanager
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework.database.commits.staging import BATCH, ROW, try_insert
from app_framework.database.errors import InvalidRowsError, UnknownTableError
from app_framework.database.incoming.row_formats import RowFormatError, UnreadableBodyError, is_row_format, read_rows
from app_framework.database.incoming.unpacked_size import UnpackedLimit
from app_framework.database.model.changes import Change, Delete, Insert
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.protocol.data_cube_requests import REPLIES
from app_framework.distribution.protocol.table_write import (
    MATCHED,
    TableWrite,
    WriteReply,
    read_message,
    write_message,
)
from app_framework.files.settings import FileSettings
from app_framework.olap.errors import UNKNOWN_BRANCH, QueryError
from app_framework.olap.execution.deletion import delete_where
from app_framework.olap.long_queries import LONG_BYTES, run_off_loop
from app_framework.olap.partial.executor import bind
from app_framework.olap.partial.query import PartialAnswer, PartialCuboid

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.versions.history import DataView
    from app_framework.distribution.limits import DistributionLimits
    from app_framework.distribution.serving.write_guard import WriteGuard
    from app_framework.messaging import Call, Messenger
    from app_framework.olap.model.cube_model import CubeModel


@dataclass(frozen=True, slots=True)
class TableService:
    """Places, tries and commits writes."""

    database: Database
    tables: Collection[str]  # the tables that may be changed
    messenger: Messenger
    guard: WriteGuard
    limits: DistributionLimits
    model: CubeModel | None = None  # computes the members of facts
    concealed_branches: Collection[str] = ()
    reaches_all_copies: bool = False  # whether the sender writes to every node that has one of the tables

    async def handle(self, call: Call) -> bytes:
        """Carry out one step of a write."""
        write = await receive_write(call, self.messenger, self.guard, self.limits)
        if write.table not in self.tables:
            raise UnknownTableError(write.table, ())
        # Without suggestions, because they could name a branch that is concealed, or closed to the sender.
        if write.branch in self.concealed_branches or write.branch not in (MASTER, *self.database.branches):
            raise WriteRefusedError(f"There is no branch {write.branch!r}.", UNKNOWN_BRANCH)
        is_tried = write.branch == MASTER and write.step == "try"  # so that no other node commits it
        if is_tried or (write.step in ("try", "commit") and self.database.tables[write.table].is_logged):
            self.database.writer.check_writable([write.table], write.branch, is_own=self.reaches_all_copies)
        try:
            reply = await (self._commit if write.step == "commit" else self._try)(write, call.remaining_s)
        except InvalidRowsError as error:
            reply = WriteReply(invalid_rows=tuple(error.problems))
        except QueryError as error:
            reply = WriteReply(invalid_filters=error.problems)
        except RowFormatError as error:
            raise UnreadableBodyError.of(error) from error
        return await REPLIES.pack(self.messenger, write_message(reply))

    async def _commit(self, write: TableWrite, timeout_s: float) -> WriteReply:
        # Every node gets a write to the branch of a placed table, and keeps the rows of its parts.
        is_copied = write.branch != MASTER and self.database.tables[write.table].parts
        submit_write = partial(self.database.submit_write, is_sent_to_all=True, is_own=self.reaches_all_copies)
        submit = self.database.submit_copy if is_copied else submit_write
        timeout_s = min(timeout_s, self.database.limits.commit_timeout_s)
        with ExitStack() as stack:
            is_long = len(write.body) > LONG_BYTES or write.format not in (None, "json", "arrow")
            change = await run_off_loop(lambda: stack.enter_context(read_change(self.database, write)), if_long=is_long)
            key = await run_off_loop(write.identify, if_long=is_long)
            commit = await submit([change], branch=write.branch, timeout_s=timeout_s, key=key).wait()
        self.database.note_cube_write(write.table, write.branch)
        return WriteReply(commit.rows[0], commit.version)

    async def _try(self, write: TableWrite, timeout_s: float) -> WriteReply:
        table = self.database.tables[write.table]
        database = self.database

        def read(cursor: Cursor, view: DataView) -> WriteReply:
            source = view.sources.get(table.name) or quote(table.name)
            if write.step == "find":
                return WriteReply(self._find(cursor, source, write))
            with read_change(self.database, write) as change:
                if not isinstance(change, Insert):
                    return WriteReply()
                with try_insert(cursor, table, database.references, source, change) as count:
                    key, body = self._place(cursor, view, write) if write.step == "place" else ((), b"")
                    return WriteReply(count, has_key=bool(table.key), movable_key=key, body=body)

        return await database.submit_job(
            lambda cursor: database.read(cursor, lambda view: read(cursor, view), branch=write.branch), timeout_s
        ).wait()

    def _find(self, cursor: Cursor, source: str, write: TableWrite) -> int:
        if write.format is None:
            if write.levels and not self._can_miss_moved_keys(write):
                return 0
            with read_change(self.database, write) as delete:
                assert isinstance(delete, Delete)
                sql = f"SELECT count(*) FROM {source} AS {quote(write.table)} WHERE {delete.condition.sql}"
                return cursor.count(sql, delete.condition.parameters)
        table = self.database.tables[write.table]
        (keys,) = PartialAnswer.read([write.body]).tables
        if {*keys.column_names} != {*table.key}:
            return 0
        same = " AND ".join(f"t.{quote(n)} = TRY_CAST(k.{quote(n)} AS {table.columns[n].type.sql})" for n in table.key)
        with cursor.registered("##keys", keys.append_column("#number", [range(1, len(keys) + 1)])):
            return cursor.count(f'SELECT min(k."#number") FROM {source} AS t JOIN "##keys" AS k ON {same}')

    def _can_miss_moved_keys(self, delete: TableWrite) -> bool:
        """Return whether the filters of a delete can find a fact, but not its earlier row with another member."""
        if self.model is None or self.model.joins.base.name != delete.table:
            return False
        key = _find_movable_key(self.model, delete.levels)
        return bool(key) and not {*json.loads(delete.body)} <= {*key}

    def _place(self, cursor: Cursor, view: DataView, write: TableWrite) -> tuple[tuple[str, ...], bytes]:
        """Return `movable_key`, and the tried rows with their members of the distributing levels."""
        if self.model is None or self.model.joins.base.name != write.table:
            raise UnknownTableError(write.table, ())
        levels = bind(self.model, PartialCuboid(write.levels)).levels
        tree = self.model.joins.at(view.sources)
        joins = tree.needed(path for level in levels for path in level.joins)
        alias = quote(tree.joins[()].alias)
        keys = [f"{quote(join.alias)}.{quote(join.reference.target_columns[0])}" for join in joins if join.reference]
        columns = [f"{level.sql} AS {quote(level.full_name)}" for level in levels]
        columns.append(f"{' AND '.join(f'{key} IS NOT NULL' for key in keys) or 'true'} AS {quote(MATCHED)}")
        source = tree.from_clause(joins, f"{BATCH} AS {alias}")
        members = cursor.arrow(f"SELECT {', '.join(columns)} FROM {source} ORDER BY {alias}.{ROW}")
        rows = cursor.arrow(f"SELECT {names(tree.base.columns)} FROM {BATCH} ORDER BY {ROW}")
        body = b"".join(PartialAnswer(view.version, (rows, members)).chunks())
        return _find_movable_key(self.model, write.levels), body


async def receive_pieces(call: Call, messenger: Messenger, limits: DistributionLimits) -> list[bytes]:
    """Return the pieces of a write in a call, unless they are too large."""
    pieces = []
    size = 0
    async with aclosing(REPLIES.unpack(messenger, call.data, timeout_s=call.remaining_s)) as coming:
        async for piece in coming:
            if (size := size + len(piece)) > limits.bytes_max:
                text = f"A write has at most {limits.bytes_max:,} bytes (`distribution.limits.part-size`)."
                raise WriteRefusedError(text, "TOO_LARGE")
            pieces.append(piece)
    return pieces


async def receive_write(call: Call, messenger: Messenger, guard: WriteGuard, limits: DistributionLimits) -> TableWrite:
    """Return the write in a call, if the rules of this node allow it."""
    write = read_message(TableWrite, await receive_pieces(call, messenger, limits))
    guard.check(write.caller, write.change)
    return write


@contextmanager
def read_change(database: Database, write: TableWrite) -> Iterator[Change]:
    """Provide the change of a write. Its rows can be read inside the block."""
    table = database.tables[write.table].of_source
    if write.format is None:
        yield delete_where(table, json.loads(write.body, parse_float=Decimal))
    elif is_row_format(write.format, table.settings):
        limit = UnpackedLimit(write.unpacked_max, "server.max-unpacked-size") if write.unpacked_max else None
        yield read_rows(BytesIO(write.body), write.format, table, limit)
    elif is_plain_json(write, table):
        yield read_rows(BytesIO(write.body), "json", table)
    else:
        with TemporaryDirectory(prefix="app-framework-") as folder:
            (path := Path(folder, "body")).write_bytes(write.body)
            with database.read_file(path, write.format, table.name, FileSettings(encoding=write.encoding)) as insert:
                yield insert


def is_plain_json(write: TableWrite, table: TableSchema) -> bool:
    """Return whether the rows of a write are JSON without a notation. The values of a program never have one."""
    return write.format == "json" and (not write.is_direct or is_row_format("json", table.settings))


def _find_movable_key(model: CubeModel, levels: tuple[str, ...]) -> tuple[str, ...]:
    """Return the key of the facts, unless it determines their members of the distributing levels."""
    key = model.joins.base.key
    columns = {((), name) for name in key}
    return () if all(level.expression.names <= columns for level in bind(model, PartialCuboid(levels)).levels) else key
