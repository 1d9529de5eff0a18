"""Streamed answers, against the same queries as rows. A shortcut that only rows take shows as a ratio above 1."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial

from app_framework.olap import CubeQuery
from benchmarks.comparison import Case, Target
from benchmarks.facts import Ground

REPEATS = 3
QUERIES = {
    "streamed": ("sum with all subtotals", CubeQuery(["revenue"], ["region", "country", "year"], totals="all")),
    "streamed-distinct": ("distinct count", CubeQuery(["customers"], ["region", "year"])),
}


@contextmanager
def streamed_answers(ground: Ground) -> Iterator[Sequence[Case]]:
    """The processor time of all threads of this process."""

    async def count_streamed(query: CubeQuery) -> int:
        with closing(await ground.cube.query_stream(query)) as stream:
            return sum(batch.num_rows for batch in stream)

    async def count_rows(query: CubeQuery) -> int:
        return len(await ground.cube.query(query))

    def measure_ms(count: Callable[[CubeQuery], Awaitable[int]], query: CubeQuery) -> float:
        started = time.process_time()
        for _ in range(REPEATS):
            loop.run_until_complete(count(query))
        return (time.process_time() - started) * 1000 / REPEATS

    with closing(asyncio.new_event_loop()) as loop:
        for _, query in QUERIES.values():
            assert loop.run_until_complete(count_streamed(query)) == loop.run_until_complete(count_rows(query))
        yield [
            Case(
                name,
                f"Processor time of a streamed {title}",
                partial(measure_ms, count_streamed, query),
                {"the same query as rows": partial(measure_ms, count_rows, query)},
                Target(1.2),
            )
            for name, (title, query) in QUERIES.items()
        ]
