"""The schedule expires a backup only if a newer one can replace it."""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest

from app_framework import Clock
from app_framework.backup import BackupContent, BackupSource
from app_framework.backup.autoconfigure import BackupAutoConfiguration
from app_framework.testing import ContextRunner
from app_framework.testing.virtual_time import LoopClock
from tests.tables.hive import simulate

pytestmark = pytest.mark.promise

PAGE_BYTES = 4096


class Shop(BackupSource):
    """One document database, whose file a test can replace, delete or damage."""

    kind = "databases"

    def __init__(self) -> None:
        self.file_id = "first"
        self.deleted_ids: set[str] = set()
        self.is_damaged = False

    async def list_names(self):
        return ["Shop"]

    async def list_deleted_ids(self):
        return self.deleted_ids

    async def write(self, name, position, path):
        with closing(sqlite3.connect(path)) as connection:
            connection.executescript(f"PRAGMA synchronous=OFF; PRAGMA page_size={PAGE_BYTES}; CREATE TABLE notes(text)")
        if self.is_damaged:
            damage_last_page(path)
        return BackupContent({"id": self.file_id}, {"documents": 1}, is_incremental=position is not None)

    async def can_restore(self, name):
        return False

    async def restore(self, name, files, facts):
        raise NotImplementedError


def damage_last_page(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:-PAGE_BYTES] + b"\xff" * PAGE_BYTES)


@asynccontextmanager
async def run_node(folder: Path, shop: Shop, **schedule: str) -> AsyncIterator[None]:
    """Make a backup every minute, from the minute 01, and keep those of two minutes."""
    backup = {"to": str(folder / "backups"), "full": "* * * * *", "incremental": "", "keep": "90s", **schedule}
    runner = ContextRunner(auto=[BackupAutoConfiguration]).sources(shop).override(Clock, LoopClock())
    async with runner.properties({"app.data-dir": str(folder / "data"), "backup": backup}).start():
        await asyncio.sleep(30)  # so that the test acts between two backups
        yield


async def pass_minutes(count: int) -> None:
    await asyncio.sleep(60 * count)


def list_backups(folder: Path) -> dict[int, Path]:
    """Return the folders of the backups by their minute."""
    return {int(path.name[14:16]): path for path in sorted(folder.glob("backups/databases/Shop/*Z-*"))}


@pytest.mark.parametrize(
    ("fate", "spared"), [("lost", [3]), ("lost, and its last backup is damaged", [2, 3]), ("deleted", [])]
)
def test_the_last_good_backup_of_a_file_stays_unless_a_user_has_deleted_the_file(
    tmp_path: Path, fate: str, spared: list[int]
) -> None:
    async def main() -> None:
        async with run_node(tmp_path, shop := Shop()):
            await pass_minutes(3)
            if fate == "deleted":
                shop.deleted_ids.add(shop.file_id)
            if "damaged" in fate:
                damage_last_page(list_backups(tmp_path)[3] / "documents.db")
            shop.file_id = "second"
            await pass_minutes(4)

    simulate(main)
    assert list(list_backups(tmp_path)) == [*spared, 5, 6, 7]


def test_no_backup_expires_for_a_new_one_with_damaged_pages(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Its checksum is right, because it was damaged from the beginning."""

    async def main() -> None:
        async with run_node(tmp_path, shop := Shop()):
            await pass_minutes(3)
            shop.is_damaged = True
            await pass_minutes(1)

    simulate(main)
    assert list(list_backups(tmp_path)) == [1, 2, 3]
    assert "right after it was written" in caplog.text


def test_a_full_backup_is_made_before_any_expires_for_one_with_a_damaged_base(tmp_path: Path) -> None:
    async def main() -> None:
        async with run_node(tmp_path, Shop(), full="2 * * * *", incremental="* * * * *"):
            await pass_minutes(3)
            damage_last_page(list_backups(tmp_path)[2] / "documents.db")
            await pass_minutes(1)

    simulate(main)
    assert list_backups(tmp_path)[4].name.endswith("-full")
