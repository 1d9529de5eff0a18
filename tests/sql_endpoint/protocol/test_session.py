"""Transactions, settings, cursors and prepared statements of a connection behave as in PostgreSQL."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import psycopg
import pytest
from psycopg import errors
from psycopg.pq import TransactionStatus

from app_framework.sql_endpoint.syntax.script import statements
from tests.sql_endpoint.duckdb_statements import AnyLogin, sql_server

Connection = psycopg.Connection[tuple[Any, ...]]


@pytest.fixture(scope="module")
def login() -> AnyLogin:
    return AnyLogin()


@pytest.fixture(scope="module")
def url(login: AnyLogin) -> Iterator[str]:
    with sql_server(login) as server:
        yield f"postgresql://ana@127.0.0.1:{server.port}/app"


@pytest.fixture
def connection(url: str) -> Iterator[Connection]:
    with psycopg.connect(url, autocommit=True) as connection:
        yield connection


def rows(connection: Connection, sql: str) -> list[Any]:
    """Run a simple query, and return the first column of its last result."""
    cursor = psycopg.ClientCursor(connection)
    cursor.execute(sql)
    while cursor.nextset():
        pass
    return [row[0] for row in cursor.fetchall()] if cursor.description else [cursor.statusmessage]


@pytest.mark.slow
def test_a_failed_transaction_refuses_statements_until_its_end(connection: Connection) -> None:
    status = connection.info
    assert rows(connection, "BEGIN") == ["BEGIN"]
    assert status.transaction_status == TransactionStatus.INTRANS
    with pytest.raises(errors.SyntaxError):
        rows(connection, "SELECT FROM WHERE")
    assert status.transaction_status == TransactionStatus.INERROR
    for refused in ("SELECT 1", "SHOW timezone", "SAVEPOINT a", "BEGIN"):
        with pytest.raises(errors.InFailedSqlTransaction):
            rows(connection, refused)
    assert rows(connection, "COMMIT") == ["ROLLBACK"]
    assert status.transaction_status == TransactionStatus.IDLE
    assert rows(connection, "SELECT 1") == [1]


def test_a_transaction_goes_on_at_a_savepoint(connection: Connection) -> None:
    """Settings return to their values at that time."""
    rows(connection, "BEGIN; SET application_name = 'one'; SAVEPOINT a; SET application_name = 'two'")
    with pytest.raises(errors.InvalidSavepointSpecification):
        rows(connection, "ROLLBACK TO b")
    rows(connection, "ROLLBACK TO SAVEPOINT a")
    assert rows(connection, "SHOW application_name") == ["one"]
    assert rows(connection, "RELEASE a; COMMIT; SHOW application_name") == ["one"]


def test_settings_end_with_their_transaction(connection: Connection) -> None:
    rows(connection, "SET statement_timeout = '5s'; BEGIN; SET statement_timeout = '6s'; ROLLBACK")
    assert rows(connection, "SHOW statement_timeout") == ["5s"]
    rows(connection, "BEGIN; SET LOCAL statement_timeout = 7")
    assert rows(connection, "SHOW statement_timeout") == ["7"]
    assert rows(connection, "COMMIT; SHOW statement_timeout") == ["5s"]
    assert rows(connection, "RESET statement_timeout; SHOW statement_timeout") == ["0"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "name", "value"),
    [
        ("SET TIME ZONE 'europe/vienna'", "TimeZone", "Europe/Vienna"),
        ("SET TIME ZONE -7", "TimeZone", "Etc/GMT+7"),
        ("SET timezone TO 'GMT-03:00'", "TimeZone", "Etc/GMT-3"),
        ("SET SESSION search_path = a, \"B\", 'c'", "search_path", "a, B, c"),
        ("SET NAMES 'utf-8'", "client_encoding", "UTF8"),
        ("SET DateStyle TO 'ISO, DMY'", "DateStyle", "ISO, MDY"),
        ("SET shop.user = E'it\\'s\\tme'", "shop.user", "it's\tme"),
        ("SET enable_seqscan TO off", "enable_seqscan", "off"),
        ("SET measures TO LENIENT", "measures", "lenient"),
        ("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY", "transaction_read_only", "on"),
    ],
)
def test_settings_are_read_as_in_postgresql(connection: Connection, command: str, name: str, value: str) -> None:
    assert rows(connection, f"{command}; SHOW {name}") == [value]
    assert rows(connection, "DISCARD ALL") == ["DISCARD ALL"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "state", "sentence"),
    [
        ("SET timezon = 'UTC'", "42704", "There is no setting 'timezon'.\nHINT:  Did you mean: timezone"),
        ("SET timezone = 'Europe/Wien'", "22023", "cannot be 'Europe/Wien'"),
        ("SET client_encoding = 'latin1'", "22023", "This server speaks UTF8"),
        ("SET DateStyle = 'German'", "22023", "style ISO"),
        ("SET statement_timeout = 'soon'", "22023", "a unit as in 5s"),
        ("SET server_version = '9'", "55P02", "cannot be changed"),
        ("SET ROLE admin", "42501", "keeps its user"),
        ("SHOW", "42601", "SHOW cannot be read"),
        ("BEGIN READ WRITE", "25006", "Cubes are only read here"),
        ("INSERT INTO t VALUES (1)", "25006", "INSERT is not possible"),
        ("WITH a AS (SELECT 1) DELETE FROM t", "25006", "DELETE is not possible"),
        ('CREATE LOCAL TEMPORARY TABLE "#Tableau_1" (COL INTEGER)', "25006", "CREATE is not possible"),
        ("COPY t FROM STDIN", "25006", "COPY … FROM is not possible"),
        ("COPY t TO 't.csv'", "0A000", "only TO STDOUT"),
        ("FETCH 1 FROM nothing", "34000", "no cursor 'nothing'"),
        ("DECLARE c CURSOR FOR SELECT 1", "25P01", "Send BEGIN first"),
        ("EXECUTE nothing", "26000", "no prepared statement 'nothing'"),
        ("SELECT $1", "42P02", "has no parameters"),
    ],
)
def test_an_error_has_its_sqlstate_and_a_hint(connection: Connection, command: str, state: str, sentence: str) -> None:
    with pytest.raises(psycopg.Error) as refused:
        rows(connection, command)
    assert refused.value.sqlstate == state
    assert sentence in str(refused.value)


def test_an_error_is_shown_at_its_place(connection: Connection) -> None:
    """In the text of the client, also behind other statements."""
    with pytest.raises(errors.SyntaxError) as refused:
        rows(connection, "SELECT 'é;'; FETCH")
    assert refused.value.diag.statement_position == "14"


@pytest.mark.slow
def test_cursors_move_in_all_directions(connection: Connection) -> None:
    rows(connection, "BEGIN; DECLARE c SCROLL CURSOR FOR SELECT * FROM range(1, 6)")
    moves = {
        "FETCH c": [1],
        "FETCH FORWARD 2 FROM c": [2, 3],
        "FETCH 0 IN c": [3],
        "FETCH PRIOR FROM c": [2],
        "FETCH ALL FROM c": [3, 4, 5],
        "FETCH NEXT FROM c": [],
        "FETCH BACKWARD 2 FROM c": [5, 4],
        "FETCH BACKWARD ALL FROM c": [3, 2, 1],
        "FETCH ABSOLUTE 2 FROM c": [2],
        "FETCH RELATIVE 2 FROM c": [4],
        "FETCH FIRST FROM c": [1],
        "FETCH LAST FROM c": [5],
        "FETCH ABSOLUTE -2 FROM c": [4],
        "FETCH -1 FROM c": [3],
        "MOVE FORWARD ALL IN c": ["MOVE 2"],
    }
    assert {move: rows(connection, move) for move in moves} == moves
    assert rows(connection, "CLOSE c; COMMIT") == ["COMMIT"]


def test_cursors_end_with_their_transaction_unless_they_are_held(connection: Connection) -> None:
    rows(connection, "BEGIN; DECLARE a CURSOR FOR SELECT 1; DECLARE b NO SCROLL CURSOR WITH HOLD FOR SELECT 2; COMMIT")
    assert rows(connection, "FETCH b") == [2]
    with pytest.raises(errors.ObjectNotInPrerequisiteState, match="only goes forward"):
        rows(connection, "FETCH PRIOR FROM b")
    with pytest.raises(errors.InvalidCursorName):
        rows(connection, "FETCH a")
    assert rows(connection, "CLOSE ALL") == ["CLOSE CURSOR ALL"]


def test_statements_are_prepared_in_sql(connection: Connection) -> None:
    rows(connection, "PREPARE day (date, numeric(5, 2)) AS SELECT $1::date, $2::numeric(5, 2)")
    assert str(rows(connection, "EXECUTE day ('2024-02-28', 1.5)")[0]) == "2024-02-28"
    with pytest.raises(errors.SyntaxError, match="2 parameters, and not 1"):
        rows(connection, "EXECUTE day ('2024-02-28')")
    with pytest.raises(errors.DuplicatePreparedStatement):
        rows(connection, "PREPARE day AS SELECT 1")
    assert rows(connection, "DEALLOCATE PREPARE day") == ["DEALLOCATE"]


def test_explain_shows_how_a_statement_is_answered(connection: Connection) -> None:
    assert rows(connection, "EXPLAIN (COSTS off) SELECT 1") == ["DuckDB", "  SELECT 1"]
    assert rows(connection, "EXPLAIN VERBOSE (SELECT 1)") == ["DuckDB", "  (SELECT 1)"]


def test_stronger_isolation_comes_with_a_warning(connection: Connection) -> None:
    """Each statement sees the newest data, which is less than the client wants."""
    warnings: list[str | None] = []
    connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    rows(connection, "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY; COMMIT; COMMIT")
    assert warnings == [
        "Each statement sees the newest data, as with READ COMMITTED.",
        "There is no transaction in progress.",
    ]


def test_after_an_error_the_rest_of_a_pipeline_is_skipped(connection: Connection) -> None:
    sent = []
    with pytest.raises(errors.ReadOnlySqlTransaction), connection.pipeline():
        sent += [connection.execute(sql) for sql in ("SELECT 1", "DROP TABLE t", "SELECT 2")]
    assert sent[0].fetchone() == (1,)
    with pytest.raises(psycopg.ProgrammingError):
        sent[2].fetchone()
    assert connection.execute("SELECT 3").fetchone() == (3,)


def test_a_client_brings_its_settings(url: str, login: AnyLogin) -> None:
    """The reader of statements gets them."""
    options = r"-c measures=lenient --statement-timeout=5s -csearch_path=a,\ b"
    with psycopg.connect(url, options=options, application_name="tool") as connection:
        assert connection.info.parameter_status("application_name") == "tool"
        connection.execute("SET timezone = 'Asia/Tokyo'").connection.execute("SELECT 1")
        assert connection.info.parameter_status("TimeZone") == "Asia/Tokyo"
        assert {
            "measures": "lenient",
            "statement_timeout": "5s",
            "search_path": "a, b",
            "session_authorization": "ana",
            "timezone": "Asia/Tokyo",
        }.items() <= login.readers[-1].settings.items()
    with pytest.raises(psycopg.OperationalError, match="There is no setting 'measure'"):
        psycopg.connect(url, options="-c measure=lenient")


def test_a_statement_ends_at_its_time_limit(connection: Connection) -> None:
    rows(connection, "SET statement_timeout = '50ms'")
    with pytest.raises(errors.QueryCanceled, match=r"longer than statement_timeout \(50ms\)"):
        rows(
            connection, "SELECT count(*) FROM range(100000000) a, range(100000000) b WHERE (a.range * b.range) % 7 = 3"
        )
    assert rows(connection, "SHOW statement_timeout") == ["50ms"]


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        ("SELECT 1; SELECT 2;", ["SELECT 1", "SELECT 2"]),
        ("SELECT ';' ; /* ; /* ; */ */ SELECT $x$;$x$ -- ;", ["SELECT ';'", "SELECT $x$;$x$"]),
        ("SELECT 'ü;', \"ö;\"; SELECT E'\\';é'", ["SELECT 'ü;', \"ö;\"", "SELECT E'\\';é'"]),
        (" ;; -- nothing", []),
    ],
)
def test_a_text_is_taken_apart_at_its_semicolons(text: str, parts: list[str]) -> None:
    assert [statement.sql for statement in statements(text)] == parts


def test_modes_of_a_transaction_need_no_commas(connection: Connection) -> None:
    rows(connection, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET TRANSACTION READ ONLY DEFERRABLE; COMMIT")
    rows(connection, "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL READ COMMITTED READ WRITE")
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        rows(connection, "START TRANSACTION ISOLATION LEVEL READ COMMITTED READ WRITE")
    for modes in ("READ ONLY,", "ISOLATION LEVEL REPEATABLE READ ONLY", "READ ONLY,, DEFERRABLE"):
        with pytest.raises(psycopg.errors.SyntaxError):
            rows(connection, f"BEGIN {modes}")
