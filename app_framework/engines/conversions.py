"""The casts that no engine computes like DuckDB for all values."""

from __future__ import annotations

import re

from sqlglot import exp

from app_framework.engines.errors import InexactError
from app_framework.engines.number_types import has_type

TIMES = {"TIMESTAMP", "TIMESTAMPNTZ", "TIMESTAMPTZ"}
TEXTS = {kind.name for kind in exp.DataType.TEXT_TYPES}
ENCODED = "ENUM"
"""The type of texts that an engine keeps in another form. Rules convert them."""

_ODD_TIME = re.compile(r"(infinity|[ T]0[123]:[0-9:.]+)$", re.IGNORECASE)
"""Infinity, or a local time in the hours that clocks skip or repeat."""


def check_cast(node: exp.Cast) -> None:
    """Refuse a cast of a column, or one of a constant inside of a measure, that could give another value.

    The other constants are written by the planner, or have passed `check_constant` as parts of a level.
    """
    if not node.find(exp.Column):
        if node.find_ancestor(exp.AggFunc):
            check_constant(node)
        return
    kind = node.to.this.name
    value = node.this.unnest()
    if has_type(value, {*TEXTS, ENCODED}):
        if kind not in TEXTS:  # engines accept other notations
            raise InexactError(f"a cast of a text to {_name_type(node)}")
    elif kind == "DECIMAL" and has_type(value, {"FLOAT"}):
        raise InexactError("a cast of a float to decimal")
    elif kind in ("FLOAT", "TIME") and not has_type(value, {kind}):
        raise InexactError(f"a cast to {_name_type(node)}")
    elif kind == "BOOLEAN" and has_type(value, {"DECIMAL", "DOUBLE", "FLOAT"}):
        raise InexactError("a cast of a fraction to boolean")


def check_constant(node: exp.Cast) -> None:
    """Refuse a constant that engines read in other ways."""
    kind = node.to.this.name
    value = node.this.unnest()
    if not isinstance(value, exp.Literal):
        return
    if kind in ("INTERVAL", "TIME") or (kind in {*TIMES, "DATE"} and _ODD_TIME.search(value.name)):
        raise InexactError(f"a cast of {value.name!r} to {_name_type(node)}")


def _name_type(node: exp.Cast) -> str:
    return exp.DataType(this=node.to.this).sql("duckdb").lower()
