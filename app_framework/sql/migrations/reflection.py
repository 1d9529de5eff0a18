"""Reads the tables that a database has."""

from __future__ import annotations

import re
import warnings
from collections.abc import Iterable, Iterator
from typing import Any

import sqlalchemy as sa
from sqlalchemy.exc import SAWarning

from app_framework.sql.migrations.applied import APPLIED_TABLE, VERSION_TABLE
from app_framework.sql.migrations.column_types import ColumnType, RawType, generalize_type
from app_framework.sql.migrations.schema import (
    ColumnSchema,
    ConstraintSchema,
    TableStructure,
    describe_default,
    describe_element,
    read_options,
)
from app_framework.sql.migrations.sql_text import (
    POSTGRESQL,
    SQLITE,
    PortableSql,
    escape_colons,
    split_list,
    split_terms,
    strip_parentheses,
    unquote,
)
from app_framework.sql.migrations.sqlite_definition import Clause, TableDefinition

OUTBOX_TABLES = (
    "af_deliveries",
    "af_received",
    "af_outbox_versions",
    "af_subscriptions",
    "af_delayed",
    "af_processes",
    "af_schedules",
)
"""The tables of durable events. Migrations leave them alone, also those of an application that only shares them."""

_RELATIONS = """
SELECT relname, relkind IN ('r', 'p') AND NOT relispartition
    AND NOT EXISTS (SELECT FROM pg_depend WHERE objid = c.oid AND classid = 'pg_class'::regclass AND deptype = 'e'),
    EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid)
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE nspname = coalesce(:schema, current_schema()) AND relkind IN ('r', 'p', 'v', 'm', 'f')
"""
_CONSTRAINTS = """
SELECT relname, conname, contype::text, conparentid <> 0 OR NOT conislocal, condeferrable, condeferred,
    pg_get_constraintdef(k.oid)
FROM pg_constraint k JOIN pg_class c ON c.oid = conrelid JOIN pg_namespace n ON n.oid = relnamespace
WHERE nspname = coalesce(:schema, current_schema())
"""
_TYPES = """
SELECT relname, attname, format_type(atttypid, atttypmod),
    (SELECT collname FROM pg_collation WHERE oid = attcollation AND collname <> 'default')
FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
WHERE nspname = coalesce(:schema, current_schema()) AND attnum > 0 AND relkind IN ('r', 'p')
"""


def reflect_tables(
    connection: sa.Connection, schemas: Iterable[str | None], modelled: set[tuple[str | None, str]]
) -> tuple[list[TableStructure], set[tuple[str | None, str]]]:
    """Return the tables of some schemas, and the names that migrations leave alone.

    These are views, partitions, virtual tables, the tables of extensions, and inheriting tables without a model.
    """
    tables: list[TableStructure] = []
    others: set[tuple[str | None, str]] = {(None, name) for name in (VERSION_TABLE, APPLIED_TABLE, *OUTBOX_TABLES)}
    with warnings.catch_warnings(action="ignore", category=SAWarning):  # about types that SQLAlchemy does not know
        if connection.dialect.name == SQLITE:
            tables += _reflect_sqlite(connection, others)
        else:
            for schema in schemas:
                for name, is_table, inherits in connection.execute(sa.text(_RELATIONS), {"schema": schema}):
                    if not is_table or (inherits and (schema, name) not in modelled):
                        others.add((schema, name))
                    elif (schema, name) not in others:
                        tables.append(TableStructure(schema, name))
                _reflect_postgresql(
                    connection, schema, {table.name: table for table in tables if table.schema == schema}
                )
    return sorted(tables, key=str), others


def _reflect_postgresql(connection: sa.Connection, schema: str | None, tables: dict[str, TableStructure]) -> None:
    if not tables:
        return
    inspector = sa.inspect(connection)
    chosen = {"schema": schema}

    def read(method: Any) -> Iterator[tuple[TableStructure, Any]]:
        for (_, name), found in method(schema=schema, filter_names=list(tables)).items():
            listed = found if isinstance(found, list) else [found]
            yield from ((tables[name], item) for item in listed)

    types = {(table, column): rest for table, column, *rest in connection.execute(sa.text(_TYPES), chosen)}
    for table, found in read(inspector.get_multi_columns):
        type_sql, collation = types[table.name, found["name"]]
        if collation and isinstance(found["type"], sa.String):  # early versions of SQLAlchemy 2.0 leave it out
            found["type"].collation = collation
        is_known = not isinstance(found["type"], sa.types.NullType)
        kind = generalize_type(found["type"], POSTGRESQL) if is_known else RawType(type_sql)
        computed = found.get("computed", {}).get("sqltext")
        table.columns[found["name"]] = _make_column(found, kind, found["default"], computed)
    for table, found in read(inspector.get_multi_table_comment):
        table.comment = found["text"]
    for table, found in read(inspector.get_multi_pk_constraint):
        if found["constrained_columns"]:
            table.constraints.append(ConstraintSchema("primary", found["name"], tuple(found["constrained_columns"])))
    for table, found in read(inspector.get_multi_unique_constraints):
        options = read_options(found.get("dialect_options", {}))
        table.constraints.append(
            ConstraintSchema("unique", found["name"], tuple(found["column_names"]), options=options)
        )
    for table, found in read(inspector.get_multi_check_constraints):
        table.constraints.append(ConstraintSchema("check", found["name"], (), (PortableSql.of(found["sqltext"]),)))
    for table, found in read(inspector.get_multi_foreign_keys):
        key = ConstraintSchema("foreignkey", found["name"], tuple(found["constrained_columns"]))
        key.target = (found["referred_schema"], found["referred_table"])
        key.options = read_options(found["options"])
        key.target_columns = tuple(found["referred_columns"])
        table.constraints.append(key)
    for table, found in read(inspector.get_multi_indexes):
        if "duplicates_constraint" not in found:
            table.constraints.append(_make_index(found))
    for owner, name, kind, is_inherited, deferrable, deferred, sql in connection.execute(sa.text(_CONSTRAINTS), chosen):
        constraints = tables[owner].constraints if owner in tables else []
        if is_inherited:  # a foreign key to a partitioned table has a copy for each partition
            constraints[:] = [constraint for constraint in constraints if constraint.name != name]
        elif kind == "x":
            constraints.append(ConstraintSchema("exclude", name, (), (PortableSql(sql, ""),), dialect=POSTGRESQL))
        elif kind in "pu":
            for constraint in constraints:
                if constraint.name == name:
                    constraint.options |= read_options({"deferrable": deferrable, "initially": deferred and "DEFERRED"})


def _make_column(found: Any, kind: sa.types.TypeEngine[Any], default: str | None, computed: str | None) -> ColumnSchema:
    identity = [sa.Identity(always=found["identity"]["always"])] if found.get("identity") else []
    return ColumnSchema(
        found["name"],
        ColumnType.of(kind),
        found["nullable"],
        describe_default(sa.text(escape_colons(default)) if default else None, kind),
        PortableSql.of(computed) if computed else None,
        found.get("comment"),
        sa.Column(found["name"], sa.Integer, *identity),
        ("ALWAYS" if identity[0].always else "BY DEFAULT") if identity else None,
    )


def _make_index(found: Any) -> ConstraintSchema:
    elements = []
    for name, sql in zip(found["column_names"], found.get("expressions") or found["column_names"], strict=True):
        element = describe_element(name) if name else PortableSql.of(f"({strip_parentheses(sql)})")
        order = " ".join(found.get("column_sorting", {}).get(sql, ())).replace("_", " ").upper()
        elements.append(PortableSql.of(f"{element.postgresql} {order}") if order else element)
    options = read_options({"unique": found["unique"], **found.get("dialect_options", {})})
    return ConstraintSchema("index", found["name"], (), tuple(elements), options=options)


def _reflect_sqlite(connection: sa.Connection, others: set[tuple[str | None, str]]) -> Iterator[TableStructure]:
    catalog = connection.exec_driver_sql("SELECT type, name, tbl_name, sql FROM sqlite_master WHERE sql NOT NULL").all()
    virtual = [row.name for row in catalog if row.sql.startswith("CREATE VIRTUAL")]
    shadows = "data|idx|content|docsize|config|segments|segdir|stat|node|parent|rowid"
    internal = re.compile("|".join(["sqlite_.*", *(f"{re.escape(name)}(_({shadows}))?" for name in virtual)]))
    others.update((None, row.name) for row in catalog if row.type == "view" or internal.fullmatch(row.name))
    inspector = sa.inspect(connection)
    for entry in catalog:
        if entry.type != "table" or (None, entry.name) in others:
            continue
        table = TableStructure(None, entry.name)
        definition = TableDefinition.parse(entry.name, entry.sql)
        keys = [
            name
            for constraint in definition.list_constraints()
            if constraint.kind == "primary"
            for name in constraint.columns
        ]
        for found, column in zip(inspector.get_columns(entry.name), definition.columns, strict=True):
            computed = column.find("GENERATED", "AS")
            collation = column.find("COLLATE")
            exact = RawType(f"{column.type} {' '.join(collation.terms) if collation else ''}".strip())
            kind = generalize_type(found["type"], SQLITE)
            if ColumnType.of(kind).sqlite != ColumnType.of(exact).sqlite:
                kind = (sa.Text() if isinstance(kind, sa.types.NullType) else kind).with_variant(exact, SQLITE)
            found["nullable"] = found["nullable"] and column.name not in keys
            table.columns[column.name] = _make_column(
                found, kind, found["default"], strip_parentheses(computed.group) if computed else None
            )
        table.constraints = [_read_constraint(constraint, inspector) for constraint in definition.list_constraints()]
        table.constraints += [
            _read_index(row.name, row.sql) for row in catalog if row.type == "index" and row.tbl_name == entry.name
        ]
        yield table


def _read_constraint(clause: Clause, inspector: sa.Inspector) -> ConstraintSchema:
    constraint = ConstraintSchema(clause.kind or "", clause.name or "", clause.columns)
    if clause.kind == "check":
        constraint.expressions = (PortableSql.of(strip_parentheses(clause.group)),)
    elif clause.kind == "foreignkey":
        target, *rest = clause.terms[[term.upper() for term in clause.terms].index("REFERENCES") + 1 :]
        constraint.target = None, unquote(target)
        if rest and rest[0].startswith("("):
            constraint.target_columns = tuple(map(unquote, split_list(rest.pop(0))))
        elif inspector.has_table(unquote(target)):
            constraint.target_columns = tuple(inspector.get_pk_constraint(unquote(target))["constrained_columns"])
        words = " ".join(rest).upper()
        options = {f"on{event.lower()}": action for event, action in re.findall(r"ON (\w+) ((?:SET |NO )?\w+)", words)}
        options |= {key.lower(): value for key, value in re.findall(r"(INITIALLY|MATCH) (\w+)", words)}
        constraint.options = read_options(options | {"deferrable": bool(re.search(r"(?<!NOT )DEFERRABLE", words))})
    return constraint


def _read_index(name: str, sql: str) -> ConstraintSchema:
    terms = split_terms(sql)
    group = next(term for term in terms if term.startswith("("))
    condition = re.sub(r"^\s*WHERE", "", sql.partition(group)[2], flags=re.IGNORECASE).strip()
    elements = tuple(
        describe_element(unquote(element))
        if len(split_terms(element)) == 1 and element[0] != "("
        else PortableSql.of(element)
        for element in split_list(group)
    )
    options = read_options({"unique": terms[1].upper() == "UNIQUE", "sqlite_where": condition or None})
    return ConstraintSchema("index", name, (), elements, options=options)
