"""A queue group gets each message once, also when its members and their connections change."""

from __future__ import annotations

import asyncio

import pytest

from app_framework.messaging import nats_bus
from app_framework.messaging.bus import Bus, Message
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.server import NatsServer
from app_framework.testing.virtual_time import until
from tests.messaging.conftest import Wire

pytestmark = pytest.mark.promise
JOBS = [b"%d" % number for number in range(40)]


class Workers:
    """The handler of all members of a group."""

    def __init__(self) -> None:
        self.handled: list[bytes] = []

    async def __call__(self, message: Message) -> None:
        self.handled.append(message.data)


async def publish_jobs(bus: Bus) -> None:
    for job in JOBS:
        await bus.publish("jobs", job)
    await settle(bus)


async def settle(*buses: Bus) -> None:
    """Wait until the server has handled all commands. nats-py writes the first ping ahead of them."""
    for bus in buses:
        await bus.flush()
        await bus.flush()


def test_the_remaining_member_gets_every_message_after_another_has_left(wire: Wire) -> None:
    async def talk(a: Bus, b: Bus) -> None:
        workers = Workers()
        await a.subscribe("jobs", workers, queue="workers")
        leaving = await b.subscribe("jobs", workers, queue="workers")
        await settle(a, b)
        await publish_jobs(a)
        await until(lambda: len(workers.handled) >= len(JOBS))
        await leaving.unsubscribe()
        await publish_jobs(a)
        await until(lambda: len(workers.handled) >= 2 * len(JOBS))
        assert sorted(workers.handled) == sorted(2 * JOBS)

    wire.run_buses(talk)


def test_a_member_stays_in_its_group_on_a_new_connection(shared_server: NatsServer) -> None:
    async def talk() -> None:
        workers = Workers()
        bus = await NatsBus.connect(shared_server.connection(), name="a")
        try:
            members = [await bus.subscribe("jobs", workers, queue="workers") for _ in range(2)]
            await bus.move(shared_server.connection())
            await until(lambda: is_delivered(bus, workers))
            await publish_jobs(bus)
            for member in members:
                await member.unsubscribe()
            assert sorted(filter(None, workers.handled)) == sorted(JOBS)
        finally:
            await bus.close()

    asyncio.run(talk())


async def is_delivered(bus: Bus, workers: Workers) -> bool:
    """Return whether many empty messages arrive. They do when the server has noticed the end of an old connection."""
    workers.handled.clear()
    for _ in JOBS:
        await bus.publish("jobs")
    await settle(bus)
    return len(workers.handled) >= len(JOBS)


def test_equal_messages_are_not_taken_for_copies_while_a_member_has_two_connections(
    shared_server: NatsServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nats_bus, "OVERLAP_S", 0.02)

    async def talk() -> None:
        workers = Workers()
        connection = shared_server.connection()
        bus = await NatsBus.connect(connection, name="a")
        try:
            member = await bus.subscribe("jobs", workers, queue="workers")
            await settle(bus)
            # A server that announces its end has the same effect, but could not serve other tests.
            handover = asyncio.create_task(bus._hand_over(bus.client, await bus._connect(connection, 30)))
            rounds = 0
            while not handover.done():
                await publish_jobs(bus)
                rounds += 1
            await handover
            await member.unsubscribe()
            assert sorted(workers.handled) == sorted(rounds * JOBS)
        finally:
            await bus.close()

    asyncio.run(talk())
