"""Background tasks run until the stop, restart after failures, and report them."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from pathlib import Path

import pytest

from app_framework import TaskSupervisor, background_task, component
from app_framework.boot import ApplicationContext
from app_framework.boot.actuator.endpoint import EndpointRequest
from app_framework.boot.actuator.registry import EndpointRegistry
from app_framework.boot.management.health import Status
from app_framework.boot.management.health_service import HealthReport, HealthService
from app_framework.boot.management.metrics import Metrics
from app_framework.boot.tasks.task_supervisor import ENDED_MAX
from app_framework.testing import ContextRunner
from tests.boot.application_process import Process


async def background_view(context: ApplicationContext) -> list[dict[str, object]]:
    """Return the supervised tasks as `/actuator/tasks` shows them."""
    shown = await context[EndpointRegistry].endpoints["tasks"].read(EndpointRequest())  # type: ignore[misc]
    found: list[dict[str, object]] = shown.body["background"]
    return found


async def health_once(context: ApplicationContext, status: Status) -> HealthReport:
    """Wait until the health of background tasks has this status."""
    while True:
        report = await context[HealthService].check("backgroundTasks")
        assert report is not None
        if report.status is status:
            return report


def test_a_failure_is_logged_at_once_and_shows_in_health_metrics_and_actuator(caplog: pytest.LogCaptureFixture) -> None:
    @component
    class Prices:
        @background_task(delay="1h")
        async def follow(self) -> None:
            raise ConnectionError("no exchange")

    async def check() -> None:
        async with ContextRunner(sources=[Prices]).start() as context:
            report = await health_once(context, Status.DOWN)
            assert report.details["reason"] == "prices.follow failed: ConnectionError: no exchange"
            (shown,) = await background_view(context)
            assert (shown["name"], shown["state"]) == ("prices.follow", "waiting for its restart")
            assert (shown["failures"], shown["lastError"]) == (1, "ConnectionError: no exchange")
            counter = context[Metrics].find("background.task.failures")
            assert counter is not None
            assert [(each.labels, each.value) for each in counter.samples()] == [({"task": "prices.follow"}, 1)]

    asyncio.run(check())
    (record,) = [each for each in caplog.records if each.levelno == logging.ERROR]
    assert record.getMessage() == (
        "background task prices.follow failed: ConnectionError: no exchange; it restarts in 3600 s"
    )
    assert record.exc_info is not None


def test_a_task_restarts_and_is_cancelled_at_the_stop() -> None:
    steps: list[str] = []

    @component
    class Prices:
        @background_task(delay="1ms")
        async def follow(self) -> None:
            steps.append("begin")
            if len(steps) == 1:
                raise ConnectionError("no exchange")
            try:
                running.set()
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0)
                steps.append("cancelled")

    async def check() -> None:
        async with ContextRunner(sources=[Prices]).start() as context:
            await running.wait()
            await health_once(context, Status.UP)

    running = asyncio.Event()
    asyncio.run(check())
    assert steps == ["begin", "begin", "cancelled"]


def test_a_task_is_given_up_after_its_restarts(caplog: pytest.LogCaptureFixture) -> None:
    @component
    class Mail:
        @background_task(max_restarts=2, delay="1ms")
        async def send(self) -> None:
            raise OSError("no server")

    async def check() -> None:
        async with ContextRunner(sources=[Mail]).start() as context:
            task = context[TaskSupervisor].tasks[0]
            assert task.running is not None
            await task.running
            assert context[TaskSupervisor].health().status is Status.DOWN

    asyncio.run(check())
    records = [each for each in caplog.records if each.levelno == logging.ERROR]
    assert [each.getMessage().partition("; ")[2] for each in records] == [
        "it restarts in 0.001 s",
        "it restarts in 0.002 s",
        "it is not restarted",
    ]
    assert [each.exc_info is not None for each in records] == [True, False, True]  # a repetition needs no traceback


def test_components_start_and_cancel_tasks_themselves() -> None:
    followed: asyncio.Queue[str] = asyncio.Queue()

    @component
    class Topics:
        def __init__(self, supervisor: TaskSupervisor) -> None:
            for name in ("orders", "prices"):
                supervisor.start_task(partial(self.follow, name), name=f"follow {name}")

        async def follow(self, name: str) -> None:
            followed.put_nowait(name)
            await asyncio.Event().wait()

    async def check() -> None:
        async with ContextRunner(sources=[Topics]).start() as context:
            supervisor = context[TaskSupervisor]
            assert [await followed.get(), await followed.get()] == ["orders", "prices"]
            late = supervisor.start_task(partial(context[Topics].follow, "late"), name="late")
            assert await followed.get() == "late"
            await supervisor.cancel(late)
            assert {task.name: task.state.value for task in supervisor.tasks} == {
                "follow orders": "running",
                "follow prices": "running",
                "late": "ended",
            }
            assert supervisor.health().status is Status.UP

    asyncio.run(check())


@pytest.mark.processes
def test_a_task_can_stop_its_node(tmp_path: Path) -> None:
    program = """
from app_framework import Application, background_task, component

@component
class Licence:
    @background_task(max_restarts=0, stop_node=True)
    async def watch(self) -> None:
        raise PermissionError("the licence has expired")

if __name__ == "__main__":
    raise SystemExit(Application(sources=[Licence]).run())
"""
    code, _, log = Process(tmp_path, program).end()
    assert code == 1
    assert "background task licence.watch failed: PermissionError: the licence has expired; the node stops" in log
    assert "has stopped" in log


@pytest.mark.parametrize(
    ("arguments", "told"),
    [
        ({"max_restarts": -1}, "0 or more, or None"),
        ({"delay": 0}, "greater than zero"),
        ({"delay": "soon"}, "duration"),
    ],
)
def test_a_policy_that_cannot_be_is_refused(arguments: dict[str, int], told: str) -> None:
    with pytest.raises(ValueError, match=told):
        background_task(**arguments)


def test_a_plain_method_is_refused() -> None:
    with pytest.raises(TypeError, match="must be an `async def`"):

        @background_task
        def poll() -> None: ...


def test_a_cancelled_task_whose_cleanup_fails_does_not_restart() -> None:
    async def follow() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            raise ValueError("the file is gone")

    async def check() -> None:
        async with ContextRunner().start() as context:
            supervisor = context[TaskSupervisor]
            task = supervisor.start_task(follow, name="follow", delay="1ms")
            await asyncio.sleep(0)
            await asyncio.wait_for(supervisor.cancel(task), 60)
            assert (task.state.value, task.failures) == ("ended", 1)

    asyncio.run(check())


@pytest.mark.slow
def test_the_number_of_failed_tasks_is_bounded() -> None:
    async def fail() -> None:
        raise ValueError

    async def check() -> None:
        async with ContextRunner().start() as context:
            supervisor = context[TaskSupervisor]
            for number in range(2 * ENDED_MAX):
                supervisor.start_task(fail, name=f"fail {number}", max_restarts=0)
                await asyncio.sleep(0)
                await asyncio.sleep(0)
            assert len(supervisor.tasks) <= ENDED_MAX + 1

    asyncio.run(check())
