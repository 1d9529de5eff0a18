"""The time until a late data node is in the results of a query cube."""

from __future__ import annotations

import time
from collections.abc import Sequence

from app_framework.olap import CubeQuery
from benchmarks.distribution_nodes import HALVES, Distributed, until
from benchmarks.facts import Ground
from benchmarks.messaging import Told
from benchmarks.trials import Bound, Figure, Tell

LATE = list(HALVES)[-1]
LINES = CubeQuery(measures=["lines"])


def late_nodes(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """One of two data nodes comes late: as a new process, and because its distribution was stopped."""
    processes = []
    starts = []
    with Distributed(ground) as cubes:
        cubes.world.query_sync(LINES)
        for number in range(1, trials + 1):
            starts.append(_starting_s(cubes, cubes.node(LATE)))
            _stop(cubes, cubes.node(LATE))
            cubes.kill(LATE)
            processes.append(_visible_s(cubes, cubes.starting(LATE)))
            tell(f"late data node {number}: {processes[-1]:.2f} s, after a stop {starts[-1]:.2f} s")
    title = f"A new data node with {ground.rows // len(HALVES):,} rows joins, once its process is ready"
    return [
        Figure(title, processes, "s", Bound(2)),
        Figure("… a stopped one rejoins after `start_distribution()`", starts, "s", Bound(2)),
    ]


def _starting_s(cubes: Distributed, node: Told) -> float:
    _stop(cubes, node)
    return _visible_s(cubes, node)


def _stop(cubes: Distributed, node: Told) -> None:
    """Let a data node leave, and see that the results are without it."""
    node.tell("stop")
    node.until_ready()
    until(lambda: set(cubes.world.query_sync(LINES).versions) == HALVES.keys() - {LATE}, "an answer without it")


def _visible_s(cubes: Distributed, node: Told) -> float:
    """Let a data node take part; return how long it takes until a result has its rows."""
    started = time.monotonic()
    node.tell("start")
    until(lambda: cubes.world.query_sync(LINES).rows == cubes.lines, "an answer with all facts")
    seen_s = time.monotonic() - started
    node.until_ready()
    return seen_s
