"""Nodes that run, and cannot reach the others for a while: who leads afterwards, and what everybody says about it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from app_framework.cluster.http.verdict import verdict
from app_framework.cluster.membership.recovery import recover
from app_framework.testing.virtual_time import run_virtually
from tests.cluster.nodes import World, refused, world
from tests.examples import sample

pytestmark = pytest.mark.slow


def run(folder: Path, scenario: Callable[[World], Awaitable[None]]) -> None:
    async def within() -> None:
        async with world(folder) as nodes:
            await scenario(nodes)

    run_virtually(within)


def leads(nodes: World) -> list[tuple[int, str, str]]:
    """Return who took the leadership, in which term and why, the first one first."""
    decisions = nodes.agents["a"].decisions()
    return [(each.term, each.node, each.reason) for each in reversed(decisions) if each.command == "lead"]


@pytest.mark.parametrize(
    ("away", "cut_s"), sample(3, [("b", 12.1), ("c", 12.6), ("c", 3.0), ("b", 3.0), ("b", 12.6), ("c", 12.1)])
)
def test_a_follower_that_returns_leaves_the_lead_to_the_living_leader(away: str, cut_s: float, tmp_path: Path) -> None:
    """What it saw of the lease before it was cut off says nothing about the present. It is cut off twice."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        session = nodes.agents[away].session
        assert session is not None
        for _ in range(2):
            nodes.network.split({away})
            session.registry_store.follower.stop()
            await asyncio.sleep(cut_s)
            nodes.network.heal()
            await asyncio.sleep(2)  # its connection to the voting servers returns later than its other ones
            session.registry_store.follower.follow(session.registry_store.store)
            await nodes.until(lambda: nodes.agree(3))
        assert leads(nodes) == [(1, "a", "the cluster is new")]

    run(tmp_path, scenario)


@pytest.mark.parametrize("follower", ["b", "c"])
def test_a_leader_that_one_follower_cannot_reach_goes_on(follower: str, tmp_path: Path) -> None:
    """It renews its lease, which that follower sees. Otherwise the two would take the lead from each other for ever."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        nodes.network.hold("a", follower)
        await asyncio.sleep(30)
        nodes.network.release("a", follower)
        await nodes.until(lambda: nodes.agree(3))
        assert leads(nodes) == [(1, "a", "the cluster is new")]

    run(tmp_path, scenario)


@pytest.mark.parametrize("away_s", sample(2, [12.4, 21.0, 5.0, 9.0]))
def test_a_leader_that_could_not_renew_because_no_server_responded_leads_again(away_s: float, tmp_path: Path) -> None:
    """The voting servers elect for some seconds. Nobody could have renewed a lease then."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        (quorum,) = (each for each in nodes.hub.quorums.values() if each.created)
        servers = set(quorum.up)
        quorum.up.clear()
        await asyncio.sleep(away_s)
        quorum.up |= servers
        await nodes.until(lambda: nodes.agree(3))
        await asyncio.sleep(15)
        assert {node for _, node, _ in leads(nodes)} == {"a"}
        assert {reason for term, _, reason in leads(nodes) if term > 1} <= {
            "this node was the leader and could not renew its lease in time"
        }

    run(tmp_path, scenario)


def test_a_node_that_is_cut_off_says_so_and_not_that_the_others_are_down(tmp_path: Path) -> None:
    """It cannot know whether they run."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        nodes.network.split({"c"})
        view = nodes.agents["c"].view
        await nodes.until(lambda: verdict(view()).level == "no-quorum")
        a, b = (f"{node} ({nodes.url(node)})" for node in "ab")
        advice = f"Start {a} or {b}, or repair the network between them and c."
        assert view().advice == advice
        assert f" c cannot reach a and b. {advice} It recovers automatically" in verdict(view()).summary
        assert {node.id: node.status for node in view().nodes}["c"] == "ACTIVE"
        assert f"{advice} It recovers automatically" in str(await refused(nodes.agents["c"].deregister("a")))

    run(tmp_path, scenario)


def test_a_node_that_the_leader_does_not_hear_does_not_call_itself_inactive(tmp_path: Path) -> None:
    """Only one direction of the network is broken."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        nodes.network.faults("c", "a", drop=1.0, one_way=True)
        await nodes.until(lambda: nodes.agents["a"].decisions()[0].reason.startswith("no heartbeat"))
        await asyncio.sleep(5)
        summary = verdict(nodes.agents["c"].view()).summary
        assert summary == (
            "a leads in term 1. It has received no recent heartbeat from c. If this persists, check the network "
            "from c to a."
        )

    run(tmp_path, scenario)


def test_a_port_that_is_closed_for_messages_is_named(tmp_path: Path) -> None:
    """The other node responds over HTTP, so it need not be started."""

    async def scenario(nodes: World) -> None:
        await nodes.start("a")
        second = await nodes.start("b", "a")
        await nodes.until(lambda: nodes.agree(2))
        nodes.network.faults("a", "b", drop=1.0)
        await nodes.until(lambda: "but its messenger at a cannot be reached" in second.view().advice)

    run(tmp_path, scenario)


@pytest.mark.parametrize("restarts", [False, True])
def test_whoever_has_the_only_copy_names_the_recovery(restarts: bool, tmp_path: Path) -> None:
    """The founder of two nodes lost its disk, and runs again with an empty folder."""

    async def scenario(nodes: World) -> None:
        await nodes.start("a")
        second = await nodes.start("b", "a", folder="b/cluster")
        await nodes.until(lambda: nodes.agree(2))
        await asyncio.sleep(2)  # the copy is written once a second
        await nodes.kill("a")
        if restarts:
            await nodes.kill("b")
        await nodes.start("a", "b", folder="empty", expects=2)
        if restarts:
            second = await nodes.start("b", "a", folder="b/cluster", expects=2)
        await nodes.until(lambda: second.view().quorum.is_lost)
        summary = verdict(second.view()).summary
        assert f"a ({nodes.url('a')}) runs with a new data folder, so it is not the member that it was" in summary
        assert "stop b, run 'af cluster recover' on its data folder, and start it again" in summary
        assert "recovers automatically" not in summary
        assert "af cluster recover" in str(await refused(second.deregister("a")))

        await nodes.kill("b")
        recover(tmp_path / "b", "Cluster")
        await nodes.start("b", "a", folder="b/cluster", expects=2)
        await nodes.until(lambda: nodes.agree(2))

    run(tmp_path, scenario)


def test_one_new_disk_of_three_needs_a_deregistration(tmp_path: Path) -> None:
    """The refusal says so."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        await nodes.kill("c")
        refusal = await refused(nodes.start("c", "a", folder="c2"))
        assert "deregister that member when it is gone for good" in str(refusal)
        await nodes.agents["a"].deregister("c")
        await nodes.start("c", "a", folder="c2")
        await nodes.until(lambda: nodes.agree(3) and nodes.views()[0].tolerates == 1)

    run(tmp_path, scenario)


def test_a_majority_of_new_disks_needs_a_recovery(tmp_path: Path) -> None:
    """One of them does not, because another node can bring the majority back."""

    async def scenario(nodes: World) -> None:
        await nodes.start("a", folder="a/cluster")
        await nodes.start("b", "a")
        await nodes.start("c", "a")
        await nodes.until(lambda: nodes.agree(3) and nodes.views()[0].tolerates == 1)
        await asyncio.sleep(2)  # the copy is written once a second
        for node in "bc":
            await nodes.kill(node)
        await asyncio.sleep(15)  # the lease of the last leader is over
        view = nodes.agents["a"].view
        await nodes.start("b", "a", folder="b3")
        await nodes.until(lambda: view().quorum.emptied == {"b"})
        assert view().advice == f"Start c ({nodes.url('c')}), or repair the network between it and a."
        await nodes.start("c", "a", folder="c3")
        await nodes.until(lambda: view().quorum.is_lost)
        assert "b (http://b:8081) and c (http://c:8082) run with new data folders" in view().advice
        await nodes.kill("a")
        recover(tmp_path / "a", "Cluster")
        await nodes.start("a", folder="a/cluster")
        await nodes.until(lambda: nodes.agree(3))
        assert leads(nodes)[-1] == (2, "a", "the cluster was recovered from the copy of this node")

    run(tmp_path, scenario)
