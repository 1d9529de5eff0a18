"""Adds the defaults of starters to the lists that must not lose them, such as the access rules of a company."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from app_framework.boot.config.property_source import ConfigValue
from app_framework.boot.config.shape import Shape


def keep_defaults(value: ConfigValue, defaults: Sequence[ConfigValue], shape: Shape | None) -> ConfigValue:
    """Return a merged value in which each list with `KeepsDefaults` ends with the default items that it has replaced.

    Args:
        value: the value from all sources.
        defaults: the values of starters at the same place, the strongest first.
        shape: the shape of that place.
    """
    if shape is None or not defaults:
        return value
    if shape.keeps_defaults is not None and isinstance(value.value, list | None):
        items = list(value.value or ())
        for default in defaults:
            taken = [_identify(item, shape.keeps_defaults.per) for item in items]
            given = default.value if isinstance(default.value, list) else []
            items += [item for item in given if _identify(item, shape.keeps_defaults.per) not in taken]
        return replace(value, value=items)
    if not isinstance(value.value, dict):
        return value
    children = {}
    for key, child in value.value.items():
        below = [default.children[key] for default in defaults if key in default.children]
        children[key] = keep_defaults(child, below, shape.child(key)) if below else child
    return replace(value, value=children)


def _identify(item: ConfigValue, key: str | None) -> object:
    return (item if key is None else item.at(key) or item).plain()
