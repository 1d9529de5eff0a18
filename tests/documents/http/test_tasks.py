"""Ongoing tasks: what the cluster does with the documents of a database, and what other systems get from it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from app_framework import Application
from app_framework.boot import ApplicationContext
from app_framework.client import connect
from app_framework.database import Database, Insert
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.documents.replication import local_replicas
from app_framework.testing import Client, ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.documents.http.document_nodes import DocumentCluster, DocumentNode, document_nodes, until
from tests.documents.http.receiver import receiving

pytestmark = pytest.mark.slow

SHOP = "/databases/Shop"


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[DocumentCluster, DocumentCluster]]:
    """Two clusters, which soon forget databases that were deleted."""
    folder = tmp_path_factory.mktemp("nodes")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(local_replicas, "TIDY_EVERY_S", 0.1)
        with document_nodes(folder, "a", "b") as nodes, document_nodes(folder, "c") as others:
            yield nodes, others


@pytest.fixture
def nodes(running: tuple[DocumentCluster, DocumentCluster]) -> Iterator[DocumentCluster]:
    """Nodes without databases."""
    yield running[0]
    delete_databases(running[0])


@pytest.fixture
def others(running: tuple[DocumentCluster, DocumentCluster]) -> Iterator[DocumentCluster]:
    """Another cluster."""
    yield running[1]
    delete_databases(running[1])


def delete_databases(nodes: DocumentCluster) -> None:
    """Delete the databases of a test with their tasks."""
    first = next(iter(nodes.values()))
    for database in first.http.get("/databases").json():
        first.http.delete(f"/databases/{database['name']}?confirm={database['name']}").raise_for_status()
    until(lambda: not any([*node.databases.records, *node.databases] for node in nodes.values()), "their end")


def write(node: DocumentNode, id_: str, document: object, database: str = "Shop") -> str:
    written = node.http.put(f"/databases/{database}/docs/{id_}", json=document)
    written.raise_for_status()
    return str(written.json()["@change-vector"])


def read(node: DocumentNode, id_: str, database: str = "Shop") -> Any:
    found = node.http.get(f"/databases/{database}/docs/{id_}")
    return found.json() if found.status_code == 200 else found.status_code


def put_task(node: DocumentNode, name: str, definition: object, database: str = "Shop") -> dict[str, Any]:
    answer = node.http.put(f"/databases/{database}/tasks/{name}", json=definition)
    assert answer.status_code == 200, answer.text
    found: dict[str, Any] = answer.json()
    return found


def task(node: DocumentNode, name: str) -> dict[str, Any]:
    listed: list[dict[str, Any]] = node.http.get(f"{SHOP}/tasks").json()
    return next(each for each in listed if each["name"] == name)


def test_subscriptions_are_ongoing_tasks_with_their_lag(nodes: DocumentCluster) -> None:
    nodes.create("Shop", "a")
    nodes["a"].http.post(f"{SHOP}/subscriptions", json={"name": "billing", "collection": "Orders"}).raise_for_status()
    for number in range(3):
        write(nodes["a"], f"orders/{number}", {"Total": number})
    assert task(nodes["b"], "billing") == {
        "name": "billing",
        "kind": "subscription",
        "state": "waiting",
        "reason": "no worker requests its documents",
        "node": None,
        "pinnedNode": None,
        "lastRun": None,
        "nextRun": None,
        "lag": 3,
    }
    path = f"{SHOP}/subscriptions/billing/batch"
    batch = nodes["a"].http.post(path, json={"worker": "w", "size": 2, "wait": 0.5}).json()["batch"]
    nodes["a"].http.post(path, json={"worker": "w", "acknowledge": batch}).raise_for_status()
    working = task(nodes["a"], "billing")
    assert (working["state"], working["lag"], working["reason"]) == ("running", 1, None)
    assert working["lastRun"].endswith("Z")


def test_another_cluster_gets_documents_deletions_revisions_and_attachments(
    nodes: DocumentCluster, others: DocumentCluster
) -> None:
    nodes.create("Shop", "a", "b", settings={"revisions": {"Orders": 5}})
    others.create("Copy", "c")
    a, c = nodes["a"], others["c"]
    write(a, "orders/1", {"Total": 1})
    write(a, "orders/1", {"Total": 2})
    write(a, "users/1", {"Name": "Ada"})
    a.http.put(f"{SHOP}/attachments/photo.jpg?id=users/1", content=b"x" * 700_000).raise_for_status()
    shown = put_task(a, "offsite", {"replicate": {"to": c.url, "database": "Copy"}})
    assert shown["replicate"] == {"to": c.url, "database": "Copy"}
    until(lambda: task(a, "offsite")["state"] == "idle", "everything is there")
    assert read(c, "orders/1", "Copy") == read(a, "orders/1")
    assert c.http.get("/databases/Copy/attachments/photo.jpg?id=users/1").content == b"x" * 700_000
    revisions = c.http.get("/databases/Copy/revisions?id=orders/1").json()
    assert [each["document"]["Total"] for each in revisions] == [2, 1]
    a.http.delete(f"{SHOP}/docs/orders/1").raise_for_status()
    until(lambda: read(c, "orders/1", "Copy") == 404, "the deletion")
    until(lambda: task(a, "offsite")["lag"] == 0, "nothing to do")


def test_two_databases_replicate_to_each_other_and_come_to_rest(
    nodes: DocumentCluster, others: DocumentCluster
) -> None:
    """Each resolves conflicts by its own settings."""
    nodes.create("Shop", "a")
    others.create("Shop", "c", settings={"conflicts": {"default": "latest"}})
    a, c = nodes["a"], others["c"]
    write(a, "users/1", {"Name": "Ada"})
    write(c, "users/1", {"Name": "Grace"})
    write(c, "users/2", {"Name": "Edsger"})
    put_task(a, "there", {"replicate": {"to": [c.url], "database": "Shop"}})
    put_task(c, "back", {"replicate": {"to": [a.url], "database": "Shop"}})
    until(lambda: read(a, "users/2") != 404 and read(a, "users/1") == 409, "the conflict")
    until(lambda: read(c, "users/1") != 409 and read(c, "users/1")["Name"] == "Grace", "its resolution")
    until(lambda: task(a, "there")["state"] == task(c, "back")["state"] == "idle", "nothing to do")
    write(a, "users/1", {"Name": "Ada Lovelace"})
    until(lambda: read(c, "users/1")["Name"] == "Ada Lovelace", "the resolved document")
    until(lambda: task(a, "there")["state"] == task(c, "back")["state"] == "idle", "nothing to do")
    ends = [node.databases["Shop"].file.end for node in (a, c)]
    for number in range(5):
        write(a, "users/1", {"Number": number})
        until(lambda number=number: read(c, "users/1").get("Number") == number, "the document")  # type: ignore[misc]
    until(lambda: task(a, "there")["state"] == task(c, "back")["state"] == "idle", "nothing to do")
    assert [node.databases["Shop"].file.end for node in (a, c)] == [end + 5 for end in ends]


def test_only_documents_of_the_query_are_sent(nodes: DocumentCluster) -> None:
    """The destination may be another database of the same cluster."""
    nodes.create("Shop", "a")
    nodes.create("Large", "b")
    a = nodes["a"]
    for number in range(10):
        write(a, f"orders/{number}", {"Total": number})
    write(a, "users/1", {"Total": 9})
    query = {"collection": "Orders", "where": {"Total": {"from": 7}}}
    put_task(a, "large", {"replicate": {"to": a.url, "database": "Large"}, **query})
    until(lambda: task(a, "large")["state"] == "idle", "everything is there")
    found = a.http.post("/databases/Large/query", json={}).json()
    assert sorted(each["@metadata"]["@id"] for each in found["results"]) == ["orders/7", "orders/8", "orders/9"]
    a.http.delete(f"{SHOP}/docs/orders/9").raise_for_status()
    until(lambda: read(a, "orders/9", "Large") == 404, "the deletion")


def test_a_task_waits_for_its_destination_and_says_why(nodes: DocumentCluster, others: DocumentCluster) -> None:
    nodes.create("Shop", "a")
    a, c = nodes["a"], others["c"]
    write(a, "orders/1", {"Total": 1})
    secret = {"to": ["http://127.0.0.1:9"], "database": "Shop", "token": "top-secret"}
    assert put_task(a, "offsite", {"replicate": secret})["replicate"]["token"] == "***"
    until(lambda: task(a, "offsite")["state"] == "waiting", "it waits")
    assert "http://127.0.0.1:9 does not respond" in task(a, "offsite")["reason"]
    assert task(a, "offsite")["lag"] == 1
    put_task(a, "offsite", {"replicate": {"to": ["http://127.0.0.1:9", c.url], "database": "Shop"}})
    until(lambda: "There is no database 'Shop'" in (task(a, "offsite")["reason"] or ""), "the other reason")
    others.create("Shop", "c")
    until(lambda: read(c, "orders/1") != 404, "the document")
    until(lambda: task(a, "offsite")["state"] == "idle", "it continues")
    assert task(a, "offsite")["reason"] is None


def test_a_webhook_gets_each_version_and_is_tried_again(nodes: DocumentCluster) -> None:
    nodes.create("Shop", "a")
    a = nodes["a"]
    with receiving() as receiver:
        receiver.answers = lambda ids: 500 if len(receiver.requests) < 3 else 200
        for number in range(5):
            write(a, f"orders/{number}", {"Total": number})
        put_task(a, "billing", {"collection": "Orders", "webhook": {"url": receiver.url}})
        until(lambda: len(receiver.accepted) == 5, "the orders")
        until(lambda: task(a, "billing")["state"] == "idle", "nothing to do")
        assert len({key for key, _ in receiver.requests}) == 1, "the same documents have the same key"
        a.http.delete(f"{SHOP}/docs/orders/1").raise_for_status()
        until(lambda: len(receiver.accepted) == 6, "the deletion")
        assert receiver.requests[-1][1][0]["@metadata"]["@deleted"] is True
        until(lambda: a.http.get(f"{SHOP}/tasks/billing").json()["documents"] == 6, "it is recorded")


def test_a_webhook_gets_old_documents_while_others_change_during_each_request(nodes: DocumentCluster) -> None:
    nodes.create("Shop", "a")
    a = nodes["a"]
    orders = {f"orders/{number}" for number in range(5)}
    with receiving() as receiver:

        def move_couriers(ids: list[str]) -> int:
            if not orders <= {*receiver.accepted, *ids}:
                for number in range(2):
                    write(a, f"couriers/{number}", {"At": len(receiver.requests)})
            return 200

        receiver.answers = move_couriers
        move_couriers([])
        for id_ in orders:
            write(a, id_, {})
        put_task(a, "export", {"webhook": {"url": receiver.url, "size": 2}})
        until(lambda: orders <= {*receiver.accepted}, "the orders")
        until(lambda: task(a, "export")["state"] == "idle", "nothing to do")
        assert sorted(id_ for id_ in receiver.accepted if id_ in orders) == sorted(orders)


def test_each_request_to_a_webhook_has_all_its_attempts(nodes: DocumentCluster) -> None:
    nodes.create("Shop", "a")
    a = nodes["a"]
    with receiving() as receiver:
        receiver.answers = lambda ids: 500 if len(receiver.requests) % 2 else 200
        for number in range(2):
            write(a, f"orders/{number}", {"Total": number})
        put_task(a, "billing", {"webhook": {"url": receiver.url, "size": 1, "attempts": 2}})
        listing = f"{SHOP}/tasks/billing/undelivered"
        until(lambda: len(receiver.accepted + a.http.get(listing).json()) == 2, "both orders are dealt with")
        assert receiver.accepted == ["orders/0", "orders/1"]


def test_a_refused_document_is_quarantined_and_can_be_sent_again(nodes: DocumentCluster) -> None:
    """The others arrive."""
    nodes.create("Shop", "a")
    a = nodes["a"]
    with receiving() as receiver:
        receiver.answers = lambda ids: 422 if "orders/2" in ids else 200
        for number in range(5):
            write(a, f"orders/{number}", {"Total": number})
        put_task(a, "billing", {"webhook": {"url": receiver.url}})
        until(lambda: len(receiver.accepted) == 4, "the other orders")
        listing = f"{SHOP}/tasks/billing/undelivered"
        until(lambda: len(a.http.get(listing).json()) == 1, "the list")
        (refused,) = a.http.get(listing).json()
        assert (refused["id"], refused["reason"]) == ("orders/2", "it answers 422")
        until(lambda: task(a, "billing")["state"] == "idle", "nothing to do")
        receiver.answers = lambda ids: 200
        write(a, "orders/2", {"Total": 20})
        until(lambda: receiver.accepted.count("orders/2") == 1, "the new version")
        a.http.post(listing).raise_for_status()
        until(lambda: a.http.get(listing).json() == [], "it was sent again")
        assert receiver.accepted.count("orders/2") == 2


@pytest.mark.parametrize(
    ("definition", "field"),
    [
        ({}, "replicate"),
        ({"webhook": {"url": "file:///etc/passwd"}}, "webhook.url"),
        ({"webhook": {"url": "http://user:password@example.com"}}, "webhook.url"),
        ({"webhook": {"url": "http://localhost", "headers": {"Host": "x"}}}, "webhook.headers"),
        ({"replicate": {"to": "localhost:1", "database": "Shop"}}, "replicate.to"),
        ({"replicate": {"to": "http://localhost:1"}}, "replicate.database"),
        ({"replicate": {"to": "http://localhost:1", "database": "Shop", "token": "***"}}, "replicate.token"),
        ({"webhook": {"url": "http://localhost"}, "node": "elsewhere"}, "node"),
        ({"webhok": {}}, "webhok"),
    ],
)
def test_an_error_in_a_definition_is_refused_with_its_place(
    nodes: DocumentCluster, definition: object, field: str
) -> None:
    nodes.create("Shop", "a")
    refused = nodes["a"].http.put(f"{SHOP}/tasks/offsite", json=definition)
    assert refused.status_code == 400
    assert refused.json()["errors"][0]["field"] == field


def test_a_page_with_something_else_than_documents_is_refused(nodes: DocumentCluster) -> None:
    nodes.create("Shop", "a")
    a = nodes["a"]
    place = f"{SHOP}/replication"
    replica = a.http.get(place).json()["replica"]
    for body in (b"", b"[]", b'["x", 0, ""]\n["d", "users/1", [["A:1-x", 0, "Users", "{", ""]]]\n["end", 1]\n'):
        refused = a.http.post(place, params={"replica": replica}, content=body)
        assert refused.status_code == 400, body
    assert a.http.post(place, params={"replica": "other"}, content=b"").status_code == 409
    assert read(a, "users/1") == 404


def test_a_task_is_managed_from_python(nodes: DocumentCluster) -> None:
    nodes.create("Shop", "a")
    write(nodes["a"], "orders/1", {"Total": 1})
    with receiving() as receiver, connect(nodes["b"].url) as client:
        receiver.answers = lambda ids: 422
        tasks = client.tasks["Shop"]
        tasks.put("billing", webhook={"url": receiver.url}, collection="Orders", where={"Total": {"from": 1}})
        until(lambda: len(tasks.undelivered("billing")) == 1, "the refusal")
        receiver.answers = lambda ids: 200
        tasks.send_again("billing", ["orders/1"])
        until(lambda: tasks.undelivered("billing") == [], "it was sent again")
        assert tasks.get("billing")["where"] == {"Total": {"from": 1}}
        tasks.delete("billing")
        until(lambda: tasks.list() == [], "the end of the task")


def test_a_table_that_follows_documents_is_a_task(tmp_path: Path) -> None:
    """It says where the rows are that do not fit."""
    settings = {
        "app.data-dir": str(tmp_path / "data"),
        "server.enabled": False,
        "documents.databases.Shop.replication-factor": 1,
        "database.tables.orders.source.documents": "Shop/Orders",
        "database.tables.orders.columns.Total": "bigint",
    }
    auto = [DatabaseAutoConfiguration, DocumentsAutoConfiguration, WebAutoConfiguration]
    with ContextRunner(auto).properties(settings).run() as context, Client(context) as client:
        client.put(f"{SHOP}/docs/orders/1", json={"Total": 1}).raise_for_status()
        client.put(f"{SHOP}/docs/orders/2", json={"Total": "many"}).raise_for_status()

        def shown() -> dict[str, Any]:
            (found,) = client.get(f"{SHOP}/tasks").json()
            return dict(found)

        until(lambda: shown()["reason"] is not None, "the refused row")
        until(lambda: shown()["state"] == "idle", "nothing to do")
        found = shown()
        assert (found["name"], found["kind"], found["lag"]) == ("orders", "etl", 0)
        rejects = Path(found["reason"].rpartition(" ")[2])
        assert found["reason"].startswith("1 row did not fit")
        assert "many" in rejects.read_text()


def table_node(folder: Path, **settings: str) -> ContextRunner:
    """Return a node with an analytic database, whose table `orders` can follow documents."""
    properties = {
        "app.data-dir": str(folder / "data"),
        "server.enabled": False,
        "documents.databases.Shop.replication-factor": 1,
        "database.tables.orders.columns.id": "varchar",
        "database.tables.orders.columns.total": "bigint",
        **settings,
    }
    auto = [DatabaseAutoConfiguration, DocumentsAutoConfiguration, WebAutoConfiguration]
    return ContextRunner(auto).properties(properties)


ORDERS = {"collection": "Orders", "table": {"name": "orders", "fields": {"total": "Total"}}}


@pytest.mark.parametrize("path", [":memory:", "file"])
def test_a_task_fills_a_table_until_it_is_deleted(tmp_path: Path, path: str) -> None:
    """Also after a restart, whose first query sees all documents, although the table is in memory."""
    settings = {} if path == ":memory:" else {"database.path": str(tmp_path / "shop.duckdb")}

    def total(context: ApplicationContext) -> object:
        return context[Database].query("SELECT sum(total) FROM orders")[0][0]

    with table_node(tmp_path, **settings).run() as context, Client(context) as client:
        client.put(f"{SHOP}/docs/orders/1", json={"Total": 1}).raise_for_status()
        answer = client.put(f"{SHOP}/tasks/sales", json=ORDERS)
        assert answer.status_code == 200, answer.text
        assert answer.json()["kind"] == "etl"
        until(lambda: total(context) == 1, "the first document")
        client.put(f"{SHOP}/docs/orders/2", json={"Total": 2}).raise_for_status()
        until(lambda: total(context) == 3, "the next one")
        until(lambda: client.get(f"{SHOP}/tasks").json()[0]["lag"] == 0, "nothing is left to do")
        (task,) = client.get(f"{SHOP}/tasks").json()
        assert (task["name"], task["kind"]) == ("sales", "etl")
    with table_node(tmp_path, **settings).run() as context, Client(context) as client:
        assert total(context) == 3
        client.put(f"{SHOP}/tasks/sales", json={**ORDERS, "table": {"name": "orders"}}).raise_for_status()
        until(lambda: total(context) is None, "the column without a field")
        client.put(f"{SHOP}/tasks/sales", json=ORDERS).raise_for_status()
        until(lambda: total(context) == 3, "the field again")
        client.delete(f"{SHOP}/tasks/sales").raise_for_status()
        until(lambda: client.get(f"{SHOP}/tasks").json() == [], "the end of the task")
        client.put(f"{SHOP}/docs/orders/3", json={"Total": 3}).raise_for_status()
        assert total(context) == 3


def test_a_task_for_an_unsuitable_table_is_refused(tmp_path: Path) -> None:
    settings = {
        "database.tables.plain.columns.total": "bigint",
        "database.tables.keyed.columns.id": "varchar",
        "database.tables.keyed.key": "id",
        "database.tables.followed.source.documents": "Shop/Users",
        "database.tables.followed.columns.Name": "varchar",
    }
    with table_node(tmp_path, **settings).run() as context, Client(context) as client:
        context[Database].commit([Insert("orders", [{"id": "x", "total": 1}])])
        for definition, text in [
            ({**ORDERS, "table": {"name": "ordres"}}, "no node has a table 'ordres'"),
            (ORDERS, "has rows, which the documents would replace"),
            ({**ORDERS, "table": {"name": "plain"}}, "has no column `id: varchar`"),
            ({**ORDERS, "table": {"name": "keyed", "rows": "Lines"}}, "has the key id"),
            ({**ORDERS, "table": {"name": "keyed", "fields": {"sum": "Total"}}}, "has no column 'sum'"),
            ({**ORDERS, "table": {"name": "followed"}}, "follows the documents of Shop/Users already"),
            ({"table": {"name": "keyed"}}, "a table follows one collection"),
            ({**ORDERS, "where": {"Total": 1}}, "a table gets the whole collection"),
            ({**ORDERS, "node": "test"}, "cannot be pinned"),
            ({**ORDERS, "table": {}}, "table.name is the name"),
        ]:
            refused = client.put(f"{SHOP}/tasks/sales", json=definition)
            assert refused.status_code == 400, refused.text
            assert text in refused.json()["detail"]
        context[Database].published.add("keyed")
        refused = client.put(f"{SHOP}/tasks/sales", json={**ORDERS, "table": {"name": "keyed"}})
        assert "belongs to a data cube" in refused.json()["detail"]
        assert [each["name"] for each in client.get(f"{SHOP}/tasks").json()] == ["followed"]


def test_a_missing_source_is_logged_once_after_the_cluster_has_had_time_to_start(distribution, caplog) -> None:
    table = {"source": {"documents": "Shop/Orders"}, "columns": {"Total": "bigint"}}
    distribution.cluster(Application("shop"), {"a": {"database.tables.orders": table}})
    distribution.advance(10)
    assert "does not get changes" not in caplog.text
    distribution.advance(60)
    assert caplog.text.count("table 'orders' does not get changes of the documents of Shop/Orders") == 1
