"""An orders service on PostgreSQL, with a cube over its orders: two real nodes, over failures, a restart and a kill."""

from __future__ import annotations

import os
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import httpx
import pytest
from sqlalchemy import NullPool, Row, create_engine, text

from app_framework.sql.database import read_address
from app_framework.testing.application.sql import PostgresServer
from tests.acceptance import orders_service
from tests.acceptance.processes import DEADLINE_S, Node, running
from tests.cli.conftest import write_distribution

pytestmark = pytest.mark.acceptance

STARTER = Path(__file__).parents[2] / "starters" / "sql" / "pyproject.toml"
SETTINGS = """
database:
  path: orders.duckdb
  tables: {orders: {source: {sql: select * from orders, follows: orders, every: 1s}, key: id}}
schemas: {Shop: {base: orders, cubes: {shop: {dimensions: {Customer: [customer]}, measures:
  {sold: {count: "*"}, paid: {sum: price}}}}}}
"""
MIGRATION = """
from alembic import op
from app_framework.sql import follow
from main import Base

revision, down_revision = "first", None

def upgrade():
    Base.metadata.create_all(op.get_bind(), checkfirst=False)
    follow("orders", key="id")
    op.execute("INSERT INTO customers VALUES (1, 100, 0)")
"""
ORDERS = "SELECT count(*), sum(price) FROM orders"
COPYING = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'two' AND state = 'active' AND query ~ 'COPY'"


class Shop:
    """The service: two nodes and a PostgreSQL server."""

    def __init__(self, folder: Path, server: PostgresServer, ends: ExitStack) -> None:
        self.server = server
        self.folders = [folder / "one", folder / "two"]
        self._engine = create_engine(read_address(server.address), poolclass=NullPool)
        self._ends = ends
        write_distribution(folder / "starters", STARTER)
        self._path = f"{folder / 'starters'}{os.pathsep}{os.environ.get('PYTHONPATH', '')}"
        for each in self.folders:
            (each / "migrations").mkdir(parents=True)
            (each / "migrations" / "first.py").write_text(MIGRATION)
            (each / "application.yml").write_text(SETTINGS)
            shutil.copy(orders_service.__file__, each / "main.py")
        with ThreadPoolExecutor() as pool:
            self.nodes = list(pool.map(self.start, self.folders))

    def start(self, folder: Path) -> Node:
        environ = {"PYTHONPATH": self._path, "APP_SQL_URL": f"{self.server.address}&application_name={folder.name}"}
        return self._ends.enter_context(running(folder, "main:app", environ=environ))

    def ask(self, sql: str) -> Row[Any]:
        with self._engine.connect() as connection:
            return connection.execute(text(sql)).one()

    def run(self, sql: str) -> None:
        with self._engine.begin() as connection:
            connection.execute(text(sql))

    def place(self, price: float) -> httpx.Response:
        return httpx.post(f"{self.nodes[0].url}/orders?customer=1&price={price}", timeout=DEADLINE_S)

    def has_current_cubes(self) -> bool:
        """Return whether the cube of each node has the orders of PostgreSQL."""
        expected = [[float(each or 0) for each in self.ask(ORDERS)]]
        return all(node.query("shop", measures=["sold", "paid"]).json()["rows"] == expected for node in self.nodes)

    def mails(self) -> list[int]:
        return [int(line) for line in (self.folders[0] / "mails").read_text().split()]


def seconds_until(condition: Callable[[], object]) -> float:
    began_s = time.monotonic()
    while not condition():
        assert time.monotonic() < began_s + DEADLINE_S
        time.sleep(0.005)
    return time.monotonic() - began_s


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    """Both nodes start together, on an empty database."""
    with tempfile.TemporaryDirectory(prefix="pg-") as folder, ExitStack() as ends:
        server = PostgresServer(Path(folder))
        server.start()
        ends.callback(server.stop)
        yield Shop(tmp_path_factory.mktemp("shop"), server, ends)


def test_nodes_that_start_together_migrate_once(shop: Shop) -> None:
    assert shop.ask("SELECT count(*), min(credit) FROM customers") == (1, 100)


def test_a_refused_order_leaves_no_row_and_no_mail(shop: Shop) -> None:
    order = shop.place(60).raise_for_status().json()
    refused = shop.place(60)
    assert (refused.status_code, refused.json()["detail"]) == (409, "customer 1 has 40.00")
    assert shop.ask(ORDERS) == (1, 60)
    assert shop.mails() == [order]


def test_no_concurrent_visit_is_lost(shop: Shop) -> None:
    addresses = [f"{node.url}/customers/1/visits" for node in shop.nodes] * 4
    with ThreadPoolExecutor(len(addresses)) as pool:
        answers = list(pool.map(lambda address: httpx.post(address, timeout=DEADLINE_S), addresses))
    assert [answer.status_code for answer in answers] == [204] * 8
    assert shop.ask("SELECT visits FROM customers") == (8,)


def test_a_change_is_in_the_cubes_within_two_seconds(shop: Shop) -> None:
    """The best of three, because another process may keep the machine busy."""
    seconds_until(shop.has_current_cubes)
    took_s = []
    for _ in range(3):
        shop.run("UPDATE orders SET price = price + 1")
        took_s.append(seconds_until(shop.has_current_cubes))
    assert min(took_s) < 2


def test_nodes_recover_when_the_server_returns(shop: Shop) -> None:
    before = shop.mails()
    shop.server.stop()
    answer = shop.place(1)
    assert (answer.status_code, answer.json()["detail"]) == (503, "the database of `sql` cannot be reached now")
    assert shop.nodes[0].query("shop", measures=["sold"]).status_code == 200
    assert shop.nodes[0].get("/actuator/health").json()["status"] == "DOWN"
    shop.server.start()
    order = shop.place(1).raise_for_status().json()
    assert shop.mails() == [*before, order]
    seconds_until(shop.has_current_cubes)
    seconds_until(lambda: shop.nodes[0].get("/actuator/health").json()["status"] == "UP")


def test_a_node_killed_while_it_copies_has_each_order_once(shop: Shop) -> None:
    shop.run("INSERT INTO orders (customer, price) SELECT 1, 1 FROM generate_series(1, 50000)")
    seconds_until(lambda: shop.ask(COPYING)[0])
    shop.nodes[1].process.kill()
    shop.nodes[1].end()
    shop.nodes[1].ready_file.unlink()
    shop.run("DELETE FROM orders WHERE id % 7 = 0")
    shop.nodes[1] = shop.start(shop.folders[1])
    seconds_until(shop.has_current_cubes)
