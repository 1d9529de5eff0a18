"""Sums of times and intervals, and the units of `date_diff`, in one form for the rules of all engines."""

from __future__ import annotations

import re
from functools import reduce
from typing import NamedTuple

from sqlglot import exp

SHIFT = "interval"
"""The function for a time plus whole numbers of months, days and seconds, which are added in this order.

Those that an interval does not have are the constant 0.
"""

_UNITS = {
    "year": ("months", 12), "quarter": ("months", 3), "month": ("months", 1), "week": ("days", 7), "day": ("days", 1),
    "hour": ("seconds", 3600), "minute": ("seconds", 60), "second": ("seconds", 1),
}  # fmt: skip
"""The part of an interval to which each unit adds, and how much."""
_TERM = re.compile(r"\s*(-?\d{1,9}) +([a-z]+)(?:\s+|$)", re.ASCII)


class _Term(NamedTuple):
    """A number of units, which is the product of some values."""

    unit: str
    factors: tuple[exp.Expr, ...]


def read_unit(name: str) -> str:
    """Return the singular of a unit of time, "" if it is not known.

    >>> read_unit("DAYS"), read_unit("century")
    ('day', '')
    """
    unit = name.lower().removesuffix("s")
    return unit if unit in _UNITS else ""


def rewrite_shift(node: exp.Expr) -> exp.Expr | None:
    """Return the call of `SHIFT` for a time plus or minus an interval, and None for all other expressions."""
    if not isinstance(node, exp.Add | exp.Sub | exp.DateAdd):
        return None
    time = node.this
    terms = _read_terms(node.expression)
    if terms is None and isinstance(node, exp.Add):
        time = node.expression
        terms = _read_terms(node.this)
    if terms is None or _read_terms(time) is not None:
        return None
    sign = -1 if isinstance(node, exp.Sub) else 1
    parts: dict[str, list[exp.Expr]] = {"months": [], "days": [], "seconds": []}
    for unit, factors in terms:
        part, size = _UNITS[unit]
        product: exp.Expr = exp.cast(exp.Literal.number(sign * size), "BIGINT")
        for factor in factors:
            product = exp.Mul(this=product, expression=exp.paren(factor))
        parts[part].append(product)
    sums = [reduce(_add, products) if products else exp.Literal.number(0) for products in parts.values()]
    return exp.Anonymous(this=SHIFT, expressions=[time, *sums])


def _add(left: exp.Expr, right: exp.Expr) -> exp.Expr:
    return exp.Add(this=left, expression=right)


def _read_terms(node: exp.Expr) -> list[_Term] | None:
    """Return the terms of an interval as DuckDB writes it, None if the expression is not known to be one."""
    node = node.unnest()
    if isinstance(node, exp.Cast) and node.to.is_type("interval") and node.this.is_string:
        return _parse_terms(node.this.name.lower())
    if isinstance(node, exp.ToDays):
        return [_Term("day", (_read_amount(node.this),))]
    if isinstance(node, exp.Anonymous) and node.name.lower().startswith("to_") and (unit := read_unit(node.name[3:])):
        return [_Term(unit, (_read_amount(node.expressions[0]),))]
    if isinstance(node, exp.Mul):
        for interval, factor in ((node.this, node.expression), (node.expression, node.this)):
            if (terms := _read_terms(interval)) is not None:
                return [_Term(unit, (*factors, factor)) for unit, factors in terms]
    return None


def _parse_terms(text: str) -> list[_Term] | None:
    terms = [_Term(read_unit(unit), (exp.Literal.number(int(number)),)) for number, unit in _TERM.findall(text)]
    is_understood = terms and not _TERM.sub("", text) and all(term.unit for term in terms)
    return terms if is_understood else None


def _read_amount(value: exp.Expr) -> exp.Expr:
    """Return the `n` of ``INTERVAL (n) DAY`` without the casts that DuckDB adds, which keep a whole number."""
    if isinstance(value, exp.Cast) and isinstance(value.this, exp.Trunc) and not value.this.args.get("decimals"):
        value = value.this.this
    if isinstance(value, exp.Cast) and value.to.is_type("double"):
        value = value.this
    if value.is_string and re.fullmatch(r"-?\d{1,9}", value.name, re.ASCII):
        return exp.Literal.number(int(value.name))
    return value
