"""Several hierarchies over one date, such as calendar and fiscal year: measures along time read the same rows."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import date
from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.testing import DistributionTestHelper, QueryNode

pytestmark = pytest.mark.slow

COLUMNS = {"sales": {"day": "date", "shop": "varchar", "v": "bigint"}}
ROWS = [
    {"day": date.fromisoformat(day), "shop": shop, "v": 10**place}
    for place, (day, shop) in enumerate([
        ("2023-03-31", "N"), ("2023-04-01", "N"), ("2023-05-31", "S"), ("2024-02-29", "S"), ("2024-03-31", "N"),
        ("2024-04-01", "S"), ("2024-04-30", "N"), ("2024-05-31", "N"),
    ])
]  # fmt: skip
"""Each row has a digit of its own, so a sum shows which rows it contains."""
SEPARATE: dict[str, object] = {
    "Time": {
        "hierarchies": {
            "Calendar": {"date": "day", "levels": ["year", "month"]},
            "Fiscal": {"levels": {"fiscal_year": "year(day - INTERVAL 3 MONTH)", "date": "day"}},
        }
    },
    "Season": {"levels": {"season": "case when month(day) between 4 and 9 then 'summer' else 'winter' end"}},
    "Shop": ["shop"],
}
TOGETHER: dict[str, object] = {
    "Time": {"date": "day", "levels": ["year", "month", "date"]},
    "Shop": ["shop"],
}
MEASURES: dict[str, object] = {
    "v": {"sum": "v"},
    "so_far": {"cumulative": "v", "level": "date"},
    "two_months": {"cumulative": "v", "level": "date", "window": "P2M"},
    "two_days": {"cumulative": "v", "level": "date", "aggregate": "max", "window": [-1, 0]},
    "before": {"shift": "v", "level": "date"},
    "strictly": {"shift": "v", "level": "date", "strict": True},
    "year_before": {"date_shift": "v", "level": "date", "by": "P1Y"},
    "month_after": {"date_shift": "v", "level": "date", "by": "-P1M"},
    "month_before": {"date_shift": "v", "level": "month", "by": "P1M"},
    "stock": {"closing": "v", "level": "date"},
}


@pytest.fixture(scope="module")
def cubes() -> Iterator[tuple[Cube, Cube]]:
    """The same rows with separate hierarchies, and with all levels in one."""
    with Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database:
        database.commit([Insert("sales", ROWS)])
        separate, together = (
            CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=MEASURES)
            for dimensions in (SEPARATE, TOGETHER)
        )
        yield Cube.of(separate, database), Cube.of(together, database)


@pytest.fixture(scope="module")
def nodes() -> Iterator[QueryNode]:
    """The same rows on two nodes."""
    with DistributionTestHelper() as distribution:
        for shop in ("N", "S"):
            rows = [row for row in ROWS if row["shop"] == shop]
            distribution.data_node(
                shop, {"sales": rows}, dimensions=SEPARATE, measures=MEASURES, derive=False, columns=COLUMNS
            )
        yield distribution.query_node("world", {"app": ["shop"]})


QUESTIONS: list[dict[str, Any]] = [
    {"levels": ["year", "month", "date"]},
    {"levels": ["year", "month", "date", "shop"], "where": {"year": 2024}},
    {"levels": ["year", "month"]},
    {"levels": ["shop", "year"], "totals": "all"},
    {"levels": ["shop"], "where": {"year": 2024, "month": {"to": 4}}},
    {"levels": ["year"], "where": {"date": {"from": "2023-04-01", "to": "2024-04-15"}}},
    {"levels": ["shop"], "any": [{"year": 2023, "month": 5}, {"year": 2024}], "totals": "grand"},
]


@pytest.mark.parametrize("question", QUESTIONS, ids=str)
def test_a_level_may_stand_in_another_hierarchy_of_the_same_date(
    cubes: tuple[Cube, Cube], nodes: QueryNode, question: Mapping[str, Any]
) -> None:
    """A year or a month neither interrupts a way nor ends it, wherever it stands."""
    separate, together = cubes
    query = CubeQuery.parse({"measures": [*MEASURES], **question})
    expected = together.query_sync(query).rows
    assert separate.query_sync(query).rows == expected
    assert nodes.ask(query).cells.rows == expected


@pytest.mark.parametrize("where", [{"year": 2024}, {"season": "summer"}, {"year": 2024, "month": 4}], ids=str)
def test_a_filter_on_another_hierarchy_of_the_date_only_decides_what_is_shown(
    cubes: tuple[Cube, Cube], nodes: QueryNode, where: Mapping[str, Any]
) -> None:
    separate, _ = cubes
    filtered = CubeQuery(measures=[*MEASURES], levels=["date"], where=where)
    whole = separate.query_sync(CubeQuery(measures=[*MEASURES], levels=["date"])).rows

    def passes(day: date) -> bool:
        members = {"year": day.year, "month": day.month, "season": "summer" if 4 <= day.month <= 9 else "winter"}
        return where.items() <= members.items()

    for rows in (separate.query_sync(filtered).rows, nodes.ask(filtered).cells.rows):
        assert rows == [row for row in whole if passes(row[0])]


@pytest.mark.parametrize("beside", ["fiscal_year", "season"])
def test_a_level_that_is_computed_from_the_date_does_not_interrupt_the_way(
    cubes: tuple[Cube, Cube], nodes: QueryNode, beside: str
) -> None:
    separate, _ = cubes
    alone = separate.query_sync(CubeQuery(measures=[*MEASURES], levels=["date"])).rows
    query = CubeQuery(measures=[*MEASURES], levels=["date", beside])
    for rows in (separate.query_sync(query).rows, nodes.ask(query).cells.rows):
        assert [(row[0], *row[2:]) for row in rows] == alone


def test_an_earlier_period_is_shown_by_fiscal_year_and_season(cubes: tuple[Cube, Cube], nodes: QueryNode) -> None:
    """Each row counts where its later date belongs. Those after 31 May 2024, the last day, do not count."""
    separate, _ = cubes
    expected = {
        "fiscal_year": [(2022, None, None), (2023, 1, 1111), (2024, 110, 1110000)],
        "season": [("summer", 110, 1110111), ("winter", 1, 1000)],
    }
    for level, rows in expected.items():
        query = CubeQuery(measures=["year_before", "month_before"], levels=[level])
        assert separate.query_sync(query).rows == rows
        assert nodes.ask(query).cells.rows == rows
