"""Comparison of an engine with DuckDB: the same expressions over the same few rows."""

# ruff: noqa: S608 - nothing is from users

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from operator import itemgetter

from app_framework._internal.tabular.errors import EngineError
from app_framework.database.engine.duckdb import MEMORY, Cursor, Engine
from app_framework.engines.engine import CellEngine, NativeValue
from app_framework.engines.errors import InexactError, UntranslatableError
from app_framework.engines.translation import EngineQuery, EngineTable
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

TRAP_COLUMNS = {"s": "VARCHAR", "x": "DOUBLE", "r": "FLOAT", "m": "DECIMAL(8,2)", "d": "DATE", "z": "TIMESTAMPTZ"}
TRAP_ROWS = (
    ("'a'", "'nan'", "0.1", "1.25", "'2018-11-04'", "'2024-04-01 01:30:00+00:00'"),
    ("'B'", "'inf'", "16777216", "2.35", "'2024-12-30'", "'2018-11-04 02:30:00+00:00'"),
    ("'ß'", "1.005", "1", "0.10", "'2021-01-03'", "'2025-01-01 00:00:00+00:00'"),
    ("'a\\b'", "2.5", "1", "-2.50", "NULL", "'1999-12-31 23:59:59+00:00'"),
    ("'a '", "'-inf'", "NULL", "NULL", "'2000-02-29'", "NULL"),
    ("NULL", "NULL", "NULL", "0.29", "NULL", "NULL"),
)
_FINITE = "CASE WHEN x BETWEEN 0 AND 9 THEN x END"
TRAP_VALUES = (
    *("s < 'a'", "s = 'a'", "s = 'a\\b'", "(s = NULL) IS NULL", "upper(s)", "CAST(s AS VARCHAR(1))", "'a' < 'B'"),
    *("x", "x > 100", "x = x", "x BETWEEN 1 AND 3", "x * 0", "x + 0.30000000000000004", "n / 4", "n / 0", "n % 0"),
    *("r = 0.1", "r * 3", "m * 3e0 = 0.3", "m * 3 = 0.3", "m * 0.1", "m IN (0.29, 1.25)", "coalesce(m, 0.29)"),
    *(f"CAST({_FINITE} AS DECIMAL(8,2))", f"CAST({_FINITE} AS INTEGER)", "CAST(m AS DECIMAL(8,1))"),
    *("CAST(m AS INTEGER)", "hour(z)", "minute(z)", "month(z)", "CAST(z AS DATE)", "hour(date_trunc('day', z))"),
    *("CAST(date_trunc('month', d) AS DATE)", "isoyear(d)"),
)
TRAP_AGGREGATES = (
    *("min(s)", "max(s)", "count(DISTINCT s)", "quantile_disc(s, 0.2)", "min(x)", "max(x)", "sum(x)", "avg(x)"),
    *("count(DISTINCT x * 0)", "median(x)", "quantile_cont(x, 0.1)", "quantile_cont(x, 0.6)", "quantile_cont(x, 0.9)"),
    *("quantile_disc(x, 1)", "sum(r)", "avg(m)", "sum(m * 0.1)", "min(n > 0)", "max(n > 0)"),
    *("median(x) FILTER (WHERE x < 2)", "median(x) FILTER (WHERE n > 9)"),
    "arg_min(n, row(s, n)) FILTER (WHERE s IS NOT NULL)",
)
TRAP_ZONES = ("-03:30", "America/Sao_Paulo")
"""An offset, which some engines read with the other sign, and a zone in which a day had no midnight."""
_REFUSED = "a refusal"


@dataclass(frozen=True, slots=True)
class _Suite:
    """Expressions over some rows."""

    rows: str  # the query for the rows in DuckDB's SQL. They are numbered in the column `n`
    expressions: Sequence[str]
    is_aggregated: bool
    time_zone: str = "UTC"
    may_refuse: bool = False  # whether an engine may leave an expression to the node, as it does for a query

    def write_query(self, expressions: Sequence[str]) -> str:
        listed = ", ".join(f"{expression} AS v{place}" for place, expression in enumerate(expressions))
        return f"SELECT {'0' if self.is_aggregated else 'n'} AS place, {listed} FROM ({self.rows}) AS t"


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
    rows = _write_rows(COLUMNS, ROWS)
    traps = _write_rows(TRAP_COLUMNS, TRAP_ROWS)
    of_times = [expression for expression in TRAP_VALUES if re.search(r"\b[dz]\b", expression)]
    suites = [
        _Suite(rows, VALUES, is_aggregated=False),
        _Suite(rows, AGGREGATES, is_aggregated=True),
        _Suite(traps, TRAP_VALUES, is_aggregated=False, may_refuse=True),
        _Suite(traps, TRAP_AGGREGATES, is_aggregated=True, may_refuse=True),
        *(_Suite(traps, of_times, is_aggregated=False, time_zone=zone, may_refuse=True) for zone in TRAP_ZONES),
    ]
    with closing(Engine(MEMORY, threads=1)) as duckdb, closing(duckdb.cursor()) as cursor:
        for suite in suites:
            with cursor.in_time_zone(suite.time_zone):
                expected = _columns(cursor.rows(_divide_like_cubes(suite.write_query(suite.expressions))))
            yield from _compare_expressions(engine, suite, dict(zip(suite.expressions, expected, strict=True)))
        for value in engine.native_values:
            yield from (_compare_native(engine, cursor, value, form) for form in value.expressions)


def _divide_like_cubes(sql: str) -> str:
    """Return a query in which a division by zero is null, as in all expressions of cubes."""
    return sql.replace(" / 0", " / NULL").replace(" % 0", " % NULL")


def _compare_expressions(engine: CellEngine, suite: _Suite, expected: Mapping[str, object]) -> Iterator[Compared]:
    """Compare many expressions with one query. If the engine refuses it, compare each half of them."""
    expressions = [*expected]
    zone = "" if suite.time_zone == "UTC" else f" in time zone {suite.time_zone}"
    try:
        query = EngineQuery(engine.translator.translate(suite.write_query(expressions), (), {}), {})
        found = _columns([tuple(row.values()) for row in engine.run(query, TIMEOUT_S, suite.time_zone).to_pylist()])
    except (UntranslatableError, FrameworkError, UserError) as error:
        if middle := len(expressions) // 2:
            for half in (expressions[:middle], expressions[middle:]):
                yield from _compare_expressions(engine, suite, {name: expected[name] for name in half})
        elif not (suite.may_refuse and isinstance(error, InexactError)):
            yield Compared(expressions[0] + zone, expected[expressions[0]], None, str(error))
    else:
        for name, values in zip(expressions, found, strict=True):
            yield Compared(name + zone, expected[name], values)


def _compare_native(engine: CellEngine, cursor: Cursor, value: NativeValue, form: str) -> Compared:
    """Compare an expression over a value of the engine's own. Without an equal in DuckDB, it has to be refused."""
    table = EngineTable("t", {"v": value.type}, f"SELECT {value.sql} AS v")
    name = form.format(value.sql.strip())
    expected = _REFUSED if value.in_duckdb is None else cursor.rows(f"SELECT {form.format(value.in_duckdb)}")[0][0]
    try:
        query = engine.translator.translate(f"SELECT {form.format('v')} AS result FROM t", (), {"t": table})
        return Compared(name, expected, engine.run(EngineQuery(query, {}), TIMEOUT_S, "UTC")[0][0].as_py())
    except EngineError:
        return Compared(name, expected, _REFUSED)
    except (UntranslatableError, FrameworkError, UserError) as error:
        return Compared(name, expected, None, str(error))


def _columns(rows: Sequence[Sequence[object]]) -> list[list[object]]:
    """Return the values of each expression, in the order of the rows."""
    return [[*column] for column in zip(*sorted(rows, key=itemgetter(0)), strict=True)][1:]


def are_equal(one: object, other: object) -> bool:
    """Return whether two values are equal. Sums of fractions may differ in the last digit."""
    if isinstance(one, list | tuple) and isinstance(other, list | tuple):
        return len(one) == len(other) and all(map(are_equal, one, other))
    if isinstance(one, int | float | Decimal) and isinstance(other, int | float | Decimal):
        return math.isclose(one, other, rel_tol=1e-12) or (math.isnan(one) and math.isnan(other))
    return _plain(one) == _plain(other)


def _plain(value: object) -> object:
    """Return a date as the time at its beginning. Engines differ in the type that a truncated date has."""
    return datetime(value.year, value.month, value.day, tzinfo=UTC) if isinstance(value, date) else value


def _write_rows(columns: Mapping[str, str], rows: Sequence[Sequence[str]]) -> str:
    """Return the query with the rows."""
    lines = []
    for number, row in enumerate(rows):
        values = [
            f"CAST({value} AS {kind}) AS {name}" for (name, kind), value in zip(columns.items(), row, strict=True)
        ]
        lines.append(f"SELECT {number} AS n, {', '.join(values)}")
    return " UNION ALL ".join(lines)
