"""A start serves the present source, and deletes no written row unasked."""

import os
from contextlib import closing

import duckdb
import pytest

from app_framework.database import Database, DatabaseLimits, Insert, ModelError, Source, Table
from app_framework.database.loading import load_stamps

slow = pytest.mark.slow


@pytest.fixture
def file(tmp_path):
    (tmp_path / "t.csv").write_text("id,n\n1,10\n")
    return tmp_path / "t.csv"


@pytest.fixture
def start(tmp_path, file):
    """Start with the default of `reload`, write some rows, and return all rows."""

    def start(*written, csv=file, columns=None, path=tmp_path / "t.duckdb", discard=(), confirms=True, **source):
        tables = [Table("t", Source.of(csv=csv, **source), "id", columns or {})]
        limits = DatabaseLimits(1)
        with Database.open(path, tables=tables, limits=limits, discard=discard, provisional=not confirms) as database:
            for key in written:
                database.commit([Insert("t", [{"id": key, "n": 0}])])
            start.types = {name: column.type.sql for name, column in database.tables["t"].columns.items()}
            start.behind = database.behind
            return database.query("FROM t ORDER BY id")

    return start


def remove_stamps(folder):
    """Leave the records of a release that kept the rows of a changed source by default."""
    with closing(duckdb.connect(str(folder / "t.duckdb"))) as connection:
        connection.execute("DELETE FROM _app_framework.receipts WHERE source = ?", [load_stamps._STAMP])


@pytest.mark.promise
def test_a_corrected_file_is_loaded_even_with_the_size_and_time_of_the_old_one(start, file):
    start()
    before = file.stat()
    while file.stat().st_ctime_ns == before.st_ctime_ns:  # the clock of a file system is coarse
        file.write_text("id,n\n1,25\n")
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert start() == [(1, 25)]


@pytest.mark.promise
@pytest.mark.parametrize("reload", [None, pytest.param("on-start", marks=slow)])
def test_a_changed_source_replaces_written_rows_only_on_request(start, file, reload):
    start(7, reload=reload)
    file.write_text("id,n\n1,10\n2,20\n")
    with pytest.raises(ModelError, match=r"drop 1 written row of table 't'.*`reload: never`.*--database.discard=t$"):
        start(reload=reload)
    assert start(reload="never") == [(1, 10), (7, 0)]
    assert start(reload=reload, discard=["t"]) == [(1, 10), (2, 20)]


@slow
def test_written_rows_stay_while_the_source_has_its_rows_or_has_got_them(start, file):
    start(7, reload="on-start")
    assert start(reload="on-start") == [(1, 10), (7, 0)]
    file.write_text("id,n\n7,0\n1,10\n")
    assert start() == [(1, 10), (7, 0)]
    file.write_text("id,n\n1,10\n")
    assert start() == [(1, 10)]


@slow
@pytest.mark.parametrize("reload", [None, "never"])
def test_a_leftover_discard_deletes_nothing_again(start, file, reload):
    start(7, reload=reload)
    assert start(discard=["t"], confirms=False, reload=reload) == [(1, 10)]  # a failed start does not use it up
    assert start(8, discard=["T"], reload=reload) == [(1, 10), (8, 0)]
    assert start(discard=["t"], reload=reload) == [(1, 10), (8, 0)]
    file.write_text("id,n\n2,20\n")
    with pytest.raises(ModelError, match="counts again after a start without it"):
        start(discard=["t"])
    with pytest.raises(ModelError, match="1 written row"):
        start()
    assert start(discard=["t"], reload=reload) == [(2, 20)]


@slow
def test_a_leftover_discard_stays_used_up_after_a_harmless_reload(start, file):
    start(discard=["t"])
    file.write_text("id,n\n2,20\n")
    start(8, discard=["t"])
    assert start(discard=["t"]) == [(2, 20), (8, 0)]


@slow
def test_a_table_without_written_values_equals_a_first_load(start, file):
    edits = [
        ("id,n\n1,7\n", {"n": "text"}),
        (None, {}),
        ("id,n\n1,2.5\n", {}),
        ("id,n\n1,2\n", {}),
        ("n,id,m\nx,1,007\n", {"m": "int"}),
        (None, {}),
    ]
    for lines, columns in edits:
        if lines:
            file.write_text(lines)
        stored = start(columns=columns), [*start.types.items()]
        assert stored == (start(columns=columns, path=":memory:"), [*start.types.items()])


@slow
def test_a_source_that_is_away_leaves_the_rows_behind(start, file, caplog):
    start(7)
    file.rename(file.with_name("away"))
    assert (start(), [*start.behind]) == ([(1, 10), (7, 0)], ["t"])
    assert "marked as behind: there is no file" in caplog.text
    for other in ({"csv": file.with_name("typo.csv")}, {"where": "n > 10"}, {"discard": ["t"]}):
        with pytest.raises(ModelError, match="there is no file"):
            start(**other)
    file.with_name("away").rename(file)
    assert (start(), start.behind) == ([(1, 10), (7, 0)], {})


@slow
def test_rows_that_an_earlier_release_kept_may_be_the_only_copy(start, file, tmp_path):
    start()
    remove_stamps(tmp_path)
    file.write_text("id,n\n2,20\n")
    for _ in range(2):
        with pytest.raises(ModelError, match="1 stored row of table 't', of which this database may have the only"):
            start()
        assert start(reload="never") == [(1, 10)]
    assert start(reload="if-changed") == [(2, 20)]  # that release would have replaced them, too
    remove_stamps(tmp_path)
    assert start(csv=file.rename(tmp_path / "moved.csv")) == [(2, 20)]
    (tmp_path / "moved.csv").write_text("id,n\n3,30\n")
    assert start(csv=tmp_path / "moved.csv") == [(3, 30)]
