"""`af messages retire` and `discard` decide from the database, whichever process receives them."""

from typing import Any

import pytest

from app_framework import ApplicationContext, component, on_profile
from app_framework.messaging import Messages, on_message
from app_framework.testing import Client, MessageTester
from tests.outbox.deployments import ONLY_STORES, OrderPaid, make_listener
from tests.outbox.shop import OrderPlaced, make_runner, query, read_health, wait_until

pytestmark = pytest.mark.slow

BOTH = OrderPlaced | OrderPaid


def send(node: ApplicationContext, **command: str) -> dict[str, Any]:
    with Client(node) as client:
        return client.post("/actuator/messages", json=command).json()


@pytest.mark.parametrize("has_code", [True, False])
def test_a_web_process_retires_only_what_the_worker_has_dropped(sqlite: str, has_code: bool) -> None:
    with make_runner(sqlite, make_listener([], kind=BOTH)).run():
        pass
    runner = make_runner(sqlite, make_listener(heard := [], on_profile("worker")))
    with (runner if has_code else make_runner(sqlite).properties(ONLY_STORES)).run() as web:
        with runner.profiles("worker").run():
            assert read_health(web)["blocked"] == ["journal"]
            assert "still has" in send(web, retire="journal", type="orders.placed")["detail"]
            assert send(web, retire="journal")["types"] == ["orders.paid"]
            assert "blocked" not in read_health(web)
        assert send(web, retire="journal", **({} if has_code else {"type": "orders.paid"}))["retired"] == 0
        web[Messages].publish(OrderPlaced(number=1))
        assert "not a retired type" in send(web, discard="journal", type="orders.placed")["detail"]
        assert "no type" in send(web, retire="journal", type="orders.payd")["detail"]
        query(sqlite, """INSERT INTO af_processes VALUES ('old', 'shop', '["journal"]', 0, 9e9)""")
        assert send(web, retire="journal")["kept"] == ["orders.placed"]  # 0.5 does not say what it takes
    with runner.profiles("worker").run():
        wait_until(lambda: heard == [1])


def test_a_retired_type_frees_its_keys_and_arrives_when_it_returns(
    address: str, caplog: pytest.LogCaptureFixture
) -> None:
    new = make_runner(address, make_listener(heard := [], on_profile("worker"), kind=BOTH))
    with make_runner(address, make_listener(heard)).run() as old:
        with new.profiles("worker").run():
            assert "still has" in send(old, retire="journal")["detail"]
        wait_until(lambda: "af messages retire journal --type orders.paid" in caplog.text)
        for number, kind in enumerate([OrderPaid, OrderPaid, OrderPlaced, OrderPaid, OrderPlaced]):
            old[Messages].publish(kind(number=number))
        MessageTester(old).wait_until_delivered(allow_failures=True)
        assert (heard, send(old, retire="journal")["left"]) == ([], {"orders.paid": 3})
        MessageTester(old).wait_until_delivered()
        assert heard == [2, 4]
    with new.run() as web:  # it is deployed before its worker
        web[Messages].publish(OrderPaid(number=5, customer="bob"))
    with new.profiles("worker").run():
        wait_until(lambda: len(heard) == 6)
    assert [each for each in heard if each != 5] == [2, 4, 0, 1, 3]


def test_discarding_a_retired_type_keeps_the_other_events_and_dead_letters(address: str) -> None:
    @component
    class Broken:
        @on_message(durable="journal", attempts=1)
        async def note(self, event: BOTH) -> None:
            raise KeyError

    with make_runner(address, Broken).run() as shop:
        for event in (OrderPaid(number=1), OrderPlaced(number=2), OrderPlaced(number=3, customer="bob")):
            shop[Messages].publish(event)
        shop[Messages].publish(OrderPaid(number=4), delay=600)
        MessageTester(shop).wait_until_delivered(allow_failures=True)
    runner = make_runner(address, make_listener(heard := []))
    with runner.properties(ONLY_STORES).run() as web:
        send(web, retire="journal")
        assert (send(web, discard="journal")["discarded"], send(web, retry="journal")) == (2, {"retried": 1})
    with runner.run():
        wait_until(lambda: sorted(heard) == [2, 3])


def test_a_running_listener_subscribes_again(sqlite: str, caplog: pytest.LogCaptureFixture) -> None:
    with make_runner(sqlite, make_listener([])).run():
        query(sqlite, "UPDATE af_subscriptions SET until = 0")  # as a web process of 0.5 does
        wait_until(lambda: "has subscribed again" in caplog.text)
    assert query(sqlite, "SELECT until FROM af_subscriptions") == [None]


def test_an_expired_listener_of_another_profile_stays_retired(sqlite: str) -> None:
    runner = make_runner(sqlite, make_listener([], on_profile("worker")))
    with runner.run() as web:
        query(sqlite, "UPDATE af_subscriptions SET until = until - 86401")
        assert send(web, retire="journal")["retired"] == 1
    with runner.run():
        assert query(sqlite, "SELECT until FROM af_subscriptions") == [0]
