"""The columns that a user may aggregate on the pivot page, with the fields that lead to them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from itertools import zip_longest
from typing import TYPE_CHECKING

from app_framework.database.expressions.parser import UnresolvedNameError
from app_framework.olap import Cube, Manager
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.model.hidden_columns import (
    ColumnKey,
    FieldColumns,
    find_hidden_columns,
    is_column_name,
    list_field_columns,
)

if TYPE_CHECKING:
    from app_framework.olap.model.dimension import Level


def list_open_columns(manager: Manager, cube: str) -> list[dict[str, object]]:
    """Return the columns that visible fields read, as JSON. Those of a query cube are on other nodes.

    The script `pivot/own/summaries.js` lists the keys of a column.
    """
    found = manager._find_local(cube) or manager.cube(cube)
    return [*_describe_columns(found.model)] if isinstance(found, Cube) else []


def _describe_columns(model: CubeModel) -> Iterator[dict[str, object]]:
    hidden = find_hidden_columns(model)
    readers: dict[ColumnKey, dict[str, FieldColumns]] = defaultdict(dict)
    levels: dict[ColumnKey, str] = {}
    ordered: set[ColumnKey] = set()
    for field, level in zip_longest(list_field_columns(model), model.levels):  # the levels come first
        name = _name_level(model, level) if level else field.name
        for column in sorted(field.columns - hidden):
            if field.visible:
                readers[column][name] = field
            if level and field.is_plain and (field.visible or model._is_spare(level)):
                levels.setdefault(column, name)
                if level.order.listed or level.order.key:
                    ordered.add(column)
    aggregations = _find_aggregations(model)
    for column, fields in readers.items():
        path, plain = (*column[0], column[1]), [name for name, each in fields.items() if each.is_plain]
        parts = [
            name
            for name, each in fields.items()
            if len(each.columns) == 1 and (name in aggregations or name not in model.measures)
        ]
        with suppress(UnresolvedNameError):  # a rule hides it
            yield {
                "path": path,
                "family": model.joins.column(path)[1].type.family,
                "fields": plain,
                "related": [name for name in parts if name not in plain] if column in levels else [],
                "has_own_order": column in ordered,
                "level": levels.get(column),
                "measures": {aggregations[name]: name for name in reversed(fields) if name in aggregations},
            }


def _name_level(model: CubeModel, level: Level) -> str:
    """Return the shortest name that only this level has, by which the page knows it."""
    return min((name for name in level.names if len(model.find_levels(name)) == 1), key=len, default=level.full_name)


def _find_aggregations(model: CubeModel) -> dict[str, str]:
    """Return the kind of each measure that does nothing but aggregate a column."""
    return {
        each.name: each.kind
        for each in (model.definition.measures if model.definition else ())
        if isinstance(model.measures.get(each.name), AggregateMeasure)
        and is_column_name(each.argument)
        and not each.options
    }
