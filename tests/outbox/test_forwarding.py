"""Durable events on their way to other services, streams and the tables of cubes."""

import runpy
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from app_framework.messaging import MemoryNetwork, Messenger
from app_framework.testing import Client, MessageTester
from tests.docs.page import blocks
from tests.outbox.order_feed import FEED
from tests.outbox.shop import (
    Invoices,
    JetStream,
    OrderPlaced,
    Orders,
    check_invoices,
    list_billed,
    make_runner,
    wait_until,
)


@pytest.mark.slow
def test_a_service_that_was_away_gets_each_event_once_over_a_bad_network(address: str) -> None:
    network = MemoryNetwork()
    network.faults("shop", "billing", duplicate=0.5, reorder=0.3)
    sender = make_runner(address).override(MemoryNetwork, network)
    forward = "messaging: {forward: {billing: [orders.placed]}, durable: {poll-interval: 50ms}}"
    with sender.yaml(forward).run() as shop, Client(shop) as client:
        for number in range(12):
            shop.call(shop[Orders].place(number, "abc"[number % 3]))
        wait_until(lambda: "no service responds" in client.get("/actuator/messages").text)
        with make_runner(address, Invoices, name="billing").override(MemoryNetwork, network).run() as billing:
            MessageTester(shop, billing).wait_until_delivered()
    check_invoices(address, address)


@pytest.mark.slow
def test_a_stream_brings_events_of_other_programs_and_no_own_one_twice(sqlite: str, jetstream: JetStream) -> None:
    runner = make_runner(sqlite, Invoices).properties(jetstream.settings)
    assert "stream not found" in runner.properties({"messaging.streams": ["OTHER"]}).fails().description
    with runner.yaml(
        "messaging: {forward: {log: [orders.placed]}, subjects: {log: log.orders}, streams: [ORDERS]}"
    ).run() as shop:
        shop.call(shop[Orders].place(1))
        MessageTester(shop).wait_until_delivered()
        for kind in ("for.others", "orders.placed"):
            jetstream.call(
                lambda client, kind=kind: client.request("log.orders", b'{"number": 2}', 30, headers={"Af-Type": kind})
            )
        MessageTester(shop).wait_until_delivered()
        assert list_billed(sqlite) == [1, 2]


@pytest.mark.slow
def test_events_feed_a_table_once(sqlite: str) -> None:
    with make_runner(sqlite).yaml(FEED).run() as shop, Client(shop) as client:
        tester = MessageTester(shop)
        headers = {"Af-Type": "orders.placed", "Nats-Msg-Id": "first"}

        def send_first() -> None:
            shop.call(
                shop[Messenger].request(
                    "orders.placed", b'{"number": 1, "customer": "a"}', headers=headers, timeout_s=30
                )
            )

        send_first()
        for number, customer in ((10, "a"), (2**40, "b"), (100, "c")):
            shop.call(shop[Orders].place(number, customer))
        with pytest.raises(AssertionError, match="INVALID_ROWS"):
            tester.wait_until_delivered()
        send_first()
        assert client.post("/cubes/sales/query", json={"measures": ["total"]}).json()["rows"] == [[110]]
    assert "needs a `key`" in make_runner(sqlite).yaml(FEED.replace(", key: customer", "")).fails().description


@pytest.mark.slow
def test_the_recipe_for_faststream(sqlite: str, jetstream: JetStream, monkeypatch: pytest.MonkeyPatch) -> None:
    brokers = pytest.importorskip("faststream.nats", reason="needs FastStream: make peers")
    page = Path(__file__).parents[2] / "docs" / "how-to" / "use-the-messenger.md"
    monkeypatch.setitem(sys.modules, "events", SimpleNamespace(InvoiceSent=OrderPlaced))
    Path("bridge.py").write_text(next(each.text for each in blocks(page) if each.file == "bridge.py"))
    runner = make_runner(sqlite, Invoices, runpy.run_path("bridge.py")["Bridge"])
    jetstream.call(lambda client: client.jetstream().add_stream(name="INVOICES", subjects=["log.invoices"]))
    for number in (7, 7, 8):
        jetstream.call(
            lambda client, n=number: client.request("log.orders", b'{"number": %d}' % n, 30, headers={"id": str(n)})
        )
    with runner.override(brokers.NatsBroker, brokers.NatsBroker(jetstream.url, logger=None)).run() as shop:
        wait_until(lambda: 8 in list_billed(sqlite))
        MessageTester(shop).wait_until_delivered()
    assert list_billed(sqlite) == [7, 8]
    assert jetstream.call(lambda client: client.jetstream().get_msg("INVOICES", 2)).headers["id"] == "8"


@pytest.mark.promise
def test_durable_events_are_refused_on_mariadb(tmp_path: Path) -> None:
    failure = make_runner(f"mysql+asyncmy://shop@/shop?unix_socket={tmp_path}/unused", Invoices).fails()
    assert "is durable, which needs SQLite or PostgreSQL" in failure.description
