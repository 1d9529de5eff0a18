"""Requests, listeners, schedules and followed tables move to the new primary of PostgreSQL by themselves."""

import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from fastapi import APIRouter
from sqlalchemy import Engine, make_url, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.orm import Session

from app_framework import Autowired, component, on_profile, scheduled
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging import on_message
from app_framework.sql import transactional
from app_framework.testing import Client
from tests.outbox.shop import OrderPlaced, Orders, create_tables, invoices, list_billed, make_runner, query, wait_until
from tests.sql.following.followed_source import Source, await_agreement, started
from tests.sql.replication import ReplicatedPostgres, run_replicated_postgres

pytestmark = [pytest.mark.acceptance, pytest.mark.usefixtures("quick_beats")]
router = APIRouter()


@router.post("/orders/{number}")
async def place(number: int, orders: Autowired[Orders]) -> None:
    await orders.place(number)


@component(on_profile("worker"))
class Billing:
    @on_message(durable="invoices", backoff=0.1)
    async def bill(self, order: OrderPlaced, session: AsyncSession) -> None:
        await session.execute(invoices.insert(), dict(order))


@component
class Till:
    runs = 0

    @scheduled(every="1s", once_per_cluster=True)
    async def count(self) -> None:
        self.runs += 1


@pytest.fixture(scope="module")
def _servers() -> Iterator[ReplicatedPostgres]:
    with run_replicated_postgres() as servers:
        yield servers


@pytest.fixture
def servers(_servers: ReplicatedPostgres) -> ReplicatedPostgres:
    query(_servers.primary.address, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    create_tables(_servers.primary.address)
    _servers.move_address()
    return _servers


@pytest.fixture(params=["psycopg", "asyncpg"])
def address(servers: ReplicatedPostgres, request: pytest.FixtureRequest) -> str:
    return servers.address.replace("postgresql:", f"postgresql+{request.param}:")


@contextmanager
def keep_ordering(client: Client) -> Iterator[list[int]]:
    """Yield the status of each order so far."""
    statuses, is_over = [], threading.Event()

    def order() -> None:
        while not is_over.wait(0.05):
            statuses.append(client.post(f"/orders/{len(statuses)}").status_code)

    with ThreadPoolExecutor() as pool:
        ordering = pool.submit(order)
        try:
            wait_until(lambda: statuses)
            yield statuses
        finally:
            is_over.set()
            ordering.result()


def test_all_work_follows_the_address(servers: ReplicatedPostgres, address: str) -> None:
    with make_runner(address, router, Billing, Till).profiles("worker").run() as context, Client(context) as client:
        with keep_ordering(client) as statuses:
            servers.switch_over(moves_address=False)
            refused = client.post("/orders/-1")
            assert (refused.status_code, "read-only" in refused.text) == (503, True)
            health = client.get("/actuator/health")
            assert (health.status_code, "lead to the primary" in health.text) == (503, True)
            runs = context[Till].runs
            servers.move_address()
            wait_until(lambda: statuses[-5:] == [200] * 5 and context[Till].runs > runs + 1)
        stored = query(servers.address, "SELECT number FROM orders ORDER BY id")
        wait_until(lambda: list_billed(servers.address) == stored)
        assert client.get("/actuator/health").status_code == 200
    assert statuses.count(500) <= 1  # a commit that was under way
    assert [each for each in stored if statuses[each] != 500] == [n for n, each in enumerate(statuses) if each == 200]


def test_the_primary_is_found_among_several_hosts(servers: ReplicatedPostgres, address: str) -> None:
    hosts = f"host={servers.standby._folder},{servers.primary._folder}&port=5432,5432"
    runner = make_runner(f"{make_url(address).drivername}://postgres@/postgres?{hosts}", router)
    with runner.run() as context, Client(context) as client:
        assert client.post("/orders/1").status_code == 200
        servers.switch_over()
        assert client.post("/orders/2").status_code == 200


def test_a_process_that_starts_on_the_standby_loses_no_event(servers: ReplicatedPostgres, address: str) -> None:
    runner = make_runner(address, router, Billing, Till)
    with runner.profiles("worker").run():
        servers.switch_over(moves_address=False)
        with runner.run() as web, Client(web) as client:
            assert (client.post("/orders/1").status_code, web[Till].runs) == (503, 0)
            servers.move_address()
            wait_until(lambda: client.post("/orders/2").status_code == 200)
            wait_until(lambda: list_billed(servers.address) == [2], 30)


def test_a_write_on_the_former_primary_costs_a_job_no_attempt(servers: ReplicatedPostgres) -> None:
    @component
    class BillingInThread:
        @on_message(durable="invoices", attempts=1)
        def bill(self, order: OrderPlaced, session: Session) -> None:
            if not tried:
                tried.append(order)
                servers.move_address(servers.standby)
                context[Engine].dispose()
                session.connection()
                servers.move_address()
            session.execute(invoices.insert(), dict(order))

    tried: list[OrderPlaced] = []
    with make_runner(servers.address, BillingInThread).run() as context:
        context.call(context[Orders].place(1))
        wait_until(lambda: list_billed(servers.address) == [1], 30)


def test_a_fenced_primary_gets_no_writes(servers: ReplicatedPostgres, address: str) -> None:
    async def send(session: AsyncSession, *statements: str) -> None:
        for each in statements:
            await session.execute(text(each))

    with make_runner(address).properties({"sql.pool-size": 1}).run() as context:
        for read_only, first, is_fenced in [
            (False, "SET TRANSACTION READ ONLY", False),
            (True, "SELECT 1", False),
            (False, "SELECT 1", True),
        ]:
            work, session = transactional(read_only=read_only)(send), context[AsyncSession]
            if is_fenced:  # as a reload of the server's configuration does
                context.call(work(session, "SET default_transaction_read_only = on"))
            with pytest.raises(DBAPIError) as refusal:
                context.call(work(session, first, "DELETE FROM orders"))
            assert isinstance(refusal.value, ServiceUnavailableError) == is_fenced
        context.call(work(session, "DELETE FROM orders"))


def test_asyncpg_probes_a_silent_server(servers: ReplicatedPostgres) -> None:
    async def read_option(engine: AsyncEngine) -> int:
        async with engine.connect() as connection:
            channel = (await connection.get_raw_connection()).driver_connection._transport.get_extra_info("socket")
            return channel.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)

    with make_runner(servers.address.replace(":", "+asyncpg:", 1)).run() as context:
        assert context.call(read_option(context[AsyncEngine]))


def test_a_followed_table_leaves_a_former_primary_although_nothing_writes() -> None:
    with run_replicated_postgres() as servers:
        (source := Source(servers.address)).create()
        with started(source.application(compare_every="200ms")) as context:
            servers.switch_over(moves_address=False, replicates=False)
            await_agreement(context)
            servers.move_address()
            source.run("DELETE FROM orders WHERE id < 50")
            wait_until(lambda: source.is_copied(context), 60)
