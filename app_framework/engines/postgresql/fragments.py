"""Pieces of PostgreSQL's SQL, and the notes that its rules leave for each other."""

from __future__ import annotations

import re
from dataclasses import dataclass

from sqlglot import exp

from app_framework._internal.tabular.datatype import DataType

MARK = "\0"
"""Surrounds the name of a bound value. No statement of PostgreSQL can have this character."""
MARGIN = "margin"
"""The name of the bound value by which the times of the query's zone differ from UTC at most."""
REFUSAL = re.compile(r"<refused: (.*)>", re.DOTALL)
"""Finds the reason in an error that `refuse` has caused, whatever the language of the server is."""

FORM = "form"
"""The key of the `TextForm` or `NumberForm` of a column that reaches a query as it is stored."""
STORED = "stored"
"""The key of the column as it is stored, on an expression that converts it."""
CALENDAR = "calendar"
"""The key of a part or period and its column, on an expression that computes it."""
_INTEGER_BITS = {"SMALLINT": 16, "INTEGER": 32, "BIGINT": 64}


@dataclass(frozen=True, slots=True)
class TextForm:
    """The way in which a column stores texts that it compares in another way than DuckDB."""

    type: str  # the SQL of its type, without a length
    collation: int
    is_enum: bool  # whether it fails for texts that are not among its labels


@dataclass(frozen=True, slots=True)
class NumberForm:
    """A `numeric` that may have any digits, for which the application has declared a type."""

    type: DataType

    @staticmethod
    def allows(kind: DataType) -> bool:
        """Return whether such a column can be given a type."""
        return kind.family == "decimal" or kind.sql in (*_INTEGER_BITS, "DOUBLE")

    def write_fits(self) -> str:
        """Return the template of the test whether the type has the value `{0}`. NaN is greater than all numbers."""
        if self.type.family == "decimal":
            return f"abs({{0}}) < 1e{self.type.width - self.type.scale} AND {{0}} = trunc({{0}}, {self.type.scale})"
        if self.type.sql == "DOUBLE":  # whose shortest text is the same number
            return "{0} = CAST(CAST(CAST({0} AS float8) AS text) AS numeric)"
        limit = 2 ** (_INTEGER_BITS[self.type.sql] - 1)
        return f"{{0}} >= -{limit} AND {{0}} < {limit} AND {{0}} = trunc({{0}})"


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
