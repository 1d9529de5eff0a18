"""Each kind of file is damaged in each way, and retention passes. What a backup or a replica had can still be had."""

from __future__ import annotations

import json
import random
import re
import shutil
import threading
from datetime import UTC, datetime
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from app_framework import Application
from app_framework._internal.files.disk import LostFileError
from app_framework.boot import Environment
from app_framework.testing import DistributionTestHelper
from tests.documents.http.document_nodes import until
from tests.examples import sample
from tests.storage.damage import PATHS, SHOP, WAYS, LoneNode, af, damage, fill, find_command, find_refused, read_alarms

REPLICAS = ("documents/Shop-*/*.db", "tables/prices-*.db")
BOOKKEEPING = (
    *("documents/Shop-*/*.mark", "documents/Shop-*/*.index", "documents/databases.json", "documents/tables.json"),
    *("tables/prices-*.mark", "tables/tables.json", "inventory.json", "installation.json"),
)
ALONE = (
    *REPLICAS,
    *BOOKKEEPING,
    "documents/decisions.db",
    "tables/decisions.db",
    "../volume/*.duckdb",
    "../volume/*.db",
)
IN_CLUSTER = (*REPLICAS, *BOOKKEEPING, "documents/age", "tables/age", "*.duckdb")
TASK = {"collection": "Orders", "table": {"name": "orders"}}


def generate(patterns: tuple[str, ...], *quick: tuple[str, str]) -> list[Any]:
    """Return each file with each damage. Only some are quick enough for every change."""
    return [
        pytest.param(*each, marks=pytest.mark.slow if each in quick else pytest.mark.acceptance)
        for each in product(patterns, WAYS)
    ]


@pytest.fixture(scope="module")
def used(tmp_path_factory: pytest.TempPathFactory) -> Path:
    node = LoneNode(folder := tmp_path_factory.mktemp("used"))
    node.write_notes()
    with node.run() as http:
        fill(http)
        http.put("/databases/Shop/tasks/fill", json=TASK).raise_for_status()
        until(lambda: all(any(node.data.glob(each)) for each in BOOKKEEPING), "all files are there")
        node.back_up()
    return folder


@pytest.mark.slow
def test_no_kind_of_file_is_left_out(used: Path) -> None:
    damaged = {file.resolve() for each in ALONE for file in (used / "data").glob(each)}
    stored = {file.resolve() for each in ("data", "volume") for file in (used / each).rglob("*") if file.is_file()}
    assert {each.name for each in stored - damaged if not each.name.endswith(("-wal", "-shm"))} <= {"LOCK", "reserve"}


@pytest.mark.parametrize(
    ("pattern", "way"),
    generate(ALONE, (REPLICAS[0], "zeros"), ("documents/decisions.db", "empty"), ("../volume/*.duckdb", "truncate")),
)
def test_one_node_names_its_loss_and_gets_it_back_from_a_backup(
    used: Path, tmp_path: Path, pattern: str, way: str
) -> None:
    node, at = LoneNode(shutil.copytree(used, tmp_path / "shop")), datetime.now(UTC).isoformat()
    (file,) = node.data.glob(pattern)
    damage(file, way, random.Random(pattern + way))
    if refusal := serve_and_repair(node, file):
        assert file.name in refusal
        assert pattern not in BOOKKEEPING
        with node.run({"app.begin-empty": re.findall(r"--app.begin-empty=(\w+)", refusal)[0]}) as http:
            node.back_up(3)
            assert "is the last backup of a file that was replaced" in read_alarms(http)
            for name in {"documents": ["Shop"], "tables": ["prices", "locks"]}.get(file.parent.name, ()):
                af("restore", node.backups, "--database", name, "--at", at, "--url", http.base_url)
        if "--into" in (command := find_command(refusal)):
            file.unlink(missing_ok=True)
            af("restore", node.backups, *command, "--at", at)
        with node.run() as http:
            assert not find_refused(http)
    assert node.has_notes()


def serve_and_repair(node: LoneNode, file: Path) -> str:
    """Run a node and follow the advice of its health. Return why it does not start; empty if it has all data."""
    try:
        with node.run() as http:
            refused = find_refused(http)
            node.back_up(3)
            if not refused:
                return ""
            alarms = read_alarms(http)
            assert file.name in alarms
            assert "backups are overdue" in alarms
            if refused != {"rows"}:
                http.delete(re.findall("'DELETE ([^']+)'", alarms)[0]).raise_for_status()
                af("restore", node.backups, *find_command(alarms), "--url", http.base_url)
                assert not find_refused(http)
                return ""
    except Exception as error:
        cause: BaseException | None = error
        while cause is not None and not isinstance(cause, LostFileError):
            cause = cause.__cause__
        if cause is None:
            raise
        for thread in threading.enumerate():  # a failed start closes the analytic database in the background
            if thread.name.startswith("open-database"):
                thread.join()
        return str(cause)
    file.unlink()
    return serve_and_repair(node, file)


def start_cluster(distribution: DistributionTestHelper, backups: Path) -> tuple[Any, ...]:
    settings = SHOP | {
        "documents.databases": {"Shop": {"replication-factor": 3, "indexes": {"Orders": ["value"]}}},
        "database.path": "shop.duckdb",
        "distribution.local-tables": ["sales"],
        "backup": {"to": str(backups), "full": "* * * * *", "incremental": "", "keep": "1s"},
    }
    nodes = distribution.cluster(Application("shop"), properties=settings)
    fill(nodes[0].client)
    nodes[0].client.put("/databases/Shop/tasks/fill", json=TASK).raise_for_status()
    return nodes


def folder_of(node: Any) -> Path:
    return Path(str(node[Environment].get("app.data-dir")))


@pytest.mark.parametrize(("pattern", "way"), generate(IN_CLUSTER))
def test_one_of_three_nodes_gets_its_data_back(
    distribution: DistributionTestHelper, tmp_path: Path, pattern: str, way: str
) -> None:
    a, b, c = start_cluster(distribution, tmp_path)
    distribution.advance(62)
    (file,) = folder_of(a).glob(pattern)
    distribution.stop(a)
    damage(file, way, random.Random(pattern + way))
    if file.suffix == ".duckdb":  # no other node has its rows
        try:
            distribution.start(a)
        except Exception as error:
            assert "--app.begin-empty" in str(error)  # noqa: PT017
        else:
            find_refused(a.client)
        url = a.url
        distribution.wipe(a)
        distribution.advance(10)
        b.client.post("/api/cluster/deregister", json={"url": url}).raise_for_status()
        distribution.start(a)
        distribution.advance("3m")
        command, file = find_command(read_alarms(a.client)), folder_of(a) / file.name
        distribution.stop(a)
        file.unlink()
        af("restore", tmp_path, *(file if each == "FILE" else each for each in command))
    distribution.start(a)
    distribution.advance("2m")
    assert not find_refused(a.client)
    if pattern in REPLICAS and way != "delete":
        assert any(folder_of(a).glob(f"*/damaged/*/{file.name}"))
        assert file.name in read_alarms(a.client)
    assert {each["state"] for each in c.client.get("/databases/Shop/topology").json()["nodes"]} == {"member"}
    for item, count in (("databases/Shop", "documents"), ("tables/prices", "entries")):
        assert {json.loads(each.read_text())["facts"][count] for each in tmp_path.glob(f"{item}/*/manifest.json")} == {
            8
        }
    distribution.kill(b)
    distribution.advance(20)
    assert not find_refused(a.client)


@pytest.mark.slow
@pytest.mark.parametrize("way", sample(1, ["zeros", "noise"]))
def test_large_replicas_are_replaced_while_they_run(
    distribution: DistributionTestHelper, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    monkeypatch.setattr("app_framework.storage.soundness.CHECKED_AT_START_BYTES", 0)
    a, b, _ = start_cluster(distribution, tmp_path)
    distribution.advance(5)
    folder = folder_of(a)
    distribution.stop(a)
    for pattern in REPLICAS:
        damage(*folder.glob(pattern), way, random.Random(1))
    distribution.start(a)
    is_written = a.client.put(PATHS["documents"].format("last"), json={}).is_success
    find_refused(a.client)
    distribution.advance(25)
    assert not find_refused(a.client)
    assert b.client.get(PATHS["documents"].format("last")).is_success == is_written
    assert len([*folder_of(a).glob("*/damaged/*/*.db")]) == 2
    last = b.client.get("/databases/Shop/topology").json()["nodes"][-1]
    assert (last["node"], last["state"]) == ("a", "member")
    for kept in folder_of(a).glob("*/damaged"):
        shutil.rmtree(kept)
    distribution.advance(5)
    assert not read_alarms(a.client)


@pytest.mark.slow
def test_a_damaged_replica_hands_over_the_changes_that_only_it_has(distribution: DistributionTestHelper) -> None:
    a, b = distribution.cluster(Application("shop"), 2, properties={"documents.databases.Shop.replication-factor": 2})
    a.client.put("/databases/Shop/docs/old", json={"value": "x" * 5000 + "value-" * 3000}).raise_for_status()
    distribution.advance(2)
    distribution.stop(b)
    a.client.put("/databases/Shop/docs/new", json={}).raise_for_status()
    (file,) = folder_of(a).glob(REPLICAS[0])
    distribution.stop(a)
    damage(file, "zeros", random.Random(0))
    distribution.start(a, b)
    distribution.advance(15)
    assert any(folder_of(a).glob(f"documents/damaged/*/{file.name}"))
    own_copies = [f"/databases/Shop/docs/{id_}?consistency=stale" for id_ in ("old", "new")]
    assert all(node.client.get(path).is_success for node in (a, b) for path in own_copies)
