"""What code may do after the deadline of its request. The tests let a deadline expire themselves, without a server."""

import asyncio
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from contextvars import copy_context
from functools import partial
from pathlib import Path

import pytest
from sqlalchemy import Engine, NullPool, QueuePool, StaticPool, create_engine, event, text
from sqlalchemy.orm import Session

from app_framework import after_commit
from app_framework._internal.concurrency.deadline import CURRENT_DEADLINE, RECEIVED_TIMEOUT, Deadline
from app_framework._internal.current_user import acting_as
from app_framework.sql import NoFreeConnectionError, TransactionError, transaction, transactional
from app_framework.sql.database import DatabaseSettings, SqlDatabase, read_address
from app_framework.sql.own_engines import guard_own_engines

pytestmark = pytest.mark.promise

PAY = text("INSERT INTO payments VALUES (1)")
raises_timeout = partial(pytest.raises, TransactionError, match="server.request-timeout")


class Shop:
    """A request with a database of the framework, and an engine of its own."""

    def __init__(self, file: Path) -> None:
        self._file = file
        with closing(sqlite3.connect(file)) as connection:
            connection.execute("CREATE TABLE payments (cents int)")
        self.address = f"sqlite:///{file}"
        self.database = SqlDatabase(DatabaseSettings("sql", read_address(self.address), pool_size=2, pool_timeout_s=5))
        self.own: Engine = create_engine(self.address)
        self.deadline = Deadline()

    def expire(self) -> None:
        expired = self.deadline.expire()
        assert expired is not None
        for cut in expired[0]:
            asyncio.run(cut)

    def count(self) -> int:
        with closing(sqlite3.connect(self._file)) as connection:
            return int(connection.execute("SELECT count(*) FROM payments").fetchone()[0])

    def write(self) -> None:
        self.database.session.execute(PAY)

    def pay(self, way: str) -> None:
        if way in BLOCKS:
            BLOCKS[way](self.write)()
            return
        engine = self.own if way == "own engine" else self.database.engine
        with self.database.session_maker() if way == "maker" else Session(engine) as session:
            session.execute(PAY)
            session.commit()


BLOCKS = {"block": transactional(), "retries": transactional(retries=3), "new": transactional(new=True)}
WAYS = ("block", "retries", "maker", "engine", "own engine")


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Shop]:
    guard_own_engines()
    made = Shop(tmp_path / "shop.db")
    CURRENT_DEADLINE.set(made.deadline)
    with acting_as(None):  # the application's own work has no deadline
        yield made
    CURRENT_DEADLINE.set(None)
    RECEIVED_TIMEOUT.set(None)
    made.own.dispose()
    asyncio.run(made.database.close())


@pytest.mark.parametrize("way", WAYS)
def test_the_first_use_after_the_deadline_gets_the_timeout_and_the_next_works(shop: Shop, way: str) -> None:
    shop.expire()
    with raises_timeout():
        shop.pay(way)
    assert shop.count() == 0
    shop.pay(way)
    assert shop.count() == 1


@pytest.mark.parametrize("way", WAYS)
def test_work_after_a_response_has_no_deadline(shop: Shop, way: str) -> None:
    shop.deadline.lift()
    assert shop.deadline.expire() is None
    shop.pay(way)
    assert shop.count() == 1


def test_an_explicit_new_transaction_works_but_frees_no_later_work(shop: Shop) -> None:
    shop.expire()
    shop.pay("new")
    transactional(new=True, retries=3)(shop.write)()
    with raises_timeout():
        shop.pay("retries")
    assert shop.count() == 2


def test_each_call_in_a_thread_gets_the_timeout_itself(shop: Shop) -> None:
    shop.expire()
    with ThreadPoolExecutor(1) as pool:
        calls = [pool.submit(copy_context().run, shop.pay, "maker") for _ in range(2)]
    for call in calls:
        with raises_timeout():
            call.result()
    assert shop.count() == 0


def test_code_that_handles_the_timeout_of_its_thread_can_record_it(shop: Shop) -> None:
    shop.expire()
    try:
        copy_context().run(shop.pay, "maker")
    except TransactionError:
        shop.pay("maker")
    assert shop.count() == 1


@pytest.mark.parametrize("goes_on_with", ["statement", "commit()", "the end", "the end of a part"])
def test_a_block_that_was_open_at_the_deadline_fails_with_the_timeout(shop: Shop, goes_on_with: str) -> None:
    def go_on() -> None:
        shop.write()
        commit = shop.database.session.commit
        shop.expire()
        steps: dict[str, Callable[[], None]] = {"statement": shop.write, "commit()": commit}
        steps.get(goes_on_with, lambda: None)()

    with raises_timeout(), transaction(new=True):
        (transactional(go_on) if goes_on_with == "the end of a part" else go_on)()
    shop.pay("maker")
    assert shop.count() == 1


@pytest.mark.parametrize("step", ["statement", "commit"])
def test_a_connection_that_was_cut_refuses_everything(shop: Shop, step: str) -> None:
    with shop.database.engine.connect() as connection:
        connection.execute(PAY)
        shop.expire()
        with raises_timeout():
            connection.execute(PAY) if step == "statement" else connection.commit()
    assert shop.count() == 0


def test_a_connection_that_arrives_after_the_deadline_is_given_back(shop: Shop) -> None:
    event.listen(shop.database.engine, "checkout", lambda *_: shop.expire())
    with raises_timeout():
        shop.pay("maker")
    assert shop.database.engine.pool.status().endswith("Checked out connections: 0")


def test_the_failed_transaction_stays_closed_for_code_that_has_received_the_timeout(shop: Shop) -> None:
    def go_on() -> None:
        shop.expire()
        with raises_timeout():
            shop.write()
        with pytest.raises(TransactionError, match="new=True"):
            shop.pay("block")

    with raises_timeout():
        transactional(go_on)()
    assert shop.count() == 0


def test_a_call_after_a_commit_in_time_may_write_after_the_deadline(shop: Shop) -> None:
    @after_commit
    def confirm() -> None:
        shop.deadline.has_expired = True
        shop.pay("retries")

    with transaction(new=True):
        shop.write()
        confirm()
    with raises_timeout():
        shop.pay("maker")
    assert shop.count() == 2


@pytest.mark.parametrize("pool", [QueuePool, NullPool])
def test_an_own_engine_commits_no_half_of_the_work_and_works_after_a_rollback(shop: Shop, pool: type) -> None:
    engine = create_engine(shop.address, poolclass=pool)
    with engine.connect() as connection:
        connection.execute(PAY)
        shop.expire()
        with raises_timeout():
            connection.execute(PAY)
        with raises_timeout():
            connection.commit()
        connection.rollback()
        connection.execute(PAY)
        connection.commit()
    engine.dispose()
    assert shop.count() == 1


def test_a_connection_that_is_older_than_the_request_commits_nothing_late(shop: Shop) -> None:
    CURRENT_DEADLINE.set(None)
    with shop.own.connect() as connection:
        CURRENT_DEADLINE.set(shop.deadline)
        connection.execute(PAY)
        shop.expire()
        with raises_timeout():
            connection.commit()
    assert shop.count() == 0


def test_a_database_in_memory_survives_a_timeout(shop: Shop) -> None:
    engine = create_engine("sqlite://", poolclass=StaticPool)
    with engine.begin() as connection:
        connection.execute(text("CREATE TABLE payments (cents int)"))
    with raises_timeout(), engine.begin() as connection:
        connection.execute(PAY)
        shop.expire()
    with engine.connect() as connection:
        assert connection.scalar(text("SELECT count(*) FROM payments")) == 0
    engine.dispose()


@pytest.mark.parametrize("reserve", [0, 2])
def test_work_that_holds_all_connections_gets_the_cause_with_its_timeout(shop: Shop, reserve: int) -> None:
    settings = DatabaseSettings("sql", read_address(shop.address), 2, pool_timeout_s=0.05, pool_reserve=reserve)
    engine = SqlDatabase(settings).engine
    for _ in range(2):  # the refused borrower leaves nothing behind
        with ExitStack() as held:
            for _ in range(2 + reserve):
                held.enter_context(engine.connect())
            begun_s = time.monotonic()
            with pytest.raises(NoFreeConnectionError, match="2 of them was waiting for further connections"):
                engine.connect()
            assert time.monotonic() - begun_s > 0.04
    engine.dispose()


def test_a_reserved_connection_is_closed_when_no_work_waits(shop: Shop) -> None:
    engine = shop.database.engine
    with engine.connect(), engine.connect():
        with engine.connect() as third:
            driver = third.connection.driver_connection
        with pytest.raises(sqlite3.ProgrammingError, match="closed"):
            driver.execute("SELECT 1")
    assert engine.pool.status().endswith("in pool: 2 Current Overflow: 0 Current Checked out connections: 0")


def test_a_connection_that_returns_after_the_end_of_its_database_is_closed(shop: Shop) -> None:
    with shop.database.engine.connect() as connection:
        driver = connection.connection.driver_connection
        asyncio.run(shop.database.close())
    with pytest.raises(sqlite3.ProgrammingError, match="closed"):
        driver.execute("SELECT 1")


def test_threads_that_begin_together_share_one_pool(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    together = threading.Barrier(2)

    def create_together(**options: object) -> Engine:
        together.wait(10)
        return create_engine(**options)

    monkeypatch.setattr("app_framework.sql.database.create_engine", create_together)
    with ThreadPoolExecutor(2) as threads:
        assert set(threads.map(lambda _: shop.database.engine, range(2))) == {shop.database.engine}


def test_a_wait_for_other_work_ends_with_the_timeout_of_the_pool(shop: Shop) -> None:
    database = SqlDatabase(DatabaseSettings("sql", read_address(shop.address), pool_size=1, pool_timeout_s=0.01))
    with database.engine.connect(), ThreadPoolExecutor(1) as pool:
        error = pool.submit(database.engine.connect).exception()
    database.engine.dispose()
    assert str(error) == "all 1 connections of `sql` are in use (`sql.pool-size`)"


def test_a_connection_that_is_invalidated_or_detached_frees_its_place(shop: Shop) -> None:
    for _ in range(3):
        shop.database.engine.raw_connection().invalidate()
        with closing(shop.database.engine.raw_connection()) as connection:
            connection.detach()
    shop.pay("maker")
