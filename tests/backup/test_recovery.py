"""`--restore-from`: new machines get everything back before they respond."""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx
import pytest
from click.testing import CliRunner

from app_framework import Application
from app_framework.backup.node import NodeBackups
from app_framework.backup.repository import BackupRepository
from app_framework.backup.storage import open_storage
from app_framework.boot import Started, component, on_event
from app_framework.cli.program import program
from app_framework.database import Database, Insert
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.documents.databases import DocumentDatabases
from app_framework.testing import ContextRunner, DistributionTestHelper
from tests.acceptance.trouble import free_port
from tests.backup.scenarios import SHOP, back_up, configure, node, run
from tests.documents.http.document_nodes import until

pytestmark = pytest.mark.slow
CLUSTER = SHOP | {
    "documents.databases": {"Shop": {"replication-factor": 3}},
    "database.path": "shop.duckdb",
    "distribution.data-cubes": {"sales": {"application": "shop"}},
    "distribution.query-cubes": {"world": {"applications": {"shop": {"distributing-levels": ["city"]}}}},
}
PATHS = ("/databases/Shop/docs/orders/1", "/tables/prices/entries/tea", "/tables/carts/entries/ada")


def fill(http: Any, value: int) -> None:
    for path in PATHS:
        http.put(path, json={"value": value}).raise_for_status()
    http.post("/database/tables/sales/rows", json=[{"city": f"city {value}", "amount": value}]).raise_for_status()


def read(http: Any, cube: str = "sales") -> list[object]:
    """Return the values of `PATHS`, and the total of a cube."""
    rows = http.get(f"/cubes/{cube}/query?measures=amount").json().get("rows")
    return [*(http.get(path).json().get("value") for path in PATHS), rows[0][0] if rows else None]


def refusal(folder: Path, address: Path | None = None, **more: object) -> str:
    return " ".join(configure(folder, address, **more).fails().to_text().split())


@pytest.fixture(scope="module")
def lost_node(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("lost")
    with node(folder / "data") as http:
        for value in (1, 2):
            fill(http, value)
            back_up(http, folder / "backups")
    return folder / "backups"


@pytest.fixture
def backups(lost_node: Path, tmp_path: Path) -> Path:
    return shutil.copytree(lost_node, tmp_path / "backups [1]")


def test_a_node_recovers_once_and_can_be_lost_again(backups: Path, tmp_path: Path) -> None:
    with node(tmp_path / "second", backups) as http:
        assert read(http) == [2, 2, 2, 3]
        fill(http, 4)
        http.delete(PATHS[1]).raise_for_status()
        back_up(http, backups)
    with node(tmp_path / "second", tmp_path / "unmounted") as http:
        assert read(http) == [4, None, 4, 7]
    with node(tmp_path / "third", backups, **{"database.path": ":memory:"}) as http:
        assert read(http) == [4, None, 4, 7]


@pytest.mark.parametrize("is_written", [False, True])
@pytest.mark.parametrize("way", ["start", "command"])
def test_the_file_of_an_earlier_start_makes_way_unless_it_was_written(backups, tmp_path, way, is_written) -> None:
    own = {"app.data-dir": str(tmp_path / "new")}
    earlier = ContextRunner([DatabaseAutoConfiguration]).properties(own | {"database.tables": SHOP["database.tables"]})
    command = ["restore", str(backups), "--node", "shop", "--into", str(tmp_path / "new" / "tables.duckdb")]
    with earlier.run() as context:
        if is_written:
            context[Database].commit([Insert("sales", [{"amount": 50}])])
        assert CliRunner().invoke(program, command).exit_code == 1
    if way == "command":
        assert CliRunner().invoke(program, command).exit_code == is_written
    with node(tmp_path / "new", backups if way == "start" else None, **{"database.path": None}) as http:
        assert read(http)[-1] == (50 if is_written else 3)


def test_the_backups_of_a_new_machine_hide_nothing(backups: Path, tmp_path: Path) -> None:
    lost = json.loads(run("backup", "list", str(backups), "--output", "json"))[0]["installation"]
    with node(tmp_path / "hasty") as http:
        back_up(http, backups)
        command = ["restore", str(backups), "--url", str(http.base_url)]
        refused = CliRunner().invoke(program, command)
        assert refused.exit_code == 1
        assert all(each in refused.stderr for each in (lost, "(1 documents)", "(0 documents)", "--installation ID"))
        run(*command, "--installation", lost)
        assert read(http)[:3] == [2, 2, 2]
    assert run("backup", "check", str(backups)).count("can be restored") == 8
    assert "several installations" in refusal(tmp_path / "new", backups)
    assert "There is no complete backup at" in refusal(tmp_path / "new", tmp_path / "unmounted")
    assert "no backups of installation 'x'" in refusal(
        tmp_path / "new", backups, **{"backup.restore-installation": "x"}
    )
    with node(tmp_path / "new", backups, **{"backup.restore-installation": lost}) as http:
        assert read(http) == [2, 2, 2, 3]


def test_an_upgraded_node_continues_the_backups_of_its_analytic_database(tmp_path: Path) -> None:
    only_rows = {"documents.databases": {}, "tables": {}}
    with node(tmp_path / "data", **only_rows) as http:
        back_up(http, tmp_path / "backups")
    for unknown_to_earlier_releases in (*tmp_path.rglob("label.json"), tmp_path / "data" / "installation.json"):
        unknown_to_earlier_releases.unlink()
    with node(tmp_path / "data", **only_rows) as http:
        back_up(http, tmp_path / "backups")
    assert "-incremental" in run(
        "restore", str(tmp_path / "backups"), "--node", "shop", "--into", str(tmp_path / "file")
    )


@pytest.mark.parametrize("source", [{"documents": "Shop/Orders"}, {"table": "prices"}], ids=["documents", "entries"])
def test_a_table_follows_its_restored_source(tmp_path: Path, source: dict[str, str]) -> None:
    table = {"columns": {"city": "varchar", "amount": "integer"}}
    following = {"database.tables": {"sales": table | {"source": source}}, "tables": {"prices": table}}

    def sell(http: httpx.Client, amount: int) -> None:
        row = {"city": "Oslo", "amount": amount}
        http.put(f"{PATHS[0]}{amount}", json=row).raise_for_status()
        http.put(f"{PATHS[1]}{amount}", json={"value": row}).raise_for_status()

    with node(tmp_path / "lost", **following) as http:
        sell(http, 1)
        until(lambda: read(http)[-1] == 1, "the table has the row")
        back_up(http, tmp_path / "backups")
    with node(tmp_path / "new", tmp_path / "backups", **following) as http:
        assert read(http)[-1] == 1
        sell(http, 2)
        until(lambda: read(http)[-1] == 3, "the table has both rows")


def test_an_existing_file_is_not_overwritten(backups: Path, tmp_path: Path) -> None:
    with node(tmp_path / "new") as http:
        fill(http, 9)
    shutil.rmtree(tmp_path / "new")
    with node(tmp_path / "new", backups) as http:
        assert read(http) == [2, 2, 2, 9]


def test_a_node_does_not_start_with_a_part_of_its_data(backups: Path, tmp_path: Path) -> None:
    (damaged,) = backups.glob("tables/prices/*-incremental/entries.db")
    damaged.write_text("damaged")
    assert "Move the folders of this backup" in refusal(tmp_path / "new", backups)
    assert "is not finished" in refusal(tmp_path / "new")
    shutil.rmtree(damaged.parent)
    with node(tmp_path / "new", backups) as http:
        assert read(http) == [2, 1, 2, 3]


DIES_IN_A_TABLE = """
import os
from app_framework import Application
from app_framework.tables.backup import content

async def write_and_die(*arguments, write=content._write):
    await write(*arguments)
    os._exit(9)

content._write = write_and_die
app = Application("shop")
"""


def test_the_restore_continues_after_a_kill(backups: Path, tmp_path: Path) -> None:
    (tmp_path / "main.py").write_text(DIES_IN_A_TABLE)
    (tmp_path / "application.yml").write_text(json.dumps(SHOP | {"app.data-dir": "new", "database.path": "new.duckdb"}))
    command = [Path(sys.executable).with_name("af"), "run", "main:app", "--server.port=0", "--restore-from", backups]
    killed = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert killed.returncode == 9, killed.stderr
    with node(tmp_path / "new", backups) as http:
        assert read(http) == [2, 2, 2, 3]
        assert not http.get("/backups/tables/prices").json()["free"]


@pytest.fixture(scope="module")
def lost_cluster(tmp_path_factory: pytest.TempPathFactory) -> str:
    address = str(tmp_path_factory.mktemp("cluster") / "backups")
    with DistributionTestHelper(seed=1) as d:
        nodes = d.cluster(Application("shop"), properties=CLUSTER | {"backup": {"to": address, "full": "* * * * *"}})
        for each, value in zip(nodes, (1, 2, 4), strict=True):
            fill(each.client, value)
        nodes[1].client.post("/cubes/sales/distribution/mask", json={"level": "city", "members": ["city 2"]})
        nodes[0].client.post("/databases", json={"name": "Old"}).raise_for_status()
        d.advance(75)
    return address


def wipe(d: DistributionTestHelper, name: str, empty: Path) -> None:
    empty.mkdir(exist_ok=True)
    d.restore(name, replace(d.snapshot(name), folder=empty, decisions={}))


def test_a_cluster_recovers_and_a_wiped_node_revives_nothing(lost_cluster: str, tmp_path: Path) -> None:
    with DistributionTestHelper(seed=2) as d:
        a, b, c = d.cluster(Application("shop"), properties=CLUSTER | {"backup.restore-from": lost_cluster})
        assert [read(each.client, "world") for each in (a, b, c)] == [[4, 4, 4, 5]] * 3
        d.until(lambda: all("Shop" in each.context[DocumentDatabases] for each in (a, b, c)))
        b.client.delete("/databases/Old?confirm=Old").raise_for_status()
        b.client.delete(PATHS[1]).raise_for_status()
        d.advance(15)
        wipe(d, "a", tmp_path / "empty")
        d.advance(20)
        b.client.post("/api/cluster/deregister", json={"url": a.url}).raise_for_status()
        d.start(a)
        d.settle()
        assert read(a.client, "world") == [4, None, 4, 5]
        assert a.client.get("/databases/Old").status_code == 404


def test_a_cluster_that_was_founded_without_the_option_gets_no_shared_data(lost_cluster: str) -> None:
    with DistributionTestHelper(seed=3) as d:
        nodes = {"a": {}, "b": {"backup.restore-from": lost_cluster}, "c": {}}
        _, b, _ = d.cluster(Application("shop"), nodes, properties=CLUSTER)
        assert read(b.client) == [None, None, None, 2]


def test_nodes_without_the_option_wait_for_the_founder(lost_cluster: str, monkeypatch: pytest.MonkeyPatch) -> None:
    restore, events = NodeBackups.restore, []

    async def restore_slowly(*arguments: Any) -> list[str]:
        await asyncio.sleep(3)
        events.append("restore")
        return await restore(*arguments)

    @component
    class Starts:
        @on_event
        def note(self, _: Started) -> None:
            events.append("started")

    monkeypatch.setattr(NodeBackups, "restore", restore_slowly)
    with DistributionTestHelper(seed=5) as d:
        nodes = {"a": {"backup.restore-from": lost_cluster}, "b": {}}
        _, b = d.cluster(Application("shop", sources=[Starts]), nodes, properties=SHOP)
        assert events[-3:] == ["restore", "started", "started"]
        assert read(b.client)[:3] == [4, 4, 4]


def test_the_founder_refuses_totals_without_the_other_nodes(lost_cluster: str, tmp_path: Path) -> None:
    founder = {"cluster.node.name": "a", "messaging.type": "in-memory", "database.path": str(tmp_path / "a.duckdb")}
    settings = CLUSTER | founder | {"distribution.join-timeout": "100ms"}
    with node(tmp_path / "a", Path(lost_cluster), **settings) as http:
        assert read(http) == [4, 4, 4, 1]
        assert http.get("/databases/Shop").json()["replicationFactor"] == 3  # for the nodes that join later
        assert http.get("/cubes/world/query?measures=amount").status_code == 503
    with node(
        tmp_path / "a", **settings, **{"distribution.query-cubes.world.applications.shop.required-nodes": ["a"]}
    ) as http:
        assert read(http, "world")[-1] == 1


def test_only_probes_are_served_during_the_restore(
    backups: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port, restore, seen = free_port(), NodeBackups.restore, set()
    paths = (PATHS[0], "/cubes/sales/query?measures=amount", "/actuator/health/readiness", "/actuator/health/liveness")

    async def ask_and_restore(*arguments: Any) -> list[str]:
        async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", timeout=60) as http:
            seen.add(tuple([(await http.get(path)).status_code for path in paths]))
        return await restore(*arguments)

    monkeypatch.setattr(NodeBackups, "restore", ask_and_restore)
    with node(tmp_path / "new", backups, **{"server.port": port}):
        assert seen == {(503, 503, 503, 200)}


@pytest.mark.parametrize("shift", ["365d", "-365d"])
def test_backups_survive_a_wrong_clock_and_go_on_after_it(tmp_path: Path, shift: str) -> None:
    repository = BackupRepository(open_storage(str(tmp_path)))
    schedule = {"to": str(tmp_path), "full": "* * * * *", "keep": "20m"}
    with DistributionTestHelper(seed=4) as d:
        (a,) = d.cluster(Application("shop"), 1, properties={"documents.databases": {"Shop": {}}, "backup": schedule})
        before: list[str] = []
        for number, offset in enumerate(["0s", shift, "0s"], 1):
            d.shift_clock(a, offset)
            a.client.put(f"/databases/Shop/docs/orders/{number}", json={}).raise_for_status()
            d.advance(130)
            assert repository.find("databases", "Shop").facts["documents"] == number
            assert repository.ids("databases", "Shop")[: len(before)] == before
            before = repository.ids("databases", "Shop")
