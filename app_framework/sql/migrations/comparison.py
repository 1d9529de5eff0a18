"""Decides which parts of a database agree with the models, although the database spells them differently."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import replace

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError, NoReferenceError

from app_framework.sql.errors import MigrationError, UnreachableDatabaseError
from app_framework.sql.migrations.column_types import ColumnType, find_enum, resolve_type
from app_framework.sql.migrations.reflection import reflect_tables
from app_framework.sql.migrations.schema import ColumnSchema, ConstraintSchema, TableStructure, describe_table
from app_framework.sql.migrations.sql_text import (
    DIALECTS,
    NAME_MAX,
    POSTGRESQL,
    SQLITE,
    PortableSql,
    escape_colons,
    normalize_sql,
    quote,
)

_Key = tuple[str | None, str]
_ORDER = re.compile(r"(.*?)(?:\s+\w+_ops)?(?:\s+(ASC|DESC))?(?:\s+NULLS\s+(FIRST|LAST))?", re.IGNORECASE | re.DOTALL)
_COMPARED = {
    SQLITE: ("unique",),
    POSTGRESQL: (
        *("unique", "deferrable", "initially"),
        *("postgresql_using", "postgresql_include", "postgresql_nulls_not_distinct"),
    ),
}
_COMPARED_OF_KEYS = ("ondelete", "onupdate", "deferrable", "initially", "match")


def describe_models(models: Sequence[sa.MetaData]) -> list[TableStructure]:
    """Return the tables of the models.

    Raises:
        MigrationError: when a foreign key refers to a table that has no model.
    """
    tables = (table for metadata in dict.fromkeys(models) for table in metadata.tables.values())
    try:
        return [describe_table(table) for table in tables if not getattr(table, "is_view", False)]
    except NoReferenceError as error:
        raise MigrationError(f"{error}. Import the module with the model of that table") from error


class Comparison:
    """The tables of a database and those of its models, with equal descriptions wherever they agree.

    Args:
        connection: the database.
        models: the models.
        declared: the tables as the migrations declare them.
        on_both: whether a part also differs if it does so only on the other database.

    Attributes:
        existing: the tables of the database.
        wanted: the tables of the models.
    """

    def __init__(
        self, connection: sa.Connection, models: Sequence[sa.MetaData], declared: list[TableStructure], *, on_both: bool
    ) -> None:
        self._connection = connection
        self._dialect = connection.dialect.name
        self._on_both = on_both
        wanted: dict[_Key, TableStructure] = {}
        for table in describe_models(models):
            if (other := wanted.setdefault(self._locate(table.key), table)) is not table:
                reason = ", because SQLite has no schemas" if other.key != table.key and self._dialect == SQLITE else ""
                raise MigrationError(f"the models {other} and {table} are the same table{reason}. Rename one of them")
        known = {self._locate(table.key): table for table in declared}
        schemas = {None, *(schema for schema, _ in wanted)}
        tables, others = reflect_tables(connection, schemas | {schema for schema, _ in known}, set(wanted))
        self._names = {key: table.key for key, table in (known | wanted).items()}
        self.existing = [table for table in tables if table.schema in schemas or table.key in known]
        left_alone = {self._locate(other_key) for other_key in others}
        self.wanted = [table for key, table in wanted.items() if key not in left_alone]
        for table in self.existing:
            key = self._locate(table.key)
            self._reconcile(table, known.get(key) or TableStructure(*key), wanted.get(key))

    def _locate(self, key: _Key) -> _Key:
        if self._dialect == SQLITE:
            return None, key[1].lower()
        return None if key[0] == self._connection.dialect.default_schema_name else key[0], key[1]

    def _reconcile(self, table: TableStructure, declared: TableStructure, model: TableStructure | None) -> None:
        """Describe each part of a table as its model does if the two agree, or else as its migration does."""
        table.schema, table.name = self._names.get(self._locate(table.key), table.key)
        table.options = declared.options
        if self._dialect == SQLITE:
            table.comment = declared.comment if model is None or (self._on_both and declared.columns) else model.comment
        for name, column in table.columns.items():
            self._reconcile_column(
                table, column, declared.columns.get(name), model.columns.get(name) if model else None
            )
        unmatched = list(model.constraints) if model else []
        for at, found in enumerate(table.constraints):
            if found.target is not None:
                found.target = self._names.get(self._locate(found.target), found.target)
            earlier = next(
                (constraint for constraint in declared.constraints if self._agree(table, found, constraint)), None
            )
            wanted = next((candidate for candidate in unmatched if self._agree(table, found, candidate)), None)
            if wanted is not None and not (self._on_both and earlier and earlier.options != wanted.options):
                unmatched.remove(wanted)
                wanted.name = found.name
                table.constraints[at] = wanted
            elif earlier is not None:
                table.constraints[at] = replace(earlier, name=found.name, target=found.target)
        for wanted in unmatched:
            if wanted.dialect not in (
                None,
                self._dialect,
            ):  # only the migrations know whether the other database has it
                earlier = next(
                    (constraint for constraint in declared.constraints if constraint.name == wanted.name), None
                )
                is_same = earlier and (earlier.expressions, earlier.options) == (wanted.expressions, wanted.options)
                if is_same or not self._on_both:
                    table.constraints.append(wanted)
                elif earlier:
                    table.constraints.append(earlier)

    def _reconcile_column(
        self, table: TableStructure, column: ColumnSchema, declared: ColumnSchema | None, model: ColumnSchema | None
    ) -> None:
        is_declared = declared is not None and self._have_same_type(column.type, declared.type)
        if declared is not None:
            column.source = declared.source
            column.type = declared.type if is_declared else column.type
        if model is not None and self._have_same_type(column.type, model.type) and not (self._on_both and is_declared):
            column.type = model.type
        for other in filter(None, (declared, model)):
            if self._have_same_default(table, column, other):
                column.default = other.default
            if self._are_same(table, column.computed, other.computed):
                column.computed = other.computed
        if self._dialect == SQLITE:
            known = declared if self._on_both and declared else model or declared or column
            column.comment = known.comment
            column.identity = known.identity

    def _have_same_type(self, found: ColumnType, other: ColumnType) -> bool:
        if found.text(self._dialect) == other.text(self._dialect):
            return True
        is_raw = isinstance(resolve_type(other.type, self._dialect), sa.types.UserDefinedType)
        if self._dialect == POSTGRESQL and is_raw:  # the server knows the other spellings of a type
            first, second = (side.type.compile(DIALECTS[POSTGRESQL]) for side in (found, other))
            return self._have_same_plan(None, f"NULL::{first}", f"NULL::{second}")
        enum = find_enum(found.type)
        wanted = find_enum(other.type)
        if self._dialect == POSTGRESQL and enum and wanted and enum.schema != wanted.schema:
            unqualified = other.postgresql.removeprefix(f"{wanted.schema}.".upper())
            return enum.schema is None and found.postgresql == unqualified  # its schema is in the search path
        return False

    def _have_same_default(self, table: TableStructure, found: ColumnSchema, other: ColumnSchema) -> bool:
        source = other.source
        if other.default is None and source is not None:
            is_serial = found.default is not None and found.default.postgresql.startswith("nextval(")
            is_up_to_database = type(source.server_default) is sa.FetchedValue
            if is_up_to_database or (is_serial and (source.primary_key or other.identity)):
                return True
        cast = found.type.type.compile(DIALECTS[POSTGRESQL]) if self._dialect == POSTGRESQL else ""
        return self._are_same(table, found.default, other.default, f"CAST(({{}}) AS {cast})")

    def _agree(self, table: TableStructure, found: ConstraintSchema, other: ConstraintSchema) -> bool:
        if found.kind != other.kind or other.dialect not in (None, self._dialect):
            return False
        is_shortened = len(found.name) > NAME_MAX and found.name.startswith(other.name[:-5])
        if other.is_named and found.name != other.name and not is_shortened:
            return False
        if found.kind == "exclude":
            return True
        compared = _COMPARED_OF_KEYS if found.kind == "foreignkey" else _COMPARED[self._dialect]
        if any(found.options.get(option) != other.options.get(option) for option in compared):
            return False
        if not found.expressions:
            targets = {side.target and self._locate(side.target) for side in (found, other)}
            return len(targets) == 1 and (found.columns, found.target_columns) == (other.columns, other.target_columns)
        conditions = (side.options.get(f"{self._dialect}_where") for side in (found, other))
        first, second = (PortableSql(condition, condition) if condition else None for condition in conditions)
        return (
            len(found.expressions) == len(other.expressions)
            and self._are_same(table, first, second)
            and all(self._sort_alike(table, *pair) for pair in zip(found.expressions, other.expressions, strict=True))
        )

    def _sort_alike(self, table: TableStructure, *elements: PortableSql) -> bool:
        expressions = []
        orders = set()
        for element in elements:
            parts = _ORDER.fullmatch(element.text(self._dialect))
            assert parts is not None
            is_descending = (parts[2] or "").upper() == "DESC"
            orders.add((is_descending, parts[3].upper() == "FIRST" if parts[3] else is_descending))
            expressions.append(PortableSql(parts[1], parts[1]))
        return len(orders) == 1 and self._are_same(table, expressions[0], expressions[1])

    def _are_same(
        self, table: TableStructure, found: PortableSql | None, other: PortableSql | None, frame: str = "({})"
    ) -> bool:
        first, second = (side.text(self._dialect) if side else "" for side in (found, other))
        if normalize_sql(first) == normalize_sql(second):
            return True
        if not first or not second:
            return False
        if self._dialect == SQLITE:  # the affinity of a column makes 0 and '0' the same default
            return (
                frame != "({})"
                and bool(re.fullmatch(r"-?[\d.]+", a := first.strip("()'")))
                and a == second.strip("()'")
            )
        return self._have_same_plan(table, *(frame.replace("{}", sql, 1) for sql in (first, second)))

    def _have_same_plan(self, table: TableStructure | None, *expressions: str) -> bool:
        """Let PostgreSQL print expressions in its own spelling. It runs neither of them."""
        source = f" FROM ONLY {quote(table.schema, table.name)}" if table else ""
        query = f"EXPLAIN (VERBOSE, FORMAT JSON) SELECT {', '.join(expressions)}{source}"
        try:
            with self._connection.begin_nested():
                plan = self._connection.scalar(sa.text(escape_colons(query)))
        except UnreachableDatabaseError:
            raise
        except DBAPIError:  # an expression of the model needs a column or a value that the database lacks
            return False
        return len(set((json.loads(plan) if isinstance(plan, str) else plan)[0]["Plan"]["Output"])) == 1
