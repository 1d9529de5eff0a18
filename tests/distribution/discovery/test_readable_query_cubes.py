"""Users of a query cube with rules see only readable rows of all nodes, as if the nodes had no others."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.engine.engine_pool import EnginePool
from app_framework.distribution.errors import DataNodeUnavailableError
from app_framework.distribution.query_cube import QueryCube
from app_framework.errors import ServiceUnavailableError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import DistributionTestHelper
from app_framework.testing.nodes.distribution_nodes import QueryNode
from tests.examples import sample
from tests.olap.access.generated_rules import RULES
from tests.olap.planner.measure_pairs import (
    AGGREGATIONS,
    COLUMNS,
    DIMENSIONS,
    OF_ONE_NODE,
    WORDS,
    draw,
    sales,
    same,
)

TABLES = [Table(name, columns=columns) for name, columns in COLUMNS.items()]
MEASURES = {name: written for name, (written, _) in AGGREGATIONS.items()} | {
    f"{word} of {of}": build(of)[0]
    for word, build in WORDS.items()
    if word not in OF_ONE_NODE
    for of in ("units", "users")
}

MIXED = ("units", "users")
"""The measures that the words are over in turn."""


@pytest.fixture(scope="module")
def world(_spare_engines: EnginePool) -> Iterator[QueryNode]:
    with DistributionTestHelper(engines=_spare_engines) as distribution:
        for node in ("north", "others"):
            rows = [row for row in sales(1) if (row["region"] == "N") == (node == "north")]
            distribution.data_node(
                node, {"sales": rows}, dimensions=DIMENSIONS, measures=MEASURES, derive=False, columns=COLUMNS
            )
        yield distribution.query_node("world", {"app": ["region"]})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "of"),
    sample(1, [(rule, of) for rule in ("alternatives", "some shops", "one region") for of in (MIXED, MIXED[::-1])]),
)
def test_results_are_those_of_the_readable_rows(world: QueryNode, rule: str, of: tuple[str, str]) -> None:
    """Cells, members and rows, for every word that query cubes have."""
    where, passes = RULES[rule]
    readable, chance = world.cube.readable(ReadablePart(tuple(where))), random.Random(rule)
    definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates="none")
    with Database.open(tables=TABLES) as database:
        database.commit([Insert("sales", [*filter(passes, sales(1))])])
        truth = Cube.of(definition, database)
        words = [word for word in WORDS if word not in OF_ONE_NODE]
        for start in range(0, len(words), 3):
            question, some = draw(chance), words[start : start + 3]
            query = CubeQuery(
                measures=["lines", *(f"{word} of {of[words.index(word) % 2]}" for word in some)],
                levels=question.levels,
                where=question.where,
                totals=question.totals,  # type: ignore[arg-type]
            )
            mine, theirs = world.wait(readable.query(query)), truth.query_sync(query)
            assert len(mine) == len(theirs), query
            for one, other in zip(mine.rows, theirs.rows, strict=True):
                assert all(map(same, one, other)), (query, one, other)
        for level in ("region", "shop", "item", "month"):
            assert world.wait(readable.members(level)) == members_of(truth, level)
        asked = Drillthrough(columns=("region", "shop", "n", "Time.Time.month"))
        assert rows_of(world, readable, asked) == sorted(map(repr, truth.drillthrough_sync(asked)))


def members_of(cube: Cube, level: str) -> tuple[object, ...]:
    found = cube.query_sync(CubeQuery(measures=["lines"], levels=[level]))
    return tuple(row[0] for row in found.rows)


def rows_of(world: QueryNode, cube: QueryCube, asked: Drillthrough) -> Sequence[str]:
    with world.wait(cube.drillthrough(asked)) as rows:
        return sorted(map(repr, rows))


def test_hidden_names_are_unknown_and_cannot_be_computed(world: QueryNode) -> None:
    """Also by a query that defines a measure over a column."""
    readable = world.cube.readable(ReadablePart(hide=frozenset({"users", "item"})))
    described = str(readable.discovery())
    assert "'units'" in described
    assert not [name for name in ("'users'", "'item'", "'each'", "'members':") if name in described]
    wrong: list[dict[str, Any]] = [
        {"measures": ["users"]},
        {"measures": ["units"], "levels": ["item"]},
        {"measures": ["x"], "define": {"x": {"count_distinct": "who"}}},
    ]
    for query in wrong:
        with pytest.raises(QueryError):
            world.wait(readable.query(CubeQuery.parse(query)))


def test_data_cubes_with_rules_answer_only_query_cubes_with_rules(
    distribution: DistributionTestHelper, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So a node without rules in its configuration shows nothing."""
    node = distribution.data_node("a", {"sales": [{"region": "N", "n": 1}]})
    world = distribution.query_node("world", {"app": []})
    monkeypatch.setattr(node.distributed._service, "_has_rules", True)
    with pytest.raises(DataNodeUnavailableError, match=r"needs rules in security\.cube-rules"):
        world.wait(world.cube.query(CubeQuery(["n.sum"])))
    client = world.cube._registry.client  # type: ignore[union-attr]
    monkeypatch.setattr(client, "context", replace(client.context, has_rules=True))
    assert world.wait(world.cube.query(CubeQuery(["n.sum"]))).rows == [(1,)]


@pytest.mark.slow
def test_a_rule_about_a_level_that_an_application_lacks_shows_nothing(distribution: DistributionTestHelper) -> None:
    distribution.data_node("a", {"sales": [{"region": "N", "n": 1}]}, application="sales", cube="sales")
    distribution.data_node("b", {"costs": [{"kind": "rent", "m": 7}]}, application="costs", cube="costs")
    world = distribution.query_node("world", {"sales": [], "costs": []})
    readable = world.cube.readable(ReadablePart(({"region": "N"},)))
    assert world.wait(readable.query(CubeQuery(["n.sum"]))).rows == [(1,)]
    with pytest.raises(ServiceUnavailableError, match="'region', which application 'costs' does not have"):
        world.wait(readable.query(CubeQuery(["m.sum"])))


def test_rows_lack_the_columns_that_only_hidden_names_read(world: QueryNode) -> None:
    """As on one node: also if a query lists them, and in the hints of errors."""
    readable = world.cube.readable(ReadablePart(hide=frozenset({"users", "item"})))
    with world.wait(readable.drillthrough(Drillthrough())) as rows:
        assert not {"who", "item"} & {column.name for column in rows.columns}
    for name in ("who", "itm"):
        with pytest.raises(QueryError, match=f"no column '{name}'") as refused:
            world.wait(readable.drillthrough(Drillthrough(columns=(name,))))
        assert "'item'" not in str(refused.value)
        assert "Did you mean" not in str(refused.value)


def test_names_that_show_the_same_as_hidden_ones_are_hidden(distribution: DistributionTestHelper) -> None:
    """A level over the same column, a measure with the same values, and one that returns members."""
    distribution.data_node(
        "a",
        {"sales": [{"customer": "Secret Ltd", "shop": "N", "n": 1}]},
        derive=False,
        dimensions={"Customer": ["customer"], "Buyer": {"levels": {"buyer": "customer"}}, "Shop": ["shop"]},
        measures={
            "sold": {"sum": "n"},
            "margin": {"sum": "n - 1"},
            "profit": {"sum": "n - 1"},
            "latest": {"max": "customer"},
            "busiest": {"max": "shop"},
        },
    )
    world = distribution.query_node("world", {"app": []})
    for hide in ({"Customer", "margin"}, {"buyer", "profit"}):
        described = world.cube.readable(ReadablePart(hide=frozenset(hide))).discovery()
        assert [measure["name"] for measure in described["measures"]] == ["sold", "busiest"]  # type: ignore[attr-defined]
        assert [dimension["name"] for dimension in described["dimensions"]] == ["Shop"]  # type: ignore[attr-defined]


@pytest.mark.slow
def test_no_result_reveals_whether_a_hidden_member_exists(distribution: DistributionTestHelper) -> None:
    """Neither by the nodes that were asked, nor by their versions, nor while a node is away."""
    a = distribution.data_node("a", {"sales": [{"region": "N", "kind": "x", "n": 1}]})
    distribution.data_node("b", {"sales": [{"region": "S", "kind": "y", "n": 2}]})
    world = distribution.query_node("world", {"app": ["region"]})
    readable = world.cube.readable(ReadablePart(({"kind": "y"},)))
    exists, unknown = (CubeQuery(["n.sum"], where={"region": region}) for region in ("N", "X"))
    assert world.wait(readable.query(exists)).versions == world.wait(readable.query(unknown)).versions
    distribution.kill(a)
    for query in (exists, unknown):
        with pytest.raises(DataNodeUnavailableError) as refused:
            world.wait(readable.query(query))
        with pytest.raises(DataNodeUnavailableError) as untagged:
            readable.versions(query)
        assert refused.value.missing == untagged.value.missing == ({"node": "a", "members": {}},)


def test_a_node_without_readable_rows_is_not_needed(distribution: DistributionTestHelper) -> None:
    a = distribution.data_node("a", {"sales": [{"region": "N", "n": 1}]})
    distribution.data_node("b", {"sales": [{"region": "S", "n": 2}]})
    world = distribution.query_node("world", {"app": ["region"]})
    distribution.kill(a)
    readable = world.cube.readable(ReadablePart(({"region": "S"},)))
    assert world.wait(readable.query(CubeQuery(["n.sum"]))).rows == [(2,)]


def test_rules_that_do_not_fit_show_nothing_and_are_reported(distribution: DistributionTestHelper) -> None:
    """The cube is still listed: its data cubes may only be away."""
    distribution.data_node("a", {"sales": [{"region": "N", "n": 1}]})
    world = distribution.query_node("world", {"app": []})
    readable = world.cube.readable(ReadablePart(({"regio": "N"},)))
    assert readable.discovery()["measures"] == []
    with pytest.raises(ServiceUnavailableError, match="rules of cube 'world' do not fit its data cubes"):
        world.wait(readable.query(CubeQuery(["n.sum"])))
