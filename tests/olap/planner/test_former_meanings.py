"""While a node of the cluster does not know a new meaning of queries, all nodes use the former one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from app_framework._internal.features import ClusterFeatures, Feature
from app_framework.database import Database, Insert, Table
from app_framework.olap import Catalog, CubeDefinition, CubeQuery, Manager
from app_framework.olap.continuous.service import AnswerMessage, ContinuousQueries, FailureMessage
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
FORMER = [(2024, 1, 40, 40, None, 140), (2024, 2, 1, 41, 40, 141), (None, None, 41, 41, None, 41)]
PRESENT = [(2024, 1, 40, 140, 100, 140), (2024, 2, 1, 141, 40, 141), (None, None, 41, 141, None, 141)]


class Cluster(ClusterFeatures):
    """A cluster in which some nodes lack all features."""

    def __init__(self, *outdated: str) -> None:
        self.outdated = outdated

    def lacking(self, feature: Feature) -> tuple[str, ...]:
        return self.outdated

    def on_new_meanings(self, listener: Callable[[], None]) -> None:
        """Call it by hand."""
        self.listener = listener


def test_running_totals_look_past_a_filter_when_all_nodes_do() -> None:
    """Answers that were kept under the fingerprint of the former meaning do not stay."""
    cluster = Cluster("old")
    with Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database:
        database.commit([Insert("sales", ROWS)])
        definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES)
        (cube,) = build_cubes([definition], database, cluster=cluster)
        query, former = CubeQuery(measures=[*MEASURES], **QUERY), cube.fingerprint
        assert [*cube.query_sync(query).rows] == FORMER
        cluster.outdated = ()
        assert [*cube.query_sync(query).rows] == PRESENT
        assert cube.fingerprint != former


def test_a_closing_balance_has_no_former_meaning() -> None:
    """It is new, so it is the same whatever the other nodes know."""
    measures = {
        "v": {"sum": "v"},
        "stock": {"closing": "v", "level": "month"},
        "of_each": {"closing": "v", "level": "month", "per": ["shop"]},
    }
    with Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database:
        database.commit([Insert("sales", ROWS)])
        definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=measures)
        for cluster in (Cluster("old"), Cluster()):
            (cube,) = build_cubes([definition], database, cluster=cluster)
            query = CubeQuery(measures=["stock", "of_each"], levels=["year"], totals="grand")
            assert [*cube.query_sync(query).rows] == [(2023, 100, 100), (2024, 1, 11), (None, 1, 11)]


def test_a_parent_and_an_hour_have_their_former_meaning() -> None:
    """A parent was that of the finest level. An hour was one of the clock, of which one comes twice in October."""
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
        cluster = Cluster("old")
        (cube,) = build_cubes([definition], database, cluster=cluster)
        parents = CubeQuery(measures=["above"], levels=["item", "kind"])
        hours = CubeQuery(measures=["before", "hour", "near"], levels=["at"], time_zone="Europe/Vienna")
        assert cube.query_sync(parents).column("above") == [11, 100, 11]
        assert [row[1:] for row in cube.query_sync(hours).rows] == [(None, 11, 11), (None, 11, 11), (10, 100, 111)]
        cluster.outdated = ()
        assert cube.query_sync(parents).column("above") == [10, 101, 101]
        assert [row[1:] for row in cube.query_sync(hours).rows] == [(None, 1, 1), (1, 10, 11), (10, 100, 110)]


def test_formulas_over_decimals_of_different_scale_keep_their_digits_when_all_nodes_do() -> None:
    """Two nodes with a query cube would otherwise answer one question differently."""
    measures = {"a": {"sum": "a"}, "b": {"sum": "b"}, "either": {"formula": "coalesce(a, b)"}}
    columns = {"k": "varchar", "a": "decimal(20,2)", "b": "decimal(9,4)"}
    with Database.open(tables=[Table("sales", columns=columns)]) as database:
        database.commit([Insert("sales", [{"k": "x", "b": Decimal("1.2345")}])])
        cluster, definition = Cluster("old"), CubeDefinition.of("s", base="sales", dimensions={}, measures=measures)
        (cube,) = build_cubes([definition], database, cluster=cluster)
        assert cube.query_sync(CubeQuery(measures=["either"])).rows == [(Decimal("1.23"),)]
        cluster.outdated = ()
        assert cube.query_sync(CubeQuery(measures=["either"])).rows == [(Decimal("1.2345"),)]


def test_a_continuous_query_is_answered_again_with_the_new_meaning() -> None:
    async def main() -> None:
        cluster, messages = Cluster("old"), asyncio.Queue[AnswerMessage | FailureMessage]()
        with Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database:
            database.commit([Insert("sales", ROWS)])
            definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES)
            manager = Manager([Catalog("all", build_cubes([definition], database, cluster=cluster))])
            cluster.on_new_meanings(manager.announce_meanings)
            queries = ContinuousQueries(manager)
            follow = queries.follow("sales", CubeQuery(measures=[*MEASURES], **QUERY), messages.put_nowait)
            for expected in (FORMER, PRESENT):
                message = await messages.get()
                assert isinstance(message, AnswerMessage)
                assert [*message.cells.rows] == expected
                follow.delivered()
                cluster.outdated = ()
                cluster.listener()
            follow.stop()

    asyncio.run(main())


def test_a_query_cube_has_the_same_meaning(distribution: DistributionTestHelper) -> None:
    for shop in ("N", "S"):
        rows = [row for row in ROWS if row["shop"] == shop]
        distribution.data_node(
            shop, {"sales": rows}, dimensions=DIMENSIONS, measures=MEASURES, derive=False, columns=COLUMNS
        )
    world = distribution.query_node("world", {"app": ["shop"]})
    assert world.query([*MEASURES], **QUERY).rows == PRESENT
    world.cube._features = world.cube._planner._features = Cluster("old")
    assert world.query([*MEASURES], **QUERY).rows == FORMER
