"""Column types as each database stores them, and as a migration writes them.

A migration names only SQLAlchemy's own types. It therefore still runs when the application's classes are gone.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.types import TypeDecorator, TypeEngine, UserDefinedType

from app_framework.sql.migrations.sql_text import DIALECTS, POSTGRESQL, SQLITE

_MODULES = {"sa": sa, POSTGRESQL: postgresql, SQLITE: sqlite}
_SYNONYMS = (
    (r"^INT\b", "INTEGER"),
    (r"^BOOL\b", "BOOLEAN"),
    (r"^DECIMAL\b", "NUMERIC"),
    (r"^NUMERIC\((\d+)\)", r"NUMERIC(\1,0)"),
    (r"^FLOAT\((\d|1\d|2[0-4])\)", "REAL"),
    (r"^(FLOAT(\(\d+\))?|DOUBLE( PRECISION)?)", "DOUBLE PRECISION"),
    (r"^N?CHAR(?![\w(])", "CHAR(1)"),
    (r"^NCHAR\b", "CHAR"),
    (r"(\[\d*\])+", "[]"),
    (r"COLLATE BINARY$", ""),
)


class RawType(UserDefinedType[Any]):
    """A column type that SQLAlchemy does not have, by its SQL: `RawType("VECTOR(3)")`."""

    cache_ok = True

    def __init__(self, sql: str) -> None:
        self.sql = sql

    def get_col_spec(self, **_: object) -> str:
        """Return the SQL of the type."""
        return self.sql


@dataclass(frozen=True, slots=True)
class ColumnType:
    """The type of a column on both databases. Two are equal if both databases store the same."""

    postgresql: str  # its SQL in one spelling, with the values of an enum type; empty if the database lacks the type
    sqlite: str
    type: TypeEngine[Any] = field(compare=False)

    @classmethod
    def of(cls, given: TypeEngine[Any]) -> ColumnType:
        """Return the column type for a type of SQLAlchemy."""
        enum = find_enum(given)
        values = f" {list(enum.enums)}" if enum else ""
        return cls(_spell(_compile(given, POSTGRESQL)) + values, _spell(_compile(given, SQLITE)), given)

    def text(self, dialect: str) -> str:
        """Return the type on one database."""
        return self.postgresql if dialect == POSTGRESQL else self.sqlite

    def write_code(self) -> str:
        """Return the Python expression for the type."""
        return _write_type(self.type)


def resolve_type(given: TypeEngine[Any], dialect: str) -> TypeEngine[Any]:
    """Return the type behind variants and type decorators on one database."""
    while True:
        if dialect in given._variant_mapping:
            given = given._variant_mapping[dialect]
        elif isinstance(given, TypeDecorator) and not isinstance(given, sa.Interval):
            given = given.load_dialect_impl(DIALECTS[dialect])
        else:
            return given


def find_enum(given: TypeEngine[Any]) -> sa.Enum | None:
    """Return the enum type that PostgreSQL needs for a column, which may be an array."""
    resolved = resolve_type(given, POSTGRESQL)
    if isinstance(resolved, sa.ARRAY):
        return find_enum(resolved.item_type)
    return resolved if isinstance(resolved, sa.Enum) and resolved.native_enum and resolved.name else None


def generalize_type(reflected: TypeEngine[Any], dialect: str) -> TypeEngine[Any]:
    """Return a type that is the reflected one on its database, and that the other database has, too."""
    try:
        generic = reflected.as_generic()
    except NotImplementedError:
        return reflected
    if isinstance(reflected, sa.Enum | sa.ARRAY):
        return reflected
    is_same = _spell(_compile(generic, dialect)) == _spell(_compile(reflected, dialect))
    return generic if is_same else generic.with_variant(reflected, dialect)


def _compile(given: TypeEngine[Any], dialect: str) -> str:
    try:
        return given.compile(DIALECTS[dialect])
    except SQLAlchemyError, NotImplementedError, AttributeError:
        return ""


def _spell(sql: str) -> str:
    sql = re.sub(r"\s*([(,])\s*", r"\1", sql.upper().replace('"', "")).removeprefix("PUBLIC.")
    for pattern, spelling in _SYNONYMS:
        sql = re.sub(pattern, spelling, sql)
    return sql.strip()


def _write_type(given: TypeEngine[Any]) -> str:
    on_postgresql, on_sqlite = (_write_resolved(given, dialect) for dialect in DIALECTS)
    sqlite_type = resolve_type(given, SQLITE)
    if not _compile(given, SQLITE) or on_postgresql == on_sqlite:
        return on_postgresql
    if not _compile(given, POSTGRESQL):
        return on_sqlite
    is_enough = (
        not sqlite_type._variant_mapping
        and ColumnType.of(sqlite_type) == ColumnType.of(given)
        and on_sqlite[:3] == "sa."
    )
    return on_sqlite if is_enough else f'{on_sqlite}.with_variant({on_postgresql}, "postgresql")'


def _write_resolved(given: TypeEngine[Any], dialect: str) -> str:
    resolved = resolve_type(given, dialect)
    if isinstance(resolved, sa.Enum):
        is_long = resolved.length != max(map(len, resolved.enums), default=0)
        options = {"name": resolved.name, "schema": resolved.schema, "length": resolved.length if is_long else None}
        arguments = [*map(repr, resolved.enums), *(f"{key}={value!r}" for key, value in options.items() if value)]
        return f"sa.Enum({', '.join(arguments)}{'' if resolved.native_enum else ', native_enum=False'})"
    if isinstance(resolved, sa.ARRAY):
        dimensions = f", dimensions={resolved.dimensions}" if resolved.dimensions else ""
        return f"sa.ARRAY({_write_resolved(resolved.item_type, dialect)}{dimensions})"
    sql = _compile(given, dialect)
    for base in type(resolved).__mro__:
        module = next(
            (name for name, namespace in _MODULES.items() if vars(namespace).get(base.__name__) is base), None
        )
        if module is None or base is TypeDecorator or not issubclass(base, TypeEngine):
            continue
        public = base() if issubclass(base, sa.JSON | sa.Boolean) else resolved.adapt(base)
        if _compile(public, dialect) == sql:
            code = re.sub(r"\b(astext|text)_type=Text\(\)", "", repr(public))
            if isinstance(public, postgresql.DOMAIN):
                code = code.replace(repr(public.data_type), _write_resolved(public.data_type, dialect), 1)
            return f"{module}.{code}"
    return f"RawType({sql!r})"
