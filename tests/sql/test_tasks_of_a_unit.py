"""All code of a request or another unit of work is in one transaction, and none of its tasks writes after a failure."""

import asyncio
import contextvars
import threading
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import pytest
from fastapi import APIRouter, BackgroundTasks, Depends, FastAPI, HTTPException, Request, Response
from sqlalchemy import Engine, text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.routing import Mount, Route

from app_framework import Autowired, after_commit, component, on_event
from app_framework.boot import ApplicationContext, Events
from app_framework.messaging import Messages, message, on_message
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.sql import TransactionError, transaction, transactional
from app_framework.sql.autoconfigure import SqlAutoConfiguration
from app_framework.testing import Client, ContextRunner
from app_framework.web import exception_handler
from app_framework.web.autoconfigure import WebAutoConfiguration

INSERT = text("INSERT INTO notes VALUES (:name)")


@dataclass
class Noted:
    name: str


@message("notes.work")
@dataclass
class Work:
    name: str


class DeclinedError(Exception):
    pass


@component
class Notes:
    def __init__(self, async_session: AsyncSession, session: Session, events: Events) -> None:
        self.async_session, self.session, self.events = async_session, session, events
        self.mails: list[str] = []

    @on_event
    async def listen(self, event: Noted) -> None:
        await self.add(event.name)

    @on_message
    async def work(self, work: Work) -> str:
        await CASE.work()
        return work.name

    async def add(self, name: str) -> None:
        await self.async_session.execute(INSERT, {"name": name})

    def add_blocking(self, name: str) -> None:
        self.session.execute(INSERT, {"name": name})

    @transactional
    async def add_in_block(self, name: str) -> None:
        await self.add(name)

    @transactional
    def add_in_blocking_block(self, name: str) -> None:
        self.add_blocking(name)

    @transactional(new=True)
    async def add_alone(self, name: str) -> None:
        await self.add(name)

    @after_commit
    async def mail(self, name: str) -> None:
        self.mails.append(name)
        await self.add_in_block(name)


class Case:
    """The work of the running test. Handlers reach the database through it, and not through their parameters."""

    notes: Notes
    name: str
    work: Callable[[], Awaitable[object]]
    blocking_work: Callable[[], object]
    task: asyncio.Future[Any]
    goes_on: asyncio.Event

    def start_later(self, work: Callable[[], Awaitable[object]]) -> None:
        async def wait_and_work() -> None:
            await self.goes_on.wait()
            await work()

        self.task = asyncio.create_task(wait_and_work())

    async def finish(self) -> None:
        self.goes_on.set()
        await self.task


CASE = Case()
router = APIRouter()


@router.post("/plain")
async def plain() -> None:
    await CASE.work()


@router.post("/injected")
async def injected(notes: Autowired[Notes]) -> None:
    await CASE.work()


@router.post("/blocking")
def blocking() -> None:
    CASE.blocking_work()


@router.post("/background")
async def background(tasks: BackgroundTasks) -> None:
    tasks.add_task(CASE.work)


async def in_block() -> AsyncIterator[None]:
    async with transaction():
        yield
        await CASE.work()


@router.post("/around", dependencies=[Depends(in_block)])
async def around() -> None:
    await CASE.notes.add(CASE.name)


async def bare(request: Request) -> Response:
    await CASE.work()
    return Response()


async def keep_log(request: Request, call_next: Callable[[Request], Awaitable[Response]]) -> Response:
    if "log" in request.query_params:
        await CASE.notes.add_in_block(f"{CASE.name} before")
    response = await call_next(request)
    if "log" in request.query_params:
        await CASE.notes.add_in_block(f"{CASE.name} after")
    return response


@exception_handler(DeclinedError, status=402)
async def declined(error: DeclinedError) -> str:
    await CASE.notes.add_in_block(f"{CASE.name} declined")
    return "declined"


def mounted() -> Mount:
    api = FastAPI(middleware=[Middleware(BaseHTTPMiddleware, dispatch=keep_log)])
    api.include_router(router)
    return Mount("/mounted", api)


@pytest.fixture(scope="module")
def context(session_address: str) -> Iterator[ApplicationContext]:
    direct = APIRouter()
    direct.include_router(router)
    runner = ContextRunner(
        auto=(SqlAutoConfiguration, WebAutoConfiguration, SecurityAutoConfiguration, MessagingAutoConfiguration),
        sources=[Notes, direct, mounted(), Route("/bare", bare, methods=["POST"]), declined],
    )
    with runner.properties({"server.enabled": False, "sql.url": session_address}).run() as context:
        with context[Engine].begin() as connection:
            connection.execute(text("CREATE TABLE notes (name varchar(99))"))
        yield context


@pytest.fixture
def case(context: ApplicationContext) -> Case:
    CASE.notes, CASE.name, CASE.goes_on = context[Notes], uuid.uuid4().hex, asyncio.Event()
    return CASE


def stored(context: ApplicationContext) -> list[str]:
    """Return what follows the name of the case in each of its rows."""
    context.call(CASE.notes.add_in_block("other"))  # it would commit what was left on a pooled connection
    with context[Engine].connect() as connection:
        names = connection.scalars(text("SELECT name FROM notes WHERE name LIKE :name"), {"name": f"{CASE.name}%"})
        return sorted(each.removeprefix(CASE.name).strip() for each in names)


def post(context: ApplicationContext, path: str) -> int:
    with Client(context) as client:
        return client.post(path).status_code


def succeeds(context: ApplicationContext, unit: str) -> bool:
    """Run the work of the case as a unit."""
    if unit.startswith("/"):
        return post(context, unit) == 200
    with suppress(Exception):
        if unit == "message":
            context.call(context[Messages].request(Work(CASE.name), str))
        else:
            context.call(context.run(CASE.work) if unit == "job" else transactional(CASE.work)())
        return True
    return False


UNITS = ("/plain", "/injected", "/mounted/plain", "/bare", "job", "message", "block")
WRITES: dict[str, Callable[[], Awaitable[object]]] = {
    "session": lambda: CASE.notes.add(CASE.name),
    "block": lambda: CASE.notes.add_in_block(CASE.name),
    "listener": lambda: CASE.notes.events.publish(Noted(CASE.name)),
    "thread": lambda: asyncio.to_thread(CASE.notes.add_blocking, CASE.name),
    "block in a thread": lambda: asyncio.to_thread(CASE.notes.add_in_blocking_block, CASE.name),
    "executor": lambda: asyncio.get_running_loop().run_in_executor(None, CASE.notes.add_in_blocking_block, CASE.name),
    "after the commit": lambda: CASE.notes.mail(CASE.name),
}


@pytest.mark.slow
@pytest.mark.parametrize("unit", UNITS)
@pytest.mark.parametrize("fails", [False, True])
def test_every_write_shares_the_fate_of_its_unit(
    context: ApplicationContext, case: Case, unit: str, fails: bool
) -> None:
    for number, (way, write) in enumerate(WRITES.items(), 1):

        async def work(write: Callable[[], Awaitable[object]] = write) -> None:
            async with asyncio.TaskGroup() as group:
                group.create_task(await_result(write))
            if fails:
                raise HTTPException(409)

        case.work = work
        assert (succeeds(context, unit), len(stored(context))) == (not fails, 0 if fails else number), way


async def await_result(work: Callable[[], Awaitable[object]]) -> None:
    await work()


@pytest.mark.slow
@pytest.mark.parametrize("fails", [False, True])
def test_a_handler_without_async_is_one_transaction(context: ApplicationContext, case: Case, fails: bool) -> None:
    def work() -> None:
        case.notes.add_in_blocking_block(case.name)
        case.notes.add_blocking(case.name)
        if fails:
            raise HTTPException(409)

    case.blocking_work = work
    assert (succeeds(context, "/blocking"), stored(context)) == (not fails, [] if fails else ["", ""])


@pytest.mark.slow
@pytest.mark.parametrize("unit", UNITS)
@pytest.mark.parametrize("writes_first", [False, True])
def test_no_task_writes_after_a_failure(context: ApplicationContext, case: Case, unit: str, writes_first: bool) -> None:
    for way, write in WRITES.items():

        async def work(write: Callable[[], Awaitable[object]] = write) -> None:
            case.start_later(write)
            if writes_first:
                await case.notes.add(case.name)
            raise HTTPException(409)

        case.work, case.goes_on = work, asyncio.Event()
        assert not succeeds(context, unit)
        if way == "after the commit":
            context.call(case.finish())
        else:
            with pytest.raises(TransactionError, match=r"has failed.*new=True"):
                context.call(case.finish())
    assert (stored(context), case.name in case.notes.mails) == ([], False)


@pytest.mark.slow
@pytest.mark.parametrize("way", ["session", "connection", "threads", "connection in a thread"])
def test_a_running_statement_does_not_follow_the_rollback(context: ApplicationContext, case: Case, way: str) -> None:
    notes, row = case.notes, {"name": case.name}

    async def work() -> None:
        has_written = threading.Event()

        def keep_writing(write: Callable[[], object]) -> None:
            while True:
                write()
                has_written.set()

        async def keep_awaiting(write: Callable[[], Awaitable[object]]) -> None:
            while True:
                await write()
                has_written.set()

        writers: list[Awaitable[None]]
        if way == "session":
            writers = [keep_awaiting(lambda: notes.add(case.name)) for _ in range(2)]
        elif way == "connection":
            connection = await notes.async_session.connection()
            writers = [keep_awaiting(lambda: connection.execute(INSERT, row))]
        elif way == "threads":
            writers = [asyncio.to_thread(keep_writing, lambda: notes.add_blocking(case.name)) for _ in range(2)]
        else:
            held = await asyncio.to_thread(lambda: notes.session.connection())
            writers = [asyncio.to_thread(keep_writing, lambda: held.execute(INSERT, row))]
        case.task = asyncio.gather(*writers, return_exceptions=True)
        await asyncio.to_thread(has_written.wait, 30)
        raise HTTPException(409)

    case.work = work
    for _ in range(5):
        assert post(context, "/plain") == 409
        context.call(case.finish())
    assert stored(context) == []


@pytest.mark.parametrize("unit", UNITS)
def test_a_task_that_outlives_a_success_has_its_own_transaction(
    context: ApplicationContext, case: Case, unit: str
) -> None:
    async def begins_later() -> None:
        await case.notes.add(case.name)
        case.start_later(WRITES["block"])

    async def begins_at_the_end() -> None:
        await case.notes.add(case.name)
        case.task = asyncio.create_task(case.notes.add_in_block(case.name))

    for number, case.work in enumerate((begins_later, begins_at_the_end), 1):
        assert succeeds(context, unit)
        context.call(case.finish())
        assert len(stored(context)) == 2 * number


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["/plain", "/injected", "job"])
@pytest.mark.parametrize("first_writer", ["unit", "task"])
@pytest.mark.parametrize("task_fails", [False, True])
def test_a_block_that_outlives_a_success_goes_on_alone(
    context: ApplicationContext, case: Case, unit: str, first_writer: str, task_fails: bool
) -> None:
    @transactional
    async def slow(has_begun: asyncio.Event) -> None:
        if first_writer == "task":
            await case.notes.add(f"{case.name} task")
        has_begun.set()
        await case.goes_on.wait()
        await case.notes.add_in_block(f"{case.name} later")
        if task_fails:
            raise DeclinedError

    async def work() -> None:
        if first_writer == "unit":
            await case.notes.add(f"{case.name} unit")
        case.task = asyncio.create_task(slow(has_begun := asyncio.Event()))
        await has_begun.wait()

    case.work = work
    assert succeeds(context, unit)
    with suppress(DeclinedError):
        context.call(case.finish())
    assert stored(context) == (["later", first_writer] if not task_fails else ["unit"] * (first_writer == "unit"))


def test_a_task_of_a_failed_block_cannot_write_into_its_request(context: ApplicationContext, case: Case) -> None:
    async def work() -> None:
        with suppress(DeclinedError):
            async with transaction():
                case.start_later(WRITES["session"])
                raise DeclinedError
        with pytest.raises(TransactionError, match="has failed"):
            await case.finish()
        await case.notes.add(f"{case.name} request")

    case.work = work
    assert (post(context, "/plain"), stored(context)) == (200, ["request"])


@pytest.mark.slow
def test_a_task_waits_for_a_commit_that_may_fail(context: ApplicationContext, case: Case) -> None:
    async def work() -> None:
        await case.notes.add(case.name)
        await case.notes.async_session.run_sync(lambda session: Session.rollback(session))  # so the commit fails
        case.task = asyncio.create_task(case.notes.add_in_block(case.name))

    case.work = work
    assert post(context, "/plain") == 500
    with pytest.raises(TransactionError, match="has failed"):
        context.call(case.finish())
    assert stored(context) == []


@pytest.mark.parametrize("path", ["/mounted/plain?log", "/mounted/injected?log"])
def test_work_around_a_failed_route_has_its_own_transactions(
    context: ApplicationContext, case: Case, path: str
) -> None:
    async def work() -> None:
        await case.notes.add_alone(f"{case.name} alone")
        await context.run(case.notes.add, f"{case.name} job")
        await case.notes.add(case.name)
        case.start_later(lambda: case.notes.add_alone(f"{case.name} task"))
        raise DeclinedError

    case.work = work
    assert post(context, path) == 402
    context.call(case.finish())
    assert stored(context) == ["after", "alone", "before", "declined", "job", "task"]


def test_a_background_task_that_fails_is_no_failure_of_its_request(context: ApplicationContext, case: Case) -> None:
    async def work() -> None:
        await case.notes.add_in_block(case.name)
        case.start_later(WRITES["block"])
        raise KeyError

    case.work = work
    assert post(context, "/background") == 200
    context.call(case.finish())
    assert stored(context) == ["", ""]


@pytest.mark.slow
@pytest.mark.parametrize("fails", [False, True])
def test_a_block_around_a_yield_ends_before_the_response(context: ApplicationContext, case: Case, fails: bool) -> None:
    async def work() -> None:
        if fails:
            raise HTTPException(409)

    case.work = work
    assert (post(context, "/around"), stored(context)) == ((409, []) if fails else (200, [""]))


@pytest.mark.slow
def test_a_request_does_not_inherit_the_failure_of_another(context: ApplicationContext, case: Case) -> None:
    """Servers start a request in the context of the code that has last resumed reading from its connection."""
    left: list[contextvars.Context] = []

    async def fail() -> None:
        await case.notes.add(case.name)
        left.append(contextvars.copy_context())
        raise HTTPException(409)

    case.work = fail
    assert post(context, "/injected") == 409
    case.work = WRITES["block"]
    assert (left[0].run(post, context, "/plain"), stored(context)) == (200, [""])
