"""The databases on which the tests of transactions run."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from sqlalchemy import make_url

from app_framework.sql import database
from app_framework.testing import fresh_database, postgres
from app_framework.testing.application.sql import PostgresServer
from tests.sql.mariadb import create_database, run_mariadb

MARIADB = pytest.param("mariadb", marks=pytest.mark.slow)


@pytest.fixture(scope="session")
def server() -> Iterator[str]:
    """The address of a PostgreSQL server."""
    with postgres() as address:
        yield address


@pytest.fixture(scope="session")
def _stoppable_server() -> Iterator[PostgresServer]:
    with tempfile.TemporaryDirectory(prefix="pg-") as folder:  # the path of a socket has at most 107 characters
        server = PostgresServer(Path(folder))
        server.start()
        yield server
        server.stop()


@pytest.fixture
def own_server(_stoppable_server: PostgresServer) -> PostgresServer:
    """A second server without tables. A test may stop it, and starts it again."""
    with psycopg.connect(_stoppable_server.address) as connection:
        connection.execute("DROP SCHEMA public CASCADE")
        connection.execute("CREATE SCHEMA public")
    return _stoppable_server


@pytest.fixture(scope="module")
def postgres_address(server: str) -> Iterator[str]:
    """The address of an empty database of its own for each test module."""
    with fresh_database(server) as address:
        yield address


@pytest.fixture(scope="session")
def mariadb_server() -> Iterator[str]:
    """The address of a MariaDB server."""
    with run_mariadb() as address:
        yield address


@pytest.fixture(params=["postgresql", "sqlite", MARIADB], scope="module")
def address(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The address of an empty database, once on each system."""
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path_factory.mktemp('sqlite') / 'test.db'}"
    if request.param == "mariadb":
        return create_database(request.getfixturevalue("mariadb_server"))
    found: str = request.getfixturevalue("postgres_address")
    return found


@pytest.fixture(scope="module")
def session_address(address: str) -> Iterator[str]:
    """The same for an application with both kinds of session. On MariaDB, users choose one kind with their driver."""
    with pytest.MonkeyPatch.context() as patch:
        if address.startswith("mysql"):
            real = database.has_blocking_driver
            name = make_url(address).database
            patch.setattr(database, "has_blocking_driver", lambda url: url.database == name or real(url))
        yield address.replace("+pymysql", "+asyncmy")


@pytest.fixture
def sqlite_address(tmp_path: Path) -> str:
    return f"sqlite:///{tmp_path / 'test.db'}"
