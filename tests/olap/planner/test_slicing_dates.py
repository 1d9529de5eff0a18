"""A slicing date hides no other day from a measure along time, whether or not the query shows it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from datetime import date
from typing import Any

import pytest

from app_framework.olap import CubeQuery, QueryError
from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import CubeTester, DistributionTestHelper, verify

DAYS = [date(2026, 1, 28), date(2026, 1, 31), date(2026, 2, 27), date(2026, 2, 28)]
ROWS = [
    *({"as_of": day, "desk": "rates", "value": 10**place} for place, day in enumerate(DAYS)),
    {"as_of": DAYS[0], "desk": "closed", "value": 5},
]
WORDS: dict[str, tuple[dict[str, object], dict[str, int | None]]] = {
    "so_far": ({"cumulative": "value"}, {"closed": 5, "rates": 1111}),
    "two_days": ({"cumulative": "value", "window": "P2D"}, {"rates": 1100}),
    "two_members": ({"cumulative": "value", "window": [-1, 0]}, {"rates": 1100}),
    "yesterday": ({"date_shift": "value", "by": "P1D"}, {"rates": 100}),
    "month_ago": ({"date_shift": "value", "by": "P1M"}, {"closed": 5, "rates": 1}),
    "day_before": ({"date_shift": "value", "by": {"as_of": 1}}, {"rates": 100}),
    "previous": ({"shift": "value", "offset": 2}, {"rates": 10}),
    "strictly": ({"shift": "value", "offset": 3, "strict": True}, {"closed": 5, "rates": 1}),
    "at_start": ({"opening": "value"}, {"rates": 100}),
    "held": ({"closing": "value", "per": ["desk"]}, {"closed": 5, "rates": 1000}),
}
"""The measures, each with its values on the last day."""
DEFAULTS = {
    "named": {"levels": ["as_of"], "default": "2026-02-28"},
    "first": {"levels": [{"as_of": {"column": "as_of", "order": {"descending": True}}}]},
}


def write_model(default: str, rows: list[dict[str, Any]] = ROWS) -> dict[str, Any]:
    measures = {name: {**word, "level": "as_of"} for name, (word, _) in WORDS.items()}
    return {
        "rows": {"positions": rows},
        "dimensions": {"AsOf": {**DEFAULTS[default], "slicing": True}, "Desk": ["desk"]},
        "measures": {"value": {"sum": "value"}, **measures},
        "derive": False,
    }


@pytest.fixture(scope="module", params=DEFAULTS)
def risk(request: pytest.FixtureRequest) -> Iterator[CubeTester]:
    with CubeTester.of(**write_model(request.param)) as tester:
        yield tester


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.promise if name == "so_far" else pytest.mark.slow) for name in WORDS]
)
def test_a_measure_is_the_same_whether_the_date_is_shown_filtered_or_the_default(risk: CubeTester, name: str) -> None:
    expected = WORDS[name][1]
    last = {"as_of": DAYS[-1]}
    assert dict(risk.query([name], ["desk"]).rows) == expected
    assert dict(risk.query([name], ["desk"], where=last).rows) == expected
    assert {desk: value for _, desk, value in risk.query([name], ["as_of", "desk"], where=last).rows} == expected


@pytest.mark.slow
def test_measures_beside_one_at_another_date_keep_their_values(risk: CubeTester) -> None:
    define = {
        "then": {"at": "so_far", "members": {"as_of": "2026-01-31"}},
        "plain": {"at": "value", "members": {"as_of": "2026-01-31"}},
        "of_hierarchy": {"shift": "value", "hierarchy": "AsOf"},
    }
    rows = risk.query([*define, "value", *WORDS], ["desk"], define=define, where={"desk": "rates"}).rows
    assert rows == [("rates", 11, 10, 100, 1000, *(values["rates"] for _, values in WORDS.values()))]


@pytest.mark.promise
def test_a_rule_still_hides_days(risk: CubeTester) -> None:
    with closing(ReadableCube(risk.cube, ReadablePart(({"as_of": {"from": "2026-02-01"}},)))) as ruled:
        assert ruled.query_sync(CubeQuery(["so_far", "month_ago"], ["desk"])).rows == [("rates", 1100, None)]


@pytest.mark.slow
@pytest.mark.parametrize("default", DEFAULTS)
def test_a_query_cube_reads_the_other_days_of_all_nodes(default: str) -> None:
    with DistributionTestHelper() as nodes:
        nodes.data_node("a", **write_model(default, ROWS[:4]))
        nodes.data_node("b", **write_model(default, [*ROWS[4:], {**ROWS[3], "desk": "swaps"}]))  # it has the last day
        rows = nodes.query_node("world", {"app": ["desk"]}).ask(CubeQuery([*WORDS], ["desk"])).cells.rows
    assert rows[:2] == [(desk, *(values.get(desk) for _, values in WORDS.values())) for desk in ("closed", "rates")]


@pytest.mark.slow
def test_verify_finds_no_difference(risk: CubeTester) -> None:
    assert verify(risk, seed=4, seconds=3600, questions_max=25).answers > 15


@pytest.mark.promise
@pytest.mark.parametrize(("level", "advice"), [("month", "Write `level: as_of`"), ("desk", "never added up")])
def test_slices_are_not_added_up_along_other_levels(level: str, advice: str) -> None:
    dimensions = {
        "AsOf": {"levels": ["as_of"], "slicing": True},
        "Time": {"date": "as_of", "levels": ["year", "month"]},
        "Desk": {"levels": ["desk"], "slicing": True},
    }
    with (
        CubeTester.of(
            **write_model("named") | {"dimensions": dimensions, "measures": {"value": {"sum": "value"}}}
        ) as tester,
        pytest.raises(QueryError, match=advice),
    ):
        tester.query(["m"], define={"m": {"cumulative": "value", "level": level}})
