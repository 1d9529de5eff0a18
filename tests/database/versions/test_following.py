"""A branch that follows master has its newest rows, except for the keys that it has written or deleted."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from app_framework.database import BranchConflictError, Condition, Database, DatabaseLimits, Delete, Insert, Table
from app_framework.database.versions.database_copy import read_copy
from tests.database.versions.stock import LOG, STOCK, opened, rows


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
def test_histories_with_restarts_and_copies_agree_with_a_model(seed: int, tmp_path: Path) -> None:
    chance, path = random.Random(seed), tmp_path / "0.duckdb"
    master: dict[str, int | None] = {}
    own: dict[str, int | None] = {}

    def expect() -> list[tuple[str, int]]:
        return sorted((item, n) for item, n in (master | own).items() if n is not None)

    for life in range(1, 4):
        with Database.open(path, tables=[STOCK], limits=DatabaseLimits(versions_kept=2), copies=tmp_path) as database:
            if life == 1:
                database.create_branch("live", follow=True).result()
            for n in range(14):
                before, version = expect(), database.branches["live"].version
                item, (branch, model) = chance.choice("abcdefg"), chance.choice([("master", master), ("live", own)])
                if chance.random() < 0.65:
                    database.commit([Insert("stock", [{"item": item, "n": n}])], branch=branch)
                    model[item] = n
                else:
                    commit = database.commit([Delete("stock", Condition("item = ?", [item]))], branch=branch)
                    assert commit.rows[0] == ((master | model).get(item) is not None)
                    model.update({item: None} if commit.rows[0] else {})
                assert rows(database, "live") == expect()
                if branch == "master":
                    assert rows(database, "live", version=version) == before
            if life == 2:
                database.copy_to(path := tmp_path / "copy.duckdb").result()
                assert read_copy(path).branches == {"live": database.branches["live"].version}


@pytest.mark.slow
def test_rows_without_a_key_are_hidden_one_by_one_and_columns_can_be_added(tmp_path: Path) -> None:
    with opened(tmp_path / "a.duckdb") as database:
        database.commit([Insert("log", [{"n": 1}, {"n": 2}])])
        database.create_branch("live", follow=True).result()
        database.commit([Delete("log", Condition("n = 1")), Insert("log", [{"n": 7}])], branch="live")
    with Database.open(tmp_path / "a.duckdb", tables=[Table("log", columns={"n": "bigint", "m": "int"})]) as database:
        database.commit([Insert("log", [{"n": 1, "m": 1}, {"n": 2**40}])])
        database.commit([Delete("log", Condition("n > 7"))], branch="live")
        assert rows(database, "live", "log") == [(1, 1), (2, None), (7, None)]


def test_what_cannot_follow_is_refused() -> None:
    with Database.open(tables=[STOCK, LOG], references=["log.n -> stock.n"]) as database:
        database.create_branch("live", follow=True).result()
        with pytest.raises(BranchConflictError, match="could add a second row"):
            database.commit([Insert("stock", [{"item": "a", "n": 1}])], branch="live")
        with pytest.raises(BranchConflictError, match="choose one"):
            database.create_branch("both", database.version, follow=True).result()
