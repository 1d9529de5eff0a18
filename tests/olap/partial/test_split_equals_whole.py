"""AA1: the same rows in one cube and split over several give the same answers (the merge itself, without messages)."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings, strategies as st

from app_framework.olap import CubeQuery
from tests.examples import examples
from tests.olap import test_cube_oracle as plain
from tests.olap.partial.splitting import split_cube
from tests.olap.planner import test_calculations_oracle as calculations


@st.composite
def splits(draw: st.DrawFn) -> tuple[dict[str, Any], list[int]]:
    """Generated tables, and the node of each fact."""
    strategies = {"facts": plain.FACTS, "shops": plain.SHOPS, "regions": plain.REGIONS, "cities": plain.CITIES}
    rows = {name: draw(strategy) for name, strategy in strategies.items()}
    nodes = st.integers(0, draw(st.sampled_from([1, 2, 4])))
    return rows, [draw(nodes) for _ in rows["facts"]]


@st.composite
def calculated(draw: st.DrawFn) -> dict[str, Any]:
    """Questions for calculated measures, which read cells without rows, too."""
    question = draw(calculations.questions())
    return {**question, "all-members": plain.completed(draw, question["levels"])}


QUESTIONS = st.lists(st.one_of(plain.questions(), calculated()), min_size=1, max_size=8)


@pytest.mark.slow
@settings(max_examples=examples(8, soak=2500))
@given(splits(), QUESTIONS)
def test_what_several_nodes_answer_is_what_one_would(
    split: tuple[dict[str, Any], list[int]], asked: list[dict[str, Any]]
) -> None:
    """AA1: every measure kind and calculation, with filters, totals, order, limit and nulls."""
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
