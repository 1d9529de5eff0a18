"""A listener that is not durable gets messages with a key in order, also across types."""

import asyncio
from dataclasses import dataclass
from random import Random

import pytest

from app_framework import Application, component
from app_framework.messaging import Messages, message, on_message
from app_framework.messaging.server import NatsServer
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from tests.messaging.typed.nats_settings import over_nats


@dataclass
class TradeEvent:
    trade: int
    number: int
    turns: int  # of the event loop, for which its handler waits; it fails for a negative number


@message("ordered.booked", key="trade")
@dataclass
class Booked(TradeEvent):
    pass


@message("ordered.amended", key="trade")
@dataclass
class Amended(TradeEvent):
    pass


@message("cancellations.ordered", key="trade")
@dataclass
class Cancelled(TradeEvent):
    pass


@component
class Book:
    def __init__(self) -> None:
        self.applied: list[TradeEvent] = []

    @on_message
    async def apply(self, event: Booked | Amended | Cancelled) -> None:
        for _ in range(event.turns):
            await asyncio.sleep(0)
        self.applied.append(event)
        if event.turns < 0:
            raise ValueError("not priced")


@pytest.mark.parametrize("has_server", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["memory", "nats"])
def test_generated_bursts_arrive_in_order(has_server: bool, request: pytest.FixtureRequest) -> None:
    """Also after a failure, and those that wait when the node stops."""
    random = Random(1)
    events = [
        random.choice([Booked, Booked, Amended, Cancelled])(random.randrange(3), number, random.choice([0, 0, 0, 5]))
        for number in range(300)
    ]
    events[20].turns = -1
    server: NatsServer | None = request.getfixturevalue("shared_server") if has_server else None
    settings = {"server.enabled": False, **(over_nats(server) if server else {})}

    async def scenario() -> None:
        async with ContextRunner.of(Application("book", sources=[Book])).properties(settings).start() as context:
            applied = context[Book].applied
            for event in events:
                await context[Messages].publish(event)
                if random.random() < 0.02:
                    await until(lambda: len(applied) > event.number)  # noqa: B023 - it is called at once
        assert applied == events

    asyncio.run(scenario())
