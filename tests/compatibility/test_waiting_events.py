"""Durable events that a release left waiting are delivered."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from pydantic import BaseModel
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncSession

from app_framework import component
from app_framework.messaging import message, on_message
from app_framework.testing import MessageTester
from tests.outbox.conftest import _sql_starter  # noqa: F401
from tests.outbox.shop import Invoices, make_runner, query, wait_until

DUMPS = sorted(Path(__file__).parent.glob("*/events.sql"))
WITH_RETIRED_TYPE = [each for each in DUMPS if "orders.viewed" in each.read_text(encoding="utf-8")]


@message("orders.viewed", key="customer")
class OrderViewed(BaseModel):
    number: int
    customer: str


@component
class Views:
    @on_message(durable="invoices")
    async def note(self, order: OrderViewed, session: AsyncSession) -> None:
        await session.execute(text("INSERT INTO views VALUES (:number, :customer)"), dict(order))


def load(dump: Path, folder: Path) -> str:
    """Return the address of a database with the content of a dump."""
    with closing(sqlite3.connect(folder / "shop.db")) as database:
        database.executescript(dump.read_text(encoding="utf-8"))
    return f"sqlite:///{folder / 'shop.db'}"


@pytest.mark.slow
@pytest.mark.parametrize("dump", DUMPS, ids=lambda path: path.parent.name)
def test_each_waiting_event_arrives_once_in_the_order_of_its_key(dump: Path, tmp_path: Path) -> None:
    address = load(dump, tmp_path)
    with make_runner(address, Invoices).run() as context:
        MessageTester(context).wait_until_delivered()
    for first, customer in enumerate("äbcd"):
        billed = query(address, f"SELECT number FROM invoices WHERE customer = '{customer}' ORDER BY rowid")
        assert billed == [*range(first, 20, 4)]


@pytest.mark.slow
@pytest.mark.parametrize("dump", WITH_RETIRED_TYPE, ids=lambda path: path.parent.name)
def test_events_that_were_quarantined_arrive_when_their_type_returns(dump: Path, tmp_path: Path) -> None:
    address = load(dump, tmp_path)
    with make_runner(address, Invoices).run():
        wait_until(lambda: len(query(address, "SELECT number FROM invoices")) == 20)
    assert query(address, "SELECT type FROM af_delayed") == ["orders.viewed"] * 4
    with make_runner(address, Invoices, Views).run():
        wait_until(lambda: query(address, "SELECT id FROM af_delayed UNION ALL SELECT id FROM af_deliveries") == [])
    assert query(address, "SELECT number FROM views ORDER BY rowid") == [0, 1, 2, 3]
