"""A fast-forward of a following branch applies its rows, unless master has changed the same ones since."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from app_framework.database import BranchConflictError, Condition, Database, Delete, Insert, Source, Table
from app_framework.database.commits.commit_log import Sender
from app_framework.database.database import core_of
from app_framework.database.versions.receipt import LOG_POSITION, Receipt, Receipts
from tests.database.versions.stock import LOG, STOCK, opened, rows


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
    database.commit([Insert("log", [{"n": 1}]), Delete("log", Condition("true"))], branch="plan")
    database.fast_forward("plan").result()
    assert rows(database, table="log") == []


def test_the_refusal_names_the_steps_that_settle_a_row_which_master_has_replaced_by_an_equal_one(database):
    delete = Delete("log", Condition("n = 1"))
    insert = Insert("log", [{"n": 1}])
    database.commit([delete], branch="plan")
    database.commit([delete, insert])
    with pytest.raises(BranchConflictError, match="without a key, write it to the branch and delete it there") as error:
        database.fast_forward("plan").result()
    assert "as master has it" not in str(error.value)
    database.commit([insert, delete], branch="plan")
    database.fast_forward("plan").result()
    assert rows(database, table="log") == [(2,)]


def test_a_row_that_release_0_8_has_loaded_from_a_snapshot_is_refused_until_it_is_settled(database: Database) -> None:
    put(database, "plan", "tea", 5)

    def forget_ids(cursor):
        cursor.execute('UPDATE _app_framework."~>plan~stock" SET "#id" = NULL')
        Receipts(cursor).record(Receipt(LOG_POSITION, "position", "{}"), [], 0)

    core_of(database).submit_commit_job(forget_ids).result()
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


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
def test_histories_with_restarts_agree_with_a_model(seed: int, tmp_path: Path) -> None:
    chance = random.Random(seed)
    master: dict[str, int | None] = {}
    own: dict[str, int | None] = {}
    replaced: dict[str, int | None] = {}  # the row of master that each key of the branch stands for
    outcomes = set()
    for life in range(3):
        with opened(tmp_path / "a.duckdb", keep=2) as database:
            if not life:
                database.create_branch("plan", follow=True).result()
            for _ in range(40):
                item = chance.choice("abc")
                n = chance.choice([None, 1, 2])
                dice = chance.random()
                if dice < 0.3:
                    put(database, "master", item, n)
                    master[item] = n
                elif dice < 0.8:
                    if put(database, "plan", item, n):
                        own[item] = n
                        if item not in replaced or n == master.get(item):
                            replaced[item] = master.get(item)
                elif conflicts := sorted(key for key, then in replaced.items() if then != master.get(key)):
                    with pytest.raises(BranchConflictError) as refusal:
                        database.fast_forward("plan").result()
                    assert f"= ({'), ('.join(conflicts)}). " in str(refusal.value)
                    outcomes.add("refused")
                else:
                    database.fast_forward("plan").result()
                    master |= own
                    own.clear()
                    replaced.clear()
                    outcomes.add("applied")
                for branch, model in (("master", master), ("plan", master | own)):
                    assert rows(database, branch) == sorted(row for row in model.items() if row[1] is not None)
    assert outcomes == {"applied", "refused"}


def test_a_conflict_names_no_row_of_a_closed_table(database: Database) -> None:
    put(database, "plan", "tea", 5)
    put(database, "master", "tea", 6)
    with pytest.raises(BranchConflictError, match="in table 'stock', whose rows you may not read") as refusal:
        core_of(database).fast_forward("plan", None, Sender(None, closed_tables=["stock"])).result()
    assert "tea" not in str(refusal.value)
