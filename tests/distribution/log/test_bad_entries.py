"""No entry is appended that its appender cannot apply, and an entry that a node cannot apply is not the end."""

import asyncio
import re
import shutil

import duckdb
import pytest

from app_framework._internal.tabular.errors import EngineError
from app_framework.database import Database, Delete, Insert
from app_framework.database.commits.replay import Replay
from app_framework.database.errors import DiskFullError, MemoryLimitError, NoSuchBranchError
from app_framework.distribution.log.records import Draft, Step, create_id
from app_framework.distribution.log.requests import LogRequest
from app_framework.distribution.log.row_log import Addition
from app_framework.distribution.log.stalls import FailedEntry
from app_framework.olap import delete_where
from app_framework.testing.nodes.real_process import wait_until
from app_framework.testing.virtual_time import run_virtually
from tests.distribution.log.committing import app
from tests.distribution.log.planning import configure, prepare_node, read_total, run_node, save, write
from tests.distribution.log.small_log import MemoryStore, run_small_node


def limit_deletes(monkeypatch, rows_max):
    """Let a transaction run out of memory when it deletes more than some rows. Return the list of such failures."""
    failures = []
    really_apply = Replay.apply

    def apply(replay, branch, change):
        count = really_apply(replay, branch, change)
        if isinstance(change, Delete) and replay.master.effects[change.table].removed > rows_max:
            failures.append(MemoryLimitError(None, "commit"))
            raise failures[-1]
        return count

    monkeypatch.setattr(Replay, "apply", apply)
    return failures


def test_a_request_that_the_database_refuses_does_not_reach_the_log(monkeypatch):
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            await node.insert(1, 1, 2)
            before = dict(store.values)
            limit_deletes(monkeypatch, 1)
            with pytest.raises(MemoryLimitError):
                await node.delete(1)
            for action in ("delete", "fast-forward"):
                with pytest.raises(NoSuchBranchError, match="'master' cannot be deleted or fast-forwarded"):
                    await node.appender.append(LogRequest(action, create_id(), "master"))
            assert store.values == before
            assert await node.delete(2) == 1

    run_virtually(main)


def test_the_deletion_of_master_by_the_previous_release_is_skipped():
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            await node.insert(1)
            await node.follower.log.append(node.follower.head, Addition([Draft(Step("drop", branch="master"))]))
            await node.insert(2)
            async with run_small_node(store) as empty:
                assert node.read_ids() == empty.read_ids() == [1, 2]

    run_virtually(main)


def test_a_node_applies_what_fits_its_memory_and_stays_before_the_entry_that_does_not(monkeypatch):
    async def main():
        async with run_small_node(store := MemoryStore()) as appender:
            await appender.insert(1, 2, 3, 3, 4)
            async with run_small_node(store) as node:
                for id_ in (1, 2, 3, 4):
                    await appender.delete(id_)
                failures = limit_deletes(monkeypatch, 1)
                for _ in range(3):
                    with pytest.raises(MemoryLimitError):
                        await node.follower.follow()
                assert node.read_ids() == [3, 3, 4]
                assert node.follower.stall.startswith("it cannot apply entry 5 of the log: that needs more memory")
                assert len(failures) == 2, "all entries together, and then one of them. The next attempt is delayed"
                monkeypatch.undo()
                await asyncio.sleep(1)
                await node.follower.follow()
                assert (node.read_ids(), node.follower.stall) == ([], "")

    run_virtually(main)


def test_the_cause_of_a_failed_entry_quotes_no_rows():
    unknown = FailedEntry(7, EngineError("a.duckdb", "cannot convert 'salary of Ada'", "value"), is_load=False)
    assert unknown.describe() == (
        "it cannot apply entry 7 of the log: it fails with EngineError, and the node has logged why"
    )
    full = FailedEntry(7, DiskFullError("a.duckdb", "data", "no space"), is_load=True)
    assert full.describe() == "it cannot load its rows as of entry 7 of the log: its disk is full. Free up disk space"


@pytest.mark.slow
def test_master_cannot_be_deleted_through_any_route_while_a_node_is_down(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save(tmp_path, configure())
    a, b, c = distribution.cluster(app)
    write(a.client, [{"id": 1, "amount": 1}])
    distribution.kill(c)
    for method, path in (
        ("DELETE", "/database/branches/master"),
        ("DELETE", "/cubes/plans/branches/master"),
        ("POST", "/database/branches/master/fast-forward"),
    ):
        assert b.client.request(method, path, json={}).json()["code"] == "UNKNOWN_BRANCH"
    write(b.client, [{"id": 2, "amount": 20}])
    assert read_total(a.client) == 21


@pytest.mark.slow
def test_a_node_that_cannot_load_its_rows_is_not_ready_until_it_can(tmp_path, monkeypatch):
    settings = configure("a", ["events"])
    settings["distribution"]["join-timeout"] = "100ms"
    with run_node(tmp_path, settings) as (_, http):
        write(http, [{"id": 1, "amount": 1}, {"id": 2, "amount": 20}], "events")
        write(http, {"where": {"id": 1}}, "events")
    (tmp_path / "plans.duckdb").unlink()
    limit_deletes(monkeypatch, 0)
    with run_node(tmp_path, settings) as (_, http):
        wait_until(lambda: http.get("/actuator/health/readiness").status_code == 503)
        assert "cannot load its rows as of entry 3 of the log: that needs more" in http.get("/actuator/health").text
        monkeypatch.undo()
        wait_until(lambda: http.get("/actuator/health/readiness").status_code == 200)
        wait_until(lambda: query_total(http).get("rows") == [[20]])


@pytest.mark.slow
def test_a_node_without_its_file_gets_rows_and_scenarios_from_the_log(tmp_path):
    """These are the steps of the manual for a damaged file."""
    settings = configure("a", ["events"])
    with run_node(tmp_path, settings) as (context, http):
        write(http, [{"id": 1, "amount": 1}], "events")
        context[Database].create_branch("offer", follow=True).result()
        write(http, [{"id": 2, "amount": 20}], "events", params={"branch": "offer"})
    with run_node(tmp_path, settings):  # from now on, its branch counts as data of the file
        pass
    (tmp_path / "plans.duckdb").rename(tmp_path / "damaged.duckdb")
    (file_id,) = re.findall(r"--app.begin-empty=(\w+)", prepare_node(tmp_path, settings).fails().to_text())
    with run_node(tmp_path, settings | {"app": {"begin-empty": file_id}}) as (_, http):
        wait_until(lambda: query_total(http).get("rows") == [[1]])
        assert read_total(http, "events", branch="offer") == 21


def query_total(http):
    return http.post("/cubes/events/query", json={"measures": ["total"]}).json()


@pytest.mark.acceptance
def test_a_node_with_too_little_memory_names_the_entry_and_goes_on_with_more(tmp_path):
    """These are the steps of the manual. The delete has a row in each block of the engine, and needs 32 MB."""

    def configure_memory(limit):
        settings = configure("a", ["events"])
        settings["database"] |= {"memory-limit": limit, "threads": 1}
        settings["distribution"]["join-timeout"] = "100ms"
        return settings

    def read_health(http, group=""):
        return http.get(f"/actuator/health{group}")

    def await_stall(http, text):
        wait_until(lambda: text in read_health(http).text)
        assert "Raise the limit, and restart the node" in read_health(http).text

    file = tmp_path / "plans.duckdb"
    rows = duckdb.sql("SELECT range % 2000 AS id, 1 AS amount FROM range(4_000_000)").to_arrow_table()
    with run_node(tmp_path, configure_memory("1GB")) as (context, _):
        context[Database].commit([Insert("events", rows)])
    before = shutil.copy(file, tmp_path / "before.duckdb")
    with run_node(tmp_path, configure_memory("1GB")) as (context, _):
        context[Database].commit([delete_where(context[Database].tables["events"], {"id": 1})])
    shutil.copy(before, file)  # as on a node that has not applied the delete
    with run_node(tmp_path, configure_memory("24MB")) as (_, http):
        await_stall(http, "cannot apply entry 3 of the log")
        # Each attempt opens the database again, which interrupts queries.
        result = {}
        wait_until(lambda: result.update(query_total(http)) or "rows" in result)
        assert (result["rows"], result["missing"][0]["reason"]) == ([[4_000_000]], "behind")
        assert read_health(http, "/readiness").status_code == 200
    file.unlink()
    with run_node(tmp_path, configure_memory("24MB")) as (_, http):
        await_stall(http, "cannot load its rows as of entry 3 of the log")
        assert read_health(http, "/readiness").status_code == 503
    for has_file in (False, True):
        if has_file:
            shutil.copy(before, file)
        with run_node(tmp_path, configure_memory("1GB")) as (_, http):
            wait_until(lambda: query_total(http).get("rows") == [[4_000_000 - 2_000]])
            assert read_health(http, "/readiness").status_code == 200
            assert write(http, {"where": {"id": 1}}, "events") == 0
