"""Brings back the rows of written tables from the backup of a log, as one commit to master."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

from app_framework.database.errors import UnknownTableError
from app_framework.database.feeding.log_store import ALL_TABLES
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.writing.table_write import TableWrite
from app_framework.distribution.written.former_log import FormerLog
from app_framework.distribution.written.payloads import fit_rows
from app_framework.distribution.written.records import create_id
from app_framework.distribution.written.requests import LogReply, LogRequest
from app_framework.distribution.written.row_log import LogView
from app_framework.distribution.written.table_history import TableHistory, read_history
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from app_framework.database.feeding.log_store import LogReader
    from app_framework.distribution.written.local_copy import LocalCopy


async def restore_rows(
    copy: LocalCopy, send: Callable[[LogRequest], Awaitable[LogReply]], backup: LogReader, wanted: str
) -> Sequence[str]:
    """Replace the rows of one table, or of `ALL_TABLES` that a backup has, and return notes. Branches stay.

    Raises:
        UserError: the table is not logged, or the backup lacks it, or its rows do not fit the model.
    """
    if wanted != ALL_TABLES and wanted.casefold() not in copy.declared:
        raise UnknownTableError(wanted, near_matches(wanted, [table.name for table in copy.declared.values()]))
    writes = []
    notes = []
    for name, table in copy.declared.items():
        if wanted.casefold() not in (ALL_TABLES, name):
            continue
        if (history := await _read_history(backup, name)) is None:
            if await backup.has_log(ALL_TABLES):
                notes.append(f"Table {table.name!r} was not in the log at that time, so it keeps its present rows.")
        else:
            rows = await history.rebuild(copy.database)
            writes.append(TableWrite(table.name, MASTER, "arrow", fit_rows(table, rows.master)))
            if gone := ", ".join(sorted(rows.columns.keys() - copy.columns[name].keys())):
                notes.append(f"Table {table.name!r} no longer has these columns, so they are not restored: {gone}.")
    if not writes:
        subject = "a written table of this application" if wanted == ALL_TABLES else f"table {wanted!r}"
        raise WriteRefusedError(f"This backup has no rows of {subject}.", "NOT_FOUND")
    reply = await send(LogRequest("replace", create_id(), writes=tuple(writes)))
    counts = zip(writes, reply.rows, strict=True)
    return [*(f"Table {write.table!r} has {count:,} rows in master again." for write, count in counts), *notes]


async def _read_history(backup: LogReader, table: str) -> TableHistory | None:
    if await backup.has_log(ALL_TABLES):
        log = LogView(backup)
        head, _ = await log.read_head()
        return await read_history(log, head, table) if head and table in head.tables else None
    former = FormerLog(backup, table)
    former_head = await former.read_head() if await backup.has_log(table) else None
    return await former.read_history(former_head) if former_head and former_head.id else None
