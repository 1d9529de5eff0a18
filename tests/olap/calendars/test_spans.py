"""Spans and cached calendars give the results of the statement that computes everything itself."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from datetime import date, timedelta
from random import Random
from typing import Any

import pytest

from app_framework.database import Insert
from app_framework.olap import CubeQuery
from app_framework.olap.execution import calendar_cache
from app_framework.olap.execution.calendar_cache import CalendarReader
from app_framework.testing import CubeTester
from tests.examples import examples, sample

pytestmark = pytest.mark.slow

FIRST = date(2023, 1, 20)
DAYS = [FIRST + timedelta(number) for number in range(450)]
TABLE = [
    {
        "key": int(f"{day:%Y%m%d}"),
        "d": day,
        "fiscal": f'FY "{day.year + (day.month >= 7)}", [é]',
        "name": f"{day:%b}",
        "number": (day.month + 5) % 12,
        "closed": day.isoweekday() > 5,
    }
    for day in (FIRST + timedelta(number) for number in range(-50, 430))  # the last facts are not in the table
]
BY_KEY = {"keys": {"days": ["key"]}, "references": ["sales.key -> days.key"]}
BY_DATE = {"keys": {"days": ["d"]}, "references": ["sales.day -> days.d"]}
NAMES = {"expression": "days.name", "order": {"by": "days.number"}}
SPELLINGS: dict[str, tuple[list[object], dict[str, Any]]] = {
    "a table by key": (["days.fiscal", NAMES, "days.d", "days.closed"], BY_KEY),
    "parts": (["year(day)", "month(day)", "day", "isodow(day) > 5"], BY_KEY),
    "a table by date": (["days.fiscal", NAMES, "day", "days.closed"], BY_DATE),
    "columns": (["y", "m", "day", "isodow(day) > 5"], BY_KEY),
}
AGGREGATES = {"v": {"sum": "v"}, "n": {"count": "v"}, "mean": {"avg": "v"}, "top": {"max": "v"}, "cents": {"sum": "c"}}
WORDS: list[tuple[str, dict[str, object]]] = [
    ("cumulative", {}),
    ("cumulative", {"partition": "year"}),
    ("cumulative", {"partition": "month"}),
    ("cumulative", {"window": "P30D"}),
    ("cumulative", {"window": "P1M", "partition": "year"}),
    ("cumulative", {"window": ["-P1M", "P3D"]}),
    ("cumulative", {"window": ["P1D", None]}),
    ("closing", {}),
    ("opening", {}),
    ("closing", {"level": "month"}),
    ("cumulative", {"level": "month", "partition": "year"}),
]
SHIFTS = ("P1Y", "P1M", "-P1M", "P7D", {"year": 1}, {"month": 1})
LEVELS = ("", "year", "year month", "month", "year month date", "date", "weekend", "year weekend", "month year")


def list_sales() -> list[dict[str, object]]:
    """Return sales with gaps, with days and a month without values, and with rows without a date."""
    chance, rows = Random(1), []
    for day in [*(each for each in DAYS if chance.random() < 0.5 or each.day > 27), None, None]:
        for shop in chance.sample(["N", "S", None], chance.randint(1, 2)):
            value = None if chance.random() < 0.2 or (day and day.month == 5) else chance.randrange(1000)
            members = {"key": int(f"{day:%Y%m%d}"), "y": day.year, "m": day.month} if day else {}
            rows.append({"day": day, "key": None, "y": None, "m": None, **members, "shop": shop, "v": value})
    return [{**row, "c": chance.randrange(100)} for row in rows]


def open_sales(spelling: str) -> CubeTester:
    (year, month, day, weekend), references = SPELLINGS[spelling]
    dimensions = {
        "Time": {"levels": {"year": year, "month": month, "date": day}},
        "Week": {"levels": {"weekend": weekend}},
        "Shop": {"levels": {"shop": {"expression": "shop", "order": {"by": "-ascii(shop)"}}}},
    }
    tables = {"sales": list_sales(), "days": TABLE}
    return CubeTester.of(tables, dimensions=dimensions, measures=AGGREGATES, derive=False, **references)


def draw_queries(cube: CubeTester, seed: str, count: int) -> Iterator[CubeQuery]:
    chance, members = Random(seed), cube.query(["v"], ["year", "month"]).rows
    # With this spelling, the last days are not in any member, so shifts by members are refused.
    periods = SHIFTS[:4] if seed.startswith("a table by date") else SHIFTS
    for _ in range(count):
        define: dict[str, dict[str, object]] = {}
        for name in "ab":
            inner, shifts = chance.choice([*AGGREGATES]), chance.choice([0, 0, 1, 1, 2])
            steps = [chance.choice(WORDS)] if not shifts or chance.random() < 0.5 else []
            steps += [("date_shift", {"by": chance.choice(periods)}) for _ in range(shifts)]
            for number, (word, options) in enumerate(steps, 1 - len(steps)):
                define[own := f"{name}{-number or ''}"] = {word: inner, "level": "date", **options}
                inner = own
        define["more"] = chance.choice([{"formula": "a - b"}, {"share": "a"}, {"rank": "b"}, {"sum": "c"}])
        (year, month, _), day = chance.choice(members), chance.choice(DAYS)
        dates = {"from": f"{day}", "to": f"{day + timedelta(chance.randrange(70))}"}
        filters = [{}, {}, {"year": year}, {"year": year, "month": month}, {"date": dates}, {"date": f"{day}"}]
        where = chance.choice([*filters, {"weekend": True}, {"date": "2030-01-01"}])
        levels = [*chance.choice(LEVELS).split(), *chance.choice([[], ["shop"]])]
        query = {
            "measures": chance.choice([["a"], ["a", "b", "more"], ["n", "a", "b"]]),
            "levels": chance.sample(levels, len(levels)) if chance.random() < 0.3 else levels,
            "where": {**where, **chance.choice([{}, {}, {"shop": "N"}])},
            "totals": chance.choice(["none", "grand", "all"]),
            "define": define,
        }
        if not cube.cube.check(parsed := CubeQuery.parse(query)):
            yield parsed


@pytest.mark.parametrize("spelling", sample(1, [*SPELLINGS]))
def test_spans_and_cached_calendars_change_no_result(spelling: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with open_sales(spelling) as sales:
        store, count = sales.cube.aggregates, examples(10)
        for number, query in enumerate(draw_queries(sales, spelling, count)):
            if number == count // 2:
                store.build(store.shape(["year", "month", "date", "weekend", "shop"])).result()
            fast = sales.cube.query_sync(query)
            with monkeypatch.context() as patched:
                patched.setattr(CalendarReader, "prepare", lambda self, plan: self.choose(plan))
                assert fast == sales.cube.query_sync(query), query.to_dict()


@pytest.mark.promise
def test_a_shift_of_a_shift_fills_days_also_without_spans() -> None:
    """A measure that does not read spans, such as a rank, keeps the whole query from them."""
    sales = [{"day": date(2024, month, day), "v": value} for month, day, value in ((1, 2, 5), (3, 31, 1))]
    define = {
        "week_before": {"date_shift": "v", "level": "date", "by": "P7D"},
        "both": {"date_shift": "week_before", "level": "date", "by": "P1M"},
        "other": {"per": ["date"], "aggregate": "max", "of": "v"},
    }
    time = {"Time": {"date": "day", "levels": ["year", "month", "date"]}}
    with CubeTester.of({"sales": sales}, dimensions=time, measures={"v": {"sum": "v"}}, derive=False) as cube:
        found = cube.query(["both", "other"], ["date"], define=define)
    assert found.rows == [(date(2024, 1, 2), None, 5), (date(2024, 2, 9), 5, None), (date(2024, 3, 31), None, 1)]


@pytest.mark.promise
def test_a_month_without_rows_has_its_balance_under_a_filter_by_an_expression() -> None:
    sales = [{"day": date(2024, month, day), "v": value} for month, day, value in ((2, 6, 7), (4, 3, 1))]
    define = {
        "workday": {"expression": "isodow(date) < 6"},
        "most": {"cumulative": "v", "level": "date", "aggregate": "max"},
        "balance": {"closing": "v", "level": "date"},
        "before": {"date_shift": "v", "level": "month", "by": "P1M"},
    }
    time = {"Time": {"date": "day", "levels": ["year", "month", "date"]}}
    with CubeTester.of({"sales": sales}, dimensions=time, measures={"v": {"sum": "v"}}, derive=False) as cube:
        found = cube.query(["most", "balance", "before"], ["year", "month"], where={"workday": True}, define=define)
    assert found.rows == [(2024, 2, 7, 7, None), (2024, 3, 7, 7, 7), (2024, 4, 7, 1, None)]


@pytest.mark.promise
def test_a_shift_reads_no_cell_that_was_added_for_a_comparison() -> None:
    sales = [{"day": date(2024, 1, day), "item": item, "v": 5} for day, item in ((2, "cup"), (1, "tea"))]
    define = {
        "filled": {"formula": "coalesce(v, 0)"},
        "before": {"date_shift": "filled", "level": "date", "by": "P1D"},
        "lowest": {"min_member": "before", "level": "date"},
    }
    dimensions = {"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Item": ["item"]}
    with CubeTester.of({"sales": sales}, dimensions=dimensions, measures={"v": {"sum": "v"}}, derive=False) as cube:
        found = cube.query(["before", "lowest"], ["item", "date"], define=define)
    assert [row[2:] for row in found.rows] == [(None, None), (None, None), (5, date(2024, 1, 2))]


YEAR_TO_DATE: dict[str, Any] = {
    "measures": ["so_far"],
    "levels": ["year", "month"],
    "define": {"so_far": {"cumulative": "v", "level": "date", "partition": "year"}},
}


def test_a_year_to_date_reads_the_rows_once_by_month() -> None:
    with open_sales("parts") as sales:
        explained = asyncio.run(sales.cube.explain(CubeQuery(**YEAR_TO_DATE)))
    assert "Aggregate v = sum(v) by 18 spans of days" in str(explained["plan"])
    assert str(explained["sql"]).count('FROM "sales"\n') == 1


def test_a_calendar_is_computed_once_for_each_version(monkeypatch: pytest.MonkeyPatch) -> None:
    written, write = list[object](), calendar_cache.write_calendar
    monkeypatch.setattr(
        calendar_cache, "write_calendar", lambda *given, **more: written.append(given) or write(*given, **more)
    )
    with open_sales("parts") as sales:
        for where in ({}, {"shop": "N"}, {"year": 2024}):
            before = sales.cube.query_sync(CubeQuery(**YEAR_TO_DATE, where=where))
        assert len(written) == 1
        version = sales.cube.database.version
        sales.cube.database.commit([Insert("sales", [{"day": date(2024, 7, 1), "v": 1}])])
        after = sales.cube.query_sync(CubeQuery(**YEAR_TO_DATE, where=where))
        assert after.rows == [*before.rows, (2024, 7, before.column("so_far")[-1] + 1)]
        assert sales.cube.query_sync(CubeQuery(**YEAR_TO_DATE, where=where, version=version)).rows == before.rows
