"""The guarantees of durable listeners within one application."""

import asyncio
import random
import threading
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from fastapi import APIRouter, HTTPException
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from app_framework import Application, Autowired, component
from app_framework._internal.trace import current_traceparent
from app_framework.messaging import Delivery, Messages, message, on_message
from app_framework.sql import TransactionError, transaction
from app_framework.testing import Client, DistributionTestHelper, MessageTester, fresh_database, rolled_back
from tests.messaging.recorded_spans import recorded_spans
from tests.outbox.shop import (
    Invoices,
    OrderPlaced,
    Orders,
    check_invoices,
    create_tables,
    invoices,
    list_billed,
    make_runner,
    orders,
    query,
    wait_until,
)

pytestmark = pytest.mark.slow

router = APIRouter()


@router.post("/async/{number}")
async def place(number: int, messages: Autowired[Messages], fail: str = "") -> None:
    with suppress(KeyError):
        async with transaction():
            await messages.publish(OrderPlaced(number=number))
            if fail == "part":
                raise KeyError
    if fail == "all":
        raise HTTPException(409)


@router.post("/sync/{number}")
def place_in_thread(number: int, messages: Autowired[Messages], session: Autowired[Session], fail: str = "") -> None:
    with suppress(KeyError), session.begin_nested():
        messages.publish(OrderPlaced(number=number))
        if fail == "part":
            raise KeyError
    session.execute(orders.insert(), {"number": number})
    if fail == "all":
        raise HTTPException(409)


@component
class InvoicesInThread:
    @on_message(durable="invoices")
    def bill(self, order: OrderPlaced, session: Session, delivery: Delivery) -> None:
        self.trace = current_traceparent()
        session.execute(invoices.insert(), dict(order))
        session.commit()
        if delivery.attempt == 1:
            raise KeyError("once")


def test_only_committed_events_exist_and_each_has_its_effect_once(address: str) -> None:
    trace = "0af7651916cd43dd8448eb211c80319c"
    with make_runner(address, InvoicesInThread, router).run() as context, Client(context) as client:
        tester = MessageTester(context)
        for path in (
            "async/1?fail=all",
            "async/2?fail=part",
            "async/3",
            "sync/4?fail=all",
            "sync/5?fail=part",
            "sync/6",
        ):
            client.post(f"/{path}", headers={"traceparent": f"00-{trace}-b7ad6b7169203331-01"})
        tester.wait_until_delivered()
        assert [each.number for each in tester.published] == list_billed(address) == [3, 6]
        assert trace in context[InvoicesInThread].trace


def test_an_event_is_never_committed_apart_from_its_changes(address: str) -> None:
    async def mix(is_first: bool, messages: Autowired[Messages], session: Autowired[Session]) -> None:
        if is_first:
            await messages.publish(OrderPlaced(number=1))
        await asyncio.to_thread(lambda: session.execute(orders.insert(), {"number": 2, "customer": "ada"}))
        await messages.publish(OrderPlaced(number=2))

    with make_runner(address, Invoices).properties({"sql.pool-timeout": "1s"}).run() as context:
        if "postgresql" in address:  # SQLite refuses a second writer by itself
            with pytest.raises(TransactionError, match="both Session and AsyncSession"):
                context.call(context.run(mix, True))
        context.call(context.run(mix, False))
        MessageTester(context).wait_until_delivered()
    check_invoices(address, address)


def test_methods_with_one_name_share_their_order(sqlite: str) -> None:
    heard = []

    @message("orders.cancelled", key="customer")
    class OrderCancelled(OrderPlaced): ...

    @component
    class Journal:
        @on_message(durable="journal")
        async def note(self, event: OrderPlaced | OrderCancelled, delivery: Delivery) -> None:
            if type(event) is OrderPlaced and delivery.attempt == 1:
                await asyncio.Event().wait()
            heard.append(type(event))

    with make_runner(sqlite, Journal).properties({"messaging.durable.timeout": "1s"}).run() as context:
        for kind in (OrderPlaced, OrderCancelled):
            context[Messages].publish(kind(number=1, customer="\0é" * 5000))
        MessageTester(context).wait_until_delivered()
    assert heard == [OrderPlaced, OrderCancelled]


def test_an_attempt_that_was_taken_over_rolls_back(address: str, caplog: pytest.LogCaptureFixture) -> None:
    begun, resumed = threading.Event(), threading.Event()

    @component
    class Paused:
        @on_message(durable="invoices")
        def bill(self, order: OrderPlaced, session: Session) -> None:
            begun.set()
            assert resumed.wait(60)
            session.execute(invoices.insert(), dict(order))

    with make_runner(address, Paused).run() as first:
        first.call(first[Orders].place(1))
        assert begun.wait(60)
        query(address, "UPDATE af_deliveries SET claimed_until = 0")  # as a clock that is ahead sees it
        with make_runner(address, Invoices).run() as second:
            MessageTester(second).wait_until_delivered()
        resumed.set()
    assert list_billed(address) == [1]
    assert "has taken over" in caplog.text


def test_events_of_a_script_and_of_a_stopped_node_are_delivered_at_the_next_start(address: str, tmp_path: Path) -> None:
    begun = threading.Event()

    @component
    class Stuck:
        @on_message(durable="invoices")
        async def bill(self, order: OrderPlaced) -> None:
            begun.set()
            await asyncio.Event().wait()

    with Application("shop", sources=[Orders, Invoices]).open(
        properties={"sql.url": address}, directory=tmp_path
    ) as shop:
        shop.run(shop[Orders].place, 1)
        with transaction():
            shop[Messages].publish(OrderPlaced(number=2))
    with make_runner(address, Stuck).properties({"messaging.drain-timeout": "10ms"}).run():
        assert begun.wait(60)
    assert query(address, "SELECT attempts FROM af_deliveries WHERE claim IS NULL") == [0, 0]
    with make_runner(address, Invoices).run() as context:
        MessageTester(context).wait_until_delivered()
    assert list_billed(address) == [1, 2]


def test_a_test_that_is_rolled_back_delivers_while_it_waits(address: str) -> None:
    async def count(session: Autowired[AsyncSession]) -> int:
        return len((await session.execute(invoices.select())).all())

    with make_runner(address, Invoices).run() as context, rolled_back(context):
        for number in range(3):
            context.call(context[Orders].place(number))
        MessageTester(context).wait_until_delivered()
        assert context.call(context.run(count)) == 3
    assert list_billed(address) == []


@pytest.mark.parametrize("seed", [0, *(pytest.param(each, marks=pytest.mark.soak) for each in range(1, 8))])
def test_competing_workers_keep_the_order_of_each_key(address: str, seed: int) -> None:
    chance, running, overlaps = random.Random(seed), set(), []

    @component
    class Flaky:
        @on_message(durable="invoices", attempts=100, backoff=0.001)
        async def bill(self, order: OrderPlaced, session: AsyncSession) -> None:
            key = order.customer or order.number
            overlaps.extend(running & {key})
            running.add(key)
            await asyncio.sleep(chance.random() / 200)
            running.discard(key)
            await session.execute(invoices.insert(), dict(order))
            if chance.random() < 0.15:
                raise KeyError

    runner = make_runner(address, Flaky).properties({"messaging.durable.poll-interval": "50ms"})
    with ExitStack() as stack:
        workers = [stack.enter_context(runner.run()) for _ in range(3)]
        for number in range(400 if seed else 80):
            worker = chance.choice(workers)
            worker.call(worker[Orders].place(number, chance.choice(["a", "a", "a", "b", "c", None])))
        wait_until(lambda: not query(address, "SELECT 1 FROM af_deliveries"))
    check_invoices(address, address)
    assert not overlaps


def test_other_nodes_deliver_the_events_of_a_killed_one(distribution: DistributionTestHelper, address: str) -> None:
    @component
    class Slow:
        @on_message(durable="invoices")
        async def bill(self, order: OrderPlaced, session: AsyncSession) -> None:
            await asyncio.sleep(1)
            await session.execute(invoices.insert(), dict(order))

    settings = {"sql.url": address, "messaging.durable.timeout": "3s"}
    a, b, c = distribution.cluster(Application("shop", sources=[Orders, Slow]), properties=settings)
    for number in range(4):
        c.run(c[Orders].place(number, "xy"[number % 2]))
    distribution.until(lambda: query(address, "SELECT 1 FROM af_deliveries WHERE claim IS NOT NULL"))
    distribution.kill(c)
    a.run(MessageTester(a.context, b.context).delivered())
    check_invoices(address, address)


def test_the_span_of_a_listener_belongs_to_the_trace_of_its_publisher(
    sqlite: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    recorded = recorded_spans(monkeypatch)
    with make_runner(sqlite, Invoices).run() as context:
        with recorded.start_as_current_span("request"):
            context[Messages].publish(OrderPlaced(number=1))
        MessageTester(context).wait_until_delivered()
    request, publish, process = recorded.spans
    assert (publish.parent_id, process.parent_id, process.trace_id) == (request.id, publish.id, request.trace_id)


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_an_earlier_event_that_commits_late_waits_for_the_one_that_has_begun(server: str, driver: str) -> None:
    async def overlap(shop: Autowired[Orders]) -> None:
        await shop.place(1)
        await context.run(shop.place, 2)
        await tester.delivered(allow_failures=True)

    with fresh_database(server) as address:
        runner = make_runner(create_tables(address).replace("psycopg", driver), Invoices)
        with runner.run() as context, Client(context) as client:
            tester, context[Invoices].broken = MessageTester(context), {2}
            context.call(context.run(overlap))
            context[Messages].publish(OrderPlaced(number=3))
            context.call(context[Messages].accept("id", "orders.placed", b'{"number": 4}'))
            tester.wait_until_delivered(allow_failures=True)
            assert list_billed(address) == []
            context[Invoices].broken.clear()
            client.post("/actuator/messages", json={"retry": "invoices"})
            tester.wait_until_delivered()
        assert list_billed(address) == [2, 1, 3, 4]


@pytest.mark.promise
def test_a_durable_listener_continues_the_trace_of_the_publisher(sqlite: str) -> None:
    @component
    class Clerk:
        @on_message(durable="clerk")
        async def note(self, order: OrderPlaced) -> None:
            self.trace = current_traceparent()

    trace = "0af7651916cd43dd8448eb211c80319c"
    with make_runner(sqlite, Clerk, router).run() as context, Client(context) as client:
        tester = MessageTester(context)
        client.post("/async/1", headers={"traceparent": f"00-{trace}-b7ad6b7169203331-01"}).raise_for_status()
        tester.wait_until_delivered()
        assert trace in context[Clerk].trace
