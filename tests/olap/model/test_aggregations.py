"""The aggregations of the measure language where it is easy to be wrong: ties, signs, one value, nothing, overflow."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from app_framework._internal.tabular.datatype import DataType
from app_framework.database import Database, Source, Table
from app_framework.olap import (
    AGGREGATIONS,
    Aggregation,
    Argument,
    Cube,
    CubeDefinition,
    CubeQuery,
    MeasureOverflowError,
)
from app_framework.testing import verify
from app_framework.testing.strategies import aggregating
from app_framework.verify.random_queries import QueryGenerator
from tests.olap.generated_cube import same
from tests.olap.partial.splitting import split_table

pytestmark = pytest.mark.slow


def answer(folder: Path, rows: str, columns: Mapping[str, str], **measures: Mapping[str, Any]) -> tuple[object, ...]:
    """Return the one row of a cube over a few rows of CSV."""
    file = folder / "t.csv"
    file.write_text(f"{','.join(columns)}\n{rows}", encoding="utf-8")
    source = Source.of(csv=file) if rows else None
    with Database.open(tables=[Table("t", source, columns=columns)]) as database:
        cube = Cube.of(CubeDefinition.of("c", base="t", dimensions={}, measures=measures), database)
        return cube.query_sync(CubeQuery(measures=list(measures))).rows[0]


XT = {"x": "integer", "t": "integer"}


def test_of_rows_with_the_same_time_first_takes_the_least_value_and_last_the_largest(tmp_path: Path) -> None:
    """Else the result would change from run to run."""
    rows = "5,1\n3,1\n9,2\n4,2\n,0\n7,\n"
    assert answer(tmp_path, rows, XT, a={"first": "x", "by": "t"}, b={"last": "x", "by": "t"}) == (3, 9)


def test_long_adds_what_is_above_zero_and_short_what_is_below(tmp_path: Path) -> None:
    """Nothing above zero makes 0, no value at all makes null."""
    both = {"a": {"long": "x"}, "b": {"short": "x"}}
    assert answer(tmp_path, "5,1\n-3,1\n,1\n2,2\n", XT, **both) == (7, -3)
    assert answer(tmp_path, "-3,1\n", XT, **both) == (0, -3)
    assert answer(tmp_path, ",1\n", XT, **both) == (None, None)


def test_a_single_value_is_there_only_while_all_are_equal(tmp_path: Path) -> None:
    one = {"a": {"single_value": "x"}}
    assert answer(tmp_path, "5,1\n,2\n5,3\n", XT, **one) == (5,)
    assert answer(tmp_path, "5,1\n6,2\n", XT, **one) == (None,)


def test_the_spread_of_fewer_than_two_values_is_null(tmp_path: Path) -> None:
    spread = {"a": {"variance": "x"}, "b": {"stddev": "x"}}
    assert answer(tmp_path, "5,1\n,1\n", XT, **spread) == (None, None)
    assert answer(tmp_path, "5,1\n7,1\n", XT, **spread) == (2.0, math.sqrt(2))


def test_the_spread_of_large_numbers_that_lie_close_together_is_right(tmp_path: Path) -> None:
    """Subtracting the square of the mean from the mean of the squares would give 0 here."""
    rows = "1000000000.25\n1000000000.5\n1000000000.75\n"
    assert answer(tmp_path, rows, {"x": "double"}, a={"variance": "x"}) == (0.0625,)


def test_a_quantile_lies_between_its_neighbours(tmp_path: Path) -> None:
    several = {f"q{q}": {"quantile": "x", "q": q} for q in (0, 0.25, 0.5, 1)}
    assert answer(tmp_path, "10,1\n20,1\n,1\n", XT, **several) == (10.0, 12.5, 15.0, 20.0)


def test_a_row_without_one_of_its_factors_counts_in_no_product(tmp_path: Path) -> None:
    assert answer(tmp_path, "2,3\n4,\n,5\n", XT, a={"sum_product": ["x", "t"]}, b={"square_sum": "x"}) == (6, 20)


def test_approximate_counts_of_a_few_are_exact(tmp_path: Path) -> None:
    rows = "".join(f"{n % 7},1\n" for n in range(50))
    assert answer(tmp_path, rows, XT, a={"approx_count_distinct": "x"}) == (7,)


@pytest.mark.parametrize("measure", [{"square_sum": "x"}, {"sum_product": ["x", "x"]}, {"long": "x"}])
def test_what_int64_cannot_hold_is_an_error_that_names_the_measure(tmp_path: Path, measure: Mapping[str, Any]) -> None:
    rows = f"{2**62}\n{2**62}\n"
    with pytest.raises(MeasureOverflowError, match="'much'"):
        answer(tmp_path, rows, {"x": "bigint"}, much=measure)


def test_without_rows_counts_are_0_and_everything_else_is_null(tmp_path: Path) -> None:
    """Every aggregation of the language."""
    columns = {"x": "integer"}
    measures = {name: aggregating(known, "x") for name, known in AGGREGATIONS.items()}
    for name, value in zip(measures, answer(tmp_path, "", columns, **measures), strict=True):
        assert value == (0 if "count" in name else None), name


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        ("boolean", [False, True, True]),
        ("tinyint", [-128, 127, 127]),
        ("integer", [-(2**31), 2**31 - 1, 0]),
        ("decimal(4,2)", [Decimal("-99.99"), Decimal("99.99"), Decimal("99.99")]),
        ("float", [0.5, 2.0**20, -1.0]),
    ],
)
def test_every_aggregation_takes_the_ends_of_narrow_types(
    kind: str, values: list[object], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The result is the same from rows, from an aggregate, over nodes with one row each, and as naive SQL."""
    measures: dict[str, Mapping[str, object]] = {"most": {"max": "x"}}
    for name, known in AGGREGATIONS.items():
        multiplies = known.factors > 1 or known.power > 1
        if not (multiplies and kind == "boolean"):
            measures[name] = aggregating(known, "x")
        if not (multiplies or known.options):
            measures[f"{name} per shop"] = {"per": ["shop"], "aggregate": name, "of": "most"}
    definition = CubeDefinition.of("c", base="t", dimensions={"Shop": ["shop"]}, measures=measures)
    rows = [{"x": value, "shop": shop} for shop, value in enumerate([*values, None])]
    query = CubeQuery(measures=[*measures])
    monkeypatch.setattr(QueryGenerator, "draw_query", lambda _: {"measures": [*measures], "levels": []})
    with split_table(definition, {"x": kind, "shop": "integer"}, rows, range(len(rows))) as split:
        cube = split.whole
        (expected,) = cube.query_sync(query).rows
        assert same(split.query(query).rows[0], expected)
        report = verify(cube, questions_max=3)
        assert (report.answers, report.not_checked) == (3, {})
        cube.aggregates.build(cube.aggregates.shape(["shop"])).result()
        stored = [name for name in measures if _is_stored(AGGREGATIONS.get(name, AGGREGATIONS["max"]), kind)]
        query = CubeQuery(measures=stored)
        assert "Scan aggregate" in str(asyncio.run(cube.explain(query))["plan"])
        assert same(cube.query_sync(query).rows[0], [expected[[*measures].index(name)] for name in stored])


@pytest.mark.parametrize("kind", ["ubigint", "hugeint", "uhugeint"])
def test_sums_of_wide_integers_keep_digits_that_a_double_lacks(kind: str) -> None:
    """From rows, over nodes, and from an aggregate. `af verify` has no objection."""
    measures: dict[str, Mapping[str, object]] = {
        "sum": {"sum": "x"},
        "long": {"long": "x"},
        "products": {"sum_product": ["x", "one"]},
        "most": {"max": "x"},
        "per shop": {"per": ["shop"], "aggregate": "sum", "of": "most"},
        "arrays": {"sum": "xs"},
        "elements": {"array_sum": "arrays"},
    }
    definition = CubeDefinition.of("c", base="t", dimensions={"Shop": ["shop"]}, measures=measures)
    rows = [{"x": value, "xs": [value], "one": 1, "shop": shop} for shop, value in enumerate([2**53 + 1, 2])]
    query, expected = CubeQuery(measures=[*measures.keys() - {"most", "arrays"}]), (2**53 + 3,) * 5
    columns = {"x": kind, "xs": f"{kind}[]", "one": kind, "shop": "integer"}
    with split_table(definition, columns, rows, range(2)) as split:
        cube = split.whole
        assert cube.query_sync(query).rows[0] == split.query(query).rows[0] == expected
        verify(cube, questions_max=10)
        cube.aggregates.build(cube.aggregates.shape(["shop"])).result()
        assert cube.query_sync(CubeQuery(measures=["sum", "long", "products"])).rows[0] == expected[:3]


def _is_stored(known: Aggregation, kind: str) -> bool:
    arguments = [Argument("x", DataType.parse(kind))] * (1 + len(known.columns))
    state = known.state(arguments, [0.5] * len(known.fractions)) if known.state else None
    return state is not None and state.stored


def test_a_discrete_quantile_is_the_first_value_that_reaches_the_fraction(tmp_path: Path) -> None:
    """The position is exact: as doubles, 7 % of 100 values are more than 7."""
    rows = "".join(f"{2**62 + number},w{number:03}\n" for number in range(100, 0, -1)) + ",\n"
    fractions = {0: 1, 1e-05: 1, 0.07: 7, 0.071: 8, 1 / 3: 34, 0.5: 50, 0.55: 55, 1: 100}
    columns = {"x": "bigint", "word": "text"}
    for column, value in (("x", lambda place: 2**62 + place), ("word", "w{:03}".format)):
        measures = {f"q{place}": {"quantile_disc": column, "q": q} for place, q in enumerate(fractions)}
        assert answer(tmp_path, rows, columns, **measures) == tuple(map(value, fractions.values()))
    assert answer(tmp_path, "", columns, a={"quantile_disc": "x", "q": 0.5}) == (None,)
