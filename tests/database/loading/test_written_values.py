"""A start discards written values only by name, and a file is precious only while it has some."""

import json
import logging
from datetime import date

import pytest

from app_framework.database import Condition, Database, Delete, Insert, ModelError, Source, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.testing import ContextRunner

pytestmark = pytest.mark.slow
COLUMNS = {"id": "int", "amount": "int"}
WRITTEN, COPIED = Table("t", key="id", columns=COLUMNS), Table("t", key="id", columns=COLUMNS, is_copy=True)
ROW = Insert("t", [{"id": 1, "amount": 1000}])


@pytest.fixture
def start(tmp_path):
    return lambda *tables, **more: Database.open(tmp_path / "t.duckdb", tables=tables, **more)


@pytest.fixture
def file(tmp_path):
    def file(header="id,amount", reload="if-changed", name="t"):
        (tmp_path / "t.csv").write_text(f"{header}\n1,10\n2,20\n")
        return Table(name, Source.of(csv=tmp_path / "t.csv", reload=reload), key=header.partition(",")[0])

    return file


def read(database, branch="master"):
    def job(cursor):
        rows = lambda view: cursor.rows(f"FROM {view.sources.get('t', 't')} ORDER BY ALL")  # noqa: E731
        return database.read(cursor, rows, branch=branch)

    return database.submit_job(job).result()


def test_a_renamed_header_names_only_the_branches_that_would_lose_values(start, file, caplog):
    with start(file()) as database:
        for name in ("offer", "idle"):
            database.create_branch(name, follow=True).result()
        database.commit([ROW], branch="offer")
    with pytest.raises(ModelError, match=r"'amount' in the branches 'offer'\..* --database.discard=t.amount$"):
        start(file("id,net"), discard=["t"])
    with start(file()) as database:
        assert read(database, "offer") == [(1, 1000), (2, 20)]
    with start(file("id,net"), discard=["t.amount", "t.other"]) as database:
        assert read(database, "offer") == [(1, None), (2, 20)]
    assert "discards values of column 'amount'" in caplog.text
    assert "names 't.other', where this start discards no" in caplog.text


def test_a_renamed_key_would_bring_back_the_rows_that_a_branch_has_deleted(start, file):
    with start(file()) as database:
        database.create_branch("offer", follow=True).result()
        database.commit([Delete("t", Condition("id = 1"))], branch="offer")
    with start(file("id,net")) as database:
        assert read(database, "offer") == [(2, 20)]
    with pytest.raises(ModelError, match=r"discard=t\.id$"):
        start(file("number,net2"))


@pytest.mark.parametrize(
    ("columns", "after"), [({"id": "int", "amount": "tinyint"}, (1, None)), ({"id": "int"}, (1,))], ids=["type", "drop"]
)
def test_values_that_are_given_up_return_if_the_start_fails(start, columns, after):
    with start(WRITTEN) as database:
        database.commit([ROW])
        database.create_branch("offer").result()
    for is_confirmed in (False, True):
        with start(Table("t", key="id", columns=columns), discard=["t.amount"], provisional=True) as database:
            assert read(database) == read(database, "offer") == [after]
            if is_confirmed:
                database.confirm().result()
        with start(WRITTEN) as database:
            assert read(database) == read(database, "offer") == [(1, None if is_confirmed else 1000)]


def test_a_table_that_has_lost_its_source_is_protected_from_its_first_write_on(start):
    with start(COPIED) as database:  # a first copy that ends before it has a position
        database.submit_copy([Insert("t", [{"id": 9}])]).result()
    for table in (COPIED, WRITTEN, COPIED):
        start(table).close()
    with start(WRITTEN) as database:
        database.commit([ROW])
    with pytest.raises(ModelError, match=r"gets a source.*written rows.*discard=t$"):
        start(COPIED)


def test_the_rows_of_a_renamed_table_are_named_until_they_are_given_up(start, caplog):
    with start(WRITTEN) as database:
        database.commit([ROW])
        database.create_branch("offer").result()
        database.commit([Delete("t", Condition("true"))], branch="offer")
    renamed = Table("sales", columns=COLUMNS)
    start(renamed).close()
    assert "table t is no longer declared" in caplog.text
    assert "--database.discard=t,t@offer" in caplog.text
    with pytest.raises(ModelError, match="in branch 'offer'"):
        start(renamed, discard=["t"])
    start(renamed, discard=["t", "t@offer"]).close()
    with start(WRITTEN) as database:
        database.commit([ROW], branch="offer")
        assert (read(database), read(database, "offer")) == ([], [(1, 1000)])


def test_files_replace_written_rows_only_on_purpose(start, file, caplog):
    with start(WRITTEN) as database:
        database.commit([ROW])
    with start(file(reload="never")) as database:
        assert read(database) == [(1, 1000)]
    assert "keeps the rows that it had before it got a source" in caplog.text
    with start(file(reload="never"), discard=["t"]) as database:
        assert read(database) == [(1, 10), (2, 20)]
        database.commit([ROW])
    with start(file(reload="never"), discard=["t"]) as database:
        assert read(database) == [(1, 1000), (2, 20)]


def try_a_scenario(database):
    database.create_branch("idea").result()
    database.commit([ROW], branch="idea")
    database.delete_branch("idea").result()


def send_bad_rows(database):
    with pytest.raises(Exception, match="amount"):
        database.commit([Insert("t", [{"id": 1, "amount": "much"}])])


def write_and_delete(database):
    database.commit([Insert("notes", [{"n": 1}])])
    database.commit([Delete("notes", Condition("true"))])


@pytest.mark.parametrize(
    ("use", "is_precious"),
    [
        (try_a_scenario, False),
        (send_bad_rows, False),
        (write_and_delete, False),
        (lambda database: database.create_branch("idea").result(), True),
        (lambda database: database.commit([Delete("t", Condition("true"))]), True),
        (lambda database: (database.commit([ROW]), try_a_scenario(database)), True),
    ],
)
def test_a_lost_file_is_rebuilt_unless_it_had_something_of_its_own(tmp_path, file, caplog, use, is_precious):
    file()
    (tmp_path / "log.csv").write_text(f"day\n2001-01-01\n{date.today()}\n")  # noqa: DTZ011
    tables = {
        "t": {"source": {"csv": "t.csv"}, "key": "id"},
        "notes": {"columns": {"n": "int"}},
        "log": {"source": {"csv": "log.csv"}, "keep": {"day": "last 7 days"}},
    }
    (tmp_path / "application.yml").write_text(json.dumps({"database": {"path": "t.duckdb", "tables": tables}}))
    runner = ContextRunner([DatabaseAutoConfiguration]).directory(tmp_path)
    with runner.run() as context:
        use(context[Database])
    (tmp_path / "t.duckdb").unlink()
    if is_precious:
        assert "set database.disposable: true" in runner.fails().action
    with caplog.at_level(logging.WARNING), runner.properties({"database.disposable": is_precious}).run() as context:
        assert read(context[Database]) == [(1, 10), (2, 20)]
    assert ("as database.disposable says" if is_precious else "is rebuilt from its sources") in caplog.text
