"""The log approves a following branch only with complete records, and no write to a branch stays on one node."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from app_framework.database import BranchConflictError, Database, Insert, Table
from app_framework.database.database import core_of
from app_framework.database.errors import ReadOnlyTableError
from app_framework.database.model.schema import with_whole_copy
from app_framework.distribution.writing.table_write import TableWrite
from app_framework.distribution.written.records import create_id
from app_framework.distribution.written.requests import LogRequest
from tests.distribution.written.small_log import PLACEMENT, MemoryStore, run_small_node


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
        async with run_small_node(MemoryStore(), SimpleNamespace(lacking=lambda _: ["b"])) as node:
            await delete_in_both(node)
            with pytest.raises(BranchConflictError, match="has not recorded"):
                await send(node, "fast-forward")

    asyncio.run(scenario())


def test_only_a_write_that_is_sent_to_all_nodes_changes_the_branch_of_a_whole_copy():
    rates = with_whole_copy(Table("rates", columns={"id": "bigint"}), replace(PLACEMENT, is_logged=False))
    changes = [Insert("rates", [{"id": 1}])]
    with Database.open(tables=[rates], inline=True) as database:
        database.create_branch("offer").result()
        core_of(database).sources.compare_copies(SimpleNamespace(is_shared=lambda _: True))
        with pytest.raises(ReadOnlyTableError, match="Write through a cube that reads the table"):
            database.commit(changes, branch="offer")
        assert core_of(database).submit_write(changes, branch="offer", is_sent_to_all=True).result().rows == (1,)
