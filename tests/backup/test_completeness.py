"""A node knows its files, and a restore is complete or names what it lacks."""

from __future__ import annotations

import random
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest

from app_framework import component
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging import Messages, message, on_message
from app_framework.sql import transaction
from tests.documents.http.document_nodes import until
from tests.storage.damage import SHOP, LoneNode, af, damage, fill, find_refused, read_alarms

pytestmark = pytest.mark.slow


def test_sources_rebuild_a_file_until_it_has_a_commit_of_its_own(tmp_path: Path) -> None:
    (tmp_path / "sales.csv").write_text("note,n\ntea,1\n")
    node = LoneNode(tmp_path, {"database.tables.sales.source.csv": str(tmp_path / "sales.csv")})
    file = tmp_path / "volume/shop.duckdb"
    for way in ("delete", "truncate"):
        with node.run():
            node.back_up()
        damage(file, way, random.Random(0))
    with node.run() as http:
        http.post("/database/tables/sales/rows", json=[{"note": "milk", "n": 2}]).raise_for_status()
        node.back_up(2)
    assert len([*node.backups.glob("nodes/shop/*")]) == 2
    file.unlink()
    given_up = {"app.begin-empty": re.findall(r"begin-empty=(\w+)", node.runner.fails().to_text())[0]}
    with node.run(given_up) as http:
        http.post("/database/tables/sales/rows", json=[{"note": "milk", "n": 2}]).raise_for_status()
    file.unlink()
    assert "is missing" in node.runner.properties(given_up).fails().description, "the setting counts only once"
    shutil.rmtree(node.data)
    with node.run():
        pass


def test_a_restore_has_tasks_and_the_sqlite_file_and_names_the_rest(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    node = LoneNode(tmp_path, SHOP | {"tables.spare.partitions": 1})
    node.write_notes()
    with node.run() as http:
        fill(http)
        hook = {"collection": "Mails", "webhook": {"url": f"{http.base_url}/hook"}}
        http.put("/databases/Shop/tasks/hook", json=hook).raise_for_status()
        http.put("/databases/Shop/tasks/fill", json={"collection": "Orders", "table": {"name": "orders"}})
        for body in ({}, {"proof": "0" * 64}):
            assert http.post("/backups/sql-main/shop", json=body).status_code == 403
        assert "sql-main/shop" in af("backup", "--to", node.backups, "--url", http.base_url)
        node.back_up(incremental=True)
    assert len([*node.backups.glob("sql-main/shop/*/content")]) == 1
    assert re.search("sql-main/shop: .* can be restored, 1 tables, 8 rows", af("backup", "check", node.backups))
    for lost in (node.data, node.sqlite.parent, node.backups / "tables/spare"):
        shutil.rmtree(lost)
    with node.run({"backup.restore-from": str(node.backups)}) as http:
        assert "is incomplete: tables/spare existed, but has no backup" in caplog.text
        assert not find_refused(http)
        http.put("/databases/Shop/docs/orders/new", json={}).raise_for_status()
        until(lambda: http.get("/cubes/orders/query?measures=n").json().get("rows") == [[9]], "the task goes on")
        assert "task 'hook' of database 'Shop': it is paused" in read_alarms(http)
        assert "paused" in http.get("/databases/Shop/tasks").text
        http.put("/databases/Shop/tasks/hook", json=hook).raise_for_status()
        assert "paused" not in http.get("/databases/Shop/tasks").text
        beside = af("restore", node.backups, "--database", "Shop", "--as", "Old", "--url", http.base_url)
        assert "task 'fill' of database 'Old': it is paused" in beside
    assert node.has_notes()
    shutil.rmtree(node.data)
    with node.run({"backup.restore-from": str(node.backups)}):
        assert "app.db exists, and is never overwritten" in caplog.text


@pytest.mark.parametrize("way", ["delete", "zeros"])
def test_no_backup_expires_for_one_that_builds_on_a_damaged_one(tmp_path: Path, way: str) -> None:
    node = LoneNode(tmp_path, {"documents.databases": {"Shop": {}}})
    with node.run() as http:
        http.put("/databases/Shop/docs/orders/1", json={"note": "value-1"}).raise_for_status()
        node.back_up(2)
        damage(max(node.backups.glob("databases/Shop/*/documents.db")), way, random.Random(0))
        node.back_up(incremental=True)
    assert "can be restored, 1 documents" in af("backup", "check", node.backups)


def test_the_last_backup_of_a_database_expires_after_its_recorded_deletion(tmp_path: Path) -> None:
    node = LoneNode(tmp_path, {})
    with node.run() as http:
        for _ in range(2):
            http.delete("/databases/Shop?confirm=Shop")
            http.post("/databases", json={"name": "Shop"}).raise_for_status()
            node.back_up(2)
    assert len([*node.backups.glob("databases/Shop/*-full")]) == 2


def test_files_that_are_replaced_while_the_node_runs_keep_their_last_backup(tmp_path: Path) -> None:
    node = LoneNode(tmp_path, {})
    node.write_notes()
    with node.run() as http:
        node.back_up()
        (good,) = node.backups.glob("sql-main/shop/*")
        node.sqlite.parent.rename(tmp_path / "unmounted")
        node.write_notes()
        node.back_up(3)
        assert f"{good.name} is the last backup of a file that was replaced" in read_alarms(http)
        assert "shop.duckdb is missing" in read_alarms(http)


@message("orders.placed")
@dataclass
class OrderPlaced:
    number: int


def test_waiting_events_are_delivered_after_a_restore(tmp_path: Path) -> None:
    billed, is_open = [], False

    @component
    class Invoices:
        @on_message(durable="invoices")
        async def bill(self, order: OrderPlaced) -> None:
            if not is_open:
                raise ServiceUnavailableError("the bank is closed")
            billed.append(order.number)

    async def publish() -> None:
        async with transaction():
            await node.context[Messages].publish(OrderPlaced(7))

    node = LoneNode(tmp_path, {"security.users.ada": {"password": "her-password", "roles": ["admin"]}})
    node.runner = node.runner.sources(Invoices)
    with node.run() as http:
        node.context.call(publish())
        assert http.post("/backups/sql-main/shop", json={}).status_code == 401
        assert http.post("/backups/sql-main/shop", json={}, auth=("ada", "her-password")).is_success
        node.back_up()
    shutil.rmtree(node.sqlite.parent)
    assert "app.db is missing" in node.runner.properties({"database.path": ":memory:"}).fails().description
    shutil.rmtree(node.data)
    is_open = True
    with node.run({"backup.restore-from": str(node.backups)}):
        until(lambda: billed == [7], "the event is delivered")
