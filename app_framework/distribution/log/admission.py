"""Decides whether each table of this node may follow the log, and first brings its rows or new types into the log.

A node never gives up rows that the log has not had, and the log never loses values that nobody has given up.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from app_framework.database.loading.written_values import write_option
from app_framework.distribution.comparison.digests import find_own_version
from app_framework.distribution.log.records import (
    Draft,
    Head,
    Step,
    TableState,
    create_id,
    holds,
    list_lacking,
)
from app_framework.distribution.log.row_log import Addition
from app_framework.distribution.log.table_history import Conversion, LossyConversionError, read_history
from app_framework.distribution.log.table_rows import TableRows
from app_framework.distribution.log.upgrades import TableLogs
from app_framework.errors import ServiceUnavailableError

if TYPE_CHECKING:
    from app_framework.distribution.log.local_copy import LocalCopy
    from app_framework.distribution.log.peers import Peers
    from app_framework.distribution.log.row_log import RowLog

_LOST_LOG = (
    "its log is empty. Restore the log from a backup. Or start once without the placement of the table and then with"
    " it, so that the rows of this node begin a new log. Choose the node with the newest rows, because the log will"
    " lack those that only others have"
)


@dataclass(frozen=True, slots=True)
class Obstacle:
    """The reason why a table cannot follow the log until an operator acts, with a hint."""

    reason: str
    can_serve: bool = False  # whether its rows are an earlier state of the log, so that marked results are possible


@dataclass(frozen=True, slots=True)
class Verdict:
    """The decision whether a table can follow the log at its current head."""

    obstacle: Obstacle | None = None
    is_discarded: bool = False  # whether it has rows of a table that another node has removed from the log
    has_appended: bool = False  # whether the head has moved, so that the table needs another verdict


_APPENDED = Verdict(has_appended=True)


class Admission:
    """Judges the tables of one node. Only one task at a time may use it.

    Attributes:
        unverified: the tables whose branches may have been changed without the log, so that they must be loaded again.
    """

    def __init__(self, copy: LocalCopy, log: RowLog, peers: Peers) -> None:
        self._copy = copy
        self._log = log
        self._peers = peers
        self._returned = {
            name for name, table in copy.tables.items() if (placed := table.whole_copy) and placed.is_newly_logged
        }
        self.unverified = set(self._returned)
        self._given_up = {name.casefold() for name in copy.database.discarded}
        # The decisions of this start hold until a table fits the log once, so that they never undo later changes.
        self._undecided = {*copy.tables}
        self._to_remove = self._given_up - copy.declared.keys()
        self._digests: dict[str, str] = {}
        self._table_logs = TableLogs(log.store, copy.database)
        self._empty: set[str] = set()
        self._lossy: dict[str, tuple[str, str]] = {}  # the id of a table's state, and the column that does not convert

    async def remove_discarded(self, head: Head) -> bool:
        """Remove the tables that this node no longer logs and has given up. Return whether it has tried."""
        drafts = [Draft(Step("remove", name)) for name in sorted(self._to_remove & head.tables.keys())]
        if drafts:
            await self._log.append(head, Addition(drafts))
        else:
            self._to_remove = set()
        return bool(drafts)

    async def judge(self, name: str, head: Head | None) -> Verdict:
        """Return what a table does at a head."""
        if head is None or name not in head.tables:
            return await self._judge_absent(name, head)
        state = head.tables[name]
        if name in self._undecided and (verdict := await self._change_log(name, head, state)):
            return verdict
        if obstacle := await self._find_obstacle(name, state, head.discarded.get(name)):
            return Verdict(obstacle)
        if name in self._undecided and (state.is_migrated or self._digests.get(name)):  # its own rows are in the log
            await self._log.copy_receipts(name, await self._copy.list_own_receipts(name))
        self._undecided.discard(name)
        self._returned.discard(name)
        return Verdict()

    async def begin_empty(self, name: str, head: Head | None) -> None:
        """Give the log a table that has no rows, for its first write.

        Raises:
            ServiceUnavailableError: the rows of the table may be elsewhere.
        """
        self._table_logs.check_again(name)
        self.check_beginning([name])
        verdict = await self._judge_absent(name, head)
        if verdict.obstacle or verdict.is_discarded:
            raise ServiceUnavailableError("it cannot begin the log of this table. Its health has the cause")
        if not verdict.has_appended:
            await self._load(name, head, TableState(create_id(), "", self._copy.read_key(name), {}, 0), TableRows())

    def check_beginning(self, tables: Collection[str]) -> None:
        """Check that the log may get its first entry for some tables, which no node has rows of.

        Raises:
            ServiceUnavailableError: not now.
        """
        for name in tables:
            statuses = self._peers.list_statuses(self._copy.tables[name].name)
            others = (status for node, status in statuses.items() if node != self._peers.node)
            if any(status.state == "loading" or status.obstacle for status in others):
                raise ServiceUnavailableError("it waits for another node, which may have rows from before the log")

    async def _judge_absent(self, name: str, head: Head | None) -> Verdict:
        """Judge a table that the log lacks."""
        was_discarded = head is not None and name in head.discarded
        if not was_discarded and await self._table_logs.move(name, partial(self._load, name, head)):
            return _APPENDED
        position = self._copy.find_position(name)
        if position and head and position.origin == head.discarded.get(name) and name not in self._returned:
            return Verdict(is_discarded=True)
        if position and position.origin and name not in self._returned:
            return Verdict(Obstacle(_LOST_LOG, can_serve=True))
        if name in self._empty:
            return Verdict()
        rows = (await self._copy.export([name]))[1][name]
        if not rows.size:
            self._empty.add(name)
            return Verdict()
        state = TableState(create_id(), await self._read_digest(name), self._copy.read_key(name), rows.columns, 0)
        return await self._load(name, head, state, rows)

    async def _change_log(self, name: str, head: Head, state: TableState) -> Verdict | None:
        """Let the log follow a change that was made to this node's table, if there is one."""
        key = self._copy.read_key(name)
        if self._was_changed_alone(name, state) if key == state.key else name in self._given_up:
            rows = (await self._copy.export([name]))[1][name]
            digest = await self._read_digest(name)
            own = replace(state, id="", first_rows=digest, key=key, columns=rows.columns)
            if key != state.key or name not in self._copy.state.tables:
                own = replace(own, generation=create_id())
            return await self._load(name, head, own, rows)
        conversion = self._find_conversion(name, state)
        if key != state.key or not (conversion.types or conversion.dropped):
            return None
        if self._lossy.get(name, ("",))[0] != state.id:
            try:
                rows = await (await read_history(self._log, head, name)).rebuild(self._copy.database, conversion)
            except LossyConversionError as error:
                self._lossy[name] = state.id, error.column
            else:
                return await self._load(name, head, replace(state, id="", columns=rows.columns), rows)
        return Verdict(self._refuse_type(name, self._lossy[name][1], state))

    def _was_changed_alone(self, name: str, state: TableState) -> bool:
        """Return whether a table was changed while it had no placement, and the log has not moved since."""
        copy = self._copy
        position = copy.state.position
        own = copy.state.tables.get(name)
        if own is None:  # a failed start also drops a table with its position, so only `discard` counts
            last_ids = {**position.left, **position.tables} if position and name in self._given_up else copy.discarded
            return last_ids.get(name) == state.id
        if own.id != state.id or list_lacking(own.columns, state.columns):
            return False
        if name in copy.state.changed:
            return True
        logged = position.branches if position else {}
        versions = [find_own_version(branch) for branch in copy.database.branches.values() if branch.name in logged]
        has_other_rows = list_lacking(copy.columns[name], state.columns) or max(versions, default=0) > own.version
        return name in self._returned and bool(has_other_rows)

    def _find_conversion(self, name: str, state: TableState) -> Conversion:
        """Return the columns that this node has given up, or that its start has converted to an unrelated type."""
        own = self._copy.columns[name]
        position = self._copy.find_position(name)
        lacking = list_lacking(own, state.columns)
        given_up = {column for column in lacking if f"{name}.{column}" in self._given_up}
        converted = {
            column
            for column in self._list_unrelated(name, state)
            if position and position.columns.get(column, own[column]) != own[column]
        }
        types = {column: own[column] for column in sorted(given_up | converted) if column in own}
        return Conversion(types, given_up - own.keys(), given_up)

    def _list_unrelated(self, name: str, state: TableState) -> Collection[str]:
        """Return the columns whose type is neither wider nor narrower than that in the log."""
        own = self._copy.columns[name]
        lacking = list_lacking(own, state.columns)
        return [column for column in lacking if column in own and not holds(state.columns[column], own[column])]

    async def _find_obstacle(self, name: str, state: TableState, discarded: str | None) -> Obstacle | None:
        if state.key != self._copy.read_key(name):
            key = f"the key ({', '.join(state.key)})" if state.key else "no key"
            return Obstacle(f"its log has {key}. Declare that again, or write the rows to a table with another name")
        for column in self._list_unrelated(name, state):
            return self._refuse_type(name, column, state)
        position = self._copy.find_position(name)
        if position and position.origin in (state.origin, discarded):
            self._digests.pop(name, None)
        elif await self._read_digest(name) not in ("", state.first_rows):
            return Obstacle(
                "it has rows that are not from the log, and keeps them. Start it without the placement of the table,"
                " but with its name in `distribution.local-tables`, and export them with a drillthrough. Then delete"
                " them with POST /database/tables/"
                f"{self._copy.tables[name].name}/delete, and start it with the placement"
            )
        self._empty.discard(name)
        return None

    def _refuse_type(self, name: str, column: str, state: TableState) -> Obstacle:
        option = write_option([f"{self._copy.tables[name].name}.{column}"])
        return Obstacle(
            f"its log has column {column!r} as {state.columns[column].lower()}. Declare that type. Or start once with"
            f" {option}, which deletes the values that do not fit on all nodes",
            can_serve=self._copy.find_position(name) is not None,
        )

    async def _load(self, name: str, head: Head | None, state: TableState, rows: TableRows) -> Verdict:
        """Append all rows of a table, unless another entry changes it first."""
        head = head or Head.begin()
        before = head.tables.get(name), {branch.id for branch in head.branches.values()}
        payload = rows.pack()
        blob = await self._log.store_blob(head.number, payload.data)
        draft = Draft(
            Step("load", name, blob=blob),
            payload,
            replace(state, size=rows.size, generation=state.generation or create_id()),
        )
        while await self._log.append(head, Addition([draft])) is None:
            head, _ = await self._log.read_head()
            if head is None or before != (head.tables.get(name), {branch.id for branch in head.branches.values()}):
                break
        return _APPENDED

    async def _read_digest(self, name: str) -> str:
        if name not in self._digests:
            self._digests[name] = await self._copy.read_digest(name)
        return self._digests[name]
