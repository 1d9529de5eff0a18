"""Measures along time over a calendar table, against the plain sum at the same levels.

All queries run in the measuring process. With a calendar table, the facts have 20 regions and refer to days by keys
such as 20240131, and the aggregate has a row for each day and region. A cube computes its calendar once and updates it
by the days of the rows that a commit has changed.
"""

from __future__ import annotations

import contextlib
import itertools
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import duckdb

from app_framework.database import Database, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from benchmarks.comparison import Case, Side, Target

REGIONS = 20
RATIO_MAX = 2.0
YEARS = (4, 40)
MONTHS = ("year", "month", "region")

DIMENSIONS = {
    "Time": {"levels": {"year": "days.year", "month": "days.month", "date": "days.day"}},
    "Region": ["region"],
}
MEASURES = {
    "amount": {"sum": "amount"},
    "to-date": {"cumulative": "amount", "level": "date", "partition": "year"},
    "last-year": {"date_shift": "amount", "level": "date", "by": "P1Y"},
    "stock": {"closing": "amount", "level": "date"},
    "last-30": {"cumulative": "amount", "level": "date", "window": "P30D"},
}
TITLES = {"to-date": "Year to date", "last-year": "Last year", "stock": "Closing stock", "last-30": "The last 30 days"}


@contextlib.contextmanager
def compare_with_sums(facts: int, clock: Callable[[], float] = time.perf_counter) -> Iterator[Sequence[Case]]:
    """Yield the comparisons: from rows, from an aggregate, with no cached calendar, and with ten times the days."""
    with contextlib.ExitStack() as stack:
        short, long = (stack.enter_context(_open_sales(facts, years)) for years in YEARS)
        rows = _build_cube(short)
        aggregated = _build_cube(short)
        longer = _build_cube(long)
        aggregated.aggregates.build(aggregated.aggregates.shape(["year", "month", "date", "region"])).result()
        cases = []
        for name, title in TITLES.items():
            for suffix, text, cube, target in (
                ("", f"{title} with a calendar table, by month and region", rows, Target(RATIO_MAX)),
                ("-kept", "… from an aggregate", aggregated, None),
            ):
                plain = {"a plain sum": _time_query(cube, "amount", clock)}
                cases.append(Case(f"calendar-{name}{suffix}", text, _time_query(cube, name, clock), plain, target))
            first = _time_first_query(short, name, clock)
            plain = {"a plain sum": _time_query(rows, "amount", clock)}
            cases.append(Case(f"calendar-{name}-first", "… first query after a commit, from the rows", first, plain))
            fewer = {f"{YEARS[0]} years": _time_query(rows, name, clock)}
            linear = Target(YEARS[1] / YEARS[0])
            cases.append(
                Case(
                    f"calendar-{name}-long", f"… over {YEARS[1]} years", _time_query(longer, name, clock), fewer, linear
                )
            )
        yield cases


@contextlib.contextmanager
def _open_sales(facts: int, years: int) -> Iterator[Database]:
    """Yield a database with facts in the order of their days, and a calendar table with keys such as 20240131."""
    count = years * 365
    key = "CAST(strftime(day, '%Y%m%d') AS INTEGER) AS key"
    days = f"SELECT DATE '1990-01-01' + CAST(i AS INTEGER) AS day FROM range({count}) AS r(i)"
    sold = f"SELECT i, DATE '1990-01-01' + CAST(i * {count} // {facts} AS INTEGER) AS day FROM range({facts}) AS r(i)"
    numbers = f"CAST(hash(i) % {REGIONS} AS INTEGER) AS region, CAST(i % 97 AS INTEGER) AS amount"
    tables = {
        "days": f"SELECT {key}, day, year(day) AS year, month(day) AS month FROM ({days})",
        "sales": f"SELECT {key}, {numbers} FROM ({sold})",
    }
    with tempfile.TemporaryDirectory() as folder, duckdb.connect() as connection:
        files = {name: str(Path(folder, f"{name}.parquet")) for name in tables}
        for name, sql in tables.items():
            connection.sql(sql).write_parquet(files[name])
        sources = {name: Source.of(parquet=file) for name, file in files.items()}
        declared = [Table("sales", sources["sales"]), Table("days", sources["days"], key=["key"])]
        with Database.open(tables=declared, references=["sales.key -> days.key"]) as database:
            yield database


def _build_cube(database: Database) -> Cube:
    definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates="none")
    return Cube.of(definition, database)


def _time_first_query(database: Database, measure: str, clock: Callable[[], float]) -> Side:
    """Return a side that has to compute the calendar each time, as the first query after a commit does."""

    def ask_ms() -> float:
        return _time_query(_build_cube(database), measure, clock)()

    return ask_ms


def _time_query(cube: Cube, measure: str, clock: Callable[[], float]) -> Side:
    """Return a side that asks with another filter each time, so that no cached result helps."""
    unknown = itertools.count(REGIONS)

    def ask_ms() -> float:
        query = CubeQuery(measures=[measure], levels=MONTHS, where={"region": {"not": [next(unknown)]}})
        started = clock()
        cube.query_sync(query)
        return (clock() - started) * 1000

    return ask_ms
