"""Backups of keyed tables on three nodes, and of the analytic database."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from app_framework.backup.node import NodeBackups
from app_framework.backup.repository import choose_file_name
from app_framework.backup.source import BackupContent
from app_framework.database import Database, Insert, Table
from app_framework.database.backup import DatabaseBackups
from app_framework.database.versions.database_copy import read_copy
from app_framework.errors import ServiceUnavailableError
from app_framework.storage.errors import DatabaseExistsError
from app_framework.tables.backup.content import RESTORING
from app_framework.tables.keyed_tables import KeyedTables
from app_framework.testing.virtual_time import run_virtually
from tests.backup.hive_backups import backups_of
from tests.tables.hive import Hive, do, hive

pytestmark = pytest.mark.usefixtures("clock_waits_for_queries")


async def contents(nodes: Hive, table: str) -> dict[str, Any]:
    """Return the values and tags of all entries, as any node returns them."""
    tables = nodes.nodes["b"]
    keys, missing = await tables.keys(table, everywhere=True)
    assert not missing
    found = {}
    for key, _ in keys:
        (result,) = await tables.execute(table, [{"do": "get", "key": key}])  # type: ignore[misc]
        found[key] = {name: result["entry"][name] for name in ("value", "tags", "expires")}
    return found


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{}, {"policy": "consensus", "storage": "disk"}], ids=["partitioned", "consensus"])
def test_a_table_is_restored_with_what_has_changed_since_the_full_backup(
    tmp_path: Path, settings: dict[str, Any]
) -> None:
    """By different nodes, with entries of all owners, with tags and expiry."""

    async def scenario() -> None:
        async with hive(tmp_path, partitions=8, **settings) as nodes:
            tables = nodes.nodes["a"]
            for number in range(200):
                await do(tables, "put", f"k{number}", value={"n": number}, tags=[f"t{number % 3}"])
            await do(tables, "put", "late", value=1, **{"expires-in": 3600})
            full, changes = tmp_path / "full.db", tmp_path / "changes.db"
            first = await backups_of(nodes, "a").write("tables", "entries", None, full)
            assert first.facts["entries"] == 201
            await do(tables, "put", "k1", value="new")
            await do(tables, "remove", "k2")
            await do(nodes.nodes["c"], "put", "added", value=1.5)
            second = await backups_of(nodes, "b").write("tables", "entries", first.position, changes)
            expected = await contents(nodes, "entries")
            files = [full, changes]
            if settings:  # such a table is small, and always copied whole
                assert (second.is_incremental, second.facts["entries"]) == (False, 201)
                files = [changes]
            else:
                assert (second.is_incremental, second.facts["changed"]) == (True, 3)
                third = await backups_of(nodes, "c").write("tables", "entries", second.position, tmp_path / "none.db")
                assert third.is_empty
            await backups_of(nodes, "c").restore("tables", "copy", files, second.facts)
            assert await contents(nodes, "copy") == expected
            with pytest.raises(DatabaseExistsError):
                await backups_of(nodes, "a").restore("tables", "copy", files, second.facts)

    run_virtually(scenario)


def test_a_restore_keeps_what_users_write_meanwhile(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also with several keys in one partition. A restore that was interrupted replaces its own entries."""

    async def scenario() -> None:
        async with hive(tmp_path, partitions=2) as nodes:
            tables, run = nodes.nodes["a"], KeyedTables.run
            for number in range(20):
                await do(tables, "put", f"k{number}", value=number)
            path = tmp_path / "full.db"
            content = await backups_of(nodes, "a").write("tables", "entries", None, path)
            is_interrupted = False

            async def run_beside_a_user(self: KeyedTables, table: str, operations: Any, **options: Any) -> Any:
                if operations[0]["do"] == "remove" and is_interrupted:
                    raise ServiceUnavailableError("the node was stopped")
                result = await run(self, table, operations, **options)
                if operations[0]["key"] == RESTORING and operations[0]["do"] == "put":
                    for key in ("k3", "k4", "k5"):
                        await run(self, table, [{"do": "put", "key": key, "value": '"new"'}])
                return result

            monkeypatch.setattr(KeyedTables, "run", run_beside_a_user)
            await backups_of(nodes, "b").restore("tables", "copy", [path], content.facts)
            found = {key: each["value"] for key, each in (await contents(nodes, "copy")).items()}
            assert found == {f"k{number}": "new" if number in (3, 4, 5) else number for number in range(20)}
            is_interrupted = True
            with pytest.raises(ServiceUnavailableError):
                await backups_of(nodes, "b").restore("tables", "other", [path], content.facts)
            monkeypatch.undo()
            await backups_of(nodes, "c").restore("tables", "other", [path], content.facts)
            assert await contents(nodes, "other") == await contents(nodes, "entries")

    run_virtually(scenario)


@pytest.mark.slow
def test_a_backup_without_all_partitions_is_refused(tmp_path: Path) -> None:
    """A backup that lacks the entries of a dead node would look whole."""

    async def scenario() -> None:
        async with hive(tmp_path, partitions=8, copies=1) as nodes:
            await do(nodes.nodes["a"], "put", "k", value=1)
            await nodes.until(nodes.is_stable)
            await nodes.stop("c")
            await nodes.until(lambda: "c" in nodes.nodes["a"].nodes.silent())
            with pytest.raises(ServiceUnavailableError):
                await backups_of(nodes, "a").write("tables", "entries", None, tmp_path / "x.db")

    run_virtually(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("place", ["memory", "file"])
def test_a_copy_of_the_analytic_database_has_one_version_with_branches_and_history(tmp_path: Path, place: str) -> None:
    tables = [Table("sales", columns={"id": "bigint", "city": "varchar"})]
    path = ":memory:" if place == "memory" else tmp_path / "shop.duckdb"
    (tmp_path / "copies").mkdir()
    with Database.open(path, tables=tables, copies=tmp_path / "copies") as database:
        first = database.commit([Insert("sales", [{"id": 1, "city": "Graz"}])])
        database.create_branch("plan").result()
        database.commit([Insert("sales", [{"id": 2, "city": "Wien"}])], branch="plan")
        database.commit([Insert("sales", [{"id": 3, "city": "Linz"}])])
        versions, branches = database.versions, dict(database.branches)
        copy = database.copy_to(tmp_path / "copies" / "copy.duckdb").result()
        database.commit([Insert("sales", [{"id": 4, "city": "Enns"}])])
    assert copy == read_copy(tmp_path / "copies" / "copy.duckdb")
    with Database.open(tmp_path / "copies" / "copy.duckdb", tables=tables) as restored:
        assert (restored.versions, restored.branches) == (versions, branches)

        def cities(version: int | None = None, branch: str = "master") -> list[Any]:
            def read(cursor: Any) -> list[Any]:
                return restored.read(
                    cursor,
                    lambda view: cursor.rows(f"SELECT city FROM {view.sources.get('sales', 'sales')} ORDER BY id"),
                    version,
                    branch,
                )

            return [city for (city,) in restored.submit_job(read).result()]

        assert cities() == ["Graz", "Linz"]
        assert cities(first.version) == ["Graz"]
        assert cities(branch="plan") == ["Graz", "Wien"]
        restored.commit([Insert("sales", [{"id": 5, "city": "Wels"}])])
        assert cities() == ["Graz", "Linz", "Wels"]


def test_an_unchanged_analytic_database_is_not_copied_again(tmp_path: Path) -> None:
    async def scenario() -> None:
        folder = tmp_path / "copies"
        with Database.open(tables=[Table("t", columns={"x": "bigint"})], copies=folder) as database:
            backups = NodeBackups("a", folder, [DatabaseBackups(database)])

            async def backup(before: BackupContent | None) -> BackupContent:
                with backups.spool(0) as spool:
                    position = before.position if before else None
                    return await backups.write("nodes", "a", position, spool / choose_file_name("nodes"))

            first = await backup(None)
            assert (await backup(first)).is_empty
            await asyncio.to_thread(database.commit, [Insert("t", [{"x": 1}])])
            second = await backup(first)
            assert (second.is_empty, second.facts["rows"]) == (False, 1)

    asyncio.run(scenario())
