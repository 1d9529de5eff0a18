"""Migration of a stored table to its declared columns: new columns are added, and types are widened.

The rows of all versions and branches change together, in the transaction of the start. No value changes, so there is no
new version, and a branch can still be fast-forwarded.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem
from app_framework.database.model.datatype import VARCHAR, DataType
from app_framework.database.model.quoting import names, quote
from app_framework.database.model.schema import Table, TableSchema
from app_framework.database.versions.branches import list_branch_rows
from app_framework.database.versions.history import create_history, has_hidden_columns, present_rows, removed_rows

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_logger = logging.getLogger("app_framework.database.table_loader")

_EXACT_BITS = {"FLOAT": 24, "DOUBLE": 53}
"""The number of bits up to which a floating-point type has every integer."""
_BY_PRECISION = ("DATE", "TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP", "TIMESTAMP_NS")


class ColumnMigration:
    """The differences between the stored and the declared columns of one table.

    Args:
        cursor: the cursor of the transaction that opens the database.
        table: the declared table.
        types: its declared types.
        has_history: whether commits have changed the table.
    """

    def __init__(self, cursor: Cursor, table: Table, types: Mapping[str, DataType], *, has_history: bool) -> None:
        self._cursor = cursor
        self._table = table
        self._has_history = has_history
        self._stored = TableSchema(table.name, {column.name: column for column in cursor.columns_of(table.name)})
        by_folded = {name.casefold(): column for name, column in self._stored.columns.items()}
        held = {name: by_folded[name.casefold()] for name in types if name.casefold() in by_folded}
        self._added = {name: kind for name, kind in types.items() if name not in held}
        self._retyped = {name: (each.type, types[name]) for name, each in held.items() if each.type != types[name]}
        self._declared = [held[name].name if name in held else name for name in types]
        declares_all = table.source is None and bool(types)
        self._undeclared = [name for name in self._stored.columns if declares_all and name not in self._declared]

    def find_problems(self) -> Iterator[ModelProblem]:
        """Yield the changes that could lose values, each with steps that keep them."""
        source = self._table.source
        reload = " Or replace all rows with those of the files: start once with `reload: on-start`." if source else ""
        for name, (old, new) in self._retyped.items():
            if not is_widening(old, new) and self._has_values(name):
                yield self._refuse(
                    name,
                    f"with {name!r} as {_spell(old)}, and {_spell(new)} could lose or change its values. To keep the"
                    f" rows, declare it as {_spell(old)} again, or as a wider type. Then convert it where cubes read"
                    f" it, with `cast(… as {_spell(new)})`, or add a column with another name for new values.{reload}",
                )
        for name in self._added:
            if source is not None and (source.reload != "never" or not self._has_history):
                yield self._refuse(
                    name,
                    f"without column {name!r}. To keep the rows and add an empty column, remove `source` and declare"
                    f" all columns.{reload}",
                )
            elif left := [each for each in self._undeclared if self._has_values(each)]:
                lines = ", ".join(f"`{each}: {_spell(self._stored.columns[each].type)}`" for each in left)
                yield self._refuse(
                    name,
                    f"without column {name!r}, and with values in {left[0]!r}, which is no longer declared. A column"
                    f" cannot be renamed. To keep the rows and add {name!r} as an empty column, also declare {lines}."
                    " Cubes can read both with `coalesce`.",
                )

    def apply(self) -> list[str]:
        """Change the table, and return a description of each change. Call this only if there are no problems."""
        table = self._table.name
        for name in self._undeclared:
            _logger.warning("table %s keeps column %r, although `columns` does not declare it", table, name)
        if not self._added and not self._retyped:
            return []
        order = [*self._stored.columns, *self._added]
        if self._added and self._table.source is None:
            order = [*self._declared, *self._undeclared]  # as on a new node. Only the view has this order.
            if not self._has_history:
                create_history(self._cursor, self._stored)
                self._has_history = True
        for rows in self._list_row_tables():
            for name, (old, new) in self._retyped.items():
                value = f"CAST({quote(name) if is_widening(old, new) else 'NULL'} AS {new.sql})"
                self._cursor.execute(f"ALTER TABLE {rows} ALTER COLUMN {quote(name)} TYPE {new.sql} USING {value}")
            for name, kind in self._added.items():
                self._cursor.execute(f"ALTER TABLE {rows} ADD COLUMN {quote(name)} {kind.sql}")
        if has_hidden_columns(self._cursor, table):
            select = f"SELECT {names(order)} FROM {present_rows(self._stored)}"
            self._cursor.execute(f"CREATE OR REPLACE VIEW {quote(table)} AS {select}")
        return [
            *(f"added column {name!r} as {_spell(kind)}" for name, kind in self._added.items()),
            *(f"changed {name!r} from {_spell(old)} to {_spell(new)}" for name, (old, new) in self._retyped.items()),
        ]

    def _list_row_tables(self) -> list[str]:
        """Return the tables with the rows of all versions and branches, as SQL."""
        if not self._has_history:
            is_view = has_hidden_columns(self._cursor, self._table.name)
            return [present_rows(self._stored) if is_view else quote(self._table.name)]
        return [present_rows(self._stored), removed_rows(self._stored), *list_branch_rows(self._cursor, self._stored)]

    def _has_values(self, column: str) -> bool:
        """Return whether any row has a value. Until then, a mistake in the name or type of a column can be undone."""
        return any(
            self._cursor.rows(f"SELECT 1 FROM {rows} WHERE {quote(column)} IS NOT NULL LIMIT 1")
            for rows in self._list_row_tables()
        )

    def _refuse(self, column: str, difference: str) -> ModelProblem:
        text = f"the database holds table {self._table.name!r} {difference}"
        return ModelProblem((*self._table.path, "columns", column), "TABLE_DIFFERS", text)


def is_widening(old: DataType, new: DataType) -> bool:
    """Return whether values keep their meaning and all their digits in another type.

    >>> [is_widening(DataType.parse(old), DataType.parse("double")) for old in ("int", "bigint")]
    [True, False]
    """
    if old.family == new.family == "array":
        return is_widening(old.element, new.element)
    if old.family == "integer" and new.family in ("decimal", "float"):
        limit = 10 ** (new.width - new.scale) if new.family == "decimal" else 2 ** _EXACT_BITS[new.sql]
        return bool(max(map(abs, old.integer_range)) < limit)
    if old.sql in _BY_PRECISION and new.sql in _BY_PRECISION:  # the engine refuses years that a type does not reach
        return _BY_PRECISION.index(old.sql) <= _BY_PRECISION.index(new.sql)
    if old.family in ("text", "uuid"):
        return new == VARCHAR or (bool(old.members) and old.members <= new.members)
    return old.together(new) == new


def _spell(kind: DataType) -> str:
    """Return a type as `columns` accepts it. Its name in answers is ambiguous."""
    return kind.sql if kind.members else kind.sql.lower()
