from dataclasses import replace

import pyarrow as pa
import pytest

from app_framework.sql_endpoint.errors import SqlError
from app_framework.sql_endpoint.tables import CubeColumn, CubeTable
from app_framework.sql_endpoint.typing.dialect import parse, sql_of
from app_framework.sql_endpoint.typing.expressions import StatementParameters
from app_framework.sql_endpoint.typing.sql_types import INT8

SALES = CubeTable("sales", (CubeColumn("city", "string"), CubeColumn("revenue", "decimal(15,2)")))


@pytest.mark.slow
def test_cubes_are_tables_with_typed_and_described_columns(ask):
    assert ask("SELECT obj_description('nyc'::regclass, 'pg_class')") == [("Flights from New York",)]
    assert ask("""SELECT attname, format_type(atttypid, atttypmod), col_description(attrelid, attnum)
                  FROM pg_catalog.pg_attribute WHERE attrelid = 'public.nyc'::regclass ORDER BY attnum""") == [
        ("origin", "text", None),
        ("month", "bigint", None),
        ("day", "date", None),
        ("flights", "bigint", "Number of flights"),
        ("avg_delay", "double precision", None),
        ("share", "numeric(15,2)", None),
    ]


def test_names_are_quoted_if_statements_need_it(ask):
    assert ask("SELECT quote_ident('day'), quote_ident('order'), quote_ident('user'), quote_ident('Day \"x\"')") == [
        ("day", '"order"', '"user"', '"Day ""x"""')
    ]


def test_numbers_become_texts_as_in_postgres(ask):
    assert ask("SELECT 100::float8::text, 0.5::float8::text, 1e20::float8::text, 7::text, true::text") == [
        ("100", "0.5", "1e+20", "7", "true")
    ]


def test_a_connection_sees_only_its_own_cubes(catalog, cursor, ask):
    other = catalog.cursor([], "bob", "app")
    tree = parse(
        other.connection,
        "SELECT current_user, (SELECT count(*) FROM information_schema.tables t WHERE table_schema = 'public')",
    )
    other.bind(tree)
    assert other.connection.execute(sql_of(other.connection, tree)).fetchall() == [("bob", 0)]
    assert ask("SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'") == [("nyc",)]
    other.close()


def test_settings_of_the_connection_decide_times(cursor, ask):
    cursor.use({"timezone": "Asia/Tokyo"})
    assert ask("SELECT TIMESTAMPTZ '2020-01-01 12:00+00'::text, current_setting('TimeZone')") == [
        ("2020-01-01 21:00:00+09", "Asia/Tokyo")
    ]
    with pytest.raises(SqlError, match="There is no time zone 'Mars'"):
        cursor.use({"timezone": "Mars"})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "state", "message"),
    [
        ("SELECT * FROM nyk", "42P01", "There is no table 'nyk'."),
        ("SELECT * FROM 'table.csv'", "42P01", "There is no table 'table.csv'."),
        ("SELECT * FROM read_csv('table.csv')", "42883", "There is no function 'read_csv'."),
        ("SELECT * FROM duckdb_settings()", "42883", "There is no function 'duckdb_settings'."),
        ("SELECT getvariable('user')", "42883", "There is no function 'getvariable'."),
        ("SELECT * FROM rows.relations", "42P01", "There is no table 'rows.relations'."),
        ("WITH a AS (SELECT * FROM b), b AS (SELECT 1) SELECT * FROM a", "42P01", "There is no table 'b'."),
        ("SELECT * FROM pg_class TABLESAMPLE SYSTEM (10)", "0A000", "Samples are not supported."),
        ("SELECT * FROM (DESCRIBE pg_class)", "0A000", "This kind of table is not supported."),
    ],
)
def test_nothing_else_can_be_read(ask, statement, state, message):
    with pytest.raises(SqlError) as refused:
        ask(statement)
    assert refused.value.state == state
    assert str(refused.value).startswith(message)


def test_a_name_of_with_hides_a_table_of_the_catalogue(ask):
    assert ask("WITH pg_class AS (SELECT oid FROM pg_class WHERE relname = 'nyc') SELECT count(*) FROM pg_class") == [
        (1,)
    ]


@pytest.mark.slow
def test_connections_share_the_rows_of_their_cubes(catalog, monkeypatch):
    """Clients connect again and again, with many different rights."""
    monkeypatch.setattr("app_framework.sql_endpoint.catalogue.catalog._MAX_UNUSED_SETS", 20)

    def owners(cursor):
        return cursor.connection.execute("SELECT count(DISTINCT owner) FROM rows.columns").fetchall()[0][0]

    first = catalog.cursor([SALES], "ana", "app")
    before = owners(first)
    for _ in range(3):
        catalog.cursor([SALES], "bob", "app").close()
    assert owners(first) == before
    for number in range(30):
        catalog.cursor([replace(SALES, name=f"sales_{number}")], "ana", "app").close()
    assert owners(first) <= 20
    tree = parse(first.connection, "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace")
    first.bind(tree)
    assert first.connection.execute(sql_of(first.connection, tree)).fetchall() == [("sales",)]
    first.close()


def test_parameters_have_the_types_of_the_values_beside_them(cursor):
    tree = parse(
        cursor.connection,
        """WITH found AS (SELECT oid, relname FROM pg_class WHERE relname LIKE $1 AND relkind = ANY($2))
           SELECT count(*), $3::date, $4, $10::oid[] FROM found JOIN pg_attribute a ON a.attrelid = found.oid
           WHERE found.oid = $5 AND a.attnum BETWEEN $6 AND 9 AND attlen IN (4, $7)
           GROUP BY attlen HAVING count(*) > $8 LIMIT $9""",
    )

    def types(*given):
        return [each.arrow() for each in cursor.typed(tree, {}, StatementParameters(given)).parameters]

    text, long = pa.string(), pa.int64()
    assert types() == [
        *(
            text,
            pa.list_(text),
            pa.date32(),
            text,
            pa.uint32(),
            pa.int32(),
            pa.int32(),
            long,
            long,
            pa.list_(pa.uint32()),
        )
    ]
    assert types(None, None, None, None, INT8)[4] == long
