"""The same query has the same result as a cube query, in SQL however a tool writes it, and through MCP."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterator, Mapping, Sequence
from datetime import date
from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.mcp.tools import CubeTools
from app_framework.olap import Catalog as CubeCatalog, Cube, CubeDefinition, CubeQuery, Manager, QueryError
from app_framework.sql_endpoint import SqlError
from app_framework.sql_endpoint.catalogue.catalog import SqlCatalog
from app_framework.sql_endpoint.translation.cube_statements import CubeStatements
from app_framework.web.access import AccessCheck
from tests.examples import sample
from tests.olap.planner.measure_pairs import (
    AGGREGATIONS,
    COLUMNS,
    DIMENSIONS,
    TARGETS,
    WORDS,
    Question,
    draw,
    sales,
    same,
)

MEASURES: dict[str, object] = {name: written for name, (written, _) in AGGREGATIONS.items()} | {
    f"{word} of {of}": build(of)[0] for word, build in WORDS.items() for of in ("units", "users")
}
REASONS = ("use a level of the cube instead", "needs levels that the query leaves out", "comes from a measure")
"""Why a measure cannot be grouped by an expression, in the words of the refusals."""

Row = tuple[object, ...]


class Ways:
    """One cube, asked in every way."""

    def __init__(self, database: Database) -> None:
        tables = [("sales", sales(1)), ("targets", TARGETS)]
        database.commit([Insert(name, rows) for name, rows in tables])
        definition = CubeDefinition.of(
            "sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates="none"
        )
        self.manager = Manager([CubeCatalog("all", [Cube.of(definition, database)])])
        access = AccessCheck(None, None)
        self._tools = CubeTools(self.manager, access)
        self._catalog = SqlCatalog()
        self._statements = CubeStatements(self.manager, access, catalog=self._catalog)
        self._loop = asyncio.new_event_loop()

    def query(self, question: Question, measures: Sequence[str]) -> list[Row]:
        """Return the rows of a cube query."""
        query = CubeQuery(measures=measures, levels=question.levels, where=question.where)
        return [tuple(row) for row in self.manager.query_sync("sales", query).rows]

    def sql(self, text: str, **settings: str) -> list[Row]:
        """Return the rows of a statement."""

        async def answered() -> list[Row]:
            table = await (await self._statements.read(text, settings=settings)).run()
            return [*zip(*(column.to_pylist() for column in table.columns), strict=True)]

        return self._loop.run_until_complete(answered())

    def refusal(self, text: str) -> str:
        """Return why a statement is refused, "" if it is not."""
        try:
            self.sql(text)
        except QueryError as error:
            return str(error)
        return ""

    def mcp(self, question: Question, measures: Sequence[str]) -> list[Row]:
        """Return the rows of a tool call."""
        arguments = {"cube": "sales", "measures": measures, "levels": question.levels, "where": question.where}
        found = self._loop.run_until_complete(self._tools.call("query_cube", {**arguments, "limit": 1000}))
        assert not found["truncated"]
        return [tuple(row) for row in found["rows"]]  # type: ignore[attr-defined]

    def close(self) -> None:
        self._statements.close()
        self._catalog.close()
        self._loop.close()


@pytest.fixture(scope="module")
def ways() -> Iterator[Ways]:
    with Database.open(tables=[Table(name, columns=columns) for name, columns in COLUMNS.items()]) as database:
        found = Ways(database)
        yield found
        found.close()


def plain(question: Question, measures: Sequence[str]) -> str:
    """As people write it."""
    columns = [*map(quoted, question.levels), *(f"MEASURE({quoted(each)})" for each in measures)]
    by = f" GROUP BY {', '.join(map(quoted, question.levels))}" if question.levels else ""
    return f"SELECT {', '.join(columns)} FROM sales{where(question)}{by}"


def nested(question: Question, measures: Sequence[str]) -> str:
    """As Power BI and Metabase nest it. They know only the aggregates of SQL."""
    inner = ", ".join(f'"sales".{quoted(each)}' for each in (*question.levels, *measures))
    columns = [*(f'"_".{quoted(each)}' for each in question.levels), *(f'sum("_".{quoted(each)})' for each in measures)]
    by = ", ".join(str(i + 1) for i in range(len(question.levels)))
    source = f'SELECT {inner} FROM "public"."sales" "sales"{where(question)}'
    return f'SELECT {", ".join(columns)} FROM ({source}) "_"{by and f" GROUP BY {by}"}'


def computed(question: Question, measures: Sequence[str]) -> str:
    """With an expression instead of each level and each filter."""
    levels = [f"CASE WHEN {quoted(each)} IS NOT NULL THEN {quoted(each)} END" for each in question.levels]
    columns = [*levels, *(f"MEASURE({quoted(each)})" for each in measures)]
    condition = where(question).removeprefix(" WHERE ")
    by = f" GROUP BY {', '.join(levels)}" if levels else ""
    filtered = f" WHERE coalesce({condition}, false)" if condition else ""
    return f"SELECT {', '.join(columns)} FROM sales{filtered}{by}"


def quoted(name: str) -> str:
    return f'"{name}"'


def where(question: Question) -> str:
    conditions = [condition(quoted(name), filter_) for name, filter_ in question.where.items()]
    return f" WHERE {' AND '.join(conditions)}" if conditions else ""


def condition(level: str, filter_: Any) -> str:
    def literal(value: object) -> str:
        return str(value) if isinstance(value, int) else f"'{value}'"

    if isinstance(filter_, Mapping):
        if "not" in filter_:
            return f"({level} NOT IN ({', '.join(map(literal, filter_['not']))}) OR {level} IS NULL)"
        signs = {"from": ">=", "to": "<="}
        return " AND ".join(f"{level} {signs[key]} date {literal(value)}" for key, value in filter_.items())
    if isinstance(filter_, list):
        return f"{level} IN ({', '.join(map(literal, filter_))})"
    return f"{level} = {literal(filter_)}"


@pytest.mark.slow
@pytest.mark.parametrize("count", sample(1, [8, 500]))
def test_every_way_has_the_same_result(ways: Ways, count: int) -> None:
    """For generated queries. Beside expressions, some measures are refused with the reason."""
    chance = random.Random(count)
    for _ in range(count):
        question, aggregated = draw(chance, totals=["none"]), chance.sample([*AGGREGATIONS], 2)
        calculated = chance.sample([name for name in MEASURES if name not in AGGREGATIONS], chance.choice([1, 2]))
        measures = [*aggregated, *calculated]
        truth = ways.query(question, measures)
        assert equal(ways.mcp(question, measures), truth), question
        for write in (plain, nested):
            text = write(question, measures)
            assert equal(ways.sql(text, measures="lenient"), truth), text
        text = computed(question, measures)
        if reason := ways.refusal(text):
            assert any(each in reason for each in REASONS), (text, reason)
            text = computed(question, aggregated)
            truth = ways.query(question, aggregated)  # the calculations may have added rows
        assert equal(ways.sql(text), truth), text


def equal(one: Sequence[Row], other: Sequence[Row]) -> bool:
    """Return whether two results have the same rows in any order. JSON has texts for dates."""

    def text(row: Row) -> str:
        return repr([str(value) if isinstance(value, date) else value for value in row if not isinstance(value, float)])

    if len(one) != len(other):
        return False
    pairs = zip(sorted(one, key=text), sorted(other, key=text), strict=True)
    return all(
        same(plain_value(a), plain_value(b)) for mine, theirs in pairs for a, b in zip(mine, theirs, strict=True)
    )


def plain_value(value: object) -> object:
    return str(value) if isinstance(value, date) else value


@pytest.mark.slow
def test_an_aggregate_that_is_not_the_measure_is_refused_with_the_hint(ways: Ways) -> None:
    """Nested or not, the sum of distinct counts is never returned."""
    for text in ("SELECT sum(users) FROM sales", "SELECT sum(x.users) FROM (SELECT users FROM sales) x"):
        with pytest.raises(SqlError, match=r"Write MEASURE\(users\), or connect with options=-c measures=lenient"):
            ways.sql(text)
        assert ways.sql(text, measures="lenient") == ways.sql("SELECT measure(users) FROM sales") == [(3,)]


def test_a_distinct_count_of_a_measure_is_the_measure(ways: Ways) -> None:
    """BI tools write it for people who choose a column and "distinct count"."""
    assert ways.sql("SELECT count(DISTINCT users) FROM sales") == [(3,)]
    nulls = 'max(CASE WHEN "rows"."users" IS NULL THEN 1 ELSE 0 END)'  # Power BI counts null as a value
    rows = '(SELECT "shop", "users" FROM "public"."sales" "$Table") "rows"'
    assert ways.sql(f'SELECT count(DISTINCT("rows"."users")) + {nulls} AS "a0" FROM {rows}') == [(3,)]
    for function in ("count(DISTINCT ", "count(", "avg(", "min(", "max("):  # none of them is the sum
        with pytest.raises(SqlError, match="would not be the measure 'units', which is computed by 'sum'"):
            ways.sql(f"SELECT {function}units) FROM sales", measures="lenient")
    for refused in ("count(DISTINCT units)", "sum(DISTINCT CASE WHEN year > 0 THEN units END)"):
        with pytest.raises(SqlError, match=r"\(DISTINCT units\) would not be the measure"):
            ways.sql(f"SELECT {refused} FROM sales")
