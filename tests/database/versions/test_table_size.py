"""A restart, a first commit and a row in a branch do not cost as much as the table."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from statistics import median

import duckdb
import pytest

from app_framework._internal.files.disk import size_of
from app_framework.database import Database, DatabaseLimits, Delete, Insert, ModelError, Source, Table
from app_framework.database.engine.duckdb import Engine
from app_framework.database.model.changes import Condition
from app_framework.olap import Cube, CubeDefinition, CubeQuery

pytestmark = pytest.mark.slow

NOTES = Table("notes", columns={"shop": "bigint"})


def write_sales(folder: Path, rows: int, key: str = "range") -> Table:
    file = str(folder / "sales.parquet")
    with duckdb.connect() as connection:
        connection.sql(f"SELECT {key} AS id, range AS shop FROM range({rows})").write_parquet(file)
    return Table("sales", Source.of(parquet=file, reload="if-changed"), key="id")


@pytest.fixture
def statements(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    seen: list[str] = []
    monkeypatch.setattr(Engine, "_notice", lambda _, sql: seen.append(sql))
    return seen


def test_keys_are_checked_again_only_if_they_or_the_rows_are_new(tmp_path: Path, statements: list[str]) -> None:
    file, sales, reference = tmp_path / "a.duckdb", write_sales(tmp_path, 5), ["notes.shop -> sales.shop"]
    for is_checked in (True, False):
        statements.clear()
        Database.open(file, tables=[sales, NOTES], references=reference).close()
        assert any("HAVING count(*) > 1" in sql for sql in statements) == is_checked
    with Database.open(file, tables=[sales, NOTES]) as database:
        database.commit([Insert("sales", [{"id": 9, "shop": 1}])])
    for _ in range(2):  # a refusal proves nothing
        with pytest.raises(ModelError, match="needs at most one row"):
            Database.open(file, tables=[sales, NOTES], references=reference)
    with pytest.raises(ModelError, match=r"\(shop\) is not a key"):
        Database.open(file, tables=[replace(sales, key=("shop",))])
    with pytest.raises(ModelError, match=r"\(id\) is not a key"):
        Database.open(file, tables=[write_sales(tmp_path, 6, "range // 2")], discard=["sales"])


@pytest.mark.parametrize("branch", ["master", "frozen", "following"])
@pytest.mark.parametrize("rows", [3_000, 300_000])
def test_the_first_row_takes_little_log_and_memory(tmp_path: Path, branch: str, rows: int) -> None:
    file, sales = tmp_path / "a.duckdb", write_sales(tmp_path, rows)
    Database.open(file, tables=[sales]).close()
    with Database.open(file, tables=[sales]) as database:
        database.create_branch("frozen").result()
        database.create_branch("following", follow=True).result()
        database.commit([Insert("sales", [{"id": 5, "shop": -1}])], branch=branch)
        assert 0 < size_of(tmp_path / "a.duckdb.wal") < 10_000
        [(unwritten,)] = database.query("SELECT sum(memory_usage_bytes) FROM duckdb_memory() WHERE tag <> 'BASE_TABLE'")
        assert int(str(unwritten)) < 3_000_000


@pytest.mark.parametrize("first_id", [0, 1_000], ids=["replaced", "new"])
def test_a_commit_of_one_row_takes_at_most_nine_statements(
    tmp_path: Path, statements: list[str], first_id: int
) -> None:
    """Each costs about the same, so their number decides the time of a small commit."""
    with Database.open(tmp_path / "a.duckdb", tables=[write_sales(tmp_path, 100)]) as database:
        counts = []
        for id_ in range(first_id, first_id + 40):
            statements.clear()
            database.commit([Insert("sales", [{"id": id_, "shop": -1}])])
            counts.append(len(statements))
    assert 4 <= median(counts) <= 9


def test_the_rows_of_a_frozen_branch_are_left_alone_until_it_is_deleted(tmp_path: Path, statements: list[str]) -> None:
    tables, removed = [write_sales(tmp_path, 10), NOTES], 'SELECT count(*) FROM _app_framework."#sales"'
    with Database.open(tmp_path / "a.duckdb", tables=tables, limits=DatabaseLimits(versions_kept=2)) as database:
        database.create_branch("closed").result()
        database.commit([Delete("sales", Condition("id < 5"))])
        for _ in range(3):
            statements.clear()
            database.commit([Insert("notes", [{"shop": 1}])])
        assert statements
        assert not [sql for sql in statements if "sales" in sql]
        assert database.query(removed) == [(5,)]
        database.delete_branch("closed").result()
        assert database.query(removed) == [(0,)]


def test_a_following_branch_compares_no_keys_after_a_reload(tmp_path: Path, statements: list[str]) -> None:
    with Database.open(tmp_path / "a.duckdb", tables=[write_sales(tmp_path, 5)]) as database:
        database.create_branch("plan", follow=True).result()
        database.commit([Insert("sales", [{"id": 1, "shop": 100}])], branch="plan")
    with Database.open(tmp_path / "a.duckdb", tables=[write_sales(tmp_path, 6, "5 - range")]) as database:
        cube = Cube.of(
            CubeDefinition.of("c", base="sales", dimensions={"I": ["id"]}, measures={"total": {"sum": "shop"}}),
            database,
        )
        for _ in range(2):
            statements.clear()
            assert cube.query_sync(CubeQuery(["total"], branch="plan")).rows == [(111,)]
        assert statements
        assert not [sql for sql in statements if "JOIN" in sql]
