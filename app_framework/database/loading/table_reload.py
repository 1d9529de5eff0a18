"""The reload of a stored table as one commit, after which versions and branches still have their rows.

Old and new rows are compared in their order, which needs neither a key nor memory. Equal ones stay. So a file that was
only touched makes no version, and one that has grown adds only its new rows to the history.
"""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import names, quote
from app_framework._internal.tabular.version_columns import FROM, ID, TO
from app_framework.database.loading.amount_columns import store_amounts
from app_framework.database.loading.conversions import write_cast, write_loss
from app_framework.database.loading.widening import explain_new_meaning
from app_framework.database.model.schema import Table, TableSchema
from app_framework.database.versions.history import (
    PREFIX,
    create_history,
    has_hidden_columns,
    load_rows,
    present_rows,
    removed_rows,
)
from app_framework.database.versions.row_origins import RowOrigins
from app_framework.database.versions.savepoint import Savepoint, has_rows, list_row_tables, replace_view
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

HISTORY_ROWS_MAX = 1_000_000
"""The most rows that a reload copies for the versions before the last one. Each reload may add a whole table."""
_STAGED = f"{PREFIX}(reloaded)"
_FROM, _TO, _ID, _EXISTS = map(quote, (FROM, TO, ID, "#(exists)"))


class TableReload:
    """The new rows of one stored table. The caller ends with `close` or `cancel`.

    Args:
        cursor: the cursor of the transaction that opens the database.
        table: the declared table.
        rows: the SQL of the new rows, which is run once.
        doubles: the columns that must not become amounts, in small letters.

    Attributes:
        count: the number of new rows.
        rows: the SQL of their copy.
    """

    def __init__(self, cursor: Cursor, table: Table, rows: str, doubles: Collection[str]) -> None:
        self.count = cursor.count(f"CREATE TABLE {quote(_STAGED)} AS FROM {rows}")
        store_amounts(cursor, table, _STAGED, doubles)
        self.rows = quote(_STAGED)
        self._cursor = cursor
        self._row_tables = list_row_tables(cursor, table.name)
        self._has_hidden = has_hidden_columns(cursor, table.name)
        self._old = {column.name.casefold(): column for column in cursor.columns_of(table.name)}
        self._table = TableSchema(
            table.name, {column.name: column for column in cursor.columns_of(_STAGED)}, (*table.key,)
        )
        self._same = _write_same([*map(quote, self._table.columns), _EXISTS])

    def has_same_columns(self) -> bool:
        """Return whether the table has these columns already, with their order and their types."""
        return [*self._old.values()] == [*self._table.columns.values()]

    def changes_nothing(self) -> bool:
        """Return whether the table has these columns and rows already."""
        return self.has_same_columns() and not self._cursor.rows(
            f"SELECT 1 FROM {self._write_pairs(self._row_tables[0])} WHERE NOT ({self._same}) LIMIT 1"
        )

    def list_dropped(self) -> list[str]:
        """Return the stored columns that the new rows lack."""
        new = {name.casefold() for name in self._table.columns}
        return [column.name for name, column in self._old.items() if name not in new]

    def list_misfits(self) -> dict[str, str]:
        """Return the columns whose stored values do not fit their new types, each with the change."""
        changes = {}
        for name, new in self._table.columns.items():
            if self.has_misfits(name, self._row_tables):
                old = self._old[name.casefold()]
                changes[name] = f"column {name!r} changes from {old.type.sql.lower()} to {new.type.sql.lower()}"
        return changes

    def has_misfits(self, name: str, stored: Sequence[str]) -> bool:
        """Return whether the new type of a column loses or changes a value of some stored rows."""
        cursor = self._cursor
        new = self._table.columns[name]
        old = self._old.get(name.casefold(), new).type
        return old != new.type and bool(
            has_rows(cursor, stored, self.write_loss(name))
            or explain_new_meaning(cursor, stored, name, old, new.type)
            or explain_new_meaning(cursor, stored, name, new.type, old)
        )

    def write_loss(self, name: str) -> str:
        """Return the SQL condition that the new type of a stored column cannot hold a value."""
        return write_loss(name, self._old[name.casefold()].type, self._table.columns[name].type)

    def can_match_rows(self) -> bool:
        """Return whether stored rows have the columns by which following branches recognise new ones."""
        shared = [name for name in self._table.columns if name.casefold() in self._old]
        return bool(shared) and {*self._table.key} <= {*shared}

    def has_long_history(self, oldest: int) -> bool:
        """Return whether the versions from `oldest` on need too many removed rows."""
        counts = (f"SELECT count(*) FROM {rows} WHERE {_TO} > {oldest}" for rows in self._row_tables[1:2])
        return sum(map(self._cursor.count, counts)) > HISTORY_ROWS_MAX

    def replace(self) -> None:
        """Replace the table together with its history."""
        Savepoint(self._cursor).save_rows(self._table.name)
        load_rows(self._cursor, self._table.name, quote(_STAGED))

    def commit(self, version: int, oldest: int, bases: Collection[int]) -> None:
        """Make the new rows those of a version. Keep the versions from `oldest` on, and the bases of branches."""
        cursor = self._cursor
        table = self._table
        saved = Savepoint(cursor).save_rows(table.name)
        pairs = self._write_pairs(saved[self._row_tables[0]])
        hiding = [rows for rows in self._row_tables[2:] if ID in (e.name for e in cursor.describe(saved[rows]))]
        new_id = f"nextval('{META}.rows')" if hiding else "NULL"  # without ids, queries of branches compare keys
        cursor.execute(
            f"CREATE TABLE {present_rows(table)} AS SELECT n.* EXCLUDE ({_EXISTS}),"
            f" if({self._same}, o.{_FROM}, {version}) AS {_FROM}, if({self._same}, o.{_ID}, {new_id}) AS {_ID}"
            f" FROM {pairs} WHERE n.{_EXISTS}"
        )
        replace_view(cursor, table.name, [*table.columns])
        create_history(cursor, table)
        lost = (
            f"SELECT o.* EXCLUDE ({_EXISTS}), {version} AS {_TO} FROM {pairs} WHERE o.{_EXISTS} AND NOT ({self._same})"
        )
        earlier = [self._convert(saved[rows], _FROM, _ID, _TO) for rows in self._row_tables[1:2]]
        needed = [f"{_TO} > {oldest}", *(f"(coalesce({_FROM}, 0) <= {base} AND {_TO} > {base})" for base in bases)]
        needed += [f"{_ID} IN (SELECT {_ID} FROM {saved[rows]})" for rows in hiding]  # see `_hide_moved_rows`
        for rows in (*earlier, lost):
            cursor.execute(f"INSERT INTO {removed_rows(table)} BY NAME FROM ({rows}) WHERE {' OR '.join(needed)}")
        for rows in self._row_tables[2:]:
            cursor.execute(f"CREATE TABLE {rows} AS {self._convert(saved[rows], *[_ID] * (rows in hiding))}")
        if not table.key:
            for rows in hiding:
                self._hide_moved_rows(rows, version)

    def close(self, version: int) -> None:
        """Record that the table equals its source in a version, and drop the copy of the new rows."""
        RowOrigins(self._cursor).record_load(self._table.name, version, self.count)
        self.cancel()

    def cancel(self) -> None:
        """Drop the copy of the new rows."""
        self._cursor.execute(f"DROP TABLE {self.rows}")

    def _hide_moved_rows(self, hidden: str, version: int) -> None:
        """Let a following branch go on hiding rows without a key, although they are at other places now."""
        table = self._table
        if not (shared := [name for name in table.columns if name.casefold() in self._old]):
            return
        lost = (
            f"SELECT {names(shared)}, count(*) AS {_EXISTS}, min({_ID}) AS {_ID} FROM {removed_rows(table)}"
            f" WHERE {_TO} = {version} AND {_ID} IN (SELECT {_ID} FROM {hidden}) GROUP BY ALL"
        )
        self._cursor.execute(
            f"INSERT INTO {hidden} BY NAME SELECT n.* EXCLUDE ({_FROM}) FROM {present_rows(table)} AS n"
            f" JOIN ({lost}) AS o ON {_write_same([*map(quote, shared)])} WHERE n.{_FROM} = {version}"
            f" QUALIFY row_number() OVER (PARTITION BY o.{_ID}) <= o.{_EXISTS}"
        )

    def _write_pairs(self, present: str) -> str:
        """Write the new rows `n` beside the old rows `o`."""
        hidden = [name if self._has_hidden else f"NULL::BIGINT AS {name}" for name in (_FROM, _ID)]
        old = self._convert(present, *hidden, f"true AS {_EXISTS}")
        return f"(SELECT *, true AS {_EXISTS} FROM {quote(_STAGED)}) AS n POSITIONAL JOIN ({old}) AS o"

    def _convert(self, rows: str, *further: str) -> str:
        """Write the query of stored rows with the new columns."""
        columns = []
        for name, column in self._table.columns.items():
            old = self._old.get(name.casefold())
            value = write_cast(name, old.type, column.type) if old else f"CAST(NULL AS {column.type.sql})"
            columns.append(f"{value} AS {quote(name)}")
        return f"SELECT {', '.join([*columns, *further])} FROM {rows}"


def _write_same(columns: Sequence[str]) -> str:
    return " AND ".join(f"n.{name} IS NOT DISTINCT FROM o.{name}" for name in columns)
