"""While the nodes of an application get a new model one after the other, what all of them have is answered."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from app_framework.database import Database, Insert
from app_framework.distribution import Distribution
from app_framework.distribution.health import DistributionHealth
from app_framework.olap import CubeDefinition, CubeQuery, Manager
from app_framework.olap.continuous.service import AnswerMessage, ContinuousQueries, FailureMessage
from app_framework.olap.errors import UnknownLevelError, UnknownMeasureError
from app_framework.testing import DataNode, DistributionTestHelper, QueryNode
from app_framework.testing.cubes.cube_tester import definition_of
from app_framework.testing.virtual_time import until
from tests.distribution.configured_node import RUNNER

PLACES = {"a": ["Oslo", "Bergen"], "b": ["Rome", "Bari"], "c": ["Lima", "Cusco"]}
DIMENSIONS: dict[str, object] = {"Geo": ["country", "city"], "Item": ["item"]}
MEASURES: dict[str, object] = {"units": {"sum": "units"}, "lines": {"count": "*"}}
MORE: dict[str, object] = {
    "peak": {"max": "units"},
    "above": {"formula": "peak - units"},
    "far_above": {"formula": "above * 2"},
    "place": {"rank": "peak", "hierarchy": "Geo"},
}


def rows_of(node: str) -> list[dict[str, object]]:
    """Two cities with two items each. All nodes together have 1 + 2 + … units."""
    first = [*PLACES].index(node) * 4 + 1
    return [
        {"country": node, "district": city[0], "city": city, "item": item, "channel": "web", "units": first + 2 * i + j}
        for i, city in enumerate(PLACES[node])
        for j, item in enumerate(["cup", "tea"])
    ]


def node_of(
    distribution: DistributionTestHelper,
    name: str,
    measures: Mapping[str, object] = MEASURES,
    dimensions: Mapping[str, object] = DIMENSIONS,
    **more: Any,
) -> DataNode:
    rows = {"sales": rows_of(name)}
    return distribution.data_node(name, rows, derive=False, dimensions=dimensions, measures=measures, **more)


def deploy(
    distribution: DistributionTestHelper,
    node: DataNode,
    measures: Mapping[str, object] = MEASURES,
    dimensions: Mapping[str, object] = DIMENSIONS,
) -> None:
    """Restart a node with another model."""
    definition = definition_of("sales", "sales", dimensions, measures, derive=False)
    node.setting = replace(node.setting, definition=definition)
    distribution.restart(node, check=False)


@pytest.fixture
def nodes(distribution: DistributionTestHelper) -> list[DataNode]:
    return [node_of(distribution, name) for name in PLACES]


@pytest.fixture
def world(distribution: DistributionTestHelper, nodes: list[DataNode]) -> QueryNode:
    own = {"mean": {"formula": "units / lines"}, "part": {"share": "mean"}}
    return distribution.query_node("world", {"app": ["country"]}, measures=own)


@pytest.mark.slow
def test_new_measures_are_refused_by_name_until_all_nodes_have_them(
    distribution: DistributionTestHelper, nodes: list[DataNode], world: QueryNode
) -> None:
    """Also measures over them, in each order of the nodes, and after the query cube restarts in the middle."""
    for done, node in enumerate(nodes, 1):
        deploy(distribution, node, {**MEASURES, **MORE})
        for restarts in (False, True) if done == 2 else (False,):
            if restarts:
                distribution.restart(world)
            assert world.query(["units", "lines", "mean"]).rows == [(78, 12, 6.5)]
            missing = [f"'{each.name}/sales'" for each in nodes[done:]]
            for name in MORE if missing else ():
                error = world.error([name], ["country"])
                assert isinstance(error, UnknownMeasureError)
                assert f"measure '{name}' is missing in {', '.join(missing)}, and" in str(error)
            if missing:
                refused = str(world.error(["own"], define={"own": {"formula": "peak + 1"}}))
                assert f"measure 'peak' is missing in {', '.join(missing)}" in refused
            assert ("differences" in world.cube.describe()) is bool(missing)
    assert world.query(["peak", "above", "far_above"]).rows == [(12, -66, -132)]
    assert world.query(["place"], ["country"]).table == {"a": 3, "b": 2, "c": 1}


@pytest.mark.slow
def test_three_nodes_with_three_models_answer_what_they_share(
    distribution: DistributionTestHelper, nodes: list[DataNode], world: QueryNode
) -> None:
    """A removed measure is refused as a new one is; measures that are nowhere are unknown, without a reason."""
    deploy(distribution, nodes[0], {"units": {"sum": "units"}, "peak": {"max": "units"}})
    deploy(distribution, nodes[1], {**MEASURES, "least": {"min": "units"}})
    assert world.query(["units"], ["country"]).table == {"a": 10, "b": 26, "c": 42}
    assert "measure 'lines' is missing in 'a/sales', and" in str(world.error(["lines"]))
    assert "measure 'peak' is missing in 'b/sales', 'c/sales', and" in str(world.error(["peak"]))
    assert "measure 'least' is missing in 'a/sales', 'c/sales', and" in str(world.error(["least"]))
    assert "has no measure 'most'" in str(world.error(["most"]))
    assert "world.measures.mean.formula: measure 'lines' is missing in 'a/sales'" in str(world.cube.problems)
    assert "measure 'mean' uses 'lines': measure 'lines' is missing in 'a/sales', and" in str(world.error(["mean"]))
    assert "measure 'part' uses 'mean': measure 'mean' uses 'lines': measure" in str(world.error(["part"]))


@pytest.mark.slow
def test_a_changed_definition_stops_only_its_own_name(distribution: DistributionTestHelper) -> None:
    """No number mixes two definitions, also not through measures that use the name."""
    changed = {"units": {"sum": "units"}, "lines": {"count": "item"}, "twice": {"formula": "lines * 2"}}
    nodes = [node_of(distribution, name, {**MEASURES, "twice": {"formula": "lines * 2"}}) for name in PLACES]
    world = distribution.query_node("world", {"app": ["country"]})
    deploy(distribution, nodes[1], changed)
    for _ in range(2):
        assert world.query(["units"]).value == 78
        refused = str(world.error(["lines"]))
        assert all(
            text in refused for text in ("'lines' has several definitions", "count(item)", "count(*)", "b/sales")
        )
        assert "measure 'twice' uses 'lines': measure 'lines' has several" in str(world.error(["twice"]))
        distribution.restart(world)
    for node in nodes:
        deploy(distribution, node, changed)
    assert world.query(["twice"]).value == 24


@pytest.mark.slow
def test_a_data_cube_that_joins_with_another_definition_is_refused(distribution: DistributionTestHelper) -> None:
    """Only partial results go on without it, and its new measures are no reason."""
    node_of(distribution, "a")
    world = distribution.query_node("world", {"app": ["country"]})
    b = node_of(distribution, "b", {**MEASURES, **MORE, "lines": {"count": "item"}}, check=False)
    assert b.refusal is not None
    assert "measure 'lines': 'b/sales' has count(item), 'a/sales' has count(*)" in b.refusal
    assert "node b is refused" in str(world.error(["lines"]))
    assert world.query(["lines"], unavailable="partial").value == 4


PATH = {"Geo": {"path": [["a", "Oslo"], ["c"]]}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("dimensions", "lacking"),
    [
        ({**DIMENSIONS, "Channel": ["channel"]}, "channel"),
        ({"Geo": {"hierarchies": {"Geo": ["country", "city"], "Way": ["channel"]}}, "Item": ["item"]}, "Way.channel"),
        ({**DIMENSIONS, "Geo": ["country", "city", "channel"]}, "channel"),
        ({**DIMENSIONS, "Geo": ["country", "district", "city"]}, "district"),
        ({**DIMENSIONS, "Geo": ["district", "country", "city"]}, "Geo.Geo.district"),
        ({"Geo": ["country", "city"]}, "item"),
    ],
)
def test_levels_that_not_all_nodes_have_are_refused_by_name(
    distribution: DistributionTestHelper, dimensions: Mapping[str, object], lacking: str
) -> None:
    """Filters by path mean the same where a node has more levels."""
    measures = {**MEASURES, "oslo": {"filter": "units", "where": {"Geo": {"path": [["a", "Oslo"]]}}}}
    first, *_ = [node_of(distribution, name, measures) for name in PLACES]
    world = distribution.query_node("world", {"app": ["country"]})
    deploy(distribution, first, measures, dimensions)
    assert world.query(["units", "oslo"]).rows == [(78, 3)]
    assert world.query(["units"], ["city"], where=PATH).table == {"Oslo": 3, "Lima": 19, "Cusco": 23}
    assert world.members("city") == ("Bari", "Bergen", "Cusco", "Lima", "Oslo", "Rome")
    assert sum(int(str(row[0])) for row in world.drillthrough(where=PATH, columns=["units"]).rows) == 45
    error = world.error(["units"], [lacking])
    assert isinstance(error, UnknownLevelError)
    assert "is missing in" in str(error)


def test_a_measure_that_ignores_filters_on_a_new_level_is_the_same(distribution: DistributionTestHelper) -> None:
    """The level cannot be filtered while one node lacks it."""
    measures = {**MEASURES, "part": {"share": "units", "ignore": ["Geo"]}}
    node_of(distribution, "a", measures)
    world = distribution.query_node("world", {"app": ["country"]})
    node_of(distribution, "b", measures, {**DIMENSIONS, "Geo": ["country", "city", "channel"]})
    assert world.query(["part"], where={"country": "a"}).value == 10 / 36


def test_a_slicing_hierarchy_that_only_one_data_cube_has_is_refused(distribution: DistributionTestHelper) -> None:
    """Its members would be added up."""
    node_of(distribution, "a")
    distribution.query_node("world", {"app": ["country"]})
    slicing = {**DIMENSIONS, "Channel": {"levels": ["channel"], "slicing": True}}
    b = node_of(distribution, "b", MEASURES, slicing, check=False)
    assert b.refusal is not None
    assert "hierarchy 'Channel.Channel': 'b/sales' has channel: string, slicing" in b.refusal


@pytest.mark.slow
def test_nothing_reveals_what_another_node_conceals(distribution: DistributionTestHelper) -> None:
    """Neither the refusal nor the differences, wherever else the name is missing."""
    node_of(distribution, "a", {**MEASURES, "peak": {"max": "units"}}, concealed_measures=["peak"])
    node_of(distribution, "b", {**MEASURES, "peak": {"max": "units"}, "over": {"formula": "peak - 1"}})
    node_of(distribution, "c")
    world = distribution.query_node("world", {"app": ["country"]})
    assert "'world' has no measure 'peak'" in str(world.error(["peak"]))
    assert "peak" not in str(world.cube.discovery())


@pytest.mark.slow
def test_a_continuous_query_goes_on_when_one_of_its_data_cubes_gets_a_new_measure(tmp_path: Path) -> None:
    """Health names the difference; a follower of a measure that one data cube loses receives the reason."""
    cubes = """\
database: {tables: {north: {columns: {region: varchar, units: int}}, south: {columns: {region: varchar, units: int}}}}
schemas:
  N: {base: north, cubes: {north: {dimensions: {Region: [region]}, measures: {units: {sum: units}, n: {count: "*"}}}}}
  S: {base: south, cubes: {south: {dimensions: {Region: [region]}, measures: {units: {sum: units}, n: {count: "*"}}}}}
distribution:
  data-cubes: {north: {application: shops}, south: {application: shops}}
  query-cubes: {world: {applications: {shops: {distributing-levels: [region]}}}}
"""
    changed = {"units": {"sum": "units"}, "peak": {"max": "units"}}

    async def scenario() -> None:
        async with RUNNER.yaml(cubes).properties({"app.data-dir": tmp_path}).start() as context:
            queries, told = (
                ContinuousQueries(context[Manager]),
                dict[str, list[AnswerMessage | FailureMessage]](units=[], n=[]),
            )
            follows = [queries.follow("world", CubeQuery(measures=[name]), told[name].append) for name in told]

            async def sold(table: str, units: int) -> None:
                rows = [{"region": table, "units": units}]
                await asyncio.to_thread(context[Database].commit, [Insert(table, rows)])

            def last(name: str) -> object:
                for follow in follows:
                    follow.delivered()
                answer = told[name][-1] if told[name] else None
                return answer.cells.rows[0][0] if isinstance(answer, AnswerMessage) else str(answer and answer.error)

            await sold("north", 1)
            await sold("south", 2)
            await until(lambda: (last("units"), last("n")) == (3, 2))
            definition = CubeDefinition.of("south", base="south", dimensions={"Region": ["region"]}, measures=changed)
            await context[Manager].replace(definition)
            await sold("north", 4)
            await until(lambda: last("units") == 7)
            await until(lambda: "measure 'n' is missing in 'test/south'" in str(last("n")))
            health = await DistributionHealth(context[Distribution]).health()
            assert "measure 'peak' is missing in 'test/north'" in str(health.details["queryCubes"])
            assert health.status == "UP"
            await queries.close()

    asyncio.run(scenario())
