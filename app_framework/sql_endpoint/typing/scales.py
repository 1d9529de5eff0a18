"""The number of digits behind the point with which PostgreSQL writes a numeric.

PostgreSQL keeps a scale with each value, so `coalesce(price, 0)` is `1.50` in one row and `0` in another. DuckDB has
one scale for a column. The difference matters where a numeric becomes a text, so each value can compute its own scale.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from app_framework.sql_endpoint.syntax import syntax_tree as tree
from app_framework.sql_endpoint.syntax.syntax_tree import Node
from app_framework.sql_endpoint.typing.sql_types import SqlType
from app_framework.sql_endpoint.typing.values import TypedValue


def with_scales_of(kind: SqlType, values: Sequence[TypedValue]) -> SqlType:
    """Return the common type of some values, with whether they have several scales."""
    if kind.element is not None:
        elements = [replace(value, type=value.type.element) for value in values if value.type.element]
        return replace(kind, element=with_scales_of(kind.element, elements))
    if kind.scale is None:
        return kind
    known = [value.type for value in values if not tree.is_null(value.node)]
    return replace(
        kind, scale_varies=any(known_type.scale_varies or (known_type.scale or 0) != kind.scale for known_type in known)
    )


def scale_of(value: TypedValue) -> Callable[[], Node] | None:
    """Return a function that writes the scale of an exact number in each row, None if that is no longer known."""
    return value.row_scale if value.type.scale_varies else lambda: tree.number(value.type.scale or 0)


def with_row_scale(result: TypedValue, parts: Sequence[TypedValue], write: Callable[[list[Node]], Node]) -> TypedValue:
    """Return a result whose scale in each row is computed from those of its parts."""
    if not result.type.scale_varies:
        return result
    scales = [scale for part in parts if (scale := scale_of(part)) is not None]
    return (
        replace(result, row_scale=lambda: write([write_scale() for write_scale in scales]))
        if len(scales) == len(parts)
        else result
    )
