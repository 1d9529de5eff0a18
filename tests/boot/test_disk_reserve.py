"""A node keeps space with which it starts on a full disk, and never takes the last space from its users."""

from __future__ import annotations

import errno
import os
import shutil
import sqlite3
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from app_framework._internal.files.disk import MEGABYTE, DiskReserve, diagnose_disk, temporary_files
from app_framework.boot import bean
from app_framework.testing import ContextRunner

TOTAL = 64 * MEGABYTE
WHOLE = TOTAL // 16


class Rates: ...


class SimulatedDisk:
    """A disk on which others have written so much."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.used = 0

    def usage(self, _: object) -> SimpleNamespace:
        return SimpleNamespace(total=TOTAL, free=max(0, TOTAL - self.used - self.reserved))

    @property
    def reserved(self) -> int:
        file = self.folder / "reserve"
        return file.stat().st_size if file.exists() else 0


@pytest.fixture
def simulated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SimulatedDisk:
    (tmp_path / "rows").touch()
    found = SimulatedDisk(tmp_path)
    monkeypatch.setattr(shutil, "disk_usage", found.usage)
    return found


def test_temporary_files_are_in_the_data_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What a killed process has left is deleted, but not the files of a process that runs."""
    monkeypatch.setenv("TMPDIR", "")  # it is as before after the test
    folder = tmp_path / "shop"
    (folder / "tmp" / "left").mkdir(parents=True)
    with temporary_files(folder):
        assert [*(folder / "tmp").iterdir()] == []
        with tempfile.NamedTemporaryFile() as used:
            assert Path(used.name).parent == folder / "tmp" == Path(os.environ["TMPDIR"])
            with temporary_files(folder):
                assert Path(used.name).exists()
            monkeypatch.delenv("TMPDIR")
            with temporary_files(folder):  # of another node in the same folder
                assert Path(used.name).exists()
            monkeypatch.setenv("TMPDIR", "")
        assert not DiskReserve(folder).take()
    assert not any(folder.iterdir()), "a node that stores nothing leaves nothing"


def test_a_folder_that_cannot_be_written_does_not_have_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", "")
    before = tempfile.gettempdir()
    (tmp_path / "file").touch()
    with temporary_files(tmp_path / "file"):
        assert tempfile.gettempdir() == before


def test_a_start_on_a_full_disk_gets_the_reserve_and_leaves_the_rest_for_the_next(simulated: SimulatedDisk) -> None:
    DiskReserve(simulated.folder).take()
    assert simulated.reserved == WHOLE
    simulated.used = TOTAL - WHOLE
    for _ in range(3):
        reserve = DiskReserve(simulated.folder)
        assert "is full (0.0 MB are free" in reserve.release()
        assert simulated.reserved == 0
        simulated.used += 4096  # what the start writes
        reserve.take()
        assert simulated.usage(None).free == 0
    simulated.used = 0
    reserve = DiskReserve(simulated.folder)
    assert reserve.release() == ""
    reserve.take()
    assert simulated.reserved == WHOLE


def test_a_killed_start_does_not_lose_the_reserve(simulated: SimulatedDisk) -> None:
    """The next one knows that there was one."""
    DiskReserve(simulated.folder).take()
    simulated.used = TOTAL - WHOLE
    DiskReserve(simulated.folder).release()
    reserve = DiskReserve(simulated.folder)
    assert reserve.release()
    reserve.take()
    assert simulated.reserved == WHOLE


@pytest.mark.parametrize("free", [0, WHOLE, 2 * WHOLE - 1])
def test_the_last_space_is_left_to_users(free: int, simulated: SimulatedDisk) -> None:
    """A node without a reserve, such as one that was upgraded, gets it when there is plenty."""
    simulated.used = TOTAL - free
    reserve = DiskReserve(simulated.folder)
    assert reserve.release() == ""
    reserve.take()
    assert simulated.reserved == 0


@pytest.mark.parametrize("number", [errno.EDQUOT, errno.EROFS, errno.EIO], ids=["quota", "read-only", "broken"])
def test_a_disk_with_free_space_may_not_accept_data(
    number: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only a write shows that, and it leaves nothing behind."""

    def refuse(*_: object) -> None:
        raise OSError(number, os.strerror(number))

    assert diagnose_disk(tmp_path, MEGABYTE) == ""
    monkeypatch.setattr(os, "fsync", refuse)
    assert diagnose_disk(tmp_path, MEGABYTE) == f"the disk of {tmp_path} does not accept data: {os.strerror(number)}"
    assert not any(tmp_path.iterdir())


def test_a_node_that_stores_nothing_reserves_nothing(tmp_path: Path) -> None:
    reserve = DiskReserve(tmp_path / "missing")
    assert reserve.release() == ""
    reserve.take()
    assert not (tmp_path / "missing").exists()


def test_a_start_without_any_space_says_where_to_make_room(tmp_path: Path) -> None:
    """Whatever cannot be written, and whoever reports it."""

    @bean
    def rates() -> Rates:
        raise OSError(errno.EDQUOT, "Disk quota exceeded", "rates.csv")

    @bean
    def lists() -> Rates:
        connection = sqlite3.connect(tmp_path / "small.db")
        connection.execute("PRAGMA max_page_count=1")
        connection.execute("CREATE TABLE t(a)")
        return Rates()

    for source, place in ((rates, "for rates.csv"), (lists, "on the disk of")):
        told = ContextRunner(sources=[source]).properties({"app.data-dir": str(tmp_path)}).fails()
        assert f"There is no space {place}" in told.description
        assert "MB are free" in told.description
        assert told.action == f"Free up space on this disk and restart. The data in {tmp_path} is unchanged."
