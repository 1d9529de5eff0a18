"""Scheduled backups of two nodes in simulated time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from app_framework.backup.node import NodeBackups
from app_framework.backup.repository import Backup, BackupRepository
from app_framework.backup.schedule import BackupSchedule
from app_framework.backup.storage import open_storage
from app_framework.boot.tasks.schedule import Schedule
from app_framework.cluster.task_claims import ClusterTaskClaims
from app_framework.documents.storage.document import change_of
from app_framework.testing.virtual_time import LoopClock
from tests.backup.hive_backups import backups_of
from tests.tables.hive import Hive, hive, simulate

PERIOD = timedelta(minutes=2)
OFTEN = Schedule(cron="*/2 * * * *")
NEVER = Schedule(cron="0 0 29 2 *")


def schedule_of(nodes: Hive, node: str, address: Path) -> BackupSchedule:
    return BackupSchedule(
        backups_of(nodes, node),
        BackupRepository(open_storage(str(address))),
        full=NEVER,
        incremental=OFTEN,
        keep=3 * PERIOD,
        clock=LoopClock(),
        claims=ClusterTaskClaims(nodes.store_for(node), lambda: node, LoopClock()),
    )


@asynccontextmanager
async def scheduled(folder: Path, *nodes: str) -> AsyncIterator[tuple[Hive, dict[str, BackupSchedule]]]:
    """Two nodes with a database, of which some make backups."""
    async with hive(folder / "nodes", "ab") as found:
        await found.databases["a"].create("Spade", replication_factor=2)
        await found.until(lambda: all("Spade" in each for each in found.databases.values()))
        await found.databases["a"]["Spade"].write([change_of("users/1", '{"Name": "Ada"}')])
        schedules = {node: schedule_of(found, node, folder / "backups") for node in nodes}
        tasks = [asyncio.create_task(each.run()) for each in schedules.values()]
        try:
            yield found, schedules
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


def made(folder: Path) -> list[Backup]:
    """Return all complete backups of the database."""
    repository = BackupRepository(open_storage(str(folder / "backups")))
    found = [repository.read("databases", "Spade", each) for each in repository.ids("databases", "Spade")]
    return [each for each in found if each is not None]


def due(backups: list[Backup]) -> list[datetime]:
    return [each.time.replace(minute=each.time.minute // 2 * 2, second=0, microsecond=0) for each in backups]


@pytest.mark.slow
def test_one_node_makes_each_backup_and_old_ones_are_removed(tmp_path: Path) -> None:
    async def main() -> None:
        async with scheduled(tmp_path, "a", "b"):
            await asyncio.sleep(4 * PERIOD.total_seconds())
            found = due(made(tmp_path))
            assert [each - found[0] for each in found] == [number * PERIOD for number in range(4)]

    simulate(main)


@pytest.mark.slow
def test_a_backup_that_was_interrupted_by_the_death_of_its_node_is_made_by_another(tmp_path: Path) -> None:
    async def main() -> None:
        async with scheduled(tmp_path, "b") as (nodes, schedules):
            following = schedules["b"].next_due()
            assert following is not None
            dying = ClusterTaskClaims(nodes.store_for("a"), lambda: "a", LoopClock())
            claim = await dying.claim("backup.databases.Spade", following[0])
            assert claim is not None
            await asyncio.sleep((following[0] - LoopClock().now()).total_seconds() + 1)
            assert made(tmp_path) == []
            claim._tasks.cancel()  # the node is dead
            await asyncio.sleep(30)
            (backup,) = made(tmp_path)
            assert backup.by == "b"

    simulate(main)


def test_the_death_of_a_node_after_its_backup_does_not_delay_the_next_one(tmp_path: Path) -> None:
    """The dead node still has the right to work, although it had nothing left to do."""

    async def main() -> None:
        async with scheduled(tmp_path, "b") as (nodes, schedules):
            following = schedules["b"].next_due()
            assert following is not None
            dying = ClusterTaskClaims(nodes.store_for("a"), lambda: "a", LoopClock())
            claim = await dying.claim("backup.databases.Spade", following[0] - PERIOD)
            assert claim is not None
            await claim._write("done")
            claim._tasks.cancel()  # it dies before it releases its lease
            await asyncio.sleep((following[0] - LoopClock().now()).total_seconds() + 30)
            (backup,) = made(tmp_path)
            assert backup.by == "b"

    simulate(main)


@pytest.mark.slow
def test_the_schedule_goes_on_after_an_unexpected_failure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Until then, the health of the node says what has failed."""

    async def main() -> None:
        async with scheduled(tmp_path, "a") as (_, schedules):
            with monkeypatch.context() as patch:
                patch.setattr(NodeBackups, "contents", None)
                await asyncio.sleep(PERIOD.total_seconds())
                assert "not callable" in schedules["a"].overdue()["nodes/a"]
            await asyncio.sleep(PERIOD.total_seconds())
            assert (len(made(tmp_path)), schedules["a"].overdue()) == (1, {})

    simulate(main)


@pytest.mark.slow
def test_the_lag_counts_missed_backups_also_after_a_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with scheduled(tmp_path, "a") as (nodes, schedules):
            await asyncio.sleep(PERIOD.total_seconds())
            assert schedules["a"].lag_s() == 0
            monkeypatch.setattr(NodeBackups, "write", None)
            await asyncio.sleep(3 * PERIOD.total_seconds())
            restarted = schedule_of(nodes, "a", tmp_path / "backups")
            await restarted.read_newest()
            missed = LoopClock().now() - due(made(tmp_path))[-1] - PERIOD
            assert restarted.lag_s() == schedules["a"].lag_s() == missed.total_seconds() > 0

    simulate(main)


def test_a_deleted_database_is_not_overdue(tmp_path: Path) -> None:
    async def main() -> None:
        async with scheduled(tmp_path, "a") as (nodes, schedules):
            schedule = schedules["a"]
            await asyncio.sleep(PERIOD.total_seconds())
            schedule.failures["databases", "Spade"] = "the disk is full"
            await nodes.databases["a"].delete("Spade")
            await asyncio.sleep(PERIOD.total_seconds())
            assert (schedule.overdue(), schedule.age_s()) == ({}, None)

    simulate(main)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["databases", "tables"])
def test_what_is_deleted_while_its_backup_is_tried_again_is_not_overdue(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    async def main() -> None:
        async with scheduled(tmp_path, "a") as (nodes, schedules):
            owner = nodes.databases["a"] if kind == "databases" else nodes.nodes["a"]
            following = schedules["a"].next_due()
            assert following is not None
            await asyncio.sleep((following[0] - LoopClock().now()).total_seconds() - 1)
            await owner.create("Falcon")
            with monkeypatch.context() as patch:
                patch.setattr(NodeBackups, "write", None)
                await asyncio.sleep((following[0] - LoopClock().now()).total_seconds() + 1)
                assert f"{kind}/Falcon" in schedules["a"].overdue()
                await owner.delete("Falcon")
            await asyncio.sleep(60)
            assert not schedules["a"].overdue()

    simulate(main)


@pytest.mark.slow
def test_without_a_majority_the_schedule_pauses_and_says_so(tmp_path: Path) -> None:
    """It goes on by itself."""

    async def main() -> None:
        async with scheduled(tmp_path, "b") as (nodes, schedules):
            nodes.network.hold("a", "b")
            schedule = schedules["b"]
            following = schedule.next_due()
            assert following is not None
            await asyncio.sleep((following[0] - LoopClock().now()).total_seconds() + 10)
            assert "databases/Spade" in schedule.overdue()
            assert made(tmp_path) == []
            nodes.network.release("a", "b")
            await asyncio.sleep(30)
            assert not schedule.overdue()
            assert len(made(tmp_path)) == 1

    simulate(main)


def test_tasks_are_backed_up_and_protect_an_empty_database(tmp_path: Path) -> None:
    async def main() -> None:
        async with scheduled(tmp_path) as (nodes, _):
            databases = nodes.databases["a"]
            record = await databases.create("Empty")
            assert await databases.is_free("Empty")
            for prefix in ("tasks", "values"):
                await nodes.store.create(f"documents.{prefix}.{record.id}.x", b"{}", op_id=prefix)
            assert list(await databases.entries("Empty")) == ["documents.values/x", "documents.tasks/x"]
            assert not await databases.is_free("Empty")

    simulate(main)


@pytest.mark.slow
def test_a_storage_that_refuses_removals_fails_no_backup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError("locked")

    async def main() -> None:
        async with scheduled(tmp_path, "a") as (_, schedules):
            schedules["a"]._full = OFTEN
            await asyncio.sleep(7 * PERIOD.total_seconds())
            assert len(made(tmp_path)) == 7

    monkeypatch.setattr("app_framework.backup.storage.FolderStorage.remove", refuse)
    simulate(main)
    assert "old backups of databases/Spade remain until the storage permits their removal: locked" in caplog.text
    assert "is not backed up yet" not in caplog.text
