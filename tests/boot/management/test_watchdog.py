"""The watchdog: a pure core with transcripts, and a real loop that is really blocked."""

from __future__ import annotations

import asyncio
import logging
import threading
import time

import pytest

from app_framework.boot.management.availability import Availability, LivenessState
from app_framework.boot.management.watchdog import Action, Event, LagState, Watchdog, step
from app_framework.testing import ContextRunner

START = LagState(limit_s=10, interval_s=1)


def play(*story: tuple[Event, float], state: LagState = START) -> tuple[LagState, list[Action]]:
    """Let things happen one after the other."""
    done: list[Action] = []
    for event, now_s in story:
        state, actions = step(state, event, now_s)
        done += actions
    return state, done


def ticks(first: int, last: int) -> list[tuple[Event, float]]:
    return [(Event.TICK, float(second)) for second in range(first, last + 1)]


def test_a_loop_that_responds_is_asked_again_and_again() -> None:
    """The lag is how late the response came."""
    state, done = play((Event.TICK, 0.0), (Event.RESPONSE, 0.25), (Event.TICK, 1.0))
    assert done == [Action.SEND_REQUEST, Action.SEND_REQUEST]
    assert state.lag_s == 0.25


def test_a_silent_loop_raises_one_alarm_at_the_limit() -> None:
    """Not one for each tick: the log is for people."""
    state, done = play(*ticks(0, 15))
    assert done == [Action.SEND_REQUEST, Action.RAISE_ALARM]
    assert state.alarmed
    assert state.lag_s == 15


def test_the_alarm_ends_with_the_late_response() -> None:
    """The application is alive again."""
    state, done = play(*ticks(0, 12), (Event.RESPONSE, 12.5))
    assert done[-1] is Action.END_ALARM
    assert not state.alarmed
    assert state.lag_s == 12.5


def test_a_process_that_was_stopped_is_not_blamed_on_the_loop() -> None:
    """SIGSTOP and a sleeping laptop hold the watchdog as long as the loop."""
    _, done = play(*ticks(0, 2), (Event.TICK, 60.0), (Event.RESPONSE, 60.1))
    assert done == [Action.SEND_REQUEST]


def test_a_blocked_loop_breaks_liveness_and_the_log_says_where_it_stands(caplog: pytest.LogCaptureFixture) -> None:
    """A real loop, blocked by a real call."""
    availability = Availability()
    watchdog = Watchdog(availability, limit_s=0.05, interval_s=0.01)
    broken, mended = threading.Event(), threading.Event()
    availability.listen(lambda change: (broken if change.state is LivenessState.BROKEN else mended).set())

    def hold_the_loop() -> None:
        watchdog.start()
        assert broken.wait(60)

    async def story() -> None:
        hold_the_loop()
        await asyncio.to_thread(mended.wait, 60)
        watchdog.stop()

    with caplog.at_level(logging.WARNING):
        asyncio.run(story())
    assert mended.is_set()
    assert "hold_the_loop" in caplog.text
    assert "the event loop is responsive again" in caplog.text


def test_it_stops_at_once_and_leaves_no_thread() -> None:
    """However long its interval is."""
    watchdog = Watchdog(Availability(), interval_s=60)
    earlier = set(threading.enumerate())  # an application of another test's fixture may still run

    async def story() -> float:
        watchdog.start()
        began_s = time.monotonic()
        watchdog.stop()
        return time.monotonic() - began_s

    assert asyncio.run(story()) < 5
    assert not [thread for thread in set(threading.enumerate()) - earlier if thread.name == "event-loop-watchdog"]


def test_a_loop_that_responds_while_its_stack_is_read_stays_live() -> None:
    """The response would come too early to withdraw the reason."""
    now_s = 0.0

    class SlowWatchdog(Watchdog):
        def _send_request(self) -> None: ...

        def _stack(self) -> str:
            self._happened(Event.RESPONSE)
            return ""

    availability = Availability()
    watchdog = SlowWatchdog(availability, limit_s=2, interval_s=1, monotonic_s=lambda: now_s)
    for second in range(4):
        now_s = float(second)
        watchdog._happened(Event.TICK)
    assert availability.liveness.state is LivenessState.CORRECT


def test_an_interval_of_nothing_is_refused() -> None:
    """The watchdog would use a whole processor."""
    failure = ContextRunner().yaml("management: {watchdog: {interval: 0}}").fails()
    assert "management.watchdog.interval: '0' must be greater than 0 seconds" in failure.description
