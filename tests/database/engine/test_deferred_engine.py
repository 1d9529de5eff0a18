"""An application's empty database in memory connects with its first use, and is then like any other."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import duckdb
import pytest

from app_framework.database import Database, DatabaseError
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.testing import ContextRunner

RUNNER = ContextRunner(auto=[DatabaseAutoConfiguration])


@pytest.fixture
def connections(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The paths that DuckDB was asked to open."""
    paths: list[str] = []
    connect = duckdb.connect

    def note(path: str, **options: Any) -> duckdb.DuckDBPyConnection:
        paths.append(path)
        return connect(path, **options)

    monkeypatch.setattr(duckdb, "connect", note)
    return paths


def test_an_unused_database_is_never_connected(connections: list[str]) -> None:
    with RUNNER.run() as context:
        database = context[Database]
        assert database.version > 0
    with pytest.raises(DatabaseError, match="closed"):
        database.ping()
    assert connections == []


def test_the_first_queries_find_it_prepared_and_sealed(connections: list[str], tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("x\n1\n")
    with RUNNER.run() as context, ThreadPoolExecutor(4) as threads:
        database = context[Database]
        sql = "SELECT version, current_setting('enable_external_access') FROM _app_framework.versions"
        assert list(threads.map(database.query, [sql] * 4)) == [[(database.version, False)]] * 4
        with pytest.raises(DatabaseError):
            database.query(f"FROM '{tmp_path / 'a.csv'}'")
    assert connections == [":memory:"]


def test_limits_that_may_not_suffice_are_tried_at_the_start(connections: list[str]) -> None:
    with RUNNER.properties({"database.memory-limit": "32MB"}).run():
        assert connections == [":memory:"]
