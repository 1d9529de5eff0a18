"""Finds the statements whose answer can depend on how rounding errors add up.

In PostgreSQL, a sum of floats depends on the order of the rows, and `1 / 3.0 * 2` differs from `2 / 3.0` in the last
digit. The endpoint's quotients have 15 digits, of which the last can be off by one. `GROUP BY`, `UNION`, `ORDER BY` or
`ceil` can turn such a digit into other rows.
"""

from __future__ import annotations

import re

from tests.sql_endpoint.differential.fragments import Fragment, Statement

SUM = re.compile(r"\b(sum|avg)\(")
QUOTIENT = re.compile(r" / |\b(avg|stddev|stddev_pop|variance|power|sqrt|ln|log)\(")
ARITHMETIC = re.compile(rf" [-+*%] |{SUM.pattern}|{QUOTIENT.pattern}")
ROUNDING = re.compile(r"\(?(round|trunc|floor|ceil|ceiling|sign)\(")

Columns = dict[str, Fragment]
"""The expressions that a statement has named."""


def accumulates_rounding_errors(statement: Statement) -> bool:
    """Return whether a statement adds up rounded floats, or computes with or groups by a numeric quotient."""
    fragments = [*statement.tree.walk()]
    columns = {
        _own_text(each).removeprefix(" AS "): each.parts[0]
        for each in fragments
        if each.tag and _own_text(each).startswith(" AS ")
    }
    keys = {key.tag for each in fragments if _own_text(each).startswith(" GROUP BY ") for key in each.walk() if key.tag}
    grouped = (value for each in fragments if each.tag in keys for value in _operands(each))
    if any(value.type == "num" and _is_rounded(value, columns) for value in grouped):
        return True
    return any(_accumulates(each, columns) for each in fragments if each.type in ("num", "float"))


def _accumulates(value: Fragment, columns: Columns) -> bool:
    text, operands = _own_text(value), _operands(value)
    if value.type == "float" and SUM.match(text):
        return "::float8" in text or any(_is_rounded(each, columns) for each in operands)
    has_quotient = any(each.type == "num" and _is_rounded(each, columns) for each in operands)
    return has_quotient and (value.type == "float" or bool(ARITHMETIC.search(text)))


def _is_rounded(value: Fragment, columns: Columns) -> bool:
    """Return whether a number may have more digits than its type holds."""
    text, operands = _own_text(value), _operands(value)
    if (name := text.rpartition(".")[2].rstrip("_")) in columns:
        return _is_rounded(columns[name], {key: each for key, each in columns.items() if key != name})
    if ROUNDING.match(text):
        return False
    if value.type == "float" and (
        value.role or value.rule == "MEASURE" or any(each.type == "num" for each in operands)
    ):
        return True
    return bool(QUOTIENT.search(text)) or any(_is_rounded(each, columns) for each in operands)


def _operands(value: Fragment) -> list[Fragment]:
    return [part for part in value.parts if isinstance(part, Fragment) and part.type in ("num", "float")]


def _own_text(fragment: Fragment) -> str:
    return "".join(part for part in fragment.parts if isinstance(part, str))
