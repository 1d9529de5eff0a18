"""The feed that keeps a written table equal to its log. It applies every entry exactly, or stays behind."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import copy_context
from typing import TYPE_CHECKING, Any

from typing_extensions import override

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database.feeding.table_feed import TableFeed
from app_framework.database.model.changes import Change, Condition, Delete
from app_framework.database.model.schema import whole_copy_of
from app_framework.distribution.written.payloads import unpack_change
from app_framework.distribution.written.records import Base, Entry, Head, Position
from app_framework.distribution.written.row_log import EntryGoneError, RowLog
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap.long_queries import LONG_BYTES, run_off_loop

if TYPE_CHECKING:
    from app_framework.distribution.written.stored_table import StoredTable

ALERT_S = 3.0
"""The time for which the head is read every second after a sign of a change."""
IDLE_S = 600.0
"""The interval between two readings without such a sign. They would keep the store from quiescing."""
_ATTEMPTS = 3


class LogFollower(TableFeed):
    """Follows the log of a table.

    Attributes:
        obstacle: why this node cannot follow the log until an operator acts, with a hint; empty if it can.
        is_near_head: whether the table has reached the head once, so that a write can wait for it.
        on_reading: called with each head that the table has reached.
    """

    _every_s = 1.0
    _is_pushed = True
    _quiet_start_s = 10.0
    _failures_tolerated = 1  # one reading may fail while another node takes over the store

    def __init__(self, stored: StoredTable, log: RowLog) -> None:
        super().__init__(stored.name, "the entries of its log", stored.source, stored.database)
        self.stored = stored
        self.log = log
        self.obstacle = ""
        self.is_near_head = False
        self.on_reading: Callable[[Head], None] = lambda _: None
        self._alert_until_s = 0.0
        self._digest: str | None = None  # that of the rows from before the log
        self._applying = asyncio.Lock()
        self._context = copy_context()  # one without the deadline of a call

    @property
    @override
    def is_possible(self) -> bool:
        return self.log.store.is_alone

    @property
    @override
    def lag(self) -> None:
        return None

    @property
    @override
    def source_name(self) -> Mapping[str, str]:
        return {}

    def alert(self) -> None:
        """Read the head soon, because the log may have changed, or be out of reach."""
        if loop_time_s() >= self._alert_until_s and self.state.refreshes:
            self.state.refreshes.request()
        self._alert_until_s = loop_time_s() + ALERT_S

    async def catch_up(self) -> int:
        """Apply the entries that the log has now, and return a version with them. It goes on if the caller gives up.

        Raises:
            ServiceUnavailableError: the table stays behind.
        """

        async def apply() -> str:
            try:
                await self._read_source()
            except Exception as error:
                self._failures += 1
                self._handle(error)
                self.alert()
                return f"it cannot follow the log of table {self.table!r} now. Its health has the cause"
            return ""

        if failure := await asyncio.shield(self._tasks.start(apply(), "catching up", self._context.copy())):
            raise ServiceUnavailableError(failure)
        return self._database.version

    async def begin_log(self) -> None:
        """Make the rows of this node the first base of an empty log, unless another node is quicker."""
        _, rows = await self.stored.pack()
        await self.log.begin(self.stored.key, rows, await self._read_digest())

    @override
    def _continue(self, position: Any) -> bool:
        return self.stored.position is not None and self.stored.position.columns == self.stored.columns

    @override
    async def _pause(self) -> None:
        is_alert = self._failures or loop_time_s() < self._alert_until_s
        await self._refreshes.pause(self._every_s if is_alert else IDLE_S)

    @override
    def _handle(self, error: Exception) -> None:
        if self.obstacle or not (self.state.is_caught_up and isinstance(error, ServiceUnavailableError)):
            self._failures += self._failures_tolerated
        super()._handle(error)

    @override
    async def _read_source(self) -> None:
        async with self._applying:
            with self._reading():
                await self._apply_entries()
                if not self.is_near_head:  # the writes so far have not waited for this node, so it reads once more
                    self.is_near_head = True
                    await self._apply_entries()
            self.state.is_caught_up = True
            self.obstacle = ""
            self._complete()
            self._report("")

    async def _apply_entries(self) -> None:
        for _ in range(_ATTEMPTS):
            with suppress(EntryGoneError):
                if await self._try_to_apply():
                    return
        raise EntryGoneError

    async def _try_to_apply(self) -> bool:
        """Bring the table to the head, and return whether that needs no further attempt."""
        position = self.stored.position
        head, _ = await self.log.read_head()
        if head is None:
            return await self._meet_empty_log(position)
        await self._check_rows_belong(position, head)
        is_usable = position is not None and position.columns == self.stored.columns
        if position and is_usable and position.id == head.id:
            return True
        changes = await self._read_later_changes(position, head) if position and is_usable else None
        if changes is None:
            changes = await self._read_all_changes(head)
        if (commit := await self.stored.commit(changes, position, head)) is None:
            return False
        self._digest = None
        self._count(commit)
        self.on_reading(head)
        return True

    async def _meet_empty_log(self, position: Position | None) -> bool:
        copy = whole_copy_of(self.stored.schema)
        if position is not None and not (copy and copy.is_newly_logged):
            self.obstacle = (
                "its log is empty. Restore the log from a backup. Or start once without the placement of the table and"
                " then with it, so that the rows of this node begin a new log"
            )
            raise ServiceUnavailableError(self.obstacle)
        if not await self._read_digest():
            return True
        await self.begin_log()
        return False

    async def _check_rows_belong(self, position: Position | None, head: Head) -> None:
        """Refuse to replace rows that the log has never had."""
        if head.key != self.stored.key:
            key = f"the key ({', '.join(head.key)})" if head.key else "no key"
            self._refuse(f"its log has {key}. Declare that again, or write the rows to a table with another name")
        is_from_log = position is not None and position.origin == head.origin
        if not is_from_log and await self._read_digest() not in ("", head.first_rows):
            self._refuse(
                "it has rows that are not from the log, and keeps them. Start it without the placement of the table,"
                f" and export them with a drillthrough. Then drop them with POST /database/tables/{self.table}/delete,"
                " and start it with the placement"
            )

    def _refuse(self, obstacle: str) -> None:
        self.obstacle = obstacle
        self.state.refusal = f"this node cannot follow its log: {obstacle}"
        raise UserError(obstacle)

    async def _read_digest(self) -> str:
        if self._digest is None:
            self._digest = await self.stored.read_digest()
        return self._digest

    async def _read_later_changes(self, position: Position, head: Head) -> list[Change] | None:
        """Return the changes after a position; None if the log lacks it, as after a compaction or a restore."""
        if not head.base.number <= position.number < head.number:
            return None
        entries = await self.log.read_entries(position.number, head.number)
        if entries[0].after != position.id:
            return None
        return [await self._read_change(entry) for entry in _check_chain(entries, position.id, head)]

    async def _read_all_changes(self, head: Head) -> list[Change]:
        entries = _check_chain(await self.log.read_entries(head.base.number, head.number), head.base.after, head)
        changes = [Delete(self.table, Condition("true")), await self._read_change(head.base)]
        return [*changes, *[await self._read_change(entry) for entry in entries]]

    async def _read_change(self, stored: Entry | Base) -> Change:
        data = await self.log.read_payload(stored)
        by = stored.deletes_by if isinstance(stored, Entry) else None
        return await run_off_loop(lambda: unpack_change(self.stored.schema, data, by), if_long=len(data) > LONG_BYTES)


def _check_chain(entries: list[Entry], after: str, head: Head) -> list[Entry]:
    """Return entries that lead from an id to a head. Others are from a log that was restored meanwhile."""
    if [after, *(entry.id for entry in entries)] != [*(entry.after for entry in entries), head.id]:
        raise EntryGoneError
    return entries
