"""A query that is planned on the federated model, run by data cubes and merged has the result of a single cube.

Beside `tests/olap/partial` nothing here knows the tables: names, types, orders and formulas have travelled as outlines.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any

import pytest
from hypothesis import given, settings

from app_framework.distribution.errors import InvalidContributionError
from app_framework.distribution.model.federated_model import FederatedModel
from app_framework.distribution.model.model_publisher import Concealment, publish_model
from app_framework.distribution.model.published_model import PublishedModel
from app_framework.olap import AGGREGATIONS, Cube, CubeQuery
from app_framework.olap.model.cube_model import CubeModel
from app_framework.olap.partial.cell_merger import CellMerger
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.olap.partial.plan_splitter import ApplicationPart, split
from app_framework.olap.partial.query import PartialAnswer, PartialQuery
from app_framework.olap.planner.plan import plan_query
from tests.examples import examples
from tests.olap import generated_cube as plain
from tests.olap.model import own_aggregations as own
from tests.olap.partial.generated_splits import QUESTIONS, splits
from tests.olap.planner import generated_calculations as calculations


class Distributed:
    """One cube with all rows, and the same divided over several, whose outlines made a world."""

    def __init__(self, whole: Cube, parts: list[PartialExecutor], world: FederatedModel) -> None:
        self.whole = whole
        self._parts = parts
        self._world = world
        self._merger = CellMerger(world.model, world.database)

    async def query(self, query: CubeQuery) -> Any:
        model, problems = self._world.defined.model_for(query)
        asked = split(plan_query(model, query, problems))
        question = PartialQuery.parse(PartialQuery(asked.asked).to_bytes())
        answers = [PartialAnswer.read((await part.answer(question)).chunks()) for part in self._parts]
        tables = tuple(zip(*(answer.tables for answer in answers), strict=True))
        outline = self._world.applications["app"]
        part = ApplicationPart("app", frozenset(outline.levels), frozenset(outline.measure), tables)
        return await self._merger.cells(asked, [part], query)


@pytest.fixture(scope="module")
def models() -> Iterator[tuple[CubeModel, FederatedModel]]:
    """The model of all nodes, and that of the query cube, which knows it by its outline."""
    with plain.database({}) as database:
        model = Cube.of(calculations.WITH_CALCULATIONS, database).model
    outline = PublishedModel.parse(json.loads(json.dumps(publish_model(model).to_json())))
    with closing(FederatedModel.of(model.name, {"app": outline})) as world:
        yield model, world


@contextmanager
def distributed(
    models: tuple[CubeModel, FederatedModel], rows: dict[str, Any], nodes: list[int]
) -> Iterator[Distributed]:
    """Give each fact to the node whose number stands at its place; the other tables are everywhere."""
    model, world = models
    with ExitStack() as opened:
        databases = [opened.enter_context(plain.database(rows))]
        for node in sorted(set(nodes)) or [0]:
            own = [row for row, at in zip(rows["facts"], nodes, strict=True) if at == node]
            databases.append(opened.enter_context(plain.database({**rows, "facts": own})))
        parts = [PartialExecutor(model, each) for each in databases[1:]]
        yield Distributed(Cube(model, databases[0]), parts, world)


@pytest.mark.slow
@settings(max_examples=examples(4))
@given(splits(), QUESTIONS)
def test_what_a_query_cube_answers_is_what_one_cube_would(
    models: tuple[CubeModel, FederatedModel], divided: tuple[dict[str, Any], list[int]], asked: list[dict[str, Any]]
) -> None:
    """Every measure kind and calculation, with filters, totals, order, limit and nulls; equal columns and problems."""
    rows, nodes = divided
    with distributed(models, rows, nodes) as cubes:
        for question in asked:
            query = CubeQuery.parse(question)
            if cubes.whole.check(query):
                continue
            whole, merged = cubes.whole.query_sync(query), asyncio.run(cubes.query(query))
            assert merged.columns == whole.columns, question
            assert merged.grouping == whole.grouping, question
            assert len(merged) == len(whole), question
            assert all(map(plain.same, merged.rows, whole.rows)), (question, merged, whole)


def test_measures_with_an_aggregation_of_the_application_are_merged_if_the_query_cube_knows_it() -> None:
    """Without it, the query cube refuses the data cube instead of guessing."""
    known = AGGREGATIONS.plus(own.NORM)
    rows = [{"shop": n % 3, "item": "ab"[n % 2], "amount": n} for n in range(12)]
    with ExitStack() as opened:
        databases = [opened.enter_context(own.opened(share)) for share in (rows, rows[::2], rows[1::2])]
        whole, *cubes = map(own.cube_of, databases)
        concealed = Concealment(measures=["usual"])
        outlines = [json.loads(json.dumps(publish_model(cube.model, concealed).to_json())) for cube in cubes]
        assert outlines[0] == outlines[1]  # although the rows differ
        with pytest.raises(InvalidContributionError, match="has the kind 'norm', which only its own node can compute"):
            PublishedModel.parse(outlines[0])
        app = {"app": PublishedModel.parse(outlines[0], known)}
        world = opened.enter_context(closing(FederatedModel.of("sales", app, aggregations=known)))
        parts = [PartialExecutor(cube.model, each) for cube, each in zip(cubes, databases[1:], strict=True)]
        query = CubeQuery(measures=["size", "of_a"], levels=["shop"], totals="grand")
        assert asyncio.run(Distributed(whole, parts, world).query(query)) == whole.query_sync(query)
