"""Migration of a stored table to its declared columns: new columns are added, and types are widened.

The rows of all versions and branches change together, in the transaction of the start. Unless values are given up, none
changes, so there is no new version, and a branch can still be fast-forwarded. A column may return to a former type
while all values fit it, so that a deployment can be rolled back.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelProblem
from app_framework.database.loading.widening import Widening, explain_new_meaning
from app_framework.database.loading.written_values import WrittenValues, write_option
from app_framework.database.model.datatype import VARCHAR, DataType
from app_framework.database.model.quoting import quote
from app_framework.database.model.schema import Table, TableSchema
from app_framework.database.versions.history import create_history, has_hidden_columns
from app_framework.database.versions.receipt import Receipt, Receipts
from app_framework.database.versions.savepoint import (
    Savepoint,
    converts_exactly,
    has_values,
    list_row_tables,
    replace_view,
)

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_logger = logging.getLogger("app_framework.database.table_loader")

_FORMER_TYPES = "#former types of {}"
_EXACT_BITS = {"FLOAT": 24, "DOUBLE": 53}
"""The number of bits up to which a floating-point type has every integer."""
_BY_PRECISION = ("DATE", "TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP", "TIMESTAMP_NS")


class ColumnMigration:
    """The differences between the stored and the declared columns of one table.

    Args:
        cursor: the cursor of the transaction that opens the database.
        table: the declared table.
        types: its declared types.
        values: protects the values that a change would lose.
        has_commits: whether commits have changed the table since its last load.

    Attributes:
        lossy: the columns that lose values, which `check` finds.
    """

    def __init__(
        self, cursor: Cursor, table: Table, types: Mapping[str, DataType], values: WrittenValues, *, has_commits: bool
    ) -> None:
        self.lossy: list[str] = []
        self._cursor = cursor
        self._table = table
        self._values = values
        self._has_commits = has_commits
        self._stored = TableSchema(table.name, {column.name: column for column in cursor.columns_of(table.name)})
        by_folded = {name.casefold(): column for name, column in self._stored.columns.items()}
        held = {name: by_folded[name.casefold()] for name in types if name.casefold() in by_folded}
        self._added = {name: kind for name, kind in types.items() if name not in held}
        self._retyped = {
            name: (column.type, types[name]) for name, column in held.items() if column.type != types[name]
        }
        self._declared = [held[name].name if name in held else name for name in types]
        declares_all = table.source is None and bool(types)
        self._undeclared = [name for name in self._stored.columns if declares_all and name not in self._declared]

    def check(self) -> list[ModelProblem]:
        """Report the values that the changes lose, and return the changes that cannot be made at all."""
        source = self._table.source
        reload = " Or replace all rows with those of the files: start once with `reload: on-start`." if source else ""
        for name, (old, new) in self._retyped.items():
            if not is_widening(old, new) and self._has_values(name) and not self._can_return(name, old, new):
                self._discard(
                    name,
                    self._refuse(
                        name, f"with {name!r} as {_spell(old)}, and {_spell(new)} could lose or change values"
                    ),
                    f"To keep the rows, declare it as {_spell(old)} again, or as a wider type. Then convert it where"
                    f" cubes read it, with `cast(… as {_spell(new)})`, or add a column with another name.{reload}",
                )
        self._check_undeclared()
        if source is None or (source.reload == "never" and self._has_commits):
            return []
        hint = f"To keep the rows and add an empty column, remove `source` and declare all columns.{reload}"
        return [self._refuse(name, f"without column {name!r}. {hint}") for name in self._added]

    def _check_undeclared(self) -> None:
        """Drop the columns that are given up. The others stay, unless a new one would take their place in cubes."""
        new = next(iter(self._added), "")
        for name in self._undeclared:
            is_given_up = self._values.is_given_up(f"{self._table.name}.{name}")
            if is_given_up or (new and self._describe_values(name)):
                self._discard(
                    name,
                    self._refuse(new or name, f"with {name!r} instead of {new!r}, and a column cannot be renamed"),
                    f"To keep them and add {new!r} as an empty column, also declare"
                    f" `{name}: {_spell(self._stored.columns[name].type)}`. Cubes can read both with `coalesce`.",
                )

    def _discard(self, column: str, cause: ModelProblem, hint: str) -> None:
        self.lossy.append(column)
        self._values.discard(self._describe_values(column), cause, hint)

    def _describe_values(self, column: str) -> dict[str, str]:
        table = self._table
        master: Sequence[str] = () if self._is_copied_again else self._list_row_tables()[:2]
        is_lost = partial(has_values, self._cursor, column=column)
        return self._values.describe_column(table.name, column, is_lost, master=master, is_key=column in table.key)

    @property
    def _is_copied_again(self) -> bool:
        """Whether a source gives master the values of all columns again."""
        return self._table.source is None and bool(self._table._mirrored)

    def list_widenings(self) -> Iterator[Widening]:
        """Yield the columns whose values will compare differently. Call this before `apply`."""
        spellings = {name.casefold(): name for name in self._stored.columns}
        for name, (old, new) in self._retyped.items():
            if name in self.lossy:
                continue
            if reason := explain_new_meaning(self._cursor, self._list_row_tables(), name, old, new):
                yield Widening(self._table, spellings[name.casefold()], old, reason)

    def apply(self) -> list[str]:
        """Change the table, and return a description of each change. Call this only if there are no problems."""
        table = self._table.name
        dropped = [name for name in self._undeclared if name in self.lossy]
        retained = [name for name in self._undeclared if name not in dropped]
        for name in retained:
            text = "table %s keeps column %r, although `columns` does not declare it. To drop it, start once with %s"
            _logger.warning(text, table, name, write_option([f"{table}.{name}"]))
        if not (self._added or self._retyped or dropped):
            return []
        if self.lossy or self._is_copied_again:  # converting the columns back would not undo that
            Savepoint(self._cursor).save_copy(self._stored)
        columns = {name: column for name, column in self._stored.columns.items() if name not in dropped}
        Savepoint(self._cursor).save_columns(TableSchema(table, columns))
        for name, (old, new) in self._retyped.items():
            if is_widening(old, new):
                Receipts(self._cursor).record(self._name_former_type(name, old), [table], 0)
        order = [*columns, *self._added]
        if self._added and self._table.source is None:
            order = [*self._declared, *retained]  # as on a new node. Only the view has this order.
            if not has_hidden_columns(self._cursor, table):
                create_history(self._cursor, self._stored)
        for rows in self._list_row_tables():
            for name, (old, new) in self._retyped.items():
                value = f"{'CAST' if is_widening(old, new) else 'TRY_CAST'}({quote(name)} AS {new.sql})"
                self._cursor.execute(f"ALTER TABLE {rows} ALTER COLUMN {quote(name)} TYPE {new.sql} USING {value}")
            for name, kind in self._added.items():
                self._cursor.execute(f"ALTER TABLE {rows} ADD COLUMN {quote(name)} {kind.sql}")
            for name in dropped:
                self._cursor.execute(f"ALTER TABLE {rows} DROP COLUMN {quote(name)}")
        if has_hidden_columns(self._cursor, table):
            replace_view(self._cursor, table, order)
        return [
            *(f"added column {name!r} as {_spell(kind)}" for name, kind in self._added.items()),
            *(f"changed {name!r} from {_spell(old)} to {_spell(new)}" for name, (old, new) in self._retyped.items()),
            *(f"dropped column {name!r}" for name in dropped),
        ]

    def _list_row_tables(self) -> list[str]:
        return list_row_tables(self._cursor, self._table.name)

    def _can_return(self, column: str, held: DataType, former: DataType) -> bool:
        """Return whether a column was widened from a type that still fits all its values."""
        if Receipts(self._cursor).version(self._name_former_type(column, former)) is None:
            return False
        return converts_exactly(self._cursor, self._list_row_tables(), column, held.sql, former.sql)

    def _name_former_type(self, column: str, kind: DataType) -> Receipt:
        return Receipt(_FORMER_TYPES.format(self._table.name), column.casefold(), kind.sql)

    def _has_values(self, column: str) -> bool:
        """Return whether any row has a value. Until then, a mistake in the name or type of a column can be undone."""
        return has_values(self._cursor, self._list_row_tables(), column)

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
    """Return a type as `columns` accepts it. Its name in results is ambiguous."""
    return kind.sql if kind.members else kind.sql.lower()
