"""Shared by the benchmarks of cubes: the SQL behind a result, and the comparison of results."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal

import duckdb

from benchmarks.start import DATA
from benchmarks.wire import KeepAlive


def load(connection: duckdb.DuckDBPyConnection) -> None:
    """Load every Parquet file of the sample as a table."""
    for path in sorted(DATA.glob("*.parquet")):
        connection.execute(f"CREATE TABLE {path.stem} AS FROM read_parquet('{path}')")


@dataclass(frozen=True, slots=True)
class Statement:
    """The SQL with which a node answers one query."""

    sql: str
    parameters: Sequence[object]

    def run(self, raw: duckdb.DuckDBPyConnection) -> list[tuple[object, ...]]:
        """Return the rows."""
        return raw.execute(self.sql, self.parameters).fetchall()


def explain_queries(
    node: KeepAlive, cube: str, queries: Sequence[Mapping[str, object]], raw: duckdb.DuckDBPyConnection
) -> list[Statement]:
    """Return the SQL of each query as the node explains it.

    Raises:
        RuntimeError: DuckDB alone gives another result with it than the node does.
    """
    statements = []
    for query in queries:
        explanation = json.loads(node.post(f"/cubes/{cube}/explain", query).body)
        statements.append(Statement(explanation["sql"], explanation["parameters"]))
        if not is_same_answer(
            statements[-1].run(raw), json.loads(node.post(f"/cubes/{cube}/query", query).body)["rows"]
        ):
            raise RuntimeError(f"the node and its SQL give different answers to {query}")
    return statements


def is_same_answer(rows: Sequence[Sequence[object]], others: Sequence[Sequence[object]]) -> bool:
    """Return whether two results are equal, apart from the rounding of floats."""
    return len(rows) == len(others) and all(
        len(row) == len(other) and all(map(_is_same_value, row, other)) for row, other in zip(rows, others, strict=True)
    )


def _is_same_value(value: object, other: object) -> bool:
    if isinstance(value, float | Decimal) and isinstance(other, int | float):
        return math.isclose(value, other, abs_tol=1e-12)  # a correlation of zero is rounded differently
    return value == other
