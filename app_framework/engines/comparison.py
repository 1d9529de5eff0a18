"""Comparison of an engine with DuckDB: the same expressions over the same few rows."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from operator import itemgetter

from app_framework.database.engine.duckdb import MEMORY, Engine
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import UntranslatableError
from app_framework.engines.translation import EngineQuery
from app_framework.errors import FrameworkError, UserError

TIMEOUT_S = 30.0
COLUMNS = {
    "i": "BIGINT",
    "k": "INTEGER",
    "f": "DOUBLE",
    "m": "DECIMAL(15,2)",
    "s": "VARCHAR",
    "d": "DATE",
    "b": "BOOLEAN",
}
ROWS = (
    ("7", "3", "2.5", "10.25", "'Ärger mit 3 Äpfeln'", "'2025-03-30'", "true"),
    ("-7", "2", "-2.5", "-0.05", "'tea'", "'2024-12-30'", "false"),
    ("0", "NULL", "0.1", "0.00", "''", "'2000-02-29'", "NULL"),
    ("NULL", "5", "NULL", "NULL", "NULL", "NULL", "NULL"),
    ("123456789012", "11", "3.5", "99999.99", "'A,b,c'", "'1969-07-20'", "true"),
)
VALUES = (
    *("i + k", "i - k", "i * k", "i / k", "i % k", "i % 7", "m / 3", "m * m", "m + 1", "f * 2", "-i", "abs(i)"),
    *("coalesce(k, 0)", "nullif(i, 0)", "CASE WHEN i > 0 THEN 'a' ELSE 'b' END", "i BETWEEN 0 AND 10", "i IN (7, 0)"),
    *(
        "i NOT IN (7, 0)",
        "i IS NULL",
        "NOT b",
        "b AND i > 0",
        "b OR i > 0",
        "s = 'tea'",
        "s < 'b'",
        "i IS DISTINCT FROM k",
    ),
    *("upper(s)", "lower(s)", "length(s)", "left(s, 2)", "right(s, 2)", "starts_with(s, 't')", "s || '-' || s"),
    *("year(d)", "quarter(d)", "month(d)", "day(d)", "week(d)", "isoyear(d)", "isodow(d)", "dayofyear(d)"),
    *("monthname(d)", "dayname(d)"),
    *("date_trunc('month', d)", "date_trunc('week', d)", "date_trunc('quarter', d)", "date_trunc('year', d)"),
    *("make_date(2025, k, 1)", "CAST(k AS DOUBLE)", "CAST(i AS DECIMAL(20,2))"),
)
AGGREGATES = (
    *("count(*)", "count(k)", "count(DISTINCT b)", "sum(i)", "sum(i * k)", "sum(m)", "sum(f)", "avg(i)", "avg(m)"),
    *("min(s)", "max(s)", "min(d)", "max(m)", "median(CAST(i AS DOUBLE))", "quantile_cont(CAST(f AS DOUBLE), 0.9)"),
    *(
        "stddev_samp(CAST(k AS DOUBLE))",
        "var_samp(CAST(k AS DOUBLE))",
        "stddev_samp(CAST(k AS DOUBLE)) FILTER (WHERE k = 3)",
    ),
    *("quantile_disc(m, 0.5)", "quantile_disc(s, 0)", "quantile_disc(d, 1)", "quantile_disc(f, 0.9) FILTER (WHERE b)"),
    *("sum(k) FILTER (WHERE k > 100)", "count(*) FILTER (WHERE k > 100)", "avg(f) FILTER (WHERE b)"),
)


@dataclass(frozen=True, slots=True)
class Compared:
    """An expression in both engines."""

    expression: str
    expected: object  # the values of DuckDB
    found: object  # those of the engine
    refused: str = ""  # why the engine does not compute it

    @property
    def is_equal(self) -> bool:
        """Whether all values are equal."""
        return not self.refused and are_equal(self.expected, self.found)


def compare(engine: CellEngine) -> Iterator[Compared]:
    """Yield each expression after both engines have computed it.

    Raises:
        EngineUnavailableError: the engine does not respond.
    """
    engine.ping()
    duckdb = Engine(MEMORY, threads=1)
    try:
        cursor = duckdb.cursor()
        for expressions in (VALUES, AGGREGATES):
            expected = _columns(cursor.rows(_query(expressions)))
            yield from _compare_expressions(engine, dict(zip(expressions, expected, strict=True)))
    finally:
        duckdb.close()


def _compare_expressions(engine: CellEngine, expected: Mapping[str, object]) -> Iterator[Compared]:
    """Compare many expressions with one query. If the engine refuses it, compare each half of them."""
    expressions = [*expected]
    try:
        query = EngineQuery(engine.translator.translate(_query(expressions), (), {}), {})
        found = _columns([tuple(row.values()) for row in engine.run(query, TIMEOUT_S, "UTC").to_pylist()])
    except (UntranslatableError, FrameworkError, UserError) as error:
        middle = len(expressions) // 2
        if not middle:
            yield Compared(expressions[0], expected[expressions[0]], None, str(error))
        if middle:
            for half in (expressions[:middle], expressions[middle:]):
                yield from _compare_expressions(engine, {expression: expected[expression] for expression in half})
    else:
        yield from (Compared(name, expected[name], values) for name, values in zip(expressions, found, strict=True))


def _query(expressions: Sequence[str]) -> str:
    listed = ", ".join(f"{expression} AS v{place}" for place, expression in enumerate(expressions))
    number = "0" if expressions[0] in AGGREGATES else "n"
    return f"SELECT {number} AS place, {listed} FROM ({_rows()}) AS x"  # noqa: S608 - nothing is from users


def _columns(rows: Sequence[Sequence[object]]) -> list[list[object]]:
    """Return the values of each expression, in the order of the rows."""
    return [[*column] for column in zip(*sorted(rows, key=itemgetter(0)), strict=True)][1:]


def are_equal(one: object, other: object) -> bool:
    """Return whether two values are equal. Sums of fractions may differ in the last digit."""
    if isinstance(one, list | tuple) and isinstance(other, list | tuple):
        return len(one) == len(other) and all(map(are_equal, one, other))
    if isinstance(one, int | float | Decimal) and isinstance(other, int | float | Decimal):
        return math.isclose(one, other, rel_tol=1e-12)
    return _plain(one) == _plain(other)


def _plain(value: object) -> object:
    """Return a date as the time at its beginning. Engines differ in the type that a truncated date has."""
    return datetime(value.year, value.month, value.day, tzinfo=UTC) if isinstance(value, date) else value


def _rows() -> str:
    """Return the query with the rows."""
    lines = []
    for number, row in enumerate(ROWS):
        values = [
            f"CAST({value} AS {kind}) AS {name}" for (name, kind), value in zip(COLUMNS.items(), row, strict=True)
        ]
        lines.append(f"SELECT {number} AS n, {', '.join(values)}")
    return " UNION ALL ".join(lines)
