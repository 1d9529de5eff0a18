"""Every result of the engine equals that of an independent one, over generated rows and queries."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import date
from itertools import product
from typing import Any

import pytest
from hypothesis import example, given, settings, strategies as st

from app_framework.olap import Cube, CubeQuery, Rewrites
from tests.examples import examples
from tests.olap.generated_cube import (
    CITIES,
    COLUMNS,
    CUBE,
    DAY_RANGES,
    DAYS,
    FACTS,
    REGIONS,
    SHOPS,
    database,
    maybe,
    oracle_cube,
    questions,
    same,
)

pytestmark = pytest.mark.slow


@settings(max_examples=examples(30))
@given(FACTS, SHOPS, REGIONS, CITIES, st.lists(questions(), min_size=1, max_size=8))
def test_the_engine_and_the_oracle_agree(
    facts: list[dict[str, Any]],
    shops: list[dict[str, Any]],
    regions: list[dict[str, Any]],
    cities: list[dict[str, Any]],
    asked: list[dict[str, Any]],
) -> None:
    """Nulls, missing references, duplicates, unicode, decimals, huge integers and negative zero included."""
    compare({"facts": facts, "shops": shops, "regions": regions, "cities": cities}, asked)


ON_DAYS = st.fixed_dictionaries({"day": DAY_RANGES})
BEFORE_ALL = {"day": {"to": "2024-01-30"}}


@settings(max_examples=examples(10))
@example([date(2024, 2, 1)], ["day"], {"any": [{"day": {"from": "2024-02-03", "to": "2024-02-04"}}, BEFORE_ALL]})
@example([date(2024, 2, 1)], ["day"], {"any": [{"day": {"from": "2024-02-01", "to": "2024-02-04"}}, BEFORE_ALL]})
@example([date(2024, 2, 1)], ["day"], {"any": [{"day": {"from": "2024-02-03"}}, BEFORE_ALL]})
@given(
    st.lists(maybe(DAYS), max_size=3),
    st.sampled_from([["day"], ["month"], ["month", "day"], ["day", "month"]]),
    st.fixed_dictionaries({}, optional={"where": ON_DAYS, "any": st.lists(ON_DAYS, min_size=1, max_size=2)}),
)
def test_all_members_of_dates_have_no_gaps(days: list[date | None], levels: list[str], filters: dict[str, Any]) -> None:
    facts = [dict.fromkeys(COLUMNS["facts"]) | {"day": day} for day in days]
    question = {"measures": ["rows"], "levels": levels, "all-members": levels}
    compare({"facts": facts, "shops": [], "regions": [], "cities": []}, [{**question, **filters, "totals": "all"}])


def compare(rows: Mapping[str, Sequence[Mapping[str, Any]]], asked: Sequence[Mapping[str, Any]]) -> None:
    oracle = oracle_cube(rows)
    with database(rows) as opened:
        cubes = [Cube.of(CUBE, opened), Cube.of(CUBE, opened, rewrites=Rewrites({"member-codes": "always"}))]
        for question, cube in product(asked, cubes):
            answer = cube.query_sync(CubeQuery.parse(question))
            expected, grouping = oracle.answer(question)
            assert answer.grouping == grouping, question
            assert len(answer) == len(expected), question
            assert all(map(same, answer.rows, expected)), (question, answer.rows, expected)
