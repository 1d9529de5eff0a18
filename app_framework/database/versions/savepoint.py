"""The state of a file before a start, which is retained until the application has started.

Cubes and components can be checked only on committed tables, so a start cannot simply be one open transaction. Instead,
it saves what it replaces. If it is refused or killed, the next start begins by putting that back.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from app_framework._internal.tabular.quoting import literal, names, quote
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.branches import list_branch_rows, list_hidden_ids
from app_framework.database.versions.former_names import move_column_names
from app_framework.database.versions.history import (
    PREFIX,
    create_history,
    drop_table,
    has_hidden_columns,
    present_rows,
    removed_rows,
    rewrite_rows,
    tables_of,
    tables_with_history,
)
from app_framework.database.versions.version import META, PROVED_KEYS, SAVEPOINT, Ledger

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

_RECORDS = {"receipts": "list_contains(tables, {})", "sources": "table_name = {}"}
"""The tables with records about the rows of a table, each with the condition that selects them."""
_NAMES_TABLE = "^((documents|table) .+ into|(sql|stream) into|(lake|log|left out|retained from) of|retention of table) "
"""Matches the sources of the receipts that end with the name of their table."""


class Savepoint:
    """Records the changes of a start, and releases or undoes them. All methods run in the caller's transaction."""

    def __init__(self, cursor: Cursor) -> None:
        self._cursor = cursor

    def has_changes(self) -> bool:
        """Return whether there is anything to release or undo."""
        return bool(self._read())

    def note_upgrade(self) -> None:
        """Record that the start has found the file in the previous format."""
        self._add("upgrade", "", None)

    def can_undo_upgrade(self) -> bool:
        """Return whether the rows have the previous format again after `roll_back`."""
        return any(kind == "upgrade" for kind, _, _ in self._read())

    def note_new_table(self, table: str) -> None:
        """Record that the start creates a table."""
        self._add("new", table, None)

    def save_records(self, table: str) -> None:
        """Copy the receipts of a table and the record of its load, before they are changed for the first time."""
        if ("records", table, None) in self._read():
            return
        for records, condition in _RECORDS.items():
            rows = f"{META}.{records} WHERE {condition.format(literal(table))}"
            self._cursor.execute(f"CREATE TABLE {_name_records(records, table)} AS FROM {rows}")
        self._add("records", table, None)

    def save_rows(self, table: str, *, is_dropped: bool = False) -> dict[str, str]:
        """Move a table out of the way, and return the new name of each of its `list_row_tables`.

        If it `is_dropped`, frozen branches also forget which of its rows they have removed.
        """
        stored = [*list_row_tables(self._cursor, table), *(list_hidden_ids(self._cursor, table) if is_dropped else ())]
        saved = {rows: _name_saved(rows) for rows in stored}
        view = []
        if has_hidden_columns(self._cursor, table):
            view = [column.name for column in self._cursor.columns_of(table)]
            self._cursor.execute(f"DROP VIEW {quote(table)}")
        for rows, name in saved.items():
            self._rename(rows, name)
        self._add("rows", table, {"saved": saved, "view": view})
        return saved

    def save_copy(self, table: TableSchema) -> None:
        """Save the rows and records of a table, and leave a copy that may lose values."""
        if table.name not in tables_with_history(self._cursor):
            create_history(self._cursor, table)
        self.save_records(table.name)
        for rows, saved in self.save_rows(table.name).items():
            rewrite_rows(self._cursor, rows, saved)
        replace_view(self._cursor, table.name, [*table.columns])

    def save_columns(self, table: TableSchema) -> None:
        """Record the columns of a table before they are migrated."""
        self._add("columns", table.name, {name: column.type.sql for name, column in table.columns.items()})

    def rename_table(self, old: str, new: str) -> None:
        """Rename a table with its history, its branches and its records. This is undone even after a commit."""
        self._rename_table(old, new)
        self._add("table name", new, old)

    def rename_column(self, table: str, old: str, new: str) -> None:
        """Rename a column in all versions and branches. This is undone even after a commit."""
        self._rename_column(table, old, new)
        self._add("column name", table, [old, new])

    def has_renames(self) -> bool:
        """Return whether the start has renamed anything."""
        return any(kind in ("table name", "column name") for kind, _, _ in self._read())

    def save_versions(self) -> None:
        """Record the retained versions before they are changed for the first time."""
        if any(kind == "versions" for kind, _, _ in self._read()):
            return
        rows = self._cursor.rows(f"SELECT version, CAST(committed_at AS VARCHAR) FROM {META}.versions")
        self._add("versions", "", rows)

    def note_copy(self, tables: Collection[str]) -> None:
        """Prepare for a commit that a source could replay. It is undone with the tables that the start has replaced."""
        replaced = {table for kind, table, _ in self._read() if kind in ("new", "rows")}
        self.note_commit({*tables} - replaced)  # the records of the others must go on matching their rows

    def note_commit(self, tables: Collection[str] | None) -> None:
        """Keep the rows of some tables, or of all, whatever becomes of the start. A commit has built on them."""
        for kind, table, detail in self._read():
            if kind == "versions":  # the commit may delete rows that these need
                self._cursor.execute(f"UPDATE {SAVEPOINT} SET kind = 'earlier versions' WHERE kind = 'versions'")
            elif kind == "upgrade" or (kind in ("new", "records", "rows") and (tables is None or table in tables)):
                self._discard(kind, table, detail)
                self._cursor.execute(f"DELETE FROM {SAVEPOINT} WHERE kind = ? AND table_name = ?", [kind, table])

    def release(self) -> None:
        """Make the changes final, and free the space of the earlier state."""
        for step in self._read():
            self._discard(*step)
        self._cursor.execute(f"DELETE FROM {SAVEPOINT}")

    def roll_back(self, ledger: Ledger) -> bool:
        """Undo the changes of a start that did not succeed, and return whether there were any."""
        steps = [step for step in self._read() if step[0] != "upgrade"]
        has_replaced = any(kind == "rows" for kind, _, _ in steps)
        for kind, table, detail in reversed(steps):
            if kind == "new":
                drop_table(self._cursor, table)
                self._delete_records(table)
            elif kind == "records":
                self._restore_records(table)
            elif kind == "rows":
                self._restore_rows(table, detail["saved"], detail["view"])
            elif kind == "columns":
                self._restore_columns(table, detail)
            elif kind == "table name":
                self._restore_table_name(detail, table)
            elif kind == "column name":
                self._restore_column_name(table, *detail)
            elif kind == "versions" or has_replaced:
                self._restore_versions(ledger, detail, has_commits=kind != "versions")
        if steps:
            self._cursor.execute(f"DELETE FROM {SAVEPOINT} WHERE kind <> 'upgrade'")
            self._cursor.execute(f"DELETE FROM {PROVED_KEYS}")
        return bool(steps)

    def _rename_table(self, old: str, new: str) -> None:
        cursor = self._cursor
        stored = [*list_row_tables(cursor, old), *list_hidden_ids(cursor, old)]
        view = []
        if has_hidden_columns(cursor, old):
            view = [column.name for column in cursor.columns_of(old)]
            cursor.execute(f"DROP VIEW {quote(old)}")
        for rows in stored:  # the name of each ends with that of the table
            self._rename(rows, rows.removesuffix(quote(old)[1:]) + quote(new)[1:])
        if view:
            replace_view(cursor, new, view)
        cursor.execute(f"UPDATE {META}.sources SET table_name = ? WHERE table_name = ?", [new, old])
        cursor.execute(f"DELETE FROM {PROVED_KEYS} WHERE table_name IN (?, ?)", [old, new])
        # The framework's own receipts have the name in their item or in their source. Those of feeds are the user's.
        cursor.execute(
            f"UPDATE {META}.receipts SET tables = list_sort(list_append(list_filter(tables, lambda t: t <> $1), $2)),"
            " item = if(starts_with(source, '#') AND item = $1, $2, item),"
            f" source = if(regexp_matches(source, '{_NAMES_TABLE}') AND ends_with(source, ' ' || $1),"
            " left(source, length(source) - length($1)) || $2, source)"
            " WHERE list_contains(tables, $1)",
            [old, new],
        )

    def _rename_column(self, table: str, old: str, new: str) -> None:
        cursor = self._cursor
        view = [new if column.name == old else column.name for column in cursor.columns_of(table)]
        for rows in list_row_tables(cursor, table):
            cursor.execute(f"ALTER TABLE {rows} RENAME COLUMN {quote(old)} TO {quote(new)}")
        if has_hidden_columns(cursor, table):
            replace_view(cursor, table, view)
        cursor.execute(f"DELETE FROM {PROVED_KEYS} WHERE table_name = ?", [table])
        move_column_names(cursor, table, old, new)

    def _restore_table_name(self, old: str, new: str) -> None:
        """Give a table its old name, unless a commit has made it final that it is dropped, or the name reused."""
        stored = tables_of(self._cursor)
        if new in stored and all(name == new or name.casefold() != old.casefold() for name in stored):
            self._rename_table(new, old)

    def _restore_column_name(self, table: str, old: str, new: str) -> None:
        """Give a column its old name, unless a commit has written values to a new column with that name."""
        if table in tables_of(self._cursor):
            stored = [column.name for column in self._cursor.columns_of(table)]
            if new in stored and all(name == new or name.casefold() != old.casefold() for name in stored):
                self._rename_column(table, new, old)

    def _restore_records(self, table: str) -> None:
        self._delete_records(table)
        for records in _RECORDS:
            self._cursor.execute(f"INSERT INTO {META}.{records} FROM {_name_records(records, table)}")
        self._discard("records", table, None)

    def _delete_records(self, table: str) -> None:
        for records, condition in _RECORDS.items():
            self._cursor.execute(f"DELETE FROM {META}.{records} WHERE {condition.format(literal(table))}")

    def _restore_rows(self, table: str, saved: Mapping[str, str], view: Sequence[str]) -> None:
        drop_table(self._cursor, table)
        for rows, name in saved.items():
            self._cursor.execute(f"DROP TABLE IF EXISTS {rows}")
            self._rename(name, rows)
        if view:
            replace_view(self._cursor, table, view)

    def _restore_columns(self, table: str, types: Mapping[str, str]) -> None:
        """Give a table its earlier columns, except where rows that were committed since need the new ones."""
        cursor = self._cursor
        order = [*types]
        row_tables = list_row_tables(cursor, table)
        for column in cursor.columns_of(table):
            name = quote(column.name)
            old = types.get(column.name)
            if old is None and has_values(cursor, row_tables, column.name):
                order.append(column.name)
            elif old is None:
                for rows in row_tables:
                    cursor.execute(f"ALTER TABLE {rows} DROP COLUMN {name}")
            elif old != column.type.sql and converts_exactly(cursor, row_tables, column.name, column.type.sql, old):
                for rows in row_tables:
                    cursor.execute(f"ALTER TABLE {rows} ALTER COLUMN {name} TYPE {old} USING TRY_CAST({name} AS {old})")
        if has_hidden_columns(cursor, table):
            replace_view(cursor, table, order)

    def _restore_versions(self, ledger: Ledger, saved: Sequence[Sequence[Any]], *, has_commits: bool) -> None:
        ledger.advance_branch()  # no later version gets the number of one that is undone
        last = max((row[0] for row in saved), default=0) if has_commits else 0
        self._cursor.execute(f"DELETE FROM {META}.versions WHERE version > ?", [last])
        if has_commits:
            ledger.advance(len(saved) + 1)
        else:
            self._cursor.append(f"{META}.versions", ["version", "committed_at"], saved)

    def _discard(self, kind: str, table: str, detail: Any) -> None:
        records = [_name_records(record_table, table) for record_table in _RECORDS if kind == "records"]
        table_names = detail["saved"].values() if kind == "rows" else records
        for name in table_names:
            self._cursor.execute(f"DROP TABLE {name}")

    def _rename(self, old: str, new: str) -> None:
        self._cursor.execute(f"ALTER TABLE {old} RENAME TO {new.partition('.')[2]}")

    def _add(self, kind: str, table: str, detail: object) -> None:
        self._cursor.execute(f"INSERT INTO {SAVEPOINT} VALUES (?, ?, ?)", [kind, table, json.dumps(detail)])

    def _read(self) -> list[tuple[str, str, Any]]:
        rows = self._cursor.rows(f"SELECT kind, table_name, detail FROM {SAVEPOINT} ORDER BY rowid")
        return [(str(kind), str(table), json.loads(str(detail))) for kind, table, detail in rows]


def list_row_tables(cursor: Cursor, table: str) -> list[str]:
    """Return the stored tables with the present rows, the removed ones and those of branches, as far as they exist."""
    schema = TableSchema(table, {})
    if table in tables_with_history(cursor):
        return [present_rows(schema), removed_rows(schema), *list_branch_rows(cursor, schema)]
    return [present_rows(schema) if has_hidden_columns(cursor, table) else f"main.{quote(table)}"]


def has_rows(cursor: Cursor, row_tables: Sequence[str], condition: str) -> bool:
    """Return whether a row of some stored tables satisfies a condition."""
    return any(cursor.rows(f"SELECT 1 FROM {rows} WHERE {condition} LIMIT 1") for rows in row_tables)


def has_values(cursor: Cursor, row_tables: Sequence[str], column: str) -> bool:
    """Return whether a column is not always null."""
    return has_rows(cursor, row_tables, f"{quote(column)} IS NOT NULL")


def converts_exactly(cursor: Cursor, row_tables: Sequence[str], column: str, held: str, other: str) -> bool:
    """Return whether all values of a column are the same after a conversion to another type and back."""
    back = f"TRY_CAST(TRY_CAST({quote(column)} AS {other}) AS {held})"
    return not has_rows(cursor, row_tables, f"{back} IS DISTINCT FROM {quote(column)}")


def replace_view(cursor: Cursor, table: str, columns: Sequence[str]) -> None:
    """Let a table show some columns of its present rows."""
    cursor.execute(f"CREATE OR REPLACE VIEW {quote(table)} AS SELECT {names(columns)} FROM {quote(PREFIX + table)}")


def _name_saved(rows: str) -> str:
    """Return a name that is neither that of a model's table nor that of a history. These have no parentheses."""
    return rows.replace('"', '"(saved) ' if rows.startswith(META) else f'"{PREFIX}(saved) ', 1)


def _name_records(records: str, table: str) -> str:
    return f"{META}.{quote(f'(saved {records}) {table}')}"
