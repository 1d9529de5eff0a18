"""Tables in one form, whether they come from models, from a database or from earlier migrations."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects.postgresql import ExcludeConstraint

from app_framework._internal.tabular.quoting import literal
from app_framework.sql.migrations.column_types import ColumnType, resolve_type
from app_framework.sql.migrations.sql_text import (
    DIALECTS,
    POSTGRESQL,
    SQLITE,
    PortableSql,
    choose_name,
    find_columns,
    normalize_sql,
    quote,
    strip_parentheses,
)

NOW = PortableSql("now()", "CURRENT_TIMESTAMP", "sa.func.now()")
RANDOM_UUID = PortableSql("gen_random_uuid()", "lower(hex(randomblob(16)))")
_TRUE = PortableSql("true", "1", "sa.true()")
_FALSE = PortableSql("false", "0", "sa.false()")
_BOOLEANS = dict.fromkeys(("1", "true", "t", "yes", "on"), _TRUE) | dict.fromkeys(
    ("0", "false", "f", "no", "off"), _FALSE
)
_FUNCTIONS = {
    "now()": NOW,
    "current_timestamp": NOW,
    "datetime('now')": NOW,
    "gen_random_uuid()": RANDOM_UUID,
    RANDOM_UUID.sqlite: RANDOM_UUID,
}
_COMPILERS = {name: dialect.ddl_compiler(dialect, None) for name, dialect in DIALECTS.items()}  # type: ignore[arg-type]


@dataclass(slots=True)
class ColumnSchema:
    """A column."""

    name: str
    type: ColumnType
    nullable: bool
    default: PortableSql | None = None  # the default of the database
    computed: PortableSql | None = None  # the expression of a generated column
    comment: str | None = None
    source: sa.Column[Any] | None = None  # has what is not compared: sequences, and the default of the model
    identity: str | None = None  # ``ALWAYS`` or ``BY DEFAULT`` for an identity column of PostgreSQL


@dataclass(slots=True)
class ConstraintSchema:
    """A constraint or an index."""

    kind: str  # primary, unique, foreignkey, check, exclude or index
    name: str
    columns: tuple[str, ...] = ()
    expressions: tuple[PortableSql, ...] = ()  # the condition of a check, or the elements of an index
    target: tuple[str | None, str] | None = None  # the schema and the table that a foreign key refers to
    target_columns: tuple[str, ...] = ()
    options: dict[str, Any] = field(default_factory=dict)  # further arguments of its operation
    dialect: str | None = None  # the only database that has it
    is_named: bool = field(default=True, compare=False)  # False if any name will do


@dataclass(slots=True)
class TableStructure:
    """A table."""

    schema: str | None
    name: str
    columns: dict[str, ColumnSchema] = field(default_factory=dict)
    constraints: list[ConstraintSchema] = field(default_factory=list)
    comment: str | None = None
    options: dict[str, Any] = field(default_factory=dict)  # such as ``postgresql_partition_by``; not compared

    @property
    def key(self) -> tuple[str | None, str]:
        """The schema and the name."""
        return self.schema, self.name

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}" if self.schema else self.name


def describe_table(table: sa.Table) -> TableStructure:
    """Return the schema of a table of SQLAlchemy."""
    columns = {str(column.name): describe_column(column) for column in table.columns if not column.system}
    described = TableStructure(table.schema and str(table.schema), str(table.name), columns, comment=table.comment)
    described.options = read_options(table.dialect_kwargs)
    parts: list[Any] = [table_constraint for column in table.columns for table_constraint in column.constraints]
    parts += sorted(table.constraints, key=lambda table_constraint: table_constraint._creation_order)
    for part in (*dict.fromkeys(parts), *sorted(table.indexes, key=lambda index: str(index.name))):
        if (constraint := describe_constraint(part, columns)) is not None:
            described.constraints.append(constraint)
    for table_constraint in described.constraints:
        taken = (other.name for other in described.constraints)
        table_constraint.name = table_constraint.name or choose_name(
            described.name, table_constraint.kind, table_constraint.columns, taken
        )
    return described


def describe_column(column: sa.Column[Any]) -> ColumnSchema:
    """Return the schema of a column of SQLAlchemy."""
    return ColumnSchema(
        str(column.name),
        ColumnType.of(column.type),
        bool(column.nullable),
        describe_default(getattr(column.server_default, "arg", None), column.type),
        None if column.computed is None else PortableSql.of(column.computed.sqltext),
        column.comment or None,
        column,
        None if column.identity is None else "ALWAYS" if column.identity.always else "BY DEFAULT",
    )


def describe_default(
    default: sa.ClauseElement | str | None, column_type: sa.types.TypeEngine[Any]
) -> PortableSql | None:
    """Return a default of the database. The usual ones that only one database understands are translated."""
    if default is None:
        return None
    if isinstance(default, str):
        expression = PortableSql(literal(default), literal(default), repr(default))
    else:
        expression = PortableSql.of(default)
    text = "".join(normalize_sql(expression.sqlite or expression.postgresql))
    if isinstance(resolve_type(column_type, POSTGRESQL), sa.Boolean):
        expression = _BOOLEANS.get(text.strip("'").lower(), expression)
    if text.startswith("nextval("):
        return replace(expression, sqlite="")
    return None if text == "null" else _FUNCTIONS.get(text, expression)


def describe_constraint(part: sa.Constraint | sa.Index, names: Iterable[str]) -> ConstraintSchema | None:
    """Return the schema of a constraint or index, or None if neither database has it."""
    dialects = [name for name in DIALECTS if _exists_on(part, name)]
    columns = tuple(str(column.name) for column in getattr(part, "columns", ()))
    name = part.name is not None and DIALECTS[POSTGRESQL].identifier_preparer.format_constraint(part, False)
    options = {key: getattr(part, key, None) for key in ("ondelete", "onupdate", "deferrable", "initially", "match")}
    described = ConstraintSchema("", str(name or ""), columns, options=read_options({**options, **part.dialect_kwargs}))
    described.dialect = dialects[0] if len(dialects) == 1 else None
    described.is_named = bool(name) and not getattr(part, "_type_bound", False)
    if isinstance(part, sa.Index):
        described.kind = "index"
        described.columns = ()
        classes = described.options.get("postgresql_ops", {})
        described.expressions = tuple(describe_element(expression, classes) for expression in part.expressions)
        described.options |= {"unique": True} if part.unique else {}
    elif isinstance(part, sa.CheckConstraint):
        described.kind = "check"
        described.expressions = (PortableSql.of(part.sqltext),)
        described.columns = find_columns(described.expressions[0].sqlite, names)
    elif isinstance(part, sa.ForeignKeyConstraint):
        described.kind = "foreignkey"
        described.is_named = False
        target = part.referred_table
        described.target = target.schema and str(target.schema), str(target.name)
        described.columns = tuple(str(element.parent.name) for element in part.elements)
        described.target_columns = tuple(str(element.column.name) for element in part.elements)
    elif isinstance(part, ExcludeConstraint):
        sql = re.sub(r"^CONSTRAINT .*? (?=EXCLUDE )", "", _COMPILERS[POSTGRESQL].process(part))
        described.kind = "exclude"
        described.expressions = (PortableSql(sql, ""),)
        described.options = {}
    elif isinstance(part, sa.PrimaryKeyConstraint):
        described.kind = "primary"
        described.is_named = False
    else:
        described.kind = "unique"
    return described if dialects and (described.columns or described.expressions) else None


def describe_element(element: sa.ClauseElement | str, operator_classes: Mapping[str, str] | None = None) -> PortableSql:
    """Return an element of an index: a column, its name, or an expression."""
    if isinstance(element, str | sa.Column):
        name = str(element if isinstance(element, str) else element.name)
        return PortableSql(quote(name), quote(name), repr(name))
    expression = PortableSql.of(element if isinstance(element, sa.TextClause) else element.self_group())
    if operator_class := (operator_classes or {}).get(getattr(element, "key", "")):  # the text has no label
        return replace(expression, postgresql=f"{expression.postgresql} {operator_class}")
    return expression


def read_options(given: Any) -> dict[str, Any]:
    """Return the options that are set, in one spelling."""
    options: dict[str, Any] = {}
    for key, value in sorted(given.items()):
        if isinstance(value, sa.ClauseElement) or (key.endswith("_where") and value is not None):
            options[key] = strip_parentheses(
                PortableSql.of(value).text(SQLITE if key.startswith(SQLITE) else POSTGRESQL)
            )
        elif value and key.endswith("_include"):
            options[key] = [str(getattr(column, "name", column)) for column in value]
        elif value and key in ("ondelete", "onupdate", "initially", "match", "postgresql_using"):
            if value.upper() not in ("NO ACTION", "IMMEDIATE", "SIMPLE", "BTREE"):
                options[key] = value.lower() if key == "postgresql_using" else value.upper()
        elif value or (value is False and key == "sqlite_with_rowid"):
            options[key] = dict(value) if isinstance(value, dict) else value
    options.pop("postgresql_concurrently", None)  # it cannot run in a transaction
    return options | ({"deferrable": True} if "initially" in options else {})


def _exists_on(part: sa.Constraint | sa.Index, dialect: str) -> bool:
    """Evaluate `ddl_if`, and the rule by which `Enum` and `Boolean` have a check only where they are not native."""
    if isinstance(part, ExcludeConstraint):
        return dialect == POSTGRESQL
    wanted = getattr(part._ddl_if, "dialect", None) or dialect
    rule = getattr(part, "_create_rule", None)
    is_allowed = not getattr(part, "_type_bound", False) or rule is None or rule(_COMPILERS[dialect])
    return dialect in ([wanted] if isinstance(wanted, str) else wanted) and bool(is_allowed)
