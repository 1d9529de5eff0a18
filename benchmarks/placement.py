"""A table on three nodes, divided or whole: the cost of queries, the rows and memory of a node, and the failover.

A placed table has two copies on three nodes. Whole copies are on three simulated nodes, and their reference is a fourth
one without placement.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from itertools import cycle, islice
from multiprocessing import get_context
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import duckdb

from app_framework import Application
from app_framework.database import Database, Source, Table
from app_framework.database.model.parts import Layout, TableParts
from app_framework.olap import CubeQuery, Manager
from app_framework.testing import DistributionTestHelper
from app_framework.testing.real_distribution import RealDistribution
from benchmarks.comparison import Case
from benchmarks.facts import Ground
from benchmarks.query_cubes import CHARTS, DASHBOARD, SALES, _case
from benchmarks.trials import Bound, Figure, Tell

app = Application("placement")
LAYOUT = Layout(("a", "b", "c"), copies=2)
CUBE = {
    "aggregates": "none",
    "dimensions": {level.title(): [level] for chart in CHARTS for level in chart},
    "measures": {"amount": {"sum": "amount"}, "sold": {"count": "*"}},
}
WHOLE = {"nodes": [*LAYOUT.nodes], "copies": "all"}
SMALL = [CubeQuery(["amount", "sold"], ["kind"], where={"month": month}) for month in range(12)]
READING_S = 6
"""The time for which nodes are read after a kill. It covers the detection of the failure, and an election."""


@contextmanager
def placed_dashboard(ground: Ground) -> Iterator[Sequence[Case]]:
    """Compare the processor time of three simulated nodes with that of a cube over the whole table on one of them."""
    with _write_sales(ground) as file, DistributionTestHelper() as distribution:
        whole = {
            "database.tables.whole": {"source": {"parquet": file}},
            "schemas.Whole": {"base": "whole", "cubes": {"whole": CUBE}},
        }
        node = distribution.cluster(app, {"a": whole, "b": {}, "c": {}}, properties=_configure(file))[0]

        def ask(cube: str, queries: Sequence[CubeQuery]) -> Sequence[object]:
            results: Sequence[object] = node.run(node[Manager].query_all([(cube, query) for query in queries]))
            return results

        reference = "one cube", partial(ask, "whole")
        case = _case("", "dashboard over a placed table", DASHBOARD, partial(ask, "sales"), reference, 1.3)
        yield [replace(case, name="placed-dashboard")]


def placed_nodes(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Load the parts of each node in a process of its own. Then kill one real node after the other."""
    with _write_sales(ground) as file:
        with ProcessPoolExecutor(1, get_context("spawn"), max_tasks_per_child=1) as processes:
            (_, whole), *loads = processes.map(partial(_load, file), (None, *LAYOUT.nodes))
        pauses = []
        with RealDistribution(Path(file).parent) as distribution:
            nodes = distribution.cluster(app, properties=_configure(file))
            asked = nodes[-1]
            for killed in islice(cycle(nodes), trials):
                distribution.start()
                began_s = time.monotonic()
                distribution.kill(killed)
                distribution.until(partial(_is_exact, asked, ground.rows))
                pauses.append(time.monotonic() - began_s)
                tell(f"exact answers {pauses[-1]:.2f} s after the end of {killed.name}")
                asked = killed  # after its start, it prefers to ask all nodes
    return [
        Figure(
            "Placed table: share of the rows on a node", [rows / ground.rows for rows, _ in loads], "x", Bound(0.75)
        ),
        Figure(
            "… peak memory of its load, against the whole table", [peak / whole for _, peak in loads], "x", Bound(1)
        ),
        Figure("… exact answers after `kill -9` of a node", pauses, "s", Bound(5)),
    ]


@contextmanager
def whole_copies(ground: Ground) -> Iterator[Sequence[Case]]:
    """Compare the processor time of three simulated nodes with whole copies with that of a node without placement."""
    with _write_sales(ground) as file, DistributionTestHelper() as distribution:
        settings = _configure(file) | {
            "database.tables.few": {"source": {"parquet": file, "where": "id < 1000"}},
            "schemas.Few": {"base": "few", "cubes": {"few": CUBE}},
        }
        del settings["distribution.placement.sales"]
        placed = {name: {"distribution.placement": {"sales": WHOLE, "few": WHOLE}} for name in LAYOUT.nodes}
        copy, *_, single = distribution.cluster(app, {**placed, "single": {}}, properties=settings)

        def ask_each(node: Any, queries: Sequence[CubeQuery]) -> Any:
            async def ask() -> Sequence[object]:
                return [await node[Manager].query("few", query) for query in queries]

            return node.run(ask())

        def ask_all(node: Any, queries: Sequence[CubeQuery]) -> Any:
            return node.run(node[Manager].query_all([("sales", query) for query in queries]))

        yield [
            replace(_case("", title, queries, partial(ask, copy), ("one node", partial(ask, single)), 1.1), name=name)
            for name, title, queries, ask in (
                ("whole-copies-small", "12 queries of 1,000 rows with whole copies", SMALL, ask_each),
                ("whole-copies-dashboard", "dashboard with whole copies", DASHBOARD, ask_all),
            )
        ]


def copied_nodes(ground: Ground, trials: int, tell: Tell) -> Sequence[Figure]:
    """Kill the real node to which a fourth one forwards, while all others are read."""
    failures = []
    pauses = []
    with _write_sales(ground) as file, RealDistribution(Path(file).parent) as distribution:
        nodes = distribution.cluster(app, 4, properties=_configure(file) | {"distribution.placement.sales": WHOLE})
        for _ in range(trials):
            distribution.start()
            (killed,) = nodes[-1].client.post("/cubes/sales/query", json={"measures": ["sold"]}).json()["versions"]
            with ThreadPoolExecutor() as threads:
                reading = [threads.submit(_keep_reading, node, ground.rows) for node in nodes if node.name != killed]
                distribution.kill(killed)
                reads = [read for future in reading for read in future.result()]
            failures.append(sum(not is_exact for is_exact, _ in reads))
            pauses.append(max(seconds for _, seconds in reads))
            tell(f"{failures[-1]} of {len(reads)} reads failed around the end of {killed}")
    return [
        Figure("Whole copies: reads that fail on other nodes after `kill -9`", [sum(failures)], "", Bound(0)),
        Figure("… slowest read, including those that were forwarded to the dead node", pauses, "s", Bound(5)),
    ]


def _keep_reading(node: Any, rows: int) -> list[tuple[bool, float]]:
    """Return for each read whether it succeeded, and its duration."""
    reads = []
    end_s = time.monotonic() + READING_S
    while (began_s := time.monotonic()) < end_s:
        reads.append((_is_exact(node, rows), time.monotonic() - began_s))
    return reads


@contextmanager
def _write_sales(ground: Ground) -> Iterator[str]:
    with TemporaryDirectory() as folder:
        file = str(Path(folder, "sales.parquet"))
        with duckdb.connect() as connection:
            connection.sql(SALES.replace("SELECT", "SELECT i AS id,", 1), params=[ground.rows]).write_parquet(file)
        yield file


def _configure(file: str) -> dict[str, object]:
    return {
        "database.tables.sales": {"key": "id", "source": {"parquet": file}},
        "schemas.Shop": {"base": "sales", "cubes": {"sales": CUBE}},
        "distribution.placement.sales": {"nodes": [*LAYOUT.nodes], "copies": LAYOUT.copies},
    }


def _load(file: str, node: str | None) -> tuple[int, int]:
    """Return the rows that a node stores, or all without one, and the peak memory of this process in kB."""
    parts = TableParts(LAYOUT, LAYOUT.list_parts(node), ("id",), "", is_followed=False, digest="") if node else None
    with Database.open(tables=[Table("sales", Source.of(parquet=file), parts=parts)]) as database:
        peak = Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]
        return int(str(database.query("SELECT count(*) FROM sales")[0][0])), int(peak)


def _is_exact(node: Any, rows: int) -> bool:
    response = node.client.post("/cubes/sales/query", json={"measures": ["sold", "amount"]})
    if response.is_success and (response.json()["partial"] or response.json()["rows"][0][0] != rows):
        raise RuntimeError(f"the answer is wrong: {response.text}")
    return bool(response.is_success)
