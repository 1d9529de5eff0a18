"""The tables that a start finds in a database, their records, and the rules about which rows may be replaced."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from app_framework._internal.clock import Clock
from app_framework._internal.tabular.columns import Column
from app_framework._internal.tabular.datatype import DataType
from app_framework.database.errors import ModelProblem
from app_framework.database.loading.load_stamps import LoadStamps
from app_framework.database.loading.loaded_content import LoadedContents
from app_framework.database.loading.start_plan import StartPlan
from app_framework.database.loading.stored_parts import StoredParts
from app_framework.database.loading.written_values import WrittenValues
from app_framework.database.model.schema import Table
from app_framework.database.versions.history import tables_of
from app_framework.database.versions.receipt import Receipts
from app_framework.database.versions.row_origins import RowOrigins
from app_framework.database.versions.savepoint import Savepoint
from app_framework.database.versions.upgrades import upgrade_records
from app_framework.database.versions.version import NOTHING, Ledger, milliseconds

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.engine.postponed import PostponedStatements


class StoredTables:
    """Reads and writes the records in the transaction of a start.

    Args:
        cursor: the cursor of the transaction.
        clock: the time of versions.
        plan: receives the losses of written values.
        is_new: whether the database is new, so that nothing has to be looked up.
        postponed: receives the statements for the ledger and the receipts of a new database.
        given_up: the names of the written values that may be discarded.

    Attributes:
        names: the tables from before this start that it has not dropped.
        values: the written values, and what the loads discard of them.
    """

    def __init__(
        self,
        cursor: Cursor,
        clock: Clock,
        plan: StartPlan,
        *,
        is_new: bool,
        postponed: PostponedStatements | None,
        given_up: Sequence[str],
    ) -> None:
        self.cursor = cursor
        self.is_new = is_new
        self.savepoint = Savepoint(cursor)
        self.ledger = Ledger(cursor, clock, NOTHING if is_new else None, postponed)
        self.ledger.prepare()
        self.receipts = Receipts(cursor, postponed)
        self.receipts.prepare()
        self.origins = RowOrigins(cursor, self.receipts)
        self.contents = LoadedContents(cursor, self.receipts, is_new=is_new)
        self.read_records()
        if not is_new:
            self.ledger.entries = self.ledger.read(opened_ms=milliseconds(clock))  # fixes the next version
        written = frozenset() if is_new else self.origins.list_written()
        self.values = WrittenValues(cursor, written, self.ledger.branches().values(), given_up, plan)

    def upgrade(self) -> None:
        """Convert the records of earlier releases. Call this first in a transaction, so that a refusal undoes it."""
        if not self.is_new:
            upgrade_records(self.cursor)

    def read_records(self) -> None:
        """Read the names and records of the tables, for the first time or after one was renamed."""
        self.parts = StoredParts(self.cursor, self.receipts, is_new=self.is_new)
        self.names = frozenset[str]() if self.is_new else tables_of(self.cursor)
        self.stamps = LoadStamps(self.receipts, is_new=self.is_new)
        self._mirrors = {} if self.is_new else self.origins.list_mirrors()
        self._positions = {} if self.is_new else self.receipts.list_positions()

    def read_columns(self, table: str) -> dict[str, Column]:
        """Return the present columns of a table."""
        return {column.name: column for column in self.cursor.columns_of(table)}

    def read_types(self, table: str) -> dict[str, DataType]:
        """Return their types."""
        return {column.name: column.type for column in self.cursor.columns_of(table)}

    def drop(self, name: str) -> None:
        """Remove a table with its records. A failed start brings it back."""
        self.savepoint.save_records(name)
        self.savepoint.save_rows(name, is_dropped=True)
        self.receipts.forget(name)
        self.ledger.forget_load(name)
        self.names -= {name}

    def is_load_forced(self, table: Table) -> bool:
        """Return whether `database.discard` names a table. A name that was left over from the last start is used up."""
        return self.values.is_given_up(table.name) and not self.stamps.is_discard_used(table.name)

    def may_have_only_copy(self, table: Table) -> bool:
        """Return whether a table has rows that it got while a start did not load changed sources by default."""
        is_default = table.source is not None and table.source.reload is None and not table.mirrored
        if not is_default or table.name not in self.names or self.stamps.find(table.name) is not None:
            return False
        last = self.ledger.load(table.name)
        return (last is None or last.is_confirmed) and self.origins.count_rows(table.name) > 0

    def has_precious_rows(self, table: Table) -> bool:
        """Return whether master has rows that this start must not replace."""
        is_own = table.name in self.values.written or self.may_have_only_copy(table)
        return is_own and not self.is_load_forced(table)

    def may_lack_expired_rows(self, table: Table) -> bool:
        """Return whether a former `keep` may have deleted rows that a load can bring back without a loss."""
        stamp = self.stamps.find(table.name)
        return stamp is not None and stamp.keep not in ("", table.keep) and not self.has_precious_rows(table)

    def has_written_values(self, table: Table) -> bool:
        """Return whether values in master or in a branch depend on the stored types of a table."""
        if table.name not in self.names:
            return False
        return self.has_precious_rows(table) or bool(self.values.describe_branches(table.name))

    def becomes_mirror(self, table: Table) -> bool:
        """Return whether a stored table has other rows than those of the kind of source that it mirrors from now on."""
        if not table.mirrored or table.name not in self.names:
            return False
        # A lake table has only a position, as have the mirrors of earlier releases.
        kind_of_position, _ = self._positions.get(table.name, ("", 0))
        recorded_kind = self._mirrors.get(table.name, kind_of_position)
        return recorded_kind != table.mirrored or table.name in self.values.written

    def discard_for_source(self, table: Table) -> None:
        """Report the written rows that a source is about to replace."""
        cause = ModelProblem((*table.path, "source"), "TABLE_DIFFERS", f"table {table.name!r} gets a source")
        hint = "To keep them, start without it, export them with a drillthrough, and add them to the source."
        self.values.discard(self.values.describe_master(table.name), cause, hint)

    def record_mirror(self, table: Table, reloaded: Collection[str]) -> None:
        """Record whether only a source changes a table. Lake tables need no record, since each copy has a position."""
        was_mirror = table.name in self.names and table.name not in reloaded and table.name in self._mirrors
        if table.mirrored and table.source is None:
            if not was_mirror:
                self.origins.begin_mirror(table.name, table.mirrored)
        elif was_mirror:
            self.savepoint.save_records(table.name)
            self.origins.end_mirror(table.name, self.ledger.version())
