"""A query cube is compared with the rows of all its nodes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from app_framework.database.engine.engine_pool import EnginePool
from app_framework.olap import CellSet, CubeQuery
from app_framework.olap.execution.fetching import Fetching
from app_framework.olap.partial.cell_merger import CellMerger
from app_framework.olap.partial.plan_splitter import ApplicationPart, Split
from app_framework.testing import DistributionTestHelper, WrongAnswerError, verify
from app_framework.testing.cubes.verification import waiting
from app_framework.testing.nodes.distribution_nodes import QueryNode
from app_framework.verify import prove
from tests.examples import sample
from tests.verify.conftest import COLUMNS, sales

DIMENSIONS: dict[str, object] = {
    "Time": {"levels": {"year": "year(day)", "month": "month(day)", "day": "day"}},
    "Shop": ["region", "shop"],
    "Item": ["item"],
}
MEASURES: dict[str, object] = {
    "units": {"sum": "units"},
    "buyers": {"count_distinct": "buyer"},
    "middle": {"median": "units"},
    "each": {"formula": "units / buyers"},
}


@pytest.fixture(scope="module")
def world(spare_engines: EnginePool) -> Iterator[QueryNode]:
    """Three nodes, each with the sales of one region."""
    with DistributionTestHelper(engines=spare_engines) as distribution:
        for node, region in (("north", "North"), ("south", "South"), ("others", None)):
            rows = [row for row in sales(400) if row["region"] == region]
            distribution.data_node(
                node,
                {"sales": rows},
                columns=COLUMNS,
                cube="sales",
                derive=False,
                dimensions=DIMENSIONS,
                measures=MEASURES,
            )
        yield distribution.query_node("world", {"app": ["region"]})


@pytest.mark.slow
@pytest.mark.parametrize("questions", sample(1, [8, 80]))
def test_results_are_those_of_the_rows_of_all_nodes(world: QueryNode, questions: int) -> None:
    report = verify(world, seed=2, questions_max=questions)
    assert report.answers > questions / 2
    # The naive statements cannot move single days beside some filters, on one node either.
    assert [reason for reason in report.not_checked.values() if not reason.startswith("an earlier period")] == []


@pytest.mark.slow
def test_a_node_that_is_left_out_is_found(world: QueryNode, monkeypatch: pytest.MonkeyPatch) -> None:
    cells = CellMerger.cells

    async def of_one_node(
        merger: CellMerger, split: Split, gathered: Sequence[ApplicationPart], query: CubeQuery, fetching: Fetching
    ) -> CellSet:
        first = [replace(part, tables=tuple(tables[:1] for tables in part.tables)) for part in gathered]
        return await cells(merger, split, first, query, fetching)

    monkeypatch.setattr(CellMerger, "cells", of_one_node)
    with pytest.raises(WrongAnswerError):
        verify(world, seed=2, questions_max=25)


@pytest.mark.slow
def test_a_number_of_a_query_cube_is_proved_with_the_rows_of_all_nodes(world: QueryNode) -> None:
    """A share reads the rows of all of them."""
    query = CubeQuery(measures=["part"], levels=["region"], define={"part": {"share": "units"}})
    proof = prove(waiting(world), query, {"region": "North"})
    assert proof.rows == 400
    assert proof.value == world.ask(query).table["North"]
