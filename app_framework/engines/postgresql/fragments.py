"""Pieces of PostgreSQL's SQL, and the notes that its rules leave for each other."""

from __future__ import annotations

import re
from dataclasses import dataclass

from sqlglot import exp

MARK = "\0"
"""Surrounds the name of a bound value. No statement of PostgreSQL can have this character."""
MARGIN = "margin"
"""The name of the bound value by which the times of the query's zone differ from UTC at most."""
REFUSAL = re.compile(r"<refused: (.*)>", re.DOTALL)
"""Finds the reason in an error that `refuse` has caused, whatever the language of the server is."""

FORM = "form"
"""The key of the `TextForm` of a column that reaches a query as it is stored."""
STORED = "stored"
"""The key of the column as it is stored, on an expression that converts it."""
CALENDAR = "calendar"
"""The key of a part or period and its column, on an expression that computes it."""


@dataclass(frozen=True, slots=True)
class TextForm:
    """The way in which a column stores texts that it compares in another way than DuckDB."""

    type: str  # the SQL of its type, without a length
    collation: int
    is_enum: bool  # whether it fails for texts that are not among its labels


def write(template: str, *values: exp.Expr) -> exp.Expr:
    """Return SQL as it is, with some translated values. sqlglot would rewrite functions that it knows."""
    return exp.Var(this=f"({template.format(*map(render, values))})")


def render(value: exp.Expr) -> str:
    """Return the SQL of a translated value, which can be the operand of any operator."""
    sql = value.sql("postgres")
    return sql if isinstance(value, exp.Column | exp.Var | exp.Paren | exp.Cast) else f"({sql})"


def refuse(reason: str, value: exp.Expr, kind: str) -> exp.Expr:
    """Return an expression of a type that fails when it is evaluated. With a value, the planner cannot do so early."""
    text = exp.Literal.string(f"<refused: {reason}>")
    return write(f"CAST(CAST({{0}} || left(CAST({{1}} AS text), 0) AS numeric) AS {kind})", text, value)
