"""The same rows in one cube and split over several give the same results (the merge itself, without messages)."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings

from app_framework.olap import CubeQuery
from tests.examples import examples
from tests.olap import generated_cube as plain
from tests.olap.partial.generated_splits import QUESTIONS, splits
from tests.olap.partial.splitting import split_cube
from tests.olap.planner import generated_calculations as calculations


@pytest.mark.slow
@settings(max_examples=examples(8, soak=2500))
@given(splits(), QUESTIONS)
def test_what_several_nodes_return_is_what_one_would(
    split: tuple[dict[str, Any], list[int]], asked: list[dict[str, Any]]
) -> None:
    """Every measure kind and calculation, with filters, totals, order, limit and nulls."""
    rows, nodes = split
    with split_cube(calculations.WITH_CALCULATIONS, rows, nodes) as cube:
        for question in asked:
            query = CubeQuery.parse(question)
            if cube.whole.check(query):
                continue
            whole, merged = cube.whole.query_sync(query), cube.query(query)
            assert merged.columns == whole.columns, question
            assert merged.grouping == whole.grouping, question
            assert len(merged) == len(whole), question
            assert all(map(plain.same, merged.rows, whole.rows)), (question, merged, whole)
