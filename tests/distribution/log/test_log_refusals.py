"""The log takes no request that it must refuse, and a node takes no entry that does not continue its own rows."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from app_framework.database.commits.request_keys import KeyReusedError
from app_framework.database.errors import (
    BranchConflictError,
    BranchExistsError,
    NoSuchBranchError,
    TooManyCommitsError,
    UnknownTableError,
)
from app_framework.database.versions.receipt import Receipt
from app_framework.distribution.errors import WriteRefusedError
from app_framework.distribution.log import appender, row_log
from app_framework.distribution.log.admission import Obstacle
from app_framework.distribution.log.follower import BranchClashError
from app_framework.distribution.log.payloads import unpack_change
from app_framework.distribution.log.records import FORMAT, Draft, Head, Step, create_id
from app_framework.distribution.log.requests import LackingColumnError, LogRequest
from app_framework.distribution.log.restore import restore_rows
from app_framework.distribution.log.row_log import HEAD, Addition, EntryGoneError, NewerLogError, Outcome, RowLog
from app_framework.distribution.protocol.table_write import TableWrite
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.testing.virtual_time import run_virtually
from tests.distribution.log.small_log import PLANS, MemoryStore, run_small_node

pytestmark = pytest.mark.promise


def build_insert(id_, branch="master", table="plans", request=None):
    return LogRequest("commit", request or create_id(), branch, (TableWrite.of_rows(table, [{"id": id_}], branch),))


def add_branch(name):
    return Addition([Draft(Step("create", branch=name, id=create_id()))])


@asynccontextmanager
async def refused(store, error, reason=None):
    """Expect a refusal that leaves the log as it was."""
    before = dict(store.values)
    with pytest.raises(error, match=reason):
        yield
    assert store.values == before


def test_of_two_appends_at_one_head_only_the_first_counts():
    async def main():
        log = RowLog(MemoryStore())
        head = await log.append(Head.begin(), add_branch("first"))
        assert await log.append(Head.begin(), add_branch("other")) is None
        won = await log.append(head, add_branch("second"))
        assert await log.append(head, replace(add_branch("third"), outcomes={"lost": Outcome("", ())})) is None
        assert await log.read_head(["lost"]) == (won, {})

    run_virtually(main)


def test_entries_that_do_not_lead_to_the_head_are_not_read():
    async def main():
        log = RowLog(store := MemoryStore())
        first = await log.append(Head.begin(), add_branch("first"))
        head = await log.append(first, add_branch("second"))
        assert [entry.id for entry in await log.read_entries(0, head)] == [first.id, head.id]
        with pytest.raises(EntryGoneError):
            await log.read_entries(0, replace(head, id="of a restored log"))
        del store.values[row_log.name_entry(1)]
        with pytest.raises(EntryGoneError):
            await log.read_entries(0, head)

    run_virtually(main)


def test_receipts_are_listed_completely_or_not_at_all(monkeypatch):
    async def main():
        log = RowLog(MemoryStore())
        receipts = [Receipt("files", name, "1") for name in "ab"]
        head = await log.append(Head.begin(), Addition(receipt=receipts[0]))
        assert await log.list_receipts("files") == receipts[:1]
        await log.append(head, Addition(receipt=receipts[1]))
        with pytest.raises(UserError, match="more than 1 receipts"):
            await log.list_receipts("files")

    monkeypatch.setattr(row_log, "RECEIPTS_MAX", 1)
    run_virtually(main)


def test_a_node_does_not_put_the_entries_of_another_history_on_top_of_its_rows():
    """The store was restored, and has grown beyond the node's position since."""

    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            await node.insert(1)
            backup = dict(store.values)
            await node.insert(2)
            store.values = backup
            async with run_small_node(store) as other:
                await other.insert(3)
                await other.insert(4)
            await node.follower.follow()
            assert node.read_ids() == [1, 3, 4]

    run_virtually(main)


def test_a_node_stands_still_before_a_later_format_and_begins_no_lost_log_again():
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            await node.insert(1)
            text = store.values[HEAD]
            store.values[HEAD] = json.dumps(json.loads(text) | {"format": FORMAT + 1})
            with pytest.raises(NewerLogError):
                await node.follower.follow()
            async with refused(store, ServiceUnavailableError, "Upgrade this node"):
                await node.insert(2)
            store.values[HEAD] = text
            await node.follower.follow()
            await node.insert(3)
            store.values = {}
            async with refused(store, ServiceUnavailableError, "no current copy of table 'plans'"):
                await node.insert(4)
            async with refused(store, ServiceUnavailableError, "cannot begin a log"):
                await node.appender.append(LogRequest("create", create_id(), "draft"))
            async with refused(store, ServiceUnavailableError, "cannot begin the log of this table"):
                await node.follower.begin_table("plans")
            assert node.read_ids() == [1, 3]

    run_virtually(main)


def test_no_log_begins_while_another_node_may_have_rows():
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            other = SimpleNamespace(state="loading", obstacle="")
            node.follower._admission._peers.list_statuses = lambda _: {"b": other}
            async with refused(store, ServiceUnavailableError, "waits for another node"):
                await node.insert(1)
            other.state = "ready"
            assert await node.insert(1) == 1

    run_virtually(main)


def test_a_logged_branch_does_not_replace_one_of_this_node():
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            await node.insert(1)
            own = node.database.create_branch("draft").result()
            await RowLog(store).append(node.follower.head, add_branch("draft"))
            with pytest.raises(BranchClashError):
                await node.follower.follow()
            assert node.database.branches["draft"] == own
            node.database.delete_branch("draft").result()
            await node.follower.follow()
            assert (list(node.database.branches), node.follower.stall) == (["draft"], "")

    run_virtually(main)


def test_the_appender_refuses_what_it_cannot_judge_or_store(monkeypatch):
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            append = node.appender.append
            assert [(await append(build_insert(1, request="k"))).rows for _ in range(2)] == [(1,), (1,)]
            async with refused(store, KeyReusedError):
                await append(build_insert(2, request="k"))
            async with refused(store, NoSuchBranchError):
                await append(build_insert(2, "draft"))
            async with refused(store, KeyReusedError):  # as on one node, these come before invalid rows
                await append(build_insert("x", request="k"))
            async with refused(store, NoSuchBranchError):
                await append(build_insert("x", "draft"))
            async with refused(store, ServiceUnavailableError, "table 'notes'"):
                await append(build_insert(2, table="notes"))
            resolver = node.appender.resolver
            with monkeypatch.context() as patch:
                patch.setattr(appender, "WAITING_MAX", 0)
                async with refused(store, TooManyCommitsError):
                    await node.insert(2)
            node.appender.resolver = replace(resolver, obstacles=lambda: {"plans": Obstacle("", can_serve=True)})
            async with refused(store, ServiceUnavailableError, "no current copy"):
                await node.delete(1)
            elsewhere = SimpleNamespace(branches={"Draft": SimpleNamespace(id="")})
            node.appender.resolver = replace(resolver, bytes_max=16, read_records=lambda: {"b": elsewhere})
            async with refused(store, BranchExistsError):
                await append(LogRequest("create", create_id(), "draft"))
            await node.insert(2)
            async with refused(store, WriteRefusedError, "would have 24 bytes"):
                await node.insert(3)
            assert node.read_ids() == [1, 2]

    run_virtually(main)


def test_a_fast_forward_of_the_log_applies_only_what_was_reviewed_and_overwrites_nothing():
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            append = node.appender.append
            await node.insert(1)
            for name in ("draft", "rival"):
                await append(LogRequest("create", create_id(), name))
            seen = node.follower.head.branches["draft"].changed
            await append(build_insert(2, "draft"))
            async with refused(store, BranchConflictError, "since it was reviewed"):
                await append(LogRequest("fast-forward", create_id(), "draft", expected=seen))
            reviewed = node.follower.head.branches["draft"].changed
            await append(LogRequest("fast-forward", create_id(), "draft", expected=reviewed))
            async with refused(store, BranchConflictError, "master was changed"):
                await append(LogRequest("fast-forward", create_id(), "rival"))
            assert node.read_ids() == [1, 2]

    run_virtually(main)


def test_a_node_without_a_column_deletes_nothing_by_it():
    async def main():
        async with run_small_node(MemoryStore()) as node:
            await node.insert(1)
            head = node.follower.head
            wider = replace(head.tables["plans"], columns={"id": "BIGINT", "tag": "VARCHAR"})
            resolver = node.appender.resolver
            assert resolver._find_complete(replace(head, tables={"plans": wider}), "plans", ["id"]).name == "plans"
            with pytest.raises(LackingColumnError, match="'tag'"):
                resolver._find_complete(replace(head, tables={"plans": wider}), "plans", ["tag"])
            with pytest.raises(UserError, match="column 'tag', which this node lacks"):
                unpack_change(PLANS, b"", {"tag": "VARCHAR"})

    run_virtually(main)


def test_a_backup_without_a_table_does_not_empty_it():
    async def main():
        async with run_small_node(store := MemoryStore()) as node:
            await node.insert(1)
            restore = partial(restore_rows, node.follower.copy, node.follower.log, None, MemoryStore())
            async with refused(store, UnknownTableError, "plans"):
                await restore("plan")
            async with refused(store, WriteRefusedError, "no rows of table 'plans'"):
                await restore("plans")
            assert node.read_ids() == [1]

    run_virtually(main)
