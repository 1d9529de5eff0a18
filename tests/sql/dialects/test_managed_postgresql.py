"""PostgreSQL as providers offer it: behind a pooler in transaction mode, with TLS, and with their addresses."""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import column, make_url, select, table, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession

from app_framework.messaging.server import free_port
from app_framework.sql import TransactionError, transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.errors import UnreachableDatabaseError
from app_framework.testing import ContextRunner
from tests.certificates import Certificates
from tests.tools import find_server

pytestmark = pytest.mark.slow

runner = ContextRunner(auto=[SqlAutoConfiguration])
drivers = pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])


@dataclass
class Pooler:
    port: int
    authority: Path

    def address(self, driver: str, parameters: str) -> str:
        return f"postgresql+{driver}://postgres@127.0.0.1:{self.port}/pooled?{parameters}"


@pytest.fixture(scope="module")
def pooler(postgres_address: str) -> Iterator[Pooler]:
    """PgBouncer that requires TLS, and gives each transaction another one of two connections."""
    program = find_server("pgbouncer")
    if program is None:
        pytest.skip("needs PgBouncer: apt-get install pgbouncer")
    url = make_url(postgres_address)
    host = url.host or url.query["host"]
    port = free_port()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        authority = Certificates.made(folder).authority
        (folder / "users").write_text(f'"postgres" "{url.password or ""}"\n')
        (folder / "pool.ini").write_text(
            f"[databases]\npooled = host={host} port={url.port or 5432} dbname={url.database}\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = trust\n"
            "auth_file = users\npool_mode = transaction\nserver_round_robin = 1\ndefault_pool_size = 2\n"
            "client_tls_sslmode = require\nclient_tls_cert_file = node.crt\nclient_tls_key_file = node.key\n"
        )
        owner: dict[str, Any] = {"user": "postgres"} if os.geteuid() == 0 else {}  # it refuses to run as root
        for each in (folder, *folder.iterdir()) if owner else ():
            shutil.chown(each, "postgres")
        with subprocess.Popen([program, "-q", "pool.ini"], cwd=folder, **owner) as process:
            try:
                while process.poll() is None and not _is_listening(port):
                    time.sleep(0.01)
                yield Pooler(port, authority)
            finally:
                process.kill()


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def ask(address: str, statement: str) -> object:
    with runner.properties({"sql.url": address}).run() as context:

        async def work() -> object:
            async with transaction():
                return await context[AsyncSession].scalar(text(statement))

        return context.call(work())


@drivers
def test_repeated_statements_pass_a_pooler(pooler: Pooler, driver: str) -> None:
    """Also with a cursor on the server, with a type that the driver has to look up, and without a transaction."""
    with runner.properties({"sql.url": pooler.address(driver, "sslmode=require&pgbouncer=true")}).run() as context:
        session = context[AsyncSession]

        async def repeat(number: int) -> None:
            for _ in range(8):
                async with transaction():
                    assert await session.scalar(text(f"SELECT {number} + :n"), {"n": 1}) == number + 1
                    assert await session.scalar(text(f"SELECT ARRAY['a']::{driver}_kind[]::text")) == "{a}"
                    await session.execute(text(f"SELECT ARRAY['a']::{driver}_kind[]"))
                    rows = await session.stream_scalars(select(column("n")).select_from(table(f"{driver}_rows")))
                    assert len([each async for each in rows]) == 200
                async with context[AsyncEngine].execution_options(isolation_level="AUTOCOMMIT").connect() as connection:
                    assert await connection.scalar(text(f"SELECT {number}")) == number

        async def work() -> None:
            async with transaction():
                await session.execute(text(f"CREATE TYPE {driver}_kind AS ENUM ('a')"))
                await session.execute(text(f"CREATE TABLE {driver}_rows AS SELECT generate_series(1, 200) AS n"))
            await asyncio.gather(*map(repeat, range(4)))

        context.call(work())


@drivers
@pytest.mark.parametrize(
    ("parameters", "connects"),
    [
        ("sslmode=verify-full&sslrootcert={authority}&connect_timeout=5&target_session_attrs=any", True),
        ("ssl=true&channel_binding=prefer&gssencmode=disable&supa=base-pooler.x", True),
        ("sslmode=disable", False),
        ("sslmode=verify-full&sslrootcert=system", False),
    ],
)
def test_both_drivers_read_the_parameters_of_tls(pooler: Pooler, driver: str, parameters: str, connects: bool) -> None:
    address = pooler.address(driver, parameters.format(authority=pooler.authority))
    if connects:
        assert ask(address, "SELECT 1") == 1
    else:
        with pytest.raises(UnreachableDatabaseError) as raised:
            ask(address, "SELECT 1")
        assert "SSL" in str(raised.value.orig)


def direct(address: str, driver: str, parameters: str) -> str:
    url = make_url(address).set(drivername=f"postgresql+{driver}").update_query_string(parameters)
    return url.render_as_string(hide_password=False)


@drivers
def test_both_drivers_send_settings_to_the_server(postgres_address: str, driver: str) -> None:
    address = direct(postgres_address, driver, "application_name=my%20shop&options=-c%20search_path%3Dshop")
    assert ask(address, "SELECT current_setting('application_name') || current_setting('search_path')") == "my shopshop"


@pytest.mark.parametrize(
    ("driver", "parameters"), [("psycopg", "prepare_threshold=0"), ("asyncpg", "prepared_statement_cache_size=100")]
)
def test_the_address_can_turn_prepared_statements_on(postgres_address: str, driver: str, parameters: str) -> None:
    count = "SELECT count(*) > 0 FROM pg_prepared_statements"
    assert [ask(direct(postgres_address, driver, each), count) for each in ("", parameters)] == [False, True]


@drivers
def test_no_driver_commits_an_aborted_transaction(postgres_address: str, driver: str) -> None:
    """Even if SQLAlchemy has not seen the error. A block whose statement has failed is undone alone."""
    with runner.properties({"sql.url": direct(postgres_address, driver, "")}).run() as context:
        session = context[AsyncSession]

        async def fail_in_driver() -> None:
            async with context[AsyncEngine].begin() as connection:
                await connection.execute(text("SELECT 1"))
                raw: Any = (await connection.get_raw_connection()).driver_connection
                with suppress(Exception):
                    await raw.execute("SELECT 1 / 0")

        async def catch_in_block() -> None:
            async with transaction():
                with suppress(DBAPIError):
                    await session.execute(text("SELECT 1 / 0"))
                with pytest.raises(DBAPIError, match="in a savepoint"):
                    await session.execute(text("SELECT 1"))

        async def work() -> None:
            with pytest.raises(TransactionError, match="has aborted it"):
                await fail_in_driver()
            async with transaction():
                for _ in range(2):  # without a savepoint, and with one
                    with pytest.raises(TransactionError, match="has aborted it"):
                        await catch_in_block()
                    assert await session.scalar(text("SELECT 1")) == 1

        context.call(work())


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("postgresql://db/shop?sslmod=require", "write `sslmode`, or remove it"),
        ("postgresql://db/shop?sslmode=required", "Write one of disable, allow"),
        ("postgresql://db/shop?prepare_threshold=never", "prepare_threshold=never. Write a whole number"),
        ("postgresql://db/shop?schema=public", "write options=-csearch_path"),
        ("postgresql://db/shop?ssl=true&sslmode=disable", "has both"),
        ("postgresql+asyncpg://db/shop?channel_binding=require", "asyncpg does not support. Remove the parameter, or"),
        ("postgresql+asyncpg://db/shop?sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
    ],
)
def test_a_parameter_that_would_have_no_effect_is_refused(address: str, expected: str) -> None:
    failure = runner.properties({"sql.url": address}).fails()
    assert expected in " ".join(f"{failure.description} {failure.action}".split())
