"""Typed messages without a database: in memory, over NATS and in a simulated cluster."""

import asyncio
import json
import threading
from collections.abc import AsyncIterator
from contextvars import ContextVar
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

import nats
import pytest
from fastapi import APIRouter, HTTPException
from pydantic import BaseModel, Field

from app_framework import Application, Autowired, Lifecycle, bean, component, on_event
from app_framework.errors import FrameworkError, UserError
from app_framework.messaging import (
    Delivery,
    Messages,
    Messenger,
    PayloadTooLargeError,
    RemoteError,
    message,
    on_message,
)
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.messaging.server import NatsServer
from app_framework.testing import Client, ContextRunner, DistributionTestHelper, MessageTester
from app_framework.testing.virtual_time import run_virtually
from tests.messaging.typed.nats_settings import over_nats


@message("stock.sold")
class Sold(BaseModel):
    item: str = Field(alias="itemName")


@message("prices.get")
@dataclass(frozen=True, slots=True)
class GetPrices:
    item: str


@component
class Stock:
    def __init__(self) -> None:
        self.once: list[str] = []
        self.everywhere: list[str] = []

    @on_message
    async def count(self, sold: Sold) -> None:
        if sold.item == "air":
            raise KeyError("not in stock")
        self.once.append(sold.item)

    @on_message(every_node=True)
    def refresh(self, sold: Sold, messages: Messages) -> None:
        self.everywhere.append(f"{sold.item} {messages.request_sync(GetPrices(sold.item), list[Decimal])[0]}")

    @on_message
    async def price(self, question: GetPrices) -> list[Decimal]:
        if not question.item:
            raise UserError("name an item")
        return [Decimal("4.20")]


router = APIRouter()


@router.post("/async/{item}")
async def sell(item: str, messages: Autowired[Messages]) -> None:
    await messages.publish(Sold(itemName=item))
    if item == "refused":
        raise HTTPException(409)


@router.post("/sync/{item}")
def sell_in_thread(item: str, messages: Autowired[Messages]) -> None:
    messages.publish(Sold(itemName=item))
    if item == "refused":
        raise HTTPException(409)


app = Application("shop", sources=[Stock, router])
bare = ContextRunner(auto=[MessagingAutoConfiguration])


@pytest.mark.slow
@pytest.mark.parametrize("has_server", [False, True])
def test_listeners_hear_what_successful_requests_publish(shared_server: NatsServer, has_server: bool) -> None:
    runner = ContextRunner.of(app).properties(over_nats(shared_server) if has_server else {})
    with runner.properties({"server.enabled": False}).run() as context, Client(context) as client:
        tester = MessageTester(context)
        for path in ("/async/tea", "/async/refused", "/sync/refused", "/sync/milk"):
            client.post(path)
        tester.wait_until_delivered()
        assert [each.item for each in tester.published] == context[Stock].once == ["tea", "milk"]
        assert context[Stock].everywhere == ["tea 4.20", "milk 4.20"]
        with pytest.raises(RemoteError, match="name an item"):
            context[Messages].request_sync(GetPrices(""), list[Decimal])


@pytest.mark.slow
def test_a_plain_nats_program_and_a_script_are_the_other_side(shared_server: NatsServer, tmp_path: Any) -> None:
    async def talk() -> None:
        login = shared_server.connection()
        async with await nats.connect(list(login.servers), user=login.user, password=login.password) as client:
            sold = await client.subscribe("stock.sold")
            assert (await client.request("prices.get", b'{"item": "tea"}', 30)).data == b'["4.20"]'
            refusal = (await client.request("prices.get", b"{}", 30)).headers
            assert refusal["Nats-Service-Error"] == "the payload is not a valid GetPrices: item: Field required"
            with app.open(properties=over_nats(shared_server), directory=tmp_path) as script:
                await script[Messages].publish(Sold(itemName="tea"))
            assert json.loads((await sold.next_msg(30)).data) == {"itemName": "tea"}
            await client.publish("stock.sold", b'{"itemName": "milk", "addedLater": 1}')
            await sold.next_msg(30)

    with ContextRunner.of(app).properties({**over_nats(shared_server), "server.enabled": False}).run() as context:
        asyncio.run(talk())
        MessageTester(context).wait_until_delivered()
        assert context[Stock].once == ["tea", "milk"]
    with app.open(directory=tmp_path) as script, pytest.raises(FrameworkError, match=r"nats\.servers"):
        script[Messages].publish(Sold(itemName="tea"))


@pytest.mark.slow
def test_a_listener_runs_on_one_node_or_on_all(distribution: DistributionTestHelper) -> None:
    nodes = distribution.cluster(app)
    tester = MessageTester(*(each.context for each in nodes))
    nodes[0].client.post("/async/a")
    nodes[1].client.post("/sync/b")
    nodes[2].run(nodes[2][Messages].publish(Sold(itemName="c")))
    nodes[0].run(tester.delivered())
    assert sorted(item for each in nodes for item in each[Stock].once) == ["a", "b", "c"]
    assert [len(each[Stock].everywhere) for each in nodes] == [3, 3, 3]


def test_failures_are_counted_and_stop_nothing(caplog: pytest.LogCaptureFixture) -> None:
    with bare.sources(Stock).run() as context:
        tester, messages = MessageTester(context), context[Messages]
        context.call(messages.publish(Sold(itemName="air")))
        context.call(context[Messenger].publish("stock.sold", b"\xff["))
        with pytest.raises(PayloadTooLargeError):
            messages.publish(Sold(itemName="x" * (1 << 20)))
        with pytest.raises(TypeError, match="not a valid GetPrices"):
            messages.publish(GetPrices(7))
        with pytest.raises(TypeError, match="dict is not a message"):
            messages.publish({})
        messages.publish(Sold(itemName="tea"))
        with pytest.raises(AssertionError, match="not in stock"):
            tester.wait_until_delivered()
        assert (context[Stock].once, context[Messenger].traffic.errors) == (["tea"], 3)
    assert "stock.count failed" in caplog.text
    assert "not a valid Sold" in caplog.text


def test_each_message_is_a_unit_from_the_start_to_the_stop() -> None:
    steps, tenant = [], ContextVar("tenant", default="nobody")

    class Ledger: ...

    @bean(scope="request")
    async def ledger() -> AsyncIterator[Ledger]:
        yield Ledger()
        steps.append("closed")

    @component(scope="request")
    class Clerk:
        @on_message
        async def note(self, sold: Sold, ledger: Autowired[Ledger]) -> None:
            await asyncio.sleep(0.02)
            steps.append(f"{sold.item} after {tenant.get()}")
            tenant.set(sold.item)

    @component
    class Opening(Lifecycle):
        def __init__(self, messages: Messages) -> None:
            self.messages = messages

        async def start(self) -> None:
            for item in ("tea", "milk"):
                await self.messages.publish(Sold(itemName=item))

        async def stop(self) -> None:
            steps.append("stopped")

        @on_event
        def see(self, sold: Sold) -> None:
            steps.append("event")

    with bare.sources(ledger, Clerk, Opening).run() as context:
        assert not context.wiring.warnings
    assert steps == ["event", "event", "tea after nobody", "closed", "milk after nobody", "closed", "stopped"]


def test_a_listener_has_its_own_timeouts_and_is_cancelled_by_a_late_stop() -> None:
    begun = threading.Event()

    @component
    class Stuck:
        @on_message
        async def wait(self, sold: Sold) -> None:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.001):
                    await asyncio.Event().wait()
            begun.set()
            await asyncio.Event().wait()

    with bare.sources(Stuck).properties({"messaging.drain-timeout": "10ms"}).run() as context:
        traffic = context[Messenger].traffic
        for item in "abc":
            context[Messages].publish(Sold(itemName=item))
        assert begun.wait(60)
    assert traffic.errors == 3


def test_all_errors_are_named_with_their_lines() -> None:
    @component
    class Wrong:
        @on_message
        def a(self, sold: dict) -> None: ...
        @on_message(durable="stock")
        def b(self, sold: Sold) -> None: ...
        @on_message(attempts=3)
        def c(self, sold: Sold) -> None: ...
        @on_message
        def d(self, sold: Sold, delivery: Delivery) -> None: ...
        @on_message
        def e(self, question: GetPrices) -> int: ...
        @on_message
        def f(self, sold: Sold) -> threading.Thread: ...
        @on_message(durable=True)
        def g(self, sold: Sold) -> None: ...
        @on_message
        def h(self) -> None: ...

    failure = bare.sources(Stock, Wrong).fails()
    with pytest.raises(FrameworkError) as checked:
        bare.sources(Stock, Wrong).prepare().check()
    for name in "abcdefgh":
        place = f"test_typed_messages.py:{getattr(Wrong, name).__code__.co_firstlineno}: Wrong.{name}"
        assert place in failure.description
        assert place in str(checked.value)
    assert "Set sql.url" in failure.action


@pytest.mark.slow
def test_listeners_that_would_never_run_are_refused() -> None:
    @bean
    def hidden() -> object:
        return Stock()

    assert (
        "starter-messaging" in (action := ContextRunner().sources(Stock).fails().action)
        or "starters/messaging" in action
    )
    assert "hidden by the return type" in bare.sources(hidden).fails().description
    assert "Did you mean: stock.sold" in bare.yaml("messaging.forward: {billing: [stock.slod]}").fails().description
    with pytest.raises(TypeError, match="Did you mean: item"):
        message("prices.get", key="itme")(GetPrices)


@pytest.mark.promise
def test_a_request_with_a_property_as_its_key_has_a_responder_and_a_listener() -> None:
    @message("prices.quote", key="article")
    @dataclass
    class GetQuote:
        item: str

        @property
        def article(self) -> str:
            return self.item.lower()

    @component
    class Desk:
        @on_message
        async def quote(self, request: GetQuote, stock: Stock, /) -> int:
            return len(stock.once)

        @on_message
        async def note(self, request: GetQuote) -> None: ...

    with bare.sources(Stock, Desk).run() as context:
        assert context[Messages].request_sync(GetQuote("Tea"), int) == 0


@pytest.mark.promise
def test_a_script_gets_messages_without_a_node(tmp_path: Path) -> None:
    with app.open(directory=tmp_path) as script:
        assert isinstance(script[Messages], Messages)


@pytest.mark.promise
def test_a_request_that_runs_at_the_stop_still_reaches_other_listeners() -> None:
    @message("prices.total")
    @dataclass
    class GetTotal:
        item: str

    @component
    class Till:
        @on_message
        async def add_up(self, request: GetTotal, messages: Messages) -> Decimal:
            begun.set()
            await asyncio.sleep(0.1)
            return sum(await messages.request(GetPrices(request.item), list[Decimal]))

    async def ask_and_stop() -> Decimal:
        async with bare.sources(Stock, Till).start() as context:
            total = asyncio.ensure_future(context[Messages].request(GetTotal("tea"), Decimal))
            await begun.wait()
        return await total

    begun = asyncio.Event()
    assert run_virtually(ask_and_stop) == Decimal("4.20")
