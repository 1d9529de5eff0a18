"""Formulas of queries that aggregate rows, such as ``sum(price * units) / sum(units)``.

Each call of an aggregation becomes an ordinary measure. This module only finds where the calls begin and end. Their
arguments and the rest of the formula are then parsed and checked like any other expression.
A call such as ``avg(max(customers.age) per customer)`` becomes a measure with `per` over the inner call, and
``sum(accounts.seats each accounts)`` one with `each`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import count
from types import MappingProxyType

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import AGGREGATIONS, FORMULA, Aggregations, list_row_functions
from app_framework.olap.model.language import EACH
from app_framework.olap.model.reader import SHOWN

Body = Mapping[str, object]

_NAME = r'"(?:[^"]|"")+"|[\w.]+'
_PER = re.compile(rf"\s*per\s+((?:{_NAME})(?:\s*,\s*(?:{_NAME}))*)", re.IGNORECASE)
_EACH = re.compile(r'(?<=\s)each\s+("(?:[^"]|"")+"|[\w.]+)\Z', re.IGNORECASE)
_HIDDEN: Body = MappingProxyType({"visible": False})
_DISTINCT = re.compile(r"distinct\b\s*", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Part:
    """A definition that has no call of an aggregation, or is nothing but one."""

    owner: str  # the definition that it is a part of
    body: Body
    aggregate: Body | None = None  # the call in the language of models

    @property
    def declaration(self) -> Body:
        """The definition as a model writes it."""
        return self.aggregate or self.body


@dataclass(frozen=True, slots=True)
class _Call:
    start: int
    end: int
    kind: str
    argument: str


def split_formulas(definitions: Mapping[str, Body], aggregations: Aggregations = AGGREGATIONS) -> dict[str, Part]:
    """Return definitions by name, with a hidden measure for each aggregation inside a longer formula.

    >>> for name, part in split_formulas({"price": {"formula": "SUM(a * b) / units"}}).items():
    ...     print(name, part.declaration)
    price_part_1 {'sum': 'a * b', 'visible': False}
    price {'formula': ' "price_part_1"  / units'}
    """
    functions = list_row_functions(aggregations)
    parts: dict[str, Part] = {}
    taken = {name.casefold() for name in definitions}
    for name, body in definitions.items():
        text = body.get(FORMULA)
        shown = {key: value for key, value in body.items() if key != FORMULA}
        if not isinstance(text, str) or shown.keys() - SHOWN or not (calls := [*_find_calls(text, functions)]):
            parts[name] = Part(name, body)
            continue
        free = (candidate for number in count(1) if (candidate := f"{name}_part_{number}").casefold() not in taken)
        if text[calls[0].start : calls[0].end] == text.strip():
            parts |= _split_call(calls[0], name, Part(name, body), shown, free, functions)
            continue
        pieces = []
        position = 0
        for call, own in zip(calls, free, strict=False):
            parts |= _split_call(
                call, own, Part(name, {FORMULA: text[call.start : call.end]}), _HIDDEN, free, functions
            )
            pieces += [text[position : call.start], quote(own)]
            position = call.end
        parts[name] = Part(name, {FORMULA: " ".join([*pieces, text[position:]]), **shown})
    return parts


def _split_call(
    call: _Call, name: str, part: Part, shown: Body, free: Iterator[str], functions: Mapping[str, str]
) -> dict[str, Part]:
    """Return the measure for a call, after the one that it aggregates for each member of some levels."""
    inner = next(_find_calls(call.argument, functions), None)
    if inner is None or inner.start or not (per := _PER.fullmatch(call.argument, inner.end)):
        return {name: replace(part, aggregate={**_declare(call), **shown})}
    levels = [*map(_unquote, re.findall(_NAME, per[1]))]
    of = next(free)
    return {
        of: Part(part.owner, {FORMULA: call.argument[: inner.end]}, {**_declare(inner), **_HIDDEN}),
        name: Part(part.owner, {"per": levels, "of": of, "aggregate": call.kind, **shown}),
    }


def _declare(call: _Call) -> Body:
    """Return a call without `per` in the language of models."""
    if each := _EACH.search(call.argument):
        return {call.kind: call.argument[: each.start()].rstrip(), EACH: _unquote(each[1])}
    return {call.kind: call.argument}


def _unquote(name: str) -> str:
    return name[1:-1].replace('""', '"') if name[0] == '"' else name


def _find_calls(text: str, functions: Mapping[str, str]) -> Iterator[_Call]:
    """Yield the outermost calls of aggregations. The parser refuses those inside them, and those that do not end."""
    opening = None
    depth = 0
    for token in _compile_tokens(tuple(functions)).finditer(text):
        if opening is None:
            opening = token if token["kind"] else None
            depth = 1
            continue
        depth += bool(token["kind"] or token[0] == "(") - (token[0] == ")")
        if not depth:
            kind = opening["kind"].lower()
            argument = text[opening.end() : token.start()].strip()
            if kind == "count" and (distinct := _DISTINCT.match(argument)):
                kind = "count_distinct"
                argument = argument[distinct.end() :]
            yield _Call(opening.start(), token.end(), functions.get(kind, kind), argument)
            opening = None


@lru_cache(maxsize=16)
def _compile_tokens(functions: tuple[str, ...]) -> re.Pattern[str]:
    """Return the pattern of quoted texts, comments, parentheses, and the beginnings of calls of these functions."""
    names = "|".join(map(re.escape, functions))
    return re.compile(
        r"""'[^']*'|"[^"]*"|--[^\n]*|/\*.*?(?:\*/|$)|[()]""" rf"|(?<![\w.])(?P<kind>{names})\s*\(",
        re.IGNORECASE | re.DOTALL,
    )
