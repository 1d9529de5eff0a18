"""Scheduled methods run when they are due, never twice at once, and until the application stops."""

from __future__ import annotations

import asyncio
import threading
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from app_framework import ApplicationContext, component, scheduled
from app_framework._internal.clock import Clock, SystemClock
from app_framework.boot.actuator.endpoint import EndpointRequest
from app_framework.boot.actuator.registry import EndpointRegistry
from app_framework.boot.decorators import ScheduledMarker
from app_framework.boot.events import Events, Ready
from app_framework.boot.tasks.schedule import Schedule
from app_framework.boot.tasks.scheduler import ScheduledTask, Scheduler, TaskClaims
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import LoopClock, run_virtually


@pytest.mark.parametrize(
    ("cron", "zone", "after", "due"),
    [
        ("0 6 * * *", "Europe/Vienna", "2024-01-31T05:00", "2024-02-01T05:00"),
        ("0 6 * * *", "Europe/Vienna", "2024-06-30T23:00", "2024-07-01T04:00"),
        ("30 2 * * *", "Europe/Vienna", "2024-03-31T00:00", "2024-03-31T01:00"),
        ("*/20 2 * * *", "Europe/Vienna", "2024-03-31T00:00", "2024-03-31T01:00"),
        ("*/15 * * * 1-5", "UTC", "2024-06-07T23:50", "2024-06-10T00:00"),
        ("30 2 * * *", "Europe/Vienna", "2026-10-25T00:10", "2026-10-25T00:30"),
        ("30 2 * * *", "Europe/Vienna", "2026-10-25T00:30", "2026-10-26T01:30"),
        ("30 2 * * *", "Europe/Vienna", "2026-10-25T01:10", "2026-10-26T01:30"),
        ("*/20 2 * * *", "Europe/Vienna", "2026-10-25T00:40", "2026-10-26T01:00"),
        ("30 */2 * * *", "Europe/Vienna", "2026-10-25T00:30", "2026-10-25T03:30"),
        ("30 * * * *", "Europe/Vienna", "2026-10-25T00:30", "2026-10-25T01:30"),
        ("30 */1 * * *", "Europe/Vienna", "2026-10-25T00:30", "2026-10-25T01:30"),
        ("30 0-23 * * *", "Europe/Vienna", "2026-10-25T00:30", "2026-10-25T01:30"),
        ("0 12 * * *", "Pacific/Apia", "2011-12-30T09:00", "2011-12-30T10:00"),
    ],
)
def test_cron_follows_the_clock_of_its_zone(cron: str, zone: str, after: str, due: str) -> None:
    """Also in the nights in which an hour is missing or repeated, and on the day that Samoa left out."""
    found = Schedule.of(None, cron, zone).after(datetime.fromisoformat(after).replace(tzinfo=UTC))
    assert found == datetime.fromisoformat(due).replace(tzinfo=UTC)


@pytest.mark.parametrize(
    ("given", "told"),
    [
        ({}, "either `every` or `cron`"),
        ({"every": "1s", "cron": "* * * * *"}, "either `every` or `cron`"),
        ({"every": "0s"}, "greater than zero"),
        ({"every": "soon"}, "`every` is 'soon', which is not a duration"),
        ({"every": "1s", "initial_delay": "late"}, "`initial_delay` is 'late', which is not a duration"),
        ({"cron": "6 o'clock"}, "not a valid cron expression"),
        ({"cron": "0 0 30 2 *"}, "0 0 30 2"),
        ({"cron": "* * * * *", "zone": "Vienna"}, "no time zone 'Vienna'"),
        ({"cron": "* * * * *", "zone": "Europe"}, "no time zone 'Europe'"),
    ],
)
def test_a_schedule_that_cannot_be_is_refused_where_it_is_written(given: dict[str, str], told: str) -> None:
    with pytest.raises(ValueError, match=told):
        scheduled(**given)  # type: ignore[arg-type]


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["Europe/Vienna", "America/New_York", "Australia/Lord_Howe", "America/Havana"])
@pytest.mark.parametrize("cron", ["30 2 * * *", "*/7 0-3 * * *", "15 */2 * * *", "45 30 1,2 * * *"])
def test_each_local_time_is_due_once_wherever_the_node_starts(cron: str, zone: str) -> None:
    schedule, seen = Schedule.of(None, cron, zone), set()
    days = [datetime(2026, 1, 1, tzinfo=ZoneInfo(zone)) + timedelta(days=day) for day in range(365)]
    changes = [day for day in days if day.utcoffset() != (day + timedelta(days=1)).utcoffset()]
    assert len(changes) == 2
    for begin in changes:
        due = begin.astimezone(UTC) - timedelta(hours=2)
        while due < begin + timedelta(days=2):
            between, due = due + timedelta(minutes=5), schedule.after(due)
            assert schedule.after(between) >= max(due, between)
            local = f"{due.astimezone(ZoneInfo(zone)):%m-%d %H:%M:%S}"
            assert local not in seen
            seen.add(local)


def test_the_next_due_time_is_always_later() -> None:
    """Also for intervals that a float cannot represent."""
    schedule, moment = Schedule.of(0.1, "", "UTC"), datetime(2026, 1, 1, tzinfo=UTC)
    for _ in range(100):
        due = schedule.after(moment)
        assert due - moment == timedelta(seconds=0.1)
        moment = due


class Claims:
    """Claims of a cluster whose store fails when a run has ended."""

    interrupted = ""
    clock = SystemClock()

    def __init__(self) -> None:
        self.ended: list[bool] = []

    async def claim(self, task: str, due: datetime) -> Claims:
        return self

    async def take_over(self, task: str) -> None: ...

    async def finish(self, *, failed: bool) -> None:
        self.ended.append(failed)
        raise ConnectionError("the store does not respond")


def test_a_task_runs_again_after_the_end_of_a_run_could_not_be_recorded() -> None:
    claims, again = Claims(), threading.Event()

    @component
    class Till:
        @scheduled(every="1ms", once_per_cluster=True)
        def count(self) -> None:
            if claims.ended:
                again.set()

    with ContextRunner(sources=[Till]).override(TaskClaims, claims).run():
        assert again.wait(60)


def test_a_run_that_the_stop_interrupts_is_recorded_as_failed() -> None:
    claims, begun = Claims(), threading.Event()

    @component
    class Till:
        @scheduled(every="1ms", once_per_cluster=True)
        async def count(self) -> None:
            begun.set()
            await asyncio.Event().wait()

    runner = ContextRunner(sources=[Till]).override(TaskClaims, claims)
    with runner.yaml("app: {lifecycle: {timeout-per-phase: 10ms}}").run():
        assert begun.wait(60)
    assert claims.ended == [True]


def test_tasks_run_again_and_again_and_are_shown() -> None:
    counted, failed = threading.Event(), threading.Event()

    @component
    class Till:
        def __init__(self) -> None:
            self.at_once, self.runs = 0, 0

        @scheduled(every="5ms")
        def count(self) -> None:
            self.at_once += 1
            assert self.at_once == 1
            self.runs += 1
            if self.runs == 3:
                counted.set()
            self.at_once -= 1

        @scheduled(every=0.005)
        async def fail(self) -> None:
            failed.set()
            raise ValueError("no paper")

        @scheduled(cron="0 6 * * *")
        def close(self) -> None:
            raise AssertionError

    with ContextRunner(sources=[Till]).run() as context:
        assert counted.wait(60)
        assert failed.wait(60)
        shown = context[EndpointRegistry].endpoints["scheduledtasks"].read(EndpointRequest())
    assert context is not None
    body = shown.body  # type: ignore[union-attr]
    assert [task["expression"] for task in body["cron"]] == ["0 6 * * *"]
    by_name = {task["runnable"]["target"]: task for task in body["fixedRate"]}
    assert by_name["till.count"]["runs"] >= 3
    assert by_name["till.fail"]["failures"] >= 1
    assert by_name["till.fail"]["lastFailure"]["message"] == "ValueError: no paper"


class AdjustedClock(SystemClock):
    """A clock that can be set back."""

    back = timedelta(0)

    def now(self) -> datetime:
        return super().now() - self.back


def test_a_task_goes_on_after_the_clock_was_set_back() -> None:
    clock, again = AdjustedClock(), threading.Event()

    @component
    class Till:
        @scheduled(every="5ms")
        def count(self) -> None:
            if clock.back:
                again.set()
            clock.back = timedelta(hours=1)

    with ContextRunner(sources=[Till]).override(Clock, clock).run():
        assert again.wait(60)


@pytest.mark.slow
def test_a_nightly_run_that_lasts_into_the_repeated_hour_is_not_repeated() -> None:
    async def two_nights() -> list[str]:
        clock, events, begun = LoopClock(epoch=datetime(2026, 10, 25, tzinfo=UTC)), Events(), []

        async def close() -> None:
            begun.append(f"{clock.now():%d %H:%M}")
            await asyncio.sleep(timedelta(minutes=35).total_seconds())

        mark = ScheduledMarker(
            Schedule.of(None, "30 2 * * *", "Europe/Vienna"), timedelta(), once_per_cluster=False, retry=False
        )
        scheduler = Scheduler(lambda: [ScheduledTask("till.close", mark, close)], clock, events)
        await scheduler.start()
        await events.publish(Ready("shop"))
        await asyncio.sleep(timedelta(days=1, hours=2).total_seconds())
        await scheduler.stop()
        return begun

    assert run_virtually(two_nights) == ["25 00:30", "26 01:30"]


@component
class Copies:
    """Its schedules come from the configuration, and no model has their section."""

    def __init__(self) -> None:
        self.ran = threading.Event()

    @scheduled(every="${copies.every}", initial_delay="${copies.delay:0s}")
    def copy(self) -> None:
        self.ran.set()

    @scheduled(cron="${copies.clean-up.cron:*/5 * * * *}", zone="${ZONE:Europe/Vienna}")
    def clean_up(self) -> None: ...


def test_schedules_come_from_the_configuration() -> None:
    runner = ContextRunner(sources=[Copies]).yaml("copies: {every: 50ms, clean-up.cron: 0 6 * * *}")
    with runner.environ({"ZONE": "Asia/Tokyo"}).run() as context:
        assert context[Copies].ran.wait(60)
        shown = {task.name: str(task.mark.schedule) for task in context[Scheduler].tasks}
    assert shown == {"copies.copy": "every 0:00:00.050000", "copies.clean_up": "0 6 * * * Asia/Tokyo"}
    context = ContextRunner(sources=[Copies]).properties({"copies.every": 3}).prepare()
    assert [str(task.mark.schedule) for task in tasks_of(context)] == ["*/5 * * * * Europe/Vienna", "every 0:00:03"]


def tasks_of(context: ApplicationContext) -> list[ScheduledTask]:
    async def find() -> list[ScheduledTask]:
        async with context:
            return context.scheduled_tasks()

    return asyncio.run(find())


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("copies: {every: soon}", "<inline>:1:17: the schedule of copies.copy (tests/boot/tasks/test_scheduler.py:"),
        ("copies: {every: soon}", "`every` is 'soon', which is not a duration"),
        ("copies: {every: 1s, clean-up.cron: daily}", "'daily' is not a valid cron expression"),
        ("copies: {delay: 1s}", "copies.copy().every: nothing sets 'copies.every' for the placeholder"),
        ("copies: {evry: 1s}", "Did you mean: every"),
    ],
)
def test_a_setting_that_is_no_schedule_is_named_before_the_start(text: str, told: str) -> None:
    assert told in ContextRunner(sources=[Copies]).yaml(text).fails().description


def test_schedules_can_be_switched_off() -> None:
    """The tasks remain listed, and a test can call their methods."""

    async def are_due(**properties: object) -> dict[str, bool]:
        runner = ContextRunner(sources=[Copies]).properties({"copies.every": "1h", **properties})
        async with runner.start() as context:
            await asyncio.sleep(0)  # begun tasks know their next time now
            return {task.name: task.next_due is not None for task in context[Scheduler].tasks}

    assert asyncio.run(are_due()) == {"copies.clean_up": True, "copies.copy": True}
    assert asyncio.run(are_due(**{"scheduling.enabled": False})) == {"copies.clean_up": False, "copies.copy": False}
