"""Requests to a cluster whose nodes fail in every way, in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path

import httpx
import pytest
from hypothesis import given, settings, strategies as st

from app_framework.client import AnswerLostError, ProblemError, UnreachableError
from app_framework.client.documents.http_access import HttpAccess
from app_framework.client.failover import HOPS_MAX, FailoverClient, Request, Settings
from app_framework.client.topology import NodeTopology, TopologyCache
from app_framework.testing.virtual_time import run_virtually
from tests.examples import examples

pytestmark = pytest.mark.slow

A, B, C = "http://a", "http://b", "http://c"
Reply = Callable[[httpx.Request], httpx.Response]
REPEATABLE = Request("POST", "/do", b"{}", is_retryable=True)
ONCE = Request("POST", "/do", b"{}")


def says(status: int, code: str | None = None, leader: str | None = None) -> Reply:
    document = {"detail": "no", **({"code": code} if code else {}), **({"leader": leader} if leader else {})}
    return lambda _: httpx.Response(status, json=document)


def refuses(request: httpx.Request) -> httpx.Response:
    raise httpx.ConnectError("refused", request=request)


def loses(request: httpx.Request) -> httpx.Response:
    raise httpx.ReadError("reset", request=request)


def ask(request: Request, replies: Mapping[str, Reply], nodes: tuple[str, ...] = (A, B, C)) -> tuple[list[str], object]:
    """Send a request to a cluster. Returns the nodes that got it, and the status of the response or the error."""
    asked: list[str] = []

    async def answer(received: httpx.Request) -> httpx.Response:
        url = f"http://{received.url.host}"
        if received.url.path == "/api/cluster":
            members = [{"url": each, "status": "ACTIVE"} for each in nodes]
            return httpx.Response(200, json={"clusterId": "Cluster", "epoch": 1, "nodes": members})
        asked.append(url)
        return replies.get(url, says(200))(received)

    async def work() -> object:
        client = FailoverClient(Settings((A,), TopologyCache(Path("/dev/null")), transport=httpx.MockTransport(answer)))
        try:
            return (await client.send(request)).status_code
        except (ProblemError, UnreachableError, AnswerLostError) as error:
            return error
        finally:
            await client.close()

    return asked, run_virtually(work)


@pytest.mark.parametrize("request_", [REPEATABLE, ONCE])
def test_a_request_that_did_not_arrive_goes_to_the_next_node(request_: Request) -> None:
    assert ask(request_, {A: refuses}) == ([A, B], 200)


def test_a_request_that_may_have_been_executed_is_retried_only_if_that_changes_nothing() -> None:
    assert ask(REPEATABLE, {A: loses}) == ([A, B], 200)
    asked, error = ask(ONCE, {A: loses})
    assert (asked, type(error)) == ([A], AnswerLostError)


@pytest.mark.parametrize(
    ("reply", "repeatable", "once"),
    [
        (says(200), [A], [A]),
        (says(404, "NOT_FOUND"), [A], [A]),
        (says(500, "INTERNAL"), [A], [A]),
        (says(503, "SERVICE_UNAVAILABLE"), [A, B], [A, B]),
        (says(503, "UNSTABLE"), [A, B], [A, B]),
        (says(503, "NO_QUORUM"), [A, B], [A, B]),
        (says(504, "TIMEOUT"), [A], [A]),
        (says(503), [A, B], [A]),
        (says(502), [A, B], [A]),
        (says(503, "NOT_LEADER", C), [A, C], [A, C]),
        (says(503, "NOT_LEADER", "http://new"), [A, "http://new"], [A, "http://new"]),
    ],
)
def test_a_response_is_delivered_unless_another_node_may_know_better(
    reply: Reply, repeatable: list[str], once: list[str]
) -> None:
    """A refusal that says that nothing happened sends any request on. The leader that it names comes first."""
    assert ask(REPEATABLE, {A: reply})[0] == repeatable
    assert ask(ONCE, {A: reply})[0] == once


def test_the_last_problem_says_more_than_that_no_node_responds() -> None:
    asked, error = ask(REPEATABLE, {A: says(503, "UNSTABLE"), B: refuses, C: refuses})
    assert (asked, isinstance(error, ProblemError) and error.code) == ([A, B, C], "UNSTABLE")


replies = st.one_of(
    st.sampled_from([refuses, loses]),
    st.builds(
        says,
        st.sampled_from([200, 404, 421, 503, 504]),
        st.sampled_from([None, "NOT_LEADER", "UNSTABLE", "NO_QUORUM"]),
        st.sampled_from([None, A, B, C, "http://d", "http://e"]),
    ),
)


@settings(max_examples=examples(40))
@given(st.fixed_dictionaries(dict.fromkeys((A, B, C, "http://d", "http://e"), replies)), st.booleans())
def test_a_request_ends_and_no_node_gets_it_twice(found: dict[str, Reply], repeatable: bool) -> None:
    """Also if leaders name each other."""
    asked, _ = ask(REPEATABLE if repeatable else ONCE, found)
    assert len(asked) == len(set(asked)) <= HOPS_MAX


def test_a_slow_node_keeps_a_query_and_a_frozen_one_loses_it(tmp_path: Path) -> None:
    """A cube may exist on one node only, so a node has some seconds to show that it lives."""

    async def work() -> list[tuple[str, float]]:
        frozen, found = False, []

        async def answer(request: httpx.Request) -> httpx.Response:
            url = f"http://{request.url.host}"
            if url == A and (frozen or request.url.path == "/do"):
                await asyncio.sleep(1e6 if frozen else 20)
            if request.url.path == "/do":
                return httpx.Response(200, json=url)
            members = [{"url": each, "status": "ACTIVE"} for each in (A, B)]
            return httpx.Response(200, json={"clusterId": "Cluster", "epoch": 1, "nodes": members})

        client = FailoverClient(Settings((A,), TopologyCache(tmp_path), transport=httpx.MockTransport(answer)))
        loop = asyncio.get_running_loop()
        found.append(((await client.send(REPEATABLE)).json(), loop.time()))
        frozen, began_s = True, loop.time()
        found.append(((await client.send(REPEATABLE)).json(), loop.time() - began_s))
        await client.close()
        return found

    (slow, slow_s), (other, other_s) = run_virtually(work)
    assert (slow, round(slow_s), other, round(other_s)) == (A, 20, B, 6)


def test_a_frozen_node_of_a_database_is_left_early_enough_for_a_response_within_a_second(tmp_path: Path) -> None:
    """A node that needs 0.35 s for each check is only slow."""

    async def asked(check_s: float) -> tuple[str, float]:
        async def answer(request: httpx.Request) -> httpx.Response:
            url, is_check = f"http://{request.url.host}", request.url.path.endswith("/topology")
            await asyncio.sleep(0 if url == B else check_s if is_check else 20)
            return httpx.Response(403 if is_check else 200, json={"detail": url})

        client = HttpAccess(Settings((A, B), TopologyCache(tmp_path), "Spade", transport=httpx.MockTransport(answer)))
        client.learn(NodeTopology("Spade", 1, (A, B)))
        found = (await client.send(REPEATABLE)).json()["detail"], round(asyncio.get_running_loop().time(), 2)
        await client.close()
        return found

    assert run_virtually(lambda: asked(1e6)) == (B, 0.6)
    assert run_virtually(lambda: asked(0.35))[0] == A


def test_a_remembered_address_is_retained_if_its_node_calls_itself_otherwise(tmp_path: Path) -> None:
    """It may be behind a tunnel, where its own address leads nowhere."""

    async def answer(request: httpx.Request) -> httpx.Response:
        if request.url.host != "b":
            return refuses(request)
        members = [{"url": "http://inside", "status": "ACTIVE"}]
        return httpx.Response(200, json={"clusterId": "Cluster", "epoch": 1, "nodes": members})

    async def work() -> tuple[str, ...]:
        cache = TopologyCache(tmp_path)
        cache.remember(NodeTopology("Cluster", 1, (A, B)))
        client = FailoverClient(Settings((A,), cache, transport=httpx.MockTransport(answer)))
        await client.read_topology()
        await client.close()
        return client.urls

    assert run_virtually(work) == (B, "http://inside", A)
