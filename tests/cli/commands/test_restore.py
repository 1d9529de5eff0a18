"""`af restore` and `af backup`, with a repository in memory."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from app_framework.backup import BackupContent
from app_framework.backup.repository import BackupRepository
from app_framework.backup.storage import open_storage
from app_framework.cli import backups, restored_rows  # noqa: F401 (it must not first import a patched `restore`)
from app_framework.cli.commands import restore


class Repository:
    """A repository with one backup of a database, and an interrupted one."""

    def names(self) -> list[tuple[str, str]]:
        return [("databases", "Spade"), ("databases", "Interrupted")]

    def ids(self, _: str, name: str, *, until: object = None) -> list[str]:
        return ["1"] if name == "Spade" else []

    def find(self, *_: object, **__: object) -> Any:
        return SimpleNamespace(id="1", kind="databases", name="Spade", facts={})

    def chain(self, backup: object) -> list[object]:
        return [backup]

    @contextlib.contextmanager
    def open(self, _: object, folder: Path) -> Iterator[Path]:
        yield folder / "content"


def test_a_restore_of_everything_names_only_nodes_with_a_backup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    repository = BackupRepository(open_storage(str(tmp_path)))
    with repository.writing("databases", "Spade", incremental=False, now=datetime(2026, 1, 1, tzinfo=UTC)) as new:
        new.file.touch()
        repository.finish(new, BackupContent())
    for interrupted in ("databases/Interrupted", "nodes/a"):
        (tmp_path / interrupted).mkdir(parents=True)
    monkeypatch.setattr(backups, "is_free", lambda *_: True)
    monkeypatch.setattr(backups, "restore", lambda *_: [])
    connection: Any = SimpleNamespace(client=contextlib.nullcontext)
    restore._restore(connection, repository, None, None, None)
    printed = capsys.readouterr()
    assert printed.out.startswith("databases/Spade: restored from 2026")
    assert printed.err == ""


def test_a_file_that_cannot_be_written_completely_is_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """On a full disk, the rest of it would keep the disk full."""

    def copy(_: Path, target: Path) -> None:
        target.write_text("half")
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(shutil, "copyfile", copy)
    with pytest.raises(OSError, match="No space left"):
        backups.write_file(Repository(), SimpleNamespace(), tmp_path / "shop.duckdb")  # type: ignore[arg-type]
    assert list(tmp_path.iterdir()) == []
