"""Real clients of PostgreSQL read from the SQL endpoint."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from datetime import date

import adbc_driver_postgresql.dbapi
import asyncpg
import pandas as pd
import polars as pl
import psycopg
import pytest
from psycopg.rows import scalar_row

from tests.sql_endpoint.duckdb_statements import AnyLogin, sql_server
from tests.sql_endpoint.protocol.psql import psql

ROWS = "SELECT range AS n, 'flight ' || range AS name, DATE '2024-01-01' + range::int AS day FROM range({})"


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with sql_server() as server:
        yield f"postgresql://ana@127.0.0.1:{server.port}/app"


def test_psql_shows_rows_and_errors(url: str) -> None:
    shown = psql(
        url, "SELECT 1 AS a, NULL AS b, TIMESTAMPTZ '2024-07-01 12:00:00+00' AS c; SHOW timezone", "DROP TABLE x"
    )
    assert [line.strip() for line in shown.splitlines() if line] == [
        "a | b |           c",
        "---+---+------------------------",
        "1 |   | 2024-07-01 14:00:00+02",
        "(1 row)",
        "TimeZone",
        "---------------",
        "Europe/Vienna",
        "(1 row)",
        "ERROR:  25006: Cubes are only read here: DROP is not possible.",
    ]


@pytest.mark.slow
def test_psql_reads_with_a_cursor_and_copies(url: str) -> None:
    """With FETCH_COUNT it declares a cursor."""
    assert psql(url, r"\set FETCH_COUNT 2", r"\pset format unaligned", ROWS.format(5)).count("flight") == 5
    text = "COPY (SELECT 1 AS a, 'x,\"y' AS b, NULL AS c) TO STDOUT"
    assert psql(url, text) == '1\tx,"y\t\\N\n'
    assert psql(url, f"{text} WITH (FORMAT csv, HEADER)") == 'a,b,c\n1,"x,""y",\n'
    assert psql(url, f"{text} CSV DELIMITER ';' NULL 'none'") == '1;"x,""y";none\n'


@pytest.mark.parametrize("binary", [False, True])
def test_psycopg_prepares_and_reads_in_parts(url: str, binary: bool) -> None:
    with psycopg.connect(url) as connection:
        for number in range(7):  # the sixth is prepared
            query = "SELECT %s::int8, %s::date, %s", (number, date(2024, 1, 1), "x")
            assert connection.execute(*query, binary=binary).fetchone() == (number, date(2024, 1, 1), "x")
        with connection.cursor("some", row_factory=scalar_row, scrollable=True, binary=binary) as cursor:
            cursor.execute("SELECT * FROM range(%s::int8)", [10])
            assert cursor.fetchmany(3) == [0, 1, 2]
            assert list(cursor) == [3, 4, 5, 6, 7, 8, 9]
            cursor.scroll(4, mode="absolute")
            assert cursor.fetchone() == 4
            cursor.scroll(-3)
            assert cursor.fetchone() == 2


def test_psycopg_copies_rows_in_binary_format(url: str) -> None:
    with psycopg.connect(url) as connection, connection.cursor() as cursor:
        for count in (0, 1, 3):
            with cursor.copy(f"COPY ({ROWS.format(count)}) TO STDOUT (FORMAT binary)") as copy:
                copy.set_types(["int8", "text", "date"])
                assert list(copy.rows()) == [(n, f"flight {n}", date(2024, 1, 1 + n)) for n in range(count)]


def test_asyncpg_reads_cancels_and_goes_on(url: str) -> None:
    """It asks for the types of parameters, and cancels over a connection of its own."""

    async def talk() -> None:
        connection = await asyncpg.connect(url)
        assert await connection.fetchval("SELECT $1::int8 + 1", 41) == 42
        async with connection.transaction():
            assert [row["n"] async for row in connection.cursor(ROWS.format(120))] == [*range(120)]
        endless = "SELECT count(*) FROM range(100000000) a, range(100000000) b WHERE (a.range * b.range) % 7 = 3"
        with pytest.raises(TimeoutError):
            await connection.fetch(endless, timeout=0.2)
        assert await connection.fetchrow(ROWS.format(9)) == (0, "flight 0", date(2024, 1, 1))
        await connection.close()

    asyncio.run(talk())


@pytest.mark.slow
def test_a_driver_prepares_a_statement_again_if_its_columns_have_changed() -> None:
    """Such as after a change of the model. Pools keep connections, and their prepared statements, for days."""

    async def talk(url: str) -> None:
        connection = await asyncpg.connect(url)
        (reader,) = login.readers
        for kind, value in (("INTEGER", 1), ("VARCHAR", "1")):
            reader.database.execute(f"CREATE OR REPLACE TABLE t AS SELECT 1::{kind} AS a")
            assert await connection.fetchval("SELECT a FROM t") == value
        await connection.close()

    login = AnyLogin()
    with sql_server(login) as server:
        asyncio.run(talk(f"postgresql://ana@127.0.0.1:{server.port}/app"))


@pytest.mark.slow
def test_polars_and_pandas_read_data_frames(url: str) -> None:
    """ADBC reads them with COPY in binary format."""
    expected = {"n": [0, 1], "name": ["flight 0", "flight 1"]}
    query = f"SELECT n, name FROM ({ROWS.format(2)})"
    assert pl.read_database_uri(query, url, engine="adbc").to_dict(as_series=False) == expected
    with adbc_driver_postgresql.dbapi.connect(url) as connection:
        assert pd.read_sql(query, connection).to_dict("list") == expected
