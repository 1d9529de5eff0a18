"""The tables that the framework keeps in a database file have a format: older ones are migrated, newer ones refused."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

import duckdb
import pytest

from app_framework.database import Database, Delete, Insert, Receipt, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.database.errors import ModelError, NewerFormatError
from app_framework.database.model.changes import Condition
from app_framework.database.versions.upgrades import FORMAT, undo_last_migration
from app_framework.testing import ContextRunner

RELEASED = Path(__file__).parents[2] / "compatibility" / "0.1.0" / "one.tar.xz"
TABLES = [Table("sales", columns={"id": "bigint"})]


def changed_by_hand(file: Path, *statements: str) -> None:
    with duckdb.connect(str(file)) as connection:
        for statement in statements:
            connection.execute(statement)


def format_of(file: Path) -> int:
    with duckdb.connect(str(file), read_only=True) as connection:
        return int(connection.execute("SELECT version FROM _app_framework.format").fetchall()[0][0])


def test_a_file_without_a_number_is_migrated(tmp_path: Path) -> None:
    """Its rows, versions and branches stay, and it takes commits; it is migrated once."""
    with tarfile.open(RELEASED) as archive:
        archive.extract("one/one.duckdb", tmp_path)
    file = tmp_path / "one" / "one.duckdb"
    with duckdb.connect(str(file), read_only=True) as connection:
        rows = connection.execute("SELECT count(*) FROM sales").fetchall()
        newest = connection.execute("SELECT max(version) FROM _app_framework.versions").fetchall()[0][0]
    for _ in range(2):
        with Database.open(file, tables=[Table("sales")]) as database:
            assert (database.query("SELECT count(*) FROM sales"), database.version) == (rows, newest)
            assert database.branches.keys() == {"dearer", "plain"}
    with Database.open(file, tables=[Table("sales")]) as database:
        assert database.commit([Insert("sales", [{"id": -1}])]).version > newest
    assert format_of(file) == FORMAT


@pytest.mark.slow
def test_a_failed_upgrade_leaves_the_file_to_the_previous_release(tmp_path: Path) -> None:
    file, wider = tmp_path / "app.duckdb", [Table("sales", columns={"id": "hugeint"})]
    with Database.open(file, tables=TABLES) as database:
        database.submit_job(undo_last_migration).result()
    with pytest.raises(ModelError):
        Database.open(file, tables=[Table("unknown")])
    assert format_of(file) == FORMAT - 1
    Database.open(file, tables=wider, provisional=True).close()
    assert format_of(file) == FORMAT - 1
    with Database.open(file, tables=[Table("sales")], provisional=True) as database:
        assert database.tables["sales"].columns["id"].type.name == "int64"
        database.commit([Insert("sales", [{"id": 1}])])
    assert format_of(file) == FORMAT


@pytest.mark.slow
def test_a_newer_file_is_refused_and_not_changed(tmp_path: Path) -> None:
    file = tmp_path / "app.duckdb"
    Database.open(file, tables=TABLES).close()
    assert format_of(file) == FORMAT
    changed_by_hand(file, "UPDATE _app_framework.format SET version = 99")
    before = file.read_bytes()
    with pytest.raises(NewerFormatError, match=f"in format 99; this one reads up to {FORMAT}"):
        Database.open(file, tables=TABLES)
    runner = ContextRunner([DatabaseAutoConfiguration]).properties({"database.path": str(file)})
    assert "Start it with the version of app-framework that wrote it" in runner.fails().action
    assert file.read_bytes() == before


@pytest.mark.slow
def test_a_further_column_does_not_hinder_commits(tmp_path: Path) -> None:
    """Later versions may add some without a new format."""
    file = tmp_path / "app.duckdb"
    with Database.open(file, tables=TABLES) as database:
        database.commit([Insert("sales", [{"id": 1}, {"id": 2}])])
    names = ("versions", "branches", "numbers", "sources", "receipts", '"#sales"')
    changed_by_hand(file, *(f"ALTER TABLE _app_framework.{name} ADD COLUMN further BIGINT" for name in names))
    with Database.open(file, tables=TABLES) as database:
        database.commit([Insert("sales", [{"id": 3}])], receipt=Receipt("feed", "file", "digest"))
        database.commit([Delete("sales", Condition("id = 1"))])
        database.create_branch("plan").result()
        database.commit([Insert("sales", [{"id": 4}])], branch="plan")
        assert database.query("SELECT id FROM sales ORDER BY id") == [(2,), (3,)]


@pytest.mark.slow
def test_earlier_records_of_a_load_are_converted_unless_the_start_is_refused(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    file = tmp_path / "app.duckdb"
    (tmp_path / "sales.csv").write_text("id\n1\n2\n")
    (tmp_path / "broken.parquet").write_bytes(b"PAR1 no footer PAR1")
    sales = Table("sales", Source.of(csv=tmp_path / "sales.csv"))
    Database.open(file, tables=[sales]).close()
    with duckdb.connect(str(file)) as connection:
        connection.execute("UPDATE _app_framework.sources SET fingerprint = fingerprint[3:]")
        ((files,),) = connection.execute("SELECT fingerprint FROM _app_framework.sources").fetchall()
        receipt = "INSERT INTO _app_framework.receipts VALUES ('#row warnings', 'sales', ?, 0, 0, ['sales'], 0)"
        connection.execute(receipt, [json.dumps({files: ["row 9 is left out"]})])
    with pytest.raises(ModelError, match="'broken' cannot be loaded"):
        Database.open(file, tables=[Table("broken", Source.of(parquet=tmp_path / "broken.parquet")), sales])
    with duckdb.connect(str(file), read_only=True) as connection:
        assert connection.execute("SELECT fingerprint FROM _app_framework.sources").fetchall() == [(files,)]
    caplog.clear()
    Database.open(file, tables=[sales]).close()
    assert "table sales was loaded by an earlier version" in caplog.text
    assert "table sales: row 9 is left out" in caplog.text
