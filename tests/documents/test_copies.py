"""The copies that a database gets by default, and those that acknowledge a write. Time is virtual."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from app_framework.cluster.state.registry import KEY, Member, Registry
from app_framework.documents.databases import DocumentDatabases
from app_framework.documents.errors import ReplicationTimeoutError
from app_framework.documents.model.change_vector import EMPTY
from app_framework.documents.placement.record import DatabaseRecord, DatabaseReplica
from app_framework.documents.placement.reports import NodeReport, ReplicaReport
from app_framework.documents.placement.supervisor import supervise
from app_framework.documents.storage.database_file import Change
from app_framework.documents.supervisor_loop import DatabaseSupervisor
from app_framework.messaging import Messenger
from app_framework.testing.virtual_time import LoopClock
from tests.documents.nodes import ADA, Nodes, body, virtually

pytestmark = pytest.mark.promise


def states(databases: DocumentDatabases, name: str = "Spade") -> dict[str, str]:
    return {member.node: member.state for member in databases.record(name).members if member.exists}


@asynccontextmanager
async def trio(nodes: Nodes) -> AsyncIterator[tuple[DocumentDatabases, ...]]:
    """Run three nodes with a database that names no copies."""
    async with nodes.node("a") as a, nodes.node("b") as b, nodes.node("c") as c:
        await a.create("Spade")
        await asyncio.sleep(3)
        yield a, b, c


def cut_off(nodes: Nodes) -> None:
    nodes.network.hold("a", "b")
    nodes.network.hold("a", "c")


@virtually
async def test_a_write_is_on_two_of_three_disks_when_it_is_acknowledged(nodes: Nodes) -> None:
    async with trio(nodes) as (a, b, c):
        assert states(a) == dict.fromkeys("abc", "member")
        cut_off(nodes)
        writing = asyncio.create_task(a["Spade"].write([ADA]))
        await asyncio.sleep(5)
        assert not writing.done()
        nodes.network.release("a", "c")
        await writing
        assert body(c) == ADA.body
        assert b.record("Spade").replication_factor == 3


@virtually
async def test_a_write_that_no_responding_member_confirms_times_out_and_stays(nodes: Nodes) -> None:
    async with trio(nodes) as (a, _, _):
        cut_off(nodes)
        with pytest.raises(ReplicationTimeoutError, match=r"only 0 of 1 further copies .* within 15 s"):
            await a["Spade"].write([ADA])
        assert body(a) == ADA.body
        await a["Spade"].write([ADA], replicas=0)


@virtually
async def test_a_lone_survivor_acknowledges_unless_a_number_of_copies_is_demanded(nodes: Nodes) -> None:
    async with trio(nodes) as (a, _, _):
        cut_off(nodes)
        writing = asyncio.create_task(a["Spade"].write([ADA]))
        nodes.inactive = {"b"}
        await asyncio.sleep(4)
        assert not writing.done()
        nodes.inactive = {"b", "c"}
        await asyncio.wait_for(writing, 1)
        await asyncio.wait_for(a["Spade"].write([ADA, ADA]), 0.1)
        with pytest.raises(ReplicationTimeoutError):
            await a["Spade"].write([ADA], replicas=1)


@virtually
async def test_a_write_waits_neither_for_a_copy_that_catches_up_nor_if_it_changes_nothing(nodes: Nodes) -> None:
    async with trio(nodes) as (a, _, _):
        cut_off(nodes)
        await a["Spade"].write([ADA], replicas=0)
        await asyncio.wait_for(a["Spade"].write([Change("users/none", None)]), 0.1)
        await a.registry.change("Spade", lambda record: record.change("b", state="rehab").change("c", state="rehab"))
        await asyncio.sleep(0.1)
        await asyncio.wait_for(a["Spade"].write([ADA]), 0.1)


@virtually
async def test_a_first_member_that_returns_gets_requests_when_it_has_caught_up(nodes: Nodes) -> None:
    async with trio(nodes) as (a, b, c):
        assert [node.list_earlier_members("Spade") for node in (a, b, c)] == [[], ["a"], ["a", "b"]]
        cut_off(nodes)
        nodes.inactive = {"a"}
        await b["Spade"].write([ADA])
        nodes.inactive = set()
        assert [node.list_earlier_members("Spade") for node in (b, c)] == [[], ["b"]]
        for other in "bc":
            nodes.network.release("a", other)
        await asyncio.sleep(1)
        assert [node.list_earlier_members("Spade") for node in (b, c)] == [["a"], ["a", "b"]]
        assert body(a) == ADA.body


@virtually
async def test_nodes_that_join_later_get_the_copies_of_a_database_without_a_number(nodes: Nodes) -> None:
    """Also of one that its node had before the cluster."""
    async with nodes.alone("a") as alone:
        await alone.create("Older")
        await alone.create("Single", replication_factor=1)
    nodes.inactive = {"b", "c"}
    async with nodes.node("a") as a:
        assert [*(await a.create("Spade")).logs] == ["a"]
        await a["Spade"].write([ADA])
        nodes.inactive = set()
        async with nodes.node("b"), nodes.node("c") as c:
            messenger = Messenger(nodes.network.bus("leader"))
            supervisor = DatabaseSupervisor(a, messenger, lambda: "abc", lambda: registry.term, clock=LoopClock())
            registry = Registry.founded("Cluster", "c", Member("a", "u", "", "")).led_by("a", "p")
            await nodes.store.create(KEY, registry.as_bytes())
            supervising = asyncio.create_task(supervisor.run())
            await asyncio.sleep(15)
            supervising.cancel()
            await messenger.close()
            assert states(a) == states(a, "Older") == dict.fromkeys("abc", "member")
            assert states(a, "Single") == {"a": "member"}
            assert body(c) == ADA.body


@virtually
async def test_adding_a_node_that_has_a_copy_changes_nothing(nodes: Nodes) -> None:
    """A script cannot know whether the supervisor was quicker."""
    nodes.inactive = {"b", "c"}
    async with nodes.node("a") as a:
        await a.create("Spade")
        added = await a.add_node("Spade", "b")
        assert ([*added.logs], added.replication_factor) == (["a", "b"], 3)
        assert await a.add_node("Spade", "b") == added


def test_a_node_with_its_limit_of_databases_gets_no_further_copy() -> None:
    records = [
        DatabaseRecord("Spade", "d1", (DatabaseReplica("a", "A-1", exists=True),), replication_factor=3),
        DatabaseRecord("Other", "d2", (DatabaseReplica("b", "B-1", exists=True),), replication_factor=1),
    ]
    reports = {"a": NodeReport(9.0, {"d1": ReplicaReport("A-1", EMPTY)}), "b": NodeReport(9.0, {})}
    for limit, placed in ((1, []), (2, ["b"])):
        proposals = supervise(records, reports, {}, "ab", watching_since_s=0.0, now_s=9.0, databases_max=limit)
        assert [proposal.node for proposal in proposals] == placed
