"""Database files have the format of the earlier releases, whatever the default of DuckDB is."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import duckdb
import pytest

from app_framework.database import Database, Table


@pytest.mark.slow
def test_a_new_file_and_its_backup_have_the_pinned_storage_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect = duckdb.connect

    def connect_with_another_default(path: str, config: dict[str, Any]) -> duckdb.DuckDBPyConnection:
        return connect(path, config={"storage_compatibility_version": "v1.5.0", **config})

    monkeypatch.setattr(duckdb, "connect", connect_with_another_default)
    (tmp_path / "copies").mkdir()
    tables = [Table("sales", columns={"id": "int"})]
    for path, copy in ((tmp_path / "shop.duckdb", "of_file.duckdb"), (":memory:", "of_memory.duckdb")):
        with Database.open(path, tables=tables, copies=tmp_path / "copies") as database:
            database.copy_to(tmp_path / "copies" / copy).result()

    versions = []
    for file in tmp_path.rglob("*.duckdb"):
        with connect(file, read_only=True) as connection:
            versions += connection.sql(
                "SELECT tags['storage_version'] FROM duckdb_databases() WHERE path > ''"
            ).fetchall()
    assert versions == [("v2.0.0+",)] * 3
