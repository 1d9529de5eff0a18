"""A balance beside that of earlier months equals plain Python, and all of them are read from one window."""

import random
from datetime import date, timedelta

import pytest

from app_framework.database import Condition, Database, Delete, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.olap.partial import gathered_calendars
from app_framework.olap.planner.statement import write_sql
from tests.olap.partial.splitting import SplitCube

pytestmark = pytest.mark.slow
ACCOUNTS = range(5)
DEFINITION = CubeDefinition.of(
    "revenue",
    base="changes",
    dimensions={"Time": {"date": "day", "levels": ["year", "month", "date"]}, "Account": ["account"]},
    measures={
        "added": {"sum": "amount"},
        "change": {"formula": "coalesce(added, 0)"},
        "balance": {"cumulative": "change", "level": "date"},
        "doubled": {"formula": "2 * balance"},
        "before": {"date_shift": "balance", "level": "month", "by": "P1M"},
        "doubled_earlier": {"date_shift": "doubled", "level": "month", "by": "P3M"},
        "movement": {"formula": "abs(balance - before) + abs(doubled - doubled_earlier)"},
        "movements": {"per": ["account"], "aggregate": "sum", "of": "movement"},
    },
    aggregates="none",
)
QUERY = CubeQuery(["movements"], ["year", "month"], where={"year": 2025})


def draw_rows(seed, first, days):
    chance = random.Random(seed)
    return [
        {"day": first + timedelta(offset), "account": chance.choice(ACCOUNTS), "amount": chance.randint(-9, 9)}
        for offset in range(0, days, 11)
    ]


ROWS = draw_rows(1, date(2024, 8, 1), 280)


def compute(rows):
    def add_up(account, month):
        own = [row for row in rows if row["account"] == account]
        return sum(row["amount"] for row in own if 12 * (row["day"].year - 2025) + row["day"].month <= month)

    def move(account, month):
        now, before, earlier = (add_up(account, month - back) for back in (0, 1, 3))
        return abs(now - before) + 2 * abs(now - earlier)

    months = sorted({row["day"].month for row in rows if row["day"].year == 2025})
    return [(2025, month, sum(move(account, month) for account in ACCOUNTS)) for month in months]


@pytest.fixture
def database():
    with Database.open(tables=[Table("changes", columns={"day": "date", "account": "int", "amount": "int"})]) as opened:
        opened.commit([Insert("changes", ROWS)])
        yield opened


def test_three_months_share_one_window(database):
    cube = Cube.of(DEFINITION, database)
    assert cube.query_sync(QUERY).rows == compute(ROWS)
    assert write_sql(cube.plan(QUERY)).text.count("UNBOUNDED PRECEDING") == 1


def test_a_merge_computes_its_calendars_again_only_for_other_days(database, monkeypatch):
    cube = Cube.of(DEFINITION, database)
    split = SplitCube(cube, [cube], [database], database, database)
    assert split.query(QUERY).rows == compute(ROWS)

    later = draw_rows(2, date(2025, 6, 1), 60)
    database.commit([Insert("changes", later)])
    assert split.query(QUERY).rows == compute(ROWS + later)

    database.commit([Delete("changes", Condition("day >= '2025-06-01'")), Insert("changes", ROWS[-3:])])
    monkeypatch.setattr(gathered_calendars, "compute_days", lambda *_: pytest.fail("these days are known"))
    assert split.query(QUERY).rows == compute(ROWS + ROWS[-3:])
