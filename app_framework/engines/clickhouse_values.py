"""Bound values in pieces that a server of ClickHouse accepts. Each one is a field of an HTTP form."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence

from app_framework.engines.translation import EngineQuery

PIECE_BYTES = 120_000
"""The size of a piece. The default of `http_max_field_value_size` is 128 KiB."""
_ELEMENT_BYTES = 16  # for quotes, a comma, and the digits of a time that `str` leaves out
_PLACEHOLDER = re.compile(r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|\{(?P<name>p\d+): (?P<kind>[^}]+)\}""", re.DOTALL)
"""A placeholder, or a quoted text that may look like one."""
_ESCAPED = re.compile(r"[\\'`\t\n]")


def split_values(query: EngineQuery) -> tuple[str, dict[str, object]]:
    """Return the text and the values of a query, in which long lists are joined from pieces.

    >>> text, values = split_values(EngineQuery("SELECT {p0: Array(String)}", {"p0": ["x" * 1000] * 200}))
    >>> text, [len(piece) for piece in values.values()]
    ('SELECT arrayConcat({p0x0: Array(String)}, {p0x1: Array(String)})', [118, 82])
    """
    values: dict[str, object] = {}
    pieces: dict[str, list[str]] = {}
    for name, value in query.values.items():
        parts = [*_split_list(value)] if isinstance(value, list | tuple) else [_normalize_value(value)]
        names = [name] if len(parts) == 1 else [f"{name}x{number}" for number in range(len(parts))]
        values |= zip(names, parts, strict=True)
        if len(parts) > 1:
            pieces[name] = names

    def join(found: re.Match[str]) -> str:
        if found["name"] not in pieces:
            return found[0]
        return "arrayConcat(" + ", ".join(f"{{{name}: {found['kind']}}}" for name in pieces[found["name"]]) + ")"

    return _PLACEHOLDER.sub(join, query.text) if pieces else query.text, values


def _split_list(values: Sequence[object]) -> Iterator[list[object]]:
    piece: list[object] = []
    size = 0
    for value in values:
        text = str(value)
        own = len(text.encode()) + len(_ESCAPED.findall(text)) + _ELEMENT_BYTES
        if piece and size + own > PIECE_BYTES:
            yield piece
            piece = []
            size = 0
        piece.append(_normalize_value(value))
        size += own
    yield piece


def _normalize_value(value: object) -> object:
    """Return a value with the bits that all equal ones have in the query."""
    if isinstance(value, float):
        return math.nan if math.isnan(value) else value + 0.0
    return value
