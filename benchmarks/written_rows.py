"""A written table with `copies: all` on three real nodes: its idle cost, the cost of a row, and the pause of a kill.

The processor time of the nodes includes their NATS servers.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count, pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.cluster_nodes import NAMES, SETTINGS, ClusterNode, Trio
from benchmarks.machine import read_processor_time_s
from benchmarks.processes import af, served
from benchmarks.trials import Bound, Figure, Tell, merge_trials
from benchmarks.wire import KeepAlive, get, post

TABLES = 20
WRITERS = 32
WRITES = 1_024
CALM_S, IDLE_S = 8.0, 8.0
"""The time in which a new cluster comes to rest, and the time for which it is then measured."""
ROWS = "/cubes/plans0/tables/plans0/rows"
READY = "/actuator/health/readiness"
COUNT = post("/cubes/plans0/query", {"measures": ["plans"]})


def written_rows(trials: int, tell: Tell) -> Sequence[Figure]:
    """Compare clusters in which none, one or all of 20 tables are logged, and a single node."""
    return merge_trials([_try_once(tell) for _ in range(trials)])


def _try_once(tell: Tell) -> list[Figure]:
    idle = {}
    ids = count()
    with TemporaryDirectory() as folder:
        Path(folder, "application.yml").write_text(json.dumps(configure(0)))
        with served(af("run", "--server.port={port}", *SETTINGS), READY, Path(folder)) as one:
            single_s = _measure_row([one.port], count(), lambda: read_processor_time_s(one.pid))
    for logs in (0, TABLES, 1):
        with start_cluster(configure(logs)) as trio:
            nodes = [*trio.nodes.values()]
            idle[logs] = _measure_idle(nodes)
            tell(f"with {logs} logs, an idle node takes {idle[logs]:.2f} % of a core")
            if logs == 1:
                row_s = _measure_row([node.port for node in nodes], ids, lambda: _sum_time_s(nodes))  # noqa: B023
                tell(f"a row takes {row_s * 1000:.2f} ms on three nodes, and {single_s * 1000:.2f} ms on one")
                pauses = [_measure_pause(trio, node, ids) for node in nodes]
                written = next(ids)
                wrong = sum(node.told(COUNT)["rows"] != [[written]] for node in nodes)
    return [
        Figure("Written table with `copies: all`: pause of writes after `kill -9` of a node", pauses, "s", Bound(10)),
        Figure("… nodes that lack a row afterwards", [wrong], "", Bound(0)),
        Figure("… processor time of a row with 32 writers, three nodes against one", [row_s / single_s], "x", Bound(8)),
        Figure("… share of a core that an idle table adds to a node", [idle[1] - idle[0]], "%", Bound(2.5, noisy=True)),
        Figure("… share that 20 idle tables add", [idle[TABLES] - idle[0]], "%", Bound(5, noisy=True)),
    ]


def configure(logs: int) -> dict[str, Any]:
    """Return the settings for 20 tables with a cube each, of which the first ones are logged."""
    names = [f"plans{number}" for number in range(TABLES)]
    table = {"key": "id", "columns": {"id": "bigint", "region": "text", "amount": "bigint"}}
    cube = {"dimensions": {"Region": ["region"]}, "measures": {"plans": {"count": "*"}}}
    placement = {name: {"nodes": NAMES, "copies": "all"} for name in names[:logs]}
    return {
        "database": {"path": "plans.duckdb", "tables": dict.fromkeys(names, table)},
        "schemas": {name.title(): {"base": name, "cubes": {name: cube}} for name in names},
        **({"distribution": {"placement": placement}} if logs else {}),
    }


@contextmanager
def start_cluster(settings: dict[str, Any]) -> Iterator[Trio]:
    """Run three nodes with some settings, from the moment at which their cluster is healthy."""
    trio = Trio()
    for node in trio.nodes.values():
        (node.folder / "application.yml").write_text(json.dumps(settings))
    with trio:
        _await_health(trio)
        yield trio


def _await_health(trio: Trio) -> None:
    def is_healthy(node: ClusterNode) -> bool:
        time.sleep(0.05)  # the nodes need the processor more
        view = node.view()
        return (view.get("health"), view.get("tolerates")) == ("healthy", 1) and bool(node.told(get(READY)))

    trio.until(lambda: all(map(is_healthy, trio.nodes.values())), "a healthy cluster")


def _measure_idle(nodes: Sequence[ClusterNode]) -> float:
    """Return the share of a core that a node takes with its servers, in percent."""
    time.sleep(CALM_S)
    before_s = _sum_time_s(nodes)
    time.sleep(IDLE_S)
    return (_sum_time_s(nodes) - before_s) / IDLE_S / len(nodes) * 100


def _measure_row(ports: Sequence[int], ids: Iterator[int], read_time_s: Callable[[], float]) -> float:
    """Return the processor time of a write of one row, while many clients write to all nodes."""

    def keep_writing(writer: int, writes: int) -> None:
        with KeepAlive(ports[writer % len(ports)]) as connection:
            for _ in range(writes):
                _write_row(connection, next(ids))

    with ThreadPoolExecutor(WRITERS) as threads:
        [*threads.map(keep_writing, range(WRITERS), [3] * WRITERS)]  # the first writes import modules
        before_s = read_time_s()
        writes_per_writer = WRITES // WRITERS
        [*threads.map(keep_writing, range(WRITERS), [writes_per_writer] * WRITERS)]
    return (read_time_s() - before_s) / (writes_per_writer * WRITERS)


def _measure_pause(trio: Trio, killed: ClusterNode, ids: Iterator[int]) -> float:
    """Return the longest time between two writes through another node, around a kill."""
    port = next(node.port for node in trio.nodes.values() if node is not killed)
    times = [time.monotonic()]
    killed.kill_machine()
    with KeepAlive(port) as connection:
        while len(times) < 10 or times[-1] - times[0] < 8:  # the store may notice the kill later than the first write
            _write_row(connection, next(ids))
            times.append(time.monotonic())
            time.sleep(0.1)
    killed.start()
    _await_health(trio)
    return max(after - before for before, after in pairwise(times))


def _write_row(connection: KeepAlive, id_: int) -> None:
    response = connection.post(ROWS, [{"id": id_, "region": f"region {id_ % 30}", "amount": id_}])
    if response.status != 200:
        raise RuntimeError(f"a write has failed: {response.body!r}")


def _sum_time_s(nodes: Sequence[ClusterNode]) -> float:
    return sum(sum(node.cpu_s()) for node in nodes)
