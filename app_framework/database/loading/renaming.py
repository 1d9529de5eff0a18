"""The setting `renamed-from`: a stored table or column gets its new name, with the values of all versions and branches.

The setting does nothing once the new name is in use, so it can stay in the configuration.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import ModelProblem
from app_framework.database.loading.loaded_content import LoadedContents
from app_framework.database.loading.start_plan import StartPlan
from app_framework.database.loading.written_values import WrittenValues
from app_framework.database.model.schema import Table
from app_framework.database.versions.former_names import FormerNames, read_former_names, write_former_names
from app_framework.database.versions.history import has_hidden_columns, tables_of
from app_framework.database.versions.receipt import Receipts
from app_framework.database.versions.savepoint import Savepoint, has_values, list_row_tables, replace_view
from app_framework.files.renamed_columns import (
    list_renames,
)

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

SETTING = "renamed-from"


class Renaming:
    """Renames stored tables and columns, in the transaction of a start.

    Args:
        cursor: the cursor of the transaction.
        values: protects the values that a new name would displace.
        contents: the digests of the last loads.
        plan: receives the changes.

    Attributes:
        names: the old and new names of the tables that were changed.
        has_displaced: whether a name that was in use has other values now.
    """

    def __init__(self, cursor: Cursor, values: WrittenValues, contents: LoadedContents, plan: StartPlan) -> None:
        self.names: set[str] = set()
        self.has_displaced = False
        self._cursor = cursor
        self._values = values
        self._contents = contents
        self._plan = plan
        self._savepoint = Savepoint(cursor)

    def rename_table(self, table: Table, declared: Iterable[str], drop: Callable[[str], None]) -> None:
        """Rename a stored table. `drop` removes one that has got the new name in a start without the setting."""
        stored = tables_of(self._cursor)
        old = find_name(table.renamed_from, stored - {table.name})
        if old is None:
            return
        if (occupant := find_name(table.name, stored - {old})) is not None:
            if find_name(old, declared) or not self._displace_table(table, old, occupant):
                return
            displaced = f"(displaced) {occupant}"
            self._savepoint.rename_table(occupant, displaced)
            drop(displaced)
            self.has_displaced = True
        self._savepoint.rename_table(old, table.name)
        self._values.rename_table(old, table.name)
        self._contents.read_records()
        self.names |= {old, table.name}
        self._plan.add(table.name, "rename", f"from {old!r}")

    def rename_columns(self, table: Table) -> None:
        """Rename the columns of a stored table."""
        for new, former in list_renames(table.renamed_columns):
            stored = {column.name for column in self._cursor.columns_of(table.name)}
            old = find_name(former, stored - {new})
            if old is None:
                continue
            occupant = find_name(new, stored - {old})
            if occupant is not None and not self._displace_column(table, old, occupant):
                continue
            self.rename_column(table.name, old, new)

    def rename_column(self, table: str, old: str, new: str) -> None:
        """Give a stored column a name that is free, and remember the old one."""
        self._savepoint.save_records(table)
        self._savepoint.rename_column(table, old, new)
        self._contents.rename_column(table, old, new)
        Receipts(self._cursor).forget_followed_fields(table)
        former = read_former_names(self._cursor).get(table, FormerNames())
        write_former_names(self._cursor, table, former.add_column_name(new, old))
        self.names.add(table)
        self._plan.add(table, "rename", f"column {old!r} to {new!r}")

    def _displace_table(self, table: Table, old: str, occupant: str) -> bool:
        """Return whether an old table should take the place of another one, and report what that discards."""
        values = self._values
        if values.is_given_up(old) or not (values.describe_master(old) or values.describe_branches(old)):
            return False
        cause = f"table {old!r} cannot be renamed, because the database also holds a table {occupant!r}"
        values.discard(
            values.describe_master(occupant) | values.describe_branches(occupant),
            ModelProblem((*table.path, SETTING), "TABLE_DIFFERS", cause),
            f"To keep both tables, remove `{SETTING}`.",
        )
        return True

    def _displace_column(self, table: Table, old: str, occupant: str) -> bool:
        """Drop the column with the new name if it is empty, and return whether the old one can take its place."""
        cursor = self._cursor
        row_tables = list_row_tables(cursor, table.name)
        if find_name(old, table.columns) or (table.has_source and not self._is_unused(table, occupant, row_tables)):
            return False  # both columns are in use
        if has_values(cursor, row_tables, occupant):
            is_lost = partial(has_values, cursor, column=old)
            endangered = self._values.describe_column(table.name, old, is_lost, master=row_tables[:2])
            cause = f"column {old!r} of table {table.name!r} cannot be renamed, because {occupant!r} has values, too"
            self._values.discard(
                endangered,
                ModelProblem((*table.path, "columns", occupant), "TABLE_DIFFERS", cause),
                f"To keep both columns, remove `{SETTING}`.",
            )
            return False
        shown = [column.name for column in cursor.columns_of(table.name) if column.name != occupant]
        for rows in row_tables:
            cursor.execute(f"ALTER TABLE {rows} DROP COLUMN {quote(occupant)}")
        if has_hidden_columns(cursor, table.name):
            replace_view(cursor, table.name, shown)
        self.has_displaced = True
        return True

    def _is_unused(self, table: Table, column: str, row_tables: Sequence[str]) -> bool:
        """Return whether a start has added a column to a loaded table, and nothing has given it values since."""
        content = self._contents.find(table.name)
        if content is None or not content.digest or find_name(column, content.columns):
            return False
        return not has_values(self._cursor, row_tables, column)


def check_renames(tables: Sequence[Table]) -> Iterator[ModelProblem]:
    """Yield the errors in `renamed-from` that do not depend on stored data."""
    renamed = [table for table in tables if table.renamed_from]
    yield from _check_names([(table.name, table.renamed_from, (*table.path, SETTING)) for table in renamed])
    for table in tables:
        columns = [(new, old, (*table.path, "columns", new)) for new, old in list_renames(table.renamed_columns)]
        yield from _check_names(columns)
        for new in table.renamed_columns:
            path = (*table.path, "columns", new)
            if new not in table.columns and not table.has_source:
                yield ModelProblem(path, "UNKNOWN_COLUMN", f"column {new!r} of table {table.name!r} needs a type.")
        if table.is_logged and (table.renamed_from or columns):
            text = (
                f"table {table.name!r} has a replicated log (`copies: all`), whose entries have the old names, so it"
                f" cannot use `{SETTING}`. Keep the old names in `database.tables`, and use the new ones for cubes,"
                " levels and measures. Or declare both, and write the values again under the new name."
            )
            yield ModelProblem((*table.path, SETTING) if table.renamed_from else columns[0][2], "INVALID_NAME", text)


def _check_names(renames: Sequence[tuple[str, str, tuple[str | int, ...]]]) -> Iterator[ModelProblem]:
    """Yield a problem for each rename of which a later start could not tell whether it has been made."""
    for new, old, path in renames:
        others = [(other_new, other_old) for other_new, other_old, _ in renames if other_new != new]
        if old == new or not old:
            yield ModelProblem(path, "INVALID_NAME", f"`{SETTING}` of {new!r} must be its previous name.")
        elif find_name(old, [other_old for _, other_old in others]):
            yield ModelProblem(path, "INVALID_NAME", f"{old!r} can be renamed only once, but two `{SETTING}` name it.")
        elif find_name(old, [other_new for other_new, _ in others]):
            text = (
                f"{old!r} cannot be both an old and a new name. Rename one at each start, and remove its `{SETTING}`"
                " before the next."
            )
            yield ModelProblem(path, "INVALID_NAME", text)


def find_name(name: str, names: Iterable[str]) -> str | None:
    """Return the spelling of a name among others. Case does not count."""
    return next((other for other in names if other.casefold() == name.casefold()), None)
