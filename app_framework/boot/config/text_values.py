"""Reads the text of an argument, a variable or a placeholder as a value."""

from __future__ import annotations

import re

from app_framework.boot.config.property_source import ConfigValue
from app_framework.boot.config.shape import Shape
from app_framework.boot.origin import Origin


def text_value(text: str, shape: Shape, origin: Origin) -> ConfigValue:
    """Return the value of a text at a place with a certain shape.

    A list is written ``a,b`` or ``[a, b]``, a map ``{a: 1}``. Digits become a number unless text is expected.

    Raises:
        ValueError: if the text begins like a list or a map but is not one.
    """
    listed = shape.items is not None
    if text.lstrip()[:1] in ("[", "{") and (listed or shape.is_map or shape.anything):
        from app_framework.boot.config.yaml_source import read_flow  # it imports PyYAML

        return read_flow(text, origin)
    if listed and ("," in text or not shape.scalars):
        return _comma_separated(text, shape, origin)
    value = text if shape.wants_text else plain_scalar(text.strip())
    if value is None and not shape.optional and not shape.is_map:
        value = text
    return ConfigValue(value, origin, origin, text)


def _comma_separated(text: str, shape: Shape, origin: Origin) -> ConfigValue:
    items = shape.items or shape
    parts = [part.strip() for part in text.split(",")] if text.strip() else []
    return ConfigValue([text_value(part, items, origin) for part in parts], origin, origin)


def plain_scalar(text: str) -> str | int | float | bool | None:
    """Return the value of an unquoted scalar in the core schema of YAML 1.2.

    >>> [plain_scalar(text) for text in ("8080", "1.5", "true", "on", "012", "1_000", "~")]
    [8080, 1.5, True, 'on', '012', '1_000', None]
    """
    if text in _CONSTANTS:
        return _CONSTANTS[text]
    if text[0] not in "-+.0123456789" or len(text) > _NUMBER_LENGTH_MAX:
        return text
    if _DECIMAL.match(text):
        return int(text)
    if _FLOAT.match(text):
        return float(text)
    if _OTHER_BASE.match(text):
        return int(text, 0)
    return text


_CONSTANTS: dict[str, str | int | float | bool | None] = (
    dict.fromkeys(("", "~", "null", "Null", "NULL"))
    | dict.fromkeys(("true", "True", "TRUE"), True)
    | dict.fromkeys(("false", "False", "FALSE"), False)
    | dict.fromkeys((".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"), float("inf"))
    | dict.fromkeys(("-.inf", "-.Inf", "-.INF"), float("-inf"))
    | dict.fromkeys((".nan", ".NaN", ".NAN"), float("nan"))
)
# An integer with a leading zero stays text: it is usually an identifier, and YAML 1.1 would read it as octal.
_DECIMAL = re.compile(r"[-+]?(0|[1-9][0-9]*)\Z")
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|(0|[1-9][0-9]*)(\.[0-9]*)?)([eE][-+]?[0-9]+)?\Z")
_OTHER_BASE = re.compile(r"0x[0-9a-fA-F]+\Z|0o[0-7]+\Z")
_NUMBER_LENGTH_MAX = 400
