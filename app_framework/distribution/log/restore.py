"""Brings back the rows of written tables from the backup of a log, as one commit to master."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.database.commits.request_keys import RETAINED_S
from app_framework.database.errors import UnknownTableError
from app_framework.database.feeding.log_store import ALL_TABLES
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.log.payloads import fit_rows
from app_framework.distribution.log.records import Head, create_id
from app_framework.distribution.log.requests import LogRequest
from app_framework.distribution.log.restored_branches import describe_branches, pack_lost_rows
from app_framework.distribution.log.restored_receipts import create_sentinel, restore_receipts
from app_framework.distribution.log.row_log import LogView
from app_framework.distribution.log.table_history import TableHistory, read_history
from app_framework.distribution.log.upgrades import read_receipts_before_log, read_table_log
from app_framework.distribution.protocol.table_write import TableWrite
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from app_framework.database.feeding.log_store import LogReader
    from app_framework.distribution.log.local_copy import LocalCopy
    from app_framework.distribution.log.row_log import RowLog
    from app_framework.distribution.log.sender import RequestSender
    from app_framework.distribution.log.stored_receipts import StoredReceipt

_REPEATED_REQUESTS = (
    f"A write of the last {RETAINED_S // 60:.0f} minutes is still dropped if it is repeated with its Idempotency-Key."
)


async def restore_rows(
    copy: LocalCopy, log: RowLog, sender: RequestSender, backup: LogReader, wanted: str
) -> Sequence[str]:
    """Replace the rows and receipts of one table, or of `ALL_TABLES` that a backup has, and return notes.

    Raises:
        UserError: the table is not logged, or the backup lacks it, or its rows do not fit the model.
    """
    if wanted != ALL_TABLES and wanted.casefold() not in copy.declared:
        raise UnknownTableError(wanted, near_matches(wanted, [table.name for table in copy.declared.values()]))
    is_shared_log = await backup.has_log(ALL_TABLES)
    saved = (await LogView(backup).read_head())[0] if is_shared_log else None
    writes = []
    lost_rows = {}
    notes = []
    for name, table in copy.declared.items():
        if wanted.casefold() not in (ALL_TABLES, name):
            continue
        if (history := await _read_history(backup, saved, name)) is None:
            if is_shared_log:
                notes.append(f"Table {table.name!r} was not in the log at that time, so it keeps its present rows.")
            continue
        rows = await history.rebuild(copy.database)
        writes.append(TableWrite(table.name, MASTER, "arrow", fit_rows(table, rows.master)))
        if saved and not table.key:
            lost_rows[name] = pack_lost_rows(saved, rows)
        if gone := ", ".join(sorted(rows.columns.keys() - copy.columns[name].keys())):
            notes.append(f"Table {table.name!r} no longer has these columns, so they are not restored: {gone}.")
    if not writes:
        subject = "a written table of this application" if wanted == ALL_TABLES else f"table {wanted!r}"
        raise WriteRefusedError(f"This backup has no rows of {subject}.", "NOT_FOUND")
    if saved and (others := sorted(saved.tables.keys() - {write.table.casefold() for write in writes})):
        cause = "they are not logged here" if wanted == ALL_TABLES else "the command names only one"
        notes.append(f"These tables of the backup are not restored, because {cause}: {', '.join(others)}.")
    request = LogRequest("replace", create_id(), writes=tuple(writes), lost_rows=lost_rows)
    await log.check_receipt_count()
    receipts = await _read_receipts(backup, saved, log)
    done = await _replace_rows(log, sender, request, receipts)
    if head := (await log.read_head())[0]:
        done += describe_branches(saved, head, [copy.declared[name.casefold()] for name in request.tables])
    return [*done, *notes, _REPEATED_REQUESTS]


async def _read_history(backup: LogReader, saved: Head | None, table: str) -> TableHistory | None:
    if saved is None:
        return await read_table_log(backup, table)
    return await read_history(LogView(backup), saved, table) if table in saved.tables else None


async def _read_receipts(backup: LogReader, saved: Head | None, log: RowLog) -> dict[str, StoredReceipt]:
    if saved is None:
        return await read_receipts_before_log(log)
    stored = await LogView(backup).read_receipts()
    return {key: receipt for key, receipt in stored.items() if receipt.is_valid(saved)}


async def _replace_rows(
    log: RowLog, sender: RequestSender, request: LogRequest, receipts: Mapping[str, StoredReceipt]
) -> list[str]:
    """Commit the rows of a backup, restore their receipts, and return notes."""
    sentinel = create_sentinel(request.tables)
    reply = await sender.send(replace(request, receipt=sentinel))
    counts = zip(request.writes, reply.rows, strict=True)
    notes = [f"Table {write.table!r} has {count:,} rows in master again." for write, count in counts]
    return [*notes, *await restore_receipts(log, sentinel, request.tables, receipts)]
