"""Units of work outside of requests: `app.open()`, `@app.unit`, `context.run` and `af exec`."""

from __future__ import annotations

import asyncio
import inspect
import signal
import sqlite3
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

import click
import pytest
from click.testing import CliRunner, Result
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session
from starlette.requests import Request

from app_framework import (
    Application,
    ApplicationContext,
    Autowired,
    ConfigProperties,
    Lazy,
    Lifecycle,
    after_commit,
    bean,
    component,
    runner,
)
from app_framework.boot import Events, NodeOnlyError
from app_framework.cli.program import program
from app_framework.database import Database
from app_framework.documents import DocumentDatabases
from app_framework.errors import FrameworkError
from app_framework.messaging import Messenger
from app_framework.olap import Manager
from app_framework.testing import ContextRunner, rolled_back
from app_framework.web import WebServer
from tests.docs.conftest import announce
from tests.messaging.conftest import start_server

INSERT = text("INSERT INTO orders VALUES (:item)")
happened: list[str] = []


@dataclass
class Filled:
    item: str


class ShopProperties(ConfigProperties, prefix="shop"):
    brand: str = ""


class Supplier:
    pass


@bean
async def supplier() -> AsyncIterator[Supplier]:
    happened.append("connected")
    yield Supplier()
    happened.append("closed")


@component(scope="request")
class Basket:
    pass


@component
@dataclass
class Orders(Lifecycle):
    session: AsyncSession
    events: Events
    basket: Lazy[Basket]
    request: Lazy[Request]
    messenger: Lazy[Messenger]

    async def fill(self, item: str) -> Basket:
        await self.session.execute(INSERT, {"item": item})
        await self.events.publish(Filled(item))
        if item == "nothing":
            raise ValueError("sold out")
        return self.basket.get()

    @runner
    async def start(self) -> None:
        happened.append("started")

    async def stop(self) -> None: ...


@component
class Mail:
    @after_commit
    async def send(self, event: Filled) -> None:
        happened.append(event.item)


@component
@dataclass
class Announcer:
    messenger: Messenger


app = Application("shop", sources=[supplier, Basket, Orders, Mail, Announcer])


@app.unit
async def fill(orders: Autowired[Orders], item: str) -> None:
    await orders.fill(item)


@app.cli.command()
@click.argument("item")
@click.option("--code", type=int)
@app.unit
def restock(item: str, session: Autowired[Session], shop: Autowired[ShopProperties], code: int | None) -> int:
    session.execute(INSERT, {"item": shop.brand + item})
    if item == "nothing":
        raise ValueError("sold out")
    if code is not None:
        click.get_current_context().exit(code)
    return 7


@app.cli.command()
@app.unit
def stopped(session: Autowired[Session], supplier: Autowired[Supplier]) -> None:
    session.execute(INSERT, {"item": "tea"})
    signal.raise_signal(signal.SIGTERM)


@app.cli.command()
async def forgotten() -> None: ...


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    announce(tmp_path / "starters", "sql", monkeypatch)
    monkeypatch.chdir(tmp_path)
    Path("application.yml").write_text("sql: {url: 'sqlite:///shop.db', migrations: migrations}\nserver: {port: 0}")
    ask("CREATE TABLE orders (item)")
    happened.clear()
    yield
    app.caller.close_if_idle()


def ask(statement: str = "SELECT item FROM orders") -> list[str]:
    with closing(sqlite3.connect("shop.db")) as connection:
        return [item for (item,) in connection.execute(statement)]


def execute(*words: str) -> Result:
    return CliRunner().invoke(program, ["exec", f"{__name__}:app", *words])


def test_a_script_creates_what_it_uses_and_starts_nothing() -> None:
    with app.open() as shop:
        assert shop.run(shop[Orders].fill, "tea") is not shop.run(shop[Orders].fill, item="milk")
        with pytest.raises(ValueError, match="sold out"):
            shop.run(fill, "nothing")
        assert shop[Supplier] is shop[Supplier]
    assert (ask(), happened) == (["tea", "milk"], ["tea", "milk", "connected", "closed"])
    assert {each.name for each in Path().iterdir()} == {"application.yml", "shop.db", "starters"}
    with pytest.raises(FrameworkError, match="is closed"):
        shop[Orders]


@pytest.mark.slow
def test_components_of_a_node_are_refused_with_their_path() -> None:
    with app.open() as shop:
        with pytest.raises(NodeOnlyError, match="announcer -> messenger -> messengers"):
            shop[Announcer]
        with pytest.raises(NodeOnlyError):
            shop[Orders].messenger.get()
        for wanted in (DocumentDatabases, WebServer):
            with pytest.raises(NodeOnlyError, match=r"Action:\s+Ask the running node with app_framework\.client"):
                shop[wanted]


@pytest.mark.slow
def test_no_component_that_a_script_can_get_touches_the_files_of_a_node() -> None:
    Path("sales.csv").write_text("item,pieces\ntea,1\n")
    settings = {
        "cluster.node.name": "a",
        "database.tables.sales.source.csv": "sales.csv",
        "schemas.Sales": {"base": "sales", "cubes": {"sales": {"dimensions": {"Item": ["item"]}}}},
    }
    before = set(Path().iterdir())
    with app.open(properties=settings | {"management.audit.keep": "1d"}) as shop:
        for wanted in (Manager, Database):
            with pytest.raises(NodeOnlyError):
                shop[wanted]
        for name in shop[ApplicationContext].wiring.order:
            with suppress(NodeOnlyError):
                shop.get(object, name)
    assert set(Path().iterdir()) == before


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{"messaging.type": "nats"}, {"cluster.node.name": "a"}], ids=["alone", "cluster"])
def test_a_script_has_a_messenger_on_external_servers(settings: dict[str, str], tmp_path: Path) -> None:
    server = start_server(tmp_path / "nats", "external")
    login = server.settings.credentials.app
    try:
        nats = {"nats.servers": [server.client_url], "nats.user": login.name, "nats.password": login.password}
        with app.open(properties=settings | nats) as shop:
            shop.run(shop[Messenger].publish, "orders", b"tea")
            assert (shop[Messenger].protocol, shop[Messenger].traffic.messages_sent) == ("nats", 1)
    finally:
        asyncio.run(server.stop())


@pytest.mark.slow
def test_a_blocking_function_keeps_its_thread_unless_that_has_an_event_loop() -> None:
    def write(session: Autowired[Session]) -> threading.Thread:
        session.execute(INSERT, {"item": "tea"})
        return threading.current_thread()

    async def cell() -> threading.Thread:
        return shop.run(write)

    with app.open() as shop:
        assert shop.run(write) is threading.current_thread() is not asyncio.run(cell())
    assert ask() == ["tea", "tea"]


@pytest.mark.slow
def test_a_nested_unit_has_its_own_transaction() -> None:
    async def outer(context: Autowired[ApplicationContext], basket: Autowired[Basket]) -> None:
        await context.run(fill, "inner")
        assert await context[Orders].fill("outer") is basket
        with pytest.raises(FrameworkError, match=r"await context\.run"):
            fill("blocking")
        raise KeyError

    with app.open() as shop, suppress(KeyError):
        shop.run(outer)
    assert ask() == happened == ["inner"]


@pytest.mark.slow
def test_an_interrupted_unit_is_rolled_back() -> None:
    async def hang(orders: Autowired[Orders]) -> None:
        await orders.fill("tea")
        signal.pthread_kill(waiting, signal.SIGUSR1)
        await asyncio.Event().wait()

    waiting, before = threading.get_ident(), signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with app.open() as shop:
            with pytest.raises(KeyboardInterrupt):
                shop.run(hang)
            fill("milk")
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert ask() == ["milk"]


@pytest.mark.slow
def test_a_job_uses_the_running_application_or_opens_one() -> None:
    assert str(inspect.signature(fill)).startswith("(item: str)")
    fill("tea")
    with ContextRunner.of(app).properties({"server.enabled": False}).run() as context, rolled_back(context):
        fill("in a test")
    assert ask() == ["tea"]


@pytest.mark.slow
def test_exit_code_0_of_a_command_means_committed() -> None:
    assert execute("--shop.brand=green ", "restock", "tea:1").exit_code == 0
    assert execute("restock", "milk", "--code", "0").exit_code == 0
    assert execute("restock", "salt", "--code=3").exit_code == 3
    assert execute("restock").exit_code == 2
    failed = execute("restock", "nothing")
    assert (failed.exit_code, ask()) == (1, ["green tea:1", "milk"])
    assert "ValueError: sold out\n  It was raised at test_units.py:" in failed.output


def test_a_terminated_command_rolls_back_and_closes_its_components() -> None:
    assert (execute("stopped").exit_code, ask(), happened) == (143, [], ["connected", "closed"])


@pytest.mark.slow
def test_errors_around_commands_are_explained() -> None:
    assert "restock" in execute().output
    assert "Add @app.unit" in execute("forgotten").output
    assert "Did you mean: brand" in execute("--shop.brnd=x", "restock", "tea").output
    assert "(restock) failed: no such table" in execute("--sql.url=sqlite:///empty.db", "restock", "tea").output
    Path("migrations").mkdir()
    Path("migrations/first.py").write_text("revision, down_revision = 'first', None")
    refused = execute("restock", "tea").output
    assert (refused.count("Description:"), refused.split()[-3:]) == (1, ["Run", "`af", "migrate`."])
    with pytest.raises(TypeError, match="below the other decorators"):
        app.unit(restock)
