"""The sender of a write learns whether it is refused, may count, or was never sent."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.tabular.row_problems import RowProblem
from app_framework.client.cube_writes import BranchChange
from app_framework.database import Condition, Database, Delete, Insert, Table
from app_framework.database.commits.commit_log import Sender
from app_framework.database.errors import (
    BranchConflictError,
    BranchExistsError,
    InvalidRowsError,
    MemoryLimitError,
    NoSuchBranchError,
    TooManyCommitsError,
)
from app_framework.database.incoming.row_formats import RowFormatError, UnreadableBodyError
from app_framework.database.versions.receipt import Receipt
from app_framework.database.versions.reviews import Review
from app_framework.distribution.errors import UnclearWriteError, WriteRefusedError, WriteUnavailableError
from app_framework.distribution.limits import DistributionLimits
from app_framework.distribution.log.cluster_log import ClusterLog
from app_framework.distribution.log.database_access import CHANGES_MAX, BlockingCallError, DatabaseAccess
from app_framework.distribution.log.requests import LackingColumnError, LogReply, LogRequest
from app_framework.distribution.log.sender import RequestSender
from app_framework.distribution.protocol.json_documents import read_json, write_json
from app_framework.distribution.protocol.table_write import TableWrite
from app_framework.errors import ServiceUnavailableError
from app_framework.messaging.errors import NoRespondersError, RemoteError
from app_framework.messaging.wire import facts_of
from app_framework.olap.errors import QueryError, QueryProblem
from app_framework.testing.virtual_time import run_virtually
from tests.distribution.log.small_log import PLACEMENT, PLANS, MemoryStore, run_small_node

pytestmark = pytest.mark.promise
FEED = SimpleNamespace(obstacle="", state=SimpleNamespace(is_caught_up=True, error=None))
APPENDED = LogReply((1,), {"b": 7})
NAMED_REFUSALS = (MemoryLimitError(None, "commit"), UnreadableBodyError.of(RowFormatError("csv", "is empty")))


@pytest.mark.parametrize(
    "refusal",
    [
        LackingColumnError("plans", "tag", "VARCHAR"),
        InvalidRowsError("plans", (RowProblem(1, "id", "is not a number"),)),
        QueryError.of([QueryProblem("UNKNOWN_NAME", "where", "there is no such column")]),
        NoSuchBranchError("draft"),
        BranchExistsError("draft"),
        BranchConflictError("draft", "master was changed"),
    ],
    ids=type,
)
def test_the_refusal_of_another_node_is_raised_with_its_class_and_text(refusal):
    APPENDED.check("draft")
    received = read_json(LogReply, write_json(LogReply.of_refusal(refusal)), "a reply")
    with pytest.raises(type(refusal)) as raised:
        received.check("draft")
    assert (type(raised.value), str(raised.value)) == (type(refusal), str(refusal))


def send(**outcomes):
    """Send a request from node `a` to nodes that reply or raise. Return the outcome and the nodes that were tried."""
    tried = []

    async def reply(node):
        tried.append(node)
        if isinstance(outcomes[node], Exception):
            raise outcomes[node]
        return outcomes[node]

    async def call(node, *_):
        return [write_json(await reply(node))]

    peers = SimpleNamespace(node="a", listed=list(outcomes), list_appending=lambda _: list(outcomes), call=call)
    peers.messenger = SimpleNamespace(max_payload=1 << 20)
    sender = RequestSender(peers, lambda _: reply("a"), 1)
    try:
        outcome = run_virtually(sender.send, LogRequest("create", "id", "draft"))
    except Exception as error:
        outcome = type(error)
    return outcome, "".join(dict.fromkeys(tried))


@pytest.mark.parametrize(
    ("failure", "outcome"),
    [
        (NoRespondersError("append"), WriteUnavailableError),
        (TimeoutError(), UnclearWriteError),
        (RemoteError("append", "NO_QUORUM", "no majority"), UnclearWriteError),
        (ServiceUnavailableError("it is stopping"), UnclearWriteError),
    ],
)
def test_a_write_that_may_count_is_never_reported_as_refused(failure, outcome):
    assert send(a=failure, b=APPENDED) == (APPENDED, "ab")
    assert send(a=failure, b=NoRespondersError("append")) == (outcome, "ab")


@pytest.mark.parametrize(
    ("failure", "outcome"),
    [
        (RemoteError("append", "FORBIDDEN", "not for you"), WriteRefusedError),
        (RemoteError("append", "TOO_LARGE", "the body is too large"), WriteRefusedError),
        *((RemoteError("append", error.code, "other words", facts_of(error)), type(error)) for error in NAMED_REFUSALS),
    ],
)
def test_a_refused_write_is_not_offered_to_the_next_node(failure, outcome):
    assert send(b=failure, c=APPENDED) == (outcome, "b")


def open_access(database):
    log = ClusterLog("a", database, MemoryStore(), None, None, DistributionLimits(), dict, print)
    return DatabaseAccess(log, can_freeze=True)


def submit(access, changes):
    return access.submit_commit(changes, "master", None, new_version=False, timeout_s=60)


def test_what_no_entry_can_hold_is_refused_before_it_is_sent():
    insert = Insert("plans", [{"id": 1}])
    with Database.open(tables=[PLANS, Table("notes", columns={"id": "bigint"})], inline=True) as database:
        access = open_access(database)
        assert [access.takes([table], "master") for table in ("plans", "notes")] == [True, False]
        with pytest.raises(WriteRefusedError, match="Commit them separately"):
            access.takes(["plans", "notes"], "master")
        with pytest.raises(WriteRefusedError, match="at most 1,000 changes"):
            submit(access, [insert] * (CHANGES_MAX + 1))
        with pytest.raises(WriteRefusedError, match="do not exchange SQL"):
            submit(access, [Delete("plans", Condition("random() < 0.5"))])
        with pytest.raises(NoSuchBranchError):
            run_virtually(access.change_branch, BranchChange("delete", "master"), None)
        with pytest.raises(WriteUnavailableError, match="has not joined"):
            submit(access, [insert] * CHANGES_MAX)


def join(node):
    """Return the access of a small node to its log, which sends all requests to the node's own appender."""

    async def await_copies(_branch, _tables, versions):
        return versions

    access = open_access(node.database)
    access.log.copy = node.follower.copy
    access.log.await_copies = await_copies
    access.log.membership = SimpleNamespace(
        loop=asyncio.get_running_loop(),
        follower=node.follower,
        feeds={},
        sender=SimpleNamespace(send=lambda request, _: node.appender.append(request)),
        tasks=BackgroundTasks("the requests", expected=(Exception,)),
    )
    return access


def test_a_commit_neither_blocks_the_event_loop_nor_waits_in_an_endless_queue():
    async def main():
        async with run_small_node(MemoryStore()) as node:
            access = join(node)
            capacity = node.database.limits.commit_queue_size
            blocking = submit(access, [Insert("plans", [{"id": 1}])])
            with pytest.raises(BlockingCallError):
                blocking.result()
            await submit(access, [Insert("plans", [{"id": 2}])]).wait()
            waiting = [submit(access, [Insert("plans", [{"id": 3}])]) for _ in range(capacity + 1)]
            with pytest.raises(TooManyCommitsError):
                submit(access, [Insert("plans", [{"id": 4}])])
            for pending in waiting:
                pending.future.cancel()
            with pytest.raises(ServiceUnavailableError, match="before the outcome was known"):
                waiting[0].result()
            await access.log.joined.tasks.stop()
            assert node.read_ids() == [2]

    run_virtually(main)


def refuse_tables(tables):
    raise PermissionError(*tables)


def test_a_node_approves_no_branch_that_it_has_not_seen_as_the_caller_has():
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            access = join(node)
            await node.insert(1)
            seen = (await access.create_branch("draft", None, None, follow=False).wait()).version
            changes = [Insert("plans", [{"id": 2}])]
            await access.submit_commit(changes, "draft", None, new_version=False, timeout_s=60).wait()
            reviewed = Review(node.database.branches["draft"].version)
            with pytest.raises(NoSuchBranchError, match=r"Did you mean.*draft"):
                await access.submit_commit(changes, "drafd", None, new_version=False, timeout_s=60).wait()
            with pytest.raises(BranchConflictError, match=f"not at {seen}"):
                await access.fast_forward("draft", Review(seen), None, None).wait()
            access.log.membership.feeds = {"plans": FEED}
            assert node.follower.head.id in access.log._read_statuses()["plans"].progress
            access.log.membership.feeds = {}
            with pytest.raises(ServiceUnavailableError, match="no current copy of these tables"):
                await access.log.reach_version("master", ["notes"])
            with pytest.raises(PermissionError, match="plans"):
                await access.fast_forward("draft", reviewed, Sender(None, check_tables=refuse_tables), None).wait()
            values, store.values = store.values, None
            with pytest.raises(WriteUnavailableError, match="cannot read the log now"):
                await access.fast_forward("draft", reviewed, None, None).wait()
            store.values = values
            assert node.read_ids() == [1]
            await access.fast_forward("draft", reviewed, None, None).wait()
            assert node.read_ids() == [1, 2]

    run_virtually(main)


def test_a_node_that_only_knows_the_tables_appends_nothing_and_says_so():
    elsewhere = replace(Table("plans", columns={"id": "bigint"}), whole_copy=replace(PLACEMENT, is_stored=False))
    for table, state in [(PLANS, "current"), (elsewhere, "unlisted")]:
        with Database.open(tables=[table], inline=True) as database:
            log = open_access(database).log
            log.membership = SimpleNamespace(feeds={"plans": FEED})
            assert log._read_statuses()["plans"].state == state
    with pytest.raises(ServiceUnavailableError, match="no copy of the written tables"):
        run_virtually(log._append, LogRequest("create", "id", "draft"))


def test_a_node_reports_a_version_only_after_it_has_applied_the_newest_entries():
    async def main():
        async with run_small_node(store := MemoryStore()) as node, run_small_node(store) as other:
            access = join(node)
            await other.insert(1)
            await other.appender.append(LogRequest("create", "id", "draft"))
            assert await access.log.reach_version("master", ["plans"]) == node.database.version
            assert node.read_ids() == [1]
            _, last_entry, _ = await node.follower.copy.read_branch("draft")
            assert last_entry == other.follower.head.id, "a fast-forward sends it, so that later changes are noticed"
            access.log.membership = None
            assert not access.late_branches

    run_virtually(main)


def test_only_a_single_write_without_further_wishes_can_share_an_entry():
    write = TableWrite.of_rows("plans", [{"id": 1}], "master")
    plain = LogRequest("commit", "id", writes=(write,))
    assert plain.is_plain
    for wish in [
        {"action": "replace"},
        {"writes": (write, write)},
        {"receipt": Receipt("a", "b", "c")},
        {"new_version": True},
    ]:
        assert not replace(plain, **wish).is_plain
