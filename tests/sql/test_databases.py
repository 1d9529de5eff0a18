"""Databases of the section `sql`: how components receive them, and what happens when they cannot be used."""

from __future__ import annotations

import asyncio
import copy
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Annotated

import pytest
from fastapi import APIRouter, WebSocket
from sqlalchemy import Engine, event, text
from sqlalchemy.exc import OperationalError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.orm import Session
from websockets.sync.client import connect

from app_framework import Autowired, after_commit, component
from app_framework.boot import ApplicationContext, Metrics, Named
from app_framework.boot.management.meters import Gauge
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import TransactionError, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.sql.database import SqlDatabase
from app_framework.sql.errors import UnreachableDatabaseError
from app_framework.testing import AsyncClient, Client, ContextRunner, fresh_database
from app_framework.testing.application.sql import PostgresServer
from app_framework.web.autoconfigure import WebAutoConfiguration

runner = ContextRunner(auto=[SqlAutoConfiguration])
web = ContextRunner(auto=[SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration])
web = web.properties({"server.enabled": False})


@component
class Notes:
    """Writes and counts rows."""

    def __init__(self, session: AsyncSession) -> None:
        self.session = session
        self.mails: list[str] = []

    @transactional
    async def run(self, statement: str) -> None:
        await self.session.execute(text(statement))

    @transactional(new=True)
    async def run_apart(self, statement: str) -> None:
        await self.session.execute(text(statement))

    @transactional(retries=50)
    async def increase(self) -> None:
        await self.session.connection(execution_options={"isolation_level": "SERIALIZABLE"})
        found = await self.session.scalar(text("SELECT id FROM notes"))
        await self.session.execute(text("UPDATE notes SET id = :id"), {"id": found + 1})

    @transactional
    async def count(self) -> int:
        return await self.session.scalar(text("SELECT count(*) FROM notes")) or 0

    @after_commit
    async def mail(self, name: str) -> None:
        self.mails.append(name)


router = APIRouter()


@router.post("/notes")
async def post(notes: Autowired[Notes]) -> None:
    await notes.run("INSERT INTO notes VALUES (1)")
    await notes.mail("a note")


@router.get("/notes")
async def get(notes: Autowired[Notes]) -> int:
    return await notes.count()


@router.post("/two-connections")
async def post_two(notes: Autowired[Notes]) -> None:
    await notes.run("SELECT 1")
    await notes.run_apart("SELECT 1")


@router.get("/sleep")
async def sleep(notes: Autowired[Notes]) -> None:
    await notes.run("SELECT pg_sleep(60)")


@router.websocket("/talk")
async def talk(socket: WebSocket, notes: Autowired[Notes]) -> None:
    await socket.accept()
    try:
        await notes.session.execute(text("SELECT 1"))
    except TransactionError:
        await socket.send_text("no transaction")
    await notes.run("INSERT INTO notes VALUES (1)")
    await socket.send_text(str(await notes.count()))


class Customers:
    """Names its databases by parameters, and by `Named`."""

    def __init__(
        self,
        session: AsyncSession,
        crm_eu: AsyncSession,
        other: Annotated[Session, Named("crm-eu")],
        engine: Engine,
        async_engine: Annotated[AsyncEngine, Named("engine")],
    ) -> None:
        self.main, self.crm, self.other, self.engine, self.async_engine = (
            session,
            crm_eu,
            other,
            engine,
            async_engine,
        )

    async def write(self, *, fails: bool = False) -> None:
        async with transaction():
            for each in (self.main, self.crm):
                await each.execute(text("CREATE TABLE IF NOT EXISTS customers (id int)"))
                await each.execute(text("INSERT INTO customers VALUES (1)"))
            if fails:
                raise KeyError


@pytest.fixture(scope="module")
def two_databases(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    folder = tmp_path_factory.mktemp("databases")
    urls = {"sql.url": f"sqlite:///{folder}/main.db", "sql.databases.crm-eu.url": f"sqlite:///{folder}/crm.db"}
    with runner.sources(Customers).properties(urls).run() as context:
        yield context


@pytest.mark.promise
def test_the_parameter_or_its_name_selects_one(two_databases: ApplicationContext) -> None:
    customers = two_databases[Customers]
    with transaction():
        assert str(customers.other.get_bind().engine.url).endswith("crm.db")
    assert str(customers.engine.url).endswith("main.db")
    assert str(customers.async_engine.url).endswith("main.db")


@pytest.mark.promise
def test_one_transaction_is_for_all(two_databases: ApplicationContext) -> None:
    customers = two_databases[Customers]
    two_databases.call(customers.write())
    with pytest.raises(KeyError):
        two_databases.call(customers.write(fails=True))
    with transaction():
        assert customers.other.scalar(text("SELECT count(*) FROM customers")) == 1


@pytest.mark.promise
def test_a_commit_that_fails_names_what_is_committed(
    two_databases: ApplicationContext, caplog: pytest.LogCaptureFixture
) -> None:
    customers = two_databases[Customers]

    async def work() -> None:
        async with transaction():
            await customers.main.execute(text("CREATE TABLE written (id int)"))
            await customers.crm.execute(text("CREATE TABLE parent (id int PRIMARY KEY)"))
            deferred = "REFERENCES parent DEFERRABLE INITIALLY DEFERRED"
            await customers.crm.execute(text(f"CREATE TABLE child (id int {deferred})"))
            await customers.crm.execute(text("INSERT INTO child VALUES (1)"))

    with pytest.raises(Exception, match="FOREIGN KEY"):
        two_databases.call(work())
    assert "the commit in sql.databases.crm-eu has failed; sql is committed already" in caplog.text


def test_a_parameter_with_another_name_is_refused(tmp_path: Path) -> None:
    class Wanting:
        def __init__(self, cmr: AsyncSession) -> None: ...

    urls = {"sql.url": f"sqlite:///{tmp_path}/a.db", "sql.databases.crm.url": f"sqlite:///{tmp_path}/b.db"}
    failure = runner.sources(Wanting).properties(urls).fails()
    assert "name the parameter 'session' or 'crm'" in failure.action


@pytest.mark.slow
@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("sql: {pool-size: 3}", "has no `url`"),
        ("sql: {url: 'nonsense'}", "is not the address of a database"),
        ("sql: {url: 'cobol://db/shop'}", "is not the address of a database"),
        ("sql: {url: 'postgresql://db:port/shop'}", "is not the address of a database"),
        ("sql: {url: 'oracle://db/shop'}", "needs a driver that is not installed: No module named 'oracledb'"),
        ("sql: {url: 'sqlite://'}", "must name a file"),
        ("sql: {databases: {crm: {pool-size: 3}}}", "Set sql.databases.crm.url"),
        ("sql: {databases: {session: {url: 'sqlite:///a.db'}}}", "stands for that of sql.url"),
    ],
)
def test_an_error_in_the_settings_is_explained(written: str, expected: str) -> None:
    failure = runner.yaml(written).fails()
    assert expected in f"{failure.description} {failure.action}"


def test_without_the_section_there_is_no_database() -> None:
    with runner.run() as context:
        assert context.all(SqlDatabase) == []


@pytest.mark.promise
def test_a_driver_without_async_has_no_async_session(monkeypatch: pytest.MonkeyPatch) -> None:
    class Wanting:
        def __init__(self, session: AsyncSession) -> None: ...

    monkeypatch.setitem(sys.modules, "pymysql", ModuleType("pymysql"))  # nothing connects
    failure = runner.sources(Wanting).yaml("sql: {url: 'mysql+pymysql://db/shop'}").fails()
    assert "each(databases_with_async_driver) found no entry" in failure.description


def test_asyncpg_has_sessions_with_async_only(server: str, tmp_path: Path) -> None:
    """Migrations run over it, too, and its conflicts are retried."""
    (tmp_path / "notes.py").write_text(
        "from alembic import op\nrevision, down_revision = 'notes', None\n"
        "def upgrade():\n    op.execute('CREATE TABLE notes (id int)')\n"
        "    op.execute('INSERT INTO notes VALUES (0)')\n"
    )
    with fresh_database(server) as address:
        url = address.replace("postgresql+psycopg:", "postgresql+asyncpg:")
        runs = runner.sources(Notes).properties({"sql.url": url, "sql.migrations": str(tmp_path)})
        with runs.run() as context:
            notes = context[Notes]

            async def increase() -> None:
                await asyncio.gather(*(notes.increase() for _ in range(4)))
                async with transaction():
                    assert await notes.session.scalar(text("SELECT id FROM notes")) == 4

            context.call(increase())
            assert context.all(Session) == []


@pytest.mark.slow
def test_a_relative_file_is_in_the_folder_of_the_application(tmp_path: Path) -> None:
    (tmp_path / "application.yml").write_text("sql: {url: 'sqlite:///shop.db'}")
    with runner.directory(tmp_path).run() as context, context[Engine].connect() as connection:
        connection.execute(text("CREATE TABLE t (id int)"))
    assert (tmp_path / "shop.db").exists()


def test_lost_servers_are_noticed_unless_the_address_decides(server: str) -> None:
    settings = {"sql.url": f"{server}&connect_timeout=7&tcp_user_timeout=5000"}
    with runner.properties(settings).run() as context, context[Engine].connect() as connection:
        used = connection.connection.driver_connection.info.get_parameters()  # type: ignore[union-attr]
    assert {used[name] for name in ("connect_timeout", "tcp_user_timeout", "keepalives_idle")} == {"7", "5000", "30"}


def test_a_shared_session_can_be_copied_and_compared(sqlite_address: str) -> None:
    """Tools for tests and debuggers do so, outside of a transaction."""
    with runner.properties({"sql.url": sqlite_address}).run() as context:
        session = context[AsyncSession]
        assert copy.copy(session) is not session
        assert repr(session) == "<the AsyncSession of the current transaction>"
        assert not hasattr(session, "nonsense")


def test_a_password_can_come_from_the_environment(server: str) -> None:
    runs = runner.properties({"sql.url": server}).environ({"APP_SQL_PASSWORD": "secret"})
    with runs.run() as context:
        assert context[AsyncEngine].url.password == "secret"
        assert "secret" not in repr(context[AsyncEngine])


@pytest.mark.slow
def test_slow_statements_are_logged_without_their_parameters(
    sqlite_address: str, caplog: pytest.LogCaptureFixture
) -> None:
    with (
        runner.properties({"sql.url": sqlite_address, "sql.slow-statement": "1ms"}).run() as context,
        context[Engine].connect() as connection,
    ):
        rows = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000)"
        connection.execute(text(f"{rows} SELECT max(i) FROM n WHERE i <> :secret"), {"secret": 4711})
    (record,) = (each for each in caplog.records if "slow-statement" in each.getMessage())
    assert "WITH RECURSIVE n" in record.getMessage()
    assert "4711" not in record.getMessage()


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
@pytest.mark.processes
def test_the_application_recovers_when_the_server_returns(own_server: PostgresServer, driver: str) -> None:
    address = own_server.address.replace("postgresql:", f"postgresql+{driver}:")
    with web.sources(Notes, router).properties({"sql.url": address}).run() as context, Client(context) as client:
        context.call(context[Notes].run("CREATE TABLE notes (id int)"))
        client.post("/notes").raise_for_status()
        assert client.get("/actuator/health").json()["status"] == "UP"
        own_server.stop()
        answer = client.get("/notes")
        assert (answer.status_code, answer.json()["detail"]) == (503, "the database of `sql` cannot be reached now")
        assert client.get("/actuator/health").json()["status"] == "DOWN"
        own_server.start()
        assert client.get("/notes").json() == 1
        assert client.get("/actuator/health").json()["status"] == "UP"


def test_a_connection_that_ends_before_the_commit_is_no_defect(server: str) -> None:
    """After a commit that got no response, the same request may do its work twice, so nobody is asked to retry it."""
    end = "SELECT pg_terminate_backend(pg_backend_pid())"
    at_commit = (
        "CREATE FUNCTION pg_temp.ended() RETURNS trigger LANGUAGE plpgsql AS "
        "$$BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NULL; END$$;"
        "CREATE TEMP TABLE last (id int);"
        "CREATE CONSTRAINT TRIGGER ended AFTER INSERT ON last DEFERRABLE INITIALLY DEFERRED "
        "FOR EACH ROW EXECUTE FUNCTION pg_temp.ended();"
        "INSERT INTO last VALUES (1)"
    )
    with runner.sources(Notes).properties({"sql.url": server}).run() as context:
        with pytest.raises(UnreachableDatabaseError):
            context.call(context[Notes].run(end))
        with pytest.raises(OperationalError) as raised:
            context.call(context[Notes].run(at_commit))
        assert not isinstance(raised.value, UnreachableDatabaseError)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["request", "block"])
def test_a_cancellation_waits_for_the_commit(server: str, kind: str) -> None:
    """Its row is there, and its mail is sent. What the caller does next is cancelled."""
    with (
        fresh_database(server) as address,
        web.sources(Notes, router).properties({"sql.url": address}).run() as context,
    ):
        notes, reached = context[Notes], []

        async def write() -> None:
            if kind == "request":
                await AsyncClient(context).post("/notes")
            else:
                async with transaction():
                    await notes.run("INSERT INTO notes VALUES (1)")
                    await notes.mail("a note")
            reached.append("the next line")

        async def work() -> None:
            await notes.run("CREATE TABLE notes (id int)")
            writing = asyncio.create_task(write())
            event.listen(context[AsyncEngine].sync_engine, "commit", lambda _: writing.cancel(), once=True)
            with pytest.raises(asyncio.CancelledError):
                await writing

        context.call(work())
        assert (context.call(notes.count()), notes.mails, reached) == (1, ["a note"], [])


@pytest.mark.slow
def test_a_cancelled_statement_gives_its_connection_back(server: str) -> None:
    settings = {"sql.url": server, "sql.pool-size": 1, "server.request-timeout": "300ms"}
    with web.sources(Notes, router).properties(settings).run() as context, Client(context) as client:
        assert client.get("/sleep").status_code >= 500
        context.call(context[Notes].run("SELECT 1"))


@pytest.mark.slow
def test_a_full_pool_returns_503_and_names_its_limit(server: str) -> None:
    settings = {"sql.url": server, "sql.pool-size": 1, "sql.pool-reserve": 0, "sql.pool-timeout": "100ms"}
    with web.sources(Notes, router).properties(settings).run() as context, Client(context) as client:
        answer = client.post("/two-connections")
        assert answer.status_code == 503
        assert "all 1 connections of `sql` are in use (`sql.pool-size`)" in answer.json()["detail"]
        gauge = context[Metrics].find("sql.pool.active")
        assert isinstance(gauge, Gauge)
        assert {each.value for each in gauge.samples()} == {0}


@pytest.mark.slow
def test_only_the_second_use_costs_a_savepoint(server: str) -> None:
    with web.sources(Notes, router).properties({"sql.url": server}).run() as context:
        seen: list[str] = []
        for name in ("begin", "commit", "savepoint", "release_savepoint", "rollback"):
            event.listen(context[AsyncEngine].sync_engine, name, lambda *_, name=name: seen.append(name))

        async def work(times: int) -> None:
            async with transaction():
                for _ in range(times):
                    await context[Notes].run("SELECT 1")

        context.call(work(1))
        context.call(work(2))
    assert seen == ["begin", "commit", "begin", "savepoint", "release_savepoint", "commit"]


@pytest.mark.slow
def test_a_websocket_has_no_transaction(postgres_address: str) -> None:
    settings = {"sql.url": postgres_address, "server.enabled": True, "server.port": 0}
    with web.sources(Notes, router).properties(settings).run() as context:
        context.call(context[Notes].run("CREATE TABLE notes (id int)"))
        with connect(context.addresses["http"].replace("http", "ws") + "/talk", proxy=None) as socket:
            assert [socket.recv(), socket.recv()] == ["no transaction", "1"]
