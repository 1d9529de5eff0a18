"""Each timeout and limit of `sql-endpoint` acts when it is set in the configuration."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

import psycopg
import pytest

from app_framework.boot import ApplicationContext
from app_framework.sql_endpoint.protocol.server import SqlServer
from app_framework.testing import Client, ContextRunner
from app_framework.testing.virtual_time import until
from tests.sql_endpoint.starters import AUTO

pytestmark = pytest.mark.slow
MODEL = """
server: {port: 0}
sql-endpoint: {port: 0}
database: {tables: {sales: {columns: {city: text}}}}
schemas: {Shop: {base: sales, cubes: {sales: {dimensions: {Place: [city]}, measures: {n: {count: "*"}}}}}}
"""
SMALL = {"max-message-size": "4KB", "max-statement-size": "2KB", "max-statement-tokens": 50, "max-result-size": "10KB"}
STATEMENTS = {
    "max-statement-size": f"SELECT '{'x' * 2000}'",
    "max-statement-tokens": f"SELECT 1 IN ({'1,' * 30}1)",
    "max-result-size": "SELECT * FROM generate_series(1, 10000)",
}
SESSIONS = {
    "max-message-size": f"SELECT '{'x' * 4000}'",
    "max-statements": "PREPARE a AS SELECT 1; PREPARE b AS SELECT 1",
    "max-cursors": "DECLARE a CURSOR WITH HOLD FOR SELECT 1; DECLARE b CURSOR WITH HOLD FOR SELECT 1",
}


@contextmanager
def start(settings: dict[str, object]) -> Iterator[ApplicationContext]:
    with ContextRunner(AUTO).yaml(MODEL).properties({"sql-endpoint": settings}).run() as context:
        yield context


@pytest.fixture(scope="module")
def small() -> Iterator[ApplicationContext]:
    with start({**SMALL, "max-statements": 1, "max-cursors": 1}) as context:
        yield context


def connect(context: ApplicationContext) -> psycopg.Connection[tuple[object, ...]]:
    return psycopg.connect(f"{context.addresses['postgresql']}/cubes?user=ana", autocommit=True)


def open_socket(context: ApplicationContext) -> socket.socket:
    return socket.create_connection(("127.0.0.1", urlsplit(context.addresses["postgresql"]).port), timeout=20)


def frame(data: bytes) -> bytes:
    return struct.pack("!I", len(data) + 4) + data


@pytest.mark.parametrize("setting", [*STATEMENTS, *SESSIONS])
def test_a_connection_is_refused_what_is_beyond_a_limit(small: ApplicationContext, setting: str) -> None:
    with connect(small) as connection, pytest.raises(psycopg.Error, match=f"sql-endpoint.{setting}"):
        connection.execute((STATEMENTS | SESSIONS)[setting].encode())


@pytest.mark.parametrize("setting", STATEMENTS)
def test_http_has_the_same_limits(small: ApplicationContext, setting: str) -> None:
    with Client(small) as client:
        assert f"sql-endpoint.{setting}" in client.post("/sql", json={"sql": STATEMENTS[setting]}).text


def test_a_second_user_is_refused_and_a_statement_is_cancelled() -> None:
    with start({"max-connections": 1, "statement-timeout": "100ms"}) as context, connect(context) as connection:
        with pytest.raises(psycopg.OperationalError, match=r"sql-endpoint\.max-connections"):
            connect(context)
        with pytest.raises(psycopg.errors.QueryCanceled, match=r"0\.1 s \(sql-endpoint\.statement-timeout\)"):
            connection.execute("SELECT count(*) FROM generate_series(1, 9000000000000) g(i) WHERE i % 7 = 3")


def test_a_login_has_a_timeout() -> None:
    with start({"login-timeout": "50ms"}) as context, open_socket(context) as client:
        assert b"0.05 s (sql-endpoint.login-timeout)" in b"".join(iter(lambda: client.recv(65536), b""))


def test_a_client_that_receives_nothing_is_disconnected() -> None:
    with start({"patience": "100ms"}) as context, open_socket(context) as client:
        client.sendall(frame(struct.pack("!I", 3 << 16) + b"user\0ana\0database\0cubes\0\0"))
        context.call(until(lambda: context[SqlServer].connections == 1))
        client.sendall(b"Q" + frame(b"SELECT repeat('x', 1000) FROM generate_series(1, 30000)\0"))
        context.call(until(lambda: context[SqlServer].connections == 0))
