"""The columns behind the fields of a model, and those that it hides with ``visible: false``."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from dataclasses import dataclass

from app_framework.olap.model.aggregation import COUNTS
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel, built_on
from app_framework.olap.model.dimension import JoinTree, Path

_NAME = r'(?:\w+|"(?:[^"]|"")+")'
_COLUMN = re.compile(rf"{_NAME}(?:\.{_NAME})*")

BALANCES = ("closing", "opening")
"""The calculations that stand for the same column as the measure that they read."""

ColumnKey = tuple[Path, str]
"""A column as the path of its table and its name."""


@dataclass(frozen=True, slots=True)
class FieldColumns:
    """The columns that a level or a measure reads, also through other measures."""

    name: str
    visible: bool
    columns: frozenset[ColumnKey]
    is_plain: bool  # whether it stands for one column, whose values it shows or aggregates unchanged


def find_hidden_columns(model: CubeModel) -> set[ColumnKey]:
    """Return the columns that formulas over rows must not read.

    These are the columns that only hidden fields read, and those for which only hidden fields stand. So a hidden cost
    stays hidden beside a visible margin.
    """
    fields = [*list_field_columns(model)]
    hidden: set[ColumnKey] = set()
    spare = {level.name for level in model.levels if model.is_spare(level)}
    for group in (fields, [field for field in fields if field.is_plain and field.name not in spare]):
        shown = {column for field in group if field.visible for column in field.columns}
        others = {column for field in group if not field.visible for column in field.columns}
        hidden |= _add_equal_keys(model.joins, others) - _add_equal_keys(model.joins, shown)
    return hidden


def list_field_columns(model: CubeModel) -> Iterator[FieldColumns]:
    """Yield the columns of each level and measure."""
    for hierarchy in model.hierarchies:
        for level in hierarchy.levels:
            columns = frozenset(key for key in level.expression.names if isinstance(key, tuple))
            is_plain = len(columns) == 1 and is_column_name(level.expression.text)
            yield FieldColumns(level.name, hierarchy.visible and level.visible, columns, is_plain)
    written = {measure.name: measure for measure in model.definition.measures} if model.definition else {}
    for name in model.measure_names:
        aggregates = [measure for measure in built_on([name], model.measures) if isinstance(measure, AggregateMeasure)]
        columns = frozenset(column for aggregate in aggregates for column in aggregate.columns)
        source = written.get(name)
        if source is not None and source.kind in BALANCES:
            source = written.get(source.argument)
        is_plain = (
            source is not None
            and len(columns) == 1
            and any(source.kind == aggregate.kind not in COUNTS for aggregate in aggregates)
            and is_column_name(source.argument)
        )
        yield FieldColumns(name, model.measures[name].visible, columns, is_plain)


def list_unused_columns(model: CubeModel, tables: Container[str]) -> set[ColumnKey]:
    """Return the columns of some tables that no level, order or aggregation reads. As in a view, joins do not count."""
    used = {name for level in model.levels for name in (*level.expression.names, *level.order.names)}
    used |= {
        name for measure in model.measures.values() if isinstance(measure, AggregateMeasure) for name in measure.columns
    }
    joins = (join for join in model.joins.joins.values() if join.table.name in tables and not join.flat)
    return {(join.path, name) for join in joins for name in join.table.columns if (join.path, name) not in used}


def is_column_name(expression: str) -> bool:
    """Return whether the values of an expression are the unchanged values of a column."""
    return _COLUMN.fullmatch(expression.strip()) is not None


def _add_equal_keys(tree: JoinTree, columns: set[ColumnKey]) -> set[ColumnKey]:
    """Return some columns and those at the other end of their references, which have the same values."""
    pairs = [
        {(join.path[:-1], source), (join.path, target)}
        for join in tree.joins.values()
        if join.reference is not None
        for source, target in zip(join.reference.source_columns, join.reference.target_columns, strict=True)
    ]
    while more := {column for pair in pairs if pair & columns for column in pair} - columns:
        columns = columns | more
    return columns
