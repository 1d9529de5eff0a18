"""Real processes: SIGKILL at each step, and crashes of PostgreSQL and NATS, lose, double and reorder nothing."""

import pytest

from app_framework import Application
from app_framework.testing.application.sql import PostgresServer
from tests.examples import sample
from tests.outbox.shop import Invoices, JetStream, Orders, create_tables, list_billed, query, wait_until
from tests.outbox.shop_processes import DELIVERING, STORING, Shops, shops as shops

pytestmark = pytest.mark.processes
STEPS = STORING + DELIVERING
ROUNDS = pytest.mark.parametrize("rounds", [1, pytest.param(4, marks=pytest.mark.acceptance)])


@ROUNDS
def test_two_workers_on_sqlite(shops: Shops, sqlite: str, rounds: int) -> None:
    shops.start("a", "shop", STORING * rounds, sqlite)
    shops.start("b", "shop", DELIVERING * rounds, sqlite)
    shops.finish(sqlite, sqlite)


@ROUNDS
def test_two_workers_on_postgresql(own_server: PostgresServer, shops: Shops, rounds: int) -> None:
    address = create_tables(own_server.address)
    shops.start("a", "shop", STORING * rounds, address)
    shops.start("b", "shop", DELIVERING * rounds, address)
    for _ in range(rounds):
        shops.wait_for_invoices(address, address)
        own_server.stop()
        own_server.start()
    shops.finish(address, address)


@ROUNDS
@pytest.mark.parametrize("has_stream", sample(1, [True, False]))
def test_two_services(
    own_server: PostgresServer, jetstream: JetStream, shops: Shops, sqlite: str, has_stream: bool, rounds: int
) -> None:
    billing = create_tables(own_server.address)
    sending = {"messaging.forward": {"billing": ["orders.placed"]}, **jetstream.settings}
    receiving = dict(jetstream.settings)
    if has_stream:
        sending["messaging.subjects"], receiving["messaging.streams"] = {"billing": "log.orders"}, ["ORDERS"]
    shops.start("a", "shop", STEPS * rounds, sqlite, sending)
    shops.start("b", "billing", STEPS * rounds if rounds > 1 else STORING, billing, receiving)
    for _ in range(rounds):
        shops.wait_for_invoices(sqlite, billing)
        jetstream.kill()
        jetstream.start()
        own_server.stop()
        own_server.start()
    shops.finish(sqlite, billing)


def test_an_event_that_crashes_its_process_dies_alone(
    shops: Shops, sqlite: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Application("billing", sources=[Orders, Invoices]).open(properties={"sql.url": sqlite}) as script:
        for number, customer in enumerate(["a", "poison", "b", "c"]):
            script.run(script[Orders].place, number, customer)
    monkeypatch.setenv("ATTEMPTS", "1")
    shops.start("a", "billing", ["before nothing"] * 2, sqlite)
    wait_until(lambda: not query(sqlite, "SELECT 1 FROM af_deliveries WHERE dead_since IS NULL"))
    assert query(sqlite, "SELECT key FROM af_deliveries") == ["poison"]
    assert sorted(list_billed(sqlite)) == [0, 2, 3]
