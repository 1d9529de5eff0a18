"""Every message that reaches a node is handled, or counted and logged."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework import Lifecycle, bean, component
from app_framework.errors import UserError
from app_framework.messaging import Call, DeadlineExceededError, Message, Messenger, RemoteError
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.messaging.connection import NatsConnection
from app_framework.messaging.nats_bus import NatsBus
from app_framework.messaging.rpc import MessengerLimits
from app_framework.messaging.server import free_port
from app_framework.messaging.server_binary import find_binary
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from tests.messaging.conftest import Wire


async def send(sender: Messenger, receiver: Messenger, count: int) -> None:
    await receiver.flush()
    for _ in range(count):
        await sender.publish("orders")
    await sender.flush()
    await receiver.flush()


@pytest.mark.parametrize("method", ["subscribe", "serve"])
@pytest.mark.parametrize("error", [KeyError, UserError])
def test_errors_of_handlers(wire: Wire, caplog: pytest.LogCaptureFixture, method: str, error: type[Exception]) -> None:
    async def fail(_: object) -> None:
        raise error("no such customer")

    async def talk(a: Messenger, b: Messenger) -> None:
        await getattr(b, method)("orders", fail)
        await send(a, b, 3)
        await b.drain()
        assert b.traffic.errors == 3

    wire.run(talk)
    assert "no such customer" in caplog.text


@pytest.mark.parametrize("method", ["subscribe", "serve"])
def test_a_burst_and_a_late_stop_are_counted_exactly(wire: Wire, caplog: pytest.LogCaptureFixture, method: str) -> None:
    async def hang(_: object) -> None:
        await asyncio.Event().wait()

    async def talk(a: Messenger, b: Messenger) -> None:
        await getattr(b, method)("orders", hang)
        await send(a, b, 500)
        with pytest.raises(DeadlineExceededError):
            await b.drain(0.01)
        assert b.traffic.errors == 500

    wire.run(talk, limits=MessengerLimits(pending_max=50, waiting_max=10))
    assert 2 <= caplog.text.count("a message on orders was dropped") < 10


def test_errors_have_the_headers_of_nats_services_in_both_directions(wire: Wire) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        async def decline(message: Message) -> None:
            await b.publish(message.reply, headers={"Nats-Service-Error": "declined", "Nats-Service-Error-Code": "402"})

        async def refuse(_: Call) -> bytes:
            raise UserError("no\r\ncafé")

        await b.subscribe("theirs", decline)
        await b.serve("ours", refuse)
        await b.flush()
        with pytest.raises(RemoteError, match="402: declined"):
            await a.request("theirs", timeout_s=30)
        with pytest.raises(RemoteError, match="402: declined"):
            await anext(a.stream("theirs", timeout_s=30))
        headers = (await a.ask("ours", timeout_s=30)).headers
        assert (headers["Nats-Service-Error-Code"], headers["Nats-Service-Error"]) == ("400", r"no caf\xe9")

    wire.run(talk)


def test_work_that_outlives_a_call_has_its_own_time_limit(wire: Wire) -> None:
    async def talk(a: Messenger, b: Messenger) -> None:
        answered, jobs = asyncio.Event(), []

        async def tell_time(call: Call) -> bytes:
            return b"%d" % call.remaining_s

        async def export() -> int:
            await answered.wait()
            return int((await b.request("time", timeout_s=1000)).data)

        async def begin(_: Call) -> bytes:
            jobs.append(asyncio.create_task(export()))
            return b""

        await b.serve("time", tell_time)
        await b.serve("begin", begin)
        await b.flush()
        await a.request("begin", timeout_s=30)
        answered.set()
        assert await jobs[0] > 900

    wire.run(talk)


def test_handlers_finish_before_components_stop_and_close() -> None:
    steps: list[str] = []

    @component
    class Invoices(Lifecycle):
        def __init__(self, messenger: Messenger) -> None:
            self.messenger = messenger

        async def start(self) -> None:
            await self.messenger.subscribe("orders", self.bill)

        async def stop(self) -> None:
            steps.append("stopped")
            await self.messenger.publish("orders", b"last")

        async def bill(self, message: Message) -> None:
            await asyncio.sleep(0.02)
            steps.append(message.data.decode())

    @bean
    def ledger(messenger: Messenger) -> Iterator[str]:
        yield "ledger"
        steps.append("closed")

    with ContextRunner(auto=[MessagingAutoConfiguration]).sources(Invoices, ledger).run() as context:
        for data in (b"1", b"2"):
            context.call(context[Messenger].publish("orders", data))
    assert steps == ["1", "2", "stopped", "last", "closed"]


def test_refused_permissions_name_their_subjects(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    port, settings = free_port(), tmp_path / "nats.conf"
    user = "{user: shop, password: test, permissions: {publish: other, subscribe: other}}"
    settings.write_text(f"listen: 127.0.0.1:{port}\nauthorization {{users: [{user}]}}")

    async def talk() -> None:
        login = NatsConnection((f"nats://127.0.0.1:{port}",), "shop", "test")
        async with Messenger(await NatsBus.connect(login, name="shop", timeout_s=60)) as messenger:
            await messenger.subscribe("orders", asyncio.Queue().put)
            await messenger.publish("invoices")
            await until(lambda: messenger.traffic.errors == 2)

    with subprocess.Popen([find_binary(), "-c", settings]) as server:
        try:
            asyncio.run(talk())
        finally:
            server.kill()
    assert 'Subscription to "orders"' in caplog.text
    assert 'Publish to "invoices"' in caplog.text
