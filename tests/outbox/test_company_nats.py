"""Messages and durable events on a NATS server whose user has only the permissions of the manual."""

from __future__ import annotations

import asyncio
from pathlib import Path

import nats
import pytest

from app_framework.messaging import Call, Message, Messenger, denials, nats_bus
from app_framework.testing import MessageTester
from tests.messaging.company_server import CompanyServer, company_server, read_health
from tests.outbox.shop import Invoices, Orders, create_tables, list_billed, make_runner, wait_until

pytestmark = pytest.mark.slow


def create_stream(server: CompanyServer) -> None:
    async def create() -> None:
        async with await nats.connect(f"nats://admin:secret@127.0.0.1:{server.port}") as client:
            await client.jetstream(timeout=30).add_stream(name="ORDERS", subjects=["log.orders"])

    asyncio.run(create())


@pytest.mark.parametrize("receiver", ["billing", "log"])
def test_durable_events_reach_a_service_directly_and_through_a_stream(
    receiver: str, sqlite: str, tmp_path: Path
) -> None:
    other = create_tables(f"sqlite:///{tmp_path}/billing.db")
    sending: dict[str, object] = {"messaging.forward": {receiver: ["orders.placed"]}}
    receiving, unneeded = {}, ["tables.>", "$JS.API.>", "$JS.ACK.>"]
    if receiver == "log":
        sending["messaging.subjects"], receiving["messaging.streams"] = {"log": "log.orders"}, ["ORDERS"]
        unneeded = ["tables.>"]
    with company_server(tmp_path, without=unneeded) as server:
        create_stream(server)
        with (
            make_runner(other, Invoices, name="billing").properties(server.settings | receiving).run() as billing,
            make_runner(sqlite).properties(server.settings | sending).run() as shop,
        ):
            for number in range(3):
                shop.call(shop[Orders].place(number, "a"))
            MessageTester(shop, billing).wait_until_delivered()
            assert list_billed(other) == [0, 1, 2]
            assert [read_health(each)["components"]["messaging"]["status"] for each in (shop, billing)] == ["UP"] * 2


def test_requests_streams_and_tickets_need_no_jetstream(sqlite: str, tmp_path: Path) -> None:
    async def echo(call: Call) -> bytes:
        return call.data

    async def talk(messenger: Messenger) -> list[bytes]:
        await messenger.serve("orders.echo", echo)
        answer = await messenger.request("orders.echo", b"a", timeout_s=30)
        streamed = [chunk async for chunk in messenger.stream("orders.echo", b"b", timeout_s=30)]
        return [answer.data, *streamed, *[chunk async for chunk in messenger.claim(await messenger.offer(b"c"))]]

    with (
        company_server(tmp_path, without=["tables.>", "$JS.API.>", "$JS.ACK.>"]) as server,
        make_runner(sqlite).properties({**server.settings, "messaging.direct.enabled": False}).run() as shop,
    ):
        assert shop.call(talk(shop[Messenger])) == [b"a", b"b", b"c"]
        assert read_health(shop)["components"]["messaging"]["status"] == "UP"


def test_a_denied_acknowledgement_shows_in_health_for_a_while(
    sqlite: str, tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    with company_server(tmp_path, without=["$JS.ACK.>"]) as server:
        create_stream(server)
        runner = make_runner(sqlite, Invoices).properties({**server.settings, "messaging.streams": ["ORDERS"]})
        with runner.run() as shop:
            shop.call(shop[Messenger].publish("log.orders", b'{"number": 1}', headers={"Af-Type": "orders.placed"}))
            wait_until(lambda: read_health(shop)["components"]["messaging"]["status"] == "DOWN")
            assert "permission to publish to $JS.ACK." in str(read_health(shop))
            assert 'Publish to "$JS.ACK.' in caplog.text
            monkeypatch.setattr(denials, "PUBLISH_RETAINED_S", 0)
            assert read_health(shop)["components"]["messaging"]["status"] == "UP"


def test_a_denied_subscription_shows_in_health_until_it_is_allowed(
    sqlite: str, tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nats_bus, "SUBSCRIBE_AGAIN_S", 0.02)
    arrived: list[bytes] = []

    async def keep(message: Message) -> None:
        arrived.append(message.data)

    with (
        company_server(tmp_path, without=["log.>"]) as server,
        make_runner(sqlite).properties(server.settings).run() as shop,
    ):
        shop.call(shop[Messenger].subscribe("log.Orders", keep, queue="Readers"))
        wait_until(lambda: "permission to subscribe to log.Orders" in str(read_health(shop)))
        assert {read_health(shop)["status"] for _ in range(10)} == {"DOWN"}
        server.permit()
        wait_until(lambda: read_health(shop)["components"]["messaging"]["status"] == "UP")
        shop.call(shop[Messenger].publish("log.Orders", b"1"))
        wait_until(lambda: arrived == [b"1"])
    assert caplog.text.count('Subscription to "log.Orders"') == 1
