"""The log of a file stays short, so that a start after a crash is quick."""

from __future__ import annotations

import shutil
import time
from pathlib import Path

import pytest

from app_framework._internal.files.disk import size_of
from app_framework.database import Database, DatabaseLimits, Insert
from app_framework.database.commits import checkpoints
from tests.database.commits.keyed_rows import KEYED

pytestmark = pytest.mark.slow


def test_a_checkpoint_follows_a_number_of_transactions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkpoints, "TRANSACTIONS_MAX", 3)
    with Database.open(tmp_path / "a.duckdb", tables=[KEYED], inline=True) as database:
        for number in range(1, 8):
            database.commit([Insert("keyed", [{"id": number}])])
            assert (size_of(tmp_path / "a.duckdb.wal") == 0) == (number % 3 == 0)


def test_an_idle_writer_makes_a_checkpoint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkpoints, "IDLE_S", 0.1)
    with Database.open(tmp_path / "a.duckdb", tables=[KEYED]) as database:
        database.commit([Insert("keyed", [{"id": 1, "x": "x" * 1_000_000}])])
        deadline_s = time.monotonic() + 30
        while size_of(tmp_path / "a.duckdb.wal"):
            assert time.monotonic() < deadline_s
            time.sleep(0.02)


def test_a_log_is_replayed_only_once(tmp_path: Path) -> None:
    with Database.open(tmp_path / "running/a.duckdb", tables=[KEYED]) as database:
        database.commit([Insert("keyed", [{"id": 1}])])
        crashed = shutil.copytree(tmp_path / "running", tmp_path / "crashed")
    assert size_of(crashed / "a.duckdb.wal") > 0
    with Database.open(crashed / "a.duckdb", tables=[KEYED]) as database:
        assert size_of(crashed / "a.duckdb.wal") == 0
        assert database.query("SELECT id FROM keyed") == [(1,)]


@pytest.mark.parametrize("is_idle", [True, False])
def test_a_checkpoint_that_a_reader_prevented_is_retried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_idle: bool
) -> None:
    monkeypatch.setattr(checkpoints, "IDLE_S", 0.1 if is_idle else 600)
    log, limits = tmp_path / "a.duckdb.wal", DatabaseLimits(log_bytes_max=100_000)
    with Database.open(tmp_path / "a.duckdb", tables=[KEYED], limits=limits) as database:

        def write(_: object) -> None:
            database.commit([Insert("keyed", [{"id": 1, "x": "x" * 200_000}])])
            database.commit([Insert("keyed", [{"id": 2}])])  # waits for the attempt
            assert size_of(log) > 200_000

        database.submit_job(lambda cursor: database.read_changes(cursor, write, database.version)).result()
        for number in range(0 if is_idle else checkpoints.RETRY_TRANSACTIONS_MIN):
            database.commit([Insert("keyed", [{"id": number}])])
        deadline_s = time.monotonic() + 30
        while size_of(log) > 200_000:
            assert time.monotonic() < deadline_s
            time.sleep(0.02)
