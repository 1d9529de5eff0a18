"""Deletion of rows selected by filters on the columns of one table, written as in the `where` of a query."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import replace
from itertools import product

from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.quoting import quote
from app_framework._internal.tabular.values import ValueRefusedError, value_reader
from app_framework.database import Condition, Delete
from app_framework.database.expressions.parser import Expression
from app_framework.database.model.keys import FEW_KEYS, KeyCondition
from app_framework.database.model.schema import TableSchema
from app_framework.errors import near_matches
from app_framework.olap.errors import INVALID_QUERY, INVALID_REQUEST, ProblemList, QueryError, QueryProblem
from app_framework.olap.model.dimension import JoinTree, Level, Predicate
from app_framework.olap.model.whole_days import explain_ambiguous_day, find_ambiguous_day
from app_framework.olap.planner.cells import BaseRows, ConditionWriter
from app_framework.olap.query import (
    ENTRIES_MAX,
    AtPath,
    Between,
    Contains,
    Filter,
    FilterShapeError,
    HasMembers,
    In,
    MemberError,
    NotIn,
    StartsWith,
    parse_member,
    read_filter,
)


def delete_where(table: TableSchema, where: Mapping[str, object]) -> Delete:
    """Return the change that deletes the rows that pass all filters. Without filters, it deletes all rows.

    Args:
        table: the table, from `Database.tables`.
        where: the filter of each column, written as in a `CubeQuery`.

    Raises:
        QueryError: a column does not exist, or a filter does not fit it. The error has every problem.
    """
    if len(where) > ENTRIES_MAX:
        text = f"`where` has at most {ENTRIES_MAX:,} entries."
        raise QueryError.of([QueryProblem(INVALID_QUERY, "where", text)])
    problems = ProblemList()
    writer = ConditionWriter(BaseRows(JoinTree(table, {table.name: table}, ())))
    parts: list[str] = []
    listed: dict[str, In] = {}
    for name, body in where.items():
        predicate = _read_predicate(table, str(name), body, problems)
        if predicate is not None:
            parts.append(writer.write(predicate))
            if isinstance(predicate.filter, In):
                listed[name] = predicate.filter
    if problems:
        raise QueryError.of(problems)
    sql = " AND ".join(parts) or "true"
    parameters = tuple(writer.parameters)
    filters = {name: _copy_filter(body) for name, body in where.items()}
    keys = _list_keys(table, listed)
    if keys is None:
        return Delete(table.name, Condition(sql, parameters, where=filters))
    is_exact = len(where) == len(table.key)
    condition = KeyCondition(sql, parameters, columns=table.key, keys=keys, is_exact=is_exact, where=filters)
    return Delete(table.name, condition)


def _copy_filter(body: object) -> object:
    """Return a filter that does not change with the caller's lists. A log sends it only when it is committed."""
    if isinstance(body, Mapping):
        return {key: _copy_filter(value) for key, value in body.items()}
    return [*body] if isinstance(body, list | set) else body


def _list_keys(table: TableSchema, listed: Mapping[str, In]) -> list[tuple[object, ...]] | None:
    """Return the keys that filters allow, None if they do not narrow them down to a few."""
    if not table.key or not listed.keys() >= {*table.key}:
        return None
    if math.prod(len(listed[name].members) for name in table.key) > FEW_KEYS:
        return None
    try:
        values = [[*map(value_reader(table.columns[name].type), listed[name].members)] for name in table.key]
    except ValueRefusedError:
        return None
    return [*product(*values)]


def _read_predicate(table: TableSchema, name: str, body: object, problems: list[QueryProblem]) -> Predicate | None:
    field = f"where.{name}"
    column = table.columns.get(name)
    try:
        filter_ = read_filter(body)
    except FilterShapeError as error:
        problems.append(QueryProblem(INVALID_REQUEST, field + error.within, str(error), error.near))
        return None
    if column is None:
        text = f"table {table.name!r} has no column {name!r}."
        problems.append(QueryProblem(INVALID_QUERY, field, text, near_matches(name, table.columns)))
        return None
    try:
        return Predicate(_build_level(table, column), _convert_members(filter_, column))
    except (MemberError, FilterShapeError) as error:
        problems.append(QueryProblem(INVALID_QUERY, field, f"{str(error).rstrip('.')}."))
        return None


def _convert_members(filter_: Filter, column: Column) -> In | NotIn | Between | StartsWith:
    """Return the filter with members converted to the type of the column."""
    if isinstance(filter_, AtPath):
        raise FilterShapeError("a path filters a hierarchy; a column has none")
    if isinstance(filter_, HasMembers):
        raise FilterShapeError("`all` and `none` filter a level with `through`; a column has one value")
    if isinstance(filter_, Contains):
        raise FilterShapeError("`contains` is for queries; delete by values, a range or a prefix")
    if isinstance(filter_, StartsWith):
        if column.type.family != "text":
            raise FilterShapeError(f"column {column.name!r} is {column.type.name}, not text")
        return filter_
    if day := find_ambiguous_day(filter_, column.type):
        raise FilterShapeError(explain_ambiguous_day(day, filter_, "a deletion"))
    if isinstance(filter_, Between):
        return replace(filter_, low=_member(filter_.low, column), high=_member(filter_.high, column))
    return type(filter_)(tuple(_member(member, column) for member in filter_.members))


def _member(value: object, column: Column) -> object:
    return None if value is None else parse_member(value, column.type)


def _build_level(table: TableSchema, column: Column) -> Level:
    """Return a column of the table as a level, because conditions are written over levels."""
    sql = f"{quote(table.name)}.{quote(column.name)}"
    expression = Expression(column.name, sql, sql, frozenset())
    return Level(column.name, table.name, table.name, 0, column.type, sql, frozenset(), expression)
