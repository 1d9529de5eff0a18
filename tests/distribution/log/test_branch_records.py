"""The log approves a following branch only with complete records, and no write to a branch stays on one node."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from app_framework.database import BranchConflictError, Database, Insert, Table
from app_framework.database.errors import ReadOnlyTableError
from app_framework.distribution.log.records import create_id
from app_framework.distribution.log.requests import LogRequest
from app_framework.distribution.protocol.table_write import TableWrite
from tests.distribution.log.small_log import PLACEMENT, MemoryStore, run_small_node


async def send(node, action, **fields):
    await node.appender.append(LogRequest(action, create_id(), "offer", **fields))


async def delete_in_both(node):
    await node.insert(1, 2)
    await send(node, "create", follow=True)
    await send(node, "commit", writes=(TableWrite.of_filters("plans", {"id": 1}, "offer"),))
    await node.delete(1)


def test_a_node_that_has_loaded_a_branch_knows_the_rows_that_it_has_lost():
    async def scenario():
        store = MemoryStore()
        async with run_small_node(store) as first:
            await delete_in_both(first)
        async with run_small_node(store) as second:
            with pytest.raises(BranchConflictError, match=r"no longer has .* \(id\) = \(1\)"):
                await send(second, "fast-forward")

    asyncio.run(scenario())


def test_a_branch_that_was_created_beside_release_0_8_is_refused_once_master_has_changed():
    async def scenario():
        store = MemoryStore()
        async with run_small_node(store) as node:
            await delete_in_both(node)
            store.values["head"] = store.values["head"].replace(',"is_recorded":true', "")
            with pytest.raises(BranchConflictError, match="has not recorded"):
                await send(node, "fast-forward")

    asyncio.run(scenario())


async def edit(node, branch, *changes):
    """Make one commit. A number is a row to insert, and its negative one to delete."""
    writes = [
        TableWrite.of_rows("plans", [{"id": id_}], branch)
        if id_ > 0
        else TableWrite.of_filters("plans", {"id": -id_}, branch)
        for id_ in changes
    ]
    await node.appender.append(LogRequest("commit", create_id(), branch, tuple(writes)))


async def replace_in_rivals(node):
    await node.insert(1)
    for name, id_ in (("offer", 10), ("rival", 20)):
        await node.appender.append(LogRequest("create", create_id(), name, follow=True))
        await edit(node, name, -1, id_)
    await node.insert(1)


@pytest.mark.slow
def test_all_nodes_remove_the_hidden_one_of_equal_rows():
    async def scenario():
        store = MemoryStore()
        async with run_small_node(store) as first:
            await replace_in_rivals(first)
            async with run_small_node(store) as second:
                await send(second, "fast-forward")
                async with run_small_node(store) as third:
                    for node in (first, second, third):
                        with pytest.raises(BranchConflictError, match="no longer has"):
                            await node.appender.append(LogRequest("fast-forward", create_id(), "rival"))
                        assert node.read_ids() == [1, 10]
        assert '"format":2' in store.values["head"]

    asyncio.run(scenario())


@pytest.mark.slow
def test_a_commit_that_writes_and_deletes_a_row_does_not_settle_its_conflict():
    async def scenario():
        store = MemoryStore()
        async with run_small_node(store) as first:
            await delete_in_both(first)
            await edit(first, "offer", 1, -1)
        async with run_small_node(store) as second:
            with pytest.raises(BranchConflictError, match="no longer has"):
                await send(second, "fast-forward")

    asyncio.run(scenario())


@pytest.mark.slow
def test_a_node_that_loads_a_branch_between_the_steps_of_a_settlement_has_its_token_and_settles_it():
    async def scenario():
        store = MemoryStore()
        async with run_small_node(store) as first:
            await delete_in_both(first)
            await edit(first, "offer", 1)
        async with run_small_node(store) as second:
            assert second.database.branches["offer"].token == first.database.branches["offer"].token
            await edit(second, "offer", -1)
            await send(second, "fast-forward")
            assert second.read_ids() == [2]

    asyncio.run(scenario())


def test_only_a_write_that_is_sent_to_all_nodes_changes_the_branch_of_a_whole_copy():
    rates = replace(Table("rates", columns={"id": "bigint"}), whole_copy=replace(PLACEMENT, is_logged=False))
    changes = [Insert("rates", [{"id": 1}])]
    with Database.open(tables=[rates], inline=True) as database:
        database.create_branch("offer").result()
        database.sources.compare_copies(SimpleNamespace(is_shared=lambda _: True))
        with pytest.raises(ReadOnlyTableError, match="Write through a cube that reads the table"):
            database.commit(changes, branch="offer")
        assert database.submit_write(changes, branch="offer", is_sent_to_all=True).result().rows == (1,)
