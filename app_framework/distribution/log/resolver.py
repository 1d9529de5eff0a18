"""Turns a request into the steps of an entry, in a transaction at the head of the log that is rolled back.

Every step is applied there as followers will apply it. So the checks and limits of the database refuse a request before
it reaches the log, where it would stop all later ones.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.quoting import quote
from app_framework.database.commits.merging import ChangeMerger, MergedDelete
from app_framework.database.commits.replay import Replay, stage_rows, store_rows
from app_framework.database.commits.request import CheckedRows
from app_framework.database.commits.small_inserts import apply_table_checks
from app_framework.database.commits.staging import find_unique_references
from app_framework.database.errors import BranchConflictError, BranchExistsError, NoSuchBranchError
from app_framework.database.model.changes import Condition, Delete, IncomingRow, Insert
from app_framework.database.versions.approval import check_conflicts, depends_on_age, find_changes
from app_framework.database.versions.branch_differences import Difference, compare_rows, find_difference
from app_framework.database.versions.branches import MASTER
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.log.checks import describe_excess
from app_framework.distribution.log.payloads import measure_rows, pack_delete, pack_insert, pack_rows, unpack_change
from app_framework.distribution.log.records import (
    Blob,
    BranchState,
    Draft,
    Head,
    Payload,
    Step,
    create_id,
    create_successor_id,
    list_inexact,
)
from app_framework.distribution.log.requests import LackingColumnError
from app_framework.distribution.log.restored_branches import draft_hiding
from app_framework.distribution.log.table_rows import apply_step, measure_table
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.security.changes import DataChange

if TYPE_CHECKING:
    from app_framework.database.model.schema import TableSchema
    from app_framework.distribution.comparison.records import NodeRecord
    from app_framework.distribution.log.local_copy import LocalCopy
    from app_framework.distribution.log.requests import LogRequest
    from app_framework.distribution.serving.write_guard import WriteGuard


@dataclass(frozen=True, slots=True)
class PackedRows:
    """Rows that are valid by themselves. Many rows were read and stored before their request waited for its turn."""

    table: str
    payload: Payload
    blob: Blob | None = None


ReadChange = CheckedRows | PackedRows | Delete


@dataclass(slots=True)
class Resolution:
    """The steps of a request."""

    drafts: list[Draft] = field(default_factory=list)
    counts: list[int] = field(default_factory=list)  # the number of rows of each change
    measured: dict[str, int] = field(default_factory=dict)


@dataclass(frozen=True)
class Resolver:
    """Resolves requests with the rows of this node."""

    copy: LocalCopy
    guard: WriteGuard
    bytes_max: int  # the largest size of a table
    read_records: Callable[[], Mapping[str, NodeRecord]]  # those of the other nodes
    obstacles: Callable[[], Collection[str]]  # returns the tables that do not follow the log

    def needs_check(self, table: str, branch: str) -> bool:
        """Return whether a check or other rows can refuse those of an insert."""
        database = self.copy.database
        if database.tables[table].checks:
            return True
        is_constrained = branch == MASTER and database.writer.constraints.covers(table)
        return is_constrained or bool(find_unique_references(database.tables[table], database.references))

    def resolve(self, replay: Replay, head: Head, request: LogRequest, changes: Sequence[ReadChange]) -> Resolution:
        """Return the steps of a request whose writes were read as some changes.

        Raises:
            UserError: it is refused.
        """
        if request.action == "commit":
            return self._commit(replay, head, request, changes)
        resolution = self._draft_steps(replay, head, request, changes)
        for draft in resolution.drafts:
            self._apply(replay, draft)
        if request.action == "replace":
            self._hide_restored_rows(replay, head, request, resolution)
        return resolution

    def _draft_steps(
        self, replay: Replay, head: Head, request: LogRequest, changes: Sequence[ReadChange]
    ) -> Resolution:
        name = request.branch
        if request.action == "replace":
            return self._replace(replay, head, cast("Sequence[PackedRows]", changes))
        if request.action == "create":
            self._check_new_branch(replay, name)
            return Resolution([Draft(Step("create", branch=name, id=create_id(), follows=request.follow))])
        if name not in head.branches:
            raise NoSuchBranchError(name)
        if request.action == "delete":
            return Resolution([Draft(Step("drop", branch=name))])
        self.guard.check(request.caller, DataChange("fast-forward", name, replay.open_overlay(name).written_tables))
        return self._fast_forward(replay, head, request)

    def _commit(self, replay: Replay, head: Head, request: LogRequest, changes: Sequence[ReadChange]) -> Resolution:
        branch = request.branch
        if branch != MASTER and branch not in head.branches:
            raise NoSuchBranchError(branch)
        inserted = {change.table for change in changes if not isinstance(change, Delete)}
        follows = branch != MASTER and head.branches[branch].follows
        if follows:
            self.copy.database.writer.check_followable(branch, inserted)
        resolution = Resolution()

        def apply(change: ReadChange | Insert) -> int:
            step, payload = self._pack(replay, head, branch, change)
            if payload.count:
                resolution.drafts.append(Draft(replace(step, settles_at_once=not follows), payload))
                self._apply(replay, resolution.drafts[-1])
            return payload.count

        database = self.copy.database
        select_rows = partial(replay.select_rows, branch)
        merger = ChangeMerger[PackedRows](replay.cursor, database.tables, database.references, select_rows, apply)
        resolution.counts = merger.apply(apply_table_checks(replay.cursor, database.tables, changes))
        if follows:
            self._end_commit(replay, resolution.drafts)
        if (request.new_version or any(resolution.counts)) and not resolution.drafts:
            resolution.drafts = [
                Draft(Step("change", table.casefold(), branch), Payload(b"", {}, 0, 0)) for table in request.tables
            ]
        # The estimate only grows, so a table is measured only near its limit.
        estimated = head.add("", resolution.drafts, {}).tables
        large = [name for name in map(str.casefold, inserted) if estimated[name].size > self.bytes_max]
        resolution.measured = {name: self._check_size(replay, head, request, self.copy.tables[name]) for name in large}
        return resolution

    def _end_commit(self, replay: Replay, drafts: list[Draft]) -> None:
        """Let the last step of each table settle the conflicts of a following branch."""
        last_places = {draft.step.table: place for place, draft in enumerate(drafts)}
        for table, place in last_places.items():
            step = drafts[place].step
            drafts[place] = replace(drafts[place], step=replace(step, ends_commit=True))
            replay.end_commit(step.branch, self.copy.tables[table])

    def _pack(self, replay: Replay, head: Head, branch: str, change: ReadChange | Insert) -> tuple[Step, Payload]:
        name = change.table.casefold()
        table = self.copy.tables[name]
        if isinstance(change, PackedRows):
            return Step("change", name, branch, blob=change.blob), change.payload
        if not isinstance(change, Delete):
            insert = change.insert if isinstance(change, CheckedRows) else change
            return Step("change", name, branch), pack_insert(replay.cursor, table, insert)
        rows = replay.select_rows(branch, table)
        filtered = change.columns if isinstance(change, MergedDelete) else [*(change.condition.where or ())]
        self._find_complete(head, name, [column.casefold() for column in table.key or filtered])
        payload = pack_delete(replay.cursor, table, rows, change.condition, filtered, is_measured=bool(head.branches))
        return Step("change", name, branch, payload.columns), payload

    def _apply(self, replay: Replay, draft: Draft) -> None:
        apply_step(replay, self.copy.tables, draft.step, draft.payload.data if draft.payload else b"")

    def _check_size(self, replay: Replay, head: Head, request: LogRequest, table: TableSchema) -> int:
        overlays = {name: replay.open_overlay(name) for name in head.branches}
        of_branches = {name: size for name, size in measure_table(replay.cursor, table, overlays).items() if size}
        size = measure_rows(replay.cursor, table, quote(table.name)) + sum(of_branches.values())
        if size <= self.bytes_max:
            return size
        text = f"Table {table.name!r} would have {describe_excess(size, self.bytes_max)}."
        if shares := ", ".join(
            f"{name} ({share:,})" for name, share in of_branches.items() if self._may_name(request, name)
        ):
            text += f" Or delete branches with their rows. They count where they differ from master: {shares}."
        raise WriteRefusedError(text, "TOO_LARGE")

    def _may_name(self, request: LogRequest, branch: str) -> bool:
        """Return whether the caller may learn of a branch. Some are closed to users."""
        try:
            self.guard.check(request.caller, replace(request.writes[0].change, branch=branch))
        except UserError:
            return False
        return True

    def _check_new_branch(self, replay: Replay, name: str) -> None:
        self.copy.database.writer.check_new_branch(name, replay.ledger.branches())
        for record in self.read_records().values():
            if any(other.casefold() == name.casefold() and not found.id for other, found in record.branches.items()):
                raise BranchExistsError(name)

    def _fast_forward(self, replay: Replay, head: Head, request: LogRequest) -> Resolution:
        name = request.branch
        state = head.branches[name]
        overlay = replay.open_overlay(name)
        if reason := self._find_conflict(head, request, state, overlay.written_tables):
            raise BranchConflictError(name, reason)
        if not state.tables:
            return Resolution()
        if undeclared := sorted(head.tables.keys() & {*state.tables} - self.copy.declared.keys()):
            raise LackingColumnError(undeclared[0], "", "")
        tables = [self._find_complete(head, written) for written in state.tables if written in head.tables]
        if state.follows:
            differences = _approve_changes(replay, head, request, tables)
        else:
            differences = [(table, find_difference(overlay, table)) for table in tables]
        drafts = []
        for table, difference in differences:
            if difference:
                removes_oldest = _needs_oldest(replay, head, name, table, difference)
                drafts += self._write_difference(replay, table, difference, removes_oldest=removes_oldest)
        id_ = create_successor_id(state.id)
        drop = Step("drop", branch=name, id=id_, applied=state.tables)
        return Resolution([*drafts, Draft(drop), Draft(Step("create", branch=name, id=id_, follows=state.follows))])

    def _find_conflict(self, head: Head, request: LogRequest, state: BranchState, written: Collection[str]) -> str:
        if not state.follows and state.master != head.master:
            return "master was changed since the branch was created; create a new branch, and write to it again"
        if request.expected not in ("", state.changed):
            return "it was written to since it was reviewed. Review it again"
        records = (record.branches.get(request.branch) for record in self.read_records().values())
        elsewhere = {table for record in records if record and record.id == state.id for table in record.written}
        unlogged = {*elsewhere, *list_unlogged(self.copy, head, written)}
        return describe_unlogged(min(unlogged)) if unlogged else ""

    def _replace(self, replay: Replay, head: Head, changes: Sequence[PackedRows]) -> Resolution:
        resolution = Resolution(counts=[change.payload.count for change in changes])
        for change in changes:
            table = self._find_complete(head, change.table.casefold())
            insert = cast("Insert", unpack_change(table, change.payload.data, None))
            with stage_rows(replay.cursor, table, insert, "##wanted") as wanted:
                difference = compare_rows(table, [wanted], [quote(table.name)])
                resolution.drafts += self._write_difference(replay, table, difference)
        return resolution

    def _hide_restored_rows(self, replay: Replay, head: Head, request: LogRequest, resolution: Resolution) -> None:
        """Let the steps of a restore, which are applied, also hide the rows that following branches had deleted."""
        for name in map(str.casefold, request.tables):
            if load := draft_hiding(replay, head, self.copy.tables[name], request.lost_rows.get(name, {})):
                resolution.drafts = [*(draft for draft in resolution.drafts if draft.step.table != name), load]

    def _write_difference(
        self, replay: Replay, table: TableSchema, difference: Difference, *, removes_oldest: bool = False
    ) -> list[Draft]:
        """Return the steps that apply a difference to master."""
        name = table.name.casefold()
        with store_rows(replay.cursor, "##difference", difference.removed) as rows:
            if table.key:
                removed = pack_delete(replay.cursor, table, rows, Condition("true"), table.key, is_measured=True)
            else:
                removed = pack_rows(replay.cursor, table, rows)
        with store_rows(replay.cursor, "##difference", difference.added) as rows:
            added = pack_rows(replay.cursor, table, rows)
        removal = Step(
            "change" if table.key else "subtract", name, deletes_by=removed.columns, removes_oldest=removes_oldest
        )
        return [
            Draft(step, payload)
            for step, payload in ((removal, removed), (Step("change", name), added))
            if payload.count
        ]

    def _find_complete(self, head: Head, name: str, columns: Collection[str] | None = None) -> TableSchema:
        """Return a table of which this node has the exact values, in some columns or in all."""
        if name not in self.copy.tables or name not in head.tables or name in self.obstacles():
            raise ServiceUnavailableError(f"it has no current copy of table {name!r}")
        for column in list_inexact(self.copy.columns[name], head.tables[name].columns):
            if columns is None or column in columns:
                raise LackingColumnError(name, column, head.tables[name].columns[column])
        return self.copy.tables[name]


def list_unlogged(copy: LocalCopy, head: Head, written: Collection[str]) -> list[str]:
    """Return those tables of a logged branch whose rows on this node are not from the log."""
    declared = copy.database.tables
    return [name for name in written if name.casefold() not in (copy.declared if name in declared else head.tables)]


def describe_unlogged(table: str) -> str:
    """Return the reason for refusing the approval of a branch that has changed a table without a log."""
    return (
        f"it has also changed table {table!r}, which has no log, so no commit can apply it on all nodes."
        " Export its rows with a drillthrough, and write them to master"
    )


def merge_inserts(inserts: Sequence[CheckedRows]) -> list[CheckedRows]:
    """Return one insert for each table. A later row replaces the one with the same key."""
    by_table: dict[str, dict[object, IncomingRow]] = {}
    for checked in inserts:
        rows = cast("list[IncomingRow]", checked.insert.rows)
        by_table.setdefault(checked.table, {}).update(zip(checked.rows, rows, strict=True))
    return [CheckedRows(table, Insert(table, [*rows.values()]), {}) for table, rows in by_table.items()]


def _needs_oldest(replay: Replay, head: Head, name: str, table: TableSchema, difference: Difference) -> bool:
    """Return whether an approval must say that it removes the oldest of equal rows, which branches hide."""
    others = (replay.open_overlay(other) for other in head.branches if other != name)
    return not table.key and depends_on_age(replay.cursor, table, difference.removed, others)


def _approve_changes(
    replay: Replay, head: Head, request: LogRequest, tables: Sequence[TableSchema]
) -> list[tuple[TableSchema, Difference | None]]:
    """Return the changes that master gets from a following branch, for each table.

    Raises:
        BranchConflictError: they conflict with later changes of master, or that is unknown.
    """
    name = request.branch
    state = head.branches[name]
    overlay = replay.open_overlay(name)
    written = [table for table in tables if table.name in overlay.written_tables]
    if state.master != head.master:
        if not state.is_recorded and (keyless := [table.name for table in tables if not table.key]):
            raise BranchConflictError(
                name,
                f"release 0.8 has not recorded whether master still has the rows that it has deleted from table"
                f" {keyless[0]!r}. Export its rows with a drillthrough, and write them to master or to a new branch",
            )
        check_conflicts(replay.cursor, overlay, written, request.closed_tables, has_log=True)
    return [(table, find_changes(overlay, table)) for table in written]
