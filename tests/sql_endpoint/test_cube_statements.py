"""A statement over a cube has the rows that the same statement has over the rows of the cube."""

from __future__ import annotations

import asyncio
import datetime
import random
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import duckdb
import pyarrow as pa
import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.engine.engine_pool import EnginePool
from app_framework.olap import Catalog as CubeCatalog, Cube, CubeDefinition, Manager, TooLargeError
from app_framework.sql_endpoint import SqlError
from app_framework.sql_endpoint.catalogue.catalog import SqlCatalog
from app_framework.sql_endpoint.translation.cube_statements import CubeStatements
from app_framework.sql_endpoint.typing.dialect import parse, sql_of
from app_framework.sql_endpoint.typing.expressions import StatementParameters
from app_framework.sql_endpoint.typing.queries import type_statement
from app_framework.sql_endpoint.typing.sources import StoredTable
from app_framework.sql_endpoint.typing.sql_types import type_of_arrow
from app_framework.testing import DistributionTestHelper
from app_framework.web.access import AccessCheck
from tests.examples import sample

COLUMNS = {"origin": "varchar", "dest": "varchar", "day": "date", "delay": "bigint", "plane": "varchar"}
MEASURES = {
    "flights": ("count(*)", {"count": "*"}),
    "delays": ("sum(delay)", {"sum": "delay"}),
    "planes": ("count(DISTINCT plane)", {"count_distinct": "plane"}),
    "mean": ("avg(delay)", {"avg": "delay"}),
}
"""Each measure as SQL over the rows, and as the model has it."""

IN_MODEL: dict[str, object] = {name: model for name, (_, model) in MEASURES.items()}
DIMENSIONS: dict[str, object] = {
    "Route": ["origin", "dest"],
    "Time": {"levels": {"month": "month(day)", "day": "day"}},
}

STATEMENTS = Path(__file__).with_name("cube_statements.sql").read_text(encoding="utf-8").splitlines()
"""Statements over the cube. Those with `MEASURE` and the like are written over the rows by `over_rows`."""


class Tables:
    """The same rows as a cube and as a table."""

    def __init__(self, database: Database) -> None:
        draw = random.Random(7)
        rows = [
            {
                "origin": draw.choice(["JFK", "LGA", "EWR", None]), "dest": draw.choice(["LAX", "ORD", "ATL"]),
                "day": datetime.date(2013, draw.randint(1, 4), draw.randint(1, 28)), "delay": draw.randint(-5, 60),
                "plane": f"N{draw.randint(1, 12)}",
            }
            for _ in range(300)
        ]  # fmt: skip
        database.commit([Insert("flights", rows)])
        definition = CubeDefinition.of("nyc", base="flights", dimensions=DIMENSIONS, measures=IN_MODEL)
        self.database, self.rows = database, rows
        self.catalog = SqlCatalog()
        self.cube = Cube.of(definition, database)
        manager = Manager([CubeCatalog("all", [self.cube])])
        self.statements = CubeStatements(manager, AccessCheck(None, None), catalog=self.catalog)
        self._raw = duckdb.connect(config={"integer_division": True})
        self._raw.execute("SET default_null_order = 'nulls_last_on_asc_first_on_desc'")
        self._raw.register("flights", pa.Table.from_pylist(rows))
        self._raw.execute("SET TimeZone = 'UTC'")
        self._raw.execute("CREATE SCHEMA public")
        self._raw.execute("CREATE TABLE public.nyc AS SELECT *, month(day) AS month FROM flights")
        self._raw.execute("SET search_path = 'public,main'")

    def ask(self, statement: str, arguments: Sequence[object] = (), **settings: str) -> pa.Table:
        async def answered() -> pa.Table:
            return await (await self.statements.read(statement, settings=settings)).run(arguments)

        return asyncio.run(answered())

    def raw(self, statement: str) -> pa.Table:
        columns = self._raw.sql("FROM nyc LIMIT 0").to_arrow_table().schema
        table = StoredTable("nyc", [(each.name, type_of_arrow(each.type), None) for each in columns])
        tree = parse(self._raw, over_rows(statement))
        typed = type_statement(self._raw, tree, {"nyc": table}, (), StatementParameters())
        return self._raw.sql(sql_of(self._raw, typed.tree)).to_arrow_table()

    def close(self) -> None:
        self.statements.close()
        self.catalog.close()
        self._raw.close()


def over_rows(statement: str) -> str:
    """Write a statement over the rows: each measure is its aggregation."""
    plain = re.sub(r"SELECT dest, flights, mean, delays FROM nyc", "SELECT * FROM nyc", statement)
    plain = re.sub(r"SELECT origin AS o, flights FROM", "SELECT *, origin AS o FROM", plain)
    plain = re.sub(r"upper\(dest\) AS a, planes, month", "upper(dest) AS a, plane, month", plain)
    for name, (sql, _) in MEASURES.items():
        written = rf"(?i)\b(measure|agg|aggregate|sum|avg)\((cast\()?([\"\w]+\.)?\"?{name}\"?( as decimal\))?\)"
        plain = re.sub(written, lambda found, sql=sql: sql, plain)  # type: ignore[misc]
    return plain


@pytest.fixture(scope="module")
def tables() -> Iterator[Tables]:
    with Database.open(tables=[Table("flights", columns=COLUMNS)]) as database:
        found = Tables(database)
        yield found
        found.close()


@pytest.mark.slow
@pytest.mark.parametrize("statement", STATEMENTS)
def test_the_result_is_that_of_the_rows(tables: Tables, statement: str) -> None:
    mine, theirs = tables.ask(statement), tables.raw(statement)
    assert [name for name in mine.column_names if name not in FUNCTIONS] == [
        name for name in theirs.column_names if name not in FUNCTIONS
    ]
    is_sorted = " ORDER BY " in statement.rpartition(")")[2]
    assert rows_of(mine, is_sorted=is_sorted) == rows_of(theirs, is_sorted=is_sorted)


FUNCTIONS = ("sum", "count", "avg", *MEASURES)
"""Names of columns that depend on how a measure is written."""


def rows_of(table: pa.Table, *, is_sorted: bool) -> list[str]:
    """Return rows as texts, with ten digits of each number."""

    def text(value: Any) -> str:
        is_number = isinstance(value, int | float) or type(value).__name__ == "Decimal"
        return f"{float(value):.10g}" if is_number and not isinstance(value, bool) else str(value)

    rows = [
        str([text(value) for value in row])
        for row in zip(*(column.to_pylist() for column in table.columns), strict=True)
    ]
    return rows if is_sorted else sorted(rows)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "state", "reason"),
    [
        ("SELECT sum(planes) FROM nyc", "0A000", r"SUM\(planes\) would not be the measure.+Write MEASURE\(planes\)"),
        ("SELECT origin, planes FROM nyc GROUP BY origin", "42803", r"Write MEASURE\(planes\)"),
        ("SELECT origin, MEASURE(planes) FROM nyc", "42803", "neither aggregated nor in GROUP BY"),
        ("SELECT origin FROM nyc WHERE planes > 3", "0A000", "Use HAVING MEASURE"),
        ("SELECT orign FROM nyc", "42703", "has no column 'orign'. Did you mean: origin"),
        ("SELECT * FROM nycc", "42P01", "no table 'nycc'. Did you mean: nyc"),
        ("SELECT * FROM flights", "42P01", "no table 'flights'"),
        ("SELECT * FROM other.public.nyc", "0A000", "reads the database 'cubes', not 'other'"),
        ("SELECT MEASURE(planes) FROM nyd", "42P01", "no table 'nyd'. Did you mean: nyc"),
        ("SELECT a.origin, MEASURE(a.planes) FROM nyc a JOIN nyc b ON true GROUP BY 1", "0A000", "before it is joined"),
        (
            "SELECT MEASURE(flights) FROM nyc JOIN (SELECT dest AS d FROM nyc GROUP BY dest, month) x ON dest = d",
            *("0A000", "before it is joined"),  # each row is there once for each month
        ),
        ("SELECT corr(month, month), MEASURE(planes) FROM nyc", "0A000", "corr over the rows of a cube"),
        ("SELECT delays + 1 FROM nyc", "0A000", "'delays' is a measure"),
        ("SELECT origin FROM nyc ORDER BY delays LIMIT 3", "0A000", "which ORDER BY cannot read"),
        ("SELECT sum(delays) FROM (SELECT * FROM nyc LIMIT 9) x", "0A000", "has no values in the rows"),
        ("SELECT count(*) FROM (SELECT * FROM nyc LIMIT 9) x WHERE delays > 1", "0A000", "which WHERE cannot read"),
        ("SELECT sum(abs(delays)) FROM nyc", "0A000", "cannot compute with it row by row"),
        ("SELECT sum(delays / 2) FROM nyc", "0A000", "cannot compute with it row by row"),
        ("SELECT count(*) FROM nyc WHERE random() < 0.5", "0A000", "random cannot be computed"),
        ("SELECT read_text('/etc/hostname')", "42883", "no function 'read_text'"),
        ("SELECT MEASURE(origin) FROM nyc", "0A000", "needs a measure"),
        ("SELECT origin FROM nyc GROUP BY 3", "42601", "position 3"),
        ("SELECT 1 / 0 FROM nyc GROUP BY 1", "22", "zero"),
    ],
)
def test_what_would_be_wrong_is_refused_with_its_hint(tables: Tables, statement: str, state: str, reason: str) -> None:
    with pytest.raises(SqlError, match=reason) as refused:
        tables.ask(statement)
    assert refused.value.state.startswith(state)


def test_names_may_begin_with_the_database(tables: Tables) -> None:
    """Excel writes them so."""
    long = "SELECT cubes.public.nyc.origin, MEASURE(flights) FROM Cubes.public.nyc GROUP BY cubes.public.nyc.origin"
    short = "SELECT origin, MEASURE(flights) FROM nyc GROUP BY origin"
    assert tables.ask(long).sort_by("origin") == tables.ask(short).sort_by("origin")
    assert tables.ask("SELECT relname FROM cubes.pg_catalog.pg_class WHERE relname = 'nyc'").num_rows == 1


def test_rows_have_no_measures_but_sums_and_counts(tables: Tables) -> None:
    found = tables.ask("SELECT * FROM nyc LIMIT 3")
    assert found.column_names == ["origin", "dest", "month", "day", *MEASURES]
    assert found.num_rows == 3
    assert all(found.column(name).null_count == 3 for name in ("planes", "mean"))
    assert found.column("flights").to_pylist() == [1, 1, 1]
    assert found.column("dest").null_count == 0


def test_a_statement_is_read_without_running_it(tables: Tables) -> None:
    """A node reads statements between others, which would wait for a slow one."""
    statement = asyncio.run(tables.statements.read("SELECT 1 / (x - 1) AS y FROM generate_series(1, 2) x"))
    assert statement.columns.names == ["y"]
    with pytest.raises(SqlError, match="Division by zero"):
        asyncio.run(statement.run())


def test_parameters_have_the_types_of_what_they_are_compared_with(tables: Tables) -> None:
    text = (
        "SELECT count(*) FROM nyc WHERE month >= $1 AND origin IN ($2, 'LGA') AND day < $3 AND dest = ANY($4) LIMIT $5"
    )
    statement = asyncio.run(tables.statements.read(text))
    assert [str(kind).partition("<")[0] for kind in statement.parameters] == [
        "int64",
        "string",
        "date32[day]",
        "list",
        "int64",
    ]
    values = [2, "JFK", datetime.date(2013, 3, 9), ["LAX", "ORD"], 1]
    where = "month >= 2 AND origin IN ('JFK', 'LGA') AND day < '2013-03-09' AND dest <> 'ATL'"
    expected = tables.raw(f"SELECT count(*) FROM nyc WHERE {where}")
    assert asyncio.run(statement.run(values)).to_pylist() == expected.to_pylist()
    assert asyncio.run(statement.run([None, *values[1:]])).to_pylist() == [{"count": 0}]


def test_a_repeated_statement_follows_the_data(tables: Tables) -> None:
    """A small result is cached, but only while the rows are the same."""
    text = "SELECT MEASURE(flights), count(DISTINCT origin) FROM nyc"
    (before,) = tables.ask(text).to_pylist()
    assert tables.ask(text).to_pylist() == [before]
    added = {"origin": "SWF", "dest": "LAX", "day": datetime.date(2013, 5, 1), "delay": 1, "plane": "N1"}
    tables.database.commit([Insert("flights", [added])])
    assert tables.ask(text).to_pylist() == [{"flights": before["flights"] + 1, "count": before["count"] + 1}]


@pytest.mark.slow
def test_the_first_groups_do_not_need_the_others(tables: Tables) -> None:
    """The best of a million groups are found, although a result cannot hold them all."""
    cube = tables.cube
    text = "SELECT day, MEASURE(delays) FROM nyc GROUP BY day ORDER BY 2 DESC LIMIT 3"
    expected = tables.ask(text).to_pylist()
    cube.rows_max, before = 5, cube.rows_max
    try:
        assert tables.ask(f"{text} OFFSET 0").to_pylist() == expected
        with pytest.raises(TooLargeError):
            tables.ask("SELECT day, MEASURE(delays) FROM nyc GROUP BY day")
    finally:
        cube.rows_max = before


@pytest.fixture(scope="module")
def over_two_nodes(tables: Tables, _spare_engines: EnginePool) -> Iterator[Callable[[str], pa.Table]]:
    """The same rows in the data cubes of two nodes, below one query cube."""
    with DistributionTestHelper(engines=_spare_engines) as distribution:
        for node in ("JFK", "others"):
            rows = [row for row in tables.rows if (row["origin"] == "JFK") == (node == "JFK")]
            model: dict[str, Any] = {"dimensions": DIMENSIONS, "measures": IN_MODEL, "columns": {"flights": COLUMNS}}
            distribution.data_node(node, {"flights": rows}, derive=False, **model)
        world = distribution.query_node("nyc", {"app": ["origin"]})
        reader = CubeStatements(
            Manager([CubeCatalog("all", [world.cube])]), AccessCheck(None, None), catalog=tables.catalog
        )

        async def answered(statement: str) -> pa.Table:
            return await (await reader.read(statement)).run()

        yield lambda statement: world.wait(answered(statement))
        reader.close()


@pytest.mark.slow
@pytest.mark.parametrize("statement", sample(19, [*STATEMENTS[::3], *STATEMENTS[1::3], *STATEMENTS[2::3]]))
def test_a_query_cube_answers_like_one_node(
    tables: Tables, over_two_nodes: Callable[[str], pa.Table], statement: str
) -> None:
    assert rows_of(over_two_nodes(statement), is_sorted=False) == rows_of(tables.raw(statement), is_sorted=False)
