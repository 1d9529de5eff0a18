"""Keys are unique and references find one row: at the start, and however the changes of a commit are merged."""

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.commits.integrity import ReferenceCheck, check_rows, renew_proofs
from app_framework.database.commits.request import CommitRequest, check_few_rows
from app_framework.database.model.schema import Reference
from app_framework.olap import delete_where

pytestmark = pytest.mark.promise
COLUMNS = {"id": "bigint", "tag": "text", "size": "int"}
TABLES = [Table("items", columns=COLUMNS, key=["id"]), Table("events", columns=COLUMNS)]


@pytest.fixture
def database():
    with Database.open(tables=TABLES, inline=True) as database:
        yield database


def run_job(database, job):
    return database.submit_job(job, 60).result()


def test_a_reference_needs_known_columns_of_one_type_and_forms_no_cycle(database):
    valid = "events.id -> items.id"
    for text, codes in [
        ("events.tag -> items.tag as tagged", []),
        ("events.id", ["INVALID_REFERENCE"]),
        ("events.id -> item.id", ["UNKNOWN_TABLE"]),
        ("events.id -> items.number as other", ["UNKNOWN_COLUMN"]),
        ("events.tag -> items.id as other", ["TYPE_MISMATCH"]),
        ("events.size -> items.id", ["DUPLICATE_REFERENCE"]),
        ("items.id -> events.id", ["REFERENCE_CYCLE"]),
    ]:
        check = ReferenceCheck(database.tables, database.tables)
        check.read([valid, text])
        assert [problem.code for problem in check.problems] == codes


def test_rows_that_share_a_key_are_shown_by_what_sets_them_apart(database):
    def check(key):
        declared = [Table("events", columns=COLUMNS, key=key)]
        return run_job(database, lambda cursor: check_rows(cursor, database.tables, declared, []))

    database.commit([Insert("events", [{"id": 1, "tag": tag, "size": 5} for tag in ("a", None)])])
    (shared,) = check(["id"])
    assert shared.message.endswith("(1): tag=a | tag=N/A")
    assert [problem.code for problem in check(["tag"])] == ["NULL_KEY"]


def test_rows_are_checked_again_when_more_has_to_be_unique(tmp_path):
    def list_proved(references, unchanged=("items", "events")):
        return run_job(database, lambda cursor: renew_proofs(cursor, database.tables, references, set(unchanged)))

    by_tag = [Reference.parse("events.tag -> items.tag")]
    with Database.open(tmp_path / "data.duckdb", tables=TABLES, inline=True) as database:
        assert list_proved([], ["items"]) == {"items"}
        assert list_proved(by_tag) == {"events"}
        assert list_proved(by_tag) == {"items", "events"}


def test_a_delete_by_key_and_another_column_needs_both(database):
    database.commit([Insert("items", [{"id": 1, "tag": "a"}, {"id": 2, "tag": "b"}])])
    counts = [
        database.commit([delete_where(database.tables["items"], {"id": [1, 2], "tag": tag})]).rows for tag in "xb"
    ]
    assert (counts, database.query("SELECT id FROM items")) == ([(0,), (1,)], [(1,)])


@pytest.mark.parametrize(("table", "deleted"), [("items", 1), ("events", 2)])
def test_merged_changes_count_as_if_one_followed_the_other(database, table, deleted):
    """With a key, the second insert has replaced the first before the delete."""
    inserts = [Insert(table, [{"id": id_, "tag": "a"}]) for id_ in (1, 1, 2, 3, 4, 5, 6, 7)]
    changes = [*inserts, delete_where(database.tables[table], {"id": 1}), Insert(table, [{"id": 1, "tag": "b"}])]
    database.create_branch("draft").result()
    assert database.commit(changes, branch="draft").rows == (*[1] * 8, deleted, 1)
    database.fast_forward("draft").result()
    assert database.query(f"SELECT id, tag FROM {table} WHERE id < 3 ORDER BY id") == [(1, "b"), (2, "a")]


def test_only_quick_commits_to_master_share_a_transaction(database):
    def can_share(change, branch="master"):
        changes = check_few_rows(database.tables, [change])
        return database.writer.can_share(CommitRequest(changes, "refuse", branch, None, new_version=False))

    insert = Insert("items", [{"id": 1}])
    database.commit([Insert("events", [{"id": 1}])])
    assert not can_share(insert), "the first commit to a table prepares its history"
    database.commit([insert])
    assert can_share(insert)
    assert can_share(delete_where(database.tables["items"], {"id": 1}))
    assert not can_share(insert, "draft")
    assert not can_share(delete_where(database.tables["items"], {"tag": "a"}))


def test_of_a_replay_only_the_checked_last_version_is_retained_and_announced(database, monkeypatch):
    def replay(work):
        return run_job(database, lambda cursor: writer.replay(cursor, ["items"], work))

    def insert_around_a_branch(replay):
        replay.apply("master", Insert("items", [{"id": 1}]))
        replay.create_branch("draft", "b", follows=False)
        replay.apply("master", Insert("items", [{"id": 2}]))
        return replay.versions

    writer = database.writer
    announced = []
    monkeypatch.setattr(writer.feed, "tell", lambda news: announced.append([item.branch for item in news]))
    _, last = replay(insert_around_a_branch)
    assert list(database.versions) == [last]
    replay(lambda replay: replay.drop_branch("draft"))
    replay(lambda replay: None)
    assert announced == [["draft", "master"], ["draft"], ["master"]], "without news, nothing would be committed"


def test_of_many_merged_inserts_the_last_one_of_a_key_stays(database):
    database.create_branch("draft").result()
    inserts = [Insert("items", [{"id": size % 2, "size": size}]) for size in range(9)]
    assert database.commit(inserts, branch="draft").rows == (1,) * 9
    assert database.commit(inserts).rows == (1,) * 9
    assert database.query("SELECT id, size FROM items ORDER BY id") == [(0, 8), (1, 7)]


def test_a_replay_reads_a_table_that_no_commit_has_changed_through_a_branch(database):
    def count(replay):
        replay.create_branch("draft", "b", follows=False)
        return replay.cursor.rows(f"SELECT count(*) FROM {replay.select_rows('draft', database.tables['items'])}")

    assert run_job(database, lambda cursor: database.writer.replay(cursor, [], count, is_trial=True)) == [(0,)]
