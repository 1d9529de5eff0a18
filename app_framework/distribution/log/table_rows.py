"""All rows of one table, in master and in the logged branches, as a snapshot has them: without bases of branches."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.quoting import quote
from app_framework.database.versions.approval import select_records
from app_framework.database.versions.branch_differences import Difference, find_difference
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.settlement import Settlement
from app_framework.distribution.log.payloads import check_plain_rows, measure_rows, pack_rows, unpack_change
from app_framework.distribution.log.records import BranchState, Columns, Payload, Step

if TYPE_CHECKING:
    from app_framework.database.commits.replay import Replay
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.changes import Insert
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.versions.branches import Overlay

_RECORDS = "{}/records"
"""Names the result of `select_records` among the branches of a table. Old snapshots lack it."""
_MARKERS = "{}/markers"
"""The same for the markers of a `Settlement`."""


@dataclass(frozen=True, slots=True)
class TableRows:
    """Compressed Arrow streams. An empty one stands for no rows."""

    master: bytes = b""
    branches: Mapping[str, tuple[bytes, bytes]] = field(default_factory=dict)  # a `Difference` for some ids
    columns: Columns = field(default_factory=dict)  # those with a value
    size: int = 0

    def find_records(self, id_: str) -> tuple[bytes, bytes] | None:
        """Return the result of `select_records` for a following branch, if it is stored."""
        return self.branches.get(_RECORDS.format(id_))

    def pack(self) -> Payload:
        """Return a line of JSON, followed by the streams."""
        streams = [self.master, *(stream for pair in self.branches.values() for stream in pair)]
        header = {"lengths": [*map(len, streams)], "ids": [*self.branches], "columns": self.columns, "size": self.size}
        return Payload(b"".join([json.dumps(header).encode(), b"\n", *streams]), self.columns, self.size, 0)

    @staticmethod
    def unpack(data: bytes) -> TableRows:
        """Return the rows that `pack` wrote."""
        start = data.index(b"\n") + 1
        header = json.loads(data[:start])
        master, *others = (data[low:high] for low, high in pairwise(accumulate(header["lengths"], initial=start)))
        branches = dict(zip(header["ids"], zip(others[::2], others[1::2], strict=True), strict=True))
        return TableRows(master, branches, header["columns"], header["size"])


def list_differences(table: TableSchema, overlays: Mapping[str, Overlay]) -> Iterator[tuple[str, Difference]]:
    """Yield the difference from master of each branch that may have one, with its key among the overlays."""
    for key, overlay in overlays.items():
        if difference := find_difference(overlay, table):
            yield key, difference


def export_table(
    cursor: Cursor,
    table: TableSchema,
    overlays: Mapping[str, Overlay],
    pack: Callable[[Cursor, TableSchema, str], Payload] = pack_rows,
) -> TableRows:
    """Return the rows of a table with the branches by id. Call this inside a transaction."""
    master = pack(cursor, table, quote(table.name))
    payloads = [master]
    branches = {}
    for id_, difference in list_differences(table, overlays):
        added = pack(cursor, table, difference.added)
        removed = pack(cursor, table, difference.removed)
        if added.count or removed.count:
            branches[id_] = added.data, removed.data
            payloads += [added, removed]
        if overlays[id_].branch.follows:
            foreign, unknown = (pack(cursor, table, rows) for rows in select_records(overlays[id_], table))
            if foreign.count or (table.key and removed.count):
                branches[_RECORDS.format(id_)] = foreign.data, unknown.data
                payloads += [] if table.key else [foreign]  # with a key, these rows are among the removed ones
            markers = pack(cursor, table, Settlement(cursor, overlays[id_], table).select_markers())
            if markers.count:
                branches[_MARKERS.format(id_)] = markers.data, b""
    columns = {name: kind for payload in payloads for name, kind in payload.columns.items()}
    return TableRows(master.data, branches, columns, sum(payload.size for payload in payloads))


def measure_table(cursor: Cursor, table: TableSchema, overlays: Mapping[str, Overlay]) -> dict[str, int]:
    """Return the size of the rows that each branch stores in a snapshot."""
    sizes = {}
    for key, difference in list_differences(table, overlays):
        stored = [difference.added, difference.removed]
        if overlays[key].branch.follows and not table.key:
            stored.append(select_records(overlays[key], table)[0])
        sizes[key] = sum(measure_rows(cursor, table, rows) for rows in stored)
    return sizes


def load_master(replay: Replay, table: TableSchema, rows: TableRows) -> None:
    """Give master its rows. It gets only the difference."""
    replay.replace_rows(_unpack_rows(table, rows.master))


def load_branches(replay: Replay, table: TableSchema, rows: TableRows, branches: Mapping[str, BranchState]) -> None:
    """Give existing branches their rows, when master has its own."""
    for name, state in branches.items():
        added, removed = rows.branches.get(state.id, (b"", b""))
        replay.assign_rows(name, _unpack_rows(table, added), _unpack_rows(table, removed))
        if records := rows.find_records(state.id):
            replay.assign_records(name, *(_unpack_rows(table, data) for data in records))
        if markers := rows.branches.get(_MARKERS.format(state.id)):
            replay.assign_markers(name, _unpack_rows(table, markers[0]))


def apply_step(replay: Replay, tables: Mapping[str, TableSchema], step: Step, data: bytes) -> None:
    """Apply a step that changes rows or branches."""
    if step.action == "create":
        replay.create_branch(step.branch, step.id, follows=step.follows, logged=tables.values())
    elif step.action == "drop" and step.id:
        replay.clear_branch(step.branch, tables.values(), step.applied)
    elif step.action == "drop":
        replay.drop_branch(step.branch)
    elif step.action == "subtract":
        replay.subtract_rows(_unpack_rows(tables[step.table], data), is_newest=not step.removes_oldest)
    else:
        assert step.action == "change", "other steps let a node load the table"
        table = tables[step.table]
        change = unpack_change(table, data, step.deletes_by)
        if step.branch == MASTER:
            replay.apply(MASTER, check_plain_rows(table, change))
        else:
            replay.apply(step.branch, change, settles_at_once=step.settles_at_once)
        if step.ends_commit:
            replay.end_commit(step.branch, table)


def _unpack_rows(table: TableSchema, data: bytes) -> Insert:
    return cast("Insert", unpack_change(table, data, None))
