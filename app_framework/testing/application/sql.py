"""Tests of applications with relational databases.

@pytest.fixture(scope="session")
def runner():
    with postgres() as address:
        yield ContextRunner.of(app).properties({"sql.url": address, "scheduling.enabled": False})
"""

from __future__ import annotations

import asyncio
import os
import secrets
import shutil
import subprocess
import tempfile
import unittest
from collections.abc import Coroutine, Iterator
from contextlib import ContextDecorator, ExitStack, closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from app_framework._internal.system.files import find_user_id
from app_framework.boot import ApplicationContext
from app_framework.boot.management.properties import SchedulingProperties
from app_framework.errors import FrameworkError

if TYPE_CHECKING:
    from sqlalchemy import Engine

ADDRESS = "APP_TEST_SQL_URL"
"""The variable with the address of a running server, which tests use instead of starting one."""
_DEBIAN_FOLDER = Path("/usr/lib/postgresql")
_IS_REPLACEABLE = """
    SELECT (rolcreatedb OR rolsuper)
        AND NOT EXISTS (SELECT FROM pg_class WHERE oid >= 16384)
        AND NOT EXISTS (SELECT FROM pg_namespace WHERE oid >= 16384 AND nspname !~ '^(pg_|public$)')
        AND NOT EXISTS (SELECT FROM pg_proc WHERE oid >= 16384)
        AND NOT EXISTS (SELECT FROM pg_type WHERE oid >= 16384)
    FROM pg_roles WHERE rolname = current_user
"""
"""The ids of the objects that users and extensions create begin with 16384."""


class PostgresServer:
    """A PostgreSQL server for tests. Only this user can connect, over a socket in its folder.

    Args:
        folder: an empty folder.

    Raises:
        unittest.SkipTest: when PostgreSQL is not installed, and on Windows.
    """

    def __init__(self, folder: Path) -> None:
        if (user := find_user_id()) is None:
            raise unittest.SkipTest(f"needs a running PostgreSQL on Windows: set {ADDRESS} to its address")
        installed = sorted(_DEBIAN_FOLDER.glob("*/bin/pg_ctl"), key=lambda path: int(path.parts[-3]))
        program = shutil.which("pg_ctl") or next(map(str, reversed(installed)), None)
        if program is None:
            raise unittest.SkipTest(f"needs PostgreSQL, or its address in {ADDRESS}: apt-get install postgresql")
        self._folder = folder
        self._program = Path(program).resolve()
        self._owner: dict[str, Any] = {}
        if user == 0:  # PostgreSQL refuses to run as root
            self._owner = {"user": "postgres", "group": "postgres", "extra_groups": []}
            shutil.chown(folder, "postgres", "postgres")
        self.address = f"postgresql://postgres@/postgres?host={quote(str(folder), safe='')}"
        create = self._program.with_name("initdb")
        self._run(create, "-D", "data", "-A", "trust", "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync")

    def start(self) -> None:
        """Start the server, and wait until it responds."""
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
            encoding="utf-8",
            errors="replace",
            **self._owner,
        )
        if done.returncode:
            log = self._folder / "log"
            reason = done.stderr or (log.read_text(encoding="utf-8")[-2_000:] if log.exists() else "")
            raise FrameworkError(f"{Path(words[0]).name} has failed: {reason.strip()}")


@contextmanager
def postgres() -> Iterator[str]:
    """Yield the address of a PostgreSQL server: a new one on this machine, or that of `APP_TEST_SQL_URL`.

    If that variable names an empty database, the tests get a `fresh_database` beside it, so that no run finds the rows
    of another. Tests are skipped if PostgreSQL is not installed.
    """
    if address := os.environ.get(ADDRESS):
        with _choose_database(address) as chosen:
            yield chosen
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
    from sqlalchemy import text

    from app_framework.sql.database import read_address

    url = read_address(address)
    name = f"test_{secrets.token_hex(8)}"
    server = _create_engine(address)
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
def _choose_database(address: str) -> Iterator[str]:
    """Yield a new database instead of a given one, if that is as good."""
    if _can_replace(address):
        with fresh_database(address) as fresh:
            if _can_connect(fresh):  # a pooler or `pg_hba.conf` may list only the given one
                yield fresh
                return
    yield address


def _can_connect(address: str) -> bool:
    from sqlalchemy.exc import OperationalError

    server = _create_engine(address)
    try:
        server.connect().close()
    except OperationalError:
        return False
    finally:
        server.dispose()
    return True


def _can_replace(address: str) -> bool:
    """Return whether a new database is as good as this one, because nobody has prepared it, and may be created."""
    if not address.startswith("postgres"):
        return False
    server = _create_engine(address)
    try:
        with server.connect() as connection:
            return bool(connection.exec_driver_sql(_IS_REPLACEABLE).scalar())
    finally:
        server.dispose()


def _create_engine(address: str) -> Engine:
    from sqlalchemy import create_engine

    from app_framework.sql.database import convert_to_blocking, read_address
    from app_framework.sql.dialects.postgresql_address import split_parameters

    plain, arguments = split_parameters(convert_to_blocking(read_address(address)))
    return create_engine(plain, connect_args=arguments, isolation_level="AUTOCOMMIT")


def rolled_back(context: ApplicationContext, *, blocking: bool = False) -> _RolledBack:
    """Let a running application write into one transaction of each database, and roll it back at the end of the block.

    Commits of the application become savepoints, so it behaves as usual, one request at a time. In an async test,
    write ``async with``. Cubes see only committed rows, so they refuse queries once the test has changed their source.

    Args:
        context: the application.
        blocking: whether the application uses `Session`. Otherwise, it uses `AsyncSession`.

    Raises:
        FrameworkError: when the application runs scheduled tasks, which would write into the same transaction.
    """
    return _RolledBack(context, blocking)


class _RolledBack(ContextDecorator):
    def __init__(self, context: ApplicationContext, blocking: bool) -> None:
        self._context = context
        self._blocking = blocking

    def __enter__(self) -> ApplicationContext:
        if (loop := self._context.loop) is not None and asyncio._get_running_loop() is loop:
            raise FrameworkError("this test runs on the application's event loop: write `async with rolled_back(…)`")
        self._context.call(self._begin())
        return self._context

    def __exit__(self, *_: object) -> None:
        self._context.call(self._end())

    async def __aenter__(self) -> ApplicationContext:
        await self._run_on_its_loop(self._begin())
        return self._context

    async def __aexit__(self, *_: object) -> None:
        await self._run_on_its_loop(self._end())

    async def _run_on_its_loop(self, work: Coroutine[Any, Any, None]) -> None:
        is_here = asyncio.get_running_loop() is self._context.loop
        await (asyncio.create_task(work) if is_here else asyncio.to_thread(self._context.call, work))

    async def _begin(self) -> None:
        from sqlalchemy import inspect

        from app_framework.sql.database import SqlDatabase
        from app_framework.testing.application.uncommitted_writes import UncommittedWrites

        context = self._context
        if context.scheduled_tasks() and context.environment.bind(SchedulingProperties).enabled:
            raise FrameworkError(
                "scheduled tasks would write into the transaction of the test. Set scheduling.enabled to false, and "
                "call their methods in the test"
            )
        self._databases = context.all(SqlDatabase)
        self._watches = ExitStack()
        feeds = [
            feed for tables in self._find_all("app_framework.sql.copying.tables:SqlTables") for feed in tables.feeds
        ]
        try:
            for database in self._databases:
                own = [feed for feed in feeds if feed.source_name["database"] == database.settings.section]
                views = await database.run(lambda connection: inspect(connection).get_view_names()) if own else []
                await database.begin_test(blocking=self._blocking)
                self._watches.enter_context(closing(UncommittedWrites(database, own, views)))
            # An authenticator that ran again beside a slow request would roll back to its own savepoint.
            for app in self._find_all("app_framework.web.app:WebApp"):
                app.open_requests.rechecks_logins = False
                self._watches.callback(setattr, app.open_requests, "rechecks_logins", True)
        except BaseException:
            await self._end()
            raise

    def _find_all(self, kind: str) -> list[Any]:
        """Return the existing components of a class whose starter may not be installed."""
        store = self._context.store
        return [
            store.get(definition.name)
            for definition in self._context.assembly.definitions.providing(kind)
            if store.has(definition.name)
        ]

    async def _end(self) -> None:
        self._watches.close()
        for database in self._databases:
            await database.end_test()
