"""Under transfers between rows in PostgreSQL, real nodes with whole copies never show another total."""

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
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

app = Application("bank")
BANK = """
database:
  path: cubes.duckdb
  tables:
    accounts: {key: id, source: {sql: "select id, balance, step%s from accounts", follows: accounts}}
schemas:
  Bank:
    base: accounts
    cubes:
      money:
        dimensions: {Account: [id]}
        measures: {total: {sum: balance}, accounts: {count: "*"}, step: {max: step}}
distribution:
  placement:
    accounts: {nodes: [%s], copies: all}
"""
ACCOUNTS = 20_000


class Bank:
    """Transfers money, and reads the total on every node. Only a node that is being replaced may fail to respond."""

    def __init__(self, connection):
        self.connection, self.is_closed = connection, threading.Event()
        self.step = 0
        self.seen = Counter()  # by node, the last transfer in its results
        self.outages = Counter()  # by node; odd while it is being replaced

    def transfer(self):
        random, update = Random(1), "UPDATE accounts SET balance = balance + %s, step = %s WHERE id = %s"
        while not self.is_closed.wait(0.1):
            amount, (payer, payee) = random.randint(1, 999), random.sample(range(1, ACCOUNTS + 1), 2)
            with self.connection.transaction():
                self.connection.execute(update, [-amount, self.step + 1, payer])
                self.connection.execute(update, [amount, self.step + 1, payee])
            self.step += 1

    def read(self, node):
        with httpx.Client(base_url=node.url, timeout=60, trust_env=False) as client:
            while not self.is_closed.wait(0.2):
                outages = self.outages[node.name]
                try:
                    response = client.get("/cubes/money/query?measures=total,accounts,step").raise_for_status()
                except httpx.HTTPError as error:
                    is_replaced = outages % 2 or outages != self.outages[node.name]
                    assert is_replaced, f"{node.name}: {error.response.text if hasattr(error, 'response') else error}"  # noqa: PT017
                    continue
                ((total, accounts, self.seen[node.name]),) = response.json()["rows"]
                assert (total, accounts) == (100 * ACCOUNTS, ACCOUNTS), f"{node.name}: {response.text}"


@pytest.fixture
def address():
    with postgres() as server, fresh_database(server) as address:
        engine = create_engine(address, poolclass=NullPool)
        with engine.begin() as connection, Operations.context(MigrationContext.configure(connection)):
            connection.exec_driver_sql("CREATE TABLE accounts (id int PRIMARY KEY, balance int, step int)")
            connection.exec_driver_sql(f"INSERT INTO accounts SELECT generate_series(1, {ACCOUNTS}), 100, 0")
            follow("accounts", key="id")
        yield address


def test_the_total_survives_a_kill_a_wipe_a_new_column_and_a_fourth_node(address, distribution, tmp_path, monkeypatch):
    announce(tmp_path / "starters", "sql", monkeypatch)
    monkeypatch.chdir(tmp_path)
    (settings := tmp_path / "application.yml").write_text(BANK % ("", "a, b, c"))
    names = {"a": {}, "b": {}, "c": {}, "d": {"cluster.node.type": "watcher"}}
    nodes = dict(zip(names, distribution.cluster(app, names, properties={"sql.url": address}), strict=True))
    plain = address.replace("+psycopg", "")

    def ask(name, **query):
        return nodes[name].client.post("/cubes/money/query", json={"measures": ["total"], **query}).json()

    def await_new_transfers():
        def have_arrived(step=bank.step):
            assert not [each.result() for each in running if each.done()]
            return all(bank.seen[name] > step + 10 for name, node in nodes.items() if node.alive)

        distribution.until(have_arrived)

    @contextmanager
    def replacing(name):
        bank.outages[name] += 1
        yield
        await_new_transfers()
        distribution.restart(name)
        bank.outages[name] += 1
        await_new_transfers()

    with psycopg.connect(plain, autocommit=True) as connection, ThreadPoolExecutor(5) as threads:
        bank = Bank(connection)
        running = [threads.submit(bank.transfer), *(threads.submit(bank.read, node) for node in nodes.values())]
        try:
            await_new_transfers()
            with replacing(name := min(ask("d")["versions"])):  # the node to which d forwards
                distribution.kill(name)
            with replacing(name := min(ask("d")["versions"])):
                distribution.wipe(name)
                await_new_transfers()
                with connect(distribution.until(lambda: distribution.leader).url) as client:
                    client.cluster.deregister(name)  # a node with an empty disk is a new member

            with psycopg.connect(plain) as migration:
                migration.execute("ALTER TABLE accounts ADD COLUMN fee int DEFAULT 2")
            for listed, order in (("a, b, c", "abc"), ("a, b, c, d", "dabc")):
                settings.write_text(BANK % (", fee", listed))
                for name in order:
                    with replacing(name):
                        distribution.stop(name)
            for name in nodes:
                answer = ask(name, measures=["fees"], define={"fees": {"sum": "fee"}})
                assert (answer["rows"], [*answer["versions"]], answer["partial"]) == ([[2 * ACCOUNTS]], [name], False)
        finally:
            bank.is_closed.set()
        for each in running:
            each.result()
