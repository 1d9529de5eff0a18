"""Transactions of requests, methods and blocks, on PostgreSQL, SQLite and MariaDB."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator

import pytest
from fastapi import APIRouter, BackgroundTasks
from sqlalchemy import ForeignKeyConstraint, String, select, text
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from starlette.responses import Response, StreamingResponse

from app_framework import Autowired, after_commit, bean, component
from app_framework.boot import ApplicationContext
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import TransactionError, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import AsyncClient, Client, ContextRunner
from app_framework.web import exception_handler
from app_framework.web.autoconfigure import WebAutoConfiguration


class Base(DeclarativeBase):
    """The models of the test."""


class Item(Base):
    """Something with a unique name."""

    __tablename__ = "items"
    name: Mapped[str] = mapped_column(String(50), primary_key=True)
    pieces: Mapped[int] = mapped_column(default=0)


class Part(Base):
    """A part of an item, which is only looked for at the commit."""

    __tablename__ = "parts"
    name: Mapped[str] = mapped_column(String(50), primary_key=True)
    item: Mapped[str] = mapped_column(String(50))
    __table_args__ = (
        ForeignKeyConstraint(["item"], ["items.name"], deferrable=True, initially="DEFERRED").ddl_if(
            dialect=("postgresql", "sqlite")
        ),
        ForeignKeyConstraint(["item"], ["items.name"]).ddl_if(dialect="mysql"),  # it fails with the commit's flush
    )


@component
class Stock:
    """Uses `AsyncSession`."""

    def __init__(self, session: AsyncSession) -> None:
        self.session = session
        self.mails: list[str] = []
        self.goes_on = asyncio.Event()
        self.task: asyncio.Task[None]

    async def add(self, name: str) -> None:
        self.session.add(Item(name=name))
        await self.mail(name)

    @after_commit
    async def mail(self, name: str) -> None:
        self.mails.append(name)

    @transactional
    async def add_alone(self, name: str, *, fails: bool = False) -> None:
        await self.add(name)
        if fails:
            raise KeyError(name)

    @transactional(new=True)
    async def add_anyway(self, name: str) -> None:
        await self.add(name)

    @transactional(read_only=True)
    async def names(self) -> list[str]:
        return list(await self.session.scalars(select(Item.name).order_by(Item.name)))

    @transactional(read_only=True)
    async def write_in_a_reading_transaction(self) -> None:
        await self.session.execute(text("UPDATE items SET pieces = 1"))

    @transactional(retries=50)
    async def take_one_more(self, name: str) -> None:
        if self.session.get_bind().dialect.name != "sqlite":
            await self.session.execute(text("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"))
        item = await self.session.get_one(Item, name)
        await asyncio.sleep(0)  # the others read, too
        item.pieces += 1


@component
class Shelf:
    """Uses `Session`."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self.mails: list[str] = []

    @after_commit
    def mail(self, name: str) -> None:
        self.mails.append(name)

    @transactional
    def add(self, name: str, *, fails: bool = False) -> None:
        self.session.add(Item(name=name))
        self.mail(name)
        if fails:
            raise KeyError(name)


class Visit:
    """A component of a request that uses the session while it is created, and when it is closed."""


@bean(scope="request")
async def visit(stock: Stock) -> AsyncIterator[Visit]:
    await stock.session.execute(text("SELECT 1"))
    yield Visit()
    await stock.add("visited")


router = APIRouter()


@router.post("/visits")
async def post_visit(visit: Autowired[Visit]) -> None: ...


@router.post("/items/{name}")
async def post(name: str, stock: Autowired[Stock], fails: bool = False) -> None:
    await stock.add(name)
    await stock.session.flush()
    if fails:
        raise RuntimeError("after the write")


@router.post("/orphans/{name}")
async def post_orphan(name: str, stock: Autowired[Stock]) -> None:
    stock.session.add(Part(name=name, item="nothing"))
    await stock.mail(name)


@router.post("/parts/{name}")
async def post_parts(name: str, stock: Autowired[Stock]) -> None:
    await stock.add(name)
    with pytest.raises(KeyError):
        await stock.add_alone(f"{name}-failed", fails=True)
    with pytest.raises(IntegrityError):
        await stock.add_alone(name)
    await stock.add_alone(f"{name}-added")


@router.post("/first-part/{name}")
async def post_first_part(name: str, stock: Autowired[Stock]) -> None:
    """Nothing was used before the part, so it has no savepoint."""
    with pytest.raises(IntegrityError):
        await stock.add_alone(name)
    await stock.add(f"{name}-2")


@router.post("/caught/{name}")
async def post_caught(name: str, status: int, stock: Autowired[Stock]) -> Response:
    await stock.add(name)
    with pytest.raises(IntegrityError):
        await stock.session.flush()
    return Response(status_code=status)


@router.get("/counted/{name}")
async def count_view(name: str, stock: Autowired[Stock]) -> None:
    """Its first write is sent by the commit."""
    item = await stock.session.get_one(Item, name, with_for_update=True)
    await asyncio.sleep(0.01)
    item.pieces += 1


@router.post("/audited/{name}")
async def post_audited(name: str, stock: Autowired[Stock]) -> None:
    await stock.add_anyway(f"{name}-audit")
    await stock.add(name)
    raise RuntimeError("after the audit")


@router.post("/blocking/{name}")
def post_blocking(name: str, shelf: Autowired[Shelf], fails: bool = False) -> None:
    shelf.add(name)
    with pytest.raises(KeyError):
        shelf.add(f"{name}-failed", fails=True)
    if fails:
        raise RuntimeError("after the write")


@router.get("/stream")
async def stream(stock: Autowired[Stock]) -> StreamingResponse:
    async def rows() -> Iterator[str]:  # type: ignore[misc]
        for name in await stock.session.scalars(select(Item.name).order_by(Item.name)):
            yield f"{name} "

    return StreamingResponse(rows())


@router.post("/later/{name}")
async def post_later(name: str, stock: Autowired[Stock], tasks: BackgroundTasks) -> None:
    tasks.add_task(stock.add_alone, name)


@router.post("/together")
async def post_together(stock: Autowired[Stock]) -> None:
    await stock.session.execute(text("SELECT 1"))
    await asyncio.gather(stock.add_alone("one"), stock.add_alone("two"))


@router.post("/unfinished")
async def post_unfinished(stock: Autowired[Stock]) -> None:
    await stock.add("unfinished")
    begun = asyncio.Event()

    async def work() -> None:
        async with transaction():
            await stock.mail("unfinished")
            begun.set()
            await stock.goes_on.wait()
            with pytest.raises(TransactionError, match="outside of a transaction"):
                await stock.add("unfinished")

    stock.task = asyncio.create_task(work())
    await begun.wait()


@exception_handler(IntegrityError, status=409)
def exists(error: IntegrityError) -> str:
    return "it exists"


AUTO = (SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration)


@pytest.fixture(scope="module")
def shop(session_address: str) -> Iterator[ApplicationContext]:
    runner = ContextRunner(auto=AUTO, sources=[Stock, Shelf, visit, router, exists])
    with runner.properties({"server.enabled": False, "sql.url": session_address}).run() as context:

        async def create() -> None:
            async with context[AsyncEngine].begin() as connection:
                await connection.run_sync(Base.metadata.create_all)

        context.call(create())
        yield context


@pytest.fixture
def context(shop: ApplicationContext) -> ApplicationContext:
    async def clear() -> None:
        async with transaction():
            await shop[AsyncSession].execute(text("DELETE FROM items"))

    shop.call(clear())
    shop[Stock].mails.clear()
    shop[Shelf].mails.clear()
    return shop


@pytest.fixture
def client(context: ApplicationContext) -> Iterator[Client]:
    with Client(context) as client:
        yield client


def names(context: ApplicationContext) -> list[str]:
    return context.call(context[Stock].names())


@pytest.mark.slow
def test_a_request_is_one_transaction(context: ApplicationContext, client: Client) -> None:
    client.post("/items/tea").raise_for_status()
    assert (names(context), context[Stock].mails) == (["tea"], ["tea"])


def test_a_request_that_fails_after_a_write_leaves_no_row_and_no_mail(
    context: ApplicationContext, client: Client
) -> None:
    assert client.post("/items/tea?fails=1").status_code == 500
    assert (names(context), context[Stock].mails) == ([], [])


def test_an_error_of_the_database_has_the_status_of_its_handler(context: ApplicationContext, client: Client) -> None:
    client.post("/items/tea").raise_for_status()
    answer = client.post("/items/tea")
    assert (answer.status_code, answer.json()["detail"]) == (409, "it exists")


def test_a_commit_that_fails_decides_the_response(context: ApplicationContext, client: Client) -> None:
    assert client.post("/orphans/lid").status_code == 409
    assert context[Stock].mails == []


@pytest.mark.parametrize(("returned", "answered"), [(200, 500), (422, 422)])
def test_a_failed_flush_that_is_caught_is_no_success(
    context: ApplicationContext, client: Client, returned: int, answered: int
) -> None:
    client.post("/items/tea").raise_for_status()
    assert client.post(f"/caught/tea?status={returned}").status_code == answered
    assert context[Stock].mails == ["tea"]


def test_get_requests_that_change_an_object_lose_no_change(context: ApplicationContext) -> None:
    async def work() -> int:
        await context[Stock].add_alone("tea")
        async with AsyncClient(context) as client:
            for answer in await asyncio.gather(*(client.get("/counted/tea") for _ in range(4))):
                answer.raise_for_status()
        async with transaction():
            return (await context[AsyncSession].get_one(Item, "tea")).pieces

    assert context.call(work()) == 4


def test_components_of_the_request_use_its_transaction(context: ApplicationContext, client: Client) -> None:
    client.post("/visits").raise_for_status()
    assert (names(context), context[Stock].mails) == (["visited"], ["visited"])


def test_a_part_fails_alone_with_its_mails(context: ApplicationContext, client: Client) -> None:
    client.post("/parts/tea").raise_for_status()
    assert names(context) == ["tea", "tea-added"]
    assert context[Stock].mails == ["tea", "tea-added"]


@pytest.mark.slow
def test_a_part_without_a_savepoint_fails_alone_too(context: ApplicationContext, client: Client) -> None:
    client.post("/items/tea").raise_for_status()
    client.post("/first-part/tea").raise_for_status()
    assert names(context) == ["tea", "tea-2"]


def test_a_new_transaction_stays_committed(context: ApplicationContext, client: Client) -> None:
    assert client.post("/audited/tea").status_code == 500
    assert (names(context), context[Stock].mails) == (["tea-audit"], ["tea-audit"])


@pytest.mark.slow
def test_handlers_without_async_use_a_session(context: ApplicationContext, client: Client) -> None:
    client.post("/blocking/tea").raise_for_status()
    assert client.post("/blocking/cup?fails=1").status_code == 500
    assert (names(context), context[Shelf].mails) == (["tea"], ["tea"])


def test_a_thread_without_a_request_has_transactions(context: ApplicationContext) -> None:
    shelf = context[Shelf]
    with pytest.raises(KeyError):
        shelf.add("cup", fails=True)
    shelf.add("tea")
    with transaction():
        assert list(shelf.session.scalars(select(Item.name))) == ["tea"]
    assert shelf.mails == ["tea"]


@pytest.mark.slow
def test_a_stream_reads_in_the_transaction_of_its_request(context: ApplicationContext, client: Client) -> None:
    client.post("/items/cup").raise_for_status()
    client.post("/items/tea").raise_for_status()
    assert client.get("/stream").text == "cup tea "


def test_work_after_the_response_has_a_transaction_of_its_own(context: ApplicationContext, client: Client) -> None:
    client.post("/later/tea").raise_for_status()
    assert names(context) == ["tea"]


def test_databases_refuse_writes_of_reading_transactions(context: ApplicationContext) -> None:
    with pytest.raises(DBAPIError, match=r"(?i)read.?only"):
        context.call(context[Stock].write_in_a_reading_transaction())
    context.call(context[Stock].add_alone("tea"))  # on the same connection
    assert names(context) == ["tea"]


def test_concurrent_increments_are_retried_until_none_is_lost(context: ApplicationContext) -> None:
    stock = context[Stock]

    async def work() -> int:
        await stock.add_alone("tea")
        await asyncio.gather(*(stock.take_one_more("tea") for _ in range(8)))
        async with transaction():
            return (await stock.session.get_one(Item, "tea")).pieces

    assert context.call(work()) == 8


def test_parts_that_are_started_together_take_turns(context: ApplicationContext, client: Client) -> None:
    assert client.post("/together").status_code == 200
    assert (names(context), context[Stock].mails) == (["one", "two"], ["one", "two"])


@pytest.mark.slow
def test_nothing_is_committed_while_a_part_is_running(context: ApplicationContext, session_address: str) -> None:
    """The part fails when it goes on, and leaves neither rows nor mails."""
    settings = {"server.enabled": False, "sql.url": session_address, "sql.pool-timeout": "200ms"}
    with ContextRunner(auto=AUTO, sources=[Stock, Shelf, visit, router]).properties(settings).run() as hurried:
        stock = hurried[Stock]
        assert Client(hurried).post("/unfinished").status_code == 500

        async def go_on() -> None:
            stock.goes_on.set()
            with pytest.raises(TransactionError, match="ended before this part"):
                await stock.task

        hurried.call(go_on())
    assert (names(context), stock.mails) == ([], [])


def test_a_session_without_a_transaction_says_what_to_write(context: ApplicationContext) -> None:
    with pytest.raises(TransactionError, match="Mark the method with @transactional, or write `async with"):
        context.call(context[Stock].session.scalar(text("SELECT 1")))


def test_each_kind_of_session_is_for_its_kind_of_function(context: ApplicationContext) -> None:
    async def read() -> None:
        async with transaction():
            context[Session].scalar(text("SELECT 1"))

    with pytest.raises(TransactionError, match="Take an AsyncSession"):
        context.call(read())
    with transaction(), pytest.raises(TransactionError, match="Take a Session"):
        context[AsyncSession].add(Item(name="tea"))
    assert names(context) == []


def test_a_generator_cannot_be_transactional() -> None:
    with pytest.raises(TypeError, match="return a result"):

        @transactional
        async def rows() -> Iterator[int]:  # type: ignore[misc]
            yield 1

    with pytest.raises(ValueError, match="0 or more"):
        transactional(retries=-1)
