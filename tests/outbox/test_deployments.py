"""Processes with different code share their events: workers, renames, and new listeners, types, fields and values."""

import sys
from enum import Enum
from pathlib import Path
from typing import Literal

import pytest
from click.testing import CliRunner
from pydantic import BaseModel, Field, create_model
from sqlalchemy import make_url

from app_framework import Application, on_profile, on_property
from app_framework.cli.program import program
from app_framework.messaging import MemoryNetwork, Messages, message
from app_framework.outbox import targets
from app_framework.testing import Client, MessageTester, fresh_database
from tests.examples import sample
from tests.outbox.deployments import ONLY_STORES, OrderPaid, make_listener
from tests.outbox.order_feed import FEED
from tests.outbox.shop import (
    Invoices,
    JetStream,
    OrderPlaced,
    Orders,
    list_billed,
    make_runner,
    query,
    read_health,
    wait_until,
)

pytestmark = pytest.mark.slow


class Region(Enum):
    EU = "eu"


def test_a_worker_runs_only_the_listeners_that_it_names(sqlite: str) -> None:
    runner = make_runner(sqlite, make_listener(heard := []), Invoices)
    with runner.properties({"messaging.durable.deliver": ["journal"]}).run() as worker:
        worker.call(worker[Orders].place(1))
        wait_until(lambda: heard == [1])
    assert list_billed(sqlite) == []
    with runner.run() as worker:
        MessageTester(worker).wait_until_delivered()
    assert (heard, list_billed(sqlite)) == ([1], [1])


def test_events_wait_for_a_worker_that_starts_later_even_after_its_day(
    address: str, caplog: pytest.LogCaptureFixture
) -> None:
    runner = make_runner(address, make_listener(heard := [], on_profile("worker")))
    with runner.run() as web:
        assert "unserved" not in read_health(web)
        web.call(web[Orders].place(1))
        assert read_health(web)["unserved"] == ["journal"]
        wait_until(lambda: "1 events wait for 'journal'" in caplog.text)
        query(address, "UPDATE af_subscriptions SET until = until - 86401")
        assert read_health(web)["expired"] == ["journal"]
        wait_until(lambda: "has expired" in caplog.text)
        web.call(web[Orders].place(2))
        with runner.profiles("worker").run() as worker:
            web.call(web[Orders].place(3))
            MessageTester(worker).wait_until_delivered()
            assert not {"unserved", "expired"} & set(read_health(web))
    assert heard == [1, 3]


def test_a_script_with_one_connection_learns_of_a_listener_that_a_property_switches_on(sqlite: str) -> None:
    listener = make_listener(heard := [], on_property("sql.slow-statement"))
    with Application("shop", sources=[Orders, listener]).open(
        properties={"sql.url": sqlite, "sql.pool-size": 1}
    ) as script:
        orders = script[Orders]
        with make_runner(sqlite, listener).run():
            assert query(sqlite, "SELECT name FROM af_subscriptions") == []
            with make_runner(sqlite, listener).properties({"sql.slow-statement": "1m"}).run() as worker:
                script.run(orders.place, 1)
                MessageTester(worker).wait_until_delivered()
    assert heard == [1]


def test_a_read_only_process_starts_unless_it_has_a_listener(server: str, caplog: pytest.LogCaptureFixture) -> None:
    with fresh_database(server) as address:
        query(address, f'ALTER DATABASE "{make_url(address).database}" SET default_transaction_read_only = on')
        runner = make_runner(address, make_listener([], on_profile("worker")))
        with runner.run() as web, Client(web) as client:
            web[Messages].publish(OrderPaid(number=1))
            assert client.get("/actuator/health").status_code == 200
        assert "cannot be stored in sql.url" in caplog.text
        assert "af migrate" in runner.profiles("worker").fails().description


def test_a_user_who_cannot_create_tables_keeps_working_after_their_upgrade(server: str) -> None:
    with fresh_database(server) as address:
        listener, url = make_listener(heard := []), make_url(address)
        with make_runner(address, listener).run():
            pass
        for statement in (
            "DROP TABLE af_delayed, af_subscriptions, af_processes, af_schedules",
            "UPDATE af_outbox_versions SET version = 1",
            f"CREATE USER {url.database} PASSWORD 'test'",
            *(f"GRANT ALL ON ALL {each} IN SCHEMA public TO {url.database}" for each in ("TABLES", "SEQUENCES")),
        ):
            query(address, statement)
        with make_runner(address, listener).run():
            pass
        restricted = url.set(username=url.database, password="test").render_as_string(hide_password=False)
        with make_runner(restricted, listener).run() as shop:
            shop[Messages].publish(OrderPlaced(number=1), delay=0.1)
            wait_until(lambda: heard)


def test_renames_and_their_rollback_keep_each_event_once(sqlite: str) -> None:
    heard = []
    for number, (name, former) in enumerate([("a", None), ("b", "a"), ("c", "b"), ("b", None), ("a", None)]):
        with (
            make_runner(sqlite, make_listener(heard, durable=name, formerly=former))
            .properties(ONLY_STORES)
            .run() as shop
        ):
            shop.call(shop[Orders].place(number))
            assert read_health(shop)["unserved"] == [name]
    with make_runner(sqlite, make_listener(heard, durable="c")).run() as shop:
        MessageTester(shop).wait_until_delivered()
    assert (heard, query(sqlite, "SELECT id FROM af_deliveries")) == ([0, 1, 2, 3, 4], [])


def test_af_migrate_subscribes_and_only_retire_unsubscribes(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def af(*words: str, code: int = 0) -> str:
        done = CliRunner().invoke(program, words)
        assert done.exit_code == code, done.output
        return done.output

    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setenv("APP_SQL_URL", address)
    Path("billing_worker.py").write_text(
        "from tests.outbox.shop import *\napp = Application('shop', sources=[Invoices])"
    )
    af("migrate", "billing_worker:app")
    assert "still has" in af("messages", "retire", "invoices", "--app", "billing_worker:app", code=1)
    with make_runner(address).properties({**ONLY_STORES, "server.enabled": True, "server.port": 0}).run() as web:
        url = ("--url", web.addresses["http"])
        for delay in (0, 600, 600):
            web[Messages].publish(OrderPlaced(number=1), delay=delay)
        assert "Discarded 0" in af("messages", "discard", "invoices", *url)
        assert af("messages", *url).splitlines()[1].split()[:4] == ["invoices", "1", "0", "2"]
        assert "Retired invoices for orders.placed" in af("messages", "retire", "invoices", *url)
        web[Messages].publish(OrderPlaced(number=2))
        assert "Discarded 3" in af("messages", "discard", "invoices", *url)
        assert "unserved" not in read_health(web)


@pytest.mark.parametrize("way", sample(1, ["service", "database", "stream"]))
def test_new_values_and_types_arrive_in_order_once_all_processes_are_new(
    sqlite: str, way: str, jetstream: JetStream
) -> None:
    def define(number: object) -> type[BaseModel]:
        return message("orders.moved", key="region")(
            create_model("Moved", number=(number, ...), region=(Region, Field(Region.EU, alias="Zone")))
        )

    old, new, heard = define(Literal[2]), define(Literal[1, 2]), []
    sending, receiving = {**jetstream.settings, **ONLY_STORES}, dict(jetstream.settings)
    if way != "database":
        sending["messaging.forward"] = {"shop": ["orders.moved", "orders.paid"]}
    if way == "stream":
        sending["messaging.subjects"], receiving["messaging.streams"] = {"shop": "log.orders"}, ["ORDERS"]
    before, after = (
        make_runner(sqlite, make_listener(heard, kind=each)).properties(receiving) for each in (old, new | OrderPaid)
    )
    with before.run() as receiver, after.properties(ONLY_STORES).run():
        with make_runner(sqlite, name="shop" if way == "database" else "till").properties(sending).run() as sender:
            for event in (new(number=1), new(number=2), OrderPaid(number=3)):
                sender[Messages].publish(event)
            MessageTester(sender, receiver).wait_until_delivered(allow_failures=True)
        assert heard == []
    with after.run():
        wait_until(lambda: len(heard) == 3)
    assert [each for each in heard if each < 3] == [1, 2]


def test_a_type_that_a_listener_has_dropped_is_named_and_can_be_retired(
    sqlite: str, caplog: pytest.LogCaptureFixture
) -> None:
    with make_runner(sqlite, make_listener([], kind=OrderPlaced | OrderPaid)).run():
        pass
    with make_runner(sqlite, make_listener(heard := [])).run() as shop, Client(shop) as client:
        assert "'journal' is subscribed to orders.paid" in caplog.text
        assert client.post("/actuator/messages", json={"retire": "journal"}).json()["types"] == ["orders.paid"]
        shop[Messages].publish(OrderPaid(number=1))
        shop[Messages].publish(OrderPlaced(number=2))
        MessageTester(shop).wait_until_delivered()
    assert heard == [2]


def test_a_feed_gets_a_new_field_once_its_table_has_the_column(sqlite: str, monkeypatch: pytest.MonkeyPatch) -> None:
    @message("orders.placed", key="customer")
    class WithTax(OrderPlaced):
        tax: int

    network, (feed, _, forward) = MemoryNetwork(), FEED.strip().rpartition("\n")
    cube = make_runner(sqlite, name="cube").override(MemoryNetwork, network)
    with make_runner(sqlite).override(MemoryNetwork, network).yaml(forward).run() as shop:
        with cube.yaml(feed).run():
            for tax in (5, 7):
                shop[Messages].publish(WithTax(number=1, tax=tax))
            wait_until(lambda: query(sqlite, "SELECT 1 FROM af_deliveries WHERE dead_since IS NOT NULL"))
        feed = feed.replace("{number:", "{tax: integer, number:").replace("sum: number", "sum: tax")
        with cube.yaml(feed).run() as new, Client(new) as client:
            monkeypatch.setattr(targets, "OFFER_AGAIN_S", 0.1)
            wait_until(lambda: not query(sqlite, "SELECT 1 FROM af_deliveries"))
            assert client.post("/cubes/sales/query", json={"measures": ["total"]}).json()["rows"] == [[7]]


def test_an_optional_field_without_a_column_is_named_and_left_out(
    sqlite: str, caplog: pytest.LogCaptureFixture
) -> None:
    @message("orders.sold")
    class Sold(OrderPlaced):
        coupon: str | None = Field(None, alias="Coupon")
        tags: list[str] = Field(default_factory=list)
        note: str = Field("", exclude=True)

    with make_runner(sqlite).yaml(FEED.replace("placed", "sold")).run() as shop, Client(shop) as client:
        assert "leaves out the optional field 'Coupon', 'tags' of" in caplog.text
        for event in (Sold(number=1), Sold(number=2, customer="bob", Coupon="SALE")):
            shop[Messages].publish(event)
        MessageTester(shop).wait_until_delivered()
        assert client.post("/cubes/sales/query", json={"measures": ["total"]}).json()["rows"] == [[3]]
        assert "Coupon" in client.get("/actuator/health/feeds").text


@pytest.mark.parametrize(
    ("options", "settings", "expected"),
    [
        ({"timeout": 0}, {}, "timeout=0"),
        ({"concurrency": True}, {}, "concurrency=True"),
        ({"formerly": "journal"}, {}, "formerly='journal'"),
        ({"durable": None, "timeout": 5}, {}, "is for durable listeners"),
        ({}, {"deliver": ["jornal"]}, "names 'jornal'"),
        ({}, {"connections": 11}, "only 10 connections"),
    ],
)
def test_errors_stop_the_start(sqlite: str, options: dict, settings: dict, expected: str) -> None:
    runner = make_runner(sqlite, make_listener([], **options)).properties({"messaging.durable": settings})
    assert expected in runner.fails().description
