"""`af backup` and `af restore` with document databases of two nodes."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from app_framework.tables.file import TableFile
from app_framework.tables.operations import REQUEST_PREFIX
from app_framework.tables.partition import Row
from tests.backup.scenarios import af, done
from tests.documents.http.document_nodes import DocumentCluster, DocumentNode, document_nodes, until

PHOTO, LETTER = b"photo" * 200_000, b"letter" * 100_000
MEMBERS = ("a", "b")


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DocumentCluster]:
    folder = tmp_path_factory.mktemp("nodes")
    with document_nodes(folder, *MEMBERS, properties={"app.data-dir": str(folder / "data")}) as found:
        yield found


def put(node: DocumentNode, path: str, document: dict[str, Any]) -> None:
    database, _, id_ = path.partition("/")
    answer = node.http.put(f"/databases/{database}/docs/{id_}", json=document)
    assert answer.is_success, answer.text


def attach(node: DocumentNode, database: str, id_: str, content: bytes) -> None:
    answer = node.http.put(f"/databases/{database}/attachments/file?id={id_}", content=content)
    assert answer.is_success, answer.text


def everything(node: DocumentNode, database: str) -> object:
    """Return all documents with their change vectors, revisions and attachments."""
    found = node.http.post(f"/databases/{database}/query", json={"order": ["@id"], "limit": 1_000}).json()["results"]
    ids = [document["@metadata"]["@id"] for document in found]
    revisions = [node.http.get(f"/databases/{database}/revisions?id={id_}").json() for id_ in ids]
    files = [node.http.get(f"/databases/{database}/attachments/file?id={id_}").content for id_ in ids]
    return found, revisions, [content if content in (PHOTO, LETTER) else None for content in files]


def until_equal(nodes: DocumentCluster, database: str) -> None:
    until(
        lambda: len({str(nodes[name].databases[database].pull().seen) for name in MEMBERS}) == 1,
        "equal copies",
    )


@pytest.mark.slow
def test_a_restored_database_is_equal_to_what_was_backed_up(nodes: DocumentCluster, tmp_path: Path) -> None:
    """A full backup by one node, and two incremental ones by both: what changed, what was deleted, and new files."""
    a, b = nodes["a"], nodes["b"]
    nodes.create("Spade", *MEMBERS, settings={"revisions": {"users": 3}})
    for number in range(20):
        put(a, f"Spade/users/{number}", {"Number": number, "@metadata": {"@collection": "users"}})
    attach(a, "Spade", "users/1", PHOTO)
    to = ("--to", str(tmp_path / "backups"), "--database", "Spade")
    assert "20 documents" in done(a, "backup", *to)
    before = everything(a, "Spade")

    put(a, "Spade/users/2", {"Number": -2, "@metadata": {"@collection": "users"}})
    assert a.http.delete("/databases/Spade/docs/users/3").is_success
    attach(a, "Spade", "users/4", LETTER)
    assert "incremental" in done(a, "backup", *to, "--incremental")
    put(b, "Spade/users/1", {"Number": -1, "@metadata": {"@collection": "users"}})
    until_equal(nodes, "Spade")
    assert "incremental" in done(b, "backup", *to, "--incremental")
    after = everything(a, "Spade")

    address = str(tmp_path / "backups")
    assert "can be restored" in done(a, "backup", "check", address)
    listed = json.loads(done(a, "backup", "list", address, "--all", "-o", "json"))
    assert [each["id"].partition("Z-")[2] for each in listed] == ["full", "incremental", "incremental"]
    done(b, "restore", address, "--database", "Spade", "--as", "Newest")
    done(a, "restore", address, "--database", "Spade", "--as", "Oldest", "--at", listed[0]["time"])
    assert everything(b, "Newest") == after
    assert everything(a, "Oldest") == before
    assert a.databases.record("Newest").replication_factor == 2


def test_a_restored_database_goes_on_by_itself(nodes: DocumentCluster, tmp_path: Path) -> None:
    """Its changes do not reach the former one, nor the other way round, and it has files with new ids."""
    a = nodes["a"]
    nodes.create("Heart", *MEMBERS)
    put(a, "Heart/users/1", {"Name": "Ada"})
    done(a, "backup", "--to", str(tmp_path / "backups"), "--database", "Heart")
    done(a, "restore", str(tmp_path / "backups"), "--as", "Heart2", "--database", "Heart")
    put(a, "Heart2/users/1", {"Name": "Bo"})
    put(a, "Heart/users/2", {"Name": "Cy"})
    until(lambda: all("Heart2" in nodes[name].databases for name in MEMBERS), "a copy on the other node")
    until_equal(nodes, "Heart2")
    until_equal(nodes, "Heart")
    names = {
        (name, id_): nodes[node].http.get(f"/databases/{name}/docs/{id_}").json().get("Name")
        for node in MEMBERS
        for name in ("Heart", "Heart2")
        for id_ in ("users/1", "users/2")
    }
    assert names == {
        ("Heart", "users/1"): "Ada",
        ("Heart", "users/2"): "Cy",
        ("Heart2", "users/1"): "Bo",
        ("Heart2", "users/2"): None,
    }
    logs = {name: set(a.databases.record(name).logs.values()) for name in ("Heart", "Heart2")}
    assert not logs["Heart"] & logs["Heart2"]


@pytest.mark.slow
def test_values_and_subscriptions_of_the_cluster_are_restored_with_their_database(
    nodes: DocumentCluster, tmp_path: Path
) -> None:
    a = nodes["a"]
    nodes.create("Club", "a")
    value = "/databases/{}/compare-exchange/licences/1"
    written = a.http.put(value.format("Club"), json={"value": {"free": 3}})
    assert written.is_success, written.text
    created = a.http.post("/databases/Club/subscriptions", json={"name": "billing", "collection": "Orders"})
    assert created.is_success, created.text
    done(a, "backup", "--to", str(tmp_path / "backups"), "--database", "Club")
    done(a, "restore", str(tmp_path / "backups"), "--as", "Club2", "--database", "Club")
    assert a.http.get(value.format("Club2")).json() == a.http.get(value.format("Club")).json()
    subscriptions = a.http.get("/databases/Club2/subscriptions").json()
    assert [each["name"] for each in subscriptions] == ["billing"]


@pytest.mark.slow
def test_an_existing_database_is_never_overwritten(nodes: DocumentCluster, tmp_path: Path) -> None:
    a = nodes["a"]
    nodes.create("Kept", "a")
    done(a, "backup", "--to", str(tmp_path / "backups"), "--database", "Kept")
    put(a, "Kept/users/1", {"Name": "Ada"})
    refused = af(a, "restore", str(tmp_path / "backups"))
    assert refused.exit_code == 1
    assert "--as Kept-restored" in refused.stderr
    assert a.http.get("/databases/Kept/docs/users/1").json()["Name"] == "Ada"


@pytest.mark.slow
@pytest.mark.parametrize("file", ["documents.db", "manifest.json"])
def test_a_damaged_backup_is_found_and_not_restored(nodes: DocumentCluster, tmp_path: Path, file: str) -> None:
    a, address = nodes["a"], str(tmp_path / "backups")
    if "Frail" not in a.databases:
        nodes.create("Frail", "a")
    done(a, "backup", "--to", address, "--database", "Frail")
    (damaged,) = (tmp_path / "backups").rglob(file)
    content = bytearray(damaged.read_bytes())
    content[len(content) // 2] ^= 0xFF
    damaged.write_bytes(content)
    checked = af(a, "backup", "check", address)
    assert (checked.exit_code, "DAMAGED" in checked.stdout) == (1, True), checked.stdout
    refused = af(a, "restore", address, "--database", "Frail", "--as", "Frail2")
    assert refused.exit_code == 1
    assert "is damaged" in refused.stderr
    assert "Frail2" not in a.databases.records


def test_an_interrupted_backup_is_not_a_backup(nodes: DocumentCluster, tmp_path: Path) -> None:
    """Neither as the newest one, nor as the one on which the next one builds."""
    a, address = nodes["a"], str(tmp_path / "backups")
    nodes.create("Half", "a")
    done(a, "backup", "--to", address, "--database", "Half")
    (whole,) = (tmp_path / "backups" / "databases" / "Half").iterdir()
    half = whole.with_name("2099-01-01T00-00-00.000Z-full")  # as in a bucket: the manifest was not written yet
    shutil.copytree(whole, half, ignore=shutil.ignore_patterns("manifest.json"))
    shutil.copytree(whole, whole.with_name("x.unfinished"))
    (found,) = json.loads(done(a, "backup", "list", address, "--all", "-o", "json"))
    assert found["id"] == whole.name
    done(a, "backup", "--to", address, "--database", "Half", "--incremental")
    assert json.loads(done(a, "backup", "list", address, "-o", "json"))[0]["base"] == whole.name
    (tmp_path / "backups" / "databases" / "Begun" / "x.unfinished").mkdir(parents=True)
    a.http.delete("/databases/Half?confirm=Half").raise_for_status()
    until(lambda: "Half" not in a.databases, "the deletion")
    assert "databases/Half: restored" in done(a, "restore", address)


@pytest.mark.slow
def test_errors_in_names_and_addresses_are_explained(nodes: DocumentCluster, tmp_path: Path) -> None:
    a = nodes["a"]
    nodes.create("Clear", "a")
    done(a, "backup", "--to", str(tmp_path / "backups"), "--database", "Clear")
    for arguments, text in {
        ("backup",): "--to ADDRESS",
        ("backup", "--to", str(tmp_path / "none" / "backups")): "mount its disk",
        ("backup", "--to", "ftp://host/backups"): "s3://BUCKET/PREFIX",
        ("backup", "--to", str(tmp_path), "--database", "Claer"): "Did you mean: Clear",
        ("backup", "check", str(tmp_path / "empty")): "no backup",
        ("restore", str(tmp_path / "backups"), "--database", "Claer"): "Did you mean: Clear",
        ("restore", str(tmp_path / "backups"), "--at", "yesterday"): "'yesterday' is not a time",
        ("restore", str(tmp_path / "backups"), "--at", "2020-01-01"): "no complete backup of that time",
        ("restore", str(tmp_path / "backups"), "--database", "Clear", "--as", "a/b"): "is not a valid database name",
    }.items():
        refused = af(a, *arguments)
        assert refused.exit_code != 0, arguments
        assert text in " ".join(refused.stderr.split()), (arguments, refused.stderr)
    assert "Traceback" not in refused.stderr


@pytest.mark.slow
def test_the_file_of_a_database_is_restored_under_a_new_name(nodes: DocumentCluster, tmp_path: Path) -> None:
    a = nodes["a"]
    nodes.create("Unlisted", "a", settings={"revisions": {"users": 3}})
    for number in range(2):
        put(a, "Unlisted/users/1", {"Number": number, "@metadata": {"@collection": "users"}})
    attach(a, "Unlisted", "users/1", PHOTO)
    file = a.databases["Unlisted"].file.path
    shutil.copy(f"{file}-wal", tmp_path)
    kept = shutil.copy(file, tmp_path)
    assert "--as NAME" in af(a, "restore", kept).stderr
    assert "another name: --as Unlisted-restored" in af(a, "restore", kept, "--as", "Unlisted").stderr
    done(a, "restore", kept, "--as", "Unlisted-recovered")
    assert everything(a, "Unlisted-recovered") == everything(a, "Unlisted")
    for content in (b"", b"no database" * 100):
        (other := tmp_path / "other.db").write_bytes(content)
        assert "cannot be read as the file" in af(a, "restore", str(other), "--as", "Other").stderr


@pytest.mark.slow
def test_the_file_of_a_table_is_restored_under_a_new_name(nodes: DocumentCluster, tmp_path: Path) -> None:
    with closing(TableFile(tmp_path / "prices.db")) as file, file.transaction():
        file.rows(0).put([Row("tea", 1, '{"value":3.20,"tags":["hot"]}'), Row("removed", 2, None)])
        file.rows(1).put([Row("milk", 1, '{"value":1}'), Row(f"{REQUEST_PREFIX}request", 2, "{}")])
    assert "2 entries" in done(nodes["a"], "restore", str(file.path), "--as", "prices-recovered")
    tea = nodes["b"].http.get("/tables/prices-recovered/entries/tea").json()
    assert (tea["value"], tea["tags"]) == (3.2, ["hot"])
