"""Alembic's operations on PostgreSQL, completed by enum types and conversions between types.

No operation reads from the database, so `af migrate sql` prints exactly what would run.
"""

from __future__ import annotations

from typing import Any

from alembic.ddl.postgresql import PostgresqlImpl
from sqlalchemy import ARRAY, BigInteger, Column, Enum, String, Table, text
from sqlalchemy.dialects.postgresql import CreateEnumType
from sqlalchemy.engine.mock import MockConnection
from sqlalchemy.types import TypeEngine, to_instance

from app_framework._internal.tabular.quoting import literal
from app_framework.sql.migrations.column_types import find_enum, resolve_type
from app_framework.sql.migrations.sql_text import DIALECTS, POSTGRESQL, escape_colons, quote

# PostgreSQL cannot remove a value, so the type is replaced in all columns. Defaults, checks and partial indexes refer
# to the old type and are created again.
_REPLACE_ENUM = """DO $replace$
DECLARE
    old oid := {type}::regtype;
    name text := old::regtype;
    removals text[]; changes text[]; restorations text[]; statement text;
BEGIN
    IF ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid = old ORDER BY enumsortorder) = {values} THEN
        RETURN;
    END IF;
    WITH used AS (
        SELECT attrelid, attnum, attname, CASE atttypid WHEN old THEN '' ELSE '[]' END AS brackets, attinhcount
        FROM pg_attribute JOIN pg_class ON pg_class.oid = attrelid
        WHERE atttypid IN (old, (SELECT typarray FROM pg_type WHERE oid = old)) AND relkind IN ('r', 'p')
    ), dependents (removal, restoration) AS (
        SELECT format('ALTER TABLE ONLY %s ALTER %I DROP DEFAULT', adrelid::regclass, attname),
            format('ALTER TABLE ONLY %s ALTER %I SET DEFAULT %s', adrelid::regclass, attname,
                pg_get_expr(adbin, adrelid))
        FROM used JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
        UNION SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname),
            format('ALTER TABLE %s ADD CONSTRAINT %I %s', conrelid::regclass, conname, pg_get_constraintdef(oid))
        FROM used JOIN pg_constraint ON conrelid = attrelid AND attnum = ANY (conkey)
        WHERE contype IN ('c', 'f') AND coninhcount = 0
        UNION SELECT format('DROP INDEX %s', oid::regclass), replace(pg_get_indexdef(oid), ' ON ONLY ', ' ON ')
        FROM pg_depend JOIN pg_class ON oid = objid
        WHERE refobjid = old AND relkind IN ('i', 'I') AND NOT relispartition
    )
    SELECT ARRAY(SELECT removal FROM dependents), ARRAY(SELECT restoration FROM dependents), ARRAY(
        SELECT format('ALTER TABLE %s ALTER %2$I TYPE %3$s%4$s USING %2$I::text%4$s::%3$s%4$s',
            attrelid::regclass, attname, name, brackets)
        FROM used WHERE attinhcount = 0
    ) INTO removals, restorations, changes;
    FOREACH statement IN ARRAY removals || ARRAY[
        format('ALTER TYPE %s RENAME TO %I', name, 'replaced_' || old), {creation}
    ] || changes || restorations LOOP
        EXECUTE statement;
    END LOOP;
    EXECUTE format('DROP TYPE %s', old::regtype);
END $replace$"""

_MAKE_SERIAL = """DO $serial$
DECLARE name text := {sequence};
BEGIN
    EXECUTE {alter} || ' DROP IDENTITY';
    EXECUTE 'CREATE SEQUENCE ' || name || ' OWNED BY ' || {owner};
    EXECUTE {alter} || format(' SET DEFAULT nextval(%L)', name);
END $serial$"""


class PostgresqlOperations(PostgresqlImpl):
    """Creates and changes the enum types of columns, and converts values when the type of a column changes."""

    replaces_enums = False  # whether new values are used before the commit, which `ADD VALUE` forbids

    def create_table(self, table: Table, **kw: Any) -> None:
        """Create a table, and those of its enum types that no other table has created."""
        if not any(find_enum(column.type) for column in table.columns):
            super().create_table(table, **kw)
            return
        for column in table.columns:
            self._create_enum(column.type)
        # The event would create the enum types again. It still creates other types, such as domains.
        others = MockConnection(self.dialect, lambda ddl, *_: isinstance(ddl, CreateEnumType) or self._exec(ddl))
        table.dispatch.before_create(table, others, checkfirst=False, _ddl_runner=self)
        table.dispatch.before_create.clear()
        super().create_table(table, **kw)

    def add_column(self, table_name: str, column: Column[Any], **kw: Any) -> None:
        """Add a column, and its enum type if that is new."""
        self._create_enum(column.type)
        super().add_column(table_name, column, **kw)

    def alter_column(self, table_name: str, column_name: str, **kw: Any) -> None:
        """Change a column. A new type converts the values, unless `postgresql_using` says how."""
        if kw.get("type_") is not None:
            self._create_enum(new := to_instance(kw["type_"]))
            if kw.get("postgresql_using") is None and kw.get("existing_type") is not None:
                old = to_instance(kw["existing_type"])
                before = find_enum(old)
                after = find_enum(new)
                if before and after and (before.schema, before.name) == (after.schema, after.name):
                    self._change_enum(before, after)
                if after and old.compile(self.dialect) == new.compile(self.dialect):
                    kw["type_"] = None  # a view of the column would forbid the statement
                else:
                    kw["postgresql_using"] = _write_conversion(column_name, old, new)
        super().alter_column(table_name, column_name, **kw)
        table = quote(kw.get("schema"), table_name)
        column = kw.get("name") or column_name
        sequence = f"pg_get_serial_sequence({literal(table)}, {literal(column)})"
        if kw.get("type_") is not None and isinstance(resolve_type(to_instance(kw["type_"]), POSTGRESQL), BigInteger):
            self._run(f"DO $$ BEGIN EXECUTE coalesce('ALTER SEQUENCE ' || {sequence} || ' AS bigint', ''); END $$")
        if "identity" in kw:
            self._change_identity(table, quote(column), sequence, kw.get("existing_identity"), kw["identity"])

    def _change_identity(self, table: str, column: str, sequence: str, old: str | None, new: str | None) -> None:
        """Turn a serial column into an identity column or back. Its numbers continue after the highest one."""
        alter = f"ALTER TABLE {table} ALTER {column}"
        if old and new:
            self._run(f"{alter} SET GENERATED {new}")
            return
        if new:
            self._run(f"{alter} DROP DEFAULT")
            self._run(f"DO $$ BEGIN EXECUTE coalesce('DROP SEQUENCE ' || {sequence}, ''); END $$")
            self._run(f"{alter} ADD GENERATED {new} AS IDENTITY")
        else:
            self._run(_MAKE_SERIAL.format(sequence=sequence, alter=literal(alter), owner=literal(f"{table}.{column}")))
        self._run(f"SELECT setval({sequence}, max({column})) FROM {table} HAVING max({column}) > 0")  # noqa: S608

    def _create_enum(self, column_type: TypeEngine[Any]) -> None:
        enum = find_enum(column_type)
        if enum is not None and getattr(enum, "create_type", True):
            creation = _write_creation(enum)
            self._run(f"DO $create$ BEGIN {creation}; EXCEPTION WHEN duplicate_object THEN NULL; END $create$")

    def _change_enum(self, before: Enum, after: Enum) -> None:
        name = quote(after.schema, after.name)
        if self.replaces_enums or [label for label in after.enums if label in before.enums] != list(before.enums):
            values = f"ARRAY[{', '.join(map(literal, after.enums))}]::text[]"
            creation = literal(_write_creation(after))
            self._run(_REPLACE_ENUM.format(type=literal(name), values=values, creation=creation))
            return
        for at, value in enumerate(after.enums):
            if value not in before.enums:
                following = next((label for label in after.enums[at:] if label in before.enums), None)
                place = "" if following is None else f" BEFORE {literal(following)}"
                self._run(f"ALTER TYPE {name} ADD VALUE IF NOT EXISTS {literal(value)}{place}")

    def _run(self, sql: str) -> None:
        self._exec(text(escape_colons(sql)))


def _write_creation(enum: Enum) -> str:
    return f"CREATE TYPE {quote(enum.schema, enum.name)} AS ENUM ({', '.join(map(literal, enum.enums))})"


def _write_conversion(column: str, old: TypeEngine[Any], new: TypeEngine[Any]) -> str | None:
    """Return the expression after `USING`. Texts get none, because a cast would cut those that are too long."""
    resolved = resolve_type(new, POSTGRESQL)
    item = resolve_type(resolved.item_type, POSTGRESQL) if isinstance(resolved, ARRAY) else resolved
    if isinstance(item, String) and not find_enum(new):
        return None
    by_text = f"::text{'[]' if isinstance(resolved, ARRAY) else ''}" if find_enum(old) or find_enum(new) else ""
    return f"{quote(column)}{by_text}::{new.compile(DIALECTS[POSTGRESQL])}"
