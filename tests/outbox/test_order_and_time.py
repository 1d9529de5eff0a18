"""The order of events, delays, and wrong clocks."""

import math
import time
from contextlib import nullcontext
from datetime import timedelta
from types import SimpleNamespace

import pytest
import sqlalchemy as sa

from app_framework import Autowired, component, on_event
from app_framework.errors import FrameworkError
from app_framework.messaging import Messages, on_message
from app_framework.outbox import clock, service
from app_framework.testing import MessageTester, fresh_database, rolled_back
from tests.outbox.shop import (
    Invoices,
    OrderPlaced,
    Orders,
    create_tables,
    list_billed,
    make_runner,
    query,
    read_health,
    wait_until,
)

pytestmark = pytest.mark.slow

YEAR_S = 365 * 86_400


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    shifted = SimpleNamespace(ahead_s=0, monotonic=time.monotonic, time=lambda: time.time() + shifted.ahead_s)
    monkeypatch.setattr(clock, "time", shifted)
    return shifted


@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_events_follow_the_changes_of_their_row_and_savepoints_in_plain_sql(server: str, driver: str) -> None:
    async def change(number: int, shop: Autowired[Orders]) -> None:
        await shop.messages.publish(OrderPlaced(number=number))
        await shop.session.execute(sa.text("SAVEPOINT own"))
        await shop.messages.publish(OrderPlaced(number=0))
        await shop.session.execute(sa.text("rollback to OWN"))
        if number == 1:
            await web.run(change, 2)
        await shop.session.execute(sa.text(f"UPDATE orders SET number = {number}"))

    with fresh_database(server) as address:
        runner = make_runner(create_tables(address).replace("psycopg", driver), Invoices)
        query(address, "INSERT INTO orders (number) VALUES (0)")
        with runner.properties({"messaging.durable.deliver": []}).run() as web:
            web.call(web.run(change, 1))
        with runner.run() as worker:
            MessageTester(worker).wait_until_delivered()
        assert (list_billed(address), query(address, "SELECT number FROM orders")) == ([2, 1], [1])


@pytest.mark.parametrize("around", [nullcontext, rolled_back])
def test_delayed_events_join_the_end_of_their_key_and_reach_only_durable_listeners(address: str, around) -> None:
    durable, others = [], []

    @component
    class Reminders:
        @on_message(durable="reminders")
        async def remind(self, order: OrderPlaced) -> None:
            durable.append(order.number)

        @on_message
        @on_event
        async def hear(self, order: OrderPlaced) -> None:
            others.append(order.number)

    with make_runner(address, Reminders).run() as shop, around(shop):
        tester = MessageTester(shop, shop)
        for days in (4, 3, 1, 0):
            shop[Messages].publish(OrderPlaced(number=days), delay=timedelta(days=days))
        for expected in ([0], [0, 1], [0, 1, 3, 4]):
            tester.wait_until_delivered()
            assert durable == expected
            tester.advance(timedelta(days=2))
    assert others == [0, 0]


def test_a_delay_needs_a_time_and_a_durable_listener(sqlite: str) -> None:
    with make_runner(sqlite).run() as shop:
        for delay in (-1, math.nan, math.inf, "3d", True, timedelta(days=-1)):
            with pytest.raises(ValueError, match="`delay` must be"):
                shop[Messages].publish(OrderPlaced(number=1), delay=delay)
        with pytest.raises(FrameworkError, match="cannot be delayed"):
            shop[Messages].publish(OrderPlaced(number=1), delay=1)


def test_times_from_a_clock_that_was_ahead_hold_nothing_back(address: str) -> None:
    runner = make_runner(address, Invoices)
    with runner.properties({"messaging.durable.deliver": []}).run() as web:
        for number, delay in enumerate((0, 0, 600, 3600)):
            web[Messages].publish(OrderPlaced(number=number), delay=delay)
    query(address, f"UPDATE af_deliveries SET due = due + {YEAR_S}, error = 'failed' WHERE id = 1")
    query(address, f"UPDATE af_deliveries SET due = due + {YEAR_S}, created = created + {YEAR_S} WHERE id = 2")
    query(address, f"UPDATE af_delayed SET due = due + {YEAR_S} - 599, created = created + {YEAR_S}")
    with runner.run() as worker:
        wait_until(lambda: len(list_billed(address)) >= 3)
        assert (list_billed(address), read_health(worker)["delayed"]) == ([0, 1, 2], 1)


def test_a_jump_of_the_clock_ends_no_delay_and_forgets_no_id(
    address: str, machine: SimpleNamespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "FORGET_INTERVAL_S", 0.3)
    with make_runner(address, Invoices).run() as shop:
        shop[Messages].publish(OrderPlaced(number=9), delay=3600)
        for number, ahead_s in enumerate((0, YEAR_S, -YEAR_S, 0), 1):
            machine.ahead_s = ahead_s
            shop[Messages].publish(OrderPlaced(number=number), delay=1)
            wait_until(lambda number=number: number in list_billed(address))
            shop.call(shop[Messages].accept("once", "orders.placed", b'{"number": 0}'))
        MessageTester(shop).wait_until_delivered()
    assert list_billed(address) == [1, 0, 2, 3, 4]
