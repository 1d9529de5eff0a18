from decimal import Decimal

import duckdb
import pytest
from hypothesis import given, settings, strategies as st

from app_framework.sql_endpoint.errors import SqlError
from app_framework.sql_endpoint.syntax.words import quoted_names, with_hidden_keywords
from app_framework.sql_endpoint.typing.dialect import parse, sql_of
from tests.examples import examples


def columns_of(cursor, statement):
    tree = parse(cursor.connection, statement)
    cursor.bind(tree)
    return cursor.columns(sql_of(cursor.connection, tree)).names


@pytest.fixture(scope="module")
def connection():
    with duckdb.connect(config={"integer_division": "true"}) as connection:
        yield connection


@pytest.mark.slow
@pytest.mark.parametrize(
    ("written", "value"),
    [
        ("7 / 2", 3),
        ("7 / 2.0", 3.5),
        ("'nyc' OPERATOR(pg_catalog.~) '^(nyc)$' COLLATE pg_catalog.default", True),
        ("'NYC' ~* 'y'", True),
        ("'nyc' !~ 'x'", True),
        (r"'a_b' LIKE 'a\_b'", True),
        (r"'axb' LIKE 'a\_b'", False),
        ("'b' = ANY(ARRAY['a', 'b'])", True),
        ("'b c' = ANY('{a,\"b c\"}')", True),
        ("3 <> ALL(ARRAY[1, 2])", True),
        ("3 = ANY('{1, NULL}')", None),
        ("3 = ANY('{}'::int[])", False),
        (r"""'{a, "b \"c\"", NULL}'::text[]""", ["a", 'b "c"', None]),
        ("'{1,2}'::int[]", [1, 2]),
        ("'{ a\xa0, b\\, c }'::text[]", ["a\xa0", "b, c"]),
        ("'{}'::text[]", []),
        ("'abc'::varchar(2)", "ab"),
        ("1.23456::numeric", Decimal("1.23456")),
        ("'1.5'::pg_catalog.float8", 1.5),
        ("date_part('second', TIMESTAMP '2020-01-01 10:00:01.5')", 1.5),
        ("EXTRACT(EPOCH FROM TIMESTAMP '1970-01-02')", 86400),
        ("to_char(TIMESTAMP '2020-03-01 15:04', 'YYYY-MM-DD\"T\"HH24:MI')", "2020-03-01T15:04"),
        ("to_char(DATE '2020-03-01', 'FMDD FMMonth')", "1 March"),
        ("to_char(DATE '2020-03-01', 'Month') || to_char(DATE '2020-03-01', 'Day')", "March    Sunday   "),
        ("to_date('01/03/2020', 'DD/MM/YYYY')::text", "2020-03-01"),
        ("to_timestamp('2013-01-01 00:00:00.000000', 'YYYY-MM-DD HH24:MI:SS.US') = TIMESTAMP '2013-01-01'", True),
        ("(DATE '2020-03-31' + INTERVAL '-1 month')::date::text", "2020-02-29"),
        ("(DATE '2020-02-01' + INTERVAL '1 month - 1 day')::date::text", "2020-02-29"),
        ("(DATE '2020-02-01' - INTERVAL '7' DAY)::date::text", "2020-01-25"),
        ("'2020-01-01 10:11:12.789'::timestamp(0)::text", "2020-01-01 10:11:13"),
        ("div(7, 2)", 3),
        ("position('c' IN 'abc')", 3),
        ("substring('abc' FROM 2)", "bc"),
        ("substring('abc', -1, 3)", "a"),
        ("char_length(btrim('  ab '))", 2),
        ("lpad('7', 3)", "  7"),
        ("'\ue061'", "\ue061"),
    ],
)
def test_postgres_expressions_have_the_values_that_postgres_gives(ask, written, value):
    assert ask(f"SELECT {written}") == [(value,)]


def test_columns_without_a_name_get_that_of_postgres(cursor):
    statement = """SELECT count(*), date_trunc('month', d), EXTRACT(year FROM d), 1, a || 'x', d::date, '1'::int, true,
        CASE WHEN a = 'x' THEN 1 END, coalesce(a, ''), trim(a), (SELECT max(x) FROM (SELECT 1 AS x) s), ARRAY[1],
        sum(1) OVER (), a ~ 'x', t.a FROM (SELECT 'a' AS a, DATE '2020-01-01' AS d) t GROUP BY a, d"""
    assert columns_of(cursor, statement) == [
        *("count", "date_trunc", "extract", "?column?", "?column?", "d", "int4", "?column?"),
        *("case", "coalesce", "btrim", "max", "array", "sum", "?column?", "a"),
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "state", "position", "reason"),
    [
        ("SELECT 'ä', x y z", "42601", 17, 'Syntax error at or near "z".'),
        ("INSERT INTO nyc VALUES (1)", "25006", 0, "Only statements that read rows are possible."),
        ("SELECT 1; SELECT 2", "42601", 0, "Send one statement at a time."),
        ("SELECT $name", "42601", 8, "Parameters are numbers, such as $1, not $name."),
        ("SELECT 'é', 1::geometry", "42704", 14, "There is no type 'geometry'."),
        ("SELECT to_char(1234.5, 'L999')", "0A000", 8, "The number format 'L999' is not supported."),
        ("SELECT soundex('a')", "42883", 8, "There is no function 'soundex'."),
        ("SELECT round(0.5::float8, 1)", "42883", 8, "There is no function round(float8, int4)."),
        ("SELECT date_trunc('eon', now())", "0A000", 8, "date_trunc does not support 'eon' for the type timestamptz."),
        ("SELECT 1 = '1.5'", "22P02", 8, "'1.5' is not a valid value of type int4."),
        ('SELECT a COLLATE "de_DE"', "0A000", 8, "The collation 'de_de' is not supported."),
    ],
)
def test_what_has_no_equal_in_duckdb_is_refused_with_its_place(ask, statement, state, position, reason):
    with pytest.raises(SqlError) as refused:
        ask(statement)
    assert (refused.value.state, refused.value.position, refused.value.reason) == (state, position, reason)


@pytest.mark.slow
@pytest.mark.parametrize("terms", [1_000, 100_000])
def test_a_statement_that_is_nested_too_deeply_is_refused(connection, terms):
    with pytest.raises(SqlError, match="nested too deeply") as refused:
        parse(connection, "SELECT " + " + ".join(["1"] * terms))
    assert refused.value.state == "54000"


def test_columns_can_have_the_names_of_keywords_that_only_duckdb_has(cursor, connection):
    """SQLAlchemy and Superset quote only what PostgreSQL reserves."""
    statement = """SELECT at, t.show, by AS pivot, at AT TIME ZONE 'UTC' AS utc, 'at' AS text
        FROM (SELECT TIMESTAMP '2020-01-01' AS "at", 1 AS show, 2 AS "by") t
        WHERE at >= '2020-01-01' AND by = 2 GROUP BY at, show, by ORDER BY at"""
    assert columns_of(cursor, statement) == ["at", "show", "pivot", "utc", "text"]
    with pytest.raises(SqlError) as refused:
        parse(connection, "SELECT at FROM t WHERE x y z")
    assert (refused.value.reason, refused.value.position) == ('Syntax error at or near "y".', 26)


names = st.text(st.sampled_from("aB \"'$/*-\\é"), min_size=1, max_size=6)
hidden = st.one_of(
    names.map(lambda text: "'" + text.replace("'", "''") + "'"),
    names.map(lambda text: "E'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"),
    names.map(lambda text: f"$a${text.replace('$', '')}$a$"),
    names.map(lambda text: "/* " + text.replace("*", "").replace("/", "") + " /* \" */ ' */ 1"),
    names.map(lambda text: f"-- {text}\n 1"),
)


@pytest.mark.slow
@settings(max_examples=examples(40))
@given(st.lists(st.one_of(names.map(lambda name: (name, "")), hidden.map(lambda text: ("", text))), min_size=1))
def test_names_in_quotes_are_found_among_strings_and_comments(connection, parts):
    """Names keep their case only in quotes, and what looks like quotes in strings and comments is none."""
    quoted = ['"' + name.replace('"', '""') + '"' if name else text for name, text in parts]
    statement = "SELECT " + ", ".join(f"{each} AS x" if each[0] != '"' else f"1 AS {each}" for each in quoted)
    assert quoted_names(statement) == {name for name, _ in parts if name}
    assert with_hidden_keywords(statement) == statement
    parse(connection, statement)
