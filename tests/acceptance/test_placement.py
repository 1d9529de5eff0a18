"""A cube over PostgreSQL stays exact while real nodes die, lose their disks, get old ones, and share the rows anew."""

import threading
from concurrent.futures import ThreadPoolExecutor
from random import Random

import httpx
import psycopg
import pytest
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy import NullPool, create_engine

from app_framework import Application
from app_framework.client import connect
from app_framework.sql import follow
from app_framework.testing import fresh_database, postgres
from tests.docs.conftest import announce

pytestmark = [pytest.mark.acceptance, pytest.mark.distribution("nats")]

app = Application("shop")
SHOP = """
database:
  path: cubes.duckdb
  tables:
    orders: {key: id, source: {sql: select * from orders, follows: orders, compare-every: 30s}}
schemas:
  Shop:
    base: orders
    cubes:
      sales:
        dimensions: {Order: [id], Region: [region]}
        measures: {step: {max: step}, orders: {count: "*"}}
distribution:
  placement:
    orders: {nodes: [%s], copies: 2}
"""
QUERY = {"levels": ["id", "region"], "measures": ["step", "orders"]}


class Shop:
    """Writes orders step by step, and checks the responses of the nodes against the history of the table."""

    def __init__(self, connection, nodes):
        self.connection, self.nodes, self.random = connection, nodes, Random(1)
        self.history = [self.read_table()]
        self.looked = 0  # a step that every running copy has seen
        self.exact = 0  # the number of fresh results
        self.is_closed = threading.Event()

    def work(self):
        while not self.is_closed.wait(1):
            self.write()
            node = self.random.choice([each for each in self.nodes if each.alive])
            possible = self.history[self.looked :]
            if (answer := self.ask(node)) is not None:
                for id_ in set(answer).union(*possible):
                    assert answer.get(id_) in [each.get(id_) for each in possible], f"order {id_} on {node.name}"
            if (answer := self.ask(node, fresh=True)) is not None:
                assert answer == self.history[-1]
                self.exact += 1

    def write(self):
        step, (corrected, deleted) = len(self.history), self.random.sample(sorted(self.history[-1]), 2)
        with self.connection.transaction():
            self.connection.execute("INSERT INTO orders (region, step) VALUES ('new', %s)", [step])
            self.connection.execute(
                "UPDATE orders SET region = %s, step = %s WHERE id = %s", [f"r{step % 5}", step, corrected]
            )
            self.connection.execute("DELETE FROM orders WHERE id = %s", [deleted])
        self.history.append(self.read_table())

    def read_table(self):
        return {id_: rest for id_, *rest in self.connection.execute("SELECT id, region, step FROM orders")}

    def ask(self, node, **options):
        """Return the orders in a result; None if it is refused or marked."""
        try:
            response = node.client.post("/cubes/sales/query", json=QUERY | options)
        except httpx.TransportError:
            return None
        if response.status_code in (503, 504):
            return None
        answer = response.raise_for_status().json()
        orders = {id_: [region, step] for id_, region, step, _ in answer["rows"]}
        assert sum(row[-1] for row in answer["rows"]) == len(orders), "an order is counted twice"
        return None if answer["partial"] else orders


@pytest.fixture
def address():
    with postgres() as server, fresh_database(server) as address:
        engine = create_engine(address, poolclass=NullPool)
        with engine.begin() as connection, Operations.context(MigrationContext.configure(connection)):
            connection.exec_driver_sql("CREATE TABLE orders (id serial PRIMARY KEY, region text, step int)")
            connection.exec_driver_sql("INSERT INTO orders (region, step) SELECT 'old', 0 FROM generate_series(1, 200)")
            follow("orders", key="id")
        yield address


def test_no_order_is_lost_or_counted_twice(address, distribution, tmp_path, monkeypatch):
    announce(tmp_path / "starters", "sql", monkeypatch)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "application.yml").write_text(SHOP % "a, b, c")
    names = {"a": {}, "b": {}, "c": {}, "d": {"cluster.node.type": "watcher"}}
    nodes = distribution.cluster(app, names, properties={"sql.url": address})

    with (
        psycopg.connect(address.replace("+psycopg", ""), autocommit=True) as connection,
        ThreadPoolExecutor(1) as thread,
    ):
        shop = Shop(connection, nodes)
        working = thread.submit(shop.work)

        def await_exact_answers():
            step, before = len(shop.history) - 1, shop.exact
            distribution.until(lambda: working.result() if working.done() else shop.exact >= before + 4)
            shop.looked = step  # several intervals have passed

        try:
            for node in nodes[:3]:
                distribution.kill(node)
                await_exact_answers()
                old = distribution.snapshot(node)
                for fault in (lambda each, old=old: distribution.restore(each, old), distribution.wipe):
                    distribution.restart(node)
                    await_exact_answers()
                    fault(node)
                    await_exact_answers()
                with connect(distribution.until(lambda: distribution.leader).url) as client:
                    client.cluster.deregister(node.name)  # a node with an empty disk is a new member
                distribution.restart(node)

            (tmp_path / "application.yml").write_text(SHOP % "a, b, c, d")
            for node in reversed(nodes):
                distribution.restart(node)
                await_exact_answers()
            assert [*nodes[0].client.post("/cubes/sales/query", json=QUERY).json()["versions"]] == ["a", "b", "c", "d"]
        finally:
            shop.is_closed.set()
        working.result()
