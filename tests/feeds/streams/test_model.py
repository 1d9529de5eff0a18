"""Generated events and faults, after which every node must have what a simple model has."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from app_framework.testing import DistributionTestHelper, StreamTester
from tests.examples import sample
from tests.feeds.streams.trades import (
    SUBJECT,
    app,
    compute_outcome,
    configure,
    describe_layout,
    generate_events,
    read_outcome,
)

SOAK = [pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 12)]
FAULTS = ("kill", "restore", "server", "cut", "drop", "duplicate", "reorder")


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *SOAK])
@pytest.mark.parametrize("layout", sample(2, ["one", "shards", "all", "desks"]))
def test_tables_equal_the_model_after_faults(
    distribution: DistributionTestHelper, stream: StreamTester, layout: str, seed: int
) -> None:
    random = Random(f"{layout} {seed}")
    configuration, names = describe_layout(layout)
    configure(configuration)
    nodes = distribution.cluster(app, nodes=names)
    disks = {node.name: distribution.snapshot(node) for node in nodes}
    events: list[Any] = []

    def publish() -> None:
        for _ in range(random.randint(1, 3)):
            part = generate_events(random, random.randint(1, 25), trades=30, earlier=events)
            stream.publish(SUBJECT, *part)
            events.extend(part)
            distribution.advance(random.choice([0, 0.002, 0.01, 0.15]))

    for fault in random.sample(FAULTS, len(FAULTS)):
        node = random.choice(nodes)
        publish()
        if fault == "kill":
            distribution.kill(node)
            disks[node.name] = distribution.snapshot(node)
        elif fault == "restore":
            distribution.restore(node, disks[node.name])
        elif fault == "server":
            stream.kill_server()
            distribution.advance(random.choice([0, 5]))
            stream.start_server()
        elif fault == "cut":
            distribution.cut(node, "nats")
        else:
            getattr(distribution, fault)(node, 0.1, "nats")
        publish()
        distribution.advance(random.choice([0, 4]))
        distribution.heal()
        distribution.start()

        expected = compute_outcome(events)
        for asked in nodes:
            found = read_outcome(asked, "firm" if layout == "desks" else "risk", fresh=True)
            assert found.rows == expected.rows, fault
            if layout == "shards":  # each node counts those of its own keys
                assert 0 < found.left_out <= expected.left_out or found.left_out == expected.left_out == 0
            else:
                assert found.left_out == expected.left_out, fault
            if layout == "desks":
                assert read_outcome(asked).rows == compute_outcome(events, asked.name.upper()).rows
