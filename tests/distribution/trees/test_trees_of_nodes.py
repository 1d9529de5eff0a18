"""Trees in a query cube: the same results as on one node, and a refusal while data cubes have different trees."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from app_framework.olap import CubeQuery, QueryError
from app_framework.security.cube_rules import CubeRule, CubeRules, ReadablePart
from app_framework.security.principal import Principal
from app_framework.testing import DistributionTestHelper
from tests.olap.books import LEVELS, MODEL, RESULTS, SHAPES, Chart, accounts, by_node, fill, postings

pytestmark = pytest.mark.slow

ALL = ("booked", "vouchers", "result")
SPENT = """\
          spent: {filter: result, where: {Account: Expenses}}
          twice: {formula: spent * 2}
"""


@pytest.fixture
def nodes() -> Iterator[tuple[Any, Any, Any]]:
    with DistributionTestHelper() as helper:
        a, b = (fill(helper.data_node(name, yaml=MODEL + SPENT, cube="books"), name) for name in "ab")
        yield a, b, helper.query_node("world", {"app": ["company"]})


@pytest.mark.parametrize(
    ("shape", "seed"),
    [
        ("ragged", 0),
        *(pytest.param(shape, seed, marks=pytest.mark.soak) for shape in SHAPES for seed in range(1, 6)),
    ],
)
def test_generated_trees_equal_a_recursive_sum_over_two_nodes(shape: str, seed: int) -> None:
    chance = Random(seed)
    chart = Chart.draw(shape, chance)
    with DistributionTestHelper() as helper:
        both = [chart.fill(helper.data_node(name, yaml=chart.model, cube="books"), name) for name in "ab"]
        world = helper.query_node("world", {"app": ["company"]})
        for _ in range(2):
            expected = chart.compute()
            assert by_node(world, ALL, chart.levels) == expected
            for node in chance.sample(sorted(expected), 3):
                assert world.query(ALL, where={"Account": node}).rows == [expected[node]]
            moved = chart.move_branch(chance)
            for each in both:
                each.add("accounts", moved)


def test_filters_and_signs_work_in_measures_of_the_model_and_of_queries(nodes: Any) -> None:
    _, b, world = nodes
    define = {"own": {"sum": "amount * 2", "signs": "Account"}}
    assert world.query(["twice", "own"], define=define).rows == [(970, 800)]
    assert world.query(["own"], where={"Number": 60}, define=define).value == 970
    assert len(world.drillthrough({}, ["amount"], where={"Account": "Goods"}).rows) == 2
    with pytest.raises(QueryError, match=r"(?s)has no node 'Expences'.*Expenses"):
        world.query(["result"], where={"Account": "Expences"})
    b.add("accounts", accounts((67, 60, "Fuel", "+")))
    b.add("postings", postings((67, "b", 1, 3)))
    assert by_node(world) == {**RESULTS, "Fuel": 3, "Expenses": 488, "Profit": 397}
    assert world.query(["result"], where={"Account": "Fuel", "company": "a"}).value is None


@pytest.mark.parametrize(
    ("row", "told"),
    [
        ((66, 1, "Travel", "+"), "node 'Travel' is below 'Expenses' on 'a/books' and below 'Profit' on 'b/books'"),
        ((60, 1, "Expenses", "+"), "node 'Expenses' has the sign -1 on 'a/books' and 1 on 'b/books'"),
        ((67, 60, "Rent", "+"), r"node 65 is called 'Rent' on 'a/books' and 'Rent \(65\)' on 'b/books'"),
    ],
)
def test_different_trees_are_refused_until_they_agree(nodes: Any, row: tuple[object, ...], told: str) -> None:
    a, b, world = nodes
    before = world.query(["result"], LEVELS[:1]).versions
    b.add("accounts", accounts(row))
    for ask in (
        lambda: world.query(["booked"], LEVELS[:1]),
        lambda: world.query(["result"]),
        lambda: world.query(["booked"], where={"Account": "Tax"}),
        lambda: world.drillthrough({"account_2": "Tax"}, ["amount"]),
    ):
        with pytest.raises(QueryError, match=told):
            ask()
    assert world.query(["booked"]).value == 1700
    assert world.query(["result"], where={"company": "a"}).value == 45
    assert world.query(["result"], version=before).value == 400
    a.add("accounts", accounts(row))
    assert world.query(["booked"], LEVELS[:1]).table == {"Profit": 1700}


def test_a_tree_with_more_levels_on_one_node_is_refused_as_a_whole() -> None:
    with DistributionTestHelper() as helper:
        fill(helper.data_node("a", yaml=MODEL + SPENT, cube="books"), "a")
        fill(helper.data_node("b", yaml=MODEL.replace("levels: 4", "levels: 5") + SPENT, cube="books"), "b")
        world = helper.query_node("world", {"app": ["company"]})
        assert world.query(["booked"]).value == 1700
        for query in ({"levels": LEVELS[:1]}, {"where": {"Account": "Tax"}}, {"measures": ["twice"]}):
            with pytest.raises(QueryError, match="has several definitions"):
                world.query(**{"measures": ["booked"], **query})


def test_a_rule_follows_the_tree_and_names_no_node_of_others(nodes: Any) -> None:
    _, b, world = nodes
    user = Principal.of("ana", ["reader"], attributes={"accounts": [60]})
    part = CubeRules([CubeRule("world", frozenset("*"), {"Number": {"user": "accounts"}})]).part("world", user)

    def ask(**more: Any) -> Any:
        return world.wait(world.cube.readable(part).query(CubeQuery(["result"], **more))).rows

    assert ask(where={"Account": "Goods"}) == [(370,)]
    with pytest.raises(QueryError, match="has no node 'Revenue' with rows that you may read"):
        ask(where={"Account": "Revenue"})
    upper = world.cube.readable(ReadablePart(({},), frozenset({"account_4"})))
    for name in ("Rebates", "Rebate"):
        with pytest.raises(QueryError, match="has no node") as refused:
            world.wait(upper.query(CubeQuery(["booked"], where={"Account": name})))
        assert "Rebates" not in refused.value.problems[0].near
    b.add("accounts", accounts((41, 1, "Sales", "+")))
    with pytest.raises(QueryError, match=r"differs between data cubes 'a/books' and 'b/books'\. It"):
        ask()
