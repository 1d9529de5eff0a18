"""Alembic's operations on SQLite, which changes most of a table only by rebuilding it."""

# ruff: noqa: S608 - all names in statements are quoted

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from alembic.ddl.sqlite import SQLiteImpl
from sqlalchemy import (
    Boolean,
    Column,
    Constraint,
    Date,
    DateTime,
    Float,
    Index,
    Integer,
    Numeric,
    Row,
    String,
    Table,
    TableClause,
    Uuid,
    literal_column,
    select,
    text,
)
from sqlalchemy.exc import DBAPIError
from sqlalchemy.types import TypeEngine, to_instance

from app_framework._internal.tabular.quoting import literal
from app_framework.sql.errors import MigrationError
from app_framework.sql.migrations.column_types import resolve_type
from app_framework.sql.migrations.sql_text import (
    DIALECTS,
    SQLITE,
    escape_colons,
    find_columns,
    quote,
    split_terms,
)
from app_framework.sql.migrations.sqlite_definition import ColumnDefinition, TableDefinition

_COPY = "_app_framework_copy"
_DDL = DIALECTS[SQLITE].ddl_compiler(DIALECTS[SQLITE], None)  # type: ignore[arg-type]


class SqliteOperations(SQLiteImpl):
    """Changes columns and constraints, and keeps the rows, indexes, triggers and views of the table.

    SQLite has no schemas, so the tables of all schemas are in the one file. Foreign keys must be switched off.
    """

    _replaced: tuple[str, list[Row[Any]]] | None = None  # a table that Alembic rebuilds, with its indexes and triggers

    def requires_recreate_in_batch(self, batch_op: Any) -> bool:
        """Leave a batch to Alembic only if it describes the table itself, or may use a column's earlier name."""
        options = (batch_op.table_args, batch_op.table_kwargs, batch_op.reflect_args, batch_op.naming_convention)
        renames = any(name == "alter_column" and given.get("name") for name, _, given in batch_op.batch[:-1])
        is_special = any(options) or renames or batch_op.partial_reordering or batch_op.copy_from is not None
        return bool(is_special) and super().requires_recreate_in_batch(batch_op)

    def prep_table_for_batch(self, batch_impl: Any, table: Table) -> None:
        """Remember the triggers and indexes that Alembic does not know, before it rebuilds a table."""
        known = {index.name for index in table.indexes}
        dependents = self._read_dependents(table.name, table.schema)
        self._replaced = (
            table.name,
            [dependent for dependent in dependents if dependent.type == "trigger" or dependent.name not in known],
        )

    def create_table(self, table: Table, **kw: Any) -> None:
        """Create a table."""
        super().create_table(self._place(table), **kw)

    def drop_table(self, table: Table, **kw: Any) -> None:
        """Drop a table."""
        super().drop_table(self._place(table), **kw)

    def create_index(self, index: Index, **kw: Any) -> None:
        """Create an index."""
        self._place(index.table)
        super().create_index(index, **kw)

    def drop_index(self, index: Index, **kw: Any) -> None:
        """Drop an index."""
        self._place(index.table)
        super().drop_index(index, **kw)

    def rename_table(self, old_table_name: str, new_table_name: str, schema: str | None = None) -> None:
        """Rename a table, or finish one that Alembic has rebuilt."""
        replaced, self._replaced = self._replaced, None
        if replaced is not None and replaced[0] == new_table_name:
            self._install_copy(old_table_name, new_table_name, self._find_file(schema), replaced[1])
        else:
            self._keep_implied_names(old_table_name, schema)
            super().rename_table(old_table_name, new_table_name, self._find_file(schema))

    def add_column(self, table_name: str, column: Column[Any], *, schema: str | None = None, **kw: Any) -> None:
        """Add a column. SQLite itself adds only those that are optional or have a constant default."""
        default = getattr(column.server_default, "arg", column.server_default)
        if isinstance(default, str) or (default is None and column.nullable):
            super().add_column(table_name, column, schema=self._find_file(schema), **kw)
            return
        with self._rebuild(table_name, schema) as (table, _):
            table.columns.append(ColumnDefinition.parse(_DDL.get_column_specification(column)))

    def drop_column(self, table_name: str, column: Column[Any], *, schema: str | None = None, **kw: Any) -> None:
        """Drop a column together with its constraints and indexes, as PostgreSQL does."""
        for dependent in self._read_dependents(table_name, schema):
            indexed = dependent.sql[dependent.sql.find("(") :]
            if dependent.type == "index" and find_columns(indexed, [column.name]):
                self._run(f"DROP INDEX {quote(self._find_file(schema), dependent.name)}")
        with self._rebuild(table_name, schema) as (table, values):
            dropped = _require_column(table, column.name)
            table.columns.remove(dropped)
            values.pop(dropped.name, None)
            for clause in table.list_constraints():
                if dropped.name in clause.columns:
                    table.remove_constraint(clause)

    def alter_column(self, table_name: str, column_name: str, **kw: Any) -> None:
        """Change the type, the default, the name or `NOT NULL` of a column."""
        schema = kw.get("schema")
        nullable = kw.get("nullable")
        default = kw.get("server_default", False)
        new_type = None if kw.get("type_") is None else to_instance(kw["type_"])
        if nullable is not None or default is not False or new_type is not None:
            with self._rebuild(table_name, schema) as (table, values):
                column = _require_column(table, column_name)
                if nullable is not None:
                    column.replace(("NOT", "NULL"), None if nullable else "NOT NULL")
                if default is not False:
                    written = _DDL.get_column_default_string(Column(column_name, server_default=default))
                    is_simple = written is None or len(split_terms(written)) == 1
                    column.replace(("DEFAULT",), written and f"DEFAULT {written if is_simple else f'({written})'}")
                if new_type is not None:
                    if column.name in values:
                        values[column.name] = self._convert(table_name, column, new_type, kw)
                    changed = ColumnDefinition.parse(f"changed {new_type.compile(DIALECTS[SQLITE])}")
                    column.type = changed.type
                    if changed.clauses or getattr(kw.get("existing_type"), "collation", None):
                        column.replace(("COLLATE",), " ".join(map(str, changed.clauses)))
        if kw.get("name") not in (None, column_name):
            self._keep_implied_names(table_name, schema)
            super().alter_column(table_name, column_name, name=kw["name"], schema=self._find_file(schema))

    def add_constraint(self, const: Constraint, **kw: Any) -> None:
        """Add a constraint."""
        owner = self._place(const.table)
        with self._rebuild(owner.name, owner.schema) as (table, _):
            table.add_constraint(_DDL.process(const))

    def drop_constraint(self, const: Constraint, **kw: Any) -> None:
        """Drop a constraint. One without a name is found by the name that it has on PostgreSQL."""
        owner = self._place(const.table)
        is_of_type = getattr(const, "_type_bound", False)
        for clause in self._read_table(owner.name, owner.schema).list_constraints():
            is_same = is_of_type and clause.kind == "check" and clause.is_name_implied
            if clause.name == const.name or (is_same and _DDL.process(const).endswith(clause.group)):
                with self._rebuild(owner.name, owner.schema) as (table, _):
                    table.remove_constraint(
                        next(constraint for constraint in table.list_constraints() if constraint.name == clause.name)
                    )
                return
        if not is_of_type and not kw.get("if_exists"):
            raise MigrationError(f"table {owner.name} has no constraint {const.name!r}")

    def execute(self, sql: Any, execution_options: dict[str, Any] | None = None) -> None:
        """Run a statement, also one that changes an `sa.table` in a schema."""
        if type(table := getattr(sql, "table", None)) is TableClause:
            table.schema = self._find_file(table.schema)
        super().execute(sql, execution_options)

    def create_table_comment(self, table: Table) -> None:
        """Do nothing, because SQLite has no comments."""

    def drop_table_comment(self, table: Table) -> None:
        """Do nothing, because SQLite has no comments."""

    @contextmanager
    def _rebuild(self, name: str, schema: str | None) -> Iterator[tuple[TableDefinition, dict[str, str]]]:
        """Replace a table by a copy. The caller changes its definition, and the SQL of the values of each column."""
        file = self._find_file(schema)
        table = self._read_table(name, schema)
        values = {column.name: quote(column.name) for column in table.columns if not column.find("GENERATED", "AS")}
        yield table, values
        dependents = self._read_dependents(name, schema)
        self._run(table.write_statement(quote(file, _COPY)))
        keys = self._query(f"SELECT upper(type) FROM pragma_table_info('{_COPY}') WHERE pk")
        if [row[0] for row in keys] != ["INTEGER"] and "ROWID" not in table.options.upper():
            values.setdefault("_rowid_", "_rowid_")  # full-text indexes refer to rows by it
        self._run(  # OR ABORT: a constraint with ON CONFLICT REPLACE would drop rows
            f"INSERT OR ABORT INTO {quote(file, _COPY)} ({', '.join(map(quote, values))}) "
            f"SELECT {', '.join(values.values())} FROM {quote(file, name)}",
            shown_as=name,
        )
        if re.search(r"\bAUTOINCREMENT\b", table.write_statement(""), re.IGNORECASE) and self._query(
            f"SELECT 1 FROM {quote(file, 'sqlite_master')} WHERE name = 'sqlite_sequence'"
        ):  # the numbers of deleted rows stay used
            counters = quote(file, "sqlite_sequence")
            self._run(f"DELETE FROM {counters} WHERE name = '{_COPY}'")
            self._run(f"UPDATE {counters} SET name = '{_COPY}' WHERE name = {literal(name)} COLLATE NOCASE")
        self._run(f"DROP TABLE {quote(file, name)}")
        self._install_copy(_COPY, name, file, dependents)

    def _install_copy(self, copy: str, name: str, file: str | None, dependents: list[Row[Any]]) -> None:
        self._run("PRAGMA legacy_alter_table = ON")  # otherwise SQLite refuses, because views miss their table
        self._run(f"ALTER TABLE {quote(file, copy)} RENAME TO {quote(name)}")
        self._run("PRAGMA legacy_alter_table = OFF")
        for dependent in dependents:
            place = f"{quote(file)}." if file else ""
            self._run(re.sub(r"^CREATE (UNIQUE )?(INDEX|TRIGGER) ", lambda found: found[0] + place, dependent.sql))  # noqa: B023

    def _keep_implied_names(self, name: str, schema: str | None) -> None:
        """Write the implied names of constraints down before a rename, because PostgreSQL keeps them, too."""
        sql = self._read_statement(name, schema)
        if sql.upper().startswith("CREATE TABLE") and "/* CONSTRAINT " not in sql:
            with self._rebuild(name, schema):
                pass

    def _convert(self, table: str, column: ColumnDefinition, new_type: TypeEngine[Any], given: dict[str, Any]) -> str:
        """Return the SQL of a column's values in a new type, and refuse values that the type cannot read.

        `CAST` would turn 'abc' into 0, and a date into its year.
        """
        assert self.connection is not None
        new = resolve_type(new_type, SQLITE)
        name = quote(column.name)
        old = given.get("existing_type") and resolve_type(to_instance(given["existing_type"]), SQLITE)
        value = _write_conversion(name, old, new)
        source = f"{quote(self._find_file(given.get('schema')), table)} WHERE {name} IS NOT NULL"
        refusal = f"{table}.{column.name} has a value that is not a valid {type(new).__name__}"
        if isinstance(new, Integer | Numeric | Float | Boolean):
            is_valid = f"{value} IS NOT NULL" if isinstance(new, Boolean) else f"CAST({name} AS NUMERIC) = {name}"
            if found := self._query(f"SELECT {name} FROM {source} AND NOT ({is_valid}) LIMIT 1"):
                raise MigrationError(f"{refusal}: {found[0][0]!r}")
        elif new.dialect_impl(self.dialect).result_processor(self.dialect, None) is not None:
            query = select(literal_column(value, new)).select_from(text(escape_colons(source)))
            try:
                with self.connection.execute(query) as rows:
                    for _ in rows:
                        pass
            except (ValueError, TypeError, LookupError) as error:
                raise MigrationError(f"{refusal}: {error}") from None
        return value

    def _read_table(self, name: str, schema: str | None) -> TableDefinition:
        sql = self._read_statement(name, schema)
        if not sql.upper().startswith("CREATE TABLE"):
            raise MigrationError(f"there is no ordinary table {name}")
        return TableDefinition.parse(name, sql)

    def _read_statement(self, name: str, schema: str | None) -> str:
        return next((row.sql for row in self._read_catalog(name, schema) if row.type == "table"), "")

    def _read_dependents(self, name: str, schema: str | None) -> list[Row[Any]]:
        return [row for row in self._read_catalog(name, schema) if row.type != "table"]

    def _read_catalog(self, name: str, schema: str | None) -> list[Row[Any]]:
        return self._query(
            f"SELECT type, name, sql FROM {quote(self._find_file(schema), 'sqlite_master')} "
            f"WHERE tbl_name = {literal(name)} COLLATE NOCASE AND sql IS NOT NULL ORDER BY rowid"
        )

    def _find_file(self, schema: str | None) -> str | None:
        """Return a schema if it is an attached file."""
        return schema if schema and schema in [row.name for row in self._query("PRAGMA database_list")] else None

    def _place(self, table: Any) -> Table:
        """Move the table of an operation, and the tables that it refers to, out of their schemas."""
        assert isinstance(table, Table)
        for related in table.metadata.tables.values():
            related.schema = self._find_file(related.schema)
        return table

    def _query(self, sql: str) -> list[Row[Any]]:
        assert self.connection is not None
        return list(self.connection.exec_driver_sql(sql))

    def _run(self, sql: str, shown_as: str = _COPY) -> None:
        assert self.connection is not None
        try:
            self.connection.exec_driver_sql(sql)
        except DBAPIError as error:
            if _COPY not in (reason := str(error.orig)):
                raise
            raise MigrationError(reason.replace(_COPY, shown_as)) from error


def _require_column(table: TableDefinition, name: str) -> ColumnDefinition:
    if (column := table.find_column(name)) is None:
        raise MigrationError(f"table {table.name} has no column {name!r}")
    return column


def _write_conversion(name: str, old: object, new: TypeEngine[Any]) -> str:
    """Return SQL for the form in which SQLAlchemy stores a type. The column's affinity does the rest."""
    if isinstance(new, Integer):
        return f"CASE WHEN CAST({name} AS INTEGER) = {name} THEN {name} ELSE round({name}) END"
    if isinstance(new, Boolean):
        return f"CASE WHEN lower({name}) IN ('true', '1') THEN 1 WHEN lower({name}) IN ('false', '0') THEN 0 END"
    if isinstance(new, Date):
        return f"coalesce(date({name}), {name})"
    if isinstance(new, DateTime):
        return f"CASE length({name}) WHEN 10 THEN {name} || ' 00:00:00.000000' ELSE {name} END"
    if isinstance(new, Uuid):
        return f"lower(replace({name}, '-', ''))"
    if isinstance(new, String) and isinstance(old, Uuid):
        parts = ((1, 8), (9, 4), (13, 4), (17, 4), (21, 12))
        return " || '-' || ".join(f"substr({name}, {begin}, {length})" for begin, length in parts)
    if isinstance(new, String) and isinstance(old, Boolean):
        return f"CASE {name} WHEN 1 THEN 'true' WHEN 0 THEN 'false' ELSE {name} END"
    return name
