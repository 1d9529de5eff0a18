"""Queries over a tree, against the same queries over a table that has the levels as columns.

All queries run in the measuring process.
"""

from __future__ import annotations

import contextlib
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import duckdb

from app_framework.database import Database, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from benchmarks.comparison import Case, Side, Target

NODES = 10_000
CHILDREN = 6
DEPTH = 6
RATIO_MAX = 1.3
LEVELS = [f"account_{depth}" for depth in range(1, DEPTH + 1)]
NODE = "Account 7"
"""A node at depth 2."""

TREE = {"tree": "accounts", "parent": "parent_id", "levels": DEPTH, "name": "title"}
COLUMNS = [f"accounts.{level}" for level in LEVELS]


@contextlib.contextmanager
def compare_with_columns(facts: int, clock: Callable[[], float] = time.perf_counter) -> Iterator[Sequence[Case]]:
    """Yield the comparisons of one level, of subtotals, and of the children of one node."""
    with _open_books(facts) as database:
        tree, plain = (_build_cube(database, dimension) for dimension in (TREE, COLUMNS))
        queries: Mapping[str, tuple[str, CubeQuery, Mapping[str, object]]] = {
            "level": (f"One level of a tree with {NODES:,} nodes", CubeQuery(["amount"], LEVELS[1:2]), {}),
            "totals": ("… three levels with subtotals", CubeQuery(["amount"], LEVELS[:3], totals="all"), {}),
            "node": ("… the children of one node", CubeQuery(["amount"], LEVELS[2:3]), {"Account": NODE}),
        }
        yield [
            Case(
                f"tree-{name}",
                title,
                _time_query(tree, replace(query, where=where), clock),
                {
                    "levels stored as columns": _time_query(
                        plain, replace(query, where=where and {LEVELS[1]: NODE}), clock
                    )
                },
                Target(RATIO_MAX),
            )
            for name, (title, query, where) in queries.items()
        ]


@contextlib.contextmanager
def _open_books(facts: int) -> Iterator[Database]:
    """Yield a database whose accounts have both a parent and the names of their ancestors."""
    paths = (
        f"SELECT i AS id, [i] AS path FROM range(1, {CHILDREN}) AS r(i) UNION ALL SELECT i, list_append(path, i)"
        f" FROM paths JOIN range(1, {NODES + 1}) AS r(i) ON i // {CHILDREN} = id"
    )
    levels = ", ".join(f"'Account ' || path[least({i}, len(path))] AS {name}" for i, name in enumerate(LEVELS, 1))
    own = f"CAST(id AS INTEGER) AS id, CAST(id // {CHILDREN} AS INTEGER) AS parent_id, 'Account ' || id AS title"
    numbers = f"CAST(1 + hash(i) % {NODES} AS INTEGER) AS account, CAST(i % 997 AS DECIMAL(9, 2)) AS amount"
    tables = {
        "accounts": f"WITH RECURSIVE paths AS ({paths}) SELECT {own}, {levels} FROM paths",
        "postings": f"SELECT {numbers} FROM range({facts}) AS r(i)",
    }
    with tempfile.TemporaryDirectory() as folder, duckdb.connect() as connection:
        files = {name: str(Path(folder, f"{name}.parquet")) for name in tables}
        for name, sql in tables.items():
            connection.sql(sql).write_parquet(files[name])
        sources = {name: Source.of(parquet=file) for name, file in files.items()}
        declared = [Table("postings", sources["postings"]), Table("accounts", sources["accounts"], key=["id"])]
        with Database.open(tables=declared, references=["postings.account -> accounts.id"]) as database:
            yield database


def _build_cube(database: Database, dimension: object) -> Cube:
    dimensions = {"Account": dimension}
    measures = {"amount": {"sum": "amount"}}
    definition = CubeDefinition.of(
        "books", base="postings", dimensions=dimensions, measures=measures, aggregates="none"
    )
    return Cube.of(definition, database)


def _time_query(cube: Cube, query: CubeQuery, clock: Callable[[], float]) -> Side:
    def ask_ms() -> float:
        started = clock()
        cube.query_sync(query)
        return (clock() - started) * 1000

    return ask_ms
