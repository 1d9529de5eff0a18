"""What nodes learn of each other before they have a common cluster: who founds it, and who is a copy of whom."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from app_framework.cluster.errors import CopiedFolderError, StoreWriteError, WrongClusterError
from app_framework.cluster.membership.session import ClusterSession
from app_framework.messaging.errors import MessengerError
from app_framework.testing.virtual_time import run_virtually
from tests.cluster.nodes import World, world
from tests.running_folder import copy_running_folder

pytestmark = pytest.mark.slow

TRIO = ("a", "b", "c")


def run(folder: Path, scenario: Callable[[World], Awaitable[None]]) -> None:
    async def within() -> None:
        async with world(folder) as nodes:
            await scenario(nodes)

    run_virtually(within)


@pytest.mark.parametrize("delays_s", [(0, 0, 0), (9, 0, 0), (0, 3, 30), (40, 20, 0)])
def test_of_three_new_nodes_exactly_one_founds_the_cluster(tmp_path: Path, delays_s: tuple[int, ...]) -> None:
    """In whatever order they start; nobody founds one before all of them respond."""

    async def scenario(nodes: World) -> None:
        async def late(node: str, delay_s: float) -> None:
            await asyncio.sleep(delay_s)
            await nodes.start(node, *TRIO, expects=3)

        for node in TRIO:
            nodes.url(node)
        await asyncio.gather(*map(late, TRIO, delays_s))
        await nodes.until(lambda: nodes.agree(3) and nodes.voting() == 3)
        assert {agent.identity.cluster_uid for agent in nodes.agents.values()} == {
            nodes.agents["a"].identity.cluster_uid
        }
        assert nodes.views()[0].nodes[0].id == "a"

    run(tmp_path, scenario)


def test_a_node_with_an_empty_folder_comes_back_to_the_cluster_that_it_founded(tmp_path: Path) -> None:
    """It has the smallest name, and the others have a cluster already."""

    async def scenario(nodes: World) -> None:
        for node in TRIO:
            nodes.url(node)
        await asyncio.gather(*(nodes.start(node, *TRIO, expects=3) for node in TRIO))
        await nodes.until(lambda: nodes.agree(3) and nodes.voting() == 3 and nodes.views()[0].tolerates == 1)
        before = nodes.agents["b"].identity.cluster_uid
        await nodes.kill("a")
        await nodes.until(lambda: nodes.agree(3, active=2))
        await nodes.agents["b"].deregister("a")
        await nodes.start("a", *TRIO, expects=3, folder="emptied")
        await nodes.until(lambda: nodes.agree(3))
        assert nodes.agents["a"].identity.cluster_uid == before

    run(tmp_path, scenario)


def test_while_one_of_the_expected_nodes_is_missing_the_others_say_so(tmp_path: Path) -> None:
    async def scenario(nodes: World) -> None:
        for node in TRIO:
            nodes.url(node)
        await asyncio.gather(*(nodes.start(node, *TRIO, expects=3) for node in ("a", "b")))
        for node in ("a", "b"):
            assert nodes.agents[node].view().state == "PASSIVE"
            assert f"{nodes.url('c')} has not responded" in str(nodes.agents[node].ready_reason())

    run(tmp_path, scenario)


def test_a_node_that_cannot_found_the_cluster_tries_again(tmp_path: Path) -> None:
    """The disk was full at that moment."""

    async def scenario(nodes: World) -> None:
        nodes.url("a")
        starting = asyncio.create_task(nodes.start("a", "a", "b", expects=2))
        await nodes.until(lambda: "a" in nodes.agents)
        store = nodes.agents["a"]._me.local
        create = store.create

        async def refuse(*_: object, **__: object) -> int:
            raise StoreWriteError("store.db", "disk full")

        store.create = refuse  # type: ignore[method-assign]
        other = asyncio.create_task(nodes.start("b", "a", "b", expects=2))
        await nodes.until(lambda: "disk full" in str(nodes.agents["a"].ready_reason()))
        store.create = create  # type: ignore[method-assign]
        await nodes.until(lambda: nodes.agree(2))
        await asyncio.gather(starting, other)

    run(tmp_path, scenario)


def test_a_node_whose_first_session_fails_founds_the_cluster_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures = [MessengerError("the connection was closed")]
    start = ClusterSession.start

    async def start_later(session: ClusterSession, _: None) -> None:
        if failures:
            raise failures.pop()
        await start(session)

    monkeypatch.setattr(ClusterSession, "start", start_later)

    async def scenario(nodes: World) -> None:
        for node in ("a", "b"):
            nodes.url(node)
        await asyncio.gather(*(nodes.start(node, "a", "b", expects=2) for node in ("a", "b")))
        await nodes.until(lambda: nodes.agree(2))

    run(tmp_path, scenario)


@pytest.mark.parametrize("moved", [False, True], ids=["same-url", "after-a-move"])
def test_a_copy_of_a_running_nodes_folder_is_refused(tmp_path: Path, moved: bool) -> None:
    """Also when the copy was made before the node got its present URL: the other members know that."""

    async def scenario(nodes: World) -> None:
        await nodes.trio()
        copy_running_folder(tmp_path / "b", tmp_path / "copy")
        if moved:
            await nodes.stop("b")
            nodes.urls["b"] = "http://b:9999"
            await nodes.start("b")
            await nodes.until(
                lambda: nodes.agree(3) and "http://b:9999" in {each.url for each in nodes.views()[0].nodes}
            )
        original, url = nodes.agents.pop("b"), nodes.urls.pop("b")
        nodes.agents["original"], nodes.urls["original"] = original, url
        nodes.urls["b"] = "http://b:7777"
        before = nodes.agents["a"].view().nodes
        with pytest.raises(CopiedFolderError, match=f"it is already running at {url}"):
            await nodes.start("b", folder="copy")
        assert nodes.agents["a"].view().nodes == before

    run(tmp_path, scenario)


def test_a_peer_of_another_cluster_is_noticed_before_the_node_takes_part_in_its_own(tmp_path: Path) -> None:
    """However fast its own cluster lets it in."""

    async def scenario(nodes: World) -> None:
        await nodes.start("a")
        await nodes.start("b", "a")
        await nodes.start("x")
        await nodes.stop("b")
        with pytest.raises(WrongClusterError, match=r"this is cluster 'Cluster \(uid \w{8}\)', the node belongs to"):
            await nodes.start("b", "x")

    run(tmp_path, scenario)
