"""A shop that bills each order with a durable listener."""

import asyncio
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import nats
import sqlalchemy as sa
from pydantic import BaseModel
from sqlalchemy.ext.asyncio import AsyncSession

from app_framework import Application, ApplicationContext, component
from app_framework.messaging import Delivery, Messages, message, on_message
from app_framework.messaging.server import free_port
from app_framework.messaging.server_binary import find_binary
from app_framework.sql import transactional
from app_framework.sql.database import read_address
from app_framework.testing import Client, ContextRunner

metadata = sa.MetaData()
orders, invoices = (
    sa.Table(
        name,
        metadata,
        sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("number", sa.BigInteger),
        sa.Column("customer", sa.Text),
    )
    for name in ("orders", "invoices")
)


@message("orders.placed", key="customer")
class OrderPlaced(BaseModel):
    number: int
    customer: str | None = "ada"


@component
class Orders:
    def __init__(self, session: AsyncSession, messages: Messages) -> None:
        self.session, self.messages = session, messages

    @transactional
    async def place(self, number: int, customer: str | None = "ada") -> None:
        await self.session.execute(orders.insert(), {"number": number, "customer": customer})
        await self.messages.publish(OrderPlaced(number=number, customer=customer))


@component
class Invoices:
    def __init__(self) -> None:
        self.broken: set[int] = set()
        self.attempts: list[Delivery] = []

    @on_message(durable="invoices", attempts=3, backoff=60)
    async def bill(self, order: OrderPlaced, session: AsyncSession, delivery: Delivery) -> None:
        await session.execute(invoices.insert(), dict(order))
        await session.commit()
        if order.number in self.broken:
            self.attempts.append(delivery)
            raise KeyError("no tax rate")


def make_runner(address: str, *sources: object, name: str = "shop") -> ContextRunner:
    settings = {"sql.url": address, "server.enabled": False, "management.endpoints.web.exposure.include": "*"}
    settings["management.endpoint.health.show-details"] = "always"
    return ContextRunner.of(Application(name, sources=[Orders, *sources])).properties(settings)


def read_health(context: ApplicationContext) -> dict[str, Any]:
    with Client(context) as client:
        return client.get("/actuator/health").json()["components"]["messages"]["details"]


def create_tables(address: str) -> str:
    metadata.create_all(sa.create_engine(read_address(address), poolclass=sa.NullPool))
    return address


def query(address: str, statement: str) -> list[Any]:
    with sa.create_engine(read_address(address), poolclass=sa.NullPool).begin() as connection:
        result = connection.execute(sa.text(statement))
        return list(result.scalars()) if result.returns_rows else []


def list_billed(address: str) -> list[int]:
    return query(address, "SELECT number FROM invoices ORDER BY id")


def check_invoices(shop: str, billing: str) -> None:
    """Check that each order has one invoice, in the order of its customer."""
    statement = (
        "SELECT number FROM {} ORDER BY coalesce(customer, ''), CASE WHEN customer IS NULL THEN number ELSE id END"
    )
    assert query(billing, statement.format("invoices")) == query(shop, statement.format("orders")) != []


def wait_until(condition: Callable[[], object], timeout_s: float = 120, pause_s: float = 0.1) -> None:
    until_s = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < until_s
        time.sleep(pause_s)


class JetStream:
    """A nats-server with the stream ORDERS for the subject `log.orders`."""

    def __init__(self, folder: Path, binary: Path | None = None) -> None:
        port = free_port()
        self.url = f"nats://127.0.0.1:{port}"
        self.settings = {"messaging.type": "nats", "nats.servers": [self.url]}
        self._command = [binary or find_binary(), "-a", "127.0.0.1", "-p", str(port), "-js", "-sd", folder]

    def start(self) -> None:
        self._process = subprocess.Popen(self._command, stderr=subprocess.PIPE)
        assert any(b"Server is ready" in line for line in self._process.stderr)
        self.call(lambda client: client.jetstream(timeout=30).add_stream(name="ORDERS", subjects=["log.orders"]))

    def kill(self) -> None:
        self._process.kill()
        self._process.communicate()

    def call(self, work: Callable[[nats.NATS], Any]) -> Any:
        async def run() -> Any:
            async with await nats.connect(self.url) as client:
                return await work(client)

        return asyncio.run(run())
