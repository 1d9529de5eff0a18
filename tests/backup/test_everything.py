"""A cluster with one of everything that can be declared, restored into a node of its own by `af restore`."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.web.autoconfigure import WebAutoConfiguration
from tests.backup.scenarios import WORLD, af, done, run
from tests.distribution.configured_node import CUBES, ROOMS
from tests.documents.http.document_nodes import DocumentCluster, DocumentNode, document_nodes, until

COLUMNS = {
    "tiny": "tinyint",
    "small": "smallint",
    "whole": "integer",
    "big": "bigint",
    "price": "decimal(12,2)",
    "is_open": "boolean",
    "weight": "double",
    "name": "varchar",
    "day": "date",
    "at": "timestamp",
    "rest": "json",
}
ROW = (
    '{"tiny":-128,"small":32767,"whole":7,"big":9223372036854775807,"price":1.10,"is_open":true,"weight":2.5,'
    '"name":"Käse","day":"2026-12-24","at":"2026-12-24T18:00:00","rest":{"a":[1,null]}}'
)
TABLES: Mapping[str, dict[str, Any]] = {
    "plain": {"partitions": 4},
    "typed": {"columns": COLUMNS, "partitions": 4},
    "quick": {"storage": "memory", "copies": 1, "partitions": 4},
    "rules": {"policy": "consensus", "columns": COLUMNS, "partitions": 2},
    "carts": {"onSplit": "available", "ack": 1, "conflicts": "latest"},
    "typed-carts": {"onSplit": "available", "columns": COLUMNS},
}
SETTINGS = {
    "conflicts": {"Carts": {"union": "Items"}, "default": "manual"},
    "revisions": {"Users": 3},
    "indexes": {"Users": ["Name", "@text"]},
}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    folder = tmp_path_factory.mktemp("nodes")
    with document_nodes(folder, "a", "b", properties={"app.data-dir": str(folder / "data")}) as found:
        fill(found)
        yield found


@pytest.fixture
def other(tmp_path: Path) -> Iterator[DocumentNode]:
    """A cluster of one node, without any data."""
    with document_nodes(tmp_path / "other", "x", properties={"app.data-dir": str(tmp_path / "other-data")}) as found:
        yield found["x"]


def send(node: DocumentNode, method: str, path: str, body: object = None, **headers: str) -> Any:
    """Send a request that succeeds. With its key, a node may retry it while the partitions of a new table move."""
    if "/entries/" in path and method != "GET":
        headers["Idempotency-Key"] = f"{method} {path}"
    content = body if isinstance(body, bytes) else None if body is None else json.dumps(body).encode()
    answer = node.http.request(method, path, content=content, headers=headers)
    assert answer.is_success, (method, path, answer.text)
    return answer


def fill(nodes: DocumentCluster) -> None:
    a = nodes["a"]
    nodes.create("Shop", "a", "b", settings=SETTINGS)
    for number in range(5):
        send(a, "PUT", f"/databases/Shop/docs/users/{number}", {"Name": f"User {number}"})
    send(a, "PUT", "/databases/Shop/docs/users/1", {"Name": "Ada"})
    send(a, "DELETE", "/databases/Shop/docs/users/4")
    send(a, "PUT", "/databases/Shop/attachments/photo?id=users/1", b"photo" * 100_000)
    send(a, "PUT", "/databases/Shop/compare-exchange/licences", {"value": {"free": 3}})
    send(a, "POST", "/databases/Shop/subscriptions", {"name": "billing", "collection": "Users"})
    nodes.conflict("Shop", "notes/1", {"Text": "a"}, {"Text": "b"})
    for name, settings in TABLES.items():
        send(a, "POST", "/tables", {"name": name, **settings})
        value = ROW if "columns" in settings else '{"any":[1.50,"x"]}'
        for number in range(5):
            body = f'{{"value":{value},"tags":["t{number % 3}"],"expiresAt":"2126-01-01T00:00:00Z"}}'
            send(a, "PUT", f"/tables/{name}/entries/k/{number}", body.encode())
        if "columns" not in settings:
            send(a, "PUT", f"/tables/{name}/entries/bytes", b"\0\xff", **{"Content-Type": "application/octet-stream"})


def database(node: DocumentNode, name: str) -> object:
    """Return everything that users see of a database."""
    place = f"/databases/{name}"
    conflicts = send(node, "GET", f"{place}/conflicts").json()
    for version in conflicts[0]["versions"]:
        del version["node"]  # a restored database does not know the nodes of the former one
    found = send(node, "POST", f"{place}/query", {"order": ["@id"], "limit": 100}).json()["results"]
    return {
        "documents": found,
        "revisions": [send(node, "GET", f"{place}/revisions?id={each['@metadata']['@id']}").json() for each in found],
        "attachment": send(node, "GET", f"{place}/attachments/photo?id=users/1").content,
        "conflicts": conflicts,
        "value": send(node, "GET", f"{place}/compare-exchange/licences").json(),
        "subscriptions": [each["name"] for each in send(node, "GET", f"{place}/subscriptions").json()],
        "settings": node.databases.record(name).settings,
    }


def table(node: DocumentNode, name: str) -> object:
    """Return everything that users see of a table, apart from its name and the versions of its entries."""
    settings = {key: value for key, value in send(node, "GET", f"/tables/{name}").json().items() if key != "name"}
    keys = [each["key"] for each in send(node, "GET", f"/tables/{name}/entries?scope=cluster").json()["entries"]]
    entries = [send(node, "GET", f"/tables/{name}/entries/{key}").text.partition(',"version":')[0] for key in keys]
    return settings, entries


@pytest.mark.slow
def test_everything_is_restored_into_a_cluster_of_another_size(
    nodes: DocumentCluster, other: DocumentNode, tmp_path: Path
) -> None:
    """From a full backup and an incremental one. A second restore changes nothing."""
    a, address = nodes["a"], str(tmp_path / "backups")
    done(a, "backup", "--to", address)
    send(a, "PUT", "/databases/Shop/docs/users/2", {"Name": "Grace"})
    for name in TABLES:
        send(a, "DELETE", f"/tables/{name}/entries/k/3")
    done(nodes["b"], "backup", "--to", address, "--incremental")
    checked = done(a, "backup", "check", address)
    assert checked.count("can be restored") == 1 + len(TABLES), checked
    restored = done(other, "restore", address)
    assert restored.count("restored from") == 1 + len(TABLES), restored
    expected = {name: table(a, name) for name in TABLES}
    assert all(len(entries) in (4, 5) for _, entries in expected.values())  # type: ignore[misc]
    assert {name: table(other, name) for name in TABLES} == expected
    assert database(other, "Shop") == database(a, "Shop")
    send(other, "PUT", "/tables/plain/entries/k/1", {"value": "newer"})
    again = af(other, "restore", address)
    assert (again.exit_code, again.stdout) == (1, ""), again.output
    assert send(other, "GET", "/tables/plain/entries/k/1").json()["value"] == "newer"


@pytest.mark.slow
def test_a_restore_continues_after_what_cannot_be_restored(
    nodes: DocumentCluster, other: DocumentNode, tmp_path: Path
) -> None:
    """It gives the reason and a hint, and restores the rest when it is retried."""
    a, address = nodes["a"], str(tmp_path / "backups")
    done(a, "backup", "--to", address)
    send(other, "POST", "/tables", {"name": "plain", "columns": {"other": "bigint"}})
    send(other, "POST", "/tables", {"name": "carts", "onSplit": "consistent"})
    (damaged,) = (tmp_path / "backups" / "tables" / "quick").rglob("entries.db")
    whole = damaged.read_bytes()
    damaged.write_bytes(whole[:-1])
    assert "tables/quick: DAMAGED" in af(a, "backup", "check", address).stdout
    refused = af(other, "restore", address)
    words = " ".join(refused.stderr.split())
    assert refused.exit_code == 1
    for text in (
        "Not restored, because of errors:",
        "tables/plain: entry",
        "exists here with other settings than in the backup: delete it",
        "databases/table-carts: its entries need a table with on-split: available",
        "tables/quick: the backup",
        "restores only what is missing",
    ):
        assert text in words, refused.stderr
    assert refused.stdout.count("restored from") == len(TABLES) + 1 - 3, refused.stdout
    assert send(other, "GET", "/tables/plain/entries?scope=cluster").json()["entries"] == []
    damaged.write_bytes(whole)
    for name in ("plain", "carts"):
        send(other, "DELETE", f"/tables/{name}?confirm={name}")
    assert af(other, "restore", address).stdout.count("restored from") == 3
    assert {name: table(other, name) for name in TABLES} == {name: table(a, name) for name in TABLES}


@pytest.mark.slow
def test_everything_is_restored_beside_itself(nodes: DocumentCluster, tmp_path: Path) -> None:
    a, b, address = nodes["a"], nodes["b"], str(tmp_path / "backups")
    done(a, "backup", "--to", address)
    done(b, "restore", address, "--database", "Shop", "--as", "Shop2")
    assert database(b, "Shop2") == database(a, "Shop")
    for name in TABLES:
        done(b, "restore", address, "--database", name, "--as", f"{name}-old")
        until(lambda name=name: f"{name}-old" in {each["name"] for each in a.http.get("/tables").json()}, "the table")  # type: ignore[misc]
        assert table(a, f"{name}-old") == table(a, name)
    done(b, "restore", address, "--database", "table-carts", "--as", "table-carts-older")
    assert table(b, "carts-older") == table(b, "carts")


@contextmanager
def analytic_node(folder: Path, **properties: object) -> Iterator[httpx.Client]:
    """Run a node with cubes and documents, which belongs to no cluster."""
    folder.mkdir(exist_ok=True)
    settings = {"server.port": 0, "server.access-log": False, "app.data-dir": str(folder), **properties}
    auto = [*ROOMS, DocumentsAutoConfiguration, WebAutoConfiguration]
    runner = ContextRunner(auto=auto).yaml(CUBES + WORLD).properties(settings)
    with runner.run() as context, httpx.Client(base_url=context.addresses["http"], timeout=60) as http:
        yield http


def totals(http: httpx.Client) -> list[object]:
    """Return the revenue by the query cube, in the branch `plan`, and in the oldest version."""
    queries = ("world", {}), ("sales", {"branch": "plan"}), ("sales", {})
    return [
        http.post(f"/cubes/{cube}/query", json={"measures": ["revenue"], **more}).json().get("rows")
        for cube, more in queries
    ]


@pytest.mark.slow
def test_cubes_are_restored_with_their_branches_and_masks(tmp_path: Path) -> None:
    """The DuckDB file of the node, and what was decided while it ran."""
    address = str(tmp_path / "backups")
    with analytic_node(tmp_path / "former") as http:
        for path, body in {
            "/database/tables/sales/rows": [{"region": "north", "revenue": 1}, {"region": "south", "revenue": 2}],
            "/database/branches": {"name": "plan"},
            "/database/tables/sales/rows?branch=plan": [{"region": "east", "revenue": 4}],
            "/cubes/sales/distribution/mask": {"level": "region", "members": ["south"]},
            "/tables": {"name": "prices", "columns": {"price": "decimal(12,2)"}},
            "/tables/prices/entries/tea": {"value": {"price": 1}},
        }.items():
            assert (answer := http.post(path, json=body)).is_success, (path, answer.text)
        until(lambda: totals(http) == [[[1]], [[7]], [[3]]], "the masked member is hidden")
        url = ("--url", str(http.base_url))
        assert run("backup", "--to", address, *url).count("Z-full") == 3
        checked = run("backup", "check", address, *url)
        assert checked.count("can be restored") == 3, checked
    file = tmp_path / "restored.duckdb"
    run("restore", address, "--node", "test", "--into", str(file))
    with analytic_node(tmp_path / "new", **{"database.path": str(file)}) as http:
        restored = run("restore", address, "--url", str(http.base_url))
        assert restored.count("restored from") == 2, restored
        until(lambda: totals(http) == [[[1]], [[7]], [[3]]], "the restored masks hold")
        assert http.get("/tables/prices/entries/tea").json()["value"] == {"price": 1}
