"""Slow work harms only itself."""

import asyncio
import sqlite3
import threading
from contextlib import suppress

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session, sessionmaker

from app_framework import component
from app_framework.messaging import Delivery, Messages, on_message
from app_framework.outbox import limits
from app_framework.sql import transaction, transactional
from app_framework.testing import MessageTester, fresh_database
from tests.examples import sample
from tests.outbox.shop import (
    Invoices,
    OrderPlaced,
    Orders,
    create_tables,
    invoices,
    list_billed,
    make_runner,
    query,
    read_health,
    wait_until,
)

pytestmark = pytest.mark.slow

ENDLESS = {
    "statement": "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n",
    # SQLAlchemy implements REGEXP in Python, so SQLite waits for the GIL while it has locked the connection.
    "function": "WITH RECURSIVE n(i) AS (SELECT 'a' UNION ALL SELECT i FROM n) SELECT i FROM n WHERE i REGEXP 'b'",
    "fetch": "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT i FROM n WHERE i < 4",
}
NOTE_IDLE_LIMITS = """
CREATE TABLE idle_limits (setting text);
CREATE FUNCTION note_idle_limit() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN INSERT INTO idle_limits VALUES (current_setting('idle_in_transaction_session_timeout')); RETURN NULL; END
$$;
CREATE TRIGGER claims AFTER UPDATE OF claimed_until ON af_deliveries FOR EACH ROW EXECUTE FUNCTION note_idle_limit()
"""


@pytest.mark.parametrize("is_async", [True, False])
def test_reading_listeners_leave_connections_and_the_write_lock_to_others(address: str, is_async: bool) -> None:
    begun, resumed = [], threading.Event()

    def send_in_thread(self, order: OrderPlaced, session: Session) -> None:
        session.execute(invoices.select()).all()
        begun.append(order.number)
        assert resumed.wait(60)

    async def send_on_loop(self, order: OrderPlaced, session: AsyncSession) -> None:
        await session.execute(invoices.select())
        begun.append(order.number)
        assert await asyncio.to_thread(resumed.wait, 60)

    @component
    class Mails:
        send = on_message(durable="mails", attempts=1, concurrency=6)(
            transactional(read_only=True)(send_on_loop if is_async else send_in_thread)
        )

    with make_runner(address, Mails, Invoices).properties({"sql.pool-size": 6}).run() as shop:
        for number in range(8):
            shop.call(shop[Orders].place(number, None))
        wait_until(lambda: len(list_billed(address)) == 8 and read_health(shop)["running"] == 6 and len(begun) > 1)
        assert len(begun) == 2
        resumed.set()
        MessageTester(shop).wait_until_delivered()
    assert sorted(begun) == [*range(8)]


def test_a_listener_that_writes_despite_its_marker_has_its_effect_once(sqlite: str) -> None:
    others = ["INSERT INTO orders (number) VALUES (9)"]

    @component
    class Careless:
        @on_message(durable="invoices", attempts=1)
        @transactional(read_only=True)
        def bill(self, order: OrderPlaced, session: Session) -> None:
            session.execute(invoices.select()).all()
            if order.number and others:
                query(sqlite, others.pop())
            session.execute(invoices.insert(), dict(order))

    with make_runner(sqlite, Careless).run() as shop:
        for number in range(2):
            shop[Messages].publish(OrderPlaced(number=number))
            MessageTester(shop).wait_until_delivered()
    assert list_billed(sqlite) == [0, 1]


def test_waiting_for_the_budget_costs_neither_time_nor_the_claim(server: str) -> None:
    holds, resumed, calls = asyncio.Event(), threading.Event(), []

    @component
    class Both:
        @on_message(durable="slow")
        async def hold(self, order: OrderPlaced, session: AsyncSession) -> None:
            await session.execute(invoices.select())
            holds.set()
            assert await asyncio.to_thread(resumed.wait, 60)

        @on_message(durable="quick", timeout=3, attempts=1)
        async def bill(self, order: OrderPlaced, session: AsyncSession) -> None:
            await holds.wait()
            calls.append(order.number)
            await session.execute(sa.text("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"))
            await session.execute(invoices.insert(), dict(order))

    with fresh_database(server) as address:
        with make_runner(create_tables(address), Both).properties({"messaging.durable.connections": 1}).run() as shop:
            query(address, NOTE_IDLE_LIMITS)
            shop[Messages].publish(OrderPlaced(number=1))
            wait_until(
                lambda: query(
                    address, "SELECT 1 FROM af_deliveries WHERE target = 'quick' AND claimed_until > created + 9"
                )
            )
            resumed.set()
            MessageTester(shop).wait_until_delivered()
        assert calls == list_billed(address) == [1]
        # Without that limit, a process that is paused while it renews a claim would lock the event for ever.
        assert set(query(address, "SELECT setting <> '0' FROM idle_limits")) == {True}


def test_an_overdue_thread_frees_its_place_keeps_its_key_and_may_still_succeed(sqlite: str) -> None:
    resumed = threading.Event()

    @component
    class Late:
        @on_message(durable="invoices", timeout=2, concurrency=1, attempts=1)
        def bill(self, order: OrderPlaced, session: Session) -> None:
            assert order.number or resumed.wait(60)
            session.execute(invoices.insert(), dict(order))

    with make_runner(sqlite, Late).run() as shop:
        for number, customer in enumerate("aab"):
            shop.call(shop[Orders].place(number, customer))
        wait_until(lambda: list_billed(sqlite))
        assert read_health(shop)["overdue"] == ["invoices"]
        resumed.set()
        MessageTester(shop).wait_until_delivered()
    assert list_billed(sqlite) == [2, 0, 1]


@pytest.mark.parametrize("hangs_in", sample(3, ["call", "loop over rows", *ENDLESS]))
def test_a_hung_thread_loses_its_connection_and_can_write_nothing_later(
    address: str, hangs_in: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "HUNG_THREADS_MAX", 1)
    resumed = threading.Event()

    @component
    class Hung:
        @on_message(durable="invoices", timeout=0.2, attempts=1)
        def bill(self, order: OrderPlaced, session: Session) -> None:
            session.execute(invoices.insert(), dict(order))
            try:
                if hangs_in in ENDLESS:
                    session.execute(sa.text(ENDLESS[hangs_in] if "sqlite" in address else "SELECT pg_sleep(600)")).all()
                elif hangs_in == "loop over rows":
                    for _ in session.execute(sa.text("VALUES (1), (2), (3)")):
                        assert resumed.wait(60)
            finally:
                assert resumed.wait(60)
                with transaction(new=True):
                    session.execute(invoices.insert(), dict(order))

    with make_runner(address, Hung).properties({"sql.pool-size": 1}).run() as shop:
        shop[Messages].publish(OrderPlaced(number=1))
        with pytest.raises(AssertionError, match=r"dead letters.*longer than 10 times 0\.2 s"):
            MessageTester(shop).wait_until_delivered()
        assert "invoices" in shop.availability.liveness.reasons["messages"]
        with shop[sa.Engine].begin() as connection:
            connection.execute(invoices.insert(), {"number": 2})
        resumed.set()
        wait_until(lambda: not shop.availability.liveness.reasons)
    assert list_billed(address) == [2]


@pytest.mark.parametrize("through", sample(1, ["session", "connection", "driver"]))
def test_a_hung_thread_loses_a_transaction_that_it_has_begun_itself(address: str, through: str) -> None:
    resumed, refusals = threading.Event(), []
    insert = "INSERT INTO invoices (number) VALUES (1)"

    @component
    class Hung:
        def __init__(self, engine: sa.Engine, sessions: sessionmaker[Session]) -> None:
            self.open = sessions if through == "session" else engine.connect

        @on_message(durable="invoices", timeout=0.2, attempts=1)
        def bill(self, order: OrderPlaced) -> None:
            with self.open() as own:
                own.execute(sa.text(insert))
                steps = [lambda: own.execute(sa.text(insert)), own.commit]
                if through == "driver":
                    driver = own.connection.driver_connection
                    cursor = driver.cursor()
                    steps = [lambda: driver.execute(insert), lambda: cursor.execute(insert), driver.commit]
                assert resumed.wait(60)
                for step in steps:
                    with pytest.raises(Exception):  # noqa: B017, PT011 (each driver has its own)
                        step()
                refusals.append(through)

    with make_runner(address, Hung).run() as shop:
        shop[Messages].publish(OrderPlaced(number=1))
        with pytest.raises(AssertionError, match=r"dead letters.*longer than 10 times 0\.2 s"):
            MessageTester(shop).wait_until_delivered()
        with shop[sessionmaker[Session]].begin() as session:
            session.execute(invoices.insert(), {"number": 2})
        resumed.set()
        wait_until(lambda: refusals)
    assert list_billed(address) == [2]


def test_a_hung_thread_cannot_go_on_with_a_cursor_of_its_own_class(sqlite: str) -> None:
    resumed, ended = threading.Event(), threading.Event()

    class OwnCursor(sqlite3.Cursor):
        pass

    @component
    class Hung:
        @on_message(durable="invoices", timeout=0.2, attempts=1)
        def bill(self, order: OrderPlaced, session: Session) -> None:
            cursor = session.connection().connection.cursor(OwnCursor)
            for statement in (ENDLESS["statement"], "INSERT INTO invoices (number) VALUES (1)"):
                with suppress(sqlite3.Error):
                    cursor.execute(statement)
                assert resumed.wait(60)
            ended.set()

    with make_runner(sqlite, Hung).run() as shop:
        shop[Messages].publish(OrderPlaced(number=1))
        with pytest.raises(AssertionError, match=r"dead letters.*longer than 10 times 0\.2 s"):
            MessageTester(shop).wait_until_delivered()
        resumed.set()
        assert ended.wait(60)
    assert list_billed(sqlite) == []


@pytest.mark.usefixtures("quick_beats")
def test_the_events_of_a_silent_process_are_taken_over_together_within_the_concurrency(address: str) -> None:
    begun = []

    @component
    class Reports:
        @on_message(durable="reports", timeout=3600, concurrency=3)
        async def render(self, order: OrderPlaced, delivery: Delivery) -> None:
            begun.append(delivery.attempt)
            await asyncio.Event().wait()

    runner = make_runner(address, Reports).properties({"messaging.drain-timeout": "10ms"})
    with runner.properties({"messaging.durable.deliver": []}).run() as web:
        for number in range(5):
            web.call(web[Orders].place(number, None))
    query(address, f"INSERT INTO af_processes VALUES ('{'0' * 32}', 'shop', '[]', 0, 9e9)")  # its clock was ahead
    query(address, f"UPDATE af_deliveries SET claim = '{'0' * 64}', claimed_until = 9e9, due = NULL, attempts = 1")
    with runner.run():
        wait_until(lambda: len(begun) >= 3)
    assert (begun, query(address, "SELECT id FROM af_processes")) == ([2, 2, 2], [])


@pytest.mark.usefixtures("quick_beats")
def test_a_blocked_event_loop_keeps_its_claims(sqlite: str) -> None:
    begun, resumed = threading.Event(), threading.Event()

    @component
    class Blocking:
        @on_message(durable="invoices", timeout=600)
        async def bill(self, order: OrderPlaced) -> None:
            begun.set()
            assert resumed.wait(100)

    with make_runner(sqlite, Blocking).run() as first:
        first[Messages].publish(OrderPlaced(number=1), delay=1)
        assert begun.wait(60)
        with make_runner(sqlite, Invoices).run():
            wait_until(lambda: min(query(sqlite, "SELECT beats FROM af_processes")) > 8)
        resumed.set()
    assert list_billed(sqlite) == []
