"""What a database file keeps of loaded files from one start to the next."""

from __future__ import annotations

import logging
from pathlib import Path

import pytest

from app_framework.database import Database, DatabaseError, Insert, ModelError, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.loading import load_log
from app_framework.database.versions.savepoint import Savepoint
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner

MODEL = """
app: {name: shop}
database: {path: shop.duckdb, tables: {sales: {source: {csv: sales.csv, reload: never}}}}
schemas: {Shop: {base: sales, cubes: {shop: {dimensions: {Place: [city]}, measures: {lines: {count: "*"}}}}}}
"""


def opened(folder: Path, reload: str = "never", **table: object) -> Database:
    source = Source.of(csv=folder / "sales.csv", reload=reload)  # type: ignore[arg-type]
    return Database.open(folder / "shop.duckdb", tables=[Table("sales", source, **table)])  # type: ignore[arg-type]


@pytest.mark.slow
def test_a_start_that_is_refused_does_not_keep_what_it_has_loaded(tmp_path: Path) -> None:
    """The file was saved without its header's last name; the mended one is read at the next start."""
    (tmp_path / "application.yml").write_text(MODEL)
    runner = ContextRunner([DatabaseAutoConfiguration, OlapAutoConfiguration]).directory(tmp_path)
    (tmp_path / "sales.csv").write_text("id,town\n1,Graz\n")
    assert "city" in runner.fails().description
    (tmp_path / "sales.csv").write_text("id,city\n1,Graz\n")
    for _ in range(2):
        with runner.run() as context:
            assert context[Database].query("FROM sales") == [(1, "Graz")]
        (tmp_path / "sales.csv").write_text("id,city\n2,Wien\n")


@pytest.mark.slow
def test_rows_that_are_committed_before_the_start_is_complete_stay(tmp_path: Path) -> None:
    (tmp_path / "sales.csv").write_text("id\n1\n")
    tables = [Table("sales", Source.of(csv=tmp_path / "sales.csv"))]
    for expected in ([(1,), (2,)], [(1,), (2,)]):
        with Database.open(tmp_path / "shop.duckdb", tables=tables, provisional=True) as database:
            if database.query("FROM sales") == [(1,)]:
                database.commit([Insert("sales", [{"id": 2}])])
            assert database.query("FROM sales ORDER BY id") == expected


def test_a_commit_fails_if_the_next_start_would_replace_its_rows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "sales.csv").write_text("id\n1\n")
    tables = [Table("sales", Source.of(csv=tmp_path / "sales.csv"))]

    def refuse(*_: object) -> None:
        raise DatabaseError("shop.duckdb", "the disk is full")

    with Database.open(tmp_path / "shop.duckdb", tables=tables, provisional=True) as database:
        with monkeypatch.context() as full:
            full.setattr(Savepoint, "note_commit", refuse)
            with pytest.raises(DatabaseError, match="full"):
                database.commit([Insert("sales", [{"id": 2}])])
        database.commit([Insert("sales", [{"id": 3}])])
    with Database.open(tmp_path / "shop.duckdb", tables=tables, provisional=True) as database:
        assert database.query("FROM sales ORDER BY id") == [(1,), (3,)]


@pytest.mark.slow
def test_files_that_have_changed_and_are_not_loaded_again_are_named(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING)
    (tmp_path / "sales.csv").write_text("id\n1\n")
    opened(tmp_path).close()
    opened(tmp_path).close()
    assert caplog.messages == []
    (tmp_path / "sales.csv").write_text("id\n1\n2\n")
    with opened(tmp_path) as database:
        assert database.query("FROM sales") == [(1,)]
    (message,) = caplog.messages
    assert "--database.discard=sales" in message


@pytest.mark.slow
def test_a_long_load_says_that_it_goes_on(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(load_log, "PROGRESS_S", 0.001)
    caplog.set_level(logging.INFO)
    (tmp_path / "sales.csv").write_text("id\n" + "1\n" * 20_000)
    opened(tmp_path).close()
    assert caplog.messages[0].startswith("table sales: loading ")


@pytest.mark.slow
def test_a_reload_keeps_the_types_that_a_branch_depends_on(tmp_path: Path) -> None:
    (tmp_path / "sales.csv").write_text("id,price\n1,2.5\n")
    with opened(tmp_path) as database:
        database.create_branch("plan").result()
    (tmp_path / "sales.csv").write_text("id,price,note\n1,2,x\n")
    with opened(tmp_path, "if-changed") as database:
        assert [column.type.name for column in database.tables["sales"].columns.values()] == [
            "int64",
            "double",
            "string",
        ]
    (tmp_path / "sales.csv").write_text("id,price\nA1,2\n")
    with pytest.raises(ModelError, match=r"(?s)'A1' is not an int64.*`columns`"):
        opened(tmp_path, "if-changed")
    with opened(tmp_path, "if-changed", columns={"id": "text"}) as database:
        assert database.query("FROM sales") == [("A1", 2.0)]


@pytest.mark.slow
def test_tables_that_an_earlier_version_loaded_stay_and_are_named_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The engine's guess had read postcodes as numbers."""
    (tmp_path / "sales.csv").write_text("code\n04007\n")
    with opened(tmp_path, columns={"code": "bigint"}) as database:
        database.commit([])
    first_reader(tmp_path / "shop.duckdb")
    caplog.set_level(logging.WARNING)
    for _ in range(2):
        with opened(tmp_path) as database:
            assert database.query("FROM sales") == [(4007,)]
    (message,) = caplog.messages
    assert "earlier version" in message
    with opened(tmp_path, "on-start") as database:
        assert database.query("FROM sales") == [("04007",)]


def first_reader(path: Path) -> None:
    """Write the record of the load as the first version wrote it: without a number."""
    import duckdb

    with duckdb.connect(str(path)) as connection:
        connection.execute("UPDATE _app_framework.sources SET fingerprint = substr(fingerprint, 3)")
