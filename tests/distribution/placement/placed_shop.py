"""A shop whose orders are placed on several nodes."""

import sqlite3
from contextlib import closing

import pytest
import yaml

from app_framework.database import Database
from tests.docs.conftest import announce

SHOP = """
management: {endpoint: {health: {show-details: always}}}
database:
  path: cubes.duckdb
  tables:
    orders: {key: id}
schemas:
  Shop:
    base: orders
    cubes:
      sales:
        dimensions: {Region: [region], Customer: [customer]}
        measures: {revenue: {sum: amount}, orders: {count: "*"}}
distribution:
  placement:
    orders: {nodes: [a, b, c], copies: 2}
"""
ORDERS = [(n, ["north", "south", ""][n % 3], n % 7, n, f"2025-{n % 12 + 1:02}-05") for n in range(1, 41)]
TOTAL = [[820, 40]]


def write_orders(path, rows=ORDERS):
    path.write_text("id,region,customer,amount,day\n" + "".join(",".join(map(str, row)) + "\n" for row in rows))
    return str(path)


@pytest.fixture
def shop(tmp_path):
    properties = yaml.safe_load(SHOP)
    properties["database"]["tables"]["orders"]["source"] = {"csv": write_orders(tmp_path / "orders.csv")}
    return properties


@pytest.fixture
def sql(shop, tmp_path, monkeypatch):
    announce(tmp_path / "starters", "sql", monkeypatch)
    with closing(sqlite3.connect(tmp_path / "shop.db", isolation_level=None, check_same_thread=False)) as connection:
        connection.execute("PRAGMA journal_mode=WAL")
        connection.execute("CREATE TABLE orders (id INT PRIMARY KEY, region TEXT, customer INT, amount INT, day TEXT)")
        connection.executemany("INSERT INTO orders VALUES (?, ?, ?, ?, ?)", ORDERS)
        shop["sql"] = {"url": f"sqlite:///{tmp_path / 'shop.db'}"}
        shop["database"]["tables"]["orders"]["source"] = {"sql": "select * from orders", "every": "20s"}
        yield connection


def ask(node, cube="sales", **query):
    return node.client.post(f"/cubes/{cube}/query", json={"measures": ["revenue", "orders"], **query}).json()


def rows(node, cube="sales", **query):
    answer = ask(node, cube, **query)
    assert answer.get("partial") is False, answer
    return answer["rows"]


def count_stored(node):
    return node.run(lambda: node[Database].query("SELECT count(*) FROM orders"))[0][0]


def summarize(node):
    return node.client.get("/api/cluster").json()["summary"]
