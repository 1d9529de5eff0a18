"""Lets following branches hide the rows without a key again that a restore brings back, and names all that it omits.

Such a branch hides individual rows. When master deletes one, the branch remembers it as lost. After a restore, it hides
an equal row instead of each one that it has lost since the backup.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, cast

from app_framework.database.commits.replay import stage_rows
from app_framework.database.versions.approval import hide_again
from app_framework.distribution.log.payloads import unpack_change
from app_framework.distribution.log.records import Draft, Head, Step
from app_framework.distribution.log.table_rows import TableRows, export_table

if TYPE_CHECKING:
    from app_framework.database.commits.replay import Replay
    from app_framework.database.model.changes import Insert
    from app_framework.database.model.schema import TableSchema


def pack_lost_rows(saved: Head, rows: TableRows) -> dict[str, str]:
    """Return the rows of a table without a key that were lost at the time of a backup, in base64 by branch id."""
    records = {branch.id: rows.find_records(branch.id) for branch in saved.branches.values()}
    return {id_: b64encode(found[0]).decode() for id_, found in records.items() if found}


def draft_hiding(replay: Replay, head: Head, table: TableSchema, lost_before: Mapping[str, str]) -> Draft | None:
    """Hide rows again after master has got them. Return the step that does both; None if no branch needs that.

    It loads the table, because no other step can hide only some of the equal rows.
    """
    if table.key:
        return None
    name = table.name.casefold()
    overlays = {branch.id: replay.open_overlay(branch_name) for branch_name, branch in head.branches.items()}
    hidden = 0
    for id_, overlay in overlays.items():
        if overlay.branch.follows and table.name in overlay.written_tables:
            insert = cast("Insert", unpack_change(table, b64decode(lost_before.get(id_, "")), None))
            with stage_rows(replay.cursor, table, insert, "##lost") as still_lost:
                hidden += hide_again(replay.cursor, overlay, table, still_lost)
    if not hidden:
        return None
    rows = export_table(replay.cursor, table, overlays)
    state = replace(head.tables[name], id="", columns=rows.columns, size=rows.size)
    return Draft(Step("load", name), rows.pack(), state)


def describe_branches(saved: Head | None, head: Head, restored: Collection[TableSchema]) -> Iterator[str]:
    """Yield notes about the branches that are not as they were in a backup."""
    names = {table.name.casefold() for table in restored}
    keyless = {table.name.casefold() for table in restored if not table.key}
    before = {branch.id: branch.changed for branch in saved.branches.values()} if saved else {}
    changed = [name for name, branch in head.branches.items() if before.get(branch.id) != branch.changed]
    if changed:
        yield f"These branches are not restored, and keep what was written to them since: {_join(changed)}."
    present = {branch.id for branch in head.branches.values()}
    if saved and (
        gone := [name for name, own in saved.branches.items() if own.id not in present and names & {*own.tables}]
    ):
        yield (
            "These branches were deleted or fast-forwarded since. Their changes are not restored, and their receipts"
            f" from before the backup stay: {_join(gone)}."
        )
    following = {name: branch for name, branch in head.branches.items() if branch.follows}
    if unsure := [name for name, own in following.items() if not own.is_recorded and keyless & {*own.tables}]:
        yield (
            "These branches may show rows again that they had deleted from a table without a key, because release 0.8"
            f" has not recorded them: {_join(unsure)}. Check them, and delete such rows again."
        )


def _join(names: Iterable[str]) -> str:
    return ", ".join(sorted(names))
