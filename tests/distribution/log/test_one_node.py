"""A written table with `copies: all` on a single node: its values, its limits, and what it refuses."""

import asyncio
import shutil

import pytest

from app_framework import bean
from app_framework.client import AsyncCubes, Cubes
from app_framework.database import Database, Insert, Table
from app_framework.errors import UserError
from tests.distribution.log.planning import (
    configure,
    prepare_node,
    read_total,
    run_node,
    send,
    shorten_logs,
    write,
)

pytestmark = pytest.mark.slow
VALUES = {
    "date": "2025-01-02",
    "time": "03:04:05.678901",
    "timestamptz": "2025-01-02T03:04:05.678901Z",
    "timestamp_ns": "2025-01-02T03:04:05.123456789",
    "decimal(38,9)": "12345678901234567890.123456789",
    "uuid": "12345678-1234-5678-1234-567812345678",
    "float": 0.1,
    "uhugeint": 10**38 - 1,
    "boolean": False,
    "ENUM('a', 'b')": "b",
    "text": 'it\'s "x", [é]',
    "double[]": [0.1, 2.5],
}


def refuse_start(folder, settings):
    return " ".join(prepare_node(folder, settings).fails().to_text().split())


def without_log(settings):
    return {name: each for name, each in settings.items() if name != "distribution"}


def test_values_of_all_types_are_stored_and_deleted_as_without_a_log(tmp_path, monkeypatch):
    shorten_logs(monkeypatch, entries=4)
    settings, names = configure("a", ["events", "plain"]), {f"Value {at}": kind for at, kind in enumerate(VALUES)}
    del settings["distribution"]["placement"]["plain"], settings["database"]["tables"]["plain"]["key"]
    settings["distribution"]["local-tables"] = ["plain"]
    for table in settings["database"]["tables"].values():
        table["columns"] |= names
    row = {"amount": 1, **{name: VALUES[kind] for name, kind in names.items()}}

    def read_rows(context, table):
        return context[Database].query(f"SELECT CAST(COLUMNS(*) AS VARCHAR) FROM {table} ORDER BY ALL")

    with run_node(tmp_path, settings) as (context, http):
        inserts = [[{name: row[name]} for name in names], [{}]]
        deletes = [{"where": {name: [row[name]]}} for name in names if name != "Value 11"]
        for body in (*inserts, *deletes):
            direct = http.post(f"/database/tables/plain/{'delete' if 'where' in body else 'rows'}", json=body)
            assert write(http, body, "events") == direct.json()["rows"] > 0
            assert read_rows(context, "events") == read_rows(context, "plain")
        assert write(http, [row], "events") == 1
        assert send(http, [{"Value 7": 2**128 - 1}], "events").json()["code"] == "INVALID_ROWS"
        rows = read_rows(context, "events")
    settings["database"]["tables"]["events"]["columns"] |= {"Value 0": "timestamp", "new": "int"}
    with run_node(tmp_path, settings) as (context, http):  # with other columns, it reads the whole log again
        assert sorted((each[4:-1] for each in read_rows(context, "events")), key=repr) == sorted(
            (each[4:] for each in rows), key=repr
        )
        assert write(http, {"where": {}}, "events") == len(rows)
        assert read_total(http, "events", "n") in (0, None)


def test_a_retried_write_counts_once_and_waiting_writes_keep_their_order(tmp_path):
    with run_node(tmp_path, configure("a")) as (context, http):
        assert [write(http, [{"amount": 1}], "events", "k") for _ in range(2)] == [1, 1]
        assert send(http, [{"amount": 2}], "events", "k").status_code == 409
        assert [write(http, {"where": {"amount": 1}}, "events", "d") for _ in range(2)] == [1, 1]
        assert write(http, {"where": {"amount": 7}}, "events", "none") == 0
        write(http, [{"amount": 7}], "events")
        assert write(http, {"where": {"amount": 7}}, "events", "none") == 0
        cube = context[AsyncCubes]["plans"]

        async def write_together():
            good = [cube.insert("plans", [{"id": at % 3, "amount": at}]) for at in range(30)]
            twice = [cube.insert("plans", [{"id": 5, "amount": 100}], idempotency_key="twice") for _ in range(2)]
            return await asyncio.gather(*good, *twice, cube.insert("plans", [{"id": "x"}]), return_exceptions=True)

        *commits, refusal = context.call(write_together())
        assert ({each.rows for each in commits}, refusal.code) == ({1}, "INVALID_ROWS")
        assert len({each.versions["a"] for each in commits}) < 10
        assert (read_total(http), read_total(http, "events")) == (27 + 28 + 29 + 100, 7)
        context[Cubes]["events"].create_branch("trial")
        for _ in range(2):
            context[Cubes]["events"].insert("events", [{"amount": 20}], branch="trial", idempotency_key="b")
        assert read_total(http, "events", branch="trial") == 27


def test_writes_are_checked_against_references_and_the_model(tmp_path):
    settings = configure("a")
    settings["database"]["references"] = ["events.tag -> plans.tag"]
    settings["schemas"]["Plans"]["cubes"]["plans"]["dimensions"]["Size"] = [
        {"level": {"column": "amount", "order": {"by": "tag"}}}
    ]
    settings["schemas"]["Events"]["cubes"]["events"]["dimensions"] = {"Id": ["events.id"]}
    with run_node(tmp_path, settings) as (context, http):
        write(http, [{"id": 1, "tag": "x", "amount": 1}])
        for row in ({"id": 2, "tag": "x", "amount": 2}, {"id": 2, "tag": "y", "amount": 1}, {"tag": "z"}):
            assert send(http, [row]).json()["code"] == "INVALID_ROWS"
        assert send(http, {"where": {"tog": "x"}}).json()["errors"][0]["near"] == ["tag"]
        for parameters in ({"node": "a"}, {"on-error": "reject"}):
            assert send(http, [{"id": 3}], params=parameters).status_code == 400
        assert http.post("/database/tables/plans/rows?on-error=reject", json=[{"id": 3}]).status_code == 400
        with pytest.raises(UserError, match="needs at most one row"):
            context[Database].commit([Insert("events", [{"amount": 1}]), Insert("plans", [{"id": 3, "tag": "x"}])])
        assert read_total(http, "events") is None
        http.post("/cubes/plans/branches", json={"name": "trial"}).raise_for_status()
        write(http, [{"id": 4, "tag": "w", "amount": 1}], params={"branch": "trial"})
        assert (read_total(http), read_total(http, branch="trial")) == (1, 2)
        assert http.post("/database/branches/trial/fast-forward", json={}).json()["code"] == "INVALID_ROWS"


def test_a_table_cannot_grow_beyond_its_limit(tmp_path):
    settings = configure("a", ["plans"])
    settings["distribution"]["limits"] = {"written-size": 250}
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{"id": at, "tag": "x"} for at in range(10)])
        refused = send(http, [{"id": 10}])
        assert refused.status_code == 413
        assert all(each in refused.text for each in ("274 bytes", "`distribution.limits.written-size`", "`source.sql`"))
        assert (
            write(http, [{"id": 0, "tag": "y"}]) == write(http, {"where": {"id": 1}}) == write(http, [{"id": 10}]) == 1
        )
    with run_node(tmp_path, without_log(settings)) as (_, http):
        write(http, [{"id": 11}])
    assert "`source.sql`" in refuse_start(tmp_path, settings)


def test_rows_stay_when_the_placement_is_added_or_removed(tmp_path):
    settings = configure("a", ["plans"])
    (tmp_path / "plans.csv").write_text("id,tag,amount\n1,x,1\n")
    from_file = configure("a", ["plans"])
    from_file["database"]["tables"]["plans"]["source"] = {"csv": str(tmp_path / "plans.csv")}
    with run_node(tmp_path, from_file) as (_, http):
        assert send(http, [{"id": 2}]).status_code == 409
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{"id": 2, "amount": 20}])
    with run_node(tmp_path, without_log(settings)) as (_, http):
        assert read_total(http) == 21
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{"id": 3, "amount": 300}])
        assert read_total(http) == 321
    assert "would drop the written rows" in refuse_start(tmp_path, from_file)


@pytest.mark.parametrize(
    ("change", "total"), [([{"id": 1, "amount": 9}], 29), ({"where": {"id": 1}}, 20), ({"where": {}}, None)]
)
def test_rows_that_were_changed_without_the_placement_replace_those_of_a_log_that_has_not_moved(
    tmp_path, change, total
):
    settings = configure("a", ["plans"])
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{"id": 1, "amount": 1}, {"id": 2, "amount": 20}])
    with run_node(tmp_path, without_log(settings)) as (_, http):
        write(http, change)
    with run_node(tmp_path, settings) as (_, http):
        assert read_total(http) == total
        write(http, [{"id": 3, "amount": 300}])
    settings["database"]["tables"]["plans"]["columns"]["new"] = "int"
    with run_node(tmp_path, settings) as (_, http):  # with another column, it reads the whole log again
        assert read_total(http) == (total or 0) + 300


def test_a_node_keeps_its_rows_without_its_log_and_can_begin_another(tmp_path):
    settings = configure("a", ["plans"])
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{"id": 1, "amount": 1}])
    shutil.rmtree(tmp_path / "data")
    with run_node(tmp_path, settings) as (_, http):
        assert read_total(http) == (1, "behind")
    with run_node(tmp_path, without_log(settings)):
        pass
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{"id": 2, "amount": 20}])
        assert read_total(http) == 21


def test_a_table_may_be_declared_in_code_and_have_any_name(tmp_path):
    name = "Pläne für 2030"

    @bean
    def plans() -> Table:
        return Table(name, columns={"id": "bigint", "tag": "text", "amount": "int"}, key=("id",))

    settings = configure("a", ["plans"])
    settings["database"]["tables"], settings["schemas"]["Plans"]["base"] = {}, name
    settings["distribution"]["placement"] = {name: {"nodes": ["a"], "copies": "all"}}
    with run_node(tmp_path, settings, plans) as (context, http):
        for _ in range(2):
            context[Cubes]["plans"].insert(name, [{"id": 1, "amount": 5}], idempotency_key="ä")
        assert read_total(http) == 5


@pytest.mark.parametrize(
    ("placement", "more", "reason"),
    [
        ({"copies": 1}, {}, "Set `copies: all`"),
        ({}, {"feeds": {"in": {"table": "plans", "subject": "plans"}}}, "Write through a cube"),
    ],
)
def test_settings_that_would_bypass_the_log_are_refused(tmp_path, placement, more, reason):
    settings = configure("a", ["plans"]) | more
    settings["distribution"]["placement"]["plans"] |= placement
    assert reason in refuse_start(tmp_path, settings)
