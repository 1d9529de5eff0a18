"""Results that release 0.1 got wrong are right."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import CubeDefinition, CubeQuery
from app_framework.olap.modeler import build_cubes
from app_framework.testing import DistributionTestHelper

COLUMNS = {"sales": {"shop": "varchar", "year": "int", "month": "int", "v": "bigint"}}
ROWS = [
    {"shop": shop, "year": year, "month": month, "v": v}
    for shop, year, month, v in [("N", 2023, 1, 100), ("N", 2024, 1, 10), ("S", 2024, 1, 30), ("S", 2024, 2, 1)]
]
DIMENSIONS: dict[str, object] = {"Time": ["year", "month"], "Shop": ["shop"]}
MEASURES: dict[str, object] = {
    "v": {"sum": "v"},
    "balance": {"cumulative": "v", "level": "month"},
    "before": {"shift": "v", "level": "month"},
    "everywhere": {"cumulative": "v", "level": "month", "ignore": ["Time"]},
}
QUERY: dict[str, Any] = {"levels": ["year", "month"], "where": {"year": 2024}, "totals": "grand"}
PRESENT = [(2024, 1, 40, 140, 100, 140), (2024, 2, 1, 141, 40, 141), (None, None, 41, 141, None, 141)]


def test_running_totals_look_past_a_filter() -> None:
    with Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database:
        database.commit([Insert("sales", ROWS)])
        definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES)
        (cube,) = build_cubes([definition], database)
        assert [*cube.query_sync(CubeQuery(measures=[*MEASURES], **QUERY)).rows] == PRESENT


@pytest.mark.slow
def test_a_closing_balance_does_not_depend_on_other_nodes() -> None:
    measures = {
        "v": {"sum": "v"},
        "stock": {"closing": "v", "level": "month"},
        "of_each": {"closing": "v", "level": "month", "per": ["shop"]},
    }
    with Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database:
        database.commit([Insert("sales", ROWS)])
        definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=measures)
        (cube,) = build_cubes([definition], database)
        query = CubeQuery(measures=["stock", "of_each"], levels=["year"], totals="grand")
        assert [*cube.query_sync(query).rows] == [(2023, 100, 100), (2024, 1, 11), (None, 1, 11)]


@pytest.mark.slow
def test_a_parent_is_the_row_above_and_an_hour_has_sixty_minutes() -> None:
    """In October, one hour of the clock comes twice."""
    rows = [
        {"at": at, "kind": kind, "item": item, "v": v}
        for at, kind, item, v in [
            ("2025-10-26T00:30:00Z", "hot", "tea", 1),
            ("2025-10-26T01:30:00Z", "hot", "cocoa", 10),
            ("2025-10-26T02:30:00Z", "cold", "tea", 100),
        ]
    ]
    measures = {
        "v": {"sum": "v"},
        "above": {"parent_value": "v"},
        "before": {"date_shift": "v", "level": "at", "by": "PT1H"},
        "hour": {"cumulative": "v", "level": "at", "window": "PT1H"},
        "near": {"siblings": "v", "hierarchy": "Time", "aggregate": "sum", "window": ["-PT1H", 0]},
    }
    columns = {"at": "timestamptz", "kind": "varchar", "item": "varchar", "v": "bigint"}
    dimensions = {"Item": ["kind", "item"], "Time": ["at"]}
    with Database.open(tables=[Table("sales", columns=columns)]) as database:
        database.commit([Insert("sales", rows)])
        definition = CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=measures)
        (cube,) = build_cubes([definition], database)
        parents = CubeQuery(measures=["above"], levels=["item", "kind"])
        hours = CubeQuery(measures=["before", "hour", "near"], levels=["at"], time_zone="Europe/Vienna")
        assert cube.query_sync(parents).column("above") == [10, 101, 101]
        assert [row[1:] for row in cube.query_sync(hours).rows] == [(None, 1, 1), (1, 10, 11), (10, 100, 110)]


@pytest.mark.slow
def test_formulas_over_decimals_of_different_scale_keep_their_digits() -> None:
    measures = {"a": {"sum": "a"}, "b": {"sum": "b"}, "either": {"formula": "coalesce(a, b)"}}
    columns = {"k": "varchar", "a": "decimal(20,2)", "b": "decimal(9,4)"}
    with Database.open(tables=[Table("sales", columns=columns)]) as database:
        database.commit([Insert("sales", [{"k": "x", "b": Decimal("1.2345")}])])
        definition = CubeDefinition.of("s", base="sales", dimensions={}, measures=measures)
        (cube,) = build_cubes([definition], database)
        assert cube.query_sync(CubeQuery(measures=["either"])).rows == [(Decimal("1.2345"),)]


@pytest.mark.slow
def test_a_query_cube_has_the_same_meaning(distribution: DistributionTestHelper) -> None:
    for shop in ("N", "S"):
        rows = [row for row in ROWS if row["shop"] == shop]
        distribution.data_node(
            shop, {"sales": rows}, dimensions=DIMENSIONS, measures=MEASURES, derive=False, columns=COLUMNS
        )
    world = distribution.query_node("world", {"app": ["shop"]})
    assert world.query([*MEASURES], **QUERY).rows == PRESENT
