"""`Database.commit`, `keep`, `discard` and restores for tables with a log, on a single node."""

import asyncio
import shutil
from datetime import UTC, datetime, timedelta

import httpx
import pytest
from click.testing import CliRunner

from app_framework.cli.program import program
from app_framework.database import BranchConflictError, Condition, Database, Delete, Insert, InvalidRowsError
from app_framework.database.versions.receipt import Receipt
from app_framework.errors import UserError
from app_framework.olap import delete_where
from app_framework.testing.nodes.real_process import wait_until
from tests.distribution.log.planning import configure, prepare_node, read_total, run_node, send, shorten_logs, write

pytestmark = pytest.mark.slow
ROWS = [{"id": 1, "tag": "x", "amount": 1}, {"id": 2, "tag": "7", "amount": 20}]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    settings = configure("a", ["plans", "events", "notes"])
    del settings["distribution"]["placement"]["notes"]
    settings["distribution"]["local-tables"] = ["notes"]
    settings["distribution"]["limits"] = {"written-size": 2_000}
    with run_node(tmp_path_factory.mktemp("node"), settings) as (context, http):
        yield context, http


@pytest.fixture
def database(node):
    database = node[0][Database]
    for name in [*database.branches]:
        database.delete_branch(name).result()
    database.commit([delete_where(database.tables[name], {}) for name in ("plans", "events")])
    return database


def read_rows(database, table="plans"):
    return database.query(f"SELECT id, amount FROM {table} ORDER BY ALL")


def test_a_commit_is_one_version_and_each_change_sees_those_before_it(database):
    before = database.version
    events = database.tables["events"]
    generated = ({"id": at, "amount": 5} for at in (1, 1, 2))
    commit = database.commit([Insert("plans", ROWS), Insert("events", generated), delete_where(events, {"id": 1})])
    assert (commit.rows, commit.version, database.versions[-2]) == ((2, 3, 2), database.version, before)
    with pytest.raises(InvalidRowsError, match="'events'"):
        database.commit([delete_where(database.tables["plans"], {}), Insert("events", [{"id": "x"}])])
    assert (read_rows(database), read_rows(database, "events")) == ([(1, 1), (2, 20)], [(2, 5)])
    assert database.submit_commit([Insert("plans", [])], new_version=True).result().version > commit.version


def test_commits_keep_the_order_in_which_they_were_submitted(database):
    many = [{"id": at, "amount": 1} for at in range(40)]
    pending = [database.submit_commit([Insert("plans", rows)]) for rows in (many, [{"id": 0, "amount": 2}])]
    assert [result.result().rows for result in pending] == [(40,), (1,)]
    assert read_rows(database)[0] == (0, 2)


def test_a_receipt_lets_a_commit_count_once(database):
    insert = [Insert("events", [{"id": 1, "amount": 1}])]
    receipts = [Receipt("bank", "may.csv", "a", 3, 4), *(Receipt("bank", "at", at, replaces=True) for at in "1121")]
    repeated = [database.commit(insert, receipt=receipt).repeated for receipt in (receipts[0], *receipts)]
    assert (repeated, len(read_rows(database, "events"))) == ([False, True, False, True, False, False], 4)
    assert database.receipts("bank").result() == [receipts[0], Receipt("bank", "at", "1")]


def test_commits_that_cannot_be_replicated_are_refused_with_the_alternative(node, database):
    async def block_loop():
        database.commit([Insert("plans", ROWS)])

    for refused, alternative in (
        (lambda: database.commit([Insert("plans", ROWS), Insert("notes", ROWS)]), "Commit them separately"),
        (lambda: database.commit([Delete("plans", Condition("true"))]), "delete_where"),
        (lambda: database.commit([Insert("plans", ROWS)], on_error="reject"), "Leave out `on-error`"),
        (lambda: database.commit([Insert("plans", ROWS)] * 1_001), "one `Insert`"),
        (lambda: node[0].call(block_loop()), "await database.submit_commit"),
    ):
        with pytest.raises(UserError, match=alternative):
            refused()
    node[0].call(asyncio.sleep(0))
    assert database.commit([Insert("events", [])]).rows == (0,)
    assert read_rows(database) == read_rows(database, "notes") == []


def test_a_fast_forward_needs_an_unchanged_master_and_only_logged_changes(node, database):
    database.commit([Insert("plans", ROWS)])
    for name, base in (("offer", None), ("late", None), ("mixed", None), ("own", database.version)):
        database.create_branch(name, base).result()
        version = database.commit([Insert("plans", [{"id": 1, "amount": 300}])], branch=name).version
    database.commit([Insert("notes", ROWS)], branch="mixed")
    listed = node[1].get("/database/branches").json()["branches"][1:]
    assert {branch["name"] for branch in listed if not branch["logged"]} == {"own"}
    for name, expected, reason in (
        ("mixed", None, "'notes'"),
        ("own", None, "not logged"),
        ("offer", version, "version"),
    ):
        with pytest.raises(BranchConflictError, match=reason):
            database.fast_forward(name, expected).result()
    moved = database.fast_forward("offer", database.branches["offer"].version).result()
    assert (moved.base, read_rows(database)) == (database.version, [(1, 300), (2, 20)])
    with pytest.raises(BranchConflictError, match="master was changed"):
        database.fast_forward("late").result()


def test_branches_count_towards_the_limit_of_a_table(node, database):
    rows = [{"id": at, "amount": 1} for at in range(50)]
    database.commit([Insert("plans", rows)])
    database.create_branch("close").result()
    assert write(node[1], {"where": {}}) == 50
    refused = send(node[1], [{"id": at, "amount": 2} for at in range(30)])
    assert (refused.status_code, "close (1,920)" in refused.text) == (413, True), refused.text
    database.delete_branch("close").result()
    assert write(node[1], rows) == 50


def test_keep_deletes_old_rows_through_the_log(tmp_path):
    settings = configure("a", ["plans"])
    settings["database"]["tables"]["plans"]["columns"]["at"] = "timestamptz"
    now = datetime.now(UTC)
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{**row, "at": at.isoformat()} for row, at in zip(ROWS, (now - timedelta(9), now), strict=True)])
    settings["database"]["tables"]["plans"]["keep"] = {"at": "last 3 days"}
    with run_node(tmp_path, settings) as (context, http):
        wait_until(lambda: read_total(http) == 20)
        assert [receipt.item for receipt in context[Database].receipts("retention of table plans").result()] == [
            "last run"
        ]


def test_discarded_values_leave_the_log_once(tmp_path, monkeypatch):
    shorten_logs(monkeypatch, entries=3)
    settings = configure("a")
    tables = settings["database"]["tables"]
    tables["plans"]["columns"]["note"] = "text"
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{**row, "note": "n"} for row in ROWS])
        write(http, ROWS, "events")
        http.post("/cubes/plans/branches", json={"name": "offer", "follow": True}).raise_for_status()
        write(http, [{"id": 3, "tag": "8", "amount": 300}], params={"branch": "offer"})
    changed = configure("a", ["plans"])
    changed["database"]["tables"]["plans"]["columns"]["tag"] = "int"
    changed["database"]["discard"] = "plans.tag,plans.note,events"
    for id_ in (4, 5):  # the second start must keep the new values
        with run_node(tmp_path, changed) as (_, http):
            write(http, [{"id": id_, "tag": id_, "amount": 0}])
    changed["database"]["tables"]["plans"]["columns"]["note"] = "text"
    changed["database"]["tables"]["events"] = tables["events"]
    changed["distribution"] = settings["distribution"]
    del changed["database"]["discard"]
    with run_node(tmp_path, changed) as (context, http):
        rows = context[Database].query("SELECT tag, note FROM plans ORDER BY id")
        assert rows == [(None, None), (7, None), (4, None), (5, None)]
        assert read_total(http, branch="offer", where={"tag": 8}) == 300
        assert http.post("/database/tables/events/rows", json=[{"id": 9}]).is_success
        assert context[Database].query("SELECT id FROM events") == [(9,)]


def test_a_lossless_conversion_reaches_the_log(tmp_path):
    settings = configure("a", ["plans"])
    with run_node(tmp_path, settings) as (_, http):
        write(http, ROWS)
    settings["database"]["tables"]["plans"]["columns"]["id"] = "text"
    with run_node(tmp_path, settings) as (context, http):
        write(http, [{"id": "2", "amount": 300}, {"id": "x", "amount": 4_000}])
        assert read_rows(context[Database]) == [("1", 1), ("2", 300), ("x", 4_000)]


def test_an_application_without_cubes_can_write_its_tables(tmp_path):
    settings = configure("a", ["plans"])
    del settings["schemas"]
    with run_node(tmp_path, settings) as (context, http):
        assert http.post("/database/tables/plans/rows", json=ROWS).json()["rows"] == 2
        assert http.post("/database/tables/plans/delete", json={"where": {"id": 1}}).json()["rows"] == 1
        assert read_rows(context[Database]) == [(2, 20)]


def test_a_delete_does_not_follow_later_changes_of_its_filters(database):
    database.commit([Insert("plans", ROWS)])
    ids = [1]
    delete = delete_where(database.tables["plans"], {"id": ids})
    ids[:] = [2]
    database.commit([delete])
    assert read_rows(database) == [(2, 20)]


def test_receipts_enter_the_log_with_their_rows_and_end_with_them(tmp_path):
    def seed(settings):
        with run_node(tmp_path, settings) as (context, _):
            database = context[Database]
            commit = database.commit([Insert("events", ROWS)], receipt=Receipt("bank", "may.csv", "a"))
            return commit.repeated, len(read_rows(database, "events")), len(database.receipts("bank").result())

    unplaced = configure("a")
    del unplaced["distribution"]
    assert [seed(unplaced), seed(configure("a"))] == [(False, 2, 1), (True, 2, 1)]
    shutil.copy(tmp_path / "plans.duckdb", tmp_path / "before.duckdb")
    dropped = configure("a", ["plans"])
    dropped["database"]["discard"] = "events"
    with run_node(tmp_path, dropped):
        pass
    shutil.copy(tmp_path / "before.duckdb", tmp_path / "plans.duckdb")  # as on a node that has missed the discard
    with run_node(tmp_path, configure("a")) as (context, http):
        assert read_total(http, "events") is None
        assert not context[Database].commit([Insert("events", ROWS)], receipt=Receipt("bank", "may.csv", "a")).repeated


def test_a_node_gets_past_a_row_that_its_model_refuses_once_the_row_is_corrected(tmp_path):
    wide = configure("a", ["plans"])
    wide["database"]["tables"]["plans"]["columns"]["amount"] = "bigint"
    with run_node(tmp_path, configure("a", ["plans"])) as (_, http):
        write(http, ROWS)
    shutil.copy(tmp_path / "plans.duckdb", tmp_path / "before.duckdb")
    with run_node(tmp_path, wide) as (_, http):
        for amount in (2**40, 300):
            write(http, [{"id": 3, "amount": amount}])
    shutil.copy(tmp_path / "before.duckdb", tmp_path / "plans.duckdb")
    with run_node(tmp_path, configure("a", ["plans"])) as (_, http):
        assert read_total(http) == 321


def test_a_node_with_rounded_values_does_not_approve_a_scenario(tmp_path):
    settings = configure("a", ["events"])
    columns = settings["database"]["tables"]["events"]["columns"]
    columns["share"] = "double"
    settings["database"]["disposable"] = True
    with run_node(tmp_path, settings) as (context, http):
        write(http, [{"amount": 1, "share": 0.1}], "events")
        context[Database].create_branch("offer").result()
        write(http, {"where": {"amount": 1}}, "events", params={"branch": "offer"})
    (tmp_path / "plans.duckdb").unlink()
    columns["share"] = "float"
    with run_node(tmp_path, settings) as (_, http):
        refused = http.post("/database/branches/offer/fast-forward", json={})
        assert (refused.status_code, "'share' of table 'events' as double" in refused.text) == (409, True)


def test_a_deleted_scenario_returns_with_its_rows_when_the_log_is_restored(tmp_path):
    settings = configure("a", ["plans"])
    with run_node(tmp_path, settings) as (context, http):
        context[Database].create_branch("offer", follow=True).result()
        write(http, ROWS, params={"branch": "offer"})
    shutil.copytree(tmp_path / "data", tmp_path / "earlier")
    with run_node(tmp_path, settings) as (context, _):
        context[Database].delete_branch("offer").result()
    shutil.rmtree(tmp_path / "data")
    (tmp_path / "earlier").rename(tmp_path / "data")
    with run_node(tmp_path, settings) as (_, http):
        assert read_total(http, branch="offer") == 21


def test_a_node_that_cannot_serve_a_table_says_so_in_its_health(tmp_path):
    settings = configure("a", ["plans"])
    with run_node(tmp_path, settings) as (_, http):
        write(http, ROWS)
    settings["database"]["tables"]["plans"]["key"] = ["id", "tag"]
    settings["distribution"]["join-timeout"] = "100ms"
    with run_node(tmp_path, settings) as (_, http):
        wait_until(lambda: "'plans' cannot be read: its log has the key (id)" in http.get("/actuator/health").text)
        assert http.get("/actuator/health").json()["components"]["distribution"]["status"] == "DOWN"


def test_a_backup_brings_back_one_table_or_all_and_leaves_the_branches(tmp_path):
    runner = prepare_node(tmp_path, configure("a")).properties({"server.enabled": True})
    with runner.run() as context, httpx.Client(base_url=context.addresses["http"], timeout=60) as http:

        def run(*arguments):
            return CliRunner().invoke(program, [*arguments, "--url", str(http.base_url)])

        folder = str(tmp_path / "backups")
        for table in ("plans", "events"):
            write(http, ROWS, table)
        write(http, ROWS, "events")
        assert run("backup", "--to", folder).exit_code == 0
        http.post("/cubes/plans/branches", json={"name": "offer", "follow": True}).raise_for_status()
        write(http, ROWS, "events")
        write(http, {"where": {"id": 2}}, "events", params={"branch": "offer"})
        write(http, {"where": {"id": 1}}, "events")
        write(http, {"where": {}})
        write(http, [{"id": 3, "amount": 300}])
        for name in ("plans", "_rows--all"):
            assert "--database TABLE --replace" in run("restore", folder, "--database", name).output
        assert "There is no table 'plan'" in run("restore", folder, "--database", "plan", "--replace").output
        assert "has 2 rows" in run("restore", folder, "--database", "plans", "--replace").output
        assert (read_total(http), read_total(http, "events")) == (21, 60)
        assert run("restore", folder, "--replace").exit_code == 0
        assert (read_total(http, "events"), read_total(http, "events", branch="offer")) == (42, 2)
