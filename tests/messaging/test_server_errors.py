"""Every `-ERR` of a NATS server reaches the log and health in the server's words."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from app_framework import Application
from app_framework.boot import Status
from app_framework.messaging import Message, Messenger, Messengers
from app_framework.messaging.connection import NatsConnection
from app_framework.messaging.errors import DisconnectedError
from app_framework.messaging.health import MessagingHealth
from app_framework.messaging.nats_bus import NatsBus
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import until
from tests.acceptance import cluster
from tests.messaging.company_server import company_server, read_health

pytestmark = pytest.mark.slow

LIMIT = "maximum subscriptions exceeded"


async def ignore(message: Message) -> None:
    """Receive a message."""


@pytest.mark.parametrize(
    ("text", "is_in_handshake"),
    [
        *((text, False) for text in ("Stale Connection", "Authorization Violation", "User Authentication Expired")),
        ("Maximum Payload Violation", False),
        ("An Error That Isn't Known Today", False),
        ("maximum account active connections exceeded", True),
    ],
)
def test_an_error_is_reported_once_and_the_connection_returns(
    text: str, is_in_handshake: bool, caplog: pytest.LogCaptureFixture
) -> None:
    """The stand-in for a server ends its first two connections with the error."""
    writers: list[asyncio.StreamWriter] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        is_failing = len(writers) <= 2
        writer.write(b"INFO %s\r\n" % json.dumps({"version": "2.15.1", "max_payload": 1 << 20}).encode())
        try:
            async for line in reader:
                if line == b"PING\r\n" and not (is_failing and is_in_handshake):
                    writer.write(b"PONG\r\n")
                if is_failing and line.startswith(b"PING" if is_in_handshake else b"SUB orders"):
                    writer.write(f"-ERR '{text}'\r\n".encode())
                    break
        except ConnectionError:
            pass
        writer.close()

    async def story() -> None:
        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            connection = NatsConnection((f"nats://127.0.0.1:{server.sockets[0].getsockname()[1]}",))
            async with Messenger(await NatsBus.connect(connection, name="shop", timeout_s=60)) as messenger:
                await messenger.bus.subscribe("orders", ignore)
                await until(lambda: len(writers) > 2 and messenger.connected)
                health = await MessagingHealth(Messengers(messenger)).health()
                assert (health.status, health.details["serverErrors"]) == (Status.UP, [text])
            for writer in writers:
                writer.close()

    asyncio.run(story())
    assert caplog.text.count(f"the NATS server reports an error to connection shop: {text}") == 1


@pytest.mark.processes
def test_a_limit_of_subscriptions_is_named_while_it_is_exceeded(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def story(settings: dict[str, object]) -> None:
        async with ContextRunner.of(Application("shop")).properties({**settings, "server.port": 0}).start() as context:
            messenger = context[Messenger]
            subscriptions = []
            for number in range(30):
                try:
                    subscriptions.append(await messenger.bus.subscribe(f"orders.{number}", ignore))
                except DisconnectedError:
                    break
            await until(lambda: f"messages may be lost: nats: {LIMIT}" in caplog.text and not messenger.connected)
            health = await context[MessagingHealth].health()
            assert health.details["reason"] == f"not connected: nats; the server reported: {LIMIT}"
            for subscription in subscriptions:
                await subscription.unsubscribe()
            await until(lambda: messenger.connected)

    with company_server(tmp_path, more="max_subscriptions: 20") as server:
        asyncio.run(story(dict(server.settings)))


@pytest.mark.processes
def test_a_limit_of_connections_is_named_at_the_start(tmp_path: Path) -> None:
    async def story(port: int, runner: ContextRunner) -> None:
        first = await NatsBus.connect(NatsConnection((f"nats://127.0.0.1:{port}",), "shop", "secret"), name="first")
        failure = await asyncio.to_thread(runner.fails)
        await first.close()
        assert failure.description.endswith("refuses the connection: maximum connections exceeded.")
        assert failure.action.startswith("Raise this limit")

    with company_server(tmp_path, more="max_connections: 1") as server:
        asyncio.run(story(server.port, ContextRunner.of(Application("shop")).properties(server.settings)))


@pytest.mark.processes
def test_health_shows_the_errors_of_both_connections_of_a_node_without_secrets(tmp_path: Path) -> None:
    settings = {"cluster.id": "Shop", "server.port": 0, "app.data-dir": str(tmp_path / "data")}
    with (
        company_server(tmp_path) as server,
        ContextRunner.of(Application("shop")).properties(settings | server.settings).run() as node,
    ):

        def read_errors(component: str) -> str:
            return str(read_health(node)["components"][component]["details"].get("serverErrors"))

        node.call(node[Messenger].publish("unlisted.secret"))
        cluster.until(lambda: 'for Publish to "unlisted.******"' in read_errors("messaging"), "the subject is masked")
        server.permit(without=["$JS.API.>"])
        cluster.until(lambda: 'Violation for Publish to "$JS.API.' in read_errors("cluster"), "the cluster has it")
