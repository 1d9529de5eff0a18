"""What a table does with its stream. Each test runs unchanged on a simulated and on a real server."""

from __future__ import annotations

from typing import Any

import pytest

from app_framework.testing import ApplicationNode, DistributionTestHelper, StreamTester
from tests.feeds.streams.trades import (
    SUBJECT,
    Outcome,
    app,
    cancel,
    configure,
    describe_risk,
    read_outcome,
    read_status,
    trade,
)

REAL = [pytest.mark.distribution("nats"), pytest.mark.processes, pytest.mark.acceptance]
pytestmark = pytest.mark.parametrize(
    "server", [pytest.param("simulated", marks=pytest.mark.slow), pytest.param("real", marks=REAL)]
)


def start(distribution: DistributionTestHelper, **source: Any) -> ApplicationNode:
    configure(describe_risk(**source))
    return distribution.cluster(app, nodes=1)[0]


def await_refusal(distribution: DistributionTestHelper, node: ApplicationNode, words: str) -> int:
    """Wait until the table has stopped, and return the position that the error names."""
    distribution.until(lambda: "accept-gap-after" in (read_status(node)["trouble"] or ""), "1m")
    trouble = read_status(node)["trouble"]
    assert words in trouble
    assert read_outcome(node).is_behind
    fresh = node.client.post("/cubes/risk/query", json={"measures": ["trades"], "fresh": True})
    assert fresh.status_code == 503
    assert words in fresh.text
    return int(trouble.rpartition("--database.tables.trades.source.accept-gap-after=")[2])


def test_a_table_goes_on_after_kills_and_from_an_older_disk(
    distribution: DistributionTestHelper, stream: StreamTester, server: str
) -> None:
    stream.publish(SUBJECT, trade("a", 2), trade("b"), trade("c"))
    node = start(distribution)
    distribution.kill(node)
    disk = distribution.snapshot(node)
    stream.publish(SUBJECT, trade("a", 1, size=9), cancel("b", 2), b"{broken")
    distribution.restart(node)
    expected = Outcome({"a": (2, "EMEA", 1), "c": (1, "EMEA", 1)}, 1)
    assert read_outcome(node) == expected

    stream.kill_server()
    distribution.until(lambda: read_outcome(node).is_behind, "15s")
    assert read_outcome(node).rows == expected.rows
    assert node.client.post("/cubes/risk/query", json={"measures": ["trades"], "fresh": True}).status_code == 503
    stream.start_server()
    stream.publish(SUBJECT, trade("b", 1), trade("c", 2, desk="US"))
    distribution.settle()
    expected.rows["c"] = (2, "US", 1)
    assert read_outcome(node) == expected

    distribution.restore(node, disk)
    distribution.start(node)
    assert read_outcome(node) == expected


def test_removed_messages_stop_the_table_until_their_gap_is_accepted(
    distribution: DistributionTestHelper, stream: StreamTester, server: str
) -> None:
    node = start(distribution)
    stream.publish(SUBJECT, trade("a"))
    stream.publish("closed.emea", {})
    distribution.settle()
    stream.purge()  # the table has read these, also that of another subject
    stream.publish(SUBJECT, trade("b"))
    assert read_outcome(node, fresh=True) == Outcome(dict.fromkeys("ab", (1, "EMEA", 1)))

    distribution.kill(node)
    stream.publish(SUBJECT, trade("lost"), trade("lost too"))
    stream.purge()
    stream.publish(SUBJECT, trade("c"), trade("deleted"), trade("d"))
    stream.delete_message(7)
    distribution.restart(node)
    assert await_refusal(distribution, node, "messages 4 to 5 of stream TRADES are gone") == 3
    assert [*read_outcome(node).rows] == ["a", "b"]

    configure(describe_risk(**{"accept-gap-after": 3}))
    distribution.restart(node)
    assert await_refusal(distribution, node, "message 7 of stream TRADES is gone") == 6
    assert [*read_outcome(node).rows] == ["a", "b", "c"]

    configure(describe_risk(**{"accept-gap-after": 6}))
    distribution.restart(node)
    assert read_outcome(node) == Outcome(dict.fromkeys("abcd", (1, "EMEA", 1)))


def test_another_stream_with_the_same_name_is_refused(
    distribution: DistributionTestHelper, stream: StreamTester, server: str
) -> None:
    stream.publish(SUBJECT, trade("a"))
    backup = stream.snapshot()
    stream.publish(SUBJECT, trade("b"))
    node = start(distribution)
    distribution.kill(node)
    stream.restore(backup)
    stream.publish(SUBJECT, trade("c"), trade("d"))  # it has grown beyond the position of the table
    distribution.restart(node)
    assert await_refusal(distribution, node, "restored from an earlier state") == 2
    assert [*read_outcome(node).rows] == ["a", "b"]

    configure(describe_risk(**{"accept-gap-after": 2}))
    distribution.restart(node)
    assert [*read_outcome(node, fresh=True).rows] == ["a", "b", "c", "d"]

    stream.recreate()
    stream.publish(SUBJECT, *(trade(f"new {number}") for number in range(5)))
    assert await_refusal(distribution, node, "created again") == 3
    assert [*read_outcome(node).rows] == ["a", "b", "c", "d"]


def test_a_declared_stream_takes_messages_through_a_node_until_it_is_full(
    distribution: DistributionTestHelper, stream: StreamTester, server: str
) -> None:
    declared = {"DECLARED": {"subjects": ["booked.*"], "max-size": "2KB"}}
    production = {"servers": ["nats://127.0.0.1:1"], "user": "risk", "password": "secret"}  # which no test may use
    configure(describe_risk(stream="DECLARED", subject="booked.*") | {"nats": {"streams": declared, **production}})
    (node,) = distribution.cluster(app, nodes=1)

    def publish(event: object, subject: str = "booked.emea", key: str = "") -> Any:
        headers = {"Idempotency-Key": key} if key else {}
        return node.client.post("/streams/DECLARED/messages", params={"subject": subject}, json=event, headers=headers)

    assert [publish(trade("a"), key="first").json() for _ in range(2)] == [{"sequence": 1}] * 2
    assert publish([trade("b"), trade("c", pnl=[])]).json() == {"sequence": 2}
    assert read_outcome(node, fresh=True) == Outcome(dict.fromkeys("ab", (1, "EMEA", 1)), 1)
    assert [publish(trade("x"), subject).status_code for subject in (SUBJECT, "booked.*", "af.x")] == [400] * 3

    assert node.client.post("/streams/DECLARED/dismiss", json={"first": 2}).json() == {"sequence": 3}
    assert read_outcome(node, fresh=True).left_out == 0

    responses = [publish(trade(f"t{number}")) for number in range(20)]
    assert responses[-1].status_code == 503
    assert "nats.streams.DECLARED.max-size" in responses[-1].text
    assert len(read_outcome(node, fresh=True).rows) == 2 + sum(response.is_success for response in responses)


def test_a_commit_has_at_most_2048_messages_or_8_megabytes(
    distribution: DistributionTestHelper, stream: StreamTester, server: str
) -> None:
    stream.publish(SUBJECT, *(trade(f"t{number}") for number in range(2_100)))
    stream.publish(SUBJECT, *(trade(f"large {number}", note="x" * 900_000) for number in range(12)))
    node = start(distribution)
    version = node.client.get("/database/branches").json()["branches"][0]["version"]
    counts = [
        node.client.post("/cubes/risk/query", json={"measures": ["trades"], "version": earlier}).json()["rows"]
        for earlier in range(version - 2, version + 1)
    ]
    assert counts == [[[2_048]], [[2_109]], [[2_112]]]
