"""JSON text whose numbers keep all their digits.

>>> write(parse('{"price": 1.10, "count": 3}'))
'{"price":1.10,"count":3}'
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from json.encoder import encode_basestring
from math import isfinite
from typing import Any, NoReturn

NESTING_MAX = 100
quoted: Callable[[str], str] = encode_basestring
"""Returns a text as a JSON string."""
_TEXT = r'"[^"\\]*+(?:\\.[^"\\]*+)*+"?'
_CONSTANTS = {None: "null", True: "true", False: "false"}


def parse(text: str | bytes) -> Any:
    """Return the value of a JSON text. Numbers with a point or an exponent become decimals.

    Raises:
        ValueError: if the text is not JSON, names a field twice, or is nested too deep.
    """
    try:
        return _decode(text if isinstance(text, str) else text.decode(json.detect_encoding(text), "surrogatepass"))
    except RecursionError:
        raise ValueError(f"it is nested more than {NESTING_MAX} deep") from None
    except ArithmeticError:
        raise ValueError("the exponent of a number has more than 18 digits") from None


def write(value: object, *, sort_fields: bool = False) -> str:
    """Return a value as JSON text without spaces.

    Args:
        value: the value. It may contain decimals, which are written with all their digits.
        sort_fields: whether the fields of objects are sorted, so that equal values have equal texts.

    Raises:
        ValueError: if a number is infinite or not a number, or if the value is nested too deep.
        TypeError: if a value has no JSON form.
    """
    parts: list[str] = []
    _write(value, sort_fields, parts.append, 0)
    return "".join(parts)


def has_more_values(text: str | bytes, values_max: int, signs: str = ",") -> bool:
    """Return whether JSON has more than a number of some signs outside of its texts. It may end anywhere.

    >>> has_more_values('["a,b,c", "d,e', 1), has_more_values(b"[1,2,3]", 1)
    (False, True)
    """
    if len(text) <= values_max:
        return False
    if isinstance(text, bytes):
        if sum(map(text.count, signs.encode())) <= values_max:
            return False
        text = text.decode("latin-1")  # no byte of a longer character in UTF-8 looks like a sign
    elif sum(map(text.count, signs)) <= values_max:
        return False
    values = 0
    for number, token in enumerate(re.finditer(f"[{re.escape(signs)}]|{_TEXT}", text, re.DOTALL)):
        values += text[token.start()] != '"'
        if values > values_max or number > 4 * values_max:  # only a value and its name can be texts
            return True
    return False


def is_too_deep(value: object) -> bool:
    """Return whether `write` would refuse a value because of its nesting.

    >>> is_too_deep([[["x"]]]), is_too_deep(eval("[" * 150 + "]" * 150))
    (False, True)
    """
    level: list[Any] = [value]
    for _ in range(NESTING_MAX):
        inner = (container.values() if isinstance(container, dict) else container for container in level)
        level = [item for values in inner for item in values if isinstance(item, dict | list | tuple)]
        if not level:
            return False
    return any(level)


def is_equal(one: object, other: object) -> bool:
    """Return whether two values are equal in JSON. Python takes 1 and True for equal.

    Numbers are equal if their values are, however they are written.

    >>> is_equal({"a": [1]}, {"a": [True]}), is_equal(1, Decimal("1.0"))
    (False, True)
    """
    if isinstance(one, bool) or isinstance(other, bool):
        return one is other
    if isinstance(one, Mapping) and isinstance(other, Mapping):
        return one.keys() == other.keys() and all(is_equal(value, other[name]) for name, value in one.items())
    if isinstance(one, list | tuple) and isinstance(other, list | tuple):
        return len(one) == len(other) and all(map(is_equal, one, other))
    return one == other


def without_escapes(text: str) -> str:
    r"""Return a JSON text in which only quotes, backslashes and control characters are escaped.

    SQLite compares names of fields as they are written, so each name must have one form.

    >>> without_escapes(r'{"Stra\u00dfe": "a\/b \n \ud83d\ude80"}')
    '{"Straße": "a/b \\n 🚀"}'

    Raises:
        ValueError: if a text has half of a character, or the character NUL.
    """
    if "\\u" not in text and "\\/" not in text:
        return text
    plain = _ESCAPE.sub(_plain, text)
    try:
        return plain.encode("utf-16", "surrogatepass").decode("utf-16")
    except UnicodeDecodeError:
        raise ValueError("a string contains an unpaired surrogate, such as \\ud800 alone") from None


_ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|.)")


def _plain(found: re.Match[str]) -> str:
    code = found[1]
    if code is None:
        return "/" if found[0] == "\\/" else found[0]
    character = chr(int(code, 16))
    if character == "\0":
        raise ValueError("a string contains a NUL character, which cannot be stored")
    return character if character >= " " and character not in '"\\' else quoted(character)[1:-1]


def _write(value: object, sort_fields: bool, add: Any, depth: int) -> None:
    if depth > NESTING_MAX:
        raise ValueError(f"it is nested more than {NESTING_MAX} deep")
    if isinstance(value, str):
        add(quoted(value))
    elif value is None or value is True or value is False:
        add(_CONSTANTS[value])
    elif isinstance(value, int):
        add(int.__repr__(value))
    elif isinstance(value, Mapping):
        separator = "{"
        names = sorted(value) if sort_fields else value
        for name in names:
            if not isinstance(name, str):
                raise TypeError(f"the name of a field is {name!r}, and not a text")
            add(f"{separator}{quoted(name)}:")
            _write(value[name], sort_fields, add, depth + 1)
            separator = ","
        add("}" if separator == "," else "{}")
    elif isinstance(value, Sequence) and not isinstance(value, bytes | bytearray):
        separator = "["
        for item in value:
            add(separator)
            _write(item, sort_fields, add, depth + 1)
            separator = ","
        add("]" if separator == "," else "[]")
    elif isinstance(value, Decimal):
        add(str(value) if value.is_finite() else _refuse(str(value)))
    elif isinstance(value, float):
        add(float.__repr__(value) if isfinite(value) else _refuse(str(value)))
    else:
        raise TypeError(f"{type(value).__name__} is not JSON serializable")


def _fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) < len(pairs):
        names = [name for name, _ in pairs]
        twice = next(name for name in fields if names.count(name) > 1)
        raise ValueError(f"the field {twice!r} is there twice")
    return fields


def _refuse(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not a JSON number; a missing value is null, in Python None")


# `json.loads` makes a new decoder for each text.
_decode = json.JSONDecoder(parse_float=Decimal, parse_constant=_refuse, object_pairs_hook=_fields).decode
