"""Reads the checks that tables declare, once the types of their columns are known."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import ExpressionError, ModelProblem
from app_framework.database.expressions.parser import ExpressionParser, Name, UnresolvedNameError
from app_framework.database.model.row_check import RowCheck
from app_framework.database.model.schema import Table, TableSchema
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor, Engine


def add_checks(
    engine: Engine, loaded: Mapping[str, TableSchema], declared: Sequence[Table]
) -> tuple[dict[str, TableSchema], list[ModelProblem]]:
    """Return the loaded tables with their valid checks, and the problems of the other checks."""
    tables = dict(loaded)
    problems: list[ModelProblem] = []
    for table in declared:
        if table.name in loaded and (table.checks or table.array_lengths):
            with closing(engine.cursor()) as cursor:  # an invalid check would end the transaction of the start
                found = [*_read_checks(cursor, table, loaded[table.name])]
            problems += [problem for problem in found if isinstance(problem, ModelProblem)]
            checks = tuple(check for check in found if isinstance(check, RowCheck))
            tables[table.name] = replace(loaded[table.name], checks=checks)
    return tables, problems


def _read_checks(cursor: Cursor, table: Table, schema: TableSchema) -> Iterator[RowCheck | ModelProblem]:
    if table.engine:
        text = f"the rows of table {table.name!r} stay in engine {table.engine!r}, so only that can check them."
        path = (*table.path, "checks") if table.checks else (*table.path, "columns", min(table.array_lengths))
        yield ModelProblem(path, "INVALID_CHECK", text, of_key=True)
        return
    stored_names = {name.casefold(): name for name in schema.columns}
    for declared_name, length in table.array_lengths.items():
        column = stored_names[declared_name.casefold()]
        description = f"the type {schema.columns[column].type.element.name}[{length}]"
        path = (*table.path, "columns", declared_name)
        yield RowCheck(description, f"len({quote(column)}) = {length}", (column,), path)
    for name, condition in table.checks.items():
        yield _read_condition(cursor, schema, name, condition, (*table.path, "checks", name))


def _read_condition(
    cursor: Cursor, table: TableSchema, name: str, condition: str, path: tuple[str | int, ...]
) -> RowCheck | ModelProblem:
    nulls = (f"CAST(NULL AS {column.type.sql}) AS {quote(column.name)}" for column in table.columns.values())
    try:
        expression = ExpressionParser(cursor.parse, cursor.render).read(condition, partial(_resolve_column, table))
        kind = cursor.describe(f"SELECT TRY({expression.sql}) FROM (SELECT {', '.join(nulls)})")[0].type  # noqa: S608
    except ExpressionError as error:
        code = "UNKNOWN_COLUMN" if error.word else "INVALID_EXPRESSION"
        return ModelProblem(path, code, str(error), error.near, word=error.word)
    except EngineError as error:
        return ModelProblem(path, "INVALID_EXPRESSION", f"{condition}: {error.reason.splitlines()[0]}")
    if kind.family != "boolean":
        return ModelProblem(path, "INVALID_EXPRESSION", f"{condition} is {kind.name}, a check is true or false.")
    columns = tuple(column for column in table.columns if column in expression.names)
    if not columns:
        return ModelProblem(path, "INVALID_CHECK", f"{condition} reads no column, so it is the same for all rows.")
    return RowCheck(f"check {name!r} ({condition})", expression.sql, columns, path)


def _resolve_column(table: TableSchema, parts: tuple[str, ...]) -> Name:
    name = ".".join(parts)
    if len(parts) > 1 or name not in table.columns:
        reason = f"{table.explain_absence(name)}. A check reads only its own row"
        raise UnresolvedNameError(reason, near_matches(parts[-1], table.columns), name)
    return Name(name, (name,), table.columns[name].type)
