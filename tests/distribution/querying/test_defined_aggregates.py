"""Measures that a query aggregates from columns of the applications, which only their nodes can read."""

from __future__ import annotations

from typing import Any

import pytest

from app_framework.distribution.model.published_model import PublishedModel
from app_framework.olap import QueryError
from app_framework.olap.partial.query import PartialCell, PartialCuboid, PartialQuery
from app_framework.testing import DistributionTestHelper, QueryNode

pytestmark = pytest.mark.slow

SALES: list[dict[str, object]] = [
    {"item": "tea", "shop": "N", "units": 3, "price": 2, "cost": 1},
    {"item": "cup", "shop": "N", "units": 1, "price": 4, "cost": 1},
    {"item": "tea", "shop": "S", "units": 2, "price": 7, "cost": 1},
]
RETURNS: list[dict[str, object]] = [{"item": "tea", "back": 1, "price": 9}, {"item": "new", "back": 3, "price": 1}]


@pytest.fixture
def both(distribution: DistributionTestHelper) -> QueryNode:
    item: dict[str, Any] = {"Item": ["item"]}
    for shop in ("N", "S"):
        rows = {"sales": [row for row in SALES if row["shop"] == shop]}
        measures: dict[str, object] = {"sold": {"sum": "units"}, "costs": {"sum": "cost"}}
        distribution.data_node(
            shop, rows, dimensions={**item, "Shop": ["shop"]}, measures=measures, derive=False, application="sales",
            concealed_measures=["costs"],
        )  # fmt: skip
    back: dict[str, object] = {"back": {"sum": "back"}}
    distribution.data_node("r", {"returns": RETURNS}, dimensions=item, measures=back, derive=False, application="back")
    return distribution.query_node("both", {"sales": ["shop"], "back": []})


def test_each_application_with_the_columns_takes_part(both: QueryNode) -> None:
    define = {"dearest": {"max": "price"}, "best": {"max": "units * price"}, "place": {"rank": "best"}}
    found = both.query([*define], ["item"], define=define).rows
    assert found == [("cup", 4, 4, 2), ("new", 1, None, None), ("tea", 9, 14, 1)]
    assert both.query(["best"], ["item"], define=define).rows == [("cup", 4), ("tea", 14)]


def test_formulas_aggregate_the_rows_of_all_nodes(both: QueryNode) -> None:
    define = {"net": {"formula": "sum(units * price) / sold"}, "gross": {"formula": "sum(units * price)"}}
    assert both.query([*define], ["item"], define=define).rows == [("cup", 4, 4), ("tea", 4, 20)]
    assert "no application has a column 'cost'" in str(both.error(["m"], define={"m": {"formula": "1 + sum(cost)"}}))


def test_a_node_keeps_formulas_from_the_columns_of_hidden_fields(distribution: DistributionTestHelper) -> None:
    measures: dict[str, object] = {"sold": {"sum": "units"}, "costs": {"sum": "cost", "visible": False}}
    distribution.data_node(
        "n", {"sales": SALES}, dimensions={"Item": ["item"]}, measures=measures, derive=False, application="sales"
    )
    error = distribution.query_node("all", {"sales": []}).error(["m"], define={"m": {"formula": "1 + sum(cost)"}})
    assert isinstance(error, QueryError)
    assert "belongs to a hidden field" in str(error)


@pytest.mark.parametrize(
    ("argument", "words"),
    [
        ("prices", "no application has a column 'prices' in the base table of its cube. Did you mean: price"),
        ("cost", "no application has a column 'cost'"),
        ("units * back", "no application has all of these columns"),
        ("sold", "'sold' is a measure, not a column; `per` aggregates a measure"),
        ("lpad(item, 1000000, 'x')", "only the model of a cube may use lpad"),
    ],
)
def test_what_no_application_can_aggregate_is_refused_at_its_place(both: QueryNode, argument: str, words: str) -> None:
    """A column that only concealed measures read is as unknown as one that does not exist."""
    error = both.error(["m"], define={"m": {"max": argument}})
    assert isinstance(error, QueryError)
    assert [problem.field for problem in error.problems] == ["define.m.max"]
    assert words in str(error)


def test_a_node_refuses_columns_that_it_conceals(both: QueryNode) -> None:
    """Also from a query cube that asks for them."""
    registry = both.cube._registry
    assert registry is not None
    contribution = registry.view.published["N/sales"].contribution
    for column, answer in (("units", 3), ("cost", None)):
        cuboid = PartialCuboid(cells=(PartialCell("m"),))
        query = PartialQuery((cuboid,), version=contribution.version, define={"m": {"max": column}})
        coming = registry.client.query(contribution, query, deadline_s=1e6)
        if answer is not None:
            assert both._node.living.wait(coming).tables[0].to_pylist() == [{"#0 0 m": answer}]
            continue
        with pytest.raises(QueryError, match="no column 'cost'"):
            both._node.living.wait(coming)


def test_nodes_that_do_not_publish_their_columns_are_asked(
    distribution: DistributionTestHelper, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An earlier release refuses what it does not know. Its rows are not left out."""
    to_json = PublishedModel.to_json

    def former(model: PublishedModel) -> dict[str, object]:
        document = to_json(model)
        if "back" in model.measure:
            del document["columns"]
        return document

    monkeypatch.setattr(PublishedModel, "to_json", former)
    for name, rows in (("sales", SALES), ("back", RETURNS)):
        distribution.data_node(name, {name: rows}, measures={name: {"count": "*"}}, derive=False, application=name)
    world = distribution.query_node("world", {"sales": [], "back": []})
    define = {"dearest": {"max": "price"}, "lines": {"count": "*"}}
    assert world.query([*define], define=define).rows == [(9, 5)]
