"""The cost of a query through `AsyncCubes`, against the same query through the manager."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from statistics import median

from app_framework import Application
from app_framework.client import AsyncCubes
from app_framework.olap import CubeQuery, Manager
from app_framework.testing import ContextRunner
from benchmarks.comparison import Case, Target

ROWS = 10_000
"""The table is small, so that the engine does not hide the cost of the API."""
ASKED = 31
MODEL = """
server: {enabled: false}
database: {tables: {sales: {columns: {region: text, day: date, amount: "decimal(8,2)"}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales: {dimensions: {Region: [region], Day: [day]}, measures: {revenue: {sum: amount}, mean: {avg: amount}}}
"""


@contextlib.contextmanager
def component_queries() -> Iterator[Sequence[Case]]:
    """A component asks for the revenue of each day of a month, and reads the rows."""
    with ContextRunner.of(Application("shop")).yaml(MODEL).run() as context:
        cubes, manager = context[AsyncCubes], context[Manager]
        rows = ({"region": f"r{n % 7}", "day": f"2026-01-{n % 31 + 1:02}", "amount": n % 97} for n in range(ROWS))
        context.call(cubes["sales"].insert("sales", rows))

        async def ask_cubes() -> object:
            return (await cubes["sales"].query(["revenue", "mean"], "day", order="-revenue")).rows[0][1]

        async def ask_manager() -> object:
            query = CubeQuery(["revenue", "mean"], ["day"], order=[{"by": "revenue", "descending": True}])
            return (await manager.query("sales", query)).rows[0][1]

        assert context.call(ask_cubes()) == context.call(ask_manager())
        yield [
            Case(
                "component-query",
                "Small query of a component through `AsyncCubes`",
                lambda: context.call(_time_ms(ask_cubes)),
                {"`Manager.query`": lambda: context.call(_time_ms(ask_manager))},
                Target(1.1),
            )
        ]


async def _time_ms(ask: Callable[[], Awaitable[object]]) -> float:
    samples = []
    for _ in range(ASKED):
        began_s = time.process_time()
        await ask()
        samples.append(time.process_time() - began_s)
    return median(samples) * 1000
