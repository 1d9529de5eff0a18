"""The columns that a user may aggregate on the pivot page, with the fields that lead to them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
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
    from app_framework.olap.model.dimension import Level, Path


def list_open_columns(manager: Manager, cube: str) -> list[dict[str, object]]:
    """Return the columns that visible fields read, as JSON. Those of a query cube are on other nodes.

    The script `pivot/own/summaries.js` lists the keys of a column.
    """
    found = manager.find_local(cube) or manager.cube(cube)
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
            if level and field.is_plain and (field.visible or model.is_spare(level)):
                levels.setdefault(column, name)
                if level.order.listed or level.order.key:
                    ordered.add(column)
    for column, fields in readers.items():
        per = _find_row_levels(model, column[0], levels)
        aggregations = _find_aggregations(model, fields, per)
        path = (*column[0], column[1])
        plain = [name for name, field in fields.items() if field.is_plain]
        parts = [
            name
            for name, field in fields.items()
            if len(field.columns) == 1 and (name in aggregations or name not in model.measures)
        ]
        with suppress(UnresolvedNameError):  # a rule hides it
            yield {
                "path": path,
                "family": model.joins.column(path)[1].type.family,
                "fields": plain,
                "related": [name for name in parts if name not in plain] if column in levels else [],
                "has_own_order": column in ordered,
                "level": levels.get(column),
                "per": per,
                **({"each": model.joins.base.name} if column[0] and not per else {}),
                "measures": {aggregations[name]: name for name in reversed(fields) if name in aggregations},
            }


def _name_level(model: CubeModel, level: Level) -> str:
    """Return the shortest name that only this level has, by which the page knows it."""
    return min((name for name in level.names if len(model.find_levels(name)) == 1), key=len, default=level.full_name)


def _find_row_levels(model: CubeModel, path: Path, levels: Mapping[ColumnKey, str]) -> list[str]:
    """Return the levels whose members are the rows of a joined table; none if the model has no such levels."""
    join = model.joins.joins.get(path)
    if join is None or (reference := join.reference) is None:
        return []
    keys = [(path, reference.target_columns), (path, join.table.key)]
    keys += [] if reference.latest else [(path[:-1], reference.source_columns)]
    found = ([levels[table, name] for name in key] for table, key in keys if all((table, n) in levels for n in key))
    return next(filter(None, found), [])


def _find_aggregations(model: CubeModel, names: Container[str], per: Sequence[str]) -> dict[str, str]:
    """Return the kind of each of some measures that only aggregates a column, with each row of its table once."""
    defined_measures = model.definition.measures if model.definition else ()
    written = {measure.name: measure for measure in defined_measures}

    def read_kind(name: str) -> str:
        measure = written.get(name)
        is_aggregate = isinstance(model.measures.get(name), AggregateMeasure)
        return (
            measure.kind
            if measure and is_aggregate and is_column_name(measure.argument) and not measure.options
            else ""
        )

    kinds = {}
    for name, measure in written.items():
        if name not in names:
            continue
        if (
            measure.kind == "per"
            and read_kind(measure.argument) == "max"
            and measure.options["per"] in (per, tuple(per))
        ):
            kinds[name] = str(measure.options["aggregate"])
        elif kind := read_kind(name):
            kinds[name] = f"repeated {kind}" if per and kind in ("sum", "avg") else kind
    return kinds
