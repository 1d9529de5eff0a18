"""All written tables share one log. This measures small writes beside a large load, and beside a compaction.

The load is one Arrow request with a million rows, for which `server.max-body-size` is raised. Each of the ten frozen
scenarios has changed 1,000 of them. A write that gets `MAYBE_WRITTEN` is retried with its `Idempotency-Key`, and its
time includes all attempts.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from statistics import median
from uuid import uuid4

import duckdb

from benchmarks.cluster_nodes import ClusterNode
from benchmarks.machine import most_memory_mb, resident_memory_mb
from benchmarks.trials import Bound, Figure, Tell, merge_trials
from benchmarks.wire import KeepAlive, post, post_arrow
from benchmarks.written_rows import TABLES, configure, start_cluster

ROWS = 1_000_000
"""With three values of 8 bytes and a text of 76, they count 100 MB."""
SCENARIOS = 10
SCENARIO_ROWS = 1_000
LARGE = "/database/tables/plans1/rows"
SMALL = "/database/tables/plans0/rows"
COMPACTOR = "app_framework.distribution.log.compactor"
COMPACTION_S_MAX = 600.0
RESPONSE_S_MAX = 120.0
ATTEMPTS = 3


def written_loads(trials: int, tell: Tell) -> Sequence[Figure]:
    """Load a million rows, give them ten scenarios, and write single rows until the log is compacted."""
    return merge_trials([_try_once(tell) for _ in range(trials)])


def _try_once(tell: Tell) -> list[Figure]:
    text = "substr(repeat(md5(range::VARCHAR), 3), 1, 76)"
    query = f"SELECT range AS id, {text} AS region, 1::BIGINT AS amount FROM range({ROWS})"
    relation = duckdb.sql(query)
    assert relation is not None
    rows = relation.to_arrow_table()
    settings = {**configure(TABLES), "server": {"max-body-size": "256MB"}, "logging": {"level": {COMPACTOR: "DEBUG"}}}
    with start_cluster(settings) as trio, ThreadPoolExecutor(1) as thread:
        nodes = [*trio.nodes.values()]
        appender = nodes[0]
        _write_while(appender, SMALL, count(-5).__next__)  # the first writes import modules
        began_s = time.monotonic()
        loading = thread.submit(_send, nodes[1], post_arrow(LARGE, rows))
        beside_load = _write_while(appender, SMALL, lambda: not loading.done())
        loading.result()
        load_s = time.monotonic() - began_s
        tell(f"the load takes {load_s:.1f} s, and a small write beside it at most {max(beside_load):.1f} s")
        _write_while(appender, SMALL, lambda: not _count_compactions(appender))
        for number in range(SCENARIOS):
            _send(appender, post("/database/branches", {"name": f"s{number}"}))
            changed = [{"id": number * SCENARIO_ROWS + at, "amount": 2} for at in range(SCENARIO_ROWS)]
            _send(appender, post(f"{LARGE}?branch=s{number}", changed))
        compactions = _count_compactions(appender)
        before_mb = resident_memory_mb(appender.pid)
        with most_memory_mb(appender.pid) as read_most_mb:
            beside_compaction = _write_while(appender, LARGE, lambda: _count_compactions(appender) == compactions)
            growth_mb = read_most_mb() - before_mb
        counting = post("/cubes/plans1/query", {"measures": ["plans"], "branch": "s0"})
        wrong = sum(node.told(counting).get("rows") != [[ROWS]] for node in nodes)
    return [
        Figure("Load of 100 MB into a written table on three nodes", [load_s]),
        Figure("… longest write of one row to another table meanwhile", [max(beside_load)], "s", Bound(10)),
        Figure("… usual write of one row to the loaded table, with ten scenarios", [median(beside_compaction)]),
        Figure("… longest one, up to the end of a compaction", [max(beside_compaction)], "s", Bound(2)),
        Figure("… memory that the compacting node adds meanwhile", [growth_mb], "MB", Bound(500)),
        Figure("… nodes with wrong rows in a scenario afterwards", [wrong], "", Bound(0)),
    ]


def _write_while(node: ClusterNode, path: str, goes_on: Callable[[], object]) -> list[float]:
    """Write one row after the other while a condition holds, and return the time of each."""
    times_s: list[float] = []
    end_s = time.monotonic() + COMPACTION_S_MAX
    while goes_on() or not times_s:
        if (began_s := time.monotonic()) > end_s:
            raise TimeoutError("the load or the compaction has not ended")
        _send(node, post(path, [{"id": ROWS - 1 - len(times_s), "amount": 3}]))
        times_s.append(time.monotonic() - began_s)
    return times_s


def _send(node: ClusterNode, request: bytes) -> None:
    """Send a write. If its outcome is unknown, retry it with the same key, as the manual tells clients to do."""
    request = request.replace(b"\r\n", f"\r\nIdempotency-Key: {uuid4()}\r\n".encode(), 1)
    for _ in range(ATTEMPTS):
        with KeepAlive(node.port, RESPONSE_S_MAX) as connection:
            response = connection.exchange(request)
        if response.status != 503 or json.loads(response.body)["code"] != "MAYBE_WRITTEN":
            break
    if response.status != 200:
        raise RuntimeError(f"a write has failed: {response.body!r}")


def _count_compactions(node: ClusterNode) -> int:
    return (node.folder / "node.log").read_text(errors="replace").count("was compacted at entry")
