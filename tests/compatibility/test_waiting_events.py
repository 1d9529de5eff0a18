"""Durable events that a release left waiting are delivered."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from app_framework.testing import MessageTester
from tests.outbox.conftest import _sql_starter  # noqa: F401
from tests.outbox.shop import Invoices, make_runner, query


@pytest.mark.parametrize("dump", sorted(Path(__file__).parent.glob("*/events.sql")), ids=lambda path: path.parent.name)
def test_each_waiting_event_arrives_once_in_the_order_of_its_key(dump: Path, tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "shop.db")) as database:
        database.executescript(dump.read_text(encoding="utf-8"))
    address = f"sqlite:///{tmp_path / 'shop.db'}"
    with make_runner(address, Invoices).run() as context:
        MessageTester(context).wait_until_delivered()
    for first, customer in enumerate("äbcd"):
        billed = query(address, f"SELECT number FROM invoices WHERE customer = '{customer}' ORDER BY rowid")
        assert billed == [*range(first, 20, 4)]
