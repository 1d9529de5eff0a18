"""An aggregation of an application is cached and distributed like the built-in ones, if it has a partial state."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from app_framework.database import Condition, Database, Delete, Insert
from app_framework.olap import (
    CubeQuery,
    QueryError,
)
from app_framework.olap.partial.plan_splitter import distributable
from tests.olap.model.own_aggregations import cube_of, opened
from tests.olap.partial.splitting import SplitCube

pytestmark = pytest.mark.slow

ROWS = [{"shop": n % 3, "item": "ab"[n % 2], "amount": n} for n in range(30)]


@pytest.fixture
def sales() -> Iterator[Database]:
    with opened(ROWS) as database:
        yield database


def test_an_aggregate_stores_the_state_of_an_own_aggregation(sales: Database) -> None:
    """It also answers after rows were added and removed. An aggregation without a state is read from the rows."""
    cube, rows = cube_of(sales), cube_of(sales)
    cube.aggregates.build(cube.aggregates.shape(["shop", "item"])).result()
    query = CubeQuery(measures=["size", "of_a"], levels=["shop"], totals="grand")
    for change in (Insert("sales", [{"shop": 1, "item": "a", "amount": 50}]), Delete("sales", Condition("amount = 3"))):
        assert "Scan aggregate" in str(asyncio.run(cube.explain(query))["plan"])
        assert cube.query_sync(query) == rows.query_sync(query)
        sales.commit([change])
        cube.aggregates.advance().result()
    assert cube.query_sync(query) == rows.query_sync(query)
    assert "Scan sales" in str(asyncio.run(cube.explain(CubeQuery(measures=["usual"], levels=["shop"])))["plan"])


def test_several_nodes_merge_the_states_of_an_own_aggregation(sales: Database) -> None:
    with ExitStack() as stack:
        shares = [stack.enter_context(opened(ROWS[at::3])) for at in range(3)]
        whole, merging = cube_of(sales), stack.enter_context(opened([]))
        split = SplitCube(whole, [cube_of(share) for share in shares], shares, merging, sales)
        for totals in ("none", "all"):
            query = CubeQuery(measures=["size", "of_a"], levels=["shop", "item"], totals=totals)
            assert split.query(query) == whole.query_sync(query)
    assert distributable(whole.model.measures["size"], whole.model.measures) is None
    assert "is aggregated by 'mode'" in str(distributable(whole.model.measures["usual"], whole.model.measures))


def test_a_formula_calls_an_own_aggregation_only_if_it_is_declared_for_formulas(sales: Database) -> None:
    cube = cube_of(sales)
    doubled = cube.query_sync(CubeQuery(["own"], define={"own": {"formula": "NORM(2 * amount) + 1"}}))
    assert doubled.rows[0][0] == pytest.approx(2 * math.hypot(*(row["amount"] for row in ROWS)) + 1)
    with pytest.raises(QueryError):
        cube.query_sync(CubeQuery(["own"], define={"own": {"formula": "mode(amount)"}}))


def test_the_description_of_a_cube_has_the_traits_of_its_aggregations(sales: Database) -> None:
    traits = cube_of(sales).discovery()["aggregations"]
    assert traits["additive"] == ["count", "sum"]
    assert {"norm", "mode", "sum", "max"} & {*traits["changed_by_repetition"]} == {"norm", "mode", "sum"}
    assert [traits["in_row_formulas"].get(name) for name in ("norm", "mode", "mean")] == ["norm", None, "avg"]
