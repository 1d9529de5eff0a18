"""A cube of which only a part is readable behaves like a cube whose database never had the rest."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, QueryError
from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.olap.execution.drillthrough import Drillthrough
from app_framework.security.cube_rules import ReadablePart
from tests.examples import examples, sample
from tests.olap.access.generated_rules import RULES, Row
from tests.olap.generated_cube import (
    CITIES,
    COLUMNS as JOINED_COLUMNS,
    CUBE,
    FACTS,
    FILTERS,
    LEVELS as JOINED_LEVELS,
    REFERENCES,
    REGIONS,
    SHOPS,
    database,
    oracle_cube,
    questions,
)
from tests.olap.oracle import filters_of
from tests.olap.planner.measure_pairs import (
    AGGREGATIONS,
    COLUMNS,
    DIMENSIONS,
    LEVELS,
    TARGETS,
    WORDS,
    draw,
    sales,
    same,
)
from tests.olap.shared_databases import SharedDatabases

pytestmark = pytest.mark.xdist_group("readable_part")  # so that one process opens the databases, once


@dataclass(frozen=True)
class Pair:
    """Cubes of which a part is readable, without and with aggregates, and one over a database with only this part."""

    readable: Sequence[Cube]
    truth: Cube


@pytest.fixture(scope="module")
def definition() -> CubeDefinition:
    known = {**{name: written for name, (written, _) in AGGREGATIONS.items()}}
    known |= {f"{word} of {of}": build(of)[0] for word, build in WORDS.items() for of in ("units", "users")}
    return CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=known, aggregates="none")


@pytest.fixture(scope="module")
def pairs(definition: CubeDefinition) -> Iterator[dict[str, Pair]]:
    tables = [Table(name, columns=columns) for name, columns in COLUMNS.items()]
    rows, found, databases = sales(1), dict[str, Pair](), [Database.open(tables=tables)]
    databases[0].commit([Insert("sales", rows), Insert("targets", TARGETS)])
    plain, aggregated = Cube.of(definition, databases[0]), Cube.of(definition, databases[0])
    aggregated.aggregates.build(aggregated.aggregates.shape(LEVELS)).result()
    for name, (where, passes) in RULES.items():
        databases.append(Database.open(tables=tables))
        databases[-1].commit([Insert("sales", [*filter(passes, rows)]), Insert("targets", TARGETS)])
        truth = Cube.of(definition, databases[-1])
        part = ReadablePart(tuple(where))
        found[name] = Pair([ReadableCube(whole, part) for whole in (plain, aggregated)], truth)
    yield found
    for opened in databases:
        opened.close()


@pytest.mark.slow
@pytest.mark.parametrize("step", sample(1, [2, 1]))
@pytest.mark.parametrize("rule", RULES)
def test_cells_are_those_of_the_readable_rows(pairs: dict[str, Pair], rule: str, step: int) -> None:
    """Every word of the measure language, with generated levels, filters and totals, without and with aggregates.

    With a step of 2, each word meets every second rule.
    """
    pair, chance = pairs[rule], random.Random(rule)
    for word in [*WORDS][[*RULES].index(rule) % step :: step]:
        question = draw(chance)
        query = CubeQuery(
            measures=["lines", f"{word} of units", f"{word} of users"],
            levels=question.levels,
            where=question.where,
            totals=question.totals,  # type: ignore[arg-type]
        )
        theirs = pair.truth.query_sync(query)
        for readable in pair.readable:
            mine = readable.query_sync(query)
            assert mine.grouping == theirs.grouping, query
            for one, other in zip(mine.rows, theirs.rows, strict=True):
                assert all(map(same, one, other)), (word, query, one, other)


@pytest.mark.slow
@pytest.mark.parametrize("aggregated", [False, True])
@pytest.mark.parametrize("rule", [{"city": "Wien"}, {"item": "tea"}, {"city": ["Wien", *"abcdefghijklmnopqrstuvwxyz"]}])
def test_a_filter_never_fails_for_the_rows_of_others(rule: dict[str, object], aggregated: bool) -> None:
    """Otherwise its errors would reveal their values, bit by bit."""
    tables = [
        Table("orders", columns={"shop": "int", "item": "text"}),
        Table("shops", columns={"id": "int", "city": "text"}, key=["id"]),
    ]
    dimensions = {"City": ["shops.city"], "Item": ["item"]}
    definition = CubeDefinition.of("orders", base="orders", dimensions=dimensions, measures={"n": {"count": "*"}})
    with Database.open(tables=tables, references=["orders.shop -> shops.id"]) as opened:
        orders = [{"shop": 2, "item": "gold"}, {"shop": 1, "item": "tea"}, {"shop": 3, "item": "gold"}]
        shops = [{"id": id_, "city": city} for id_, city in enumerate(["Wien", "Boston", "Atlanta"], 1)]
        opened.commit([Insert("orders", orders), Insert("shops", shops)])
        whole = Cube.of(definition, opened)
        if aggregated:
            whole.aggregates.build(whole.aggregates.shape(["city", "item"])).result()
        cube = ReadableCube(whole, ReadablePart((rule,)))
        for level, own in (("city", "Wien"), ("item", "tea")):
            define = {"x": {"expression": f"CAST(CASE WHEN {level} = '{own}' THEN '1' ELSE {level} END AS int)"}}
            assert cube.query_sync(CubeQuery(["n"], where={"x": 1}, define=define)).rows == [(1,)]
            assert cube.query_sync(CubeQuery(["n"], where={"x": {"not": [1]}}, define=define)).rows == [(0,)]


@pytest.mark.slow
@settings(max_examples=examples(16, soak=5000))
@given(
    FACTS, SHOPS, REGIONS, CITIES, st.lists(FILTERS.filter(bool), min_size=1, max_size=2),
    st.lists(questions(), min_size=1, max_size=4), st.sampled_from(JOINED_LEVELS),
)  # fmt: skip
def test_every_read_is_that_of_a_database_without_the_other_rows(
    facts: list[dict[str, Any]], shops: Any, regions: Any, cities: Any, where: Any, asked: Any, level: str
) -> None:
    """Cells, members and rows, with rules over referenced tables, paths, ranges and texts of every kind."""
    everything = {"facts": facts, "shops": shops, "regions": regions, "cities": cities}
    oracle, rule = oracle_cube(everything), filters_of({"any": where})
    kept = [fact for fact, row in zip(facts, oracle.facts, strict=True) if oracle.keeps(row, rule)]
    with database(everything) as all_rows, with_targets({**referenced(kept, everything), "facts": kept}) as some_rows:
        readable, truth = ReadableCube(Cube.of(CUBE, all_rows), ReadablePart(tuple(where))), Cube.of(CUBE, some_rows)
        for question in asked:
            query = CubeQuery.parse(question)
            mine, theirs = readable.query_sync(query), truth.query_sync(query)
            assert mine.grouping == theirs.grouping, (where, question)
            for one, other in zip(mine.rows, theirs.rows, strict=True):
                assert all(map(same, one, other)), (where, question, one, other)
            cell = Drillthrough(where=question.get("where", {}), any=question.get("any", ()))
            assert rows_of(readable, cell) == rows_of(truth, cell)
        assert asyncio.run(readable.members(level)) == asyncio.run(truth.members(level)), (where, level)


# A readable row reveals its origin only as an origin, so each reference to the cities gets a table of its own.
with_targets = SharedDatabases(
    {**JOINED_COLUMNS, "targets": JOINED_COLUMNS["cities"]},
    [*REFERENCES[:-1], "facts.to_city -> targets.code as target"],
).filled


def referenced(facts: Sequence[Row], everything: Mapping[str, Sequence[Row]]) -> dict[str, list[Row]]:
    """Return the rows of the other tables to which these rows lead."""
    shops = [row for row in everything["shops"] if row["id"] in {fact["shop"] for fact in facts}]
    return {
        "shops": shops,
        "regions": [row for row in everything["regions"] if row["id"] in {shop["region"] for shop in shops}],
        "cities": [row for row in everything["cities"] if row["code"] in {fact["from_city"] for fact in facts}],
        "targets": [row for row in everything["cities"] if row["code"] in {fact["to_city"] for fact in facts}],
    }


def rows_of(cube: Cube, drillthrough: Drillthrough) -> list[str]:
    """Return the rows with their columns by name, because two databases may have them in another order."""
    with cube.drillthrough_sync(drillthrough) as rows:
        names = [column.name for column in rows.columns]
        return sorted(repr(sorted(zip(names, map(repr, row), strict=True))) for row in rows)


def test_levels_and_definitions_over_hidden_names_are_unknown() -> None:
    """Levels from a hidden measure, or from a measure of each hidden member, and what a query defines over them."""
    dimensions: dict[str, object] = {
        "Customer": ["customer"],
        "Shop": ["shop"],
        "Frequency": {"levels": {"bought": {"per": ["customer"], "of": "lines"}}},
        "Band": {"levels": {"band": {"per": ["shop"], "of": "margin"}}},
    }
    measures = {"sold": {"sum": "n"}, "margin": {"sum": "m"}, "lines": {"count": "*"}}
    definition = CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=measures, aggregates="none")
    columns = {"customer": "VARCHAR", "shop": "VARCHAR", "n": "INTEGER", "m": "INTEGER"}
    with Database.open(tables=[Table("sales", columns=columns)]) as opened:
        readable = ReadableCube(Cube.of(definition, opened), ReadablePart(hide=frozenset({"Customer", "margin"})))
        defined: list[dict[str, object]] = [
            {"per": ["customer"], "of": "sold", "aggregate": "max"},
            {"filter": "sold", "where": {"customer": "Secret Ltd"}},
        ]
        wrong: list[dict[str, object]] = [{"measures": ["x"], "define": {"x": each}} for each in defined]
        wrong += [{"measures": ["sold"], "levels": [level]} for level in ("bought", "band")]
        for query in wrong:
            with pytest.raises(QueryError, match=r"has no level .* It has shop\."):
                readable.query_sync(CubeQuery.parse(query))


def test_a_condition_on_a_decimal_measure_works_under_a_rule() -> None:
    table = Table("orders", columns={"shop": "integer", "price": "decimal(9,2)"})
    measures = {"revenue": {"sum": "price"}}
    definition = CubeDefinition.of("orders", base="orders", dimensions={"Shop": ["shop"]}, measures=measures)
    with Database.open(tables=[table]) as opened:
        opened.commit([Insert("orders", [{"shop": 1, "price": 5}, {"shop": 2, "price": 7}])])
        cube = ReadableCube(Cube.of(definition, opened), ReadablePart(({"shop": 1},)))
        query = CubeQuery.parse({"measures": ["revenue"], "levels": ["shop"], "having": {"revenue": {"from": 1}}})
        assert cube.query_sync(query).rows == [(1, 5)]
