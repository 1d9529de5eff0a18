"""Reads arrays as PostgreSQL writes them, in parameters and in statements."""

from __future__ import annotations

import re
from collections.abc import Iterator

# Only the spaces of ASCII surround an element. Others, and those after a backslash, belong to it.
_FLAGS = re.DOTALL | re.ASCII
_ARRAY = re.compile(r"\s*\{(.*)\}\s*", _FLAGS)
_ELEMENT = re.compile(r'\s*+(?:"((?:[^"\\]|\\.)*+)"\s*+|((?:[^",{}\\]|\\.)++))(?:,(?=.)|\Z)', _FLAGS)
_LAST_SPACES = re.compile(r"\s++\Z|(\\.|\s++)", _FLAGS)
_ESCAPED = re.compile(r"\\(.)", _FLAGS)


def array_elements(text: str) -> Iterator[str | None]:
    """Yield the elements of an array such as `{1,NULL,"a b"}`. Raise `ValueError` for other texts."""
    match = _ARRAY.fullmatch(text)
    if match is None:
        raise ValueError(text)
    position = 0
    inner = match[1]
    while position < len(inner):
        element = _ELEMENT.match(inner, position)
        if element is None:
            raise ValueError(text)
        quoted, plain = element.groups()
        value = _LAST_SPACES.sub(r"\1", plain) if quoted is None else quoted
        yield None if quoted is None and value.upper() == "NULL" else _ESCAPED.sub(r"\1", value)
        position = element.end()
