"""The limits of `messaging.durable` act when they are set in the configuration."""

import asyncio

import pytest

from app_framework import component
from app_framework.messaging import Messages, on_message
from app_framework.testing import MessageTester
from tests.outbox.shop import OrderPlaced, make_runner

pytestmark = pytest.mark.slow


def test_a_listener_gets_as_many_events_at_once_as_the_settings_allow(sqlite: str) -> None:
    running, counts, is_full = set(), [], asyncio.Event()

    @component
    class Reports:
        @on_message(durable="reports", attempts=1)
        async def render(self, order: OrderPlaced) -> None:
            running.add(order.number)
            counts.append(len(running))
            if len(running) == 6:  # more than the default
                is_full.set()
            await is_full.wait()
            running.remove(order.number)

    with make_runner(sqlite, Reports).properties({"messaging.durable.concurrency": 6}).run() as context:
        for number in range(9):
            context[Messages].publish(OrderPlaced(number=number, customer=str(number)))
        MessageTester(context).wait_until_delivered()
    assert (len(counts), max(counts)) == (9, 6)
