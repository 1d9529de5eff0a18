"""Clients that are wrong, slow, too many or gone cost nobody else anything, and each limit is named in its refusal."""

from __future__ import annotations

import asyncio
import socket
import struct
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import psycopg
import pytest
from psycopg import errors

from app_framework._internal.system.event_loops import run_in_new_loop
from app_framework.security.tls import TlsFiles
from app_framework.sql_endpoint.protocol import client_stream
from app_framework.sql_endpoint.protocol.client_stream import StreamLimits
from app_framework.sql_endpoint.protocol.server import SqlServer
from app_framework.sql_endpoint.protocol.session import SessionLimits
from tests.certificates import Certificates
from tests.sql_endpoint.duckdb_statements import AnyLogin, sql_server

pytestmark = pytest.mark.slow

ENDLESS = "SELECT count(*) FROM range(100000000) a, range(100000000) b WHERE (a.range * b.range) % 7 = 3"
STARTUP = struct.pack("!I", 3 << 16) + b"user\0ana\0\0"


def url(server: SqlServer, **options: object) -> str:
    query = "&".join(f"{name}={value}" for name, value in options.items())
    return f"postgresql://ana@localhost:{server.port}/app?{query}"


def answer_to(server: SqlServer, data: bytes) -> bytes:
    """Send bytes, and return everything that comes until the server closes the connection."""
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        client.sendall(data)
        client.settimeout(20)
        return b"".join(iter(lambda: client.recv(65536), b""))


def until(holds: Callable[[], bool]) -> None:
    """Wait until a condition holds."""
    end = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < end, "it never happened"
        time.sleep(0.01)


def framed(data: bytes) -> bytes:
    return struct.pack("!I", len(data) + 4) + data


END = b"X" + framed(b"")


@pytest.fixture(scope="module")
def server() -> Iterator[SqlServer]:
    with sql_server(stream_limits=StreamLimits(message_bytes_max=100_000)) as server:
        yield server


@pytest.mark.parametrize(
    ("data", "sentence"),
    [
        (b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", b"does not follow the PostgreSQL protocol"),
        (bytes(100), b"does not follow the PostgreSQL protocol"),
        (framed(struct.pack("!I", 2 << 16)), b"speaks version 3.0"),
        (framed(STARTUP[:-3]), b"does not follow the PostgreSQL protocol"),
        (framed(struct.pack("!I", 3 << 16) + b"\0"), b"The name of the user is missing"),
        (framed(STARTUP) + b"Q" + struct.pack("!I", 2**31), b"more than 100000 (sql-endpoint.max-message-size)"),
        (framed(STARTUP) + b"?" + framed(b""), b"does not follow the PostgreSQL protocol"),
        (framed(STARTUP) + b"Q" + framed(b"SELECT 1") + END, b"does not follow the PostgreSQL protocol"),
        (framed(STARTUP) + b"P" + framed(b"\0\0\0\1") + END, b"does not follow the PostgreSQL protocol"),
    ],
)
def test_nonsense_is_refused_with_its_reason(server: SqlServer, data: bytes, sentence: bytes) -> None:
    assert sentence in answer_to(server, data)
    with psycopg.connect(url(server)) as connection:
        assert connection.execute("SELECT 1").fetchone() == (1,)


def test_clients_that_never_log_in_keep_nobody_out() -> None:
    """The oldest of them makes room."""
    with sql_server(connections_max=3) as server, ExitStack() as silent:
        for _ in range(9):
            silent.enter_context(socket.create_connection(("127.0.0.1", server.port)))
        with psycopg.connect(url(server)) as connection:
            assert connection.execute("SELECT 1").fetchone() == (1,)


def test_a_login_has_a_time_limit() -> None:
    with sql_server(login_timeout_s=0.05) as server:
        assert b"longer than 0.05 s (sql-endpoint.login-timeout)" in answer_to(server, b"\0\0")


def test_there_are_only_so_many_users() -> None:
    with sql_server(connections_max=1) as server:
        with psycopg.connect(url(server)), pytest.raises(psycopg.OperationalError) as refused:
            psycopg.connect(url(server))
        assert "1 connections (sql-endpoint.max-connections)" in str(refused.value)
        until(lambda: server.connections == 0)
        psycopg.connect(url(server)).close()


def test_a_connection_keeps_only_so_much() -> None:
    limits = SessionLimits(statements_max=2, cursors_max=2)
    with sql_server(limits=limits, buffered_bytes_max=100_000) as server, psycopg.connect(url(server)) as connection:
        connection.autocommit = True
        run = psycopg.ClientCursor(connection).execute
        run("PREPARE a AS SELECT 1; PREPARE b AS SELECT 1")
        with pytest.raises(errors.ProgramLimitExceeded, match=r"2 prepared statements \(sql-endpoint.max-statements\)"):
            run("PREPARE c AS SELECT 1")
        run("DECLARE a CURSOR WITH HOLD FOR SELECT * FROM range(9000); DECLARE b CURSOR WITH HOLD FOR SELECT 1")
        with pytest.raises(errors.ProgramLimitExceeded, match=r"2 cursors \(sql-endpoint.max-cursors\)"):
            run("DECLARE c CURSOR WITH HOLD FOR SELECT 1")
        with pytest.raises(errors.OutOfMemory, match=r"\(sql-endpoint.max-buffered-size\)"):
            run("SELECT * FROM range(9000)")
        run("CLOSE a")
        assert len(run("SELECT * FROM range(9000)").fetchall()) == 9000


def test_a_statement_ends_when_its_client_leaves() -> None:
    with sql_server() as server:
        with closing(socket.create_connection(("127.0.0.1", server.port))) as client:
            client.sendall(framed(STARTUP) + b"Q" + framed(ENDLESS.encode() + b"\0"))
            until(lambda: server.connections == 1)
        until(lambda: server.connections == 0)


def test_a_write_to_a_lost_connection_is_no_defect(loop_name: str) -> None:
    async def write_too_late() -> None:
        near, far = socket.socketpair()
        far.close()
        stream = client_stream.ClientStream(*await asyncio.open_connection(sock=near), StreamLimits())
        await stream.close()
        stream.send(b"a result")
        with pytest.raises(ConnectionError):
            await stream.flush()
        await stream.drop_rest()

    run_in_new_loop(write_too_late(), lambda: False, uses_uvloop=loop_name == "uvloop")


def test_a_client_that_receives_nothing_is_disconnected() -> None:
    """The rows of its result would stay in memory for ever."""
    limits = StreamLimits(send_timeout_s=0.2)
    with sql_server(stream_limits=limits) as server, socket.create_connection(("127.0.0.1", server.port)) as client:
        client.sendall(framed(STARTUP) + b"Q" + framed(b"SELECT * FROM range(3000000)\0"))
        until(lambda: server.connections == 1)
        until(lambda: server.connections == 0)


def test_a_stop_lets_statements_finish_and_ends_idle_connections() -> None:
    with ExitStack() as open_, ThreadPoolExecutor() as threads:
        with sql_server() as server:
            idle, busy = (open_.enter_context(closing(psycopg.connect(url(server)))) for _ in range(2))
            long = "SELECT count(*) FROM range(14000) a, range(14000) b WHERE a.range > b.range"
            answer = threads.submit(busy.execute, long)
            until(lambda: server.running == 1)
        assert answer.result().fetchone() == (97993000,)
        with pytest.raises(errors.AdminShutdown, match="The node is stopping"):
            idle.execute("SELECT 1")


def test_a_stop_interrupts_statements_that_take_too_long() -> None:
    with ExitStack() as open_, ThreadPoolExecutor() as threads:
        with sql_server(drain_s=0.1) as server:
            busy = open_.enter_context(closing(psycopg.connect(url(server))))
            answer = threads.submit(busy.execute, ENDLESS)
            until(lambda: server.running == 1)
        with pytest.raises(errors.AdminShutdown, match="The node is stopping"):
            answer.result()


def test_a_wrong_password_is_refused() -> None:
    with sql_server(AnyLogin(needs_password=True)) as server:
        with pytest.raises(psycopg.OperationalError, match="invalid username or password"):
            psycopg.connect(url(server, password="wrong"))
        psycopg.connect(url(server, password="open%20sesame")).close()


def test_passwords_of_other_machines_need_tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The test takes this machine for another one."""
    monkeypatch.setattr(client_stream, "is_loopback", lambda _: False)
    made = Certificates.made(tmp_path)
    tls = TlsFiles(tmp_path / "node.crt", tmp_path / "node.key")
    with sql_server(AnyLogin(needs_password=True), tls=tls) as server:
        with pytest.raises(psycopg.OperationalError, match="Connect with sslmode=require"):
            psycopg.connect(url(server, password="open%20sesame", sslmode="disable"))
        safe = url(server, password="open%20sesame", sslmode="verify-full", sslrootcert=made.authority)
        with psycopg.connect(safe) as connection:
            assert connection.pgconn.ssl_in_use
            assert len(connection.execute("SELECT * FROM range(100000)").fetchall()) == 100_000


def test_data_before_the_encryption_is_refused(tmp_path: Path) -> None:
    """Somebody on the way could have added a statement."""
    Certificates.made(tmp_path)
    with sql_server(tls=TlsFiles(tmp_path / "node.crt", tmp_path / "node.key")) as server:
        request = framed(struct.pack("!I", 80877103))
        assert b"Unencrypted data came after" in answer_to(server, request + framed(STARTUP))
