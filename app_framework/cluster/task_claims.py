"""Claims of scheduled tasks. Whenever a task is due, one node of the cluster runs it."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from typing import Any

from app_framework._internal.clock import Clock, SystemClock
from app_framework._internal.concurrency.background import BackgroundTasks, is_cancelling
from app_framework.cluster.errors import ConflictError
from app_framework.cluster.state.clocks import ClockComparison, ClusterClock, CompareClocks
from app_framework.cluster.store.interface import ConsensusStore
from app_framework.cluster.store.lease import Lease
from app_framework.cluster.store.records import write_record
from app_framework.errors import FrameworkError


class ClusterTaskClaims:
    """Claims tasks in the consensus store; see `app_framework.boot.tasks.scheduler.TaskClaims`.

    The store has the last due time of each task, and a lease that the running node renews: a run whose lease has ended
    was interrupted.

    Args:
        store: the metadata of the cluster.
        node: returns the name of this node.
        clock: the clock of this machine.
        compare: compares it with those of the other nodes.
    """

    def __init__(
        self,
        store: ConsensusStore,
        node: Callable[[], str],
        clock: Clock | None = None,
        compare: CompareClocks = ClockComparison,
    ) -> None:
        self.clock = ClusterClock(clock or SystemClock(), compare)
        self._store = store
        self._node = node
        self._leases: dict[str, Lease] = {}

    async def claim(self, task: str, due: datetime) -> ClusterTaskClaim | None:
        """Claim a task for a time at which it is due."""
        wanted = due.isoformat()

        def unclaimed(record: dict[str, Any]) -> str:
            return wanted if record.get("due", "") < wanted or self._is_from_wrong_clock(record) else ""

        return await self._claim(task, unclaimed)

    async def take_over(self, task: str) -> ClusterTaskClaim | None:
        """Claim a run that was interrupted on another node."""

        def interrupted(record: dict[str, Any]) -> str:
            is_running = record.get("state") == "running" and record.get("node") != self._node()
            return str(record["due"]) if is_running else ""

        return await self._claim(task, interrupted)

    def _is_from_wrong_clock(self, record: dict[str, Any]) -> bool:
        """Return whether the last run began at a time that has not come yet. Such a run must not hold up others."""
        began = record.get("began", record["due"])  # a stored record may have only the due time
        return self.clock.is_in_future(datetime.fromisoformat(began).timestamp())

    async def _claim(self, task: str, due_of: Callable[[dict[str, Any]], str]) -> ClusterTaskClaim | None:
        """Claim a run if it has a due time, before and after the lease is acquired."""
        _, record = await self._record(task)
        lease = self._lease(task)
        if not due_of(record) or not await lease.acquire():
            return None
        revision, record = await self._record(task)
        if due := due_of(record):
            return await self._begin(task, lease, revision, record, due)
        await lease.release()
        return None

    async def _begin(
        self, task: str, lease: Lease, revision: int, before: dict[str, Any], due: str
    ) -> ClusterTaskClaim | None:
        document = {"due": due, "began": self.clock.now().isoformat(), "node": self._node(), "state": "running"}
        try:
            revision = await self._write(task, revision, document)
        except ConflictError:
            await lease.release()
            return None
        interrupted = str(before.get("node", "")) if before.get("state") == "running" else ""
        return ClusterTaskClaim(
            interrupted, lease, lambda state: self._write(task, revision, document | {"state": state})
        )

    async def _write(self, task: str, revision: int, document: dict[str, Any]) -> int:
        return await write_record(self._store, _key(task), json.dumps(document).encode(), revision)

    async def _record(self, task: str) -> tuple[int, dict[str, Any]]:
        entry = await self._store.get(_key(task))
        return (entry.revision, json.loads(entry.value)) if entry is not None else (0, {})

    def _lease(self, task: str) -> Lease:
        if task not in self._leases:
            self._leases[task] = Lease(self._store, f"{_key(task)}.lease", self._node(), clock=self.clock)
        return self._leases[task]


class ClusterTaskClaim:
    """A run of a task on this node. Its lease is renewed until the run has ended.

    Args:
        interrupted: the node that did not finish the previous run; empty if it was finished.
        lease: the lease that shows other nodes that the run continues.
        write: stores the result, ``done`` or ``failed``.
    """

    def __init__(self, interrupted: str, lease: Lease, write: Callable[[str], Any]) -> None:
        self.interrupted = interrupted
        self._lease = lease
        self._write = write
        self._tasks = BackgroundTasks(f"lease {lease.key!r}")
        self._tasks.start(self._renew(), "renewal")

    async def finish(self, *, failed: bool) -> None:
        """Store the result of the run, and release the lease."""
        self._tasks.cancel()
        if failed and is_cancelling():  # the lease runs out as after a crash, since a thread goes on until the exit
            return
        with suppress(ConflictError, FrameworkError):
            await self._write("failed" if failed else "done")
        await self._lease.release()

    async def _renew(self) -> None:
        while True:
            await asyncio.sleep(self._lease.renew_s)
            with suppress(FrameworkError):  # the next attempt may succeed before the lease ends
                await self._lease.renew()


def _key(task: str) -> str:
    return f"task.{task}"
