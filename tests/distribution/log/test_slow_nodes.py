"""A slow node delays responses, but not the queue. A write waits for as long as its appender makes progress."""

import asyncio
import time
from types import SimpleNamespace

import pytest

from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database import Database, Insert
from app_framework.database.commits.replay import Replay
from app_framework.distribution.errors import UnclearWriteError
from app_framework.distribution.log.peers import CATCH_UP, Peers, Workload
from app_framework.distribution.log.progress import WatchedStore, tag_request
from app_framework.distribution.log.requests import LogReply, LogRequest
from app_framework.distribution.log.row_log import RowLog
from app_framework.distribution.log.sender import RequestSender
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging.errors import MessengerError
from app_framework.olap import delete_where
from app_framework.testing.virtual_time import run_virtually
from tests.distribution.log.committing import app
from tests.distribution.log.planning import configure, read_total, run_node, save, send, write
from tests.distribution.log.small_log import MemoryStore, run_small_node

REQUEST = LogRequest("create", "an id", "offer")


def test_the_queue_does_not_wait_for_other_nodes():
    async def main():
        async with run_small_node(MemoryStore()) as node:
            await node.insert(1, 2, 3)
            node.copies_s = 2
            began_s = loop_time_s()
            assert await asyncio.gather(*map(node.delete, (1, 2, 3))) == [1, 1, 1]
            assert loop_time_s() - began_s == pytest.approx(2)

    run_virtually(main)


@pytest.mark.parametrize(
    ("advancing", "work_s", "outcome"),
    [
        ([REQUEST.id], 60, ("reply", 60, 1)),
        ([REQUEST.id], 600, ("MAYBE_WRITTEN", 100, 1)),
        (["another id"], 60, ("MAYBE_WRITTEN", 15, 2)),
    ],
)
def test_a_request_waits_until_its_deadline_only_while_its_node_reports_progress(advancing, work_s, outcome):
    attempts = []

    async def append(request):
        attempts.append(request)
        await asyncio.sleep(work_s)
        return LogReply()

    async def main():
        workload = Workload(tuple(map(tag_request, advancing)))
        peers = SimpleNamespace(node="a", listed="a", list_appending=lambda _: ["a"], find_workload=lambda _: workload)
        began_s = loop_time_s()
        try:
            await RequestSender(peers, append, 120).send(REQUEST, timeout_s=100)
        except UnclearWriteError as error:
            return error.code, round(loop_time_s() - began_s), len(attempts)
        return "reply", round(loop_time_s() - began_s), len(attempts)

    assert run_virtually(main) == outcome


def test_a_store_that_hangs_or_fails_is_no_progress():
    class CutOffStore(MemoryStore):
        async def read(self, table, keys):
            await asyncio.sleep(5)
            raise ServiceUnavailableError("no majority")

    async def main():
        store = WatchedStore(CutOffStore())
        reading = asyncio.create_task(store.read("log", []))
        seen = []
        for seconds in (1, 2, 3):
            await asyncio.sleep(seconds)
            seen.append(store.responds)
        assert reading.exception() is not None
        await store.list_keys("log", "", 1)
        return [*seen, store.responds]

    assert run_virtually(main) == [True, False, False, True]


@pytest.fixture
def start(distribution, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def start(**more):
        save(tmp_path, configure() | more)
        nodes = distribution.cluster(app)
        write(nodes[0].client, [{"id": id_, "amount": 1} for id_ in range(6)])
        return nodes

    return start


@pytest.mark.slow
def test_a_busy_node_delays_each_kind_of_request_only_once(start, distribution):
    a, b, c = start()

    def time_requests(node, busy):
        busy.run(lambda: busy[Database].submit_commit_job(lambda _: time.sleep(30)) and None)
        commit = {"changes": [{"table": "events", "rows": [{"amount": 1}]}]}
        calls = [
            *(lambda id_=id_: send(node.client, {"where": {"id": id_}}) for id_ in range(4)),
            *[lambda: node.client.post("/commit", json=commit, timeout=90)] * 4,
            lambda: node.client.post("/database/branches", json={"name": busy.name}, timeout=90),
        ]
        began_s = distribution.now
        assert {response.status_code for response in distribution.together(*calls)} == {200}
        seconds = distribution.now - began_s
        distribution.advance("35s")
        return seconds

    assert time_requests(b, busy=c) < 3
    assert time_requests(c, busy=a) < 6, "the appender is busy, so another node takes over"
    assert [(read_total(node.client), read_total(node.client, "events")) for node in (a, b, c)] == [(2, 8)] * 3


@pytest.mark.slow
@pytest.mark.parametrize("failures", [pytest.param(1, marks=pytest.mark.promise), 2, 100])
@pytest.mark.parametrize("route", ["rows", "commit"])
def test_a_node_that_fails_to_read_the_log_shows_its_own_write(start, distribution, monkeypatch, route, failures):
    _, b, _ = start()
    distribution.advance("30s")
    log = b[Database].log.log.joined.follower.log
    really_read = RowLog.read_head
    really_call = Peers.call
    known, _ = b.run(log.read_head)
    errors = [ServiceUnavailableError("the store is overloaded")] * failures

    async def read_head(reading, *arguments):
        found = await really_read(reading, *arguments)
        if reading is log and found[0].id != known.id:
            await asyncio.sleep(0.1)
            if errors:
                raise errors.pop()
        return found

    async def lose_call(peers, node, endpoint, *arguments):
        if (node, endpoint) == (b.name, CATCH_UP):
            raise MessengerError("the call was lost")
        return await really_call(peers, node, endpoint, *arguments)

    monkeypatch.setattr(RowLog, "read_head", read_head)
    rows = [{"id": 9, "amount": 1}]
    if route == "rows":
        write(b.client, rows)
    else:
        # A commit reads the log by itself too. Beside the reading that the appender causes, one of them would succeed.
        monkeypatch.setattr(Peers, "call", lose_call)
        b.client.post("/commit", json={"changes": [{"table": "plans", "rows": rows}]}).raise_for_status()
    assert read_total(b.client) == 7


@pytest.mark.slow
def test_a_write_waits_behind_a_long_load_until_the_deadline_of_its_request(start, distribution, monkeypatch):
    a, b, _ = start(server={"request-timeout": "60s"})
    write(a.client, [{"amount": 1}], "events")
    really_apply = Replay.apply
    load_s = 20  # for the trial, and again for the commit

    def apply(replay, branch, change):
        time.sleep(load_s if change.table == "events" else 0)
        return really_apply(replay, branch, change)

    def write_later():
        time.sleep(1)
        began_s = distribution.now
        response = send(b.client, [{"id": 9, "amount": 1}], key=f"after {load_s}")
        return response.json().get("code", "written"), round(distribution.now - began_s)

    monkeypatch.setattr(Replay, "apply", apply)
    load, small = distribution.together(lambda: send(a.client, [{"amount": 1}], "events"), write_later)
    assert (load.status_code, small) == (200, ("written", 39))
    load_s = 40
    load, (code, seconds) = distribution.together(lambda: send(a.client, [{"amount": 1}], "events"), write_later)
    assert (load.json()["code"], code, seconds >= 59) == ("MAYBE_WRITTEN", "MAYBE_WRITTEN", True)


@pytest.mark.slow
def test_a_new_leader_does_not_wait_again_for_the_nodes_that_it_has_heard(start, distribution):
    nodes = start()
    distribution.advance("10s")
    leader = distribution.leader
    distribution.kill(leader)
    began_s = distribution.now
    write(next(node for node in nodes if node is not leader).client, [{"id": 9}])
    assert distribution.now - began_s < 4


@pytest.mark.slow
def test_the_most_changes_of_a_commit_become_a_few_steps(tmp_path):
    with run_node(tmp_path, configure("a")) as (context, http):
        database = context[Database]
        changes = []
        for id_ in range(250):
            for table in ("plans", "events"):
                changes.append(Insert(table, [{"id": id_, "amount": 1}]))
                changes.append(delete_where(database.tables[table], {"id": id_ - 100}))
        assert database.commit(changes).rows == (*[1, 0] * 200, *[1, 1] * 300)
        assert read_total(http) == read_total(http, "events") == 100
        follower = database.log.log.joined.follower
        (entry,) = context.call(follower.log.read_entries(follower.head.number - 1, follower.head))
        assert len(entry.steps) <= 6
