"""An aggregate gives the results of the tables: the same rows in the same order, with the same types."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st

from app_framework.database import Condition, Database, Delete, Insert, ModelError, Table
from app_framework.olap import CellSet, Cube, CubeDefinition, CubeQuery
from app_framework.olap.model.definition import MeasureDefinition
from tests.examples import examples
from tests.olap.generated_cube import WORDS, close, maybe

COLUMNS = {
    "facts": {
        "city": "varchar", "word": "varchar", "flag": "boolean", "day": "date", "at": "timestamp",
        "seen": "timestamptz", "small": "smallint", "big": "bigint", "price": "decimal(12,2)", "rate": "decimal(5,1)",
        "weight": "double", "plan": "integer", "kind": "varchar",
    },
    "cities": {"code": "varchar", "country": "varchar"},
}  # fmt: skip
CUBE = CubeDefinition.of(
    "sales",
    base="facts",
    dimensions={
        "City": [{"country": "target.country"}, "city"],
        "Word": {"levels": {"word": {"column": "word", "order": ["b", "", "a"]}}},
        "Flag": ["flag"],
        "Day": {"levels": {"month": "month(day)", "day": {"column": "day", "order": {"descending": True}}}},
        "Time": {"hierarchies": {"At": ["at"], "Seen": ["seen"]}},
        "Size": {"levels": {"small": {"column": "small", "order": {"by": "nullif(abs(small) % 3, 0)"}}}},
        "Price": ["rate"],
        "Big": {"levels": {"tens": "big % 1000"}},
        "Weight": ["weight"],
        "Plan": {"levels": ["plan"], "slicing": True},
        "Kind": {"levels": ["kind"], "slicing": True, "default": "b"},
    },
    measures={
        "rows": {"count": "*"},
        "words": {"count": "word"},
        "big_sum": {"sum": "big"},
        "price_sum": {"sum": "price"},
        "weight_sum": {"sum": "weight"},
        "flags": {"sum": "flag"},
        "value": {"sum": "price * small"},
        "price_avg": {"avg": "price"},
        "big_avg": {"avg": "big"},
        "weight_avg": {"avg": "weight"},
        "big_min": {"min": "big"},
        "small_max": {"max": "small"},
        "price_max": {"max": "price"},
        "weight_min": {"min": "weight"},
        "flag_max": {"max": "flag"},
        "day_max": {"max": "day"},
        "at_min": {"min": "at"},
        "seen_max": {"max": "seen"},
        "turnover": {"sum_product": ["price", "small"]},
        "squares": {"square_sum": "small"},
        "long_price": {"long": "price"},
        "short_big": {"short": "big"},
        "one_small": {"single_value": "small"},
        "word_max": {"max": "word"},
        "shops": {"count_distinct": "city"},
        "running": {"cumulative": "rows", "level": "day"},
        "mean_price": {"formula": "price_sum / rows"},
        "twice": {"formula": "2 * mean_price"},
        "nine": {"formula": "9"},
        "half_words": {"formula": "rows - words"},
        "percent": {"formula": "100.0 * (rows - words) / words"},
        "margin": {"formula": "1.125 * price_sum - value"},
        "above": {"formula": "price_sum > 100.5 * rows and not big_min is null"},
        "either": {"formula": "coalesce(weight_sum, rows)"},
        "signed": {"formula": "case when half_words >= 2 then price_sum when flags = 1 then -1.5 else -rows end"},
        "wide": {"formula": "small_max * 1000"},
        "root": {"formula": "sqrt(rows)"},
        "dear": {"formula": "value * 1000000000000000"},
    },
)  # fmt: skip
MEASURES = [m.name for m in CUBE.measures if m.name not in ("running", "dear")]
EXACT = [name for name in MEASURES if not name.startswith(("weight", "either"))]
"""What can be sorted by; floating sums may differ in the last digit, and then in their order."""

LEVELS = ["country", "city", "word", "flag", "month", "day", "at", "seen", "small", "rate", "plan", "kind"]
DAYS = st.dates(date(2024, 1, 30), date(2024, 3, 2))
SMALL = st.integers(-4, 4)
LISTED = st.sampled_from(["b", "", "a"])
CODES = st.sampled_from(["p", "q", "r", "s"])
NOON = datetime(1969, 12, 31, 12, tzinfo=UTC).replace(tzinfo=None)
TIMES = st.integers(0, 24).map(lambda hours: NOON + timedelta(hours=hours))
WEIGHTS = st.one_of(st.sampled_from([0.0, -0.0, 0.0, -0.0, math.nan, math.inf, -math.inf]), st.floats(-1e6, 1e6))
ROWS = st.lists(
    st.fixed_dictionaries({
        "city": maybe(CODES), "word": maybe(WORDS), "flag": maybe(st.booleans()), "day": maybe(DAYS),
        "at": maybe(TIMES), "seen": maybe(TIMES.map(lambda time: time.replace(tzinfo=UTC))),
        "small": maybe(SMALL), "big": maybe(st.one_of(SMALL, st.integers(-(2**58), 2**58))),
        "price": maybe(st.decimals("-9999999999.99", "9999999999.99", places=2)),
        "rate": maybe(st.decimals("-9", "9", places=1)), "plan": st.sampled_from([1, 1, 1, 2, None]),
        "kind": st.sampled_from("bbba"), "weight": maybe(WEIGHTS),
    }),
    max_size=25,
)  # fmt: skip
CITIES = st.lists(st.fixed_dictionaries({"code": CODES, "country": maybe(WORDS)}), unique_by=lambda row: row["code"])
PATHS = st.one_of(st.tuples(maybe(WORDS)), st.tuples(maybe(WORDS), maybe(CODES))).map(list)
FILTERS: dict[str, st.SearchStrategy[Any]] = {
    "country": st.one_of(maybe(WORDS), st.fixed_dictionaries({"prefix": WORDS})),
    "city": st.one_of(
        st.lists(maybe(CODES), max_size=3), st.fixed_dictionaries({"not": st.lists(maybe(CODES), max_size=3)})
    ),
    "City": st.fixed_dictionaries({"path": st.lists(PATHS, max_size=3)}),
    "word": st.one_of(
        maybe(WORDS), st.fixed_dictionaries({"from": LISTED}), st.fixed_dictionaries({"from": LISTED, "to": LISTED}),
        st.fixed_dictionaries({"prefix": WORDS}),
    ),
    "flag": maybe(st.booleans()),
    "month": st.one_of(st.just(2), st.fixed_dictionaries({"to": st.sampled_from([2, 2.0, 99**99])})),
    "day": st.one_of(st.fixed_dictionaries({"from": DAYS.map(str)}), maybe(DAYS.map(str))),
    "at": st.fixed_dictionaries({"from": TIMES.map(str)}),
    "seen": st.fixed_dictionaries({"to": TIMES.map(lambda time: f"{time}+02:00")}),
    "small": st.one_of(st.lists(maybe(st.sampled_from([0, 1, 2**40])), max_size=2), st.just({"not": [None]})),
    "rate": st.sampled_from([0.5, "0.55", 3, {"from": -1}, {"from": "2.25"}, {"not": [0, None]}]),
    "plan": st.sampled_from([1, [1, 2], None]),
    "kind": st.sampled_from(["a", "b", "c"]),
}  # fmt: skip


@st.composite
def covered_questions(draw: st.DrawFn) -> tuple[list[str], list[dict[str, Any]]]:
    """Return the levels of an aggregate, and queries about them."""
    levels = [*draw(st.lists(st.sampled_from(LEVELS[:-2]), max_size=3, unique=True)), "plan", "kind"]
    about = [name for name in FILTERS if name in levels or (name == "City" and {"country", "city"} <= {*levels})]
    asked = []
    for _ in range(draw(st.integers(1, 6))):
        named = draw(st.lists(st.sampled_from(levels), max_size=3, unique=True))
        measures = draw(st.lists(st.sampled_from(MEASURES), min_size=1, max_size=5, unique=True))
        sortable = [*named, *(measure for measure in measures if measure in EXACT)] or ["-"]
        order = st.fixed_dictionaries({"by": st.sampled_from(sortable), "descending": st.booleans()})
        where = {name: draw(FILTERS[name]) for name in draw(st.lists(st.sampled_from(about), max_size=3))}
        if "plan" not in named and where.get("plan") == [1, 2]:  # they would be added up
            where["plan"] = 2
        asked.append({
            "measures": measures,
            "levels": named,
            "where": where,
            "totals": "none" if {"plan", "kind"} & {*named} else draw(st.sampled_from(["none", "grand", "all"])),
            "order": draw(st.lists(order, max_size=0 if sortable == ["-"] else 2)),
            "limit": draw(maybe(st.integers(0, 5))),
            "offset": draw(st.integers(0, 2)),
        })  # fmt: skip
    return levels, asked


@pytest.fixture(scope="module")
def database() -> Iterator[Database]:
    tables = [Table("facts", columns=COLUMNS["facts"]), Table("cities", columns=COLUMNS["cities"], key=["code"])]
    with Database.open(tables=tables, references=["facts.city -> cities.code as target"]) as opened:
        yield opened


@pytest.fixture(scope="module")
def cube(database: Database) -> Cube:
    return Cube.of(CUBE, database)


@pytest.mark.slow
@settings(max_examples=examples(25))
@given(ROWS, CITIES, covered_questions())
def test_an_aggregate_and_the_tables_agree(
    database: Database,
    cube: Cube,
    rows: list[dict[str, Any]],
    cities: list[dict[str, Any]],
    asked: tuple[list[str], list[dict[str, Any]]],
) -> None:
    """Nulls, orders of members, unicode, decimals, times, slicing; filters, paths, totals, orders, limits, formulas."""
    fill(database, rows, cities)
    levels, questions = asked
    kept = aggregated(cube, database, levels)
    for question in questions:
        query = CubeQuery.parse(question)
        mine, theirs = kept.query_sync(query), cube.query_sync(query)
        assert same(mine, theirs), (question, mine, theirs)
    assert "Scan aggregate" in str(asyncio.run(kept.explain(CubeQuery(measures=["rows"])))["plan"])
    kept.close()


def conditions(numbers: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
    compared = st.tuples(numbers, st.sampled_from(["=", "<>", "<", ">", "<=", ">="]), numbers).map(" ".join)
    one = st.one_of(compared, numbers.map(lambda part: f"{part} is null"), numbers.map(lambda p: f"{p} is not null"))
    return st.one_of(
        one,
        one.map(lambda condition: f"not ({condition})"),
        st.tuples(one, st.sampled_from([") and (", ") or ("]), one).map(lambda parts: f"({''.join(parts)})"),
    )


NAMES = ["rows", "words", "big_sum", "price_sum", "weight_sum", "flags", "value", "price_avg", "small_max", "big_min"]
LITERALS = ["0", "1", "-3", "1000000007", "0.5", "-100.25", "12345678901234567890"]
NUMBERS = st.recursive(
    st.sampled_from([*NAMES, *NAMES, *LITERALS]),
    lambda inner: st.one_of(
        st.tuples(inner, st.sampled_from("+-*/"), inner).map(lambda parts: f"({' '.join(parts)})"),
        inner.map(lambda part: f"(-{part})"),
        st.tuples(inner, inner).map(lambda parts: f"coalesce({parts[0]}, {parts[1]})"),
        st.tuples(inner, inner).map(lambda parts: f"nullif({parts[0]}, {parts[1]})"),
        st.tuples(conditions(inner), inner, inner).map(lambda p: f"case when {p[0]} then {p[1]} else {p[2]} end"),
    ),
    max_leaves=6,
)


@pytest.mark.slow
@settings(max_examples=examples(8))
@given(ROWS, st.lists(st.one_of(NUMBERS, conditions(NUMBERS)), min_size=1, max_size=6))
def test_formulas_over_an_aggregate_and_over_the_tables_agree(
    database: Database, rows: list[dict[str, Any]], formulas: list[str]
) -> None:
    """Types, nulls, divisions by zero, and conditions that nulls leave undecided."""
    fill(database, rows)
    for formula in formulas:
        measures = {**{m.name: m for m in CUBE.measures}, "f": MeasureDefinition("f", "formula", formula, ("f",))}
        definition = replace(CUBE, measures=tuple(measures.values()))
        try:
            cube = Cube.of(definition, database)
        except ModelError:
            continue  # the engine has no type for it
        kept = aggregated(cube, database, ["flag", "plan", "kind"])
        query = CubeQuery(measures=["f"], levels=["flag"], where={"kind": "a", "plan": 1}, totals="all")
        assert same(kept.query_sync(query), cube.query_sync(query)), formula
        kept.close()


def aggregated(cube: Cube, database: Database, levels: Sequence[str]) -> Cube:
    """Return the same cube, with an aggregate of some levels."""
    kept = Cube(cube.model, database)
    kept.aggregates.build(kept.aggregates.shape(levels)).result()
    return kept


def fill(database: Database, facts: Sequence[Mapping[str, Any]], cities: Sequence[Mapping[str, Any]] = ()) -> None:
    everything = Condition("true")
    database.commit([
        Delete("facts", everything), Delete("cities", everything), Insert("cities", cities), Insert("facts", facts),
    ])  # fmt: skip


def same(mine: CellSet, theirs: CellSet) -> bool:
    """Whether two results are one: floating numbers to nine digits, all else exactly, types included."""
    return (
        mine.columns == theirs.columns
        and mine.grouping == theirs.grouping
        and len(mine) == len(theirs)
        and all(equal(a, b) for x, y in zip(mine.rows, theirs.rows, strict=True) for a, b in zip(x, y, strict=True))
    )


def equal(a: object, b: object) -> bool:
    both = isinstance(a, float) and isinstance(b, float) and math.isnan(a) and math.isnan(b)
    return both or close(a, b)
