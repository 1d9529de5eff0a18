"""Comparison of an engine with DuckDB over some rows of a user's table, whose kind may change what the engine does."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field

from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import literal, quote
from app_framework.database.engine.duckdb import MEMORY, Cursor, Engine
from app_framework.database.errors import QueryTimeoutError
from app_framework.engines.comparison import TIMEOUT_S, Compared
from app_framework.engines.conversions import ENCODED
from app_framework.engines.engine import CellEngine
from app_framework.engines.errors import EngineAwayError, RowsReadError, UntranslatableError
from app_framework.engines.sent_tables import ZONED
from app_framework.engines.translation import EngineQuery, EngineTable
from app_framework.errors import FrameworkError, UserError

ROWS_MAX = 1_000
TIME_ZONE = "America/New_York"
"""A zone with daylight saving time, in which a server hardly runs."""
_OF_DAYS = ("year({})", "month({})", "day({})", "week({})", "CAST(date_trunc('month', {}) AS DATE)")
_OF_TIMES = (*_OF_DAYS, "hour({})", "CAST({} AS DATE)", "hour(date_trunc('hour', {}))")
_OF_TEXTS = ("length({})", "left({}, 2)", "{} < 'b'")
EXPRESSIONS = {
    ZONED: (*_OF_TIMES, "{} > CAST('2000-01-01 00:00:00+00:00' AS TIMESTAMPTZ)"),
    "TIMESTAMP": _OF_TIMES,
    "DATE": _OF_DAYS,
    "VARCHAR": _OF_TEXTS,
    ENCODED: _OF_TEXTS,
    "BOOLEAN": ("NOT {}",),
    "UUID": (),
}
"""The expressions over a column, by its type. All other types are numbers."""
_OF_NUMBERS = ("{} > 0",)


@dataclass(slots=True)
class ComparedTable:
    """The result for one table."""

    compared: list[Compared] = field(default_factory=list)
    left_out: dict[str, str] = field(default_factory=dict)  # the reason for each column that may not be read


def compare_table(
    engine: CellEngine, name: str, across_partitions: bool | None, declared: Mapping[str, str] | None = None
) -> ComparedTable:
    """Let the engine compute expressions over each column in some rows, and DuckDB the same over the same values.

    Raises:
        EngineUnavailableError: the engine does not respond, or does not have the table.
    """
    table = engine.apply_types(engine.open_table(name, across_partitions), declared or {})
    result = ComparedTable()
    with closing(Engine(MEMORY, threads=1)) as duckdb, closing(duckdb.cursor()) as cursor:
        cursor.execute(f"SET TimeZone = {literal(TIME_ZONE)}")
        for column, kind in table.columns.items():
            forms = ("{} IS NULL", *EXPRESSIONS.get(kind, _OF_NUMBERS))
            try:
                result.compared += _compare_column(engine, cursor, table, column, forms)
            except EngineAwayError:
                raise
            except (EngineError, RowsReadError) as error:  # a cube gets the same refusal, and so no wrong result
                result.left_out[column] = str(error)
            except (UntranslatableError, FrameworkError, UserError) as error:
                result.compared += [Compared(form.format(column), None, None, str(error)) for form in forms]
                if isinstance(error, QueryTimeoutError):  # each further column would take as long
                    break
    return result


def _compare_column(
    engine: CellEngine, cursor: Cursor, table: EngineTable, column: str, forms: Sequence[str]
) -> list[Compared]:
    """Return each expression with the first pair of results that differ. One query reads values and results."""
    kind = "VARCHAR" if table.columns[column] == ENCODED else table.columns[column]
    listed = ", ".join(f"{form.format(quote(column))} AS _result{place}" for place, form in enumerate(forms))
    sql = f"SELECT {quote(column)} AS _value, {listed} FROM t LIMIT {ROWS_MAX}"
    rows = engine.run(EngineQuery(engine.translator.translate(sql, (), {"t": table}), {}), TIMEOUT_S, TIME_ZONE)
    compared = []
    with cursor.registered("answer", rows):
        for place, form in enumerate(forms):
            ours = form.format(f"CAST(_value AS {kind})")
            theirs = f"CAST(_result{place} AS {cursor.rows(f'DESCRIBE SELECT {ours} FROM answer')[0][1]})"
            shown = f"CAST(({ours}) AS VARCHAR), CAST({theirs} AS VARCHAR)"
            differing = cursor.rows(f"SELECT {shown} FROM answer WHERE ({ours}) IS DISTINCT FROM {theirs} LIMIT 1")
            expected, found = differing[0] if differing else (None, None)
            compared.append(Compared(form.format(column), expected, found))
    return compared
