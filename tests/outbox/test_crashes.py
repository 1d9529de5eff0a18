"""Real processes: SIGKILL at each step, and crashes of PostgreSQL and NATS, lose, double and reorder nothing."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from app_framework import Application
from app_framework.testing.application.sql import PostgresServer
from tests.outbox.shop import Invoices, JetStream, Orders, check_invoices, create_tables, list_billed, query, wait_until

pytestmark = pytest.mark.processes

ROOT = Path(__file__).parents[2]
STORING = ["after INSERT INTO af_deliveries", "committed INSERT INTO af_deliveries"]
DELIVERING = [
    *(f"{moment} UPDATE af_deliveries SET begun" for moment in ("after", "committed")),
    *(f"{moment} DELETE FROM af_deliveries" for moment in ("before", "after", "committed")),
]
STEPS = STORING + DELIVERING
ROUNDS = pytest.mark.parametrize("rounds", [1, pytest.param(4, marks=pytest.mark.acceptance)])


class Shops:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.programs: dict[str, subprocess.Popen[bytes]] = {}

    def start(
        self, name: str, application: str, steps: list[str], address: str, more: dict | None = None, code: Path = ROOT
    ) -> None:
        settings = {
            "sql.url": address,
            "messaging.durable": {"timeout": "2s", "poll-interval": "200ms"},
            **(more or {}),
        }
        self.programs[name] = subprocess.Popen(
            [sys.executable, "-m", "tests.outbox.killed_shop", json.dumps([name, application, steps, settings])],
            cwd=self.folder,
            env={**os.environ, "PYTHONPATH": f"{code}:{ROOT}:{os.environ['PYTHONPATH']}"},
            start_new_session=True,
        )

    def have_survived(self) -> bool:
        assert all(each.poll() is None for each in self.programs.values())
        return all((self.folder / f"{name}.survived").exists() for name in self.programs)

    def wait_for_invoices(self, shop: str, billing: str) -> None:
        """Wait until every process has survived, and an order that is placed from now on has been billed."""
        wait_until(self.have_survived, 400)
        last = max(query(shop, "SELECT number FROM orders"))
        wait_until(lambda: max(list_billed(billing), default=0) > last)

    def finish(self, shop: str, billing: str) -> None:
        self.wait_for_invoices(shop, billing)
        (self.folder / "enough").touch()
        wait_until(lambda: all((self.folder / f"{name}.finished").exists() for name in self.programs))
        wait_until(lambda: set(list_billed(billing)) >= set(query(shop, "SELECT number FROM orders")))
        wait_until(lambda: not any(query(each, "SELECT 1 FROM af_deliveries") for each in (shop, billing)))
        check_invoices(shop, billing)


@pytest.fixture
def shops(tmp_path: Path) -> Iterator[Shops]:
    yield (started := Shops(tmp_path))
    for each in started.programs.values():
        with suppress(ProcessLookupError):
            os.killpg(each.pid, signal.SIGKILL)
        each.wait()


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
@pytest.mark.parametrize("has_stream", [False, True])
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
