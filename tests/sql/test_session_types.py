"""Makers of sessions and the sessions of SQLModel are injected, unless the application has its own."""

import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest
import sqlmodel
from sqlalchemy import Engine, column, literal, select, table, text
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, async_sessionmaker
from sqlalchemy.orm import Session, sessionmaker
from sqlmodel.ext.asyncio.session import AsyncSession as AsyncModelSession

from app_framework import bean
from app_framework.boot import ApplicationContext
from app_framework.sql import transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner, rolled_back

pytestmark = pytest.mark.slow

runner = ContextRunner(auto=[SqlAutoConfiguration])
NOTES = table("notes", column("id"))
ADD = NOTES.insert().values(id=1)


def receive(hint: Any, settings: dict[str, str], *sources: object, name: str = "wanted") -> ContextRunner:
    """Return an application whose component `received` is a list with what a parameter gets."""
    namespace: dict[str, Any] = {"hint": hint}
    exec(f"def received({name}: hint) -> list: return [{name}]", namespace)
    return runner.sources(*sources, bean(namespace["received"])).properties(settings)


@pytest.fixture
def context(sqlite_address: str) -> Iterator[ApplicationContext]:
    with runner.properties({"sql.url": sqlite_address}).run() as context:
        with context[Engine].begin() as connection:
            connection.execute(text("CREATE TABLE notes (id int)"))
        yield context


@pytest.mark.parametrize(
    ("hint", "made"),
    [
        (async_sessionmaker, AsyncSession),
        (async_sessionmaker[AsyncSession], AsyncSession),
        (async_sessionmaker[AsyncModelSession], AsyncModelSession),
        (sessionmaker, Session),
        (sessionmaker[Session], Session),
        (sessionmaker[sqlmodel.Session], sqlmodel.Session),
    ],
)
def test_the_name_of_the_parameter_selects_a_maker(sqlite_address: str, hint: Any, made: type[Any]) -> None:
    urls = {"sql.url": sqlite_address, "sql.databases.crm.url": f"{sqlite_address}.crm"}
    with receive(hint, urls, name="crm").run() as context:
        session = context[list][0]()
        assert isinstance(session, made)
        assert str(session.bind.url).endswith(".crm")


@pytest.mark.promise
def test_sessions_of_a_maker_are_committed_by_their_users(context: ApplicationContext) -> None:
    maker = context[sessionmaker]
    with maker() as session:
        session.execute(ADD)
    with maker() as session:
        session.execute(ADD)
        session.commit()
        assert session.scalars(select(NOTES)).all() == [1]


def test_a_test_rolls_back_the_sessions_of_a_maker(context: ApplicationContext) -> None:
    async def add() -> list[int]:
        async with context[async_sessionmaker].begin() as session:
            await session.execute(ADD)
            return list(await session.scalars(select(NOTES)))

    with rolled_back(context):
        assert [context.call(add()), context.call(add())] == [[1], [1, 1]]
    assert context.call(add()) == [1]


@pytest.mark.promise
def test_sqlmodel_and_sqlalchemy_share_one_transaction(context: ApplicationContext) -> None:
    """SQLModel warns of `execute`, which would fail this test."""

    async def work() -> list[int]:
        async with transaction():
            await context[AsyncSession].execute(ADD)
            return list(await context[AsyncModelSession].exec(sqlmodel.select(NOTES.c.id)))

    assert context.call(work()) == [1]
    with transaction():
        context[Session].execute(ADD)
        assert context[sqlmodel.Session].exec(sqlmodel.select(NOTES.c.id)).all() == [1, 1]


@pytest.mark.promise
def test_components_of_the_application_take_precedence(sqlite_address: str) -> None:
    @bean
    def own_maker(engine: AsyncEngine) -> async_sessionmaker[AsyncSession]:
        return async_sessionmaker(engine, info={"own": True})

    @bean
    def own_session(engine: Engine) -> sqlmodel.Session:
        return sqlmodel.Session(engine, info={"own": True})

    def sessions(maker: async_sessionmaker[AsyncSession], model: sqlmodel.Session, session: Session) -> list[Any]:
        return [maker().info, model.info, session]

    with (
        runner.sources(own_maker, own_session, bean(provides=list)(sessions))
        .properties({"sql.url": sqlite_address})
        .run() as context
    ):
        *own, shared = context[list]
        assert own == [{"own": True}] * 2
        with transaction():
            assert shared.scalar(select(literal(1))) == 1


def test_sqlmodel_is_optional(sqlite_address: str) -> None:
    code = f"""
import sys
sys.modules["sqlmodel"] = None
from sqlalchemy.orm import Session, sessionmaker
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import ContextRunner
with ContextRunner(auto=[SqlAutoConfiguration]).properties({{"sql.url": {sqlite_address!r}}}).run() as context:
    print(context[Session], isinstance(context[sessionmaker](), Session))
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip().endswith("<the Session of the current transaction> True")
