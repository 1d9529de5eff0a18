"""A fast-forward of a following branch applies its rows, unless master has changed the same ones since."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.database import BranchConflictError, Condition, Database, Delete, Insert, Source, Table
from app_framework.database.commits.commit_log import Sender
from app_framework.database.versions.receipt import LOG_POSITION, Receipt, Receipts
from app_framework.database.versions.reviews import Review
from tests.database.versions.stock import LOG, STOCK, rows


@pytest.fixture
def database() -> Iterator[Database]:
    with Database.open(tables=[STOCK, LOG], inline=True) as database:
        database.commit([Insert("stock", [{"item": "tea", "n": 1}]), Insert("log", [{"n": 1}, {"n": 2}])])
        database.create_branch("plan", follow=True).result()
        yield database


def put(database: Database, branch: str, item: str, n: int | None) -> int:
    """Write an item, or delete it without a number."""
    change = Delete("stock", Condition("item = ?", [item])) if n is None else Insert("stock", [{"item": item, "n": n}])
    return database.commit([change], branch=branch).rows[0]


def test_one_commit_applies_the_branch_which_then_follows_without_changes(database: Database) -> None:
    changes = [Insert("stock", [{"item": "tea", "n": 5}]), Delete("log", Condition("n = 1")), Insert("log", [{"n": 7}])]
    reviewed = database.commit(changes, branch="plan").version
    put(database, "master", "cup", 2)
    before = database.version
    assert database.fast_forward("plan", reviewed).result().follows
    assert database.versions[-2] == before
    assert (rows(database), rows(database, table="log")) == ([("cup", 2), ("tea", 5)], [(2,), (7,)])
    put(database, "master", "tea", 6)
    assert (rows(database, "plan"), rows(database, "plan", "log")) == ([("cup", 2), ("tea", 6)], [(2,), (7,)])
    assert database.fast_forward("plan").result().base == database.version == database.versions[-1]


@pytest.mark.slow
@pytest.mark.parametrize("count", [3, 200])
@pytest.mark.parametrize("column", ["n", "rowid"])
@pytest.mark.parametrize("follow", [False, True])
def test_earlier_versions_keep_the_rows_that_an_approval_replaces(count: int, column: str, *, follow: bool) -> None:
    def write(items: range, value: int, branch: str = "master") -> int:
        changed = [{"item": f"{item:03}", column: value} for item in items]
        return database.commit([Insert("stock", changed)], branch=branch).version

    table = Table("stock", columns={"item": "text", column: "int"}, key="item")
    with Database.open(tables=[table], inline=True) as database:
        first = write(range(1, 300), 0)
        write(range(2), 1)
        before = rows(database)
        database.create_branch("plan", follow=follow).result()
        write(range(count), 2, "plan")
        if follow:
            write(range(1), 1)  # the same values in another row are no conflict
        last = database.version
        database.fast_forward("plan").result()
        assert rows(database) == [(f"{item:03}", 2 if item < count else 0) for item in range(300)]
        assert rows(database, version=last) == before
        assert rows(database, version=first) == [(f"{item:03}", 0) for item in range(1, 300)]


def test_a_version_from_before_a_change_of_the_branch_is_refused(database: Database) -> None:
    reviewed = database.branches["plan"].version
    put(database, "plan", "tea", 5)
    with pytest.raises(BranchConflictError, match=f"not at {reviewed}"):
        database.fast_forward("plan", reviewed).result()


def test_conflicts_are_named_and_change_nothing(database: Database) -> None:
    items = [{"item": f"new {at:02}", "n": 1} for at in range(11)]
    database.commit([Insert("stock", items), Delete("log", Condition("n = 1"))], branch="plan")
    version = database.commit([Insert("stock", items), Delete("log", Condition("true"))]).version
    named = r"table 'log' with \(n\) = \(1\); .* table 'stock' with \(item\) = \(new 00\), .*\(new 09\) and 1 more"
    with pytest.raises(BranchConflictError, match=named):
        database.fast_forward("plan").result()
    assert database.version == version


def test_a_lost_row_is_settled_by_adding_and_deleting_it(database: Database) -> None:
    for branch in ("plan", "master"):
        database.commit([Delete("log", Condition("n = 1"))], branch=branch)
    database.commit([Insert("log", [{"n": 1}])], branch="plan")
    database.commit([Delete("log", Condition("true"))], branch="plan")
    database.fast_forward("plan").result()
    assert rows(database, table="log") == []


@pytest.mark.slow
def test_the_refusal_names_the_steps_that_settle_a_row_which_master_has_replaced_by_an_equal_one(database):
    delete = Delete("log", Condition("n = 1"))
    insert = Insert("log", [{"n": 1}])
    database.commit([delete], branch="plan")
    database.commit([delete, insert])
    with pytest.raises(BranchConflictError, match="without a key, write it to the branch and delete it there") as error:
        database.fast_forward("plan").result()
    assert "as master has it" not in str(error.value)
    database.commit([insert], branch="plan")
    database.commit([delete], branch="plan")
    database.fast_forward("plan").result()
    assert rows(database, table="log") == [(2,)]


SAVED = {"stock": {"item": "tea", "n": 5}, "log": {"n": 1}}


def lose_row(database: Database, table: str) -> tuple[Delete, Insert]:
    """Let the branch save a row that master then deletes. Return the two changes of a save."""
    save = Delete(table, Condition("true")), Insert(table, [SAVED[table]])
    database.commit(save, branch="plan")
    database.commit([Delete(table, Condition("n = 1"))])
    return save


@pytest.mark.slow
@pytest.mark.parametrize("table", SAVED)
@pytest.mark.parametrize("commits", ["di", "d i", "di di di", "id", "d", "id i"])
def test_ordinary_editing_ends_no_conflict(database: Database, table: str, commits: str) -> None:
    changes = dict(zip("di", lose_row(database, table), strict=True))
    for commit in commits.split():
        database.commit([changes[kind] for kind in commit], branch="plan")
    with pytest.raises(BranchConflictError, match="in a later commit"):
        database.fast_forward("plan").result()


@pytest.mark.parametrize("table", SAVED)
def test_a_write_and_a_later_delete_settle_a_row_that_master_has_deleted(database: Database, table: str) -> None:
    delete, insert = lose_row(database, table)
    for change in (insert, delete, insert):
        database.commit([change], branch="plan")
    database.fast_forward("plan").result()
    assert rows(database, table=table) == [tuple(SAVED[table].values())]


def test_editing_a_saved_row_without_a_key_ends_no_conflict(database: Database) -> None:
    delete, insert = lose_row(database, "log")
    database.commit([delete, insert], branch="plan")
    database.commit([delete, Insert("log", [{"n": 9}])], branch="plan")
    with pytest.raises(BranchConflictError, match="no longer has"):
        database.fast_forward("plan").result()


def test_master_gives_up_the_hidden_one_of_equal_rows(database: Database) -> None:
    database.create_branch("rival", follow=True).result()
    for branch, n in (("plan", 10), ("rival", 20)):
        database.commit([Delete("log", Condition("n = 1")), Insert("log", [{"n": n}])], branch=branch)
    database.commit([Insert("log", [{"n": 1}])])
    database.fast_forward("plan").result()
    with pytest.raises(BranchConflictError, match="no longer has"):
        database.fast_forward("rival").result()
    assert rows(database, "rival", "log") == [(1,), (2,), (10,), (20,)]


@pytest.mark.parametrize("follow", [True, False])
def test_a_token_changes_with_the_writes_to_its_branch_only(database: Database, *, follow: bool) -> None:
    tokens = [database.create_branch("offer", follow=follow).result().token]
    for _ in range(2):
        put(database, "offer", "tea", 5)
        tokens.append(database.branches["offer"].token)
    put(database, "plan", "cup", 1)
    put(database, "master" if follow else "plan", "pot", 1)
    for other in (*tokens[:-1], database.branches["plan"].token, ""):
        with pytest.raises(BranchConflictError, match="since this `token`"):
            database.fast_forward("offer", other).result()
    assert database.fast_forward("offer", tokens[-1]).result().token not in ("", *tokens)


def test_a_write_that_is_not_in_the_log_changes_the_token(database: Database) -> None:
    position = Receipt(LOG_POSITION, "position", '{"branches": {"plan": {"changed": "entry-1"}}}')
    database.submit_commit_job(lambda cursor: Receipts(cursor).record(position, [], 0)).result()
    tokens = []
    for amount in (5, 6):
        put(database, "plan", "tea", amount)
        tokens.append(database.branches["plan"].token)
    assert tokens[0] != tokens[1]


@pytest.mark.slow
@pytest.mark.parametrize("follow", [True, False])
def test_rows_of_an_undeclared_table_refuse_the_approval_and_stay(tmp_path: Path, *, follow: bool) -> None:
    path = tmp_path / "a.duckdb"
    with Database.open(path, tables=[STOCK, LOG]) as database:
        database.create_branch("plan", follow=follow).result()
        database.commit([Insert("stock", [SAVED["stock"]]), Insert("log", [{"n": 7}])], branch="plan")
        token = database.branches["plan"].token
    with (
        Database.open(path, tables=[STOCK]) as database,
        pytest.raises(BranchConflictError, match="'log', which is not"),
    ):
        database.fast_forward("plan").result()
    with Database.open(path, tables=[STOCK, LOG]) as database:
        database.fast_forward("plan", token).result()
        assert (rows(database), rows(database, table="log")) == ([("tea", 5)], [(7,)])


@pytest.mark.slow
def test_a_row_that_release_0_8_has_loaded_from_a_snapshot_is_refused_until_it_is_settled(database: Database) -> None:
    put(database, "plan", "tea", 5)

    def forget_ids(cursor):
        cursor.execute('UPDATE _app_framework."~>plan~stock" SET "#id" = NULL')
        Receipts(cursor).record(Receipt(LOG_POSITION, "position", "{}"), [], 0)

    database.submit_commit_job(forget_ids).result()
    with pytest.raises(BranchConflictError, match=r"has not recorded .* \(item\) = \(tea\)"):
        database.fast_forward("plan").result()
    put(database, "plan", "tea", 1)
    put(database, "plan", "tea", 5)
    database.fast_forward("plan").result()
    assert rows(database) == [("tea", 5)]


@pytest.mark.slow
def test_loaded_rows_are_replaced_by_their_key_after_a_reload(tmp_path: Path) -> None:
    csv = tmp_path / "stock.csv"
    tables = [Table("stock", Source.of(csv=csv, reload="on-start"), key="item")]
    csv.write_text("item,n\ntea,1\ncup,2\n")
    with Database.open(tmp_path / "a.duckdb", tables=tables) as database:
        database.create_branch("plan", follow=True).result()
        put(database, "plan", "tea", 5)
    csv.write_text("item,n\ncup,3\ntea,1\n")
    with Database.open(tmp_path / "a.duckdb", tables=tables) as database:
        database.fast_forward("plan").result()
        assert rows(database) == [("cup", 3), ("tea", 5)]


def test_a_conflict_names_no_row_of_a_closed_table(database: Database) -> None:
    put(database, "plan", "tea", 5)
    put(database, "master", "tea", 6)
    with pytest.raises(BranchConflictError, match="in table 'stock', whose rows you may not read") as refusal:
        database.fast_forward("plan", Review(), Sender(None, closed_tables=["stock"])).result()
    assert "tea" not in str(refusal.value)
