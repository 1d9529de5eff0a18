"""The status of one logged table, for results, health and queries with `fresh`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, override

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database.feeding.table_feed import TableFeed
from app_framework.database.versions.receipt import WRITTEN_LOG
from app_framework.errors import ServiceUnavailableError, UserError

if TYPE_CHECKING:
    from app_framework.distribution.log.follower import LogFollower

ALERT_S = 3.0
"""The time for which the head is read every second after a sign of a change."""
IDLE_S = 600.0
"""The interval between two readings without such a sign. They would keep the store from quiescing."""
FAILURES_TOLERATED = 1
"""So many readings may fail before a table counts as behind, because another node may be taking over the store."""


class LoggedTableFeed(TableFeed):
    """Lets the follower read the log when a table needs that. The feeds of all tables share these readings."""

    _every_s = 1.0
    _is_pushed = True
    _quiet_start_s = 10.0
    _failures_tolerated = FAILURES_TOLERATED

    def __init__(self, table: str, follower: LogFollower) -> None:
        super().__init__(table, "the entries of its log", WRITTEN_LOG.format(table), follower.copy.database)
        self._folded = table.casefold()
        self._follower = follower
        self._alert_until_s = 0.0

    @property
    def obstacle(self) -> str:
        """Why the table cannot follow the log until an operator acts, with a hint; empty if it can."""
        own = self._follower.obstacles.get(self._folded)
        return own.reason if own else self._follower.stall

    @property
    @override
    def is_possible(self) -> bool:
        return self._follower.log.store.is_alone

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

    def note_reading(self, error: Exception | None) -> None:
        """Take the outcome of a reading that a write has caused."""
        if error is None and not self.obstacle and self.state.is_quiet and self.state.is_caught_up:
            return
        try:
            if error is not None:
                raise error
            self._finish_reading()
        except Exception as failure:
            self._failures += 1
            self._handle(failure)
            self.alert()

    @override
    def _continue(self, position: Any) -> bool:
        copy = self._follower.copy
        own = copy.find_position(self._folded)
        return own is not None and own.columns == copy.columns[self._folded]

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
        with self._reading():
            await self._follower.follow()
        self._finish_reading()

    def _finish_reading(self) -> None:
        if obstacle := self._follower.obstacles.get(self._folded):
            if not obstacle.can_serve:
                self.state.refusal = f"this node cannot follow its log: {obstacle.reason}"
            raise UserError(obstacle.reason)
        self.state.is_caught_up = True
        self._complete()
        self._report("")
