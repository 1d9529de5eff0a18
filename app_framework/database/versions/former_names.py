"""The names that stored tables and their columns have had.

The records are receipts, so they follow a renamed table, are part of backups, and are ignored by earlier releases.
Unlike the other receipts of a table, they outlast a reload.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework.database.versions.receipt import FORMER_NAMES, Receipt, Receipts
from app_framework.database.versions.version import META

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor


@dataclass(frozen=True, slots=True)
class FormerNames:
    """The former names of one table and of its columns, the latest one first."""

    table: Sequence[str] = field(default_factory=list)
    columns: Mapping[str, Sequence[str]] = field(default_factory=dict)  # by the present name
    checked_source: str = ""  # identifies files that are known to need none of the former names

    def add_table_name(self, old: str) -> FormerNames:
        """Return the record with a further name of the table."""
        return replace(self, table=[*dict.fromkeys([old, *self.table])])

    def add_column_name(self, column: str, old: str) -> FormerNames:
        """Return the record with a further name of a column."""
        names = [*dict.fromkeys([old, *self.columns.get(column, ())])]
        return replace(self, columns={**self.columns, column: names})


def read_former_names(cursor: Cursor) -> dict[str, FormerNames]:
    """Return the records by the present names of their tables."""
    return {receipt.item: FormerNames(**json.loads(receipt.digest)) for receipt in Receipts(cursor).of(FORMER_NAMES)}


def write_former_names(cursor: Cursor, table: str, names: FormerNames) -> None:
    """Replace the record of a table."""
    Receipts(cursor).record(Receipt(FORMER_NAMES, table, json.dumps(asdict(names)), replaces=True), [table], 0)


def delete_former_names(cursor: Cursor, table: str) -> None:
    """Remove the record of a table that was dropped."""
    cursor.execute(f"DELETE FROM {META}.receipts WHERE source = ? AND item = ?", [FORMER_NAMES, table])  # noqa: S608


def move_column_names(cursor: Cursor, table: str, old: str, new: str) -> None:
    """Let the former names of a column follow it to a new name."""
    if names := read_former_names(cursor).get(table):
        columns = dict(names.columns)
        columns[new] = [name for name in columns.pop(old, ()) if name != new]
        write_former_names(cursor, table, FormerNames(names.table, columns))
