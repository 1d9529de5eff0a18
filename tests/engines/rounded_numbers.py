"""Rows with numbers that engines round in their own ways, and measures over them."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path
from random import Random

import duckdb

from app_framework.boot import ApplicationContext
from app_framework.engines.comparison import are_equal
from app_framework.olap import QueryError
from tests.engines.one_table import asked

ROWS = """
SELECT CAST(id AS INTEGER) AS id, CAST(v AS INTEGER) AS v, CAST(x AS DOUBLE) AS x, CAST(r AS FLOAT) AS r,
  CAST(m AS DECIMAL(10,2)) AS m, CAST(big AS DECIMAL(38,0)) AS big, CAST(t AS VARCHAR) AS t
FROM (VALUES
  (1, 3, '19.99', '0.1', '0.10', 3, '1.5'), (2, -7, '1.005', '2.5', '0.29', 7, ' 2'),
  (3, 0, '0.29', '3', '-2.50', 1, '1e1'), (4, 5, '2.5', '-0.3', '19.95', 5, '3'),
  (5, NULL, NULL, NULL, NULL, NULL, NULL), (6, 1, '-0.125', '7', '1.15', 9, '4')
) AS t(id, v, x, r, m, big, t)"""
EXACT = (
    *("cast(x as decimal(10,2))", "cast(x * v as decimal(12,1))", "cast(x as decimal(9))", "cast(x as integer)"),
    *("cast(m as decimal(10,1))", "cast(m as decimal(9))", "cast(m as bigint)", "cast(m * 0.19 as decimal(10,2))"),
    *("cast(m / 3 as decimal(10,2))", "m + cast(0.29 as decimal(4,2))", "m + cast('19.999' as decimal(6,2))"),
    *("m * 0.1", "v * 0.1", "big * 0.5", "big * m", "coalesce(m, 0.29)", "coalesce(x, v * 0.1)", "m * 1e-1", "r * 0.1"),
    *("m * 3 = 0.3", "v * 0.1 = 0.3", "m in (0.29, 1.15)", "r = 0.1", "r / 3", "cast(v as boolean)"),
    "case when m > 0.29 then 0.1 else v end",
)
"""Expressions that ClickHouse and PostgreSQL compute."""
REFUSED = ("cast(t as decimal(10,2))", "cast(t as integer)", "cast(r as decimal(10,2))", "cast(x as boolean)")
_LEAVES = ("v", "x", "m", "r", "big", "2", "0.1", "0.29", "1.5", "3e0")
_FORMS = (
    *("({} + {})", "({} - {})", "({} * {})", "({} / {})", "coalesce({}, {})", "abs({})", "(- {})", "nullif({}, {})"),
    *("cast({} as decimal(18,2))", "cast({} as bigint)", "cast({} as double)"),
    *("case when {} > {} then {} else {} end", "case when {} = {} then {} end"),
)


def write_numbers(folder: Path) -> Path:
    file = folder / "numbers.parquet"
    with duckdb.connect() as connection:
        connection.execute(f"COPY ({ROWS}) TO '{file}'")
    return file


def draw_expression(draw: Random, depth: int = 3) -> str:
    if not depth or draw.random() < 0.15:
        return draw.choice(_LEAVES)
    form = draw.choice(_FORMS)
    return form.format(*(draw_expression(draw, depth - 1) for _ in range(form.count("{}"))))


def sum_by_row(context: ApplicationContext, expression: str) -> list[object] | str:
    """Return the value of an expression in each row, as a measure, or the reason why it is refused."""
    try:
        return [row[1] for row in asked(context, measures=["s"], define={"s": {"sum": expression}}, levels=["id"])]
    except QueryError as error:
        return error.problems[0].detail


def check_measures(both: Sequence[ApplicationContext]) -> None:
    for expression in EXACT:
        expected, found = (sum_by_row(context, expression) for context in both)
        assert isinstance(expected, list), expected
        assert found == expected, expression
    for expression in REFUSED:
        assert "which is not computed like in DuckDB" in sum_by_row(both[1], expression)


def check_generated_measures(both: Sequence[ApplicationContext], seed: int, count: int) -> None:
    draw = Random(seed)
    equal = 0
    for _ in range(count):
        expression = draw_expression(draw)
        expected, found = (sum_by_row(context, expression) for context in both)
        if isinstance(expected, list) and isinstance(found, list):
            is_exact = any(isinstance(value, Decimal | int) for value in expected)
            assert found == expected if is_exact else are_equal(expected, found), expression
            equal += 1
    assert equal > count / 2
