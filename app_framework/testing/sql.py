"""Tests of applications with relational databases.

@pytest.fixture(scope="session")
def runner():
    with postgres() as address:
        yield ContextRunner.of(app).properties({"sql.url": address, "scheduling.enabled": False})
"""

from __future__ import annotations

import os
import secrets
import shutil
import subprocess
import tempfile
import unittest
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

from app_framework.boot import ApplicationContext
from app_framework.boot.management.properties import SchedulingProperties
from app_framework.errors import FrameworkError

ADDRESS = "APP_TEST_SQL_URL"
"""The variable with the address of a running server, which tests use instead of starting one."""


class PostgresServer:
    """A PostgreSQL server for tests. Only this user can connect, over a socket in its folder.

    Args:
        folder: an empty folder.

    Raises:
        unittest.SkipTest: when PostgreSQL is not installed.
    """

    def __init__(self, folder: Path) -> None:
        installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/pg_ctl"), key=lambda path: int(path.parts[-3]))
        program = shutil.which("pg_ctl") or next(map(str, reversed(installed)), None)
        if program is None:
            raise unittest.SkipTest(f"needs PostgreSQL, or its address in {ADDRESS}: apt-get install postgresql")
        self._folder = folder
        self._program = Path(program).resolve()
        self._owner: dict[str, Any] = {}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root
            self._owner = {"user": "postgres", "group": "postgres", "extra_groups": []}
            shutil.chown(folder, "postgres", "postgres")
        self.address = f"postgresql://postgres@/postgres?host={quote(str(folder), safe='')}"
        create = self._program.with_name("initdb")
        self._run(create, "-D", "data", "-A", "trust", "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync")

    def start(self) -> None:
        """Start the server, and wait until it answers."""
        options = f"-c listen_addresses= -c unix_socket_directories='{self._folder}' -c fsync=off"
        self._run(self._program, "-D", "data", "-w", "-l", "log", "-o", options, "start")

    def stop(self) -> None:
        """Stop the server at once. It ends all connections."""
        self._run(self._program, "-D", "data", "-w", "-m", "immediate", "stop")

    def _run(self, *words: str | Path) -> None:
        done = subprocess.run(  # noqa: S603
            words,
            cwd=self._folder,
            check=False,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE if "start" not in words else subprocess.DEVNULL,  # the server would keep the pipe
            text=True,
            **self._owner,
        )
        if done.returncode:
            log = self._folder / "log"
            reason = done.stderr or (log.read_text(encoding="utf-8")[-2_000:] if log.exists() else "")
            raise FrameworkError(f"{Path(words[0]).name} has failed: {reason.strip()}")


@contextmanager
def postgres() -> Iterator[str]:
    """Yield the address of a PostgreSQL server: a new one on this machine, or that of `APP_TEST_SQL_URL`.

    Tests are skipped if PostgreSQL is not installed.
    """
    if address := os.environ.get(ADDRESS):
        yield address
        return
    with tempfile.TemporaryDirectory(prefix="pg-", ignore_cleanup_errors=True) as folder:
        server = PostgresServer(Path(folder))
        server.start()
        try:
            yield server.address
        finally:
            server.stop()


@contextmanager
def fresh_database(address: str) -> Iterator[str]:
    """Yield the address of a new, empty database on a PostgreSQL server. It is dropped at the end of the block."""
    from sqlalchemy import create_engine, text

    from app_framework.sql.database import read_address
    from app_framework.sql.postgresql_address import split_parameters

    url = read_address(address)
    name = f"test_{secrets.token_hex(8)}"
    plain, arguments = split_parameters(url)
    server = create_engine(plain, connect_args=arguments, isolation_level="AUTOCOMMIT")
    try:
        with server.connect() as connection:
            connection.execute(text(f"CREATE DATABASE {name}"))
        try:
            yield url.set(database=name).render_as_string(hide_password=False)
        finally:
            with server.connect() as connection:
                connection.execute(text(f"DROP DATABASE {name} WITH (FORCE)"))
    finally:
        server.dispose()


@contextmanager
def rolled_back(context: ApplicationContext, *, blocking: bool = False) -> Iterator[ApplicationContext]:
    """Let a running application write into one transaction of each database, and roll it back at the end of the block.

    Commits of the application become savepoints, so it behaves as usual, one request at a time.

    Args:
        context: the application.
        blocking: whether the application uses `Session`. Otherwise, it uses `AsyncSession`.

    Raises:
        FrameworkError: when the application runs scheduled tasks, which would write into the same transaction.
    """
    from app_framework.sql import SqlDatabase

    if context.scheduled_tasks() and context.environment.bind(SchedulingProperties).enabled:
        raise FrameworkError(
            "scheduled tasks would write into the transaction of the test. Set scheduling.enabled to false, and call "
            "their methods in the test"
        )
    databases = context.all(SqlDatabase)
    try:
        for each in databases:
            context.call(each.begin_test(blocking=blocking))
        yield context
    finally:
        for each in databases:
            context.call(each.end_test())
