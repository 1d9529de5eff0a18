"""Relative periods in filters keep the days of an independent calendar, however the cube spells its dates."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator
from datetime import UTC, date, datetime, time, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from dateutil.relativedelta import MO, relativedelta

from app_framework._internal.text.relative_period import RelativePeriod
from app_framework.database import Database, Insert, ModelError, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from app_framework.testing import DistributionTestHelper
from app_framework.verify.proof import prove
from tests.olap.set_clock import SetClock

pytestmark = pytest.mark.slow

UNITS: dict[str, relativedelta] = {
    "day": relativedelta(days=1),
    "week": relativedelta(weeks=1),
    "month": relativedelta(months=1),
    "quarter": relativedelta(months=3),
    "year": relativedelta(years=1),
}
DAY = timedelta(1)
DAYS = [date(2018, 6, 1) + DAY * number for number in range(1_000)]
EDGES = [date(2020, 2, 29), date(2020, 3, 31), date(2019, 12, 30), date(2021, 1, 3), date(2020, 12, 31)]
SPELLINGS: dict[str, dict[str, str]] = {
    "date": {"d": "sold"},
    "timestamp": {"t": "stamp"},
    "parts": {"y": "year(sold)", "q": "quarter(sold)", "m": "monthname(sold)", "dd": "day(sold)"},
    "extracted": {"ey": "extract(year from stamp)", "ed": "date_part('doy', stamp)"},
    "weeks": {"wy": "isoyear(stamp)", "w": "weekofyear(stamp)", "wd": "isodow(stamp)"},
    "table": {"cy": "calendar.year", "cm": "calendar.month_of_year", "cd": "calendar.the_date"},
    "months": {"my": "year(paid)", "mm": "month(paid)"},
    "truncated": {"tm": "date_trunc('month', paid)"},
    "fiscal": {"fy": "year(sold + 92)"},
    "zoned": {"z": "moment"},
}


def truncated(day: date, unit: str) -> date:
    month = {"month": day.month, "quarter": (day.month - 1) // 3 * 3 + 1, "year": 1}.get(unit)
    return day + (
        relativedelta(month=month, day=1) if month else relativedelta(weekday=MO(-1) if unit == "week" else None)
    )


def draw_period(draw: random.Random, today: date, units: list[str]) -> tuple[str, date, date]:
    """Return the words of a period, and its first and last day according to dateutil."""
    unit, count, ago = draw.choice(units), draw.randint(1, 14), ""
    if draw.random() < 0.3:
        back, by = draw.randint(1, 3), draw.choice([*UNITS])
        today, ago = today - UNITS[by] * back, f" {back} {by}s ago"
    one, start = UNITS[unit], truncated(today, unit)
    periods = [
        (f"this {unit}", start, start + one - DAY),
        (f"{unit} to date", start, today),
        (f"last {unit}", start - one, start - DAY),
        (f"Last complete {unit}", start - one, start - DAY),
        (f"last {count} {unit}s", start - one * (count - 1), today),
        (f"last {count} complete {unit}s", start - one * count, start - DAY),
        (f"previous {count} {unit}s", start - one * count, start - DAY),
        (f"next {unit}", start + one, start + one * 2 - DAY),
        (f"next {count} {unit}s", today, start + one * count - DAY),
        (f"next {count} complete {unit}s", start + one, start + one * (count + 1) - DAY),
        *([(f"rolling {count} {unit}s", today - one * count + DAY, today)] if "day" in units else []),
    ]
    words, first, last = draw.choice(periods)
    return words + ago, first, last


def test_periods_have_the_days_of_another_calendar() -> None:
    draw = random.Random(1)
    for today in [*EDGES * 200, *DAYS * 3]:
        words, *days = draw_period(draw, today, [*UNITS])
        assert [*RelativePeriod.parse(words).days(today)] == days, (words, today)


CLOCK = SetClock(datetime(2020, 3, 11, 12, tzinfo=UTC))


@pytest.fixture(autouse=True)
def _wednesday() -> None:
    CLOCK.moment = datetime(2020, 3, 11, 12, tzinfo=UTC)


def moments_of(day: date) -> list[datetime]:
    return [datetime.combine(day, time(hour, 30), UTC) for hour in (0, 2, 3, 22, 23)]


def key_of(day: date) -> int:
    return int(f"{day:%Y%m%d}")


DIMENSIONS = {name: {"hierarchies": {name: {"levels": levels}}} for name, levels in SPELLINGS.items()}


@pytest.fixture(scope="module")
def cube() -> Iterator[Cube]:
    columns = {"sold": "date", "paid": "date", "stamp": "timestamp", "moment": "timestamptz", "date_key": "integer"}
    calendar = {"date_key": "integer", "the_date": "date", "year": "integer", "month_of_year": "integer"}
    tables = [Table("sales", columns=columns), Table("calendar", columns=calendar, key=["date_key"])]
    with Database.open(tables=tables, references=["sales.date_key -> calendar.date_key"], clock=CLOCK) as database:
        days = [dict(zip(calendar, (key_of(d), d, d.year, d.month), strict=True)) for d in [*DAYS, date(2030, 1, 1)]]
        rows = [(d, d, at.replace(tzinfo=None), at, key_of(d)) for d in DAYS for at in moments_of(d)]
        sales = [dict(zip(columns, row, strict=True)) for row in [*rows, [None] * 5]]
        database.commit([Insert("calendar", days), Insert("sales", sales)])
        measures = {"n": {"count": "*"}, "low": {"min": "sold"}, "high": {"max": "sold"}}
        yield Cube.of(CubeDefinition.of("c", base="sales", dimensions=DIMENSIONS, measures=measures), database)


def ask(cube: Cube, level: str, words: object, **more: Any) -> Any:
    return cube.query_sync(CubeQuery(["n", "low", "high"], where={level: {"relative": words}}, **more))


@pytest.mark.parametrize("level", ["d", "t", "y", "dd", "ed", "w", "weeks", "cy", "cd", "mm", "tm"])
def test_every_spelling_keeps_the_rows_of_the_days(cube: Cube, level: str) -> None:
    draw, by_months = random.Random(level), level in ("mm", "tm")
    for today in [*EDGES, *draw.sample(DAYS, 10)]:
        CLOCK.moment = datetime.combine(today, time(12), UTC)
        words, first, last = draw_period(draw, today, [*UNITS][2 if by_months else 0 :])
        if by_months:
            first, last = first.replace(day=1), last + relativedelta(day=31)
        kept = [day for day in DAYS if first <= day <= last]
        cells = ask(cube, level, words)
        assert cells.rows == [(5 * len(kept), min(kept, default=None), max(kept, default=None))], (words, today)
        assert [(each["from"], each["to"]) for each in cells.periods] == [(str(first), str(last))]


@pytest.mark.parametrize(
    ("zone", "now"),
    [
        ("Europe/Vienna", "2020-03-28T23:30Z"),  # a day of 23 hours has begun
        ("Europe/Vienna", "2020-10-25T22:59Z"),  # one of 25 hours ends
        ("America/Sao_Paulo", "2018-11-04T03:00Z"),  # this day has no midnight
        ("America/Sao_Paulo", "2019-02-17T02:30Z"),  # the last hour of the day is repeated
        ("Pacific/Kiritimati", "2019-12-31T10:00Z"),
    ],
)
def test_days_are_those_of_the_time_zone(cube: Cube, zone: str, now: str) -> None:
    CLOCK.moment = datetime.fromisoformat(now)
    local = [moment.astimezone(ZoneInfo(zone)).date() for day in DAYS for moment in moments_of(day)]
    today = CLOCK.moment.astimezone(ZoneInfo(zone)).date()
    for words, day in (("yesterday", today - DAY), ("today", today), ("today as of latest data", max(local))):
        cells = ask(cube, "z", words, time_zone=zone)
        assert (cells.rows[0][0], cells.periods[0]["from"]) == (local.count(day), str(day))


@pytest.mark.parametrize("level", ["d", "t", "y", "ed", "w", "cm", "z", "mm", "tm"])
def test_the_latest_data_is_the_last_day_with_rows(cube: Cube, level: str) -> None:
    assert ask(cube, level, "month to date as of latest data").rows == [(5 * 24, date(2021, 2, 1), DAYS[-1])]


def test_periods_work_beside_other_filters_and_in_definitions(cube: Cube) -> None:
    define = {
        "before": {"filter": "n", "where": {"y": {"relative": "month to date, 1 year ago"}}},
        "either": {"filter": "n", "any": [{"late": {"relative": "today"}}, {"d": {"relative": "2 days ago"}}]},
        "late": {"expression": "d + 1"},
    }
    cells = cube.query_sync(CubeQuery(["before", "either"], define=define, any=[{"mm": {"relative": "last 2 years"}}]))
    assert cells.rows == [(55, 10)]
    assert [each["field"] for each in cells.periods][:2] == ["any[0].mm", "define.before.where.y"]
    where = {"cy": {"relative": "this month"}, "cd": {"from": "2020-03-30"}, "cm": {"relative": "this year"}}
    assert cube.query_sync(CubeQuery(["n"], where=where)).rows == [(10,)]
    assert cube.drillthrough_sync(Drillthrough(where=where, limit=0)).count == 10
    assert prove(cube, CubeQuery(["n"], where={"y": {"relative": "last 3 days as of latest data"}}), {}).rows == 15
    assert asyncio.run(cube.query_arrow(CubeQuery(["n"], where=where))).periods[0]["to"] == "2020-03-31"


@pytest.mark.parametrize(
    ("level", "words", "message"),
    [
        ("mm", "last 7 days", "needs days, and 'mm' has only months"),
        ("tm", "rolling 3 months", "has only months"),
        ("fy", "this year", "'fy' is not a date"),
        ("nothing", "today", "has no level 'nothing'"),
        ("d", "last 7 dais", "Did you mean: last 7 days"),
        ("d", "last 3 hours", "not a relative period"),
        ("d", "last 0 days", "not a relative period"),
        ("d", "last days", "not a relative period"),
        ("d", "", "not a relative period"),
        ("d", 7, "is a text"),
        ("d", "last 201 years", "at most 200 years"),
        ("d", "today as of noon", "as of today, latest data or a date"),
        ("d", "2026-04-01 to 2026-04-31", "the calendar has no day 2026-04-31"),
        ("d", "2026-13-01 to 2027-01-31", "the calendar has no day 2026-13-01"),
        ("t", "next year as of 9999-01-01", "not within the years"),
    ],
)
def test_periods_that_cannot_be_right_are_refused(cube: Cube, level: str, words: object, message: str) -> None:
    with pytest.raises(QueryError, match=message):
        ask(cube, level, words)


def test_only_levels_in_queries_have_periods_and_not_too_many(cube: Cube) -> None:
    today = {"relative": "today"}
    with pytest.raises(QueryError, match="only its levels"):
        CubeQuery(["high"], having={"high": today})
    with pytest.raises(QueryError, match="at most 100 relative periods"):
        cube.query_sync(CubeQuery(["n"], any=[{"d": today, "t": today}] * 51))
    measures = {"n": {"count": "*"}, "new": {"filter": "n", "where": {"d": today}}}
    with pytest.raises(ModelError, match="only a query can filter by a relative period"):
        Cube.of(CubeDefinition.of("c", base="sales", dimensions=DIMENSIONS, measures=measures), cube.database)


def test_a_query_cube_counts_from_its_clock_or_the_latest_of_all_nodes(distribution: DistributionTestHelper) -> None:
    today = distribution.clock.now().date()
    for name, back in (("a", 5), ("b", 2)):
        days = [today - DAY * number for number in range(back, 40)]
        rows = [{"region": name, "sold": day, "stamp": datetime.combine(day, time(9))} for day in days]
        distribution.data_node(name, rows={"sales": rows}, cube="sales", application="app")
    world = distribution.query_node("world", applications={"app": ["region"]})
    for level in ("sold", "stamp", "sold_month"):
        for words, counts in (("last 7 days", [2, 5]), ("last 7 days as of latest data", [4, 7])):
            where = {level: {"relative": words}}
            define = {"recent": {"filter": "count", "where": where}}
            assert [row[1] for row in world.query(["count"], ["region"], where).rows] == counts
            assert [row[1] for row in world.query(["recent"], ["region"], define=define).rows] == counts
