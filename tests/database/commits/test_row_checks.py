"""No way into a table lets in a row that fails one of its checks, and none refuses a row that passes."""

import json
import random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from app_framework import Application
from app_framework.database import Database, Insert, InvalidRowsError, ModelError, Source, Table
from app_framework.olap import delete_where
from app_framework.testing import DistributionTestHelper
from tests.distribution.log.planning import configure, read_total, run_node, save, send, write

COLUMNS = {"id": "bigint", "size": "int", "code": "text", "pnl": "double[2]"}
CHECKS = {"positive": "size > 0", "numeric": "CAST(code AS INTEGER) < 100"}
GOOD = {"id": 1, "size": 5, "code": "7", "pnl": [1.0, 2.0]}
FAULTS = [
    ({"size": -3}, "size is -3, which fails check 'positive' (size > 0)"),
    ({"size": None}, "size is null, which fails check 'positive' (size > 0)"),
    ({"code": "it's"}, "code is it's, which fails check 'numeric' (CAST(code AS INTEGER) < 100)"),
    ({"pnl": [1.0]}, "pnl has 1 element, which fails the type double[2]"),
    ({"pnl": None}, "pnl is null, which fails the type double[2]"),
]
FORMS = [list, iter, pa.Table.from_pylist]


def declare(name="trades", key="id", **settings):
    return Table(name, key=key, **{"columns": COLUMNS, "checks": CHECKS, **settings})


def read_ids(database, table="trades", branch="master"):
    def read(cursor):
        def select(view):
            return cursor.rows(f"SELECT id FROM {view.sources.get(table, table)} ORDER BY id")

        return database.read(cursor, select, branch=branch)

    return [id_ for (id_,) in database.submit_job(read).result()]


@pytest.fixture
def database(tmp_path):
    with Database.open(tables=[declare(), declare("events", ())], rejects=tmp_path, inline=True) as database:
        yield database


@pytest.mark.promise
def test_a_row_fails_a_check_that_is_false_or_null_or_cannot_be_computed(database):
    for fault, reason in FAULTS:
        with pytest.raises(InvalidRowsError) as refused:
            database.commit([Insert("trades", [GOOD, GOOD | {"id": 2} | fault])])
        assert [str(problem) for problem in refused.value.problems] == [f"row 2: {reason}."]
    assert read_ids(database) == []
    assert database.commit([Insert("trades", [GOOD])]).rows == (1,)


def test_a_rejected_row_leaves_its_key_to_the_stored_row_or_a_later_one(database):
    database.commit([Insert("trades", [GOOD])])
    rows = [GOOD | {"size": 0}, GOOD | {"id": 2, "size": 0}, GOOD | {"id": 2}]
    commit = database.commit([Insert("trades", rows)], on_error="reject")
    assert [json.loads(line)["row"] for line in commit.rejects.read_text().splitlines()] == [1, 2]
    assert database.query("SELECT id, size FROM trades ORDER BY id") == [(1, 5), (2, 5)]


@pytest.mark.slow
@pytest.mark.parametrize("table", ["trades", "events"])
@pytest.mark.parametrize("branch", ["master", "frozen", "following"])
def test_generated_commits_store_exactly_the_rows_that_pass(database, table, branch):
    chance = random.Random(f"{table} {branch}")
    if branch != "master":
        database.create_branch(branch, follow=branch == "following").result()
    stored = []
    next_id = 0
    for _ in range(20):
        inserts, passing, failing = [], [], 0
        for _ in range(chance.choice([1, 1, 3, 12])):
            rows = []
            for _ in range(chance.choice([1, 1, 2, 5, 300] if chance.random() < 0.2 else [1, 2])):
                next_id += 1
                fault = chance.choice(FAULTS)[0] if chance.random() < 0.1 else {}
                rows.append(GOOD | {"id": next_id} | fault)
                failing += bool(fault)
                passing += [] if fault else [next_id]
            inserts.append(Insert(table, chance.choice(FORMS)(rows)))
        if chance.random() < 0.5:
            assert database.commit(inserts, branch=branch, on_error="reject").rejected == failing
            stored += passing
        elif failing:
            with pytest.raises(InvalidRowsError, match="which fails"):
                database.commit(inserts, branch=branch)
        else:
            database.commit(inserts, branch=branch)
            stored += passing
        assert read_ids(database, table, branch) == stored


def test_a_bad_row_is_refused_although_a_later_change_of_its_commit_replaces_it(database):
    inserts = [Insert("trades", [GOOD | {"size": size}]) for size in range(12)]
    with pytest.raises(InvalidRowsError, match="row 1: size is 0"):
        database.commit(inserts)


@pytest.mark.slow
def test_commits_that_share_a_transaction_each_get_their_own_outcome(tmp_path):
    with Database.open(tables=[declare()], rejects=tmp_path) as database:
        database.commit([Insert("trades", [GOOD | {"id": 0}])])
        sent = [(id_, id_ % 3, "reject" if id_ % 4 == 0 else "refuse") for id_ in range(1, 37)]
        pending = [
            database.submit_commit([Insert("trades", [GOOD | {"id": id_, "size": size}])], on_error=on_error)
            for id_, size, on_error in sent
        ]
        for (_, size, on_error), commit in zip(sent, pending, strict=True):
            if size or on_error == "reject":
                assert commit.result().rejected == (not size)
            else:
                with pytest.raises(InvalidRowsError):
                    commit.result()
        assert read_ids(database) == [0, *(id_ for id_, size, _ in sent if size)]


def test_an_invalid_check_refuses_the_start_and_names_its_place():
    checks = {"a": "sise > 0", "b": "size", "c": "sum(size) > 0", "d": "1 = 1", "e": "pnl > code + 1", "f": "size > 0"}
    with pytest.raises(ModelError) as refused:
        Database.open(tables=[declare(checks=checks)], inline=True)
    problems = {problem.path[-1]: problem for problem in refused.value.problems}
    assert [*problems] == [*"abcde"]
    assert problems["a"].near == ("size",)


@pytest.mark.slow
def test_a_file_with_a_failing_row_refuses_the_start_and_names_its_key(tmp_path):
    file = tmp_path / "trades.parquet"
    table = declare(source=Source("parquet", (str(file),)))
    pq.write_table(pa.Table.from_pylist([GOOD]), file)
    Database.open(tmp_path / "data.duckdb", tables=[table]).close()
    pq.write_table(pa.Table.from_pylist([GOOD, GOOD | {"id": 2, "pnl": [1.0, 2.0, 3.0]}]), file)
    for path in (tmp_path / "data.duckdb", ":memory:"):
        with pytest.raises(ModelError, match=r"fail the type double\[2\]: 1.\n +id is 2, pnl has 3 elements"):
            Database.open(path, tables=[table])


@pytest.mark.slow
def test_a_new_check_must_hold_in_master_and_in_branches(tmp_path):
    def start(**checks):
        return Database.open(tmp_path / "data.duckdb", tables=[declare(checks=checks)], inline=True)

    with start() as database:
        database.commit([Insert("trades", [GOOD, GOOD | {"id": 2, "size": 0}])])
        database.create_branch("plan").result()
        database.commit([Insert("trades", [GOOD | {"id": 3, "size": -1}])], branch="plan")
    start(positive="size > -5").close()
    with pytest.raises(ModelError, match=r"fail check 'positive' \(size > 0\): 1.\n +id is 2, size is 0"):
        start(positive="size > 0")
    with start() as database:
        database.commit([delete_where(database.tables["trades"], {"id": 2})])
    with pytest.raises(ModelError, match=r"in branch 'plan' fail .*\n +id is 3, size is -1"):
        start(positive="size > 0")
    with start() as database:
        database.delete_branch("plan").result()
    with start(positive="size > 0") as database:
        assert read_ids(database) == [1]


@pytest.mark.slow
@pytest.mark.parametrize("is_logged", [False, True])
def test_every_body_of_a_request_is_checked(tmp_path, is_logged):
    settings = configure("a", ["plans"])
    settings["database"]["tables"]["plans"]["checks"] = {"positive": "amount > 0"}
    if not is_logged:
        del settings["distribution"]
    with run_node(tmp_path, settings) as (_, http):
        for path in ("/database/tables/plans/rows", "/cubes/plans/tables/plans/rows"):
            as_csv = http.post(path, content="id,amount\n1,1\n2,0\n", headers={"Content-Type": "text/csv"})
            as_json = http.post(path, json=[{"id": 1, "amount": 1}, {"id": 2, "amount": 0}])
            for response in (as_csv, as_json):
                assert response.status_code == 400
                assert "row 2: amount is 0, which fails check 'positive'" in response.text
        assert write(http, [{"id": 3, "amount": 4}]) == 1
        assert read_total(http) == 4


@pytest.mark.slow
def test_a_copy_follows_rows_that_were_logged_before_it_got_a_check(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settings = configure(tables=["plans"])
    save(tmp_path, settings)
    with DistributionTestHelper(seed=1) as helper:
        a, b, c = helper.cluster(Application("plans"))
        write(a.client, [{"id": 1, "amount": 1}])
        helper.stop(c)
        write(a.client, [{"id": 2, "amount": -2}, *({"id": id_, "amount": 1} for id_ in range(100, 400))])
        settings["database"]["tables"]["plans"]["checks"] = {"positive": "amount > 0"}
        save(tmp_path, settings)
        helper.start(c)
        helper.settle()
        assert c.run(lambda: c[Database].query("SELECT count(*) FROM plans")) == [(302,)]
        write(a.client, [{"id": 2, "amount": 2}])
        for node in (a, b):
            helper.stop(node)
            helper.start(node)
            helper.settle()
        for node in (a, b, c):
            assert send(node.client, [{"id": 3, "amount": 0}]).status_code == 400
            assert read_total(node.client) == 303
