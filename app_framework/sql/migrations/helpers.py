"""Functions that generated migrations call."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import sqlalchemy as sa
from alembic import op
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.compiler import SQLCompiler

from app_framework._internal.tabular.quoting import literal
from app_framework.sql.errors import MigrationError
from app_framework.sql.migrations.column_types import resolve_type
from app_framework.sql.migrations.history import Drop
from app_framework.sql.migrations.sql_text import DIALECTS, POSTGRESQL, SQLITE, escape_colons, quote
from app_framework.sql.plain_text import plain_text

PRINTED_FOR = "printed_for"
"""The attribute of Alembic's configuration with a connection to the database for which SQL is only printed."""


class DialectSql(sa.ColumnElement[Any]):
    """An expression that each database spells in its own way: `DialectSql(postgresql="now()", sqlite="date()")`."""

    inherit_cache = False

    def __init__(self, *, postgresql: str, sqlite: str) -> None:
        self.texts = {POSTGRESQL: postgresql, SQLITE: sqlite}


@compiles(DialectSql)
def _compile(element: DialectSql, compiler: SQLCompiler, **_: object) -> str:
    sql = element.texts.get(compiler.dialect.name, element.texts[POSTGRESQL]) or "NULL"
    return compiler.process(sa.literal_column(sql))


def refuse_rounding(
    table: str, column: str, old: sa.types.TypeEngine[Any], new: sa.types.TypeEngine[Any], *, schema: str | None = None
) -> None:
    """Fail if a new type would round a number of a column, or cut the time off a timestamp.

    Raises:
        MigrationError: when it would.
    """
    context = op.get_context()
    name = quote(column)
    if context.as_sql:
        return
    if context.dialect.name == SQLITE:
        resolved = resolve_type(new, SQLITE)
        source = quote(table)
        digits = 0 if isinstance(resolved, sa.Integer) else getattr(resolved, "scale", None)
        if isinstance(resolved, sa.Date):
            changes = f"julianday({name}) <> julianday(date({name}))"
        else:
            changes = "0" if digits is None else f"typeof({name}) = 'real' AND round({name}, {digits}) <> {name}"
    else:
        before, after = (type_.compile(DIALECTS[POSTGRESQL]) for type_ in (old, new))
        changes = f"{name}::{after}::{before} <> {name}"
        source = quote(schema, table)
    query = f"SELECT {name} FROM {source} WHERE {changes} LIMIT 1"  # noqa: S608 - the names are quoted
    if (value := op.get_bind().scalar(sa.text(escape_colons(query)))) is not None:
        raise MigrationError(
            f"the new type of {table}.{column} would change the value {value}; to allow that, remove `refuse_rounding`"
        )


def refuse_data_loss(table: str, column: str | None = None, *, schema: str | None = None) -> None:
    """Fail if a column has a value, or, without a column, if a table has a row.

    Raises:
        MigrationError: when it has.
    """
    drop = Drop(schema, table, column)
    rename = "op.rename_table" if column is None else "op.alter_column with new_column_name"
    refusal = (
        f"it would drop the {drop} with its values; if that was renamed, replace the steps that add and drop it with "
        f"{rename}; then, or to allow the loss, remove this line `refuse_data_loss`"
    )
    if op.get_context().dialect.name == POSTGRESQL:
        _refuse_in_postgresql(drop, refusal)
    elif _has_values(drop):
        raise MigrationError(refusal)


def _refuse_in_postgresql(drop: Drop, refusal: str) -> None:
    """Let the server check, so that the SQL of `af migrate sql` has the guard too.

    The lock is that of the drop, so no value arrives in between. A policy may hide rows, which then count as present.
    """
    table = quote(drop.schema, drop.table)
    condition = f" WHERE num_nonnulls({quote(drop.column)}) > 0" if drop.column else ""
    guard = f"""DO $guard$ BEGIN
    LOCK TABLE {table};
    IF row_security_active({literal(table)}) OR EXISTS (SELECT FROM {table}{condition}) THEN
        RAISE USING MESSAGE = {literal(refusal)};
    END IF;
END $guard$"""
    try:
        op.execute(plain_text(guard))
    except DBAPIError as error:
        if refusal not in str(error.orig):
            raise
        raise MigrationError(refusal) from None


def _has_values(drop: Drop) -> bool:
    config = op.get_context().config
    printed_for = config.attributes.get(PRINTED_FOR) if config is not None else None
    if printed_for is None and op.get_context().as_sql:
        raise MigrationError(f"the values of the {drop} cannot be checked without a connection; use `af migrate sql`")
    connection = printed_for or op.get_bind()
    inspector = sa.inspect(connection)
    schema = drop.schema
    if connection.dialect.name == SQLITE and schema not in inspector.get_schema_names():
        schema = None  # all tables are in its one file
    if printed_for is not None and not _exists(inspector, replace(drop, schema=schema)):
        return False  # an earlier migration creates it
    columns: list[sa.ColumnClause[Any]] = [sa.column(drop.column)] if drop.column else []
    rows = sa.table(drop.table, *columns, schema=schema)
    query = sa.select(1).select_from(rows).where(*(column.is_not(None) for column in rows.c)).limit(1)
    return connection.scalar(query) is not None


def _exists(inspector: sa.Inspector, drop: Drop) -> bool:
    if not inspector.has_table(drop.table, drop.schema):
        return False
    return drop.column in (None, *(column["name"] for column in inspector.get_columns(drop.table, drop.schema)))
