"""What exact amounts cost: a CSV file with inferred columns, against the same file with declared doubles."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from tempfile import TemporaryDirectory

import duckdb

from app_framework.database import Database, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.olap.model.definition import AggregatesDefinition
from benchmarks.comparison import Case, Target

ROWS = 1_000_000
_ROWS = (
    "SELECT hash(i) % 50 AS shop, hash(i + 1) % 12 AS month, hash(i + 2) % 1000000 / 100 AS price, i % 7 AS units"
    " FROM range($rows) AS numbers(i)"
)
_DOUBLES = {"price": "double"}
_SALES = CubeDefinition.of(
    "sales",
    base="sales",
    dimensions={"Shop": ["shop"], "Month": ["month"]},
    measures={"sum": {"sum": "price"}, "product": {"sum": "price * units"}},
)


@contextlib.contextmanager
def exact_amounts() -> Iterator[Sequence[Case]]:
    """Both sides in this process, without aggregates."""
    with TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        file = f"{folder}/sales.csv"
        with duckdb.connect() as connection:
            connection.sql(_ROWS, params={"rows": ROWS}).write_csv(file)
        definition = replace(_SALES, aggregates=AggregatesDefinition(automatic=False))
        amounts, doubles = (Cube.of(definition, stack.enter_context(_open(file, types))) for types in ({}, _DOUBLES))
        references = {"with doubles": partial(_load_ms, file, _DOUBLES)}
        title = f"Load {ROWS:,} rows with amounts from CSV"
        cases = [Case("amounts-load", title, partial(_load_ms, file, {}), references, Target(1.15))]
        for measure, target in (("sum", Target(1.15)), ("product", None)):
            references = {"with doubles": partial(_pivot_ms, doubles, measure)}
            title = f"Pivot the exact {measure} of amounts over {ROWS:,} rows"
            cases.append(Case(f"amounts-{measure}", title, partial(_pivot_ms, amounts, measure), references, target))
        yield cases


def _open(file: str, types: Mapping[str, str]) -> Database:
    return Database.open(tables=[Table("sales", Source.of(csv=file), columns=types)])


def _load_ms(file: str, types: Mapping[str, str]) -> float:
    started = time.perf_counter()
    with _open(file, types):
        return (time.perf_counter() - started) * 1000


def _pivot_ms(cube: Cube, measure: str) -> float:
    started = time.perf_counter()
    cube.query_sync(CubeQuery(measures=[measure], levels=["shop", "month"], totals="all"))
    return (time.perf_counter() - started) * 1000
