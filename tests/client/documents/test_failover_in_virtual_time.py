"""Requests of a client while simulated nodes fail in every way, in virtual time."""

from __future__ import annotations

import asyncio
import json
import random
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Literal
from unittest.mock import AsyncMock

import httpx
import pytest

from app_framework.client import AllNodesDownError
from app_framework.client.documents.access import DocumentWrite
from app_framework.client.documents.http_access import HttpAccess
from app_framework.client.documents.outcome import already_written
from app_framework.client.failover import Settings
from app_framework.client.topology import TopologyCache
from app_framework.testing.virtual_time import run_virtually
from tests.examples import sample

State = Literal["up", "down", "frozen", "slow", "busy", "unavailable", "deaf"]
URLS = ("http://a", "http://b", "http://c")
ANSWERING = ("up", "slow")
LATENCY_S = 0.002
SLOW_S = 3.0


class Nodes(httpx.AsyncBaseTransport):
    """Three nodes. Each is in a state that a test changes.

    Attributes:
        states: the state of each node.
        stored: the ids of the documents that each node has stored.
        asked: the URL of each request for documents.
    """

    def __init__(self) -> None:
        self.states: dict[str, State] = dict.fromkeys(URLS, "up")
        self.stored: dict[str, list[str]] = {url: [] for url in URLS}
        self.asked: list[str] = []

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        url, is_short = f"http://{request.url.host}", request.url.path.endswith("/topology")
        state = self.states[url]
        if not is_short:
            self.asked.append(url)
        if state == "down":
            raise httpx.ConnectError("refused", request=request)
        await asyncio.sleep(LATENCY_S)
        if state == "frozen":
            await asyncio.sleep(1e6)
        if is_short:
            return httpx.Response(200, json=topology())
        if state == "slow":
            await asyncio.sleep(SLOW_S)
        if state in ("busy", "unavailable"):
            status, code = (429, "OVERLOADED") if state == "busy" else (503, "UNAVAILABLE")
            return httpx.Response(status, json={"code": code, "detail": "not now"})
        ids = [entry["id"] for entry in json.loads(await request.aread())]
        self.stored[url] += ids
        if state == "deaf":
            raise httpx.ReadError("reset", request=request)
        return httpx.Response(200, json=[{"@id": id_, "@change-vector": "A:1"} for id_ in ids])


def topology() -> dict[str, object]:
    nodes = [{"node": url[-1], "url": url, "state": "member"} for url in URLS]
    return {"name": "Spade", "id": "1", "etag": 1, "nodes": nodes}


def client(nodes: Nodes, folder: Path) -> HttpAccess:
    return HttpAccess(Settings(URLS[:1], TopologyCache(folder), "Spade", transport=nodes))


async def write(access: HttpAccess, id_: str) -> float:
    """Write a document, and return how long that took."""
    began_s = asyncio.get_running_loop().time()
    await access.write([DocumentWrite(id_, "{}")], replicas=0, wait_s=0.0)
    return asyncio.get_running_loop().time() - began_s


@pytest.mark.parametrize(
    ("state", "seconds"),
    [("down", 0.01), ("unavailable", 0.01), ("deaf", 0.01), ("frozen", 1.0), ("busy", 1.1), ("slow", SLOW_S + 0.1)],
)
def test_the_next_node_takes_over_within_a_second(tmp_path: Path, state: State, seconds: float) -> None:
    """A slow node responds to short requests, and causes no failover."""

    async def work() -> tuple[float, float]:
        nodes = Nodes()
        access = client(nodes, tmp_path)
        await write(access, "x/0")
        nodes.states[URLS[0]] = state
        first, second = await write(access, "x/1"), await write(access, "x/2")
        await access.close()
        assert nodes.stored[URLS[0] if state == "slow" else URLS[1]][-1] == "x/2"
        return first, second

    first, second = run_virtually(work)
    assert first <= seconds
    assert second <= (seconds if state == "slow" else 0.01)


def timeline(luck: random.Random) -> Iterator[Sequence[State]]:
    """Yield the states of all nodes, one after the other. One of them always responds."""
    while True:
        states = [luck.choice(["up", "up", "down", "frozen", "slow", "busy", "unavailable", "deaf"]) for _ in URLS]
        states[luck.randrange(len(URLS))] = luck.choice(ANSWERING)
        yield states  # type: ignore[misc]


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(10, range(30)))
def test_every_write_arrives_while_one_node_responds(tmp_path: Path, seed: int) -> None:
    """Whatever the others do, and within the time limit."""

    async def work() -> None:
        luck, nodes = random.Random(seed), Nodes()
        access = client(nodes, tmp_path)
        await write(access, "x/first")
        for number, states in zip(range(40), timeline(luck), strict=False):
            nodes.states = dict(zip(URLS, states, strict=True))
            seconds = await write(access, f"x/{number}")
            assert any(f"x/{number}" in stored for stored in nodes.stored.values())
            assert seconds <= 30.0, states
            await asyncio.sleep(luck.choice([0.0, 0.1, 1.0, 10.0, 100.0]))
        nodes.states = dict.fromkeys(URLS, "up")
        await asyncio.sleep(100)
        await write(access, "x/probes")
        await asyncio.sleep(1)
        nodes.asked.clear()
        await write(access, "x/last")
        assert nodes.asked == [URLS[0]], "the preferred node is used again"
        await access.close()

    run_virtually(work)


def test_an_error_comes_when_the_time_limit_ends(tmp_path: Path) -> None:
    """Not later, and with the reason of each node."""

    async def work() -> None:
        nodes = Nodes()
        access = client(nodes, tmp_path)
        await write(access, "x/0")
        nodes.states = {URLS[0]: "frozen", URLS[1]: "down", URLS[2]: "frozen"}
        began_s = asyncio.get_running_loop().time()
        with pytest.raises(AllNodesDownError) as caught:
            await write(access, "x/1")
        assert {url for url, _ in caught.value.tried} == set(URLS)
        assert 29 <= asyncio.get_running_loop().time() - began_s <= 36
        await access.close()

    run_virtually(work)


def test_a_database_that_was_created_again_on_other_nodes_is_found(tmp_path: Path) -> None:
    """The given node knows where it is now."""

    async def scenario() -> None:
        home = "http://a"

        async def answer(request: httpx.Request) -> httpx.Response:
            url = f"http://{request.url.host}"
            if request.url.path.endswith("/topology"):
                nodes = [{"node": home[-1], "url": home, "state": "member"}]
                return httpx.Response(200, json={"name": "Spade", "id": home, "etag": 1, "nodes": nodes})
            if url != home:
                return httpx.Response(421, json={"code": "WRONG_NODE", "detail": "it is on another node"})
            return httpx.Response(200, json=[{"@change-vector": url}])

        settings = Settings(URLS[:1], TopologyCache(tmp_path), "Spade", transport=httpx.MockTransport(answer))
        access = HttpAccess(settings)
        for home in ("http://a", "http://b"):
            assert await access.write([DocumentWrite("x", "{}")], replicas=0, wait_s=0.0) == [home]
        await access.close()

    run_virtually(scenario)


def test_a_patch_whose_response_was_lost_is_recognised(tmp_path: Path) -> None:
    """Also if it changes only a part of an object."""

    async def scenario() -> None:
        found = {"a": {"b": 1, "c": 2}, "@metadata": {"@change-vector": "A:2"}}
        access = client(Nodes(), tmp_path)
        access.load = AsyncMock(return_value=found)  # type: ignore[method-assign]
        for patch, expected in {
            '{"a": {"b": 1}}': ["A:2"],
            '{"a": {"b": 2}}': None,
            '{"a": {"d": null}}': ["A:2"],
        }.items():
            assert await already_written(access, [DocumentWrite("x", patch, "A:1", is_patch=True)]) == expected
        await access.close()

    run_virtually(scenario)
