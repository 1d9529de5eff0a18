"""A subscription that is given up stays given up, whatever happens to the connection meanwhile."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import pytest

from app_framework.messaging.bus import Message
from app_framework.messaging.messenger import Call, Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.server import NatsServer
from app_framework.testing.virtual_time import until
from tests.messaging.conftest import start_server
from tests.messaging.standstill import stand_still

SOON_S = 8.0
"""Below the 10 s after which nats-py stops to wait for a server."""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[NatsServer]:
    """A server that a test may ill-treat."""
    server = start_server(tmp_path / "own", "own")
    yield server
    server.kill()


async def lost(server: NatsServer, *buses: NatsBus) -> None:
    """Kill the server."""
    server.kill()
    await until(lambda: not any(bus.connected for bus in buses))


async def silent(server: NatsServer, *buses: NatsBus) -> None:
    """Let the server stand still; the connections seem to be there."""
    assert server.pid is not None
    stand_still(server.pid)


async def back(server: NatsServer, *buses: NatsBus) -> None:
    """Bring the server back."""
    if server.pid is not None and buses[0].connected:
        os.kill(server.pid, signal.SIGCONT)
    else:
        await server.start()
    await until(lambda: all(bus.connected for bus in buses))
    for bus in buses:
        await bus.flush()


@pytest.mark.slow
@pytest.mark.parametrize("trouble", [lost, silent])
@pytest.mark.parametrize("queue", ["", "workers"])
def test_what_is_given_up_without_a_server_hears_nothing_when_that_is_back(
    server: NatsServer, trouble: Callable[..., Awaitable[None]], queue: str
) -> None:
    """Neither here nor at the server, which would go on sending."""

    async def talk() -> None:
        heard: list[bytes] = []

        async def hear(message: Message) -> None:
            heard.append(message.data)

        a = await NatsBus.connect(server.connection(), name="a")
        b = await NatsBus.connect(server.connection(), name="b")
        before = await a.subscribe("news", hear, queue=queue)
        kept = await a.subscribe("kept", hear)
        await a.flush()
        await trouble(server, a, b)
        meanwhile = await a.subscribe("news", hear, queue=queue)
        began_s = time.monotonic()
        await before.unsubscribe()
        await meanwhile.unsubscribe()
        assert time.monotonic() - began_s < SOON_S
        await back(server, a, b)
        assert a.client is not None
        received = a.client.stats["in_msgs"]
        await b.publish("news", b"nobody wants this")
        await b.publish("kept", b"this")
        await until(lambda: heard != [])
        assert (heard, a.client.stats["in_msgs"] - received) == ([b"this"], 1)
        await kept.unsubscribe()
        await a.close()
        await b.close()

    asyncio.run(talk())


@pytest.mark.slow
@pytest.mark.parametrize("trouble", [lost, silent])
def test_a_messenger_stops_quickly_without_its_server(
    server: NatsServer, trouble: Callable[..., Awaitable[None]]
) -> None:
    async def echo(call: Call) -> bytes:
        return call.data

    async def talk() -> None:
        bus = await NatsBus.connect(server.connection(), name="a")
        messenger = Messenger(bus)
        for name in ("one", "two", "three"):
            await messenger.serve(name, echo)
        await messenger.flush()
        await trouble(server, bus)
        began_s = time.monotonic()
        await messenger.drain(5)
        assert time.monotonic() - began_s < SOON_S

    asyncio.run(talk())


def test_what_the_server_has_sent_already_is_still_handled(server: NatsServer) -> None:
    """Messages that were given to one of a queue would be lost with it."""

    async def talk() -> None:
        heard: list[bytes] = []

        async def hear(message: Message) -> None:
            await asyncio.sleep(0)
            heard.append(message.data)

        async with Messenger(await NatsBus.connect(server.connection(), name="a")) as a:
            subscription = await a.subscribe("work", hear, queue="workers")
            await a.flush()
            for number in range(100):
                await a.publish("work", b"%d" % number)
            await subscription.unsubscribe()
            assert heard == [b"%d" % number for number in range(100)]

    asyncio.run(talk())
