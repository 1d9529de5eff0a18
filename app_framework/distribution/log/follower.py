"""Keeps the logged tables and branches of this node equal to the log. It applies every entry, or stays behind."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import copy_context
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.background import BackgroundTasks, loop_time_s
from app_framework._internal.recent import RecentValues
from app_framework.database.errors import InvalidRowsError, OverloadedError
from app_framework.distribution.log.admission import Admission, Obstacle
from app_framework.distribution.log.local_copy import CopyState, LocalCopy, Update
from app_framework.distribution.log.records import (
    Entry,
    Head,
    Position,
    Step,
    TablePosition,
    TableState,
    is_successor,
    list_inexact,
)
from app_framework.distribution.log.row_log import EntryGoneError, NewerLogError, RowLog
from app_framework.distribution.log.stalls import FailedEntry
from app_framework.distribution.log.table_history import read_history
from app_framework.distribution.log.table_rows import TableRows
from app_framework.errors import ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.distribution.log.peers import Peers

_ATTEMPTS = 5
_HEADS_RETAINED = 64
RESCUE_INTERVAL_S = 5.0
"""The shortest time between two attempts to get past refused rows by loading their tables."""
_PASSING = (ServiceUnavailableError, OverloadedError)
"""The errors that say nothing about the entries."""
_DISCARDED = TableState("", "", (), {}, 0)


class BranchClashError(UserError):
    """Raised when this node has a branch of its own with the name of a logged one."""

    def __str__(self) -> str:
        return (
            "it has a branch that is not logged, and the log has another one with that name. Compare GET"
            " /database/branches with another node, export the rows that you need, and delete that branch on this node"
        )


class LogFollower:
    """Follows the log. It calls `on_stall` when `stall` has changed.

    Attributes:
        head: the last head that was read; None while there is no log.
        recent_heads: the last heads that were applied, by their id.
        obstacles: the tables that do not follow the log until an operator acts.
        stall: why no table can follow it until then; empty if they can.
        is_near_head: whether the node has reached the head once, so that a write can wait for it.
        is_current: whether the last reading has succeeded.
        late_branches: see `CommitLog`.
    """

    def __init__(self, copy: LocalCopy, log: RowLog, peers: Peers, on_stall: Callable[[], None]) -> None:
        self.copy = copy
        self.log = log
        self.head: Head | None = None
        self.recent_heads = RecentValues[str, Head](_HEADS_RETAINED)
        self.obstacles: Mapping[str, Obstacle] = {}
        self.stall = ""
        self.is_near_head = False
        self.is_current = False
        self.late_branches: frozenset[str] = frozenset()
        self._admission = Admission(copy, log, peers)
        self._on_stall = on_stall
        self._failed: FailedEntry | None = None
        self._applying = asyncio.Lock()
        self._last_rescue = "", -math.inf  # the id of its head, and the earliest time of the next one
        self._next: asyncio.Task[None] | None = None
        self._tasks = BackgroundTasks("the log", expected=(Exception,))  # its callers report them
        self._context = copy_context()  # one without the deadline of a call

    async def follow(self) -> None:
        """Apply the entries that the log has now. Waiting callers share a reading, which goes on if they give up."""
        if self._next is None:
            self._next = self._tasks.start(self._read_log(), "following", self._context.copy())
        await asyncio.shield(self._next)

    async def begin_table(self, table: str) -> None:
        """Give the log a table for its first write; see `Admission.begin_empty`."""
        async with self._applying:
            head, _ = await self.log.read_head()
            if head is None or table not in head.tables:
                await self._admission.begin_empty(table, head)

    def check_beginning(self) -> None:
        """Check that an empty log may get its first entry now."""
        self._admission.check_beginning(self.copy.tables)

    async def stop(self) -> None:
        """Stop after the current transaction."""
        await self._tasks.stop()

    async def _read_log(self) -> None:
        async with self._applying:
            self._next = None
            if (failed_before := self._failed) is not None:
                failed_before.check_due()
            try:
                await self._reach_head()
                if not self.is_near_head:  # the writes so far have not waited for this node, so it reads once more
                    self.is_near_head = True
                    await self._reach_head()
            except Exception as error:
                self.is_current = False
                if isinstance(error, BranchClashError | NewerLogError):
                    self._set_stall(str(error))
                elif self._failed is not None and self._failed.error is error:
                    self._failed = self._failed.postpone(failed_before)
                    self._set_stall(self._failed.describe())
                else:
                    self._failed = failed_before
                raise
            self.is_current = True
            self._failed = None
            self._set_stall("")

    def _set_stall(self, stall: str) -> None:
        if stall != self.stall:
            self.stall = stall
            self._on_stall()

    async def _reach_head(self) -> None:
        for _ in range(_ATTEMPTS + 2 * len(self.copy.tables)):  # each table may have to enter the log
            with suppress(EntryGoneError):
                if await self._try_to_apply():
                    return
        raise EntryGoneError

    async def _try_to_apply(self) -> bool:
        """Bring the database to the head, and return whether that needs no further attempt."""
        head = self.head = (await self.log.read_head())[0]
        if head and await self._admission.remove_discarded(head):
            return False
        verdicts = {}
        for name in self.copy.tables:
            verdicts[name] = await self._admission.judge(name, head)
            if verdicts[name].has_appended:
                return False
        self.obstacles = {name: verdict.obstacle for name, verdict in verdicts.items() if verdict.obstacle}
        for name, verdict in verdicts.items():
            if verdict.is_discarded:
                await self.copy.apply(Update(None, {name: _DISCARDED}, loads={name: TableRows()}), self.copy.state)
                return False
        if head is None:
            return True
        state = self.copy.state
        followed = (self.copy.tables.keys() & head.tables.keys()) - self.obstacles.keys()
        with self._noting_failure(head.number, is_load=True):
            update = await self._plan(state, head, followed)
        self.recent_heads.keep(head.id, head)
        if update is None:
            return True
        try:
            with self._noting_failure(head.number, is_load=bool(update.loads)):
                return await self._apply(update, state, head)
        except _PASSING:
            raise
        except Exception:
            if update.loads or state.position is None:
                raise
            entries = await self._read_later_entries(state.position, head)
            if entries is None or len(entries) < 2:
                raise
        # The appender has tried each entry by itself. Together, they may need more memory.
        return await self._apply_singly(state.position, entries, head, followed)

    async def _apply_singly(
        self, position: Position, entries: Sequence[Entry], head: Head, followed: Collection[str]
    ) -> bool:
        """Apply each entry in a transaction of its own, so that the node stays before the first one that fails."""
        for reached in [*position.list_heads(entries[:-1], head), head]:
            state = self.copy.state
            with self._noting_failure(reached.number, is_load=False):
                update = await self._plan(state, reached, followed)
                if update is not None and not await self.copy.apply(update, state):
                    return False
        return True

    @contextmanager
    def _noting_failure(self, number: int, *, is_load: bool) -> Iterator[None]:
        try:
            yield
        except _PASSING:
            raise
        except Exception as error:
            self._failed = FailedEntry(number, error, is_load)
            raise

    async def _apply(self, update: Update, state: CopyState, head: Head) -> bool:
        try:
            is_applied = await self.copy.apply(update, state)
        except InvalidRowsError:
            # A later entry may have corrected the row. Loading skips it, but costs too much for every attempt.
            tried, next_s = self._last_rescue
            if (
                tried == head.id
                or loop_time_s() < next_s
                or not (replayed := update.tables.keys() - update.loads.keys())
            ):
                raise
            self._last_rescue = head.id, loop_time_s() + RESCUE_INTERVAL_S
            loads = {**update.loads, **await self._read_tables(head, replayed)}
            steps = [(step, data) for step, data in update.steps if not step.table]
            is_applied = await self.copy.apply(replace(update, steps=steps, loads=loads), state)
        if is_applied:
            self._admission.unverified -= update.loads.keys()
        return is_applied

    async def _read_tables(self, head: Head, names: Collection[str]) -> dict[str, TableRows]:
        return {
            name: await (await read_history(self.log, head, name)).rebuild(self.copy.database) for name in sorted(names)
        }

    async def _plan(self, state: CopyState, head: Head, followed: Collection[str]) -> Update | None:
        """Return the work that brings some tables and the branches to a head; None if there is none."""
        position = state.position if state.position and state.position.origin == head.origin else None
        lacks_branch = position is not None and not position.branches.keys() <= self.copy.database.branches.keys()
        known = {name: self._find_usable(name) for name in followed if name not in self._admission.unverified}
        ids = {name: own.id for name, own in known.items() if own and not lacks_branch}
        changed = {name: head.tables[name] for name in sorted(followed) if ids.get(name) != head.tables[name].id}
        reached = self._describe_position(state, head, followed)
        if not changed and not lacks_branch and self._is_as_good(position, reached):
            return None
        entries = await self._read_later_entries(position, head) if position and not lacks_branch else None
        replayed = set()
        if position and entries is not None:
            replayed = {name for name in changed if name in ids and position.tables.get(name) == ids[name]}
            replayed -= {step.table for entry in entries for step in entry.steps if self._needs_load(step)}
            steps = await self.log.read_steps(entries, replayed)
        else:
            steps = [(step, b"") for step in self._compare_branches(position, head)]
            for branch in (head.branches[step.branch] for step, _ in steps if step.action == "create"):
                # After a restore of the log, a deleted branch returns although no table has changed.
                differing = branch.tables if branch.follows or branch.master == head.master else followed
                changed |= {name: head.tables[name] for name in differing if name in followed}
        has_skipped = entries is None and (position or head.number > 1)  # as after the restore of a log
        if not self.is_near_head or (has_skipped and self.copy.tables):
            self.late_branches |= {step.id for step, _ in steps if step.action == "create"}
        self.late_branches &= {branch.id for branch in head.branches.values()}
        return Update(reached, changed, steps, await self._read_tables(head, changed.keys() - replayed))

    def _describe_position(self, state: CopyState, head: Head, followed: Collection[str]) -> Position:
        tables = {name: head.tables[name].id for name in sorted(followed)}
        earlier = {**state.position.left, **state.position.tables} if state.position else {}
        left = {name: id_ for name, id_ in earlier.items() if name not in self.copy.declared}
        return Position(head.origin, head.number, head.id, head.branches, tables, left, head.sources)

    def _is_as_good(self, position: Position | None, reached: Position) -> bool:
        """Return whether a position need not be replaced. A node without rows follows only the branches."""
        if position is None or position.tables != reached.tables:
            return False
        if self.copy.tables:
            return position.id == reached.id
        own, wanted = ({branch.changed for branch in point.branches.values()} for point in (position, reached))
        return own == wanted and position.sources == reached.sources

    async def _read_later_entries(self, position: Position, head: Head) -> list[Entry] | None:
        """Return the entries after a position; None if the log lacks it, as after a compaction or a restore."""
        if position.id == head.id:
            return []
        if not self.copy.tables or not head.removed <= position.number < head.number:
            return None
        entries = await self.log.read_entries(position.number, head)
        created = [step.branch for entry in entries for step in entry.steps if step.action == "create"]
        return entries if entries[0].after == position.id and not self._has_clash(position, created) else None

    def _compare_branches(self, position: Position | None, head: Head) -> list[Step]:
        """Return the steps that give this node the branches of a head. Those of a lost log stay, as its own."""
        if self._has_clash(position, head.branches):
            raise BranchClashError
        present = self.copy.database.branches
        own = {name: state for name, state in position.branches.items() if name in present} if position else {}
        dropped = []
        for name, state in own.items():
            wanted = head.branches.get(name)
            if wanted is None or not is_successor(wanted.id, state.id):
                dropped.append(Step("drop", branch=name))
            elif wanted.id != state.id:
                dropped.append(Step("drop", branch=name, id=wanted.id, applied=state.tables))
        return dropped + [
            Step("create", branch=name, id=state.id, follows=state.follows)
            for name, state in head.branches.items()
            if name not in own or own[name].id != state.id
        ]

    def _has_clash(self, position: Position | None, names: Collection[str]) -> bool:
        unlogged = self.copy.database.branches.keys() - (position.branches if position else ())
        return not {name.casefold() for name in unlogged}.isdisjoint(name.casefold() for name in names)

    def _needs_load(self, step: Step) -> bool:
        """Return whether this node cannot apply a step to its own rows."""
        lacking = list_inexact(self.copy.columns.get(step.table, {}), step.deletes_by or {})
        return step.action in ("load", "remove") or bool(lacking)

    def _find_usable(self, name: str) -> TablePosition | None:
        """Return the position of a table, unless it may lack values because its columns have changed since."""
        position = self.copy.find_position(name)
        return position if position and position.columns == self.copy.columns[name] else None
