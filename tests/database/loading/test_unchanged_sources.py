"""A source has changed only if it has other rows, and a reload drops no written rows unasked."""

import itertools
import logging
import os
import shutil

import duckdb
import pytest

from app_framework.database import Condition, Database, DatabaseLimits, Delete, Insert, ModelError, Source, Table
from app_framework.database.loading import loaded_content
from app_framework.files.reading.file_table import FileReader
from app_framework.files.settings import FileSettings

pytestmark = pytest.mark.slow
LINES = "id,city\n1,Köln\n2,Graz\n"
WRITTEN = [(1, "Linz"), (2, "Graz"), (9, "Wien")]


@pytest.fixture
def save(tmp_path):
    times = itertools.count(1)

    def save(lines=LINES, name="t.csv", encoding="utf-8"):
        (tmp_path / name).write_text(lines, encoding)
        os.utime(tmp_path / name, (0, next(times)))

    save()
    return save


@pytest.fixture
def start(tmp_path, save, caplog):
    def start(name="t.csv", reload="if-changed", columns=None, where="", discard=(), **settings):
        caplog.clear()
        files = {name.rpartition(".")[2]: tmp_path / name}
        source = Source.of(reload=reload, where=where, settings=FileSettings(**settings), **files)
        tables = [Table("t", source, "id", columns or {})]
        limits = DatabaseLimits(1, versions_kept=1)
        return Database.open(tmp_path / "t.duckdb", tables=tables, limits=limits, discard=discard)

    caplog.set_level(logging.WARNING)
    return start


def write(database):
    """Replace a loaded row, so that no version has all rows of the load any more."""
    for row in ({"id": 1, "city": "Linz"}, {"id": 9, "city": "Wien"}):
        database.commit([Insert("t", [row])])
    database.close()


def read(database):
    with database:
        return database.query("SELECT id, city FROM t ORDER BY id")


def remove_digests(folder):
    """Leave the records that a release without digests would have written."""
    with duckdb.connect(str(folder / "t.duckdb")) as connection:
        connection.execute("DELETE FROM _app_framework.receipts WHERE source IN ('#content', '#stamp')")


def test_a_file_with_the_rows_of_the_last_load_replaces_nothing(start, save, caplog):
    write(start())
    save("city;id\r\nGraz;2\r\nKöln;1\r\nRom;3\r\n", "moved.csv", "windows-1252")
    assert read(start("moved.csv", where="id < 3", encoding="windows-1252")) == WRITTEN
    save()
    assert read(start(columns={"id": "decimal(9,2)"})) == WRITTEN
    assert caplog.messages == []
    save(LINES.replace("Graz", "Gras"))
    with pytest.raises(ModelError, match="would drop 2 written rows"):
        start()
    assert read(start(discard=["t"])) == [(1, "Köln"), (2, "Gras")]
    assert caplog.messages == ["this start discards 2 written rows of table 't', as database.discard says"]


def test_an_untouched_file_is_not_read(start, monkeypatch):
    write(start())
    monkeypatch.delattr(FileReader, "table")
    assert read(start()) == WRITTEN


@pytest.mark.parametrize("reload", ["never", "if-changed"])
def test_a_start_records_the_missing_digest_of_an_unchanged_file(start, save, tmp_path, reload):
    write(start(reload=reload))
    remove_digests(tmp_path)
    start(reload=reload).close()
    save()
    assert read(start()) == WRITTEN


def test_without_a_digest_the_rows_of_the_last_load_decide_while_they_exist(start, save, tmp_path):
    with start() as database:
        database.commit([Insert("t", [{"id": 9, "city": "Wien"}])])
    remove_digests(tmp_path)
    save()
    database = start()
    assert database.query("SELECT count(*) FROM t") == [(3,)]
    write(database)
    remove_digests(tmp_path)
    save()
    with pytest.raises(ModelError, match="would drop 2 written rows"):
        start()


def test_the_advice_to_reload_comes_only_for_other_rows_and_names_its_price(start, save, caplog):
    write(start(reload="never"))
    save()
    start(reload="never").close()
    assert caplog.messages == []
    save(f"{LINES}3,Rom\n")
    for _ in range(2):
        assert read(start(reload="never")) == WRITTEN
        assert "Such a reload drops 2 written rows" in caplog.text
    with start(reload="never", discard=["t"]) as database:
        assert "discards 2 written rows" in caplog.text
        database.commit([Delete("t", Condition("id = 3"))])
    save(f"{LINES}3,Rom\n4,Ulm\n")
    start(reload="never").close()
    assert "brings back the rows that were deleted" in caplog.text
    with pytest.raises(ModelError, match="would drop the deletions in table 't'"):
        start()


@pytest.mark.parametrize(
    ("first", "second"), [("0.00::decimal(38,2)", "-0.01::decimal(38,2)"), ("NULL::text", "'NULL'"), ("[1]", "[1, 0]")]
)
def test_the_digest_of_large_tables_finds_a_single_other_value(start, tmp_path, monkeypatch, first, second):
    def save_parquet(value):
        duckdb.sql(f"SELECT 1 AS id, 'Köln' AS city, {value} AS v").write_parquet(str(tmp_path / "t.parquet"))

    monkeypatch.setattr(loaded_content, "PORTABLE_VALUES_MAX", 0)
    save_parquet(first)
    write(start("t.parquet"))
    shutil.copyfile(tmp_path / "t.parquet", tmp_path / "moved.parquet")
    assert read(start("moved.parquet")) == [(1, "Linz"), (9, "Wien")]
    save_parquet(second)
    with pytest.raises(ModelError, match="has other rows"):
        start("t.parquet")


def test_a_touched_file_is_unchanged_also_after_a_column_has_become_text(start, save):
    lines = "id,city,day\n1,Köln,31.12.2024\n2,Graz,30.12.2024\n"
    save(lines)
    write(start())
    start(columns={"day": "text"}).close()
    save(lines)
    assert read(start(columns={"day": "text"})) == WRITTEN
    save(lines.replace("30.", "29."))
    with pytest.raises(ModelError, match="has other rows"):
        start(columns={"day": "text"})
