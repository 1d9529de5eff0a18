"""The fixed cost of a query: a cube in this process against DuckDB alone, where there is little to read.

It reads the flights of the sample application.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from statistics import median

import duckdb

from app_framework.database import Database, DatabaseLimits, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from benchmarks.comparison import Case, Side, Target
from benchmarks.cube import is_same_answer, load
from benchmarks.start import DATA

DAYS = [(month, day) for month in range(1, 13) for day in (3, 11, 19)]
DEFINITION = CubeDefinition.of(
    "flights",
    base="flights",
    dimensions={"Origin": ["origin"], "Time": ["month", "day"]},
    measures={"flights": {"count": "*"}, "miles": {"sum": "distance"}, "delay": {"avg": "dep_delay"}},
    aggregates="none",
)


@contextlib.contextmanager
def compare_small_queries() -> Iterator[Sequence[Case]]:
    """Ask for three days of flights at a time. Both sides have one thread."""
    table = Table("flights", Source.of(parquet=DATA / "flights.parquet"))
    with (
        Database.open(tables=[table], limits=DatabaseLimits(threads=1)) as database,
        duckdb.connect(config={"threads": 1}) as alone,
    ):
        load(alone)
        alone.execute("CHECKPOINT")  # only this compresses tables in memory
        cube = Cube.of(DEFINITION, database)

        def ask_cube(month: int, day: int) -> Sequence[Sequence[object]]:
            where = {"month": month, "day": {"from": day, "to": day + 2}}
            return cube.query_sync(CubeQuery(["flights", "miles", "delay"], ["origin"], where=where)).rows

        def run_sql(month: int, day: int) -> Sequence[Sequence[object]]:
            return alone.execute(f"""
                SELECT origin, count(*), sum(distance), avg(dep_delay) FROM flights
                WHERE month = {month} AND day BETWEEN {day} AND {day + 2} GROUP BY 1 ORDER BY 1""").fetchall()

        if not all(is_same_answer(ask_cube(*day), run_sql(*day)) for day in DAYS):
            raise RuntimeError("the cube and its SQL give different answers")
        title = "Small query without HTTP, processor time"
        references = {"SQL in DuckDB alone": _time_days(run_sql)}
        yield [Case("small-query", title, _time_days(ask_cube), references, Target(1, plus_ms=2))]


def _time_days(ask: Callable[[int, int], object]) -> Side:
    def time_ms(month: int, day: int) -> float:
        before_s = time.process_time()
        ask(month, day)
        return 1000 * (time.process_time() - before_s)

    return lambda: median(time_ms(*day) for day in DAYS)
