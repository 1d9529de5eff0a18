"""The memory of an idle node, after its start and after many queries."""

from __future__ import annotations

from collections.abc import Sequence

from benchmarks.facts import Ground
from benchmarks.machine import resident_memory_mb
from benchmarks.processes import served
from benchmarks.questions import documents
from benchmarks.start import HEALTH, READY, small_application
from benchmarks.trials import Bound, Figure, Tell
from benchmarks.wire import KeepAlive, post

CUBES = ("facts", "covered")
ROUNDS = 3


def memory_after_the_suite(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """The resident memory of a node of its own, before and after both cubes were asked the suite three times."""
    fresh = []
    after = []
    for trial in range(trials):
        tell(f"memory, {trial + 1} of {trials}")
        with ground.fresh_node() as node, KeepAlive(node.port) as connection:
            fresh.append(resident_memory_mb(node.pid))
            for cube in ROUNDS * CUBES:
                connection.p50_ms([post(f"/cubes/{cube}/query", document) for document in documents()])
            after.append(resident_memory_mb(node.pid))
    facts = f"{ground.rows:,} rows"
    return [
        Figure(f"Memory of a node with {facts}, after the start", fresh, "MB"),
        Figure("… after the 12 pivot queries, with and without aggregates", after, "MB", Bound(400)),
    ]


def memory_after_a_small_start(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """The resident memory of a node with a small file, and of the same stack by hand."""
    ours: list[float] = []
    bare: list[float] = []
    with small_application() as (node, by_hand):
        for trial in range(trials):
            tell(f"memory of a small node, {trial + 1} of {trials}")
            for command, path, found in ((node, READY, ours), (by_hand, HEALTH, bare)):
                with served(command, path) as server:
                    found.append(resident_memory_mb(server.pid))
    return [
        Figure("Memory of a node with a small CSV file, after the start", ours, "MB"),
        Figure("… FastAPI + uvicorn + DuckDB with the same file", bare, "MB"),
    ]
