"""Claims scheduled tasks in `af_schedules`, which has the last run of each. A run holds while its process is alive."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any, TypeAlias, override

import sqlalchemy as sa
from sqlalchemy.exc import SQLAlchemyError

from app_framework._internal.concurrency.background import BackgroundTasks, begin_again, is_cancelling
from app_framework._internal.private_state import PrivateState
from app_framework.boot.tasks.scheduler import Replicas, TaskClaims
from app_framework.outbox.clock import AHEAD_S, DatabaseClock
from app_framework.outbox.heartbeat import BEAT_S, Heartbeat
from app_framework.outbox.processes import ProcessRecord, name_process
from app_framework.outbox.sessions import Sessions
from app_framework.outbox.tables import add_schema, is_forbidden, processes, schedules
from app_framework.sql.database import SqlDatabase
from app_framework.sql.errors import ReadOnlyDatabaseError

_logger = logging.getLogger(__name__)

ChooseDue: TypeAlias = "Callable[[sa.Row[Any]], float | None]"
"""Returns the due time to claim after the last run of a task, if any."""

TASK = "task:"
"""The start of the name of a task in the work of a process."""
BUSY_S = 600.0
"""The longest time for which a process that holds the GIL keeps its runs. Tasks have no timeout of their own."""

_row = schedules.c
_LAST_RUN = sa.select(schedules, sa.exists().where(processes.c.id == _row.process).label("is_alive"))
_ADD = "INSERT INTO af_schedules VALUES (:application, :task, 0, 0, 0, '', '') ON CONFLICT DO NOTHING"


class SqlReplicas(Replicas):
    """The processes of an application that share a database. It is also their `TaskClaims`."""

    def __init__(self, application: str, database: SqlDatabase, private: Sequence[PrivateState]) -> None:
        self.clock = DatabaseClock()
        self._application = application
        self._sessions = Sessions(database)
        self._heartbeat = Heartbeat(application, self._sessions, self.clock, private)
        self._open_runs = 0
        self._unregistered: Sequence[str] = ()
        self._registering = asyncio.Lock()
        self._retries = BackgroundTasks("scheduled tasks")

    @override
    async def join(self, tasks: Sequence[str]) -> TaskClaims | None:
        self._unregistered = tasks
        try:
            await self._register()
        except SQLAlchemyError as error:  # if the database is only away, each claim tries again
            _logger.warning("scheduled tasks cannot be recorded in sql.url: %s", getattr(error, "orig", error))
            if is_forbidden(error) and not await self._awaits_primary(error, tasks):
                return None
        return self

    @override
    async def leave(self) -> None:
        await self._retries.stop()
        # The thread of an interrupted run goes on until the exit, so other processes must not repeat it at once.
        await self._heartbeat.stop(keeps_row=self._open_runs > 0)

    @override
    async def is_first(self, task: str) -> bool | None:
        await self._register()
        peers = self._heartbeat.peers.values()
        older = [peer for peer in peers if peer.is_older and not peer.is_stale and TASK + task in peer.record.work]
        return None if older and not any(peer.is_confirmed for peer in older) else not older

    @override
    async def claim_start(self, task: str) -> SqlTaskClaim | None:
        def choose(last: sa.Row[Any]) -> float | None:
            peer = self._heartbeat.peers.get(last.process)
            return None if last.is_alive and not (peer and peer.is_stale) else self.clock.now_s()

        return await self._claim(task, choose)

    async def claim(self, task: str, due: datetime) -> SqlTaskClaim | None:
        """Claim a task for a time at which it is due."""

        def choose(last: sa.Row[Any]) -> float | None:
            is_running = last.running_on and last.is_alive and last.process != self._heartbeat.id
            is_from_wrong_clock = max(last.began, last.due) > self.clock.now_s() + AHEAD_S
            return due.timestamp() if not is_running and (last.due < due.timestamp() or is_from_wrong_clock) else None

        return await self._claim(task, choose)

    async def take_over(self, task: str) -> SqlTaskClaim | None:
        """Claim a run whose process has died."""
        return await self._claim(task, lambda last: last.due if self._find_interrupted(last) else None)

    async def _awaits_primary(self, error: Exception, tasks: Sequence[str]) -> bool:
        """Return whether this is a standby on whose primary the tasks are shared, as during a switchover."""
        if not isinstance(error, ReadOnlyDatabaseError) or not self._sessions.options:
            return False
        is_shared = sa.select(sa.exists().where(_row.application == self._application, _row.task.in_(tasks)))
        try:
            return bool(await self._sessions.run(lambda connection: connection.scalar(is_shared)))
        except SQLAlchemyError as failure:
            return not is_forbidden(failure)

    async def _register(self) -> None:
        async with self._registering:
            if tasks := sorted(self._unregistered):
                await self._sessions.prepare()
                rows = [{"application": self._application, "task": task} for task in tasks]
                await self._sessions.commit(lambda connection: connection.execute(add_schema(connection, _ADD), rows))
                await self._heartbeat.start(ProcessRecord([TASK + task for task in tasks], timeout_s=BUSY_S))
                self._unregistered = ()

    async def _claim(self, task: str, choose: ChooseDue) -> SqlTaskClaim | None:
        if self._sessions.is_in_test:  # it has one connection, which background work must not use
            return None
        await self._register()
        is_task = (_row.application == self._application) & (_row.task == task)
        last = await self._sessions.read(lambda connection: connection.execute(_LAST_RUN.where(is_task)).one())
        if (due_s := choose(last)) is None:
            return None
        place = name_process()
        values = {"due": due_s, "began": self.clock.now_s(), "process": self._heartbeat.id, "running_on": place}
        change = schedules.update().where(is_task)
        if not await self._update(change.where(_row.runs == last.runs).values(runs=last.runs + 1, **values)):
            return None
        self._open_runs += 1
        end = change.where(_row.runs == last.runs + 1).values(running_on="")
        return SqlTaskClaim(self._find_interrupted(last), partial(self._end_run, end))

    def _find_interrupted(self, last: sa.Row[Any]) -> str:
        return "" if last.is_alive or last.process == self._heartbeat.id else str(last.running_on)

    async def _end_run(self, change: sa.Update) -> None:
        async def end() -> None:
            await self._update(change)

        self._open_runs -= 1
        try:
            await end()
        except SQLAlchemyError:  # until it is recorded, no other process runs the task
            self._retries.start(begin_again(end, "recording the end of a scheduled task", 5 * BEAT_S), "end of a run")

    async def _update(self, change: sa.Update) -> int:
        # Without a transaction, a frozen process holds no lock.
        return await self._sessions.run(
            lambda connection: connection.execute(change).rowcount, isolation_level="AUTOCOMMIT"
        )


@dataclass(slots=True)
class SqlTaskClaim:
    """A run of a task in this process."""

    interrupted: str  # the process that did not finish the previous run; empty if it was finished
    end: Callable[[], Awaitable[None]]

    async def finish(self, *, failed: bool) -> None:
        """Record that the run has ended, unless a stop has interrupted it."""
        if not (failed and is_cancelling()):
            await self.end()
