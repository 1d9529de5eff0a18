"""Writes to cubes, documents and keyed tables by a handler whose client has received 504."""

import asyncio
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from threading import Event
from typing import Any

import pytest
from fastapi import APIRouter

from app_framework import Application, Autowired
from app_framework._internal.concurrency.deadline import CURRENT_DEADLINE
from app_framework.boot import ApplicationContext
from app_framework.client import AsyncCubes, AsyncTables, Cubes, DocumentStore, Tables
from app_framework.database import Database, Insert
from app_framework.documents import DocumentDatabases
from app_framework.documents.storage.document import change_of
from app_framework.documents.transactions.cluster_transactions import ClusterTransactions
from app_framework.errors import TransactionError
from app_framework.testing import Client, ContextRunner
from app_framework.web.request_scope.time_limits import RequestDeadline

pytestmark = pytest.mark.promise

WAIT_S = 60
CUBE = {"dimensions": {"Name": ["name"]}, "measures": {"rows": {"count": "name"}}}
SETTINGS = {
    "server.enabled": False,
    "database": {"tables": {"sales": {"columns": {"name": "text"}}}},
    "schemas": {"Shop": {"base": "sales", "cubes": {"sales": CUBE}}},
    "documents.databases": {"Shop": {}},
    "tables": {"stock": {"partitions": 1, "purge": True}},
}


@dataclass
class Shop:
    node: ApplicationContext
    client: Client

    def run_late(self, work: Callable[[], object]) -> None:
        """Call a function in a `def` handler, after its client has received the timeout."""
        has_response = Event()
        outcome: Future[None] = Future()

        def handle() -> None:
            self.node.call(expire())
            has_response.wait(WAIT_S)
            try:
                work()
            except BaseException as error:
                outcome.set_exception(error)
            else:
                outcome.set_result(None)

        handlers.append(handle)
        assert self.client.post("/late").status_code == 504
        has_response.set()
        outcome.result(WAIT_S)

    def has_row(self, name: str) -> bool:
        return bool(self.node[Database].query("SELECT 1 FROM sales WHERE name = ?", [name]))

    def has_branch(self, name: str) -> bool:
        return name in self.node[Database].branches

    def has_document(self, name: str) -> bool:
        with self.node[DocumentStore].session() as session:
            return session.load(name) is not None

    def has_entry(self, name: str) -> bool:
        return self.node[Tables]["stock"].get(name) is not None

    def has_table(self, name: str) -> bool:
        return self.client.get(f"/tables/{name}/partitions").is_success


router = APIRouter()
handlers: list[Callable[[], None]] = []


@router.post("/late")
def call_handler() -> None:
    handlers.pop()()


@router.post("/blocking")
async def write_without_a_turn_of_the_loop(tables: Autowired[AsyncTables]) -> None:
    await expire()
    await tables["stock"].put("blocked", 1)


async def expire() -> None:
    deadline = CURRENT_DEADLINE.get()
    assert isinstance(deadline, RequestDeadline)
    deadline.expire_now()


@pytest.fixture(scope="module")
def shop() -> Iterator[Shop]:
    runner = ContextRunner.of(Application("shop", sources=[router])).properties(SETTINGS)
    with runner.run() as node, Client(node) as client:
        yield Shop(node, client)


def save_document(node: ApplicationContext, name: str) -> None:
    with node[DocumentStore].session() as session:
        session.store({}, name)
        session.save_changes()


def insert_in_bulk(node: ApplicationContext, name: str) -> None:
    with node[DocumentStore].bulk_insert() as bulk:
        bulk.store({}, name)


WRITES: dict[str, tuple[Callable[[Any, str], object], Callable[[Shop, str], bool]]] = {
    "cube": (lambda node, name: node[Cubes]["sales"].insert("sales", [{"name": name}]), Shop.has_row),
    "async-cube": (
        lambda node, name: node.call(node[AsyncCubes]["sales"].insert("sales", [{"name": name}])),
        Shop.has_row,
    ),
    "commit": (lambda node, name: node[Database].commit([Insert("sales", [{"name": name}])]), Shop.has_row),
    "cube-branch": (lambda node, name: node[Cubes]["sales"].create_branch(name), Shop.has_branch),
    "branch": (lambda node, name: node[Database].create_branch(name).result(), Shop.has_branch),
    "session": (save_document, Shop.has_document),
    "bulk": (insert_in_bulk, Shop.has_document),
    "replica": (
        lambda node, name: node.call(node[DocumentDatabases]["Shop"].write([change_of(name, "{}")])),
        Shop.has_document,
    ),
    "cluster-transaction": (
        lambda node, name: node.call(node[ClusterTransactions].execute("Shop", [], [change_of(name, "{}")])),
        Shop.has_document,
    ),
    "keyed-table": (lambda node, name: node[Tables]["stock"].put(name, 1), Shop.has_entry),
    "new-table": (lambda node, name: node[Tables].create(name, partitions=1), Shop.has_table),
}


@pytest.mark.parametrize("name", WRITES)
def test_the_first_write_gets_the_timeout_and_the_next_one_can_record_it(shop: Shop, name: str) -> None:
    write, is_stored = WRITES[name]

    def write_twice() -> None:
        assert not is_stored(shop, name)  # a read neither fails nor counts as the receipt of the timeout
        with pytest.raises(TransactionError, match="request-timeout"):
            write(shop.node, name)
        assert not is_stored(shop, name)
        write(shop.node, name)

    shop.run_late(write_twice)
    assert is_stored(shop, name)


def test_a_handler_that_has_blocked_the_loop_beyond_its_deadline_writes_nothing(shop: Shop) -> None:
    assert shop.client.post("/blocking").status_code == 504
    shop.node[Tables]["stock"].put("behind it", 1)
    assert not shop.has_entry("blocked")


DELETES: dict[str, Callable[[Any], object]] = {
    "rows": lambda node: node[Cubes]["sales"].delete("sales", {"name": "kept"}),
    "branch": lambda node: node[Database].delete_branch("kept"),
    "fast-forward": lambda node: node[Database].fast_forward("kept"),
    "entry": lambda node: node[Tables]["stock"].remove("kept"),
    "purge": lambda node: node[Tables]["stock"].purge(),
    "table": lambda node: node[Tables].delete("kept"),
    "documents": lambda node: node.call(node[DocumentDatabases].delete("Shop")),
}


def test_nothing_is_deleted_after_the_timeout(shop: Shop) -> None:
    kinds = [WRITES[name] for name in ("cube", "branch", "session", "keyed-table")]
    for write, _ in kinds:
        write(shop.node, "kept")
    shop.node[Tables].create("kept", partitions=1)
    for delete in DELETES.values():
        with pytest.raises(TransactionError, match="request-timeout"):
            shop.run_late(lambda delete=delete: delete(shop.node))
    assert all(is_stored(shop, "kept") for _, is_stored in kinds)


def test_a_handler_can_record_the_timeout_of_its_task(shop: Shop) -> None:
    async def write_in_task() -> None:
        await shop.node[AsyncTables]["stock"].put("of the task", 1)

    def record_failure() -> None:
        try:
            asyncio.run(write_in_task())
        except TransactionError:
            save_document(shop.node, "failure")

    shop.run_late(record_failure)
    assert (shop.has_entry("of the task"), shop.has_document("failure")) == (False, True)


def test_a_task_with_its_own_event_loop_receives_the_timeout_once(shop: Shop) -> None:
    async def write_twice() -> None:
        stock = shop.node[AsyncTables]["stock"]
        with suppress(TransactionError):
            await stock.put("first", 1)
        await stock.put("second", 1)

    shop.run_late(lambda: asyncio.run(write_twice()))
    assert (shop.has_entry("first"), shop.has_entry("second")) == (False, True)
