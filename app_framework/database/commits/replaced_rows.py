"""The rows that master gives up when a branch is applied. They are looked up once, and without their values.

Reading the values of scattered rows unpacks most of a table. A following branch saves that, because it has a copy of
each row that it hides, and the values of a row with an id never change.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import ROW_NUMBER, names, quote
from app_framework._internal.tabular.version_columns import FROM, ID, TO
from app_framework.database.commits.key_index import KeyIndexes, KeyQuery, has_rowids
from app_framework.database.versions.branch_view import match_rows
from app_framework.database.versions.branches import NO_ROW
from app_framework.database.versions.history import present_rows, removed_rows, write_rowids

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema
    from app_framework.database.versions.branches import Overlay

INDEXED_KEYS_MAX = 50
"""The most keys that are looked up in the index. For more, the engine reads all of it, which is slower than a scan."""


class ReplacedRows:
    """The present rows of a table that a branch hides. The caller ends with `remove`, or with a rollback.

    Args:
        cursor: the cursor of the writer's transaction.
        overlay: the rows of the branch.
        table: a table to which it has written.
        indexes: find the rows of a few keys.
    """

    def __init__(self, cursor: Cursor, overlay: Overlay, table: TableSchema, indexes: KeyIndexes) -> None:
        self._cursor = cursor
        self._table = table
        self._copies = f"(FROM {overlay.select_hidden(table)} WHERE {quote(ID)} > {NO_ROW})"
        self._has_copies = overlay.branch.follows
        self._found = f"temp.{quote(f'##replaced {table.name}')}"
        own = overlay.describe_own_rows(table)
        self._identity = ["rowid"] if has_rowids(table) else own.columns
        columns = dict.fromkeys([*self._identity, ID, FROM])
        can_use_index = ID not in own.columns and has_rowids(table)
        # The key of a changed row is both among the hidden rows and among the added ones.
        if can_use_index and cursor.count(f"SELECT count(*) FROM {own.hidden}") <= 2 * INDEXED_KEYS_MAX:
            keys = f"(SELECT DISTINCT *, 0 AS {quote(ROW_NUMBER)} FROM {own.hidden})"
            rowids = [*indexes.find_rows(cursor, table, KeyQuery.of_batch(table, keys))]
            rows = f"{present_rows(table)} WHERE {write_rowids(rowids)}"
        else:
            read = columns | dict.fromkeys(own.columns)
            rows = own.intersect(f"(SELECT {names(read)} FROM {present_rows(table)})")
        self._count = cursor.count(f"CREATE TEMP TABLE {self._found} AS SELECT {names(columns)} FROM {rows}")

    def are_untouched(self) -> bool:
        """Return whether these are the very rows that a following branch has hidden, which rules out a conflict."""
        pairs = f"{self._found} AS found FULL JOIN {self._copies} AS copy ON found.{quote(ID)} = copy.{quote(ID)}"
        is_single = f"found.{quote(ID)} IS NULL OR copy.{quote(ID)} IS NULL"
        return not self._cursor.rows(f"SELECT 1 FROM {pairs} WHERE {is_single} LIMIT 1")

    def remove(self, version: int) -> int:
        """Remove the rows in a new version of master, keep them for earlier ones, and return their number."""
        retain = f"INSERT INTO {removed_rows(self._table)} BY NAME"
        end = f"{version} AS {quote(TO)}"
        uncopied = self._found
        copied = 0
        if self._has_copies:
            pairs = f"{self._found} AS found JOIN {self._copies} AS copy USING ({quote(ID)})"
            copied = self._cursor.count(f"{retain} SELECT copy.*, found.{quote(FROM)}, {end} FROM {pairs}")
            uncopied = match_rows(self._found, "ANTI", self._copies, [ID])
        if copied < self._count:
            self._cursor.execute(f"{retain} SELECT *, {end} {self._select_present(uncopied)}")
        if self._count:
            self._cursor.execute(f"DELETE {self._select_present(self._found)}")
        self._cursor.execute(f"DROP TABLE {self._found}")
        return self._count

    def _select_present(self, found: str) -> str:
        identity = names(self._identity)
        return f"FROM {present_rows(self._table)} WHERE ({identity}) IN (SELECT {identity} FROM {found})"
