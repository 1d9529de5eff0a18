"""Writers and readers for each store of `busy_shop`. Every reader asserts what the manual promises.

Transfers keep a sum at 0, so a reader that sees a part of one finds another sum. Entries that were acknowledged before
a read began must be in it exactly once.
"""

from __future__ import annotations

import itertools
import sqlite3
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import httpx
from click.testing import CliRunner

from app_framework.cli.program import program
from tests.acceptance.cluster import Cluster, until
from tests.documents.http.receiver import Receiver

NODES = ("node1", "node2", "node3")
PATIENT_S = 180.0
"""The time for anything to happen, on a machine that is shared with other tests."""
ATTEMPTS_MAX = 5
SETTINGS = """
sql: {url: "sqlite:///shop.db", migrate: on-start}
tables:
  stock: {copies: 2, partitions: 4}
documents:
  databases:
    Bank: {replication-factor: 3, indexes: {Items: [rank, "@text"]}}
    Offsite: {}
database:
  path: cubes.duckdb
  tables:
    accounts: {source: {documents: Bank/Accounts}, columns: {value: bigint}}
    entries: {source: {table: stock}, columns: {value: bigint}}
    ledger: {key: id, columns: {id: bigint, value: bigint}}
schemas:
  Accounts:
    base: accounts
    cubes: {accounts: {dimensions: {Id: [id]}, measures: {total: {sum: value}, rows: {count: "*"}}}}
  Entries:
    base: entries
    cubes: {entries: {dimensions: {Id: [key]}, measures: {total: {sum: value}, rows: {count: "*"}}}}
  Ledger:
    base: ledger
    cubes: {ledger: {dimensions: {Id: [id]}, measures: {total: {sum: value}, rows: {count: "*"}}}}
distribution:
  placement:
    ledger: {nodes: [node1, node2, node3], copies: all}
"""

Step = Callable[[], object]


class Requests:
    """Requests to the nodes. Without faults, only an overloaded node may refuse one, and it is sent again."""

    def __init__(self, nodes: Cluster, http: httpx.Client, seed: int) -> None:
        self.nodes = nodes
        self.random = Random(seed)
        self.numbers = itertools.count(1_000)
        self._http = http

    def send(self, method: str, path: str, body: object = None, *, node: str = "", allowed: int = 0) -> Any:
        """Return the JSON of a response, by default from any node; None for the `allowed` status."""
        url = self.nodes[node or self.random.choice(NODES)].url + path
        headers = {"Idempotency-Key": f"request-{next(self.numbers)}"}
        deadline_s = time.monotonic() + PATIENT_S
        while True:
            response = self._http.request(method, url, json=body, headers=headers)
            if response.status_code not in (503, 504) or time.monotonic() > deadline_s:
                break
            time.sleep(0.2)
        if response.status_code == allowed:
            return None
        assert response.is_success, f"{method} {url}: {response.text}"
        return response.json() if response.content else {}

    def run(self, *arguments: str) -> None:
        """Run a command of `af` for any node. A backup that could not wait for an overloaded node is made again."""
        for _ in range(ATTEMPTS_MAX):
            url = self.nodes[self.random.choice(NODES)].url
            result = CliRunner().invoke(program, arguments, env={"AF_URL": url}, catch_exceptions=False)
            is_clean = result.exit_code == 0 and "the backup of" not in result.stderr
            if is_clean or arguments[0] != "backup":
                break
        assert is_clean, result.stderr

    def read_cube(self, name: str, level: str, **options: object) -> dict[Any, list[int]]:
        """Return the sum and the number of rows of each member."""
        query = {"measures": ["total", "rows"], "levels": [level], "limit": 100_000, **options}
        return {member: cells for member, *cells in self.send("POST", f"/cubes/{name}/query", query)["rows"]}


def assert_once(expected: Collection[Any], found: Iterable[Any], where: object) -> None:
    counts = Counter(found)
    wrong = {entry: counts[entry] for entry in expected if counts[entry] != 1}
    assert not wrong, f"{where}: {len(wrong)} of {len(expected)} are not there once: {[*wrong.items()][:5]}"


class Documents:
    """A database with accounts, items that never change, and items that come and go."""

    def __init__(self, requests: Requests, receiver: Receiver) -> None:
        self._requests = requests
        self._send = requests.send
        self._receiver = receiver
        self._stable = [f"items/stable-{number:03}" for number in range(90)]
        self._notes: list[str] = []
        self._balances = {node: [0] * 4 for node in NODES}
        self._counts = dict.fromkeys(NODES, 0)  # the cluster transactions of each node
        self._indexes = dict.fromkeys(NODES, 0)
        self._delivered: list[str] = []
        self._batch: dict[str, str] = {}
        self._write([self._build_item(id_) for id_ in self._stable], NODES[0])
        for node in NODES:
            until(partial(self._has_items, node), f"the items on {node}", deadline_s=PATIENT_S)
        self._send("POST", "/databases/Bank/subscriptions", {"name": "items", "collection": "Items"})
        self._send("PUT", "/databases/Bank/tasks/hook", {"collection": "Items", "webhook": {"url": receiver.url}})
        destination = {"to": requests.nodes[NODES[0]].url, "database": "Offsite"}
        self._send("PUT", "/databases/Bank/tasks/offsite", {"replicate": destination})
        self.writers = [partial(self._transfer, node) for node in NODES[:2]] + [self._churn, self._import]
        self.readers = [self._read_pages, self._read_sums, self._read_cube, self._read_subscription]

    def _has_items(self, node: str) -> bool:
        return len(self._query("Bank", {"search": "tea", "order": ["@id"]}, node)) == len(self._stable)

    def _build_item(self, id_: str) -> dict[str, Any]:
        rank = self._requests.random.randrange(7)
        return {"id": id_, "document": {"rank": rank, "weight": -rank, "text": "tea " + "leaves " * rank}}

    def _write(self, changes: list[dict[str, Any]], node: str) -> None:
        self._send("POST", "/databases/Bank/docs", changes, node=node)

    def _move_money(self, node: str) -> list[dict[str, Any]]:
        balances = self._balances[node]
        payer, payee = self._requests.random.sample(range(len(balances)), 2)
        amount = self._requests.random.randint(1, 999)
        balances[payer] -= amount
        balances[payee] += amount
        return [{"id": f"accounts/{node}-{n}", "document": {"value": balances[n]}} for n in (payer, payee)]

    def _transfer(self, node: str) -> None:
        """Make an ordinary transfer, and then one by a cluster transaction, which has a receipt and counts itself."""
        self._write(self._move_money(node), node)
        count = self._counts[node] + 1
        transaction = {
            "operation": f"{node}-{count}",
            "compareExchange": [{"key": f"counts/{node}", "index": self._indexes[node], "value": count}],
            "documents": [*self._move_money(node), {"id": f"receipts/{node}-{count}", "document": {"node": node}}],
        }
        self._indexes[node] = self._send("POST", "/databases/Bank/transactions", transaction, node=node)["index"]
        self._counts[node] = count

    def _churn(self) -> None:
        """Change more items than a batch has, whose ids come before the stable ones. This moves all scores, too."""
        changes = [self._build_item(f"items/busy-{number}") for number in range(40)]
        deleted = self._requests.random.randrange(40)
        changes[deleted] = {"id": changes[deleted]["id"], "delete": True}
        note = f"notes/{next(self._requests.numbers)}"
        self._write([*changes, {"id": note, "document": {}}], NODES[2])
        self._notes.append(note)

    def _import(self) -> None:
        """Let replication lag behind the consensus store."""
        content = {"text": self._requests.random.randbytes(200).hex()}
        self._write([{"id": f"logs/{number}", "document": content} for number in range(400)], NODES[0])

    def _query(self, database: str, query: dict[str, Any], node: str = "") -> list[dict[str, Any]]:
        """Return the documents of all pages, each of which any node may send."""
        documents: list[dict[str, Any]] = []
        cursor: dict[str, str] = {}
        while True:
            page = self._send("POST", f"/databases/{database}/query", query | cursor, node=node, allowed=410)
            if page is None:  # CURSOR_EXPIRED
                return self._query(database, query, node)
            assert not page["conflicted"]
            documents += page["results"]
            if not page["cursor"]:
                return documents
            cursor = {"cursor": page["cursor"]}

    def _list_ids(self, database: str, query: dict[str, Any]) -> list[str]:
        return [document["@metadata"]["@id"] for document in self._query(database, query)]

    def _assert_sum(self, database: str, node: str = "") -> None:
        values = [account["value"] for account in self._query(database, {"collection": "Accounts"}, node)]
        assert sum(values) == 0, f"{database} on {node or 'a node'} has a part of a transfer: {values}"

    def _read_pages(self) -> None:
        for query in ({}, {"order": ["-rank"]}, {"order": ["weight"]}, {"search": "tea"}):
            assert_once(self._stable, self._list_ids("Bank", {"collection": "Items", "limit": 35, **query}), query)

    def _read_sums(self) -> None:
        for node in NODES * 3:
            self._assert_sum("Bank", node)
        self._assert_sum("Offsite")

    def _read_cube(self) -> None:
        cells = self._requests.read_cube("accounts", "id").values()
        assert sum(total for total, _ in cells) == 0
        assert all(rows == 1 for _, rows in cells)

    def _read_subscription(self) -> None:
        request = {"worker": "only", "size": 30, **self._batch}
        batch = self._send("POST", "/databases/Bank/subscriptions/items/batch", request)
        self._delivered += [document["@metadata"]["@id"] for document in batch["documents"]]
        self._batch = {"acknowledge": batch["batch"]} if batch.get("batch") else {}

    def has_delivered(self) -> bool:
        """Return whether the subscription and the webhook have got past the busy items."""
        return {*self._stable} <= {*self._delivered} & {*self._receiver.accepted}

    def check_end(self) -> None:
        assert_once(self._stable, self._delivered, "the subscription")
        starts = sum(node.log().count("is now running task 'hook'") for node in self._requests.nodes.alive)
        if starts == 1:  # a task that leaves an overloaded node repeats its last documents
            batches = dict(self._receiver.requests).values()  # a request that is sent again has the same key
            ids = (item["@metadata"]["@id"] for batch in batches for item in batch)
            assert_once(self._stable, ids, "the webhook")
        notes = {"collection": "Notes", "limit": 10_000}
        until(lambda: {*self._notes} <= {*self._list_ids("Offsite", notes)}, "the copy", deadline_s=PATIENT_S)

    def expect_backup(self) -> Callable[[Path, str], None]:
        """Return the check of a backup that begins now, given its folder and a name to restore it as."""
        notes = [*self._notes]
        counts = dict(self._counts)

        def check(folder: Path, name: str) -> None:
            self._requests.run("restore", str(folder), "--database", "Bank", "--as", name)
            self._assert_sum(name)
            assert_once(notes, self._list_ids(name, {"collection": "Notes", "limit": 10_000}), name)
            receipts = self._query(name, {"collection": "Receipts", "limit": 10_000})
            for node in NODES:
                found = self._send("GET", f"/databases/{name}/compare-exchange/counts/{node}", allowed=404)
                count = found["value"] if found else 0
                assert sum(receipt["node"] == node for receipt in receipts) == count >= counts[node]
            self._send("DELETE", f"/databases/{name}?confirm={name}", allowed=404)

        return check


class Entries:
    """A keyed table that grows, and a cube that follows it."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._keys: list[str] = []
        self._insert()
        self.writers = [self._insert]
        self.readers = [self._read_lists, self._read_cube]

    def _insert(self) -> None:
        key = f"k{next(self._requests.numbers)}"
        self._requests.send("PUT", f"/tables/stock/entries/{key}", {"value": 1, "tags": ["new"]})
        self._keys.append(key)

    def _list_keys(self, table: str, condition: str) -> list[str]:
        path = f"/tables/{table}/entries?scope=cluster&limit=10000&{condition}"
        deadline_s = time.monotonic() + PATIENT_S
        while (listing := self._requests.send("GET", path))["partial"]:  # an overloaded node has lost its leases
            assert time.monotonic() < deadline_s, listing["missing"]
        return [entry["key"] for entry in listing["entries"]]

    def _read_lists(self) -> None:
        for condition in ("prefix=k", "tag=new"):
            assert_once([*self._keys], self._list_keys("stock", condition), condition)

    def _read_cube(self) -> None:
        keys = [*self._keys]
        cells = self._requests.read_cube("entries", "key", fresh=True)
        assert [key for key in keys if cells.get(key) != [1, 1]] == []

    def expect_backup(self) -> Callable[[Path, str], None]:
        keys = [*self._keys]

        def check(folder: Path, name: str) -> None:
            self._requests.run("restore", str(folder), "--database", "stock", "--as", name)
            assert_once(keys, self._list_keys(name, "prefix=k"), name)
            self._requests.send("DELETE", f"/tables/{name}?confirm={name}", allowed=404)

        return check


class Rows:
    """A written table of the analytic database, of which every node has a copy."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._ids: list[int] = []
        self._post()
        self.writers = [self._post]
        self.readers = [self._read_cube, self._export]

    def _post(self) -> None:
        """Write a new row, and give the opposite amount to an old one."""
        id_ = next(self._requests.numbers)
        rows = [{"id": id_, "value": id_}, {"id": 0, "value": -sum(self._ids) - id_}]
        self._requests.send("POST", "/database/tables/ledger/rows", rows, node=NODES[1])
        self._ids.append(id_)

    def _read_cube(self) -> None:
        assert sum(total for total, _ in self._requests.read_cube("ledger", "id").values()) == 0

    def _export(self) -> None:
        ids = [*self._ids]
        query = {"columns": ["id", "value"], "limit": 100_000}
        self._check_rows(ids, self._requests.send("POST", "/cubes/ledger/drillthrough", query, node=NODES[1])["rows"])

    def _check_rows(self, ids: list[int], rows: list[Any]) -> None:
        assert_once(ids, (id_ for id_, _ in rows), "the ledger")
        assert sum(value for _, value in rows) == 0

    def expect_backup(self) -> Callable[[Path, str], None]:
        ids = [*self._ids]

        def check(folder: Path, name: str) -> None:
            file = folder.with_name(f"{name}.duckdb")
            self._requests.run("restore", str(folder), "--node", NODES[1], "--into", str(file))
            with closing(duckdb.connect(file, read_only=True)) as connection:
                self._check_rows(ids, connection.execute("SELECT id, value FROM ledger").fetchall())

        return check


class Payments:
    """Rows in the SQLite database of a node, and the durable events that are committed with them."""

    SCHEMA = "CREATE TABLE postings(amount INTEGER); CREATE TABLE received(receiver TEXT, number INTEGER);"

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._numbers: list[int] = []
        self.writers = [self._pay]
        self.readers: list[Step] = []

    def _pay(self) -> None:
        number = next(self._requests.numbers)
        self._requests.send("POST", f"/payments/{number}", node=NODES[2])
        self._numbers.append(number)

    def check_end(self) -> None:
        expected = [*itertools.product(("billing", "shipping"), self._numbers)]
        with closing(sqlite3.connect(self._requests.nodes[NODES[2]].folder / "shop.db")) as connection:
            received = partial(connection.execute, "SELECT * FROM received")
            until(lambda: {*expected} <= {*received()}, "the delivery of all events", deadline_s=PATIENT_S)
            assert_once(expected, received(), "the events")

    def expect_backup(self) -> Callable[[Path, str], None]:
        numbers = [*self._numbers]

        def check(folder: Path, name: str) -> None:
            file = folder.with_name(f"{name}.db")
            self._requests.run("restore", str(folder), "--node", NODES[2], "--database", "sql", "--into", str(file))
            with closing(sqlite3.connect(file)) as connection:
                amounts = [amount for (amount,) in connection.execute("SELECT amount FROM postings")]
                (handled,) = connection.execute("SELECT count(*) FROM received").fetchone()
                (waiting,) = connection.execute("SELECT count(*) FROM af_deliveries").fetchone()
            assert_once(numbers, amounts, name)
            assert sum(amounts) == 0
            assert handled + waiting == len(amounts), "each payment has two postings and two deliveries"

        return check
