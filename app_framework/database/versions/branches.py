"""Branches: separate states of the data, each based on a version of master."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.rows import Row
from app_framework._internal.tabular.values import Bound
from app_framework._internal.tabular.version_columns import FROM, ID, TO
from app_framework.database.model.changes import Condition
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.branch_view import BranchView, OwnRows, match_rows
from app_framework.database.versions.hidden_keys import IDS_MAX, HiddenKeys
from app_framework.database.versions.history import (
    DataView,
    Effect,
    create_history,
    list_meta_tables,
    number_rows,
    present_rows,
    remove_rows,
    removed_rows,
    rows_at,
    select_histories,
)
from app_framework.database.versions.version import META, Branch

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

MASTER = "master"
"""The branch that is read and written by default."""


NO_ROW = 0
"""The id of a row that a following branch has hidden, and that stands for no row of master.

Smaller ids are the markers of `Settlement`, which hide nothing.
"""

_ADDED = "+"
_LEFT_OUT = "~"
_FOLLOWS = ">"
"""Precedes the name of a following branch in the names of its tables, which have other columns."""


@dataclass(frozen=True, slots=True)
class StoredRows:
    """The rows of one table that only a branch has, as SQL."""

    shown: Sequence[str]  # its own rows and, unless it follows master, those of its base version
    hidden: Sequence[str] = ()  # the rows of master that a following branch leaves out
    hidden_ids: Sequence[str] = ()  # a frozen branch has only their ids


class Overlay:
    """The rows of one branch: those of its base version, without the removed ones, and the added ones.

    Tables to which the branch never wrote have no tables of the branch. A branch that follows master hides rows by
    their key, which outlasts their replacement in master. It stores them whole, because a restart may change the key.

    Args:
        cursor: the cursor of a transaction.
        branch: the branch.
        tables: all tables of the model.
        tables_with_history: the names of the tables with a history. Writers know them; for readers they are looked up.
    """

    def __init__(
        self,
        cursor: Cursor,
        branch: Branch,
        tables: Mapping[str, TableSchema],
        tables_with_history: set[str] | None = None,
    ) -> None:
        self.branch = branch
        self._label = _FOLLOWS + branch.name if branch.follows else branch.name
        self._cursor = cursor
        self._tables = tables
        stored = list_meta_tables(cursor)
        prefix = f"{_ADDED}{self._label}{_ADDED}"
        self._written = {name.removeprefix(prefix) for name in stored if name.startswith(prefix)}
        self._with_history = set(select_histories(stored)) if tables_with_history is None else tables_with_history

    @property
    def written_tables(self) -> Set[str]:
        """The names of the tables to which the branch has written."""
        return self._written

    def has_history(self, table: TableSchema) -> bool:
        """Return whether any commit has changed a table, in master or in a branch."""
        return table.name in self._with_history

    def view(self, newest: int, find_change: Callable[[str], int], keys: HiddenKeys | None) -> DataView:
        """Return the tables as seen by a reader of the branch.

        Args:
            newest: the newest version of master in the reader's transaction.
            find_change: returns a version from which on a table of master is unchanged.
            keys: the earlier findings for this branch.
        """
        with_history = self._with_history & self._tables.keys()
        base = self.branch.base
        changed = {name: min(find_change(name), newest) for name in with_history}
        sources = {}
        own = {}
        for name, version in changed.items():
            table = self._tables[name]
            if name in self._written:
                own[name] = self._find_own_rows(table, version, keys)
                rows = present_rows(table) if version <= base else rows_at(table, base, ID)
                sources[name] = self._add_own_rows(table, own[name].subtract(rows))
            else:
                sources[name] = quote(name) if version <= base else rows_at(table, base)
        return DataView(self.branch.version, sources, BranchView(self.branch, newest, changed, own))

    def source(self, table: TableSchema) -> str:
        """Return the rows of a table with a history, as SQL."""
        if table.name not in self._written:
            return rows_at(table, self.branch.base)
        return self._add_own_rows(table, self._select_remaining_rows(table))

    def has_own_rows(self, table: TableSchema) -> bool:
        """Return whether the branch has added rows to a table."""
        return table.name in self._written and bool(self._cursor.rows(f"SELECT 1 FROM {self.added(table)} LIMIT 1"))

    def select_own_rows(self, table: TableSchema) -> str:
        """Return the rows that the branch has added to a table to which it has written, as SQL."""
        return self.added(table)

    def has_changes(self, table: str) -> bool:
        """Return whether the branch adds or hides rows in a table to which it has written. It need not be declared."""
        stored = TableSchema(table, {})
        sides = self.added(stored), self.left_out(stored)
        return any(self._cursor.rows(f"SELECT 1 FROM {rows} LIMIT 1") for rows in sides)

    def select_hidden(self, table: TableSchema) -> str:
        """Return the rows that the branch has hidden in a table to which it has written, as SQL."""
        return f"(FROM {self.left_out(table)} WHERE {quote(ID)} IS NULL OR {quote(ID)} >= {NO_ROW})"

    def list_stored_rows(self, table: TableSchema) -> StoredRows:
        """Return the rows of a table that the branch keeps, whatever a source gives to master."""
        left_out = [self.left_out(table)] if table.name in self._written else []
        if self.branch.follows:
            return StoredRows([self.added(table)] if left_out else [], hidden=left_out)
        rows = self.source(table) if table.name in self._with_history else quote(table.name)
        return StoredRows([rows], hidden_ids=left_out)

    def prepare(self, table: TableSchema) -> int:
        """Create the history of a table and the branch's own tables for it, unless they exist. See `create_history`."""
        widened = 0 if table.name in self._with_history else create_history(self._cursor, table)
        self._with_history.add(table.name)
        if table.name not in self._written:
            columns = names(table.columns)
            self._cursor.execute(
                f"CREATE TABLE {self.added(table)} AS SELECT {columns} FROM {present_rows(table)} LIMIT 0"
            )
            hidden = f"SELECT {self.list_left_out_columns(table)} FROM {present_rows(table)} LIMIT 0"
            self._cursor.execute(f"CREATE TABLE {self.left_out(table)} AS {hidden}")
            self._written.add(table.name)
        return widened

    def delete_rows(self, table: TableSchema, condition: Condition, rowids: Sequence[int] | None = None) -> int:
        """Remove rows from the branch and return their number.

        `rowids` are those of master's present rows that satisfy the condition, if an index has found them.
        """
        base = self.branch.base
        sought = condition if rowids is None else _match_rowids(rowids)
        number_rows(self._cursor, table, present_rows(table), sought)
        lost = Condition(f"{quote(TO)} > {base} AND ({condition.sql})", condition.parameters)
        number_rows(self._cursor, table, removed_rows(table), lost)
        remaining = self._select_remaining_rows(table, select_present(table, rowids))
        bound = tuple(condition.parameters)
        where = f"AS {quote(table.name)} WHERE {condition.sql}"
        hide = f"INSERT INTO {self.left_out(table)} BY NAME"
        columns = self.list_left_out_columns(table)
        left_out = self._cursor.count(f"{hide} SELECT {columns} FROM {remaining} {where}", bound)
        if self.branch.follows and table.key:  # master may have these keys by now, or get them later
            own = match_rows(self.added(table), "ANTI", self.select_hidden(table), table.key)
            self._cursor.execute(f"{hide} SELECT *, {NO_ROW} AS {quote(ID)} FROM {own} {where}", bound)
        return left_out + self._cursor.count(f"DELETE FROM {self.added(table)} {where}", bound)

    def insert_rows(self, table: TableSchema, batch: str) -> int:
        """Add the rows of a batch in their order, and return their number."""
        columns = names(table.columns)
        rows = _select_stored(table, batch)
        return self._cursor.count(f"INSERT INTO {self.added(table)} ({columns}) SELECT {columns} FROM {rows}")

    def append(self, table: TableSchema, rows: Sequence[tuple[Bound, ...]]) -> None:
        """Add rows, in their order."""
        self._cursor.append(self.added(table), [*table.columns], rows)

    def apply(self, version: int, remove_hidden: Callable[[TableSchema], int]) -> dict[str, Effect]:
        """Apply the changes of the branch to master, as part of its new version. The branch is empty afterwards.

        The caller has checked that it `has_changes` only in declared tables.

        Args:
            version: the new version.
            remove_hidden: removes the rows of a table that master gives up, and returns their number.

        Returns:
            the changes of each table.
        """
        effects = {}
        for name in sorted(self._written & self._tables.keys()):
            table = self._tables[name]
            columns = names(table.columns)
            removed = remove_hidden(table)
            # Rows keep their order without ORDER BY rowid, which would sort by a column with this name.
            added = self._cursor.count(
                f"INSERT INTO {present_rows(table)} ({columns}, {quote(FROM)})"
                f" SELECT {columns}, {version} FROM {self.added(table)}"
            )
            effects[name] = Effect(added, removed)
        self.remove()
        return effects

    def remove(self, tables: Iterable[str] | None = None) -> None:
        """Remove the branch's own tables: those for some tables to which it has written, or all."""
        for name in [*(self._written if tables is None else tables)]:
            for sign in (_ADDED, _LEFT_OUT):
                self._cursor.execute(f"DROP TABLE {META}.{quote(f'{sign}{self._label}{sign}{name}')}")
            self._written.remove(name)

    def _select_remaining_rows(self, table: TableSchema, present: str = "") -> str:
        """Return the rows of the base version that the branch has not removed, with their ids, as SQL."""
        return self.describe_own_rows(table).subtract(rows_at(table, self.branch.base, ID, present=present))

    def _add_own_rows(self, table: TableSchema, remaining: str) -> str:
        columns = names(table.columns)
        return f"(SELECT {columns} FROM {remaining} AS kept UNION ALL SELECT {columns} FROM {self.added(table)})"

    def describe_own_rows(self, table: TableSchema) -> OwnRows:
        """Return the changes to a table to which the branch has written."""
        added = self.added(table)
        left_out = self.left_out(table)
        key = names(table.key)
        if not (self.branch.follows and table.key):
            return OwnRows(added, left_out, [ID])
        return OwnRows(added, f"(SELECT {key} FROM {left_out} UNION ALL SELECT {key} FROM {added})", table.key)

    def _find_own_rows(self, table: TableSchema, changed: int, keys: HiddenKeys | None) -> OwnRows:
        """Return the changes to a table in the form that is fastest to read, which hides rows by their ids."""
        own = self.describe_own_rows(table)
        hidden = self.left_out(table)
        if keys is None:
            return own
        numbered = f"SELECT {quote(ID)} FROM {hidden} WHERE {quote(ID)} > {NO_ROW} LIMIT {IDS_MAX + 1}"
        stored = keys.find_stored_ids(self.branch, table.name, partial(self._cursor.rows, numbered))
        if ID in own.columns:
            return replace(own, ids=stored)

        def read(since: int | None) -> list[Row]:
            rows = present_rows(table) if changed <= self.branch.base else rows_at(table, self.branch.base, ID, FROM)
            rows = rows if since is None else f"(FROM {rows} WHERE {quote(FROM)} > {since})"
            rows = own.intersect(rows)
            rows = match_rows(rows, "ANTI", self.left_out(table), [ID]) if stored is None else rows
            found = self._cursor.rows(f"SELECT {quote(ID)} FROM {rows} LIMIT {2 * IDS_MAX + 1}")
            return [row for row in found if row[0] not in (stored or ())]

        if (ids := keys.find_ids(self.branch, table.name, changed, read)) is None:
            return own
        if ids:
            hidden = f"(SELECT {quote(ID)} FROM {hidden} UNION ALL SELECT unnest(CAST('{sorted(ids)}' AS BIGINT[])))"
        return OwnRows(own.added, hidden, [ID], None if stored is None else stored | ids)

    def list_left_out_columns(self, table: TableSchema) -> str:
        """Return the columns of `left_out`, as SQL."""
        return names([ID, *table.columns] if self.branch.follows else [ID])

    def added(self, table: TableSchema) -> str:
        """Return the table of the rows that the branch has added, as SQL."""
        return f"{META}.{quote(f'{_ADDED}{self._label}{_ADDED}{table.name}')}"

    def left_out(self, table: TableSchema) -> str:
        """Return the table of the rows of master that the branch hides, as SQL."""
        return f"{META}.{quote(f'{_LEFT_OUT}{self._label}{_LEFT_OUT}{table.name}')}"


class Trunk:
    """The rows of master in its new version. Changes work as in an `Overlay`.

    Args:
        cursor: the cursor of a transaction.
        version: the new version.
        tables_with_history: the names of the tables with a history. Tables that get one are added.
    """

    def __init__(self, cursor: Cursor, version: int, tables_with_history: set[str]) -> None:
        self._cursor = cursor
        self.version = version
        self._with_history = tables_with_history
        self.inserted: set[str] = set()  # the tables to which this version has added rows

    def source(self, table: TableSchema) -> str:
        """Return the rows of a table, as SQL."""
        return quote(table.name)

    def prepare(self, table: TableSchema) -> int:
        """Create the history of a table, unless it exists. See `create_history`."""
        widened = 0 if table.name in self._with_history else create_history(self._cursor, table)
        self._with_history.add(table.name)
        return widened

    def delete_rows(self, table: TableSchema, condition: Condition) -> int:
        """Remove rows and return their number."""
        bound = tuple(condition.parameters)
        inserted = table.name in self.inserted
        return remove_rows(self._cursor, table, condition.sql, bound, self.version, inserted=inserted)

    def insert_rows(self, table: TableSchema, batch: str) -> int:
        """Add the rows of a batch in their order, and return their number."""
        columns = names(table.columns)
        self.inserted.add(table.name)
        return self._cursor.count(
            f"INSERT INTO {present_rows(table)} ({columns}, {quote(FROM)})"
            f" SELECT {columns}, {self.version} FROM {_select_stored(table, batch)}"
        )

    def append(self, table: TableSchema, rows: Sequence[tuple[Bound, ...]]) -> None:
        """Add rows, in their order."""
        version = (self.version,)
        self.inserted.add(table.name)
        self._cursor.append(present_rows(table), [*table.columns, FROM], [row + version for row in rows])


def write_equality(columns: Iterable[str], left: str, right: str) -> str:
    """Return the condition that two aliases have equal values, where null equals null."""
    return " AND ".join(f"{left}.{quote(name)} IS NOT DISTINCT FROM {right}.{quote(name)}" for name in columns)


def _match_rowids(rowids: Sequence[int]) -> Condition:
    return Condition(f"rowid IN (SELECT unnest(CAST('{[*rowids]}' AS BIGINT[])))")


def select_present(table: TableSchema, rowids: Sequence[int] | None) -> str:
    """Return the present rows of master with some rowids, or all of them, as SQL."""
    if rowids is None:
        return present_rows(table)
    return f"(FROM {present_rows(table)} WHERE {_match_rowids(rowids).sql} OFFSET 0)"


def _select_stored(table: TableSchema, batch: str) -> str:
    """Return the rows of a batch that this node stores, as SQL."""
    return table.parts.select_own(batch, table.columns) if table.parts else batch


def list_branch_rows(cursor: Cursor, table: TableSchema) -> list[str]:
    """Return the tables in which branches store whole rows of a table, as SQL."""
    rows = cursor.rows(
        "SELECT table_name FROM duckdb_tables() WHERE database_name = current_database() AND schema_name = ?"
        f" AND table_name IN (SELECT '{_ADDED}' || name || '{_ADDED}' || ? FROM {META}.branches"
        f" UNION ALL SELECT sign || '{_FOLLOWS}' || name || sign || ?"
        f" FROM {META}.following, (VALUES ('{_ADDED}'), ('{_LEFT_OUT}')) AS signs(sign))",
        [META, table.name, table.name],
    )
    return [f"{META}.{quote(str(row[0]))}" for row in rows]


def list_hidden_ids(cursor: Cursor, table: str) -> list[str]:
    """Return the tables in which frozen branches store the ids of the rows that they have removed, as SQL."""
    stored = list_meta_tables(cursor)
    rows = cursor.rows(f"SELECT '{_LEFT_OUT}' || name || '{_LEFT_OUT}' || ? FROM {META}.branches", [table])
    return [f"{META}.{quote(str(name))}" for (name,) in rows if name in stored]


def is_branch_name(name: str) -> bool:
    """Return whether a text can name a branch. Names of tables contain it, so few characters are allowed.

    >>> is_branch_name("what-if.2026"), is_branch_name("a b"), is_branch_name("~")
    (True, False, False)
    """
    return 0 < len(name) <= 64 and name[0].isalnum() and name.isascii() and not set(name) - _SIGNS


_SIGNS = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-")
