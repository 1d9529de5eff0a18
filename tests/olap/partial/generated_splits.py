"""Generated queries, and ways to split the rows of the generated cube."""

from __future__ import annotations

from typing import Any

from hypothesis import strategies as st

from tests.olap import generated_cube as plain
from tests.olap.planner import generated_calculations as calculations


@st.composite
def splits(draw: st.DrawFn) -> tuple[dict[str, Any], list[int]]:
    """Generated tables, and the node of each fact."""
    strategies = {"facts": plain.FACTS, "shops": plain.SHOPS, "regions": plain.REGIONS, "cities": plain.CITIES}
    rows = {name: draw(strategy) for name, strategy in strategies.items()}
    nodes = st.integers(0, draw(st.sampled_from([1, 2, 4])))
    return rows, [draw(nodes) for _ in rows["facts"]]


@st.composite
def calculated(draw: st.DrawFn) -> dict[str, Any]:
    """Queries for calculated measures, which read cells without rows, too."""
    question = draw(calculations.questions())
    return {**question, "all-members": plain.completed(draw, question["levels"])}


QUESTIONS = st.lists(st.one_of(plain.questions(), calculated()), min_size=1, max_size=8)
