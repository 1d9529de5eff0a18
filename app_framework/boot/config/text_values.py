"""Reads the text of an argument, a variable or a placeholder as a value."""

from __future__ import annotations

from app_framework.boot.config.property_source import ConfigValue
from app_framework.boot.config.scalars import plain_scalar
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
