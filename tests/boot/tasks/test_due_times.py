"""Schedules and retention on a clock that somebody sets."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from random import Random

import pytest

from app_framework._internal.clock import RetentionClock
from app_framework.boot.tasks.schedule import CalendarTimes, DueTimes, IntervalTimes, Schedule
from app_framework.boot.tasks.scheduler import SLEEP_MAX_S

pytestmark = pytest.mark.slow

HOUR_S = 3_600


@dataclass
class SettableClock:
    true_s: float = 0.0
    ahead_s: float = 0.0

    def now(self) -> datetime:
        return datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=self.true_s + self.ahead_s)

    def monotonic_s(self) -> float:
        return self.true_s


def run_until(end_s: float, times: DueTimes, clock: SettableClock) -> list[float]:
    """Return the true times of the runs."""
    runs = []
    while clock.true_s < end_s:
        if (left_s := times.left_s()) <= 0:
            runs.append(clock.true_s)
            times.advance()
        else:
            clock.true_s += min(left_s, SLEEP_MAX_S)
    return runs


@pytest.mark.parametrize("is_cron", [True, False])
def test_runs_go_on_after_any_history_of_jumps(is_cron: bool) -> None:
    for seed in range(100):
        chance, clock = Random(seed), SettableClock()
        times: DueTimes = IntervalTimes(timedelta(minutes=5), timedelta(), clock)
        if is_cron:
            times = CalendarTimes(Schedule.of(None, "*/5 * * * *", "UTC"), clock)
        for _ in range(chance.randint(1, 4)):
            clock.ahead_s = chance.choice([-1, 0, 1]) * chance.randint(HOUR_S, 9_000 * HOUR_S)
            run_until(clock.true_s + chance.randint(1, 900), times, clock)
        clock.ahead_s, corrected_s = 0, clock.true_s
        runs = run_until(corrected_s + 1_000, times, clock)
        assert runs[0] <= corrected_s + 300, seed
        assert runs[-1] - runs[-2] == 300, seed


@pytest.mark.parametrize("behind_s", [180, 9 * HOUR_S, 8_760 * HOUR_S])
def test_a_daily_run_is_not_repeated_because_the_clock_was_behind(behind_s: int) -> None:
    clock = SettableClock()
    times = CalendarTimes(Schedule.of(None, "0 6 * * *", "UTC"), clock)
    assert run_until(6 * HOUR_S + 60, times, clock) == [6 * HOUR_S]
    clock.ahead_s = -behind_s
    assert run_until(7 * HOUR_S, times, clock) == []
    clock.ahead_s = 0
    assert run_until(31 * HOUR_S, times, clock) == [30 * HOUR_S]


def test_retention_follows_a_jump_ahead_only_after_an_hour() -> None:
    clock = SettableClock()
    retention, began_s = RetentionClock(clock), clock.now().timestamp()
    for clock.true_s, clock.ahead_s, wanted_s in (
        (10, 90_000, 10),
        (20, 0, 20),
        (4_000, 90_000, 4_000),
        (8_000, 90_000, 98_000),
        (8_010, -10, 8_000),
    ):
        assert retention.now_s() - began_s == wanted_s
