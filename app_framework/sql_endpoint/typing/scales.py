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
        elements = [replace(each, type=each.type.element) for each in values if each.type.element]
        return replace(kind, element=with_scales_of(kind.element, elements))
    if kind.scale is None:
        return kind
    known = [each.type for each in values if not tree.is_null(each.node)]
    return replace(kind, scale_varies=any(each.scale_varies or (each.scale or 0) != kind.scale for each in known))


def scale_of(value: TypedValue) -> Callable[[], Node] | None:
    """Return a function that writes the scale of an exact number in each row, None if that is no longer known."""
    return value.row_scale if value.type.scale_varies else lambda: tree.number(value.type.scale or 0)


def with_row_scale(result: TypedValue, parts: Sequence[TypedValue], write: Callable[[list[Node]], Node]) -> TypedValue:
    """Return a result whose scale in each row is computed from those of its parts."""
    if not result.type.scale_varies:
        return result
    scales = [scale for each in parts if (scale := scale_of(each)) is not None]
    return (
        replace(result, row_scale=lambda: write([each() for each in scales])) if len(scales) == len(parts) else result
    )
