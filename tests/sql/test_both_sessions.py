"""`Session` and `AsyncSession` are two connections. The start says so, and a request never waits long for itself."""

import asyncio
from collections.abc import Iterator
from typing import Annotated, Any

import pytest
from fastapi import APIRouter, Depends, FastAPI
from sqlalchemy import Engine, text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework import Autowired, component
from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration

pytestmark = pytest.mark.slow

COUNT = text("UPDATE visits SET number = number + 1 WHERE id = :id")
web = ContextRunner(auto=(SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration))


@component
class Users:
    def __init__(self, session: Session) -> None: ...


@component
class Both:
    def __init__(self, users: Users, session: AsyncSession) -> None: ...


def count_first(session: Autowired[Session]) -> None:
    session.execute(COUNT, {"id": 1})


async def count_first_async(session: Autowired[AsyncSession]) -> None:
    await session.execute(COUNT, {"id": 1})


def load_user(both: Autowired[Both]) -> None: ...


def load_tenant(user: Annotated[None, Depends(load_user)]) -> None: ...


def load_customer(crm: Autowired[Session]) -> None: ...


router = APIRouter()


@router.post("/async/{row}", dependencies=[Depends(count_first)])
async def mixed_async(row: int, session: Autowired[AsyncSession]) -> None:
    await session.execute(COUNT, {"id": row})


@router.post("/def/{row}", dependencies=[Depends(count_first_async)])
def mixed_blocking(row: int, session: Autowired[Session]) -> None:
    session.execute(COUNT, {"id": row})


wired = APIRouter()


@wired.get("/components", dependencies=[Depends(load_tenant)])
async def mixed_through_components(both: Autowired[Both]) -> None: ...


@wired.get("/threads")
async def mixed_in_the_handler(users: Autowired[Users], session: Autowired[AsyncSession]) -> None: ...


@wired.get("/ignored", dependencies=[Depends(count_first)])
async def mixed_on_purpose(session: Autowired[AsyncSession]) -> None: ...


@wired.get("/one-kind", dependencies=[Depends(load_tenant)])
def only_blocking(both: Autowired[Both]) -> None: ...


@wired.get("/two-databases", dependencies=[Depends(load_customer)])
async def one_kind_in_each_database(both: Autowired[Both]) -> None: ...


@pytest.mark.promise
def test_the_start_names_the_routes_that_mix_them(sqlite_address: str, caplog: pytest.LogCaptureFixture) -> None:
    api = FastAPI()
    api.include_router(wired)
    settings = {"server.enabled": False, "sql.url": sqlite_address, "sql.databases.crm.url": f"{sqlite_address}2"}
    with (
        web.sources(router, api, Users, Both).properties(settings | {"app.ignore-warnings": ["mixed_on_purpose"]}).run()
    ):
        warnings = [message for message in caplog.messages if "a Session" in message and "an AsyncSession" in message]
    routes = [warning.split()[2].rpartition(".")[2] for warning in warnings]
    assert routes == ["mixed_async", "mixed_blocking", "mixed_through_components", "mixed_in_the_handler"]
    assert "count_first and" in warnings[0]


@pytest.fixture(scope="module", params=["sqlite", "postgresql"])
def context(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    address = f"sqlite:///{tmp_path_factory.mktemp('sqlite') / 'test.db'}"
    if request.param == "postgresql":
        address = request.getfixturevalue("postgres_address")
    settings = {"server.enabled": False, "sql.url": address, "server.request-timeout": "20s", "sql.pool-timeout": "1m"}
    with web.sources(router).properties(settings).run() as started:
        yield started


@pytest.fixture
def engine(context: ApplicationContext) -> Engine:
    with context[Engine].begin() as connection:
        connection.execute(text("DROP TABLE IF EXISTS visits"))
        connection.execute(text("CREATE TABLE visits (id int PRIMARY KEY, number int)"))
        connection.execute(text("INSERT INTO visits VALUES (1, 0), (2, 0)"))
    return context[Engine]


def read_numbers(engine: Engine) -> list[int]:
    with engine.connect() as connection:
        return list(connection.scalars(text("SELECT number FROM visits ORDER BY id")))


@pytest.mark.parametrize("handler", ["async", "def"])
@pytest.mark.parametrize("row", [1, 2])
def test_a_request_that_needs_its_own_lock_fails_with_the_fix(
    context: ApplicationContext, engine: Engine, handler: str, row: int, caplog: pytest.LogCaptureFixture
) -> None:
    with Client(context) as client:
        status = client.post(f"/{handler}/{row}").status_code
    if row == 2 and engine.dialect.name == "postgresql":
        assert (status, read_numbers(engine)) == (200, [1, 1])
    else:
        assert (status, read_numbers(engine)) == (500, [0, 0])
        assert "both Session and AsyncSession" in caplog.text
        assert "Use one kind" in caplog.text


def test_a_wait_for_other_work_is_not_taken_for_that(context: ApplicationContext, engine: Engine) -> None:
    async def hold(has_lock: asyncio.Event) -> None:
        async with transaction():
            await context[AsyncSession].execute(COUNT, {"id": 1})
            has_lock.set()
            await asyncio.sleep(1)

    async def read_and_count() -> None:
        await asyncio.to_thread(lambda: context[Session].execute(text("SELECT * FROM visits")).all())
        await context[AsyncSession].execute(COUNT, {"id": 1})

    async def work() -> Any:
        has_lock = asyncio.Event()
        holding = asyncio.create_task(hold(has_lock))
        await has_lock.wait()
        await asyncio.gather(holding, context.run(read_and_count))

    context.call(work())
    assert read_numbers(engine) == [2, 0]
