"""A running total of `each` adds each joined row on its first day, and equals a window that merges the rows."""

import random
from datetime import date, timedelta

import pytest

from app_framework.olap import CubeQuery
from app_framework.olap.planner.statement import write_sql
from app_framework.testing import CubeTester
from tests.examples import sample

MEASURES = {
    "events": {"count": "*"},
    "seats": {"sum": "accounts.seats", "each": "accounts"},
    "active": {"count": "*", "each": "accounts"},
    "size": {"avg": "accounts.seats", "each": "accounts"},
    "smallest": {"min": "accounts.seats", "each": "accounts"},
    "per_event": {"formula": "seats / events"},
    "web_seats": {"filter": "seats", "where": {"channel": "web"}},
}
FISCAL = {"levels": {"fy": "year(day + INTERVAL 6 MONTH)", "fm": "month(day)", "fd": "day"}}
WAYS = [
    {"level": "date"},
    {"level": "date"},
    {"level": "date", "partition": "year"},
    {"level": "date", "partition": "month"},
    {"level": "month"},
    {"level": "month", "partition": "year"},
]
LEVELS = [[], ["year"], ["year", "month"], ["channel", "year", "month"], ["year", "month", "date"], ["account", "year"]]
FILTERS = [{}, {}, {"year": 2025}, {"channel": "app"}, {"year": 2025, "month": 3}, {"account": [1, 2, 3]}]


@pytest.fixture(scope="module")
def usage():
    chance = random.Random(1)
    days = [None, *(date(2024, 5, 20) + timedelta(9 * number) for number in range(30))]
    events = [
        {"account": chance.randrange(14), "day": chance.choice(days), "channel": chance.choice(["web", "app"])}
        for _ in range(70)
    ]
    accounts = [{"account": account, "seats": 2**account if account else None} for account in range(13)]
    time = {"date": "day", "levels": ["year", "month", "date"]}
    with CubeTester.of(
        {"events": events, "accounts": accounts},
        derive=False,
        dimensions={"Account": ["account"], "Channel": ["channel"], "Time": time, "Fiscal": FISCAL},
        measures=MEASURES,
        keys={"accounts": ["account"]},
        references=["events.account -> accounts.account"],
    ) as tester:
        yield tester.cube


def test_the_rows_are_grouped_by_account_and_not_by_account_and_day(usage):
    query = CubeQuery(["x"], ["year", "month"], define={"x": {"cumulative": "seats", "level": "date"}})
    plan = usage.plan(query)
    assert not plan.calculations.windows
    assert "earliest AS" in write_sql(plan).text


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(2, range(1, 21)))
def test_it_equals_a_window_of_a_century(usage, seed):
    chance = random.Random(seed)
    for _ in range(15):
        way = chance.choice(WAYS)
        levels = chance.choice(LEVELS)
        if chance.random() < 0.15:
            way, levels = {"level": "fm"}, chance.choice([["fy"], ["fy", "fm"]])
        running = way | {"cumulative": chance.choice([*MEASURES][1:])}
        outer = chance.choice(
            [
                {"formula": "y"},
                {"formula": "y"},
                {"filter": "y", "where": {"channel": "web"}},
                {"date_shift": "y", "level": way["level"], "by": "P1M"},
            ]
        )
        options = {"where": chance.choice(FILTERS), "totals": chance.choice(["none", "all"])}
        if chance.random() < 0.2:
            options["all_members"] = levels
        found, expected = (
            usage.query_sync(CubeQuery(["x"], levels, define={"x": outer, "y": running | window}, **options)).rows
            for window in ({}, {"window": "P100Y"})
        )
        assert found == expected, (running, outer, levels, options)
