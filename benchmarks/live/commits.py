"""The processor time of commits of one row: a node over HTTP against DuckDB alone with a primary key."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import islice
from pathlib import Path

from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground
from benchmarks.live.workload import (
    ReferenceWriter,
    Sale,
    choose_size,
    generate_upserts,
    open_reference,
    post_sale,
    serve_sales,
    write_sales,
)
from benchmarks.machine import read_processor_time_s
from benchmarks.wire import KeepAlive

WRITERS = 32
COMMITS_ALONE = 60
COMMITS_EACH = 10
REFERENCE = "DuckDB alone, with a primary key"


@contextmanager
def compare_commits(ground: Ground) -> Iterator[Sequence[Case]]:
    """Start two nodes, one with a tenth of the rows, and DuckDB alone."""
    rows = choose_size(ground)
    with ExitStack() as stack:
        file = stack.enter_context(write_sales(rows))
        ours = _open_node(stack, file, rows)
        tenth = _open_node(stack, stack.enter_context(write_sales(rows // 10)), rows // 10)
        raw = stack.enter_context(open_reference(file))
        upserts = [ReferenceWriter(stack.enter_context(raw.cursor())).upsert for _ in range(WRITERS)]
        theirs = _Writers(os.getpid(), upserts, rows, lambda: raw.sql("SELECT count(*) FROM sales").fetchall()[0][0])
        for side in (ours, tenth, theirs):
            side.measure_one()  # a node builds its index
        title = f"Processor time: commit of one row into {rows:,}"
        yield [
            Case("live-commit", title, ours.measure_one, {REFERENCE: theirs.measure_one}),
            Case(
                "live-writers",
                f"… with {WRITERS} writers",
                ours.measure_all,
                {REFERENCE: theirs.measure_all},
                Target(1.2),
            ),
            Case(
                "live-growth",
                "… as the table grows",
                ours.measure_one,
                {"a tenth of the rows": tenth.measure_one},
                Target(1.3),
            ),
        ]
        for side in (ours, tenth, theirs):
            side.check_rows()  # only now, because a node answers repeated queries by building aggregates


def _open_node(stack: ExitStack, file: Path, rows: int) -> _Writers:
    node = stack.enter_context(serve_sales(file))
    connections = [stack.enter_context(KeepAlive(node.port)) for _ in range(WRITERS)]

    def count_rows() -> object:
        return json.loads(connections[0].post("/cubes/sales/query", {"measures": ["orders"]}).body)["rows"][0][0]

    return _Writers(node.pid, [partial(post_sale, connection) for connection in connections], rows, count_rows)


class _Writers:
    """Writes to the table of a process, and checks its number of rows afterwards."""

    def __init__(
        self, pid: int, upserts: Sequence[Callable[[Sale], None]], rows: int, count_rows: Callable[[], object]
    ) -> None:
        self._pid = pid
        self._upserts = upserts
        self._sales = generate_upserts(rows)
        self._expected = rows
        self._count_rows = count_rows

    def measure_one(self) -> float:
        return self._measure_ms(1, COMMITS_ALONE)

    def measure_all(self) -> float:
        return self._measure_ms(WRITERS, COMMITS_EACH)

    def check_rows(self) -> None:
        if (found := self._count_rows()) != self._expected:
            raise RuntimeError(f"the table has {found} rows instead of {self._expected}")

    def _measure_ms(self, writers: int, commits: int) -> float:
        def write(upsert: Callable[[Sale], None], sales: Sequence[Sale]) -> None:
            for sale in sales:
                upsert(sale)

        shares = [[*islice(self._sales, commits)] for _ in range(writers)]
        before = read_processor_time_s(self._pid)
        with ThreadPoolExecutor(writers) as threads:
            list(threads.map(write, self._upserts, shares))
        used = read_processor_time_s(self._pid) - before
        self._expected += writers * commits // 2
        return 1000 * used / (writers * commits)
