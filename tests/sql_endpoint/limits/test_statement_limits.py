"""No statement, parameter or defined expression of a reader stops the node, and what tools send is still answered."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import httpx
import psycopg
import pytest
from psycopg import errors

from app_framework.boot import ApplicationContext
from app_framework.olap.builder.query_measures import DefinedMeasures
from app_framework.sql_endpoint.translation import cube_statements
from app_framework.sql_endpoint.typing.dialect import parse
from app_framework.testing import ContextRunner
from tests.sql_endpoint.starters import AUTO

MODEL = """
server: {port: 0}
sql-endpoint: {port: 0, max-result-size: 8MB, max-buffered-size: 8MB}
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas: {Shop: {base: sales, cubes: {sales: {dimensions: {Place: [city], Time: [year]}, measures: {n: {count: "*"}}}}}}
"""
ROWS = "generate_series(1, 5000) g(i)"
SIMPLE_CASE = "CASE @ WHEN 1 THEN 2 WHEN 2 THEN 3 END"


def nested(form: str, times: int, core: str) -> str:
    for _ in range(times):
        core = form.replace("@", core)
    return core


def chained(first: str, step: str, times: int) -> str:
    """Return a statement of queries that each read the one before, which `step` calls @."""
    steps = "".join(f", q{number + 1} AS {step.replace('@', f'q{number}')}" for number in range(times))
    return f"WITH q0 AS ({first}){steps} SELECT count(*) FROM q{times}"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    folder = tmp_path_factory.mktemp("limits")
    (folder / "sales.csv").write_text("city,year\nGraz,2024\nA&B,2025\n")
    with ContextRunner(AUTO).directory(folder).yaml(MODEL).run() as context:
        yield context


@pytest.fixture(scope="module")
def connection(node: ApplicationContext) -> Iterator[psycopg.Connection[Any]]:
    with psycopg.connect(f"{node.addresses['postgresql']}/cubes?user=ana", autocommit=True) as connection:
        yield connection


@pytest.fixture(scope="module")
def http(node: ApplicationContext) -> Iterator[httpx.Client]:
    with httpx.Client(base_url=node.addresses["http"], timeout=60) as client:
        yield client


REFUSED = {
    "long text": (f"SELECT '{'x' * 1_000_000}'", "max-statement-size"),
    "long list": (f"SELECT 1 IN ({'1,' * 60_000}1)", "max-statement-tokens"),
    "array in a string": (f"SELECT 1 = ANY('{{{'1,' * 60_000}1}}')", "max-statement-tokens"),
    "deep": (f"SELECT {nested('(@, 1)', 600, '1')}", "500 levels"),
    "operand of CASE": (f"SELECT {nested(SIMPLE_CASE, 12, '1')}", "written out"),
    "order of ARRAY": (f"SELECT {nested('ARRAY(SELECT 1 ORDER BY @)', 14, '1')}", "written out"),
    "named window": (f"SELECT {'rank() OVER w,' * 300} 1 WINDOW w AS (ORDER BY {'1,' * 300} 1)", "written out"),
    "macro": (f"SELECT {nested('nullif(@, 1)', 15, '2')}", "written out"),
    "casts": (f"SELECT 1{'::float8::text' * 12}", "written out"),
    "merged queries": (chained("SELECT year AS y FROM sales", "(SELECT y + y AS y FROM @)", 20), "written out"),
    "inlined queries": (chained("SELECT 1", "NOT MATERIALIZED (SELECT 1 FROM @ a, @ b)", 14), "written out"),
    "columns": (chained("SELECT 1", "(SELECT * FROM @ a, @ b)", 11), "1,664 columns"),
    "grouping sets": (f"SELECT 1 FROM {ROWS} GROUP BY CUBE({'i,' * 6} i), CUBE({'i,' * 6} i)", "4,096 grouping sets"),
    "parameter number": ("SELECT $70000", "1 to 65,535"),
    "repeat": ("SELECT length(repeat('x', 20000000))", "repeat can have 20,000,000 bytes; the limit is 16,777,216"),
    "computed count": ("SELECT length(lpad('x', (SELECT 20000000)))", "the count of lpad is above"),
    "in a condition": ("SELECT count(*) FROM sales WHERE city = repeat('x', 20000000)", "repeat can have"),
    "in a group": ("SELECT lpad(city, 20000000, 'x') FROM sales GROUP BY 1", "lpad can have"),
    "of a group": ("SELECT repeat(lpad(city, 9000, 'x'), 3000) FROM sales GROUP BY lpad(city, 9000, 'x')", "can have"),
    "many rows": (f"SELECT max(repeat('x', 200000) || i) FROM {ROWS}", "131,072 bytes for each row"),
    "replace": ("SELECT length(replace(repeat('x', 5000), 'x', repeat('y', 5000)))", "replace can have"),
    "nested replace": (f"SELECT {nested('''replace(@, 'x', 'xxxxx')''', 11, 'chr(120)')}", "replace can have"),
    "doubling": (chained("SELECT 'xxxxxxxx' AS s", "(SELECT s || s AS s FROM @)", 22), "can have"),
    "whole rows": (chained("SELECT 'x' a, 'y' b", "(SELECT @::text a, @::text b FROM @)", 14), "can have"),
    "recursion": ("WITH RECURSIVE t(s) AS (SELECT 'x' UNION ALL SELECT s || s FROM t) TABLE t", "recursive query has"),
    "aggregate": (f"SELECT string_agg(repeat('x', 99), '') OVER () FROM {ROWS}", "string_agg has more than"),
    "series": ("SELECT generate_series(now(), now() + '1 year'::interval, '1 second')", "generate_series returns"),
    "result": ("SELECT * FROM generate_series(1, 2000000)", "max-result-size"),
    "subquery": ("SELECT count(*) FROM sales WHERE year IN (SELECT * FROM generate_series(1, 200000))", "100,000 rows"),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", REFUSED)
def test_a_statement_beyond_a_limit_is_refused_with_the_limit(
    name: str, connection: psycopg.Connection[Any], http: httpx.Client
) -> None:
    sql, limit = REFUSED[name]
    with pytest.raises(errors.ProgramLimitExceeded, match=limit):
        connection.execute(sql.encode())
    answer = http.post("/sql", json={"sql": sql})
    assert (answer.status_code, limit in answer.json()["detail"]) == (400, True)


ESCAPED = "replace(replace(replace(replace(replace(replace(city, '&', '&amp;'), '<', '&lt;'), '>', '&gt;'), '\"', '&quot;'), '''', '&apos;'), '#', '&num;')"  # noqa: E501


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        (f"SELECT count(*) FROM sales WHERE city IN ({', '.join(repr(f'Ö {n}') for n in range(2500))}, 'Graz')", 1),
        (f"SELECT count(*) FROM sales WHERE {nested('(@)', 300, 'year = 2024')}", 1),
        ("SELECT length(repeat('x', 5000000))", 5_000_000),
        (f"SELECT repeat('*', i::int) FROM {ROWS} WHERE i = 3", "***"),
        ("SELECT repeat('*', count(*)::int) FROM sales", "**"),
        (f"SELECT {ESCAPED} FROM (SELECT city FROM sales GROUP BY 1) s ORDER BY 1", "A&amp;B"),
        ("SELECT count(*) FROM (SELECT generate_series(date '2024-01-01', '2024-12-31', interval '1 day')) d", 366),
        ("SELECT length(string_agg(i::text, ',')) FROM generate_series(1, 100000) g(i)", 588_894),
        (
            "WITH RECURSIVE t(s) AS (SELECT 'a' UNION SELECT s || 'b' FROM t WHERE s < 'abb') SELECT max(s) FROM t",
            "abb",
        ),
    ],
    ids=lambda value: str(value)[:40],
)
def test_ordinary_statements_are_answered(sql: str, expected: object, connection: psycopg.Connection[Any]) -> None:
    assert connection.execute(sql.encode()).fetchall()[0] == (expected,)


@pytest.mark.slow
def test_an_error_after_the_first_rows_keeps_its_state(connection: psycopg.Connection[Any]) -> None:
    late = "SELECT CASE WHEN i < 900000 THEN 1 ELSE {} END FROM generate_series(1, 900000) g(i)"
    with pytest.raises(errors.DivisionByZero):
        connection.execute(late.format("1 / (i - 900000)"))
    with pytest.raises(errors.InvalidParameterValue):
        connection.execute(late.format("i::smallint"))


@pytest.mark.slow
def test_parameters_count_wherever_they_are_used(connection: psycopg.Connection[Any], http: httpx.Client) -> None:
    with pytest.raises(errors.ProgramLimitExceeded, match="The parameters have 1,000,001 bytes"):
        connection.execute("SELECT %s", ["x" * 1_000_001])
    for sql, value, limit in [
        (f"SELECT 1 WHERE {'1 = ANY($1) OR ' * 60} false", [1] * 1000, "max-statement-tokens"),
        (f"SELECT {'$1, ' * 20} 1", "x" * 100_000, "max-statement-size"),
        ("SELECT length(repeat('x', $1::int))", 20_000_000, "repeat can have"),
    ]:
        assert limit in http.post("/sql", json={"sql": sql, "parameters": [value]}).json()["detail"]


@pytest.mark.slow
def test_what_a_connection_keeps_is_limited(connection: psycopg.Connection[Any]) -> None:
    run = psycopg.ClientCursor(connection).execute
    with pytest.raises(errors.ProgramLimitExceeded, match="The command SET has"):
        run(f"SET my.value = '{'x' * 5000}'")
    prepare = f"PREPARE p%d AS SELECT 1 /* {'x' * 900_000} */"
    for number in range(8):
        run(prepare % number)
    with pytest.raises(errors.OutOfMemory, match="max-buffered-size"):
        run(prepare % 8)
    run("DEALLOCATE ALL")
    run(prepare % 8)
    run("DEALLOCATE ALL")


def test_others_are_answered_while_a_statement_is_parsed(http: httpx.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    began, may_end = threading.Event(), threading.Event()

    def slow_parse(connection: Any, sql: str) -> Any:
        if "slow" in sql:
            began.set()
            assert may_end.wait(30)
        return parse(connection, sql)

    monkeypatch.setattr(cube_statements, "parse", slow_parse)
    with ThreadPoolExecutor(1) as thread:
        slow = thread.submit(http.post, "/sql", json={"sql": "SELECT 'slow'"})
        assert began.wait(30)
        assert http.post("/sql", json={"sql": "SELECT 1"}).json()["rows"] == [[1]]
        may_end.set()
        assert slow.result().json()["rows"] == [["slow"]]


@pytest.mark.slow
def test_an_endless_statement_is_cancelled() -> None:
    settings = {"server.port": 0, "sql-endpoint.enabled": False, "sql-endpoint.statement-timeout": "300ms"}
    model = MODEL.replace("source: {csv: sales.csv}", "columns: {city: text, year: int}")
    with ContextRunner(AUTO).yaml(model).properties(settings).run() as context:
        endless = "SELECT i FROM generate_series(1, 9000000000000) g(i) WHERE i < 500000 OR i % 7 = 9"
        answer = httpx.post(f"{context.addresses['http']}/sql", json={"sql": endless}, timeout=60)
    assert "longer than 0.3 s (sql-endpoint.statement-timeout)" in answer.json()["detail"]


@pytest.mark.parametrize(
    ("define", "limit"),
    [
        ({"x": {"expression": nested(SIMPLE_CASE, 11, "year")}}, "written out"),
        ({"x": {"formula": nested("n / (@)", 13, "n")}}, "written out"),
        (
            {"y": {"formula": nested("nullif(@, 1)", 7, "n")}, "x": {"formula": nested("nullif(@, 1)", 7, "y")}},
            "written out",
        ),
        ({"x": {"expression": nested("split(@, '')::varchar", 6, "city")}}, "for each row"),
        ({"x": {"expression": f"'{'x' * 8000}'{' || city' * 30}"}}, "for each row"),
    ],
)
def test_expressions_of_queries_have_the_same_limits(define: dict[str, Any], limit: str, http: httpx.Client) -> None:
    asked = {"measures": ["x"]} if "formula" in define["x"] else {"measures": ["n"], "levels": ["x"]}
    answer = http.post("/cubes/sales/query", json={**asked, "define": define})
    assert (answer.status_code, limit in answer.text) == (400, True), answer.text


@pytest.mark.slow
@pytest.mark.parametrize(("last", "status"), [("n", 200), ("unknown", 400)])
def test_long_definitions_are_read_once_and_not_on_the_event_loop(
    last: str, status: int, http: httpx.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads, extended = [], DefinedMeasures._extended

    def recorded(*arguments: Any) -> Any:
        threads.append(threading.current_thread().name)
        return extended(*arguments)

    monkeypatch.setattr(DefinedMeasures, "_extended", recorded)
    query = {"measures": ["x"], "define": {"x": {"formula": f"n +{' ' * 3000}{last}"}}}
    assert http.post("/cubes/sales/query", json=query).status_code == status
    assert threads == ["long-definitions_0"]
