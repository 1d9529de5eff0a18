"""Reads what migrations declare, without running them.

A database knows only its own half of a column: SQLite has neither the values of an enum nor the time zone of a
timestamp. The migration that created the column has the whole. Only the arguments of calls such as `op.add_column` are
evaluated, and statements that cannot be read are skipped, so the result is a hint that the database has to confirm.
"""

from __future__ import annotations

import ast
import contextlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import sqlalchemy as sa
from alembic.operations import ops
from alembic.script import Script
from sqlalchemy.schema import conv

from app_framework.sql.migrations.column_types import ColumnType
from app_framework.sql.migrations.schema import (
    TableStructure,
    describe_column,
    describe_constraint,
    describe_default,
    describe_table,
)

_OPERATIONS: dict[str, Any] = {
    "create_table": ops.CreateTableOp,
    "rename_table": ops.RenameTableOp,
    "drop_table": ops.DropTableOp,
    "create_table_comment": ops.CreateTableCommentOp,
    "drop_table_comment": ops.DropTableCommentOp,
    "add_column": ops.AddColumnOp,
    "alter_column": ops.AlterColumnOp,
    "drop_column": ops.DropColumnOp,
    "create_index": ops.CreateIndexOp,
    "drop_index": ops.DropIndexOp,
    "create_check_constraint": ops.CreateCheckConstraintOp,
    "create_unique_constraint": ops.CreateUniqueConstraintOp,
    "drop_constraint": ops.DropConstraintOp,
}


@dataclass(frozen=True, slots=True)
class Drop:
    """A table or a column that is dropped."""

    schema: str | None
    table: str
    column: str | None = None

    def __str__(self) -> str:
        name = ".".join(filter(None, (self.schema, self.table, self.column)))
        return f"column {name}" if self.column else f"table {name}"


def read_declared_tables(scripts: Iterable[Script]) -> list[TableStructure]:
    """Return the tables as some migrations leave them."""
    tables: dict[tuple[str | None, str], TableStructure] = {}
    for script in scripts:
        for operation, dialect in _read_operations(script):
            with contextlib.suppress(KeyError, sa.exc.SQLAlchemyError):  # SQL text has created the table or column
                _apply(operation, dialect, tables)
    return list(tables.values())


def list_drops(script: Script, function: str = "upgrade") -> list[Drop]:
    """Return the tables and columns that a function of a migration drops."""
    return [
        Drop(operation.schema, operation.table_name, getattr(operation, "column_name", None))
        for operation, _ in _read_operations(script, function)
        if isinstance(operation, ops.DropTableOp | ops.DropColumnOp)
    ]


def _read_operations(script: Script, function: str = "upgrade") -> Iterator[tuple[Any, str | None]]:
    names = {**vars(script.module), "op": SimpleNamespace(f=conv), "batch_op": SimpleNamespace(f=conv)}

    def evaluate(call: ast.Call) -> tuple[tuple[Any, ...], dict[str, Any]]:
        collect = ast.Call(ast.Name("_collect", ast.Load()), call.args, call.keywords)
        code = compile(ast.fix_missing_locations(ast.Expression(collect)), script.path, "eval")
        return eval(code, names | {"_collect": lambda *given, **named: (given, named)})  # type: ignore[no-any-return]  # noqa: S307

    def visit(body: list[ast.stmt], batch: Any, dialect: str | None) -> Iterator[tuple[Any, str | None]]:
        for statement in body:
            with contextlib.suppress(Exception):  # such as an argument that is a local variable
                match statement:
                    case ast.If(test=test):
                        only = re.search(r"dialect\.name == '(\w+)'$", ast.unparse(test))
                        yield from visit(statement.body, batch, only[1] if only else dialect)
                    case ast.With(items=[ast.withitem(ast.Call(ast.Attribute(attr="batch_alter_table")) as call)]):
                        (table, *schema), named = evaluate(call)
                        place = SimpleNamespace(table_name=table, schema=next(iter(schema), named.get("schema")))
                        yield from visit(statement.body, place, dialect)
                    case ast.With():
                        yield from visit(statement.body, batch, dialect)
                    case (
                        ast.Expr(ast.Call(ast.Attribute(ast.Name(owner), name)) as call)
                        | ast.Assign(value=ast.Call(ast.Attribute(ast.Name(owner), name)) as call)
                    ) if name in _OPERATIONS:
                        method = getattr(_OPERATIONS[name], name if owner == "op" else f"batch_{name}")
                        given, named = evaluate(call)
                        made: list[Any] = []
                        method(SimpleNamespace(invoke=made.append, impl=batch, migration_context=None), *given, **named)
                        yield made[0], dialect

    with contextlib.suppress(OSError, SyntaxError):
        for node in ast.parse(Path(script.path).read_bytes()).body:
            if isinstance(node, ast.FunctionDef) and node.name == function:
                yield from visit(node.body, None, None)


def _apply(operation: Any, dialect: str | None, tables: dict[tuple[str | None, str], TableStructure]) -> None:
    key = operation.schema, operation.table_name
    if isinstance(operation, ops.CreateTableOp):
        tables[key] = describe_table(operation.to_table())
        return
    table = tables.setdefault(key, TableStructure(*key))
    match operation:
        case ops.DropTableOp():
            del tables[key]
        case ops.RenameTableOp():
            table.name = operation.new_table_name
            tables[table.key] = tables.pop(key)
        case ops.CreateTableCommentOp() | ops.DropTableCommentOp():
            table.comment = getattr(operation, "comment", None)
        case ops.AddColumnOp():
            table.columns[operation.column.name] = describe_column(operation.column)
        case ops.DropColumnOp():
            del table.columns[operation.column_name]
        case ops.AlterColumnOp():
            _alter_column(operation, table)
        case ops.DropIndexOp() | ops.DropConstraintOp():
            name = operation.index_name if isinstance(operation, ops.DropIndexOp) else operation.constraint_name
            table.constraints = [existing for existing in table.constraints if existing.name != name]
        case _:
            part = operation.to_index() if isinstance(operation, ops.CreateIndexOp) else operation.to_constraint()
            if (constraint := describe_constraint(part, table.columns)) is not None:
                constraint.dialect = dialect
                table.constraints.append(constraint)


def _alter_column(operation: Any, table: TableStructure) -> None:
    column = table.columns.pop(operation.column_name)
    column.name = operation.modify_name or column.name
    table.columns[column.name] = column
    if operation.modify_type is not None:
        column.type = ColumnType.of(sa.types.to_instance(operation.modify_type))
    if operation.modify_server_default is not False:
        column.default = describe_default(operation.modify_server_default, column.type.type)
    if "identity" in operation.kw:
        column.identity = operation.kw["identity"]
    if operation.modify_comment is not False:
        column.comment = operation.modify_comment
