"""The processor time of a dashboard over live data. A tick is five upserts of one row, and eight queries."""

from __future__ import annotations

import json
import math
import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import chain, islice
from pathlib import Path
from typing import Any

from websockets.sync.client import connect

from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground
from benchmarks.live.commits import REFERENCE
from benchmarks.live.workload import (
    ReferenceWriter,
    choose_size,
    generate_upserts,
    open_reference,
    post_sale,
    serve_sales,
    write_sales,
)
from benchmarks.machine import read_processor_time_s
from benchmarks.wire import KeepAlive

UPSERTS = 5
POLLED_TICKS = 4
FIRST_TICKS = 8  # after these, a cube has chosen its aggregates
TIMEOUT_S = 120
MEASURES = {
    "orders": "count(*)",
    "units": "sum(qty)",
    "revenue": "sum(price)",
    "mean": "avg(price)",
    "kilos": "sum(weight)",
    "dearest": "max(price)",
}
QUERIES: list[dict[str, Any]] = [
    {"levels": [], "measures": ["orders", "revenue"]},
    {"levels": ["region"], "measures": ["revenue", "units"]},
    {"levels": ["shop"], "measures": ["revenue"]},
    {"levels": ["month"], "measures": ["revenue", "mean"]},
    {"levels": ["product"], "measures": ["units"]},
    {"levels": ["month", "channel"], "measures": ["orders"], "where": {"region": "region 1"}},
    {"levels": ["channel"], "measures": ["kilos"]},
    {"levels": ["region"], "measures": ["dearest"]},
]


@contextmanager
def compare_dashboards(ground: Ground) -> Iterator[Sequence[Case]]:
    """Start two nodes, one with a tenth of the rows, and DuckDB alone. Their results are compared at the end."""
    rows = choose_size(ground)
    with ExitStack() as stack:
        file = stack.enter_context(write_sales(rows))
        ours = _NodeDashboard(stack, file, rows)
        theirs = _ReferenceDashboard(stack, file, rows)
        tenth = _NodeDashboard(stack, stack.enter_context(write_sales(rows // 10)), rows // 10)
        title = f"Processor time: tick of a polled dashboard over {rows:,} rows"
        yield [
            Case("live-polled", title, ours.poll, {REFERENCE: theirs.poll}, Target(1)),
            Case(
                "live-polled-growth",
                "… polled, as the table grows",
                ours.poll,
                {"a tenth of the rows": tenth.poll},
                Target(1.3),
            ),
            Case(
                "live-followed", "… followed, with all 40 answers", ours.follow, {REFERENCE: theirs.follow}, Target(0.5)
            ),
        ]
        for side in (ours, theirs):
            side.write(max(ours.written, theirs.written) - side.written)
        for found, right in zip(chain(*ours.read()), chain(*theirs.read()), strict=True):
            if not (math.isclose(found, right, rel_tol=1e-11) if isinstance(found, float) else found == right):
                raise RuntimeError(f"the node answers {found} instead of {right}")


class _Dashboard:
    """Writes to a table and queries it, in the process with some id."""

    def __init__(
        self, pid: int, rows: int, upsert: Callable[[Any], None], query: Callable[[dict[str, Any]], list[Any]]
    ) -> None:
        self.written = 0
        self._pid = pid
        self._sales = generate_upserts(rows)
        self._upsert = upsert
        self._query = query

    def write(self, count: int) -> None:
        for sale in islice(self._sales, count):
            self._upsert(sale)
        self.written += count

    def read(self) -> list[Any]:
        return [row for query in QUERIES for row in self._query(query)]

    def poll(self, ticks: int = POLLED_TICKS) -> float:
        return self._measure_ms(ticks, UPSERTS, self.read) / ticks

    def _measure_ms(self, times: int, upserts: int, read: Callable[[], object]) -> float:
        before = read_processor_time_s(self._pid)
        for _ in range(times):
            self.write(upserts)
            read()
        # Aggregates that are updated in the background count, too.
        used = -1.0
        while (now := read_processor_time_s(self._pid)) - used > 0.005:
            used = now
            time.sleep(0.1)
        return 1000 * (now - before)


class _NodeDashboard(_Dashboard):
    def __init__(self, stack: ExitStack, file: Path, rows: int) -> None:
        node = stack.enter_context(serve_sales(file))
        connection = stack.enter_context(KeepAlive(node.port))
        self._stream = f"ws://127.0.0.1:{node.port}/cubes/sales/stream"
        super().__init__(
            node.pid,
            rows,
            lambda sale: post_sale(connection, sale),
            lambda query: json.loads(connection.post("/cubes/sales/query", query).body)["rows"],
        )
        self.poll(FIRST_TICKS)

    def follow(self) -> float:
        with connect(self._stream, proxy=None) as socket:

            def receive() -> None:
                # Without this wait, the node would save work by answering several commits together.
                for _ in QUERIES:
                    if "versions" not in (message := json.loads(socket.recv(TIMEOUT_S))):
                        raise RuntimeError(f"a followed query failed: {message}")

            for number, query in enumerate(QUERIES):
                socket.send(json.dumps({"type": "register", "id": str(number), "query": query}))
            receive()
            return self._measure_ms(UPSERTS, 1, receive)


class _ReferenceDashboard(_Dashboard):
    def __init__(self, stack: ExitStack, file: Path, rows: int) -> None:
        raw = stack.enter_context(open_reference(file))
        super().__init__(
            os.getpid(), rows, ReferenceWriter(raw).upsert, lambda query: raw.execute(_write_sql(query)).fetchall()
        )

    def follow(self) -> float:
        return self._measure_ms(UPSERTS, 1, self.read)


def _write_sql(query: dict[str, Any]) -> str:
    columns = ", ".join([*query["levels"], *(MEASURES[name] for name in query["measures"])])
    where = " AND ".join(f"{level} = '{member}'" for level, member in query.get("where", {}).items()) or "true"
    return f"SELECT {columns} FROM sales WHERE {where} GROUP BY ALL ORDER BY ALL"
