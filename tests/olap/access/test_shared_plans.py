"""Readers of the same rules share their model and their plans, but nothing that rows decide."""

from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime, timedelta

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.olap.model.shared_plans import write_query_key
from app_framework.olap.planner import plan as planner
from app_framework.olap.query import In
from app_framework.security.cube_rules import AllOf, ReadablePart, UserValues
from tests.olap.access.crowds import make_reader
from tests.olap.set_clock import SetClock

NOW = datetime(2025, 3, 20, 12, tzinfo=UTC)
ORDERS = Table("orders", columns={"shop": "text", "day": "date", "item": "text", "paid": "boolean", "total": "int"})
SALES = CubeDefinition.of(
    "sales",
    base="orders",
    dimensions={
        "Shop": ["shop"],
        "Time": {"date": "day", "levels": ["year", "month", "date"]},
        "Item": ["item"],
        "Paid": ["paid"],
        "Size": {"levels": {"size": {"per": ["item"], "of": "revenue"}}},
    },
    measures={
        "revenue": {"sum": "total"},
        "so_far": {"cumulative": "revenue", "level": "date"},
        "week_ago": {"date_shift": "revenue", "level": "date", "by": "P7D"},
    },
    aggregates="none",
)
SHOPS = {"alp": date(2025, 3, 19), "bay": date(2025, 2, 3), "cove": date(2024, 12, 30)}
TODAY = {"date": {"relative": "today"}}
QUERIES = [
    CubeQuery(["revenue"], ["item"], totals="all"),
    CubeQuery(["revenue"], ["date"], where={"date": {"relative": "last 7 days"}}),
    CubeQuery(["revenue"], ["date"], where={"date": {"relative": "last 3 days as of latest data"}}),
    CubeQuery(["x"], define={"x": {"filter": "revenue", "where": {"date": {"relative": "today as of latest data"}}}}),
    CubeQuery(["revenue"], ["month"], where={"date": {"from": "2025-01-01"}}),
    CubeQuery(["so_far", "week_ago"], ["date", "item"]),
    CubeQuery(["revenue"], ["item"], all_members=["item"], where={"paid": True}),
    CubeQuery(["revenue"], ["size"]),
    CubeQuery(["x"], ["initial"], define={"x": {"max": "total"}, "initial": {"expression": "left(item, 1)"}}),
]


def list_orders(shop):
    last = SHOPS[shop]
    return [
        {"shop": shop, "day": last - timedelta(2 * n), "item": f"{shop} {n % 3}", "paid": n < 2, "total": last.day + n}
        for n in range(6)
    ]


@pytest.fixture(scope="module")
def clock():
    return SetClock(NOW)


@pytest.fixture(scope="module")
def database(clock):
    with Database.open(tables=[ORDERS], clock=clock) as opened:
        opened.commit([Insert("orders", [order for shop in SHOPS for order in list_orders(shop)])])
        yield opened


@pytest.fixture
def cube(database, clock):
    clock.moment = NOW
    return Cube.of(SALES, database)


@pytest.mark.promise
@pytest.mark.parametrize("query", QUERIES)
def test_a_reader_gets_the_same_after_others_as_if_it_were_the_first(cube, database, query):
    for shop in SHOPS:
        later = make_reader(cube, "shop", shop).query_sync(query)
        first = make_reader(Cube.of(SALES, database), "shop", shop).query_sync(query)
        assert (later.rows, later.periods, later.hints) == (first.rows, first.periods, first.hints)
    assert make_reader(cube, "shop", "alp").query_sync(query).rows != later.rows


@pytest.fixture
def planned(monkeypatch):
    calls = []
    plan_query = planner.plan_query
    monkeypatch.setattr(planner, "plan_query", lambda *arguments: calls.append(1) or plan_query(*arguments))
    return calls


@pytest.mark.parametrize(
    "query",
    [
        CubeQuery(["so_far"], ["month", "item"]),
        CubeQuery(["x"], ["month"], define={"x": {"cumulative": "revenue", "level": "date"}}),
    ],
)
def test_a_new_query_with_a_calculated_measure_is_planned_once(cube, planned, query):
    assert cube.query_sync(query).rows
    assert len(planned) == 1


def test_readers_of_one_rule_plan_a_query_once(cube, planned):
    for at, members in enumerate([["alp"], ["bay"], ["alp", "cove"], []]):
        query = replace(QUERIES[1], timeout=10 + at, min_version={"local": 1})
        make_reader(cube, "shop", *members).query_sync(query)
    assert len(planned) == 1


@pytest.mark.promise
def test_the_blank_cube_reads_no_rows_and_knows_no_values(cube):
    part = ReadablePart(({"shop": AllOf((UserValues(("alp",)), ["alp", "bay"]))}, {"item": UserValues(("bay 0",))}))
    blank = cube.readable(part)._blank
    assert blank.query_sync(CubeQuery(["revenue"])).rows == [(None,)]
    assert blank._part.rows == ({"shop": AllOf((UserValues(()), ["alp", "bay"]))}, {"item": UserValues(())})


@pytest.mark.promise
def test_readers_of_other_rules_share_no_plan(cube):
    query = CubeQuery(["revenue"], ["paid"])
    assert len(make_reader(cube, "shop", "alp").query_sync(query).rows) == 2
    assert len(make_reader(cube, "shop", "alp", paid=True).query_sync(query).rows) == 1
    with pytest.raises(QueryError, match="paid"):
        make_reader(cube, "shop", "alp", hide=["paid"]).query_sync(query)


def test_readers_have_fingerprints_and_descriptions_of_their_own(cube):
    alp, bay = (make_reader(cube, "shop", shop) for shop in ("alp", "bay"))
    alp.discovery()["measures"].clear()
    assert alp.discovery()["model"] == alp.fingerprint != bay.fingerprint == bay.discovery()["model"]
    assert bay.discovery()["measures"]


def test_a_remembered_plan_ends_at_midnight_in_the_zone_of_its_query(cube, clock):
    reader = make_reader(cube, "shop", "alp")
    days = []
    for hours in (0, 4, 12):
        clock.moment = NOW + timedelta(hours=hours)
        for zone in ("UTC", "Asia/Tokyo"):
            plan = reader.plan(CubeQuery(["revenue"], where=TODAY, time_zone=zone))
            days.append(next(day for day in (20, 21) if f"2025-03-{day}" in repr(plan)))
    assert days == [20, 20, 20, 21, 21, 21]


def test_a_remembered_plan_still_checks_the_branch_and_the_version(cube):
    reader = make_reader(cube, "shop", "alp")
    assert reader.check(QUERIES[1]) == ()
    for field_name, value in (("branch", "unknown"), ("version", 99)):
        assert [problem.field for problem in reader.check(replace(QUERIES[1], **{field_name: value}))] == [field_name]


def test_a_caller_cannot_change_the_periods_of_later_results(cube):
    cube.query_sync(QUERIES[1]).periods[0].clear()
    assert cube.query_sync(QUERIES[1]).periods[0]["to"] == "2025-03-20"


@pytest.mark.promise
def test_a_key_has_all_that_a_query_holds_or_does_not_exist():
    @dataclass(frozen=True)
    class Quiet:
        found: object = field(compare=False, repr=False)

    class Secretive(dict):
        pass

    def write(body):
        return write_query_key(CubeQuery(["n"]).copy_with(where={"a": body}))

    bodies = [In((1,)), In((True,)), In((1.0,)), In(("1",)), In((1, 2)), In(((1, 2),)), Quiet(1), Quiet(2)]
    assert len({*map(write, bodies)} - {None}) == len(bodies)
    assert [*map(write, [Secretive(), object(), In(("x" * 5_000,))])] == [None] * 3
