"""`commit()`, `rollback()`, `begin()` and `close()` of the injected session, compared with a plain session."""

from __future__ import annotations

import asyncio
import inspect
import random
from collections.abc import Awaitable, Callable, Iterator
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from fastapi import APIRouter, HTTPException
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column
from sqlalchemy.util import await_only, greenlet_spawn

from app_framework import ApplicationContext, Autowired, after_commit
from app_framework.sql import DiscardedChangesError, TransactionError, rollback_only, transaction
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import Client, ContextRunner, rolled_back
from app_framework.web.autoconfigure import WebAutoConfiguration


class Base(DeclarativeBase):
    pass


class Entry(Base):
    __tablename__ = "entries"
    id: Mapped[int] = mapped_column(primary_key=True)
    number: Mapped[int] = mapped_column(unique=True)


NUMBERS = sa.select(Entry.number).order_by(Entry.number)
STEPS = (
    *(
        "add",
        "add",
        "insert",
        "raw",
        "read",
        "flush",
        "commit",
        "commit",
        "rollback",
        "duplicate",
        "with",
        "with fails",
    ),
    *("begin", "begin fails", "savepoint", "savepoint fails", "savepoint commits", "savepoint rolls back"),
)
mails: list[int] = []
handlers: list[Callable[[Any, Callable[..., Any]], object]] = []
router = APIRouter()


@after_commit
def mail(number: int) -> None:
    mails.append(number)


class Awaited:
    """Lets blocking code in a greenlet use an object with `async`, so that the steps are written once."""

    def __init__(self, target: Any) -> None:
        self._target = target

    def __getattr__(self, name: str) -> Any:
        def call(*arguments: object) -> Any:
            result = getattr(self._target, name)(*arguments)
            result = await_only(result) if inspect.iscoroutine(result) else result
            return Awaited(result) if hasattr(result, "__aenter__") else result

        return call

    def __enter__(self) -> None:
        await_only(self._target.__aenter__())

    def __exit__(self, *error: object) -> None:
        await_only(self._target.__aexit__(*error))


@router.post("/async")
async def serve(session: Autowired[AsyncSession]) -> Any:
    return await greenlet_spawn(handlers.pop(), Awaited(session), lambda **given: Awaited(transaction(**given)))


@router.post("/blocking")
def serve_blocking(session: Autowired[Session]) -> Any:
    return handlers.pop()(session, transaction)


def take_step(session: Any, step: str, number: int) -> object:
    def add() -> None:
        session.add(Entry(number=number))
        mail(number)

    match step.split():
        case ["add"]:
            add()
        case ["insert" | "raw"]:
            (session if step == "insert" else session.connection()).execute(sa.insert(Entry).values(number=number))
            mail(number)
        case ["read"]:
            return list(session.scalars(NUMBERS))
        case ["duplicate"]:
            add()
            add()
            with pytest.raises(sa.exc.IntegrityError):
                session.commit()
            session.rollback()
        case ["with" | "begin" | "savepoint" as kind, *end]:
            if kind != "savepoint":
                session.commit()
            block = session if kind == "with" else session.begin() if kind == "begin" else session.begin_nested()
            with suppress(KeyError), block:
                add()
                session.flush()
                if end == ["fails"]:
                    raise KeyError
                if end or kind == "with":
                    (session.rollback if "back" in end else session.commit)()
        case _:
            getattr(session, step)()
    return None


@pytest.fixture(scope="module")
def running(session_address: str) -> Iterator[ApplicationContext]:
    runner = ContextRunner(auto=[SqlAutoConfiguration, WebAutoConfiguration], sources=[router])
    with runner.properties({"sql.url": session_address, "server.enabled": False}).run() as context:
        Base.metadata.create_all(context[sa.Engine])
        yield context


@pytest.fixture
def context(running: ApplicationContext) -> ApplicationContext:
    take_rows(running)
    mails.clear()
    return running


def take_rows(context: ApplicationContext) -> list[int]:
    with context[sa.Engine].begin() as connection:
        return sorted(connection.scalars(sa.delete(Entry).returning(Entry.number)))


def compare(context: ApplicationContext, client: Client, seed: int) -> None:
    chance = random.Random(seed)
    steps = list(enumerate(chance.choices(STEPS, k=chance.randint(2, 8)), 1))
    place = chance.choice(["unit", "unit", "block", "later block", "new block"])
    end = chance.choice(["returns", "returns", "raises", "rollback_only"])
    path, is_test = chance.choice(["/async", "/blocking"]), chance.random() < 0.3
    before = [0] if place == "later block" else []

    with Session(context[sa.Engine], expire_on_commit=False) as plain:
        plain.add_all(Entry(number=each) for each in before)
        plain.commit()
        expected_reads = [take_step(plain, step, number) for number, step in steps]
        if end == "returns":
            plain.commit()
    rows = take_rows(context)
    rows = rows if end == "returns" or place == "unit" else before
    mails.clear()
    reads: list[object] = []

    def handle(session: Any, block: Callable[..., Any]) -> None:
        for each in before:
            take_step(session, "add", each)
        with suppress(LookupError), nullcontext() if place == "unit" else block(new=place == "new block"):
            reads.extend(take_step(session, step, number) for number, step in steps)
            if end == "raises":
                raise HTTPException(409) if place == "unit" else LookupError
            if end == "rollback_only":
                rollback_only()

    handlers[:] = [lambda session, _: take_step(session, "read", 0), handle]
    with rolled_back(context, blocking=path == "/blocking") if is_test else nullcontext():
        found = client.post(path).status_code, client.post(path).json(), mails, reads
    status = 409 if (place, end) == ("unit", "raises") else 200
    assert found == (status, rows, rows, expected_reads), (seed, place, end, path, is_test, steps)
    assert take_rows(context) == ([] if is_test else rows)


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [range(25), pytest.param(range(25, 300), marks=pytest.mark.acceptance)], ids=str)
def test_generated_calls_have_the_effect_of_a_plain_session(context: ApplicationContext, seeds: range) -> None:
    with Client(context) as client:
        for seed in seeds:
            compare(context, client, seed)


def run(context: ApplicationContext, work: Callable[[AsyncSession], Awaitable[Any]]) -> Any:
    return context.call(context.run(work, context[AsyncSession]))


@pytest.mark.parametrize("step", ["add", "insert", "raw"])
def test_work_whose_changes_are_closed_away_fails(context: ApplicationContext, step: str) -> None:
    async def close(session: AsyncSession) -> None:
        await greenlet_spawn(take_step, Awaited(session), step, 1)
        await session.close()

    async def fail_in_library(session: AsyncSession) -> None:
        await greenlet_spawn(take_step, Awaited(session), step, 1)
        with suppress(KeyError):
            async with session:
                raise KeyError

    for work in (close, fail_in_library):
        with pytest.raises(DiscardedChangesError):
            run(context, work)
    assert (take_rows(context), mails) == ([], [])


def test_a_block_stays_atomic_and_refuses_a_commit_after_rollback_only(context: ApplicationContext) -> None:
    async def work(session: AsyncSession) -> None:
        async with transaction():
            session.add(Entry(number=1))
            await session.run_sync(lambda inner: inner.commit())
            rollback_only()
            with pytest.raises(TransactionError, match="after `rollback_only"):
                await session.commit()

    run(context, work)
    assert take_rows(context) == []


def test_tasks_take_turns(context: ApplicationContext) -> None:
    async def work(session: AsyncSession) -> list[Any]:
        return await asyncio.gather(*(session.scalar(sa.select(sa.literal(each))) for each in range(5)))

    assert run(context, work) == [0, 1, 2, 3, 4]


def test_libraries_can_inspect_the_session_anywhere(context: ApplicationContext) -> None:
    session, blocking = context[AsyncSession], context[Session]
    assert [isinstance(each, AsyncSession) for each in (session, blocking)] == [True, False]
    assert isinstance(blocking, Session)
    assert session.bind.dialect.name == blocking.get_bind().dialect.name == context[sa.Engine].dialect.name
    assert session.info.get("tenant") is None


def test_an_async_test_is_rolled_back(context: ApplicationContext, session_address: str) -> None:
    async def test() -> None:
        runner = ContextRunner(auto=[SqlAutoConfiguration]).properties({"sql.url": session_address})
        async with runner.start() as own, rolled_back(own), own.unit():
            own[AsyncSession].add(Entry(number=1))
            await own[AsyncSession].commit()

    asyncio.run(test())
    assert take_rows(context) == []


@pytest.mark.slow
def test_calls_wait_for_all_databases_with_changes(tmp_path: Path) -> None:
    async def work(session: Autowired[AsyncSession], crm: Autowired[AsyncSession]) -> None:
        await session.execute(sa.text("CREATE TABLE first (a)"))
        mail(1)
        await crm.rollback()
        await session.commit()
        for each in (session, crm):
            await each.execute(sa.text("CREATE TABLE second (a)"))
        mail(2)
        await session.commit()
        raise KeyError

    mails.clear()
    urls = {"sql.url": f"sqlite:///{tmp_path}/a.db", "sql.databases.crm.url": f"sqlite:///{tmp_path}/b.db"}
    with ContextRunner(auto=[SqlAutoConfiguration]).properties(urls).run() as context, pytest.raises(KeyError):
        context.call(context.run(work))
    assert mails == [1]


@pytest.mark.slow
def test_a_task_that_outlives_its_transaction_cannot_write(context: ApplicationContext, session_address: str) -> None:
    async def test() -> None:
        ended = asyncio.Event()

        async def write_later() -> None:
            execute = own[AsyncSession].execute
            await ended.wait()
            await execute(sa.insert(Entry).values(number=2))

        async with ContextRunner(auto=[SqlAutoConfiguration]).properties({"sql.url": session_address}).start() as own:
            async with own.unit():
                late = asyncio.create_task(write_later())
                await own[AsyncSession].execute(sa.insert(Entry).values(number=1))
            ended.set()
            with pytest.raises(TransactionError):
                await late

    asyncio.run(test())
    assert take_rows(context) == [1]


def test_rollback_only_is_refused_outside_of_a_transaction() -> None:
    with pytest.raises(TransactionError, match="outside of a transaction"):
        rollback_only()
