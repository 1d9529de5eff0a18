"""Functions that generated migrations call."""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa
from alembic import op
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.compiler import SQLCompiler

from app_framework.sql.errors import MigrationError
from app_framework.sql.migrations.column_types import resolve_type
from app_framework.sql.migrations.sql_text import DIALECTS, POSTGRESQL, SQLITE, escape_colons, quote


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
