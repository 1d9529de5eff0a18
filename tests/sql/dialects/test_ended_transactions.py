"""Work fails as a whole when the database ends its transaction, however the code catches the error."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from pathlib import Path

import pytest
from sqlalchemy import Engine, NullPool, create_engine, text
from sqlalchemy.exc import DBAPIError, PendingRollbackError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework.boot import ApplicationContext
from app_framework.errors import ServiceUnavailableError
from app_framework.sql import TransactionError, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
from tests.sql.conftest import MARIADB
from tests.sql.copying.copied_tables import run
from tests.sql.mariadb import create_database, run_mariadb

pytestmark = pytest.mark.slow
on_mariadb = pytest.mark.parametrize("address", [MARIADB], indirect=True)
runner = ContextRunner(auto=[SqlAutoConfiguration])

ENDINGS = {
    "sqlite": ["INSERT OR ROLLBACK INTO counters VALUES (1, 0)"],
    "postgresql": ["SELECT pg_terminate_backend(pg_backend_pid())"],
    "mysql": ["KILL CONNECTION_ID()", "BEGIN NOT ATOMIC ROLLBACK; SIGNAL SQLSTATE '45000'; END"],
}
SCOPES = {
    "bare": lambda _: nullcontext(),
    "block": lambda _: transaction(),
    "savepoint": lambda session: session.begin_nested(),
}
TABLES = (
    "CREATE TABLE steps (id integer)",
    "CREATE TABLE counters (id integer PRIMARY KEY, hits integer)",
    "INSERT INTO counters VALUES (1, 0), (2, 0)",
)


@pytest.fixture
def context(session_address: str) -> Iterator[ApplicationContext]:
    with runner.properties({"sql.url": session_address}).run() as context:
        run(context[Engine], "DROP TABLE IF EXISTS steps", "DROP TABLE IF EXISTS counters", *TABLES)
        yield context


def step(number: int):
    return text(f"INSERT INTO steps VALUES ({number})")


def read_steps(engine: Engine) -> list[int]:
    with engine.connect() as connection:
        return sorted(connection.scalars(text("SELECT id FROM steps")))


@pytest.mark.parametrize("scope", SCOPES)
@pytest.mark.parametrize("goes_on", [False, True])
def test_nothing_is_stored_after_a_caught_end(context: ApplicationContext, scope: str, goes_on: bool) -> None:
    async def work(session: AsyncSession, ending: str) -> None:
        await session.execute(step(1))
        with suppress(Exception):
            async with SCOPES[scope](session):
                await session.execute(text(ending))
        if goes_on:
            with suppress(Exception):
                await session.execute(step(2))

    @transactional
    def work_in_thread(session: Session, ending: str) -> None:
        session.execute(step(1))
        with suppress(Exception), SCOPES[scope](session):
            session.execute(text(ending))
        if goes_on:
            with suppress(Exception):
                session.execute(step(2))

    for ending in ENDINGS[context[Engine].name]:
        with pytest.raises((TransactionError, PendingRollbackError)):
            context.call(context.run(work, context[AsyncSession], ending))
        with pytest.raises((TransactionError, PendingRollbackError)):
            work_in_thread(context[Session], ending)
    with transaction():
        context[Session].execute(step(3))
    assert read_steps(context[Engine]) == [3]


def test_no_other_database_is_committed_either(context: ApplicationContext, tmp_path: Path) -> None:
    with runner.properties({"sql.url": f"sqlite:///{tmp_path}/first.db"}).run() as first:
        run(first[Engine], *TABLES)

        @transactional
        def work(ending: str) -> None:
            first[Session].execute(step(1))
            context[Session].execute(step(1))
            with suppress(DBAPIError):
                context[Session].execute(text(ending))

        for ending in ENDINGS[context[Engine].name]:
            with pytest.raises(TransactionError, match="has aborted it"):
                work(ending)
        assert read_steps(first[Engine]) == []


@on_mariadb
@pytest.mark.parametrize("scope", SCOPES)
@pytest.mark.parametrize("catches", [False, True])
@pytest.mark.parametrize("retries", [0, 3])
def test_the_victim_of_a_deadlock_fails_or_is_retried_whole(
    context: ApplicationContext, scope: str, catches: bool, retries: int
) -> None:
    session, locked = context[AsyncSession], {1: asyncio.Event(), 2: asyncio.Event()}

    @transactional(retries=retries)
    async def work(own: int, other: int) -> list[int]:
        await session.execute(step(own))
        with suppress(DBAPIError) if catches else nullcontext():
            async with SCOPES[scope](session):
                await session.execute(text(f"UPDATE counters SET hits = hits + 1 WHERE id = {own}"))
                locked[own].set()
                await locked[other].wait()
                await session.execute(text(f"UPDATE counters SET hits = hits + 1 WHERE id = {other}"))
        await session.execute(step(-own))
        return [own, -own]

    async def race() -> list[int]:
        results = await asyncio.gather(work(1, 2), work(2, 1), return_exceptions=True)
        assert all(isinstance(each, list) or "deadlock" in str(each).lower() for each in results), results
        return sorted(number for each in results if isinstance(each, list) for number in each)

    acknowledged = context.call(race())
    assert (read_steps(context[Engine]), len(acknowledged)) == (acknowledged, 4 if retries else 2)


@pytest.mark.parametrize("rolls_back", [False, True])
def test_a_lock_timeout_ends_the_work_only_if_the_server_rolls_back(mariadb_server: str, rolls_back: bool) -> None:
    with run_mariadb("--innodb-rollback-on-timeout") if rolls_back else nullcontext(mariadb_server) as server:
        engine = create_engine(address := create_database(server), poolclass=NullPool)
        run(engine, *TABLES)
        with runner.properties({"sql.url": address}).run() as context, engine.connect() as other:
            other.execute(text("UPDATE counters SET hits = 1"))
            with pytest.raises(TransactionError) if rolls_back else nullcontext(), transaction():
                context[Session].execute(step(1))
                with pytest.raises(DBAPIError, match="Lock wait timeout"), transaction():
                    context[Session].execute(text("SELECT * FROM counters FOR UPDATE WAIT 1"))
                context[Session].execute(step(2))
        assert read_steps(engine) == ([] if rolls_back else [1, 2])


@on_mariadb
@pytest.mark.parametrize("statement", ["TRUNCATE counters", "/* new */ create index hits on counters (hits)", "BEGIN"])
def test_a_statement_that_would_commit_earlier_writes_is_refused(context: ApplicationContext, statement: str) -> None:
    @transactional
    def work(*statements: str) -> None:
        for each in statements:
            context[Session].execute(text(each))

    with pytest.raises(TransactionError, match="would commit a part of the transaction"):
        work("INSERT INTO steps VALUES (1)", statement)
    work(statement, "INSERT INTO steps VALUES (2)", "CREATE TEMPORARY TABLE scratch (id integer)")
    assert read_steps(context[Engine]) == [2]


STATEMENTS = [
    *("# clear it\nTRUNCATE counters", "/*!40000 ALTER TABLE counters ENABLE KEYS */", "ANALYZE TABLE counters"),
    *("SET @a = 1, autocommit = 1", "SET STATEMENT max_statement_time = 9 FOR TRUNCATE counters", "RESET QUERY CACHE"),
    *("EXECUTE IMMEDIATE 'TRUNCATE counters'", "COMMIT AND CHAIN", "CHECK TABLE counters", "LOCK TABLES steps WRITE"),
    *("(SELECT '; COMMIT') -- ; DROP\n", "WITH a AS (SELECT 1) SELECT * FROM a", "SET @a = 'autocommit = 1'", "DO 1"),
    *("SHOW TABLES", "ANALYZE SELECT 1", "CREATE/**/TEMPORARY TABLE a (id int)", "DROP TEMPORARY TABLE IF EXISTS b"),
    *("EXECUTE IMMEDIATE 'SELECT 1'", "BEGIN NOT ATOMIC DELETE FROM counters; END", "CHECKSUM TABLE counters"),
]


@on_mariadb
def test_exactly_the_statements_with_which_the_server_commits_are_refused(context: ApplicationContext) -> None:
    plain, session = create_engine(context[Engine].url, poolclass=NullPool), context[Session]
    for statement in STATEMENTS:
        with plain.connect() as connection:
            connection.execute(step(1))
            connection.execute(text(statement))
        commits = bool(read_steps(plain))
        run(plain, "DELETE FROM steps")
        with pytest.raises((TransactionError, KeyError)) as failure, transaction():  # noqa: PT012
            session.execute(text("# first\nREPLACE steps VALUES (1) RETURNING id"))
            session.execute(text(statement))
            raise KeyError
        assert (failure.type is TransactionError, read_steps(plain)) == (commits, []), statement


@on_mariadb
@pytest.mark.parametrize("body", ["ROLLBACK", "COMMIT; DELETE FROM counters", "SELECT 1; TRUNCATE counters"])
@pytest.mark.parametrize("goes_on", [False, True])
def test_the_server_reports_that_a_procedure_has_ended_the_transaction(
    context: ApplicationContext, body: str, goes_on: bool
) -> None:
    run(context[Engine], f"CREATE OR REPLACE PROCEDURE tidy() BEGIN {body}; END")

    @transactional
    async def work(*statements: object) -> None:
        for each in statements:
            with suppress(TransactionError):
                await context[AsyncSession].execute(each)

    with pytest.raises(TransactionError, match="CALL has ended the transaction"):
        context.call(work(step(1), text("CALL tidy()"), *[step(2)] * goes_on))
    context.call(work(text("CALL tidy()"), step(3)))
    assert read_steps(context[Engine]) == ([3] if body == "ROLLBACK" else [1, 3])


@on_mariadb
def test_failed_work_leaves_no_table_locked(context: ApplicationContext) -> None:
    with pytest.raises(TransactionError, match="UNLOCK would commit"), transaction():  # noqa: PT012
        for each in ("TRUNCATE counters", "TRUNCATE steps", "LOCK TABLES steps WRITE", step(1).text, "UNLOCK TABLES"):
            context[Session].execute(text(each))
    run(plain := create_engine(context[Engine].url, poolclass=NullPool), "LOCK TABLES steps WRITE WAIT 20")
    assert read_steps(plain) == []


@on_mariadb
def test_a_read_only_server_is_unavailable_for_writes(context: ApplicationContext) -> None:
    root = context[Engine]
    run(root, "CREATE OR REPLACE USER clerk@localhost", "GRANT ALL ON steps TO clerk@localhost")
    with runner.properties({"sql.url": root.url.set(username="clerk").render_as_string()}).run() as clerk:
        run(clerk[Engine], step(1).text)
        run(root, "SET GLOBAL read_only = 1")
        try:
            with pytest.raises(ServiceUnavailableError, match="read-only"):
                run(clerk[Engine], step(2).text)
        finally:
            run(root, "SET GLOBAL read_only = 0")
        run(clerk[Engine], step(3).text)
    assert read_steps(root) == [1, 3]
