"""The Python code of single operations, columns and constraints in a migration."""

from __future__ import annotations

import datetime
import decimal
import enum
import re
import uuid
from typing import Any

import sqlalchemy as sa

from app_framework.sql.migrations.column_types import resolve_type
from app_framework.sql.migrations.schema import (
    NOW,
    RANDOM_UUID,
    ColumnSchema,
    ConstraintSchema,
    TableStructure,
    describe_default,
    read_options,
)
from app_framework.sql.migrations.sql_text import (
    DIALECTS,
    POSTGRESQL,
    PortableSql,
    escape_colons,
    quote,
    split_terms,
)

LINE_MAX = 112
_IMPORTS = {
    r"\bdatetime\.\w+\(": "import datetime",
    r"\bDecimal\(": "from decimal import Decimal",
    r"(?<!\.)\bUUID\(": "from uuid import UUID",
    r"\bpostgresql\.\w+\(": "from sqlalchemy.dialects import postgresql",
    r"\bsqlite\.\w+\(": "from sqlalchemy.dialects import sqlite",
}
_HELPERS = ("DialectSql", "RawType", "refuse_rounding")
_IDENTITY = ("always", "start", "increment", "minvalue", "maxvalue", "cycle", "cache")


def write_call(function: str, *arguments: str, **named: str | None) -> str:
    """Return a call with arguments that are code already. Those that are None are left out."""
    items = [*arguments, *(f"{key}={value}" for key, value in named.items() if value is not None)]
    line = f"{function}({', '.join(items)})"
    if len(line) <= LINE_MAX and "\n" not in line:
        return line
    return "\n".join([f"{function}(", *(indent(f"{item},") for item in items), ")"])


def write_operation(name: str, table: TableStructure, *arguments: str, **named: str | None) -> str:
    """Return the call of an operation on a table."""
    return write_call(f"op.{name}", repr(table.name), *arguments, **named, schema=write_optional(table.schema))


def write_optional(value: object) -> str | None:
    """Return the code of an argument that is left out if it is None."""
    return None if value is None else repr(value)


def write_sql(sql: str) -> str:
    """Return the operation that runs a statement on PostgreSQL only."""
    return restrict(write_call("op.execute", repr(escape_colons(sql))), POSTGRESQL)


def restrict(code: str, dialect: str | None) -> str:
    """Return code that runs on one database only, or on both for None."""
    return f'if op.get_context().dialect.name == "{dialect}":\n{indent(code)}' if dialect else code


def indent(code: str) -> str:
    """Indent code by one level."""
    return "\n".join(f"    {line}" for line in code.split("\n"))


def write_imports(code: str) -> str:
    """Return the imports that some code needs besides `sa` and `op`."""
    lines = [line for pattern, line in _IMPORTS.items() if re.search(pattern, code)]
    if helpers := [helper for helper in _HELPERS if f"{helper}(" in code]:
        lines += ["", f"from app_framework.sql.migrations import {', '.join(helpers)}"]
    return "".join(f"{line}\n" for line in lines)


def write_expression(expression: PortableSql) -> str:
    """Return the code of an expression."""
    if expression.code:
        return expression.code
    if expression.postgresql != expression.sqlite:
        return write_call("DialectSql", postgresql=repr(expression.postgresql), sqlite=repr(expression.sqlite))
    return f"sa.text({escape_colons(expression.sqlite)!r})"


def write_default(default: PortableSql | None) -> str | None:
    """Return the code of a default of the database. SQLite wants parentheses around all but a single value."""
    if default is None:
        return None
    if default.code or len(split_terms(default.sqlite)) <= 1:
        return write_expression(default)
    return write_expression(PortableSql(f"({default.postgresql})", f"({default.sqlite})"))


def write_column(column: ColumnSchema, *, nullable: bool | None = None) -> str:
    """Return the code of a column."""
    source = column.source if column.source is not None else sa.Column(column.name, sa.Integer)
    arguments = [repr(column.name), column.type.write_code()]
    if column.computed is not None:  # PostgreSQL before version 18 has only stored ones
        arguments.append(write_call("sa.Computed", write_expression(column.computed), persisted="True"))
    if source.identity is not None:
        options = {key: write_optional(getattr(source.identity, key) or None) for key in _IDENTITY}
        arguments.append(write_call("sa.Identity", **options))
    is_serial = column.default is not None and f"_{column.name}_seq'" in column.default.postgresql
    return write_call(
        "sa.Column",
        *arguments,
        nullable=repr(column.nullable if nullable is None else nullable),
        server_default=None if is_serial and not find_sequence(column) else write_default(column.default),
        autoincrement=None if source.autoincrement == "auto" else repr(source.autoincrement),
        comment=write_optional(column.comment),
        **_write_options(read_options(source.dialect_kwargs)),
    )


def find_sequence(column: ColumnSchema) -> sa.Sequence | None:
    """Return the sequence that the model of a column takes its values from."""
    source = column.source
    given = () if source is None else (source.default, getattr(getattr(source.server_default, "arg", 0), "sequence", 0))
    return next((default for default in given if isinstance(default, sa.Sequence)), None)


def write_constraint(constraint: ConstraintSchema) -> str:
    """Return the code of a constraint inside of `op.create_table`."""
    named = {"name": repr(constraint.name), **_write_options(constraint.options)}
    if constraint.kind == "check":
        return write_call("sa.CheckConstraint", write_expression(constraint.expressions[0]), **named)
    if constraint.target is not None:
        targets = [".".join(filter(None, (*constraint.target, column))) for column in constraint.target_columns]
        return write_call("sa.ForeignKeyConstraint", repr(list(constraint.columns)), repr(targets), **named)
    function = "sa.PrimaryKeyConstraint" if constraint.kind == "primary" else "sa.UniqueConstraint"
    return write_call(function, *map(repr, constraint.columns), **named)


def write_addition(table: TableStructure, constraint: ConstraintSchema) -> str:
    """Return the operation that adds a constraint or an index to a table."""
    arguments = [repr(constraint.name), repr(table.name)]
    columns = repr(list(constraint.columns))
    named = {"schema": write_optional(table.schema), **_write_options(constraint.options)}
    if constraint.kind == "exclude":
        definition = f"{quote(constraint.name)} {constraint.expressions[0].postgresql}"
        return write_sql(f"ALTER TABLE {quote(*table.key)} ADD CONSTRAINT {definition}")
    if constraint.target is not None:
        named |= {"source_schema": named.pop("schema"), "referent_schema": write_optional(constraint.target[0])}
        arguments += [repr(constraint.target[1]), columns, repr(list(constraint.target_columns))]
    elif constraint.kind == "index":
        arguments.append(f"[{', '.join(write_expression(expression) for expression in constraint.expressions)}]")
    else:
        arguments.append(write_expression(constraint.expressions[0]) if constraint.kind == "check" else columns)
    operation = {"foreignkey": "foreign_key", "primary": "primary_key", "index": "index"}.get(constraint.kind)
    code = write_call(f"op.create_{operation or f'{constraint.kind}_constraint'}", *arguments, **named)
    return restrict(code, constraint.dialect)


def write_removal(table: TableStructure, constraint: ConstraintSchema) -> str:
    """Return the operation that drops a constraint or an index."""
    function = "op.drop_index" if constraint.kind == "index" else "op.drop_constraint"
    code = write_call(function, repr(constraint.name), repr(table.name), schema=write_optional(table.schema))
    return restrict(code, constraint.dialect)


def write_fill(table: TableStructure, column: ColumnSchema, value: str) -> str:
    """Return the operations that give a value to the rows that have none."""
    described = write_call("sa.column", repr(column.name), column.type.write_code())
    rows = write_call("rows = sa.table", repr(table.name), described, schema=write_optional(table.schema))
    update = f"rows.update().where(rows.c[0].is_(None)).values({{{column.name!r}: {value}}})"
    return f"{rows}\n{write_call('op.execute', update)}"


def write_initial_value(column: ColumnSchema) -> str | None:
    """Return the code of the value that existing rows get, or None if the model does not say."""
    default: Any = column.source.default if column.source is not None else None
    kind = resolve_type(column.type.type, POSTGRESQL)
    if default is None or default.is_sequence:
        return write_default(column.default)
    if default.is_clause_element:
        return write_default(describe_default(default.arg, kind))
    value = default.arg
    if default.is_callable:  # the application's functions are not called
        function = getattr(value, "__wrapped__", None)
        if function not in (list, dict, str, int):
            is_random = isinstance(kind, sa.Uuid) and function is uuid.uuid4
            moment = {sa.DateTime: NOW.code, sa.Date: "sa.func.current_date()"}
            code = next((code for time_type, code in moment.items() if isinstance(kind, time_type)), None)
            return write_default(RANDOM_UUID) if is_random else code
        value = function()
    return _write_value(value, column.type.type)


def _write_value(value: Any, kind: sa.types.TypeEngine[Any]) -> str | None:
    stored = set()
    for dialect in DIALECTS.values():
        resolved = kind
        converted = value
        while isinstance(resolved, sa.TypeDecorator) and not isinstance(resolved, sa.Interval):
            if type(resolved).process_bind_param is not sa.TypeDecorator.process_bind_param:
                converted = resolved.process_bind_param(converted, dialect)
            resolved = resolved.load_dialect_impl(dialect)
        if isinstance(resolved, sa.Enum):
            converted = resolved.bind_processor(dialect)(converted)  # type: ignore[no-untyped-call]
        stored.add(repr(converted) if _is_literal(converted) else None)
    return stored.pop() if len(stored) == 1 else None


def _is_literal(value: object) -> bool:
    if isinstance(value, dict | list):
        return all(map(_is_literal, [*value, *value.values()] if isinstance(value, dict) else value))
    plain = str | bytes | int | float | decimal.Decimal | uuid.UUID | datetime.date | datetime.time | datetime.timedelta
    has_plain_zone = getattr(value, "tzinfo", None) in (None, datetime.UTC)
    return value is None or (isinstance(value, plain) and not isinstance(value, enum.Enum) and has_plain_zone)


def _write_options(options: dict[str, Any]) -> dict[str, str | None]:
    return {
        key: f"sa.text({escape_colons(value)!r})" if key.endswith("_where") else repr(value)
        for key, value in options.items()
    }
