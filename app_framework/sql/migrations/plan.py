"""The steps from one set of tables to another, in an order that both databases accept."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import sqlalchemy as sa
from sqlalchemy.schema import CreateSequence

from app_framework.sql.migrations import python_code as code
from app_framework.sql.migrations.column_types import find_enum, resolve_type
from app_framework.sql.migrations.history import Drop
from app_framework.sql.migrations.schema import ColumnSchema, ConstraintSchema, TableStructure
from app_framework.sql.migrations.sql_text import DIALECTS, POSTGRESQL, find_columns, quote

_KINDS = {"primary": "primary key", "foreignkey": "foreign key", "index": "index"}
_NUMBERS = (sa.Integer, sa.Numeric, sa.Float)


class MigrationPlan:
    """The changes from one set of tables to another. With the two swapped, it is the downgrade.

    Attributes:
        differences: the changes in words, such as `add column orders.discount`.
        warnings: the steps that need a decision before they run on a database with rows.
        derived: the dropped columns whose values were computed from others, so that nothing is lost.
    """

    def __init__(self, before: Sequence[TableStructure], after: Sequence[TableStructure]) -> None:
        self.differences: list[str] = []
        self.warnings: list[str] = []
        self.derived: set[Drop] = set()
        self._steps: list[str] = []
        self._before = {table.key: table for table in before}
        self._after = {table.key: table for table in after}
        self._common_tables = [(self._before[key], table) for key, table in self._after.items() if key in self._before]
        self._create_namespaces()
        self._drop_constraints()
        self._alter_columns()  # first, because new columns may use the new values of an enum
        later = self._create_tables()
        for old, new in self._common_tables:
            self._replace_columns(old, new)
        self._drop_tables()
        later += [
            (new, constraint)
            for old, new in self._common_tables
            for constraint in new.constraints
            if self._is_replaced(constraint, new, old)
        ]
        for table, constraint in sorted(later, key=lambda pair: pair[1].kind == "foreignkey"):
            is_new = table.key in self._before and constraint not in self._before[table.key].constraints
            self._add(code.write_addition(table, constraint), f"add {_describe(table, constraint)}" if is_new else None)
        for name in sorted(_list_enums(before) - _list_enums(after)):
            self._add(code.write_sql(_write_enum_removal(name)))

    def write_code(self) -> str:
        """Return the body of the function that makes the changes, without the indentation of its first line."""
        return code.indent("\n".join(self._steps) or "pass").lstrip()

    def _add(self, step: str, difference: str | None = None) -> None:
        self._steps.append(step)
        if difference:
            self.differences.append(difference)

    def _create_namespaces(self) -> None:
        """Create the schemas and sequences of new tables and columns."""
        known = set(_list_namespaces(list(self._before.values())))
        for statement in dict.fromkeys(_list_namespaces(list(self._after.values()))):
            if statement not in known:
                self._add(code.write_sql(statement))

    def _drop_constraints(self) -> None:
        dropped = [
            (old, constraint)
            for old, new in self._common_tables
            for constraint in old.constraints
            if self._is_replaced(constraint, old, new)
        ]
        for table, constraint in sorted(dropped, key=lambda pair: pair[1].kind != "foreignkey"):
            is_gone = constraint not in self._after[table.key].constraints
            self._add(
                code.write_removal(table, constraint), f"remove {_describe(table, constraint)}" if is_gone else None
            )

    def _is_replaced(self, constraint: ConstraintSchema, table: TableStructure, other: TableStructure) -> bool:
        """Return whether the other version of a table lacks a constraint, or a change needs it out of the way."""
        if constraint not in other.constraints:
            return True
        texts = [*(expression.sqlite for expression in constraint.expressions), *map(quote, constraint.columns)]
        used = find_columns(" , ".join([*texts, constraint.options.get("postgresql_where", "")]), table.columns)
        pairs = [(table.columns[name], other.columns[name]) for name in used if name in other.columns]
        if any(_is_regenerated(*pair) for pair in pairs):
            return True
        is_retyped = any(_spell(first) != _spell(second) for first, second in pairs)
        if constraint.target not in self._before or constraint.target not in self._after:
            return is_retyped and (constraint.kind == "check" or "postgresql_where" in constraint.options)
        old = self._before[constraint.target]
        new = self._after[constraint.target]
        keys = [
            [candidate for candidate in side.constraints if _is_key(candidate, constraint.target_columns)]
            for side in (old, new)
        ]
        return is_retyped or keys[0] != keys[1]

    def _create_tables(self) -> list[tuple[TableStructure, ConstraintSchema]]:
        """Create the new tables, and return the constraints that have to wait."""
        later = []
        created = set()
        for table in _sort([table for key, table in self._after.items() if key not in self._before]):
            created.add(table.key)
            parts = [code.write_column(column) for column in table.columns.values()]
            for constraint in table.constraints:
                if (
                    constraint.kind == "index"
                    or constraint.dialect
                    or not (constraint.target in (None, *created) or self._is_stable(constraint))
                ):
                    later.append((table, constraint))
                else:
                    parts.append(code.write_constraint(constraint))
            options = {key: repr(value) for key, value in table.options.items()}
            comment = code.write_optional(table.comment)
            self._add(
                code.write_operation("create_table", table, *parts, comment=comment, **options), f"add table {table}"
            )
        return later

    def _is_stable(self, key: ConstraintSchema) -> bool:
        """Return whether the target of a foreign key exists already, and stays as it is."""
        if key.target not in self._before or key.target not in self._after:
            return False
        old = self._before[key.target]
        new = self._after[key.target]
        has_key = any(
            _is_key(constraint, key.target_columns) and constraint in new.constraints for constraint in old.constraints
        )
        return has_key and all(old.columns[name].type == new.columns[name].type for name in key.target_columns)

    def _drop_tables(self) -> None:
        tables = _sort([table for key, table in self._before.items() if key not in self._after])
        steps = []
        for at, table in enumerate(tables):
            for constraint in table.constraints:
                target = self._after.get(constraint.target) if constraint.target else None
                is_cycle = constraint.target in [other.key for other in tables[at + 1 :]]
                if is_cycle or (target is not None and not self._is_stable(constraint)):
                    steps.append(code.write_removal(table, constraint))
        self._steps[:0] = steps
        for table in reversed(tables):
            self._add(code.write_operation("drop_table", table), f"remove table {table}")

    def _alter_columns(self) -> None:
        altered = []
        for old, new in self._common_tables:
            if old.comment != new.comment:
                arguments = ("create_table_comment", repr(new.comment)) if new.comment else ("drop_table_comment",)
                self._add(code.write_operation(arguments[0], new, *arguments[1:]), f"modify comment {new}")
            for name, column in old.columns.items():
                if name in new.columns and not _is_regenerated(column, new.columns[name]):
                    altered.append((new, column, new.columns[name]))
                elif column.computed is not None or name in new.columns:  # it goes before the columns that it reads
                    self._drop_column(old, column)
        for table, before, after in altered:
            if _loses_default(before, after):
                self._add(code.write_operation("alter_column", table, repr(after.name), server_default="None"))
        for change in altered:
            self._alter_column(*change)

    def _replace_columns(self, old: TableStructure, new: TableStructure) -> None:
        for name, column in sorted(new.columns.items(), key=lambda pair: pair[1].computed is not None):
            if name not in old.columns or _is_regenerated(old.columns[name], column):
                self._add_column(new, column)
        for name, column in old.columns.items():
            if name not in new.columns and column.computed is None:
                self._drop_column(old, column)
                if added := [column_name for column_name in new.columns if column_name not in old.columns]:
                    rename = code.write_operation("alter_column", new, repr(name), new_column_name=repr(added[0]))
                    self.warnings.append(f"If {old}.{name} was renamed, write this instead: {' '.join(rename.split())}")

    def _drop_column(self, table: TableStructure, column: ColumnSchema) -> None:
        self._add(code.write_operation("drop_column", table, repr(column.name)), f"remove column {table}.{column.name}")
        successor = self._after[table.key].columns.get(column.name)
        if column.computed is not None and (successor is None or successor.computed is not None):
            self.derived.add(Drop(table.schema, table.name, column.name))

    def _add_column(self, table: TableStructure, column: ColumnSchema) -> None:
        needs_values = not (column.nullable or column.default or column.computed or column.identity)
        added = code.write_column(column, nullable=column.nullable or needs_values)
        self._add(code.write_operation("add_column", table, added), f"add column {table}.{column.name}")
        if needs_values:
            self._fill(table, column)
            self._add(code.write_operation("alter_column", table, repr(column.name), nullable="False"))

    def _alter_column(self, table: TableStructure, old: ColumnSchema, new: ColumnSchema) -> None:
        def alter(what: str | None, **named: str | None) -> None:
            step = code.write_operation("alter_column", table, repr(new.name), **named)
            self._add(step, what and f"modify {what} {table}.{new.name}")

        if old.type != new.type:
            types = old.type.write_code(), new.type.write_code()
            if _may_round(old, new):
                schema = code.write_optional(table.schema)
                self._add(code.write_call("refuse_rounding", repr(table.name), repr(new.name), *types, schema=schema))
            alter("type", existing_type=types[0], type_=types[1])
        if old.default != new.default or _loses_default(old, new):
            alter(
                "default" if old.default != new.default else None,
                server_default=code.write_default(new.default) or "None",
            )
        if old.nullable != new.nullable:
            if not new.nullable:
                self._fill(table, new)
            alter("nullable", nullable=repr(new.nullable))
        if old.identity != new.identity:
            alter("identity", identity=repr(new.identity), existing_identity=repr(old.identity))
        if old.comment != new.comment:
            alter("comment", comment=repr(new.comment))

    def _fill(self, table: TableStructure, column: ColumnSchema) -> None:
        if (value := code.write_initial_value(column)) is not None:
            self._add(code.write_fill(table, column, value))
            if value.startswith("sa.func.") and getattr(getattr(column.source, "default", None), "is_callable", False):
                self.warnings.append(f"Existing rows get the time of the migration as {table}.{column.name}.")
            return
        example = code.write_fill(table, column, "...").replace("\n", "\n# ")
        self._add(f"# Rows without a value make the next step fail. Give them one:\n# {example}")
        self.warnings.append(
            f"{table}.{column.name} is NOT NULL and has no default for existing rows. The migration fails if a row has "
            "no value: set one in the migration."
        )


def _sort(tables: list[TableStructure]) -> list[TableStructure]:
    """Put each table after those that it refers to, except in cycles."""
    waiting = {table.key: table for table in tables}
    ordered = []

    def visit(table: TableStructure) -> None:
        del waiting[table.key]
        for constraint in table.constraints:
            if constraint.target in waiting:
                visit(waiting[constraint.target])
        ordered.append(table)

    while waiting:
        visit(next(iter(waiting.values())))
    return ordered


def _describe(table: TableStructure, constraint: ConstraintSchema) -> str:
    return f"{_KINDS.get(constraint.kind, f'{constraint.kind} constraint')} {constraint.name} of {table}"


def _is_key(constraint: ConstraintSchema, columns: Sequence[str]) -> bool:
    if constraint.kind == "index":
        elements = {expression.sqlite for expression in constraint.expressions}
        return "unique" in constraint.options and elements == set(map(quote, columns))
    return constraint.kind in ("primary", "unique") and set(constraint.columns) == set(columns)


def _is_regenerated(old: ColumnSchema, new: ColumnSchema) -> bool:
    return old.computed != new.computed


def _loses_default(old: ColumnSchema, new: ColumnSchema) -> bool:
    """Return whether a default is in the way of a new type, because PostgreSQL may be unable to convert it."""
    is_same = old.default == new.default and _spell(old) == _spell(new)
    return old.type != new.type and old.default is not None and not is_same


def _spell(column: ColumnSchema) -> str:
    """Return the name of a column's type on PostgreSQL, without the values of an enum."""
    return column.type.postgresql.partition(" [")[0]


def _may_round(old: ColumnSchema, new: ColumnSchema) -> bool:
    before, after = (resolve_type(column.type.type, POSTGRESQL) for column in (old, new))
    if isinstance(before, _NUMBERS) and isinstance(after, _NUMBERS):
        return not (isinstance(before, sa.Integer) and isinstance(after, sa.Integer))
    return isinstance(before, sa.DateTime) and isinstance(after, sa.Date)


def _list_enums(tables: Sequence[TableStructure]) -> set[str]:
    enums = (find_enum(column.type.type) for table in tables for column in table.columns.values())
    return {quote(enum.schema, enum.name) for enum in enums if enum is not None}


def _write_enum_removal(name: str) -> str:
    return f"DO $$ BEGIN DROP TYPE IF EXISTS {name}; EXCEPTION WHEN dependent_objects_still_exist THEN NULL; END $$"


def _list_namespaces(tables: Sequence[TableStructure]) -> Iterator[str]:
    """Return the statements that create the schemas and sequences of some tables."""
    columns = [column for table in tables for column in table.columns.values()]
    sequences = [
        sequence for sequence in map(code.find_sequence, columns) if sequence is not None and not sequence.optional
    ]
    enums = [enum for column in columns if (enum := find_enum(column.type.type)) is not None]
    for schema in (
        [table.schema for table in tables]
        + [sequence.schema for sequence in sequences]
        + [enum_type.schema for enum_type in enums]
    ):
        if schema not in (None, "public"):  # IF NOT EXISTS needs the right to create schemas even if it exists
            creation = f"CREATE SCHEMA {quote(schema)}"
            name = quote(schema).replace("'", "''")
            yield f"DO $$ BEGIN IF to_regnamespace('{name}') IS NULL THEN {creation}; END IF; END $$"
    for sequence in sequences:
        yield str(CreateSequence(sequence, if_not_exists=True).compile(dialect=DIALECTS[POSTGRESQL]))
