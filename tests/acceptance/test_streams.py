"""Real nodes that are killed while they commit a stream always end with the rows and the warnings of a simple model.

A bad message without a key only adds to the count of the warning, so it shows a message that is read twice.
"""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random
from typing import Any
from uuid import uuid4

import httpx
import pytest

from app_framework.testing import StreamTester
from app_framework.testing.streams.real_server import RealStreamServer
from tests.acceptance.cluster import ClusterNode, cluster, until
from tests.acceptance.processes import Node, af, running
from tests.feeds.streams.trades import (
    SUBJECT,
    Outcome,
    compute_outcome,
    configure,
    describe_risk,
    generate_events,
    parse_outcome,
    trade,
)

pytestmark = pytest.mark.acceptance

FEW_KILLS = pytest.param(4, marks=pytest.mark.durability)
DECLARED = {"nats": {"streams": {"TRADES": {"subjects": ["trades.>"]}}}}
QUERY = {"measures": ["versions", "sizes"], "levels": ["trade_id", "desk"], "fresh": True}
TRADES = 2_000


@contextmanager
def publishing(random: Random, events: list[Any], publish: Callable[[list[Any]], object]) -> Iterator[None]:
    """Publish messages of 20 changes each, and enter the block at some moment while the nodes commit them."""
    added = generate_events(random, 2_000, TRADES, events)
    events += added
    changes = ["no object" if isinstance(event, bytes) else event for event in added]

    def publish_all() -> None:
        for first in range(0, len(changes), 20):
            publish(changes[first : first + 20])
            time.sleep(0.005)

    with ThreadPoolExecutor(1) as publisher:
        published = publisher.submit(publish_all)
        time.sleep(random.uniform(0.05, 0.5))  # the moment is the test's input, not a wait for something
        yield
        published.result()


def await_outcome(url: str) -> Outcome:
    """Return the first result with all messages. A node refuses `fresh` while it cannot reach the stream."""
    responses: list[httpx.Response] = []

    def is_answered() -> bool:
        responses.append(httpx.post(f"{url}/cubes/risk/query", json=QUERY, timeout=60))
        return responses[-1].is_success and not parse_outcome(responses[-1].json()).is_behind

    until(is_answered, "a fresh result", lambda: responses[-1].text[:2_000])
    return parse_outcome(responses[-1].json())


def kill(node: Node) -> None:
    node.process.kill()
    node.process.communicate()
    node.ready_file.unlink(missing_ok=True)


@pytest.mark.parametrize("kills", [FEW_KILLS, 100])
def test_a_table_equals_the_model_after_kills_and_restores(tmp_path: Path, kills: int) -> None:
    random = Random(kills)
    events: list[Any] = []
    server = RealStreamServer(tmp_path / "nats")
    try:
        stream = StreamTester(server, "TRADES", ["trades.>"])
        configure(describe_risk() | {"app": {"data-dir": "data"}} | dict(server.properties), tmp_path)
        for number in range(kills + 1):
            with running(tmp_path) as node:
                assert await_outcome(node.url) == compute_outcome(events), f"after kill {number}"
                if number == kills:
                    return
                with publishing(random, events, lambda changes: stream.publish(SUBJECT, changes)):
                    kill(node)
            if number % 4 == 0:
                shutil.rmtree(tmp_path / "older", ignore_errors=True)
                shutil.copytree(tmp_path / "data", tmp_path / "older")
            elif number % 4 == 1:
                stream.kill_server()
                stream.start_server()
            elif number % 4 == 2:
                shutil.rmtree(tmp_path / "data")
                shutil.copytree(tmp_path / "older", tmp_path / "data")
    finally:
        server.close()


@pytest.mark.parametrize("kills", [3, 100])
def test_copies_equal_the_model_while_machines_with_the_three_servers_of_the_stream_are_killed(
    tmp_path: Path, kills: int
) -> None:
    random = Random(kills)
    events: list[Any] = []
    names = ["node1", "node2", "node3"]
    placement = {"placement": {"trades": {"nodes": names, "copies": "all"}}}
    secured = {"cluster": {"secret": "so that the servers use TLS between them"}}
    for name in names:
        (tmp_path / name).mkdir()
        configure(describe_risk() | DECLARED | secured | {"distribution": placement}, tmp_path / name)

    def publish(node: ClusterNode, changes: list[Any]) -> None:
        headers = {"Idempotency-Key": uuid4().hex}

        def is_stored() -> bool:
            with suppress(httpx.TimeoutException):
                return node.post(f"/streams/TRADES/messages?subject={SUBJECT}", changes, headers=headers).is_success
            return False

        until(is_stored, "the stream takes a message", nodes.describe)

    with cluster(tmp_path) as nodes:
        nodes.trio()
        await_outcome(nodes["node1"].url)
        for number in range(kills):
            killed, survivor = (nodes[names[(number + step) % 3]] for step in (0, random.choice([1, 2])))
            with publishing(random, events, lambda changes: publish(survivor, changes)):  # noqa: B023 - the block waits
                killed.kill_machine()
            expected = compute_outcome(events)
            assert await_outcome(survivor.url) == expected, f"during kill {number}"
            killed.start().ready()
            nodes.until_tolerates(1)
            for node in nodes.alive:
                assert await_outcome(node.url) == expected, f"{node.name} after kill {number}"


def test_a_stream_moves_with_the_votes_to_new_machines(tmp_path: Path) -> None:
    for number in range(1, 6):
        (tmp_path / f"node{number}").mkdir()
        configure(describe_risk() | DECLARED, tmp_path / f"node{number}")
    with cluster(tmp_path) as nodes:
        nodes.trio()
        stays = nodes["node3"]
        await_outcome(stays.url)
        stays.post(f"/streams/TRADES/messages?subject={SUBJECT}", trade("a")).raise_for_status()
        for old, new in ("node1", "node4"), ("node2", "node5"):
            nodes.start(new, "--peer", stays.url).ready()
            nodes.until_agreed(4)
            stays.post("/api/cluster/deregister", {"node": old}, timeout=60).raise_for_status()
            removed = re.compile(rf"removed NATS server {old}-\d")
            until(lambda: any(map(removed.match, nodes.events())), f"{old} has no vote", nodes.describe)  # noqa: B023
            nodes[old].kill_machine()
            nodes.until_agreed(3)
            nodes.until_tolerates(1)
        stays.kill_machine()
        assert await_outcome(nodes["node5"].url) == Outcome({"a": (1, "EMEA", 1)})


@pytest.mark.durability
def test_the_own_server_of_one_node_keeps_what_it_has_acknowledged(tmp_path: Path) -> None:
    configure(describe_risk() | DECLARED | {"app": {"data-dir": "data"}}, tmp_path)
    with running(tmp_path) as node:
        for event in trade("a"), trade("b", pnl=[]):
            httpx.post(f"{node.url}/streams/TRADES/messages?subject={SUBJECT}", json=event).raise_for_status()
        kill(node)
    for file in (tmp_path / "data").glob("tables.duckdb*"):
        file.unlink()
    with running(tmp_path) as node:
        assert await_outcome(node.url) == Outcome({"a": (1, "EMEA", 1)}, 1)
        listed = af(tmp_path, "streams", "rejected", "TRADES", "--url", node.url)
        assert listed.out.splitlines()[1].split()[:5] == ["2", "trades", "pnl", "has", "0"]
        assert af(tmp_path, "streams", "dismiss", "TRADES", "9", "--url", node.url).code == 1
        assert af(tmp_path, "streams", "dismiss", "TRADES", "2", "--url", node.url).code == 0
        assert await_outcome(node.url) == Outcome({"a": (1, "EMEA", 1)})
