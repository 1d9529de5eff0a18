"""A node follows the log only with a table that fits it, and sends its requests to the node that fits best."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.commits.request import CommitRequest
from app_framework.database.versions.receipt import Receipt
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.limits import DistributionLimits
from app_framework.distribution.log import compactor
from app_framework.distribution.log.checks import check_local_copy
from app_framework.distribution.log.local_copy import LocalCopy
from app_framework.distribution.log.peers import Peers, PeerStatus, TableStatus, Workload
from app_framework.distribution.log.records import FORMAT, Draft, Head, Payload, Step, create_id
from app_framework.distribution.log.requests import LogRequest
from app_framework.distribution.log.restore import restore_rows
from app_framework.distribution.log.row_log import Addition, RowLog
from app_framework.distribution.log.table_feed import LoggedTableFeed
from app_framework.distribution.log.table_rows import TableRows
from app_framework.distribution.protocol.table_write import TableWrite
from app_framework.errors import UserError
from app_framework.testing.virtual_time import run_virtually
from tests.distribution.log.small_log import PLACEMENT, PLANS, MemoryStore, SmallNode, run_small_node

pytestmark = pytest.mark.promise
TAGGED = replace(Table("plans", columns={"id": "bigint", "tag": "text"}), whole_copy=PLACEMENT)


@pytest.mark.parametrize(
    ("columns", "key", "obstacle"),
    [
        ({"id": "bigint", "tag": "text"}, [], ""),
        ({"id": "bigint"}, ["id"], "its log has no key"),
        ({"id": "date"}, [], "its log has column 'id' as bigint"),
    ],
)
def test_a_table_with_another_key_or_type_does_not_follow_the_log(columns, key, obstacle):
    async def main():
        async with run_small_node(store := MemoryStore()) as first:
            await first.insert(1, 1)
        before = dict(store.values)
        table = replace(Table("plans", columns=columns, key=key), whole_copy=PLACEMENT)
        with Database.open(tables=[table], inline=True) as database:
            node = SmallNode(database, store)
            await node.follower.follow()
            feed = LoggedTableFeed("plans", node.follower)
            feed.note_reading(None)
            assert feed.obstacle.partition(".")[0] == obstacle
            assert (node.read_ids(), feed.state.is_caught_up) == (([], False) if obstacle else ([1, 1], True))
            assert store.values == before
            node.follower.stall = "its disk is full"
            assert feed.obstacle.startswith(obstacle or "its disk is full")
            await node.follower.stop()

    run_virtually(main)


def test_the_refusal_of_a_full_table_names_only_the_branches_that_the_caller_may_use():
    def check(_caller, change):
        if change.branch == "secret":
            raise UserError("not for you")

    async def main():
        async with run_small_node(MemoryStore()) as node:
            await node.insert(1)
            for name in ("draft", "secret"):
                await node.appender.append(LogRequest("create", create_id(), name))
                write = TableWrite.of_rows("plans", [{"id": 2}], name)
                await node.appender.append(LogRequest("commit", create_id(), name, (write,)))
            resolver = node.appender.resolver
            node.appender.resolver = replace(resolver, guard=SimpleNamespace(check=check), bytes_max=8)
            with pytest.raises(WriteRefusedError, match="draft") as refused:
                await node.insert(3)
            assert "secret" not in str(refused.value)

    run_virtually(main)


def test_the_first_origin_of_a_branch_stays():
    async def main():
        log = RowLog(MemoryStore())
        await log.append(Head.begin(), Addition([Draft(Step("create", branch="draft", id="b"))]))
        assert [await log.settle_origin(id_, "") for id_ in ("b", "unknown")] == ["", None]
        assert [await log.settle_origin("b", known) for known in ("first", "second", "")] == ["first"] * 3

    run_virtually(main)


def hear(peers, node, state="current", columns="same", incarnation="1"):
    return peers._note(PeerStatus(node, incarnation, {"plans": TableStatus(state, columns, "", "")}, FORMAT))


@pytest.fixture
def peers(monkeypatch):
    """Node `d` without a network. It lists the nodes whose calls it gives up in `abandoned`."""
    monkeypatch.setattr("app_framework.distribution.log.peers.DataCubeClient", lambda *_: None)
    monkeypatch.setattr("app_framework.distribution.log.peers.Beacon", {str: lambda *_: SimpleNamespace(hear=id)})
    monkeypatch.setattr("app_framework.distribution.log.peers.loop_time_s", lambda: 0)
    changed = []
    subjects = SimpleNamespace(announcements="")
    context = SimpleNamespace(node="d", messenger=None, subjects=subjects, limits=DistributionLimits())
    peers = Peers(context, "abcd", dict, Workload, changed.append)
    peers.changed = changed
    peers.abandoned = []
    peers._abandon = peers.abandoned.append
    return peers


def test_requests_prefer_a_current_node_with_the_same_columns(peers):
    hear(peers, "a", "behind")
    hear(peers, "b", columns="other")
    hear(peers, "d")
    assert not peers.is_complete
    hear(peers, "c", "unlisted")
    assert peers.is_complete
    assert peers.list_appending(["plans"]) == ["d", "b", "a"]
    assert peers.list_following(["plans"]) == ["a", "b", "d"]
    assert peers.list_appending(["plans", "notes"]) == []
    assert [peers.has_better_judge(node, ["plans"]) for node in "ab"] == [False, True]


def test_calls_to_a_node_fail_as_soon_as_it_has_started_again(peers):
    assert [hear(peers, "a"), hear(peers, "a"), peers.abandoned] == [True, False, []]
    assert [hear(peers, "a", incarnation="2"), peers.abandoned] == [True, ["a"]]
    assert peers.changed == ["plans"], "only a change of a table's status is passed on"


def test_rows_enter_the_log_only_within_its_limit_and_with_their_receipts():
    receipt = Receipt("files", "a.csv", "1")

    async def main():
        store = MemoryStore()
        with Database.open(tables=[PLANS], inline=True) as database:
            request = CommitRequest(
                [Insert("plans", [{"id": 1}, {"id": 2}])], "refuse", "master", receipt, new_version=False
            )
            database.submit_job(lambda cursor: database.writer.commit(cursor, [request]), 60).result()
            assert [len(list(check_local_copy(LocalCopy(database), limit))) for limit in (16, 15)] == [0, 1]
            node = SmallNode(database, store)
            await node.follower.follow()
            await node.follower.stop()
        log = RowLog(store)
        assert await log.list_receipts("files") == [receipt]
        await log.copy_receipts("notes", [Receipt("files", "b.csv", "1")])
        assert await log.list_receipts("files") == [receipt], "the log lacks that table"
        async with run_small_node(store) as other:
            assert other.read_ids() == [1, 2]

    run_virtually(main)


@asynccontextmanager
async def start_node(file, store, table, **options):
    with Database.open(file, tables=[table], inline=True, **options) as database:
        node = SmallNode(database, store)
        await node.follower.follow()
        yield node
        await node.follower.stop()


async def write_tagged_row(store):
    async with start_node(":memory:", store, TAGGED) as node:
        appending = asyncio.create_task(node.appender.run())
        await node._commit(TableWrite.of_rows("plans", [{"id": 1, "tag": "a"}], "master"))
        appending.cancel()


def test_a_node_that_declares_a_further_column_loads_its_values(tmp_path):
    async def main():
        await write_tagged_row(store := MemoryStore())
        for table, rows in [(PLANS, [(1,)]), (TAGGED, [(1, "a")])]:
            async with start_node(tmp_path / "plans.duckdb", store, table) as node:
                assert node.database.query("SELECT * FROM plans") == rows

    run_virtually(main)


def test_the_snapshot_of_a_node_without_a_column_keeps_its_values(monkeypatch):
    monkeypatch.setattr(compactor, "COMPACT_ENTRIES", 1)

    async def main():
        await write_tagged_row(store := MemoryStore())
        async with run_small_node(store) as narrow:
            await compactor.LogCompactor(narrow.follower)._compact()
        async with start_node(":memory:", store, TAGGED) as node:
            assert node.follower.head.snapshot.number == node.follower.head.number
            assert node.database.query("SELECT * FROM plans") == [(1, "a")]

    run_virtually(main)


def test_an_empty_node_that_discards_a_table_takes_its_rows_from_the_log():
    async def main():
        await write_tagged_row(store := MemoryStore())
        with Database.open(tables=[PLANS], inline=True) as database:
            node = SmallNode(database, store)
            node.follower._admission._given_up.add("plans")
            await node.follower.follow()
            await node.follower.stop()
            assert node.read_ids() == [1]

    run_virtually(main)


def test_a_column_that_was_discarded_without_the_placement_leaves_the_log(tmp_path):
    async def main():
        await write_tagged_row(store := MemoryStore())
        file = tmp_path / "plans.duckdb"
        async with start_node(file, store, TAGGED):
            pass
        Database.open(file, tables=[Table("plans", columns={"id": "bigint"})], discard=["plans.tag"]).close()
        async with start_node(file, store, PLANS) as node:
            assert (node.follower.head.tables["plans"].columns.keys(), node.read_ids()) == ({"id"}, [1])

    run_virtually(main)


def test_a_restore_names_the_columns_that_it_leaves_out():
    async def main():
        await write_tagged_row(backup := MemoryStore())
        log = RowLog(backup)
        await log.append((await log.read_head())[0], Addition([Draft(Step("create", branch="draft", id="b"))]))
        async with run_small_node(MemoryStore()) as node:
            await node.insert(2)
            sender = SimpleNamespace(send=lambda request, *_: node.appender.append(request))
            notes = await restore_rows(node.follower.copy, node.follower.log, sender, backup, "plans")
            assert node.read_ids() == [1]
            assert any(note.endswith("not restored: tag.") for note in notes)

    run_virtually(main)


def test_a_snapshot_leaves_out_a_branch_that_the_database_has_lost():
    async def main():
        async with run_small_node(MemoryStore()) as node:
            await node.insert(1)
            await node.appender.append(LogRequest("create", create_id(), "draft"))
            node.database.submit_job(lambda cursor: node.database.writer.delete_branch(cursor, "draft"), 60).result()
            assert (await node.follower.copy.export(["plans"]))[1]["plans"].size == 8

    run_virtually(main)


def test_a_column_leaves_the_log_only_when_it_is_discarded():
    async def main():
        store = MemoryStore()
        await write_tagged_row(store)
        async with start_node(":memory:", store, PLANS) as node:
            assert node.follower.head.tables["plans"].columns.keys() == {"id", "tag"}
            node.follower._admission._given_up.add("plans.tag")
            node.follower._admission._undecided.add("plans")
            await node.follower.follow()
            assert (node.follower.head.tables["plans"].columns.keys(), node.read_ids()) == ({"id"}, [1])

    run_virtually(main)


def test_changes_made_without_the_placement_replace_the_log_only_if_it_has_not_moved(tmp_path):
    async def main():
        store = MemoryStore()
        async with run_small_node(store) as other:
            await other.insert(1)
            for name in ("first", "second"):
                async with start_node(tmp_path / f"{name}.duckdb", store, PLANS):
                    pass
            for name, id_ in (("first", 2), ("second", 3)):
                file = tmp_path / f"{name}.duckdb"
                with Database.open(file, tables=[Table("plans", columns={"id": "bigint"})], inline=True) as alone:
                    alone.commit([Insert("plans", [{"id": id_}])])
                async with start_node(file, store, PLANS) as node:
                    assert (node.read_ids(), bool(node.follower.obstacles)) == ([1, id_], name == "second")
            await other.follower.follow()
            assert other.read_ids() == [1, 2]

    run_virtually(main)


def test_a_delete_lets_a_table_grow_only_by_what_frozen_branches_retain():
    def estimate(head):
        steps = [Step("change", "plans"), Step("change", "plans", deletes_by={}), Step("change", "plans", "draft")]
        return [head.estimate_growth(step, Payload(b"", {}, 8, 1)) for step in steps]

    assert estimate(Head.begin()) == [8, 0, 16]
    assert estimate(Head.begin().add("e", [Draft(Step("create", branch="draft"))], {})) == [24, 8, 16]


def test_a_node_is_occupied_while_its_readings_or_its_commits_wait():
    def is_occupied(commits, readings):
        copy = SimpleNamespace(_commits=SimpleNamespace(is_occupied=commits))
        copy.readings = SimpleNamespace(is_occupied=readings)
        return LocalCopy.is_occupied.fget(copy)

    assert [is_occupied(*waits) for waits in [(False, False), (True, False), (False, True)]] == [False, True, True]


def test_a_load_gives_up_when_its_log_is_lost_meanwhile():
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            await node.insert(1)
            head = node.follower.head
            store.values = {}
            await node.follower._admission._load("plans", head, head.tables["plans"], TableRows())
            assert (await RowLog(store).read_head())[0] is None

    run_virtually(main)
