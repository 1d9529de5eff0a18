"""Lookups: values found by the members of a cell in a table, such as exchange rates. The table needs no reference.

A lookup never adds up rows: for the members there is one row or none. This is checked when the model is built and for
every later commit. If an older version or a branch violates it, the measure is refused instead of being wrong.
"""

# ruff: noqa: S608 - names and texts are quoted

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import cast

from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.datatype import VARCHAR, DataType
from app_framework._internal.tabular.quoting import literal, names, quote
from app_framework.database import Database
from app_framework.database.model.equality import have_order
from app_framework.database.model.model_constraint import ModelConstraint
from app_framework.database.model.schema import TableSchema, latest_column
from app_framework.errors import near_matches
from app_framework.olap.model.calculation import Lookup
from app_framework.olap.model.definition import ConfigurationPath, MeasureDefinition
from app_framework.olap.model.dimension import Level
from app_framework.olap.model.expressions import ExpressionReader
from app_framework.olap.planner.windows import found_by
from app_framework.olap.query import MemberError, member_fits, member_text, parse_member

EXAMPLES_MAX = 3
FindLevel = Callable[[MeasureDefinition, str], Level | None]
"""Returns the level named under ``by``, and reports a wrong name."""


class LookupBuilder:
    """Builds the lookups of one cube. Problems are added to the reader."""

    def __init__(self, database: Database, reader: ExpressionReader) -> None:
        self._database = database
        self._reader = reader

    def build(self, definition: MeasureDefinition, level: FindLevel) -> tuple[Lookup, DataType] | None:
        """Return a lookup and the type of its values, None if it has a problem."""
        path = definition.path[:-1]
        table_name, _, column_name = definition.argument.partition(".")
        table = self._table(table_name, definition.path)
        if table is None:
            return None
        found = self._column(table, column_name, definition.path, table_name)
        if found is not None and found.type.family == "other":
            text = f"a measure cannot be of type {found.type.name}."
            self._reader.add(definition.path, "TYPE_MISMATCH", text)
            found = None
        by = cast("Mapping[object, object]", definition.options.get("by", {}))
        fixed = cast("Mapping[object, object]", definition.options.get("where", {}))
        keys = [self._key(definition, table, str(name), str(column), level) for name, column in by.items()]
        conditions = [self._fixed(table, str(c), member, (*path, "where", str(c))) for c, member in fixed.items()]
        known_keys = tuple(key for key in keys if key is not None)
        known = tuple(condition for condition in conditions if condition is not None)
        if found is None or len(known_keys) < len(keys) or len(known) < len(conditions):
            return None
        latest = [name for name, is_latest in map(latest_column, map(str, by.values())) if is_latest]
        if len(latest) > 1:
            self._reader.add((*path, "by"), "INVALID_SHAPE", "only one column of a lookup can be `latest`.")
            return None
        lookup = Lookup(table.name, found.name, known_keys, known, "".join(latest), engine=table.engine)
        constraint = _build_unique_constraint(
            lookup, table, [column.name for _, column in known_keys], {*map(str, fixed)}
        )
        if constraint is not None:
            self._reader.check_constraint(constraint, definition.path, "NOT_UNIQUE")
            lookup = replace(lookup, constraint=constraint)
        return lookup, VARCHAR if found.type.sql.upper().startswith("ENUM") else found.type

    def _table(self, name: str, path: ConfigurationPath) -> TableSchema | None:
        table = self._database.tables.get(name)
        if table is None:
            near = near_matches(name, self._database.tables)
            self._reader.add(path, "UNKNOWN_TABLE", f"there is no table {name!r}.", near, word=name)
        return table

    def _column(self, table: TableSchema, name: str, path: ConfigurationPath, before: str = "") -> Column | None:
        self._reader.check_doubts(table, name, "measure", path)
        column = table.columns.get(name)
        if column is None and before and not name:
            text = f"a lookup names a column: `{before}.{next(iter(table.columns), 'column')}`."
            self._reader.add(path, "COLUMN_REQUIRED", text)
        elif column is None:
            near = near_matches(name, table.columns)
            text = f"{table.explain_absence(name)}."
            self._reader.add(path, "UNKNOWN_COLUMN", text, near, word=name)
        return column

    def _key(
        self, definition: MeasureDefinition, table: TableSchema, name: str, written: str, find: FindLevel
    ) -> tuple[Level, Column] | None:
        path = (*definition.path[:-1], "by", name)
        column_name, latest = latest_column(written)
        level = find(definition, name)
        column = self._column(table, column_name, path)
        if level is None or column is None:
            return None
        if not (have_order(level.type, column.type) if latest else level.type.comparable_to(column.type)):
            text = (
                f"level {level.name!r} is {level.type.name} and {table.name}.{column.name} is {column.type.name}:"
                f" {'nothing says which one is later' if latest else 'they can never be equal'}."
            )
            self._reader.add(path, "TYPE_MISMATCH", text)
            return None
        return level, column

    def _fixed(self, table: TableSchema, name: str, value: object, path: ConfigurationPath) -> str | None:
        """Return the condition that a column has a fixed value."""
        column = self._column(table, name, path)
        if column is None:
            return None
        if value is None:
            return f"{quote(name)} IS NULL"
        try:
            member = parse_member(value, column.type)
        except MemberError:
            self._reader.add(path, "INVALID_MEMBER", f"{value!r} is not a value of type {column.type.name}.")
            return None
        if not member_fits(column.type, member):
            self._reader.add(path, "INVALID_MEMBER", f"{value!r} is out of the range of type {column.type.name}.")
            return None
        return f"{quote(name)} = CAST({literal(member_text(member))} AS {column.type.sql})"


def _build_unique_constraint(
    lookup: Lookup, table: TableSchema, columns: list[str], fixed: set[str]
) -> ModelConstraint | None:
    """Return the constraint that rows differ in the columns of a lookup, None if the table's key guarantees it."""
    if table.key and {*table.key} <= {*columns, *fixed}:
        return None
    if not columns:
        return ModelConstraint(
            frozenset({table.name}),
            f"SELECT concat(count(*), ' rows') FROM {quote(table.name)} WHERE {found_by(lookup)} HAVING count(*) > 1",
            f"a lookup of {table.name}.{lookup.column} without `by` needs at most one row.",
        )
    texts = ", ', ', ".join(map(quote, columns))
    start = literal(f"({', '.join(columns)}) = (")
    by = names(columns)
    return ModelConstraint(
        frozenset({table.name}),
        f"SELECT concat({start}, {texts}, '): ', count(*), ' rows') FROM {quote(table.name)}"
        f" WHERE {found_by(lookup)} GROUP BY {by} HAVING count(*) > 1 ORDER BY {by} LIMIT {EXAMPLES_MAX}",
        f"a lookup of {table.name}.{lookup.column} needs at most one row for ({', '.join(columns)}).",
    )
