"""Branches: separate states of the data, each based on a version of master."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from app_framework.database.model.changes import Condition
from app_framework.database.model.quoting import names, quote
from app_framework.database.model.schema import TableSchema
from app_framework.database.model.values import Bound
from app_framework.database.versions.history import (
    FROM,
    ID,
    TO,
    DataView,
    Effect,
    create_history,
    number_rows,
    present_rows,
    remove_rows,
    removed_rows,
    rows_at,
    tables_with_history,
)
from app_framework.database.versions.version import META, Branch

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

MASTER = "master"
"""The branch that is read and written by default."""

_ADDED, _LEFT_OUT = "+", "~"
_FOLLOWS = ">"
"""Precedes the name of a following branch in the names of its tables, which have other columns."""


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
        self._with_history = tables_with_history
        rows = cursor.rows(
            "SELECT table_name FROM duckdb_tables() "
            "WHERE database_name = current_database() AND schema_name = ? AND starts_with(table_name, ?)",
            [META, f"{_ADDED}{self._label}{_ADDED}"],
        )
        self._written = {str(row[0]).removeprefix(f"{_ADDED}{self._label}{_ADDED}") for row in rows}

    def view(self) -> DataView:
        """Return the tables as seen by a reader of the branch."""
        changed = tables_with_history(self._cursor) & self._tables.keys()
        return DataView(self.branch.version, {name: self.source(self._tables[name]) for name in changed})

    def source(self, table: TableSchema) -> str:
        """Return the rows of a table with a history, as SQL."""
        if table.name not in self._written:
            return rows_at(table, self.branch.base)
        columns = names(table.columns)
        return (
            f"(SELECT {columns} FROM {self._kept(table)} AS kept UNION ALL SELECT {columns} FROM {self._added(table)})"
        )

    def prepare(self, table: TableSchema) -> int:
        """Create the history of a table and the branch's own tables for it, unless they exist. See `create_history`."""
        known = set(tables_with_history(self._cursor)) if self._with_history is None else self._with_history
        widened = 0 if table.name in known else create_history(self._cursor, table)
        known.add(table.name)
        if table.name not in self._written:
            columns = names(table.columns)
            self._cursor.execute(
                f"CREATE TABLE {self._added(table)} AS SELECT {columns} FROM {present_rows(table)} LIMIT 0"
            )
            hidden = f"SELECT {self._list_left_out_columns(table)} FROM {present_rows(table)} LIMIT 0"
            self._cursor.execute(f"CREATE TABLE {self._left_out(table)} AS {hidden}")
            self._written.add(table.name)
        return widened

    def delete_rows(self, table: TableSchema, condition: Condition, rowids: Sequence[int] | None = None) -> int:
        """Remove rows from the branch and return their number.

        `rowids` are those of master's present rows that satisfy the condition, if an index has found them.
        """
        base, present, sought = self.branch.base, present_rows(table), condition
        if rowids is not None:
            sought = Condition(f"rowid IN (SELECT unnest(CAST('{[*rowids]}' AS BIGINT[])))")
            present = f"(FROM {present} WHERE {sought.sql} OFFSET 0)"
        number_rows(self._cursor, table, present_rows(table), sought)
        lost = Condition(f"{quote(TO)} > {base} AND ({condition.sql})", condition.parameters)
        number_rows(self._cursor, table, removed_rows(table), lost)
        kept = self._kept(table, present)
        bound, where = tuple(condition.parameters), f"AS {quote(table.name)} WHERE {condition.sql}"
        hide, columns = f"INSERT INTO {self._left_out(table)} BY NAME", self._list_left_out_columns(table)
        left_out = self._cursor.count(f"{hide} SELECT {columns} FROM {kept} {where}", bound)
        if self.branch.follows and table.key:  # master may have these keys by now, or get them later
            own = _subtract(self._added(table), self._left_out(table), table.key)
            self._cursor.execute(f"{hide} SELECT * FROM {own} {where}", bound)
        return left_out + self._cursor.count(f"DELETE FROM {self._added(table)} {where}", bound)

    def insert_rows(self, table: TableSchema, batch: str) -> int:
        """Add the rows of a batch in their order, and return their number."""
        columns = names(table.columns)
        rows = _select_stored(table, batch)
        return self._cursor.count(f"INSERT INTO {self._added(table)} ({columns}) SELECT {columns} FROM {rows}")

    def append(self, table: TableSchema, rows: Sequence[tuple[Bound, ...]]) -> None:
        """Add rows, in their order."""
        self._cursor.append(self._added(table), [*table.columns], rows)

    def apply(self, version: int) -> dict[str, Effect]:
        """Apply the changes of the branch to master, as part of its new version. The branch is empty afterwards.

        Returns:
            the changes of each table.
        """
        effects = {}
        for name in sorted(self._written & self._tables.keys()):
            table = self._tables[name]
            columns = names(table.columns)
            chosen = f"{quote(ID)} IN (SELECT {quote(ID)} FROM {self._left_out(table)})"
            removed = remove_rows(self._cursor, table, chosen, (), version, inserted=False)
            # Rows keep their order without ORDER BY rowid, which would sort by a column with this name.
            added = self._cursor.count(
                f"INSERT INTO {present_rows(table)} ({columns}, {quote(FROM)})"
                f" SELECT {columns}, {version} FROM {self._added(table)}"
            )
            effects[name] = Effect(added, removed)
        self.remove()
        return effects

    def remove(self) -> None:
        """Remove the branch's own tables."""
        for name in self._written:
            for sign in (_ADDED, _LEFT_OUT):
                self._cursor.execute(f"DROP TABLE {META}.{quote(f'{sign}{self._label}{sign}{name}')}")
        self._written = set()

    def _kept(self, table: TableSchema, present: str = "") -> str:
        """Return the rows of the base version that the branch has not removed, with their ids, as SQL."""
        base = rows_at(table, self.branch.base, ID, present=present)
        if not (self.branch.follows and table.key):
            return _subtract(base, self._left_out(table), [ID])
        key = names(table.key)
        hidden = f"(SELECT {key} FROM {self._left_out(table)} UNION ALL SELECT {key} FROM {self._added(table)})"
        return _subtract(base, hidden, table.key)

    def _list_left_out_columns(self, table: TableSchema) -> str:
        return names([ID, *table.columns] if self.branch.follows else [ID])

    def _added(self, table: TableSchema) -> str:
        return f"{META}.{quote(f'{_ADDED}{self._label}{_ADDED}{table.name}')}"

    def _left_out(self, table: TableSchema) -> str:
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
        bound, inserted = tuple(condition.parameters), table.name in self.inserted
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


def _subtract(rows: str, hidden: str, columns: Sequence[str]) -> str:
    """Return the rows that no hidden row equals in some columns, as SQL."""
    same = " AND ".join(f"left_out.{quote(each)} = base.{quote(each)}" for each in columns)
    return f"(FROM {rows} AS base ANTI JOIN {hidden} AS left_out ON {same})"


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


def is_branch_name(name: str) -> bool:
    """Return whether a text can name a branch. Names of tables contain it, so few characters are allowed.

    >>> is_branch_name("what-if.2026"), is_branch_name("a b"), is_branch_name("~")
    (True, False, False)
    """
    return 0 < len(name) <= 64 and name[0].isalnum() and name.isascii() and not set(name) - _SIGNS


_SIGNS = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-")
