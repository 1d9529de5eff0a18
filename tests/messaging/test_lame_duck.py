"""A bus leaves a NATS server that announces its end, and its users notice nothing."""

from __future__ import annotations

import asyncio
import itertools
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
from nats.aio.msg import Msg

from app_framework.messaging.bus import Message
from app_framework.messaging.connection import NatsConnection
from app_framework.messaging.errors import NoRespondersError
from app_framework.messaging.messenger import Call, Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.nats_handover import Overlap
from app_framework.messaging.server import free_port
from app_framework.testing.virtual_time import until
from tests.messaging.company_server import run_server

needs_signals = pytest.mark.skipif(sys.platform == "win32", reason="there, only a service can become a lame duck")


@dataclass
class Server:
    url: str
    file: Path
    process: subprocess.Popen[bytes]

    def announce_end(self) -> None:
        self.process.send_signal(signal.SIGUSR2)


def start_server(running: ExitStack, folder: Path, more: str, grace: str = "100s") -> Server:
    port = free_port()
    file = folder / f"{port}.conf"
    file.write_text(f'listen: "127.0.0.1:{port}"\nlame_duck_grace_period: "{grace}"\n{more}')
    return Server(f"nats://127.0.0.1:{port}", file, running.enter_context(run_server(file)))


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[list[Server]]:
    """Three servers of one cluster, which do not end connections within the time of a test."""
    first_route = free_port()
    routes = f'routes: ["nats://127.0.0.1:{first_route}"]'
    sections = [f'cluster {{ name: c, listen: "127.0.0.1:{port}", {routes} }}' for port in (first_route, -1, -1)]
    with ExitStack() as running:
        yield [start_server(running, tmp_path, section) for section in sections]


async def connect(name: str, *servers: Server) -> Messenger:
    return Messenger(await NatsBus.connect(NatsConnection(tuple(server.url for server in servers)), name=name))


async def echo(call: Call) -> bytes:
    return call.data


async def is_served(messenger: Messenger, subject: str) -> bool:
    with suppress(NoRespondersError):
        return bool(await messenger.request(subject, timeout_s=30))
    return False


async def wait_for_cluster(servers: list[Server]) -> None:
    """Wait until each server reaches the others."""
    for first, second in itertools.combinations(servers, 2):
        async with await connect("first", first) as caller, await connect("second", second) as service:
            subject = f"probe.{second.process.pid}"
            await service.serve(subject, echo)
            await until(lambda caller=caller, subject=subject: is_served(caller, subject))


async def end_server(server: Server, *messengers: Messenger) -> None:
    """Announce the end of a server, and kill it when the messengers have left it."""
    clients = [messenger.bus.client for messenger in messengers]
    clients = [client for client in clients if client.connected_url.geturl() == server.url]
    server.announce_end()
    await until(lambda: all(client.is_closed for client in clients))
    server.process.kill()


class Traffic:
    """Numbered messages, jobs of a queue group, requests and a streamed response, from one messenger to another."""

    def __init__(self, sender: Messenger, receiver: Messenger) -> None:
        self._sender = sender
        self._receiver = receiver
        self._prefix = f"{sender.bus.name}.{receiver.bus.name}"
        self._received: dict[str, list[int]] = {"news": [], "jobs": []}
        self._is_over = False

    async def start(self) -> None:
        await self._receiver.subscribe(f"{self._prefix}.news", self._receive)
        await self._receiver.subscribe(f"{self._prefix}.jobs", self._receive, queue="workers")
        await self._receiver.serve(f"{self._prefix}.count", self._count)
        await self._receiver.serve(f"{self._prefix}.echo", echo, queue="workers")
        await until(lambda: is_served(self._sender, f"{self._prefix}.echo"))
        self._running = asyncio.gather(self._publish(), self._request(), self._read_stream())

    async def end_and_check(self) -> None:
        self._is_over = True
        published, *_ = await self._running
        await until(lambda: all(len(numbers) >= published for numbers in self._received.values()), timeout_s=10)
        assert self._received["news"] == [*range(published)]
        assert sorted(self._received["jobs"]) == [*range(published)]

    async def _receive(self, message: Message) -> None:
        self._received[message.subject.rpartition(".")[2]].append(int(message.data))

    async def _count(self, _: Call) -> AsyncIterator[bytes]:
        while not self._is_over:
            yield b"frame"
            await asyncio.sleep(0.002)

    async def _publish(self) -> int:
        number = 0
        while not self._is_over:
            for kind in self._received:
                await self._sender.publish(f"{self._prefix}.{kind}", b"%d" % number)
            number += 1
            await asyncio.sleep(0.001)
        return number

    async def _request(self) -> None:
        while not self._is_over:
            assert (await self._sender.request(f"{self._prefix}.echo", b"x", timeout_s=20)).data == b"x"

    async def _read_stream(self) -> None:
        async for _ in self._sender.stream(f"{self._prefix}.count", timeout_s=100):
            pass


@needs_signals
@pytest.mark.slow
def test_no_message_is_lost_or_repeated_while_one_server_after_the_other_ends(servers: list[Server]) -> None:
    """Messenger `a` has all addresses in its configuration, and `b` only learns them from its server."""

    async def talk() -> None:
        await wait_for_cluster(servers)
        async with (
            await connect("a", *servers) as a,
            await connect("b", servers[0]) as b,
            await connect("c", servers[2]) as c,
        ):
            events: list[str] = []
            a.listen(lambda event: events.append(event.kind))
            flows = [Traffic(*pair) for pair in ((a, b), (a, c), (c, a))]
            for flow in flows:
                await flow.start()
            await end_server(servers[0], a, b)
            await end_server(servers[1], a, b)
            for flow in flows:
                await flow.end_and_check()
            assert events == ["lame-duck"] * 2

    asyncio.run(talk())


@needs_signals
@pytest.mark.slow
@pytest.mark.parametrize("unsubscribes", ["never", "before", "meanwhile"])
def test_the_messages_that_wait_for_a_slow_handler_are_handled(servers: list[Server], unsubscribes: str) -> None:
    """They are all equal, so none may be taken for the copy of another one."""

    async def talk() -> None:
        await wait_for_cluster(servers)
        async with await connect("a", *servers) as messenger:
            bus, may_go_on, handled = messenger.bus, asyncio.Event(), []

            async def handle(message: Message) -> None:
                await may_go_on.wait()
                handled.append(message.data)

            subscription = await bus.subscribe("ticks", handle)
            for _ in range(3):
                await bus.publish("ticks", b"tick")
            await until(lambda: subscription._attached.subscription.pending_msgs == 2)
            old = bus.client
            endings = [asyncio.ensure_future(subscription.unsubscribe())] if unsubscribes == "before" else []
            servers[0].announce_end()
            await until(lambda: bus.client is not old)
            await bus.flush()
            if unsubscribes == "meanwhile":
                endings.append(asyncio.ensure_future(subscription.unsubscribe()))
            await asyncio.wait([asyncio.ensure_future(until(lambda: old.is_closed))], timeout=0.7)
            assert not old.is_closed
            assert not any(ending.done() for ending in endings)
            await bus.publish("ticks", b"tick")
            may_go_on.set()
            await asyncio.gather(*endings)
            await until(lambda: old.is_closed)
            assert len(handled) == (3 if endings else 4)

    asyncio.run(talk())


@needs_signals
@pytest.mark.slow
def test_the_only_server_is_used_until_its_end_and_again_after_its_restart(tmp_path: Path) -> None:
    async def talk(running: ExitStack) -> None:
        server = start_server(running, tmp_path, "", grace="2s")
        async with await connect("a", server) as messenger:
            events: list[str] = []
            messenger.listen(lambda event: event.kind == "error" or events.append(event.kind))
            await messenger.serve("echo", echo)
            server.announce_end()
            await until(lambda: events)
            assert await is_served(messenger, "echo")
            await until(lambda: server.process.poll() is not None)
            await asyncio.to_thread(running.enter_context, run_server(server.file))
            await until(lambda: "reconnected" in events)
            assert await is_served(messenger, "echo")
            assert events == ["lame-duck", "disconnected", "reconnected"]

    with ExitStack() as running:
        asyncio.run(talk(running))


@pytest.mark.promise
def test_a_message_of_both_connections_is_handled_once_and_none_overtakes_another() -> None:
    first, second, third = (Msg(None, "news", data=data) for data in (b"1", b"2", b"3"))

    async def merge() -> None:
        overlap = Overlap(0, has_copies=True)
        early_copy = asyncio.ensure_future(overlap.is_copy(second))
        overlap.record(first)
        await asyncio.sleep(0)
        overlap.record(second)
        assert await early_copy
        later = asyncio.ensure_future(overlap.is_copy(third))
        await asyncio.sleep(0)
        assert not later.done()
        overlap.end()
        assert not await later
        overlap.last_copy = 2
        assert not await overlap.is_copy(first)  # it was published again

    asyncio.run(merge())
