"""A task that is due is run by one node; a run that was interrupted is found by the others."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest

from app_framework.boot.decorators import ScheduledMarker
from app_framework.boot.events import Events, Ready
from app_framework.boot.tasks.schedule import Schedule
from app_framework.boot.tasks.scheduler import ScheduledTask, Scheduler
from app_framework.cluster.errors import NoQuorumError, StoreWriteError
from app_framework.cluster.store.sqlite import LocalConsensusStore
from app_framework.cluster.task_claims import ClusterTaskClaims
from app_framework.testing.virtual_time import LoopClock, VirtualLoop

DUE = datetime(2024, 1, 5, 6, tzinfo=UTC)


def run(coroutine) -> None:  # type: ignore[no-untyped-def]
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(coroutine)


def test_each_due_time_is_claimed_once() -> None:
    async def work() -> None:
        store = LocalConsensusStore(None)
        nodes = [ClusterTaskClaims(store, lambda name=name: name) for name in "abc"]
        for due in (DUE, DUE + timedelta(days=1)):
            claims = [claim for node in nodes if (claim := await node.claim("till.close", due))]
            assert [claim.interrupted for claim in claims] == [""]
            await claims[0].finish(failed=False)
            assert [await node.claim("till.close", due) for node in nodes] == [None] * 3

    run(work())


@pytest.mark.parametrize("is_graceful", [False, True])
def test_a_run_that_was_interrupted_is_taken_over(is_graceful: bool) -> None:
    async def work() -> None:
        store = LocalConsensusStore(None)
        clock = LoopClock(asyncio.get_running_loop())
        a, b = (ClusterTaskClaims(store, lambda name=name: name, clock) for name in "ab")
        claim = await a.claim("till.close", DUE)
        assert claim is not None
        assert await b.take_over("till.close") is None
        if is_graceful:
            with suppress(TimeoutError):
                async with asyncio.timeout(1):  # the stop cancels the run
                    try:
                        await asyncio.Event().wait()
                    finally:
                        await claim.finish(failed=True)
        else:
            claim._tasks.cancel()  # the node is dead
        for _ in range(10):
            await asyncio.sleep(5)
            if repeated := await b.take_over("till.close"):
                break
        assert repeated is not None
        assert repeated.interrupted == "a"
        await repeated.finish(failed=False)
        assert await b.take_over("till.close") is None
        assert await a.claim("till.close", DUE) is None

    run(work())


def test_a_run_continues_although_its_lease_could_not_be_renewed_once() -> None:
    """The disk was full for a moment. No other node retries the run."""

    async def work() -> None:
        store = LocalConsensusStore(None)
        clock = LoopClock(asyncio.get_running_loop())
        a, b = (ClusterTaskClaims(store, lambda name=name: name, clock) for name in "ab")
        claim = await a.claim("till.close", DUE)
        assert claim is not None

        def refuse() -> None:
            raise StoreWriteError("store.db", "disk full")

        store.gate = refuse
        await asyncio.sleep(6)
        store.gate = None
        for _ in range(10):
            await asyncio.sleep(5)
            assert await b.take_over("till.close") is None
        await claim.finish(failed=False)

    run(work())


class Shop:
    """Two nodes with a task that is due every hour."""

    def __init__(self) -> None:
        self.clock = LoopClock(asyncio.get_running_loop())
        self.store = LocalConsensusStore(None)
        self.runs: list[str] = []
        mark = ScheduledMarker(Schedule(cron="0 * * * *"), timedelta(), once_per_cluster=True, retry=False)
        self.tasks = {
            node: ScheduledTask("till.close", mark, lambda node=node: self.runs.append(node)) for node in "ab"
        }
        self.claims = {node: ClusterTaskClaims(self.store, lambda node=node: node, self.clock) for node in "ab"}

    async def start(self, *nodes: str) -> None:
        for node in nodes:
            events = Events()
            tasks = [self.tasks[node]]
            await Scheduler(lambda tasks=tasks: tasks, self.clock, events, claims=self.claims[node]).start()
            await events.publish(Ready("shop"))

    async def sleep_until(self, moment: datetime) -> None:
        await asyncio.sleep((moment - self.clock.now()).total_seconds())


@pytest.mark.slow
def test_one_node_runs_a_task_at_each_time_also_after_the_death_of_the_last_one() -> None:
    async def work() -> None:
        shop = Shop()
        due = Schedule(cron="0 * * * *").after(shop.clock.now())
        claim = await shop.claims["a"].claim("till.close", due - timedelta(hours=1))
        assert claim is not None
        claim._tasks.cancel()  # the node is dead
        await shop.start("b")
        await shop.sleep_until(due + timedelta(minutes=1))
        assert shop.runs == ["b"]
        await shop.start("a")
        await shop.sleep_until(due + timedelta(hours=3, minutes=1))
        assert len(shop.runs) == 4

    run(work())


def test_a_task_that_is_due_while_the_cluster_cannot_decide_runs_later() -> None:
    async def work() -> None:
        shop = Shop()
        due = Schedule(cron="0 * * * *").after(shop.clock.now())
        get, shop.store.get = shop.store.get, refuse
        await shop.start("a", "b")
        await shop.sleep_until(due + timedelta(minutes=10))
        assert (shop.runs, "could not be claimed" in shop.tasks["a"].last_error) == ([], True)
        shop.store.get = get
        await shop.sleep_until(due + timedelta(minutes=11))
        assert len(shop.runs) == 1
        assert [task.last_error for task in shop.tasks.values()] == ["", ""]

    run(work())


@pytest.mark.slow
def test_a_node_that_retries_an_interrupted_run_does_not_begin_the_next_one_beside_it() -> None:
    async def work() -> None:
        clock, events = LoopClock(asyncio.get_running_loop()), Events()
        store, running, most = LocalConsensusStore(None), 0, []

        async def close() -> None:
            nonlocal running
            running += 1
            most.append(running)
            await asyncio.sleep(5400)
            running -= 1

        schedule = Schedule(cron="0 * * * *")
        claim = await ClusterTaskClaims(store, lambda: "a", clock).claim("till.close", clock.now())
        assert claim is not None
        claim._tasks.cancel()  # the node is dead
        mark = ScheduledMarker(schedule, timedelta(), once_per_cluster=True, retry=True)
        task = ScheduledTask("till.close", mark, close)
        await Scheduler(lambda: [task], clock, events, claims=ClusterTaskClaims(store, lambda: "b", clock)).start()
        await events.publish(Ready("shop"))
        await asyncio.sleep(3 * 3600)
        assert most == [1, 1]

    run(work())


async def refuse(key: str) -> None:
    raise NoQuorumError
