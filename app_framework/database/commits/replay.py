"""One transaction that changes master and branches in any order, as the entries of a log do."""

# ruff: noqa: S608 - names are quoted

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from app_framework.database.commits.staging import BATCH, ROW, try_insert
from app_framework.database.errors import DatabaseError
from app_framework.database.model.changes import Change, Condition, Delete, Insert
from app_framework.database.model.quoting import names, quote
from app_framework.database.versions.branch_differences import (
    Difference,
    assign_difference,
    compare_rows,
    has_any,
    match_columns,
)
from app_framework.database.versions.branches import MASTER, Overlay, Trunk
from app_framework.database.versions.history import Effect
from app_framework.database.versions.version import Branch, Ledger

if TYPE_CHECKING:
    from app_framework.database.commits.transaction import Transaction
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.model.schema import TableSchema


class Replay:
    """An open transaction of `Writer.replay`. Consecutive changes of master share a version.

    Args:
        cursor: the writer's cursor.
        ledger: the versions and branches in the transaction.
        tables: all tables.
        with_history: the names of the tables with a history. Tables that get one are added.
        open_transaction: returns an object that applies changes.
        add_version: adds a version of master, and returns it.

    Attributes:
        master: has the changes of master's tables.
        of_branches: has those of all branches.
        versions: the versions of master that were added.
        touched: the last version of each branch that was changed, created or dropped.
        renewed: the branches whose rows are not those of an earlier state plus ordinary changes.
        created: the id of each created branch.
    """

    def __init__(
        self,
        cursor: Cursor,
        ledger: Ledger,
        tables: Mapping[str, TableSchema],
        with_history: set[str],
        open_transaction: Callable[[], Transaction],
        add_version: Callable[[], int],
    ) -> None:
        self.cursor = cursor
        self.ledger = ledger
        self.master = open_transaction()
        self.of_branches = open_transaction()
        self.versions: list[int] = []
        self.touched: dict[str, int] = {}
        self.renewed: set[str] = set()
        self.created: dict[str, str] = {}
        self._tables = tables
        self._with_history = with_history
        self._add_version = add_version
        self._trunk: Trunk | None = None

    def open_overlay(self, branch: str) -> Overlay:
        """Return the rows of a branch."""
        return Overlay(self.cursor, self.ledger.branch(branch), self._tables, self._with_history)

    def select_rows(self, branch: str, table: TableSchema) -> str:
        """Return the rows of a table in master or a branch, as SQL."""
        if branch == MASTER or table.name not in self._with_history:
            return quote(table.name)
        return self.open_overlay(branch).source(table)

    def apply(self, branch: str, change: Change) -> int:
        """Apply a change to master or a branch, and return the number of rows that it added or removed."""
        if branch != MASTER:
            overlay = self.open_overlay(branch)
            self._advance_branch(overlay.branch)
            return self.of_branches.apply(change, overlay, None)
        if self._trunk is None:
            self.versions.append(self._add_version())
            self._trunk = Trunk(self.cursor, self.versions[-1], self._with_history)
        return self.master.apply(change, self._trunk, None)

    def create_branch(self, name: str, id_: str, *, follows: bool) -> None:
        """Create a logged branch of master as it is now."""
        self._trunk = None
        base = self.ledger.version()
        changed = self.ledger.advance_branch() if follows else 0
        self.ledger.set_branch(Branch(name, base, changed or base, changed))
        self.touched[name] = changed or base
        self.renewed.add(name)
        self.created[name] = id_

    def drop_branch(self, name: str) -> None:
        """Remove a branch and its tables."""
        overlay = self.open_overlay(name)
        overlay.remove()
        self.ledger.remove_branch(name)
        self.touched[name] = overlay.branch.version

    def replace_rows(self, wanted: Insert) -> None:
        """Give a table of master exactly some rows. Equal rows keep their ids, by which branches hide them."""
        table = self._tables[wanted.table]
        if not has_any(self.cursor, quote(table.name)):
            self.apply(MASTER, wanted)
            return
        with (
            stage_rows(self.cursor, table, wanted, "##wanted") as rows,
            split_difference(self.cursor, table, compare_rows(table, [rows], [quote(table.name)]), rows) as difference,
        ):
            if has_any(self.cursor, difference.removed):
                same = match_columns(table.key or table.columns, '"#gone"', quote(table.name))
                is_removed = f'EXISTS (SELECT 1 FROM {difference.removed} AS "#gone" WHERE {same})'
                self.apply(MASTER, Delete(table.name, Condition(is_removed)))
            if has_any(self.cursor, difference.added):
                self.apply(MASTER, Insert(table.name, self.cursor.arrow(f"FROM {difference.added}")))

    def assign_rows(self, branch: str, added: Insert, removed: Insert) -> None:
        """Give one table of a branch its difference from master. See `find_difference`."""
        table = self._tables[added.table]
        overlay = self.open_overlay(branch)
        with (
            stage_rows(self.cursor, table, added, "##added") as added_rows,
            stage_rows(self.cursor, table, removed, "##removed") as removed_rows,
        ):
            if assign_difference(self.cursor, overlay, table, Difference(added_rows, removed_rows)):
                self._advance_branch(overlay.branch)
                self.renewed.add(branch)
                self.of_branches.effects.setdefault(table.name, Effect())

    def _advance_branch(self, branch: Branch) -> None:
        self._trunk = None  # a following branch has seen this version, so later changes of master need another one
        changed = self.touched[branch.name] = self.ledger.advance_branch()
        self.ledger.set_branch(Branch(branch.name, branch.base, changed, changed if branch.follows else 0))


@contextmanager
def stage_rows(cursor: Cursor, table: TableSchema, insert: Insert, name: str) -> Iterator[str]:
    """Convert rows to the types of a table, and yield a temporary table with them. Their keys are not checked.

    Raises:
        InvalidRowsError: a value does not fit its column.
    """
    with ExitStack() as stack:
        with try_insert(cursor, replace(table, key=()), (), "", insert):
            rows = f"(SELECT {names(table.columns)} FROM {BATCH} ORDER BY {ROW})"
            staged = stack.enter_context(_store_rows(cursor, name, rows))
        yield staged


@contextmanager
def split_difference(cursor: Cursor, table: TableSchema, difference: Difference, wanted: str) -> Iterator[Difference]:
    """Yield a difference as a delete by values, followed by an insert, each in a temporary table.

    Such a delete removes all equal rows. So the insert also has those that remain among the `wanted` rows.
    """
    with _store_rows(cursor, "##deleted", difference.removed) as removed:
        added = difference.added
        if not table.key and has_any(cursor, removed):
            same = match_columns(table.columns, "wanted", "gone")
            remaining = f"(FROM {wanted} AS wanted SEMI JOIN {removed} AS gone ON {same})"
            added = f"(FROM {added} UNION ALL SELECT {names(table.columns)} FROM {remaining})"
        with _store_rows(cursor, "##inserted", added) as inserted:
            yield Difference(inserted, removed)


@contextmanager
def _store_rows(cursor: Cursor, name: str, rows: str) -> Iterator[str]:
    cursor.execute(f"CREATE OR REPLACE TEMP TABLE {quote(name)} AS FROM {rows}")
    try:
        yield quote(name)
    finally:
        with suppress(DatabaseError):
            cursor.execute(f"DROP TABLE IF EXISTS temp.{quote(name)}")
