"""Containers of dependency-injector as sources, compared with the library on its own."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Iterator
from functools import partial
from typing import Annotated, Any, Self

import httpx
import pytest
from dependency_injector import containers, providers, resources
from dependency_injector.wiring import Closing, Provide, inject
from fastapi import APIRouter

from app_framework import Application, Autowired, Clock, Lazy, Named, bean, runner
from app_framework.boot.graph.wiring_problems import WiringError
from app_framework.testing import Client, ContextRunner


class Connection:
    def __init__(self, number: int = 0) -> None:
        self.number = number

    @classmethod
    def create(cls) -> Self:
        return cls()


class Mailer:
    def __init__(self, connection: Connection) -> None:
        self.connection = connection


class Pair:
    def __init__(self, first: Connection, second: Connection) -> None:
        self.both = [first, second]


def connect(closed: list[str], name: str = "connection", needs: object = None) -> Iterator[Connection]:
    yield Connection()
    closed.append(name)
    if name == "broken":
        raise OSError(name)


async def connect_async(closed: list[str]) -> AsyncIterator[Connection]:
    await asyncio.sleep(0)
    yield Connection()
    closed.append("connection")


class Connecting(resources.Resource[Connection]):
    def init(self) -> Connection:
        return Connection()


def declare(**members: object) -> Any:
    return type("Services", (containers.DeclarativeContainer,), members)


def run(*sources: object) -> Any:
    return ContextRunner(sources=sources).start()


@pytest.fixture(autouse=True)
def _own_folder(tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    "provider",
    [
        providers.Singleton(Connection),
        providers.ThreadSafeSingleton(Connection.create),
        providers.ThreadLocalSingleton(Connection),
        providers.Factory(partial(Connection, 1)),
        providers.Factory(providers.Factory(Connection), 1),
        providers.Object(Connection()),
        providers.Resource(connect, []),
        providers.Resource(contextlib.contextmanager(connect), []),
        providers.Resource(Connecting),
        providers.Dependency(Connection, default=providers.Factory(Connection)),
        providers.Selector(lambda: "a", a=providers.Factory(Connection), b=providers.Singleton(Connection)),
    ],
    ids=lambda each: type(each).__name__,
)
@pytest.mark.anyio
async def test_providers_keep_their_lifetimes(provider: object) -> None:
    services = declare(inner=providers.Container(declare(connection=provider)))
    alone = services()
    expected = {alone.inner.connection() for _ in range(4)}
    for source in (services, services()):
        async with run(Pair, source) as context:
            found = {*context[Pair].both, context[Connection], context[Connection]}
        assert [type(each) for each in found] == [type(each) for each in expected]


@pytest.mark.anyio
async def test_resources_close_after_their_users_even_if_one_fails() -> None:
    closed: list[str] = []
    log = providers.Object(closed)
    base = providers.Resource(connect, log, "base")
    top = providers.Resource(connect, log, "broken", providers.Singleton(Mailer, base))

    @bean
    def mailer(top: Connection) -> Iterator[Mailer]:
        yield Mailer(top)
        closed.append("bean")

    async with run(mailer, declare(base=base, top=top, unused=providers.Resource(connect, log))) as context:
        assert closed == []
    assert closed == ["bean", "broken", "base"]
    assert len(context.stop_failures) == 1


@pytest.mark.anyio
async def test_asynchronous_providers_are_awaited() -> None:
    closed: list[str] = []
    connection = providers.Resource(connect_async, providers.Object(closed))
    client = providers.Resource(httpx.AsyncClient, verify=False)
    services = declare(connection=connection, mailer=providers.Factory(Mailer, connection), client=client)

    async def send(mailer: Autowired[Mailer]) -> Connection:
        return mailer.connection

    async with run(services, Pair) as context:
        assert await context.run(send) is context[Connection] is context[Pair].both[0]
        await context.begin(httpx.AsyncClient)
        http = context[httpx.AsyncClient]
    assert (closed, http.is_closed) == (["connection"], True)


def test_a_script_looks_up_an_asynchronous_provider() -> None:
    closed: list[str] = []
    connection = providers.Resource(connect_async, providers.Object(closed))
    services = declare(mailer=providers.Factory(Mailer, connection))
    with Application("shop", sources=[services]).open() as context:
        assert type(context[Mailer].connection) is Connection
    assert closed == ["connection"]


@pytest.mark.slow
def test_each_request_calls_the_factory_or_its_override() -> None:
    router, numbers = APIRouter(), itertools.count(1)
    services = declare(connection=providers.Factory(Connection, providers.Callable(lambda: next(numbers))))()

    @router.get("/number")
    async def number(connection: Autowired[Connection]) -> int:
        return connection.number

    with ContextRunner(sources=[services, router]).only("web").run() as context:
        assert [Client(context).get("/number").json() for _ in range(3)] == [1, 2, 3]
        with services.connection.override(Connection(9)):
            assert Client(context).get("/number").json() == 9
        assert Client(context).get("/number").json() == 4


@pytest.mark.anyio
async def test_an_override_of_the_application_reaches_other_providers_until_the_stop() -> None:
    connection, fake = providers.Singleton(Connection), Connection()
    services = declare(connection=connection, mailer=providers.Factory(Mailer, connection))()
    for key in (Connection, "connection"):
        async with ContextRunner(sources=[services]).override(key, fake).start() as context:
            assert context[Mailer].connection is context[Connection] is fake
            with context.container.mailer.override("other"):
                assert context[Mailer] == "other"
        assert services.mailer().connection is not fake


@pytest.mark.anyio
async def test_the_start_names_providers_that_cannot_be_injected() -> None:
    services = declare(
        config=providers.Configuration(),
        vague=providers.Singleton(lambda: Connection(1)),
        mailer=providers.Factory(Mailer),
    )
    async with run(services) as context:
        vague, mailer = context.wiring.warnings
    assert "Services.vague" in vague
    assert "no argument for 'connection'" in mailer
    with pytest.raises(WiringError, match=r"Services\.vague .* its type is unknown"):
        ContextRunner(sources=[services, Pair]).prepare()


class Job:
    runs = 0

    @runner
    def work(self) -> None:
        self.runs += 1


def fail() -> Clock:
    raise AssertionError("nobody needs this provider")


class Legacy(containers.DeclarativeContainer):
    connection = providers.Singleton(Connection)
    fast = providers.Factory(Mailer, connection)
    slow = providers.Factory(Mailer, connection)
    pair = providers.Singleton(Pair, providers.Dependency(), connection)
    host = providers.Object("mail.example")
    clock = providers.Resource(fail)
    job = providers.Singleton(Job)


@pytest.mark.anyio
async def test_an_application_with_beans_that_call_its_container_is_wired_as_without_providers() -> None:
    @bean
    def shared(legacy: Legacy) -> Connection:
        return legacy.connection()

    @bean
    def job(legacy: Legacy) -> Job:
        return legacy.job()

    class User:
        def __init__(
            self,
            one: Connection,
            every: list[Connection],
            clock: Clock,
            mailer: Mailer | None,
            pair: Pair | None,
            host: str = "own",
        ) -> None:
            self.received = (every == [one], mailer, pair, host)

    async with run(Legacy, shared, job, User) as context:
        assert (context[User].received, context[Job].runs) == ((True, None, None, "own"), 1)


@pytest.mark.anyio
async def test_providers_have_names_and_their_marked_methods_run() -> None:
    async with run(Legacy) as context:
        assert context[Job].runs == 1
        assert context[Annotated[str, Named("legacy.host")]] == "mail.example"
        assert list(context[dict[str, Mailer]]) == ["fast", "slow"]


class Postman:
    def __init__(self, mailer: Lazy[Mailer]) -> None:
        self.mailer = mailer


@pytest.mark.slow
@pytest.mark.parametrize("opens", [connect, connect_async])
@pytest.mark.parametrize("kind", [providers.Factory, providers.ContextLocalSingleton])
def test_each_unit_has_and_closes_its_own_context_local_resource(opens: Any, kind: Any) -> None:
    router, closed, used = APIRouter(), [], set()
    connection = providers.ContextLocalResource(opens, providers.Object(closed))
    services = declare(connection=connection, mailer=kind(Mailer, connection))

    @router.get("/direct")
    async def direct(mailer: Autowired[Mailer], connection: Autowired[Connection]) -> None:
        used.update([mailer.connection, connection])

    @router.get("/lazy")
    def lazy(postman: Autowired[Postman]) -> None:
        used.add(postman.mailer.get().connection)

    async def nest(connection: Autowired[Connection]) -> None:
        async with context.request_scope() as inner:
            used.update([connection, await inner.get(Connection)])
        assert len(closed) == len(used) - 1
        raise KeyError

    with ContextRunner(sources=[services, router, Postman]).only("web").run() as context:
        for number, path in enumerate(["/direct", "/lazy"] * 2, 1):
            assert (Client(context).get(path).status_code, len(used), len(closed)) == (200, number, number)
        context.call(context.run(direct))
        with pytest.raises(KeyError):
            context.call(context.run(nest))
    assert (len(used), len(closed)) == (7, 7)


def test_a_context_local_resource_that_fails_to_close_fails_the_request() -> None:
    router, services = APIRouter(), declare(connection=providers.ContextLocalResource(connect, [], "broken"))

    @router.get("/order")
    async def order(connection: Autowired[Connection]) -> None: ...

    with ContextRunner(sources=[services, router]).only("web").run() as context:
        assert Client(context).get("/order").status_code == 500


def test_no_singleton_keeps_a_context_local_resource() -> None:
    connection = providers.ContextLocalResource(connect, [])
    services = declare(connection=connection, mailer=providers.Singleton(Mailer, connection))
    assert "Lazy[Connection]" in ContextRunner(sources=[services, Pair]).fails().description
    with ContextRunner(sources=[services]).run() as context:
        assert "Use a Factory" in context.wiring.warnings[0]


@inject
def find_wired(connection: Connection = Closing[Provide["wired"]]) -> Connection:
    return connection


@pytest.mark.slow
def test_a_container_class_leaves_the_wiring_of_an_instance(caplog: pytest.LogCaptureFixture) -> None:
    wiring = containers.WiringConfiguration(modules=[__name__])
    services = declare(wiring_config=wiring, wired=providers.Singleton(Connection))
    for _ in range(2):
        with ContextRunner(sources=[services]).run() as context:
            assert find_wired() is context[Connection]
    assert "List your instance" not in caplog.text
    own = services(wired=Connection(7))
    with ContextRunner(sources=[services]).run():
        assert find_wired().number == 7
    own.unwire()
    assert "List your instance" in caplog.text
