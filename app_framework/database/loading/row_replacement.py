"""Gives a table other rows during a start, and reports the written values and versions that this discards."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import partial

from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import ModelProblem
from app_framework.database.loading.amount_columns import store_amounts
from app_framework.database.loading.load_outcome import LoadOutcome
from app_framework.database.loading.loaded_content import Content
from app_framework.database.loading.source_comparison import SourceComparison
from app_framework.database.loading.start_plan import format_rows
from app_framework.database.loading.stored_tables import StoredTables
from app_framework.database.loading.table_reload import TableReload
from app_framework.database.model.schema import Table
from app_framework.database.versions.history import PREFIX, load_rows
from app_framework.database.versions.savepoint import has_values, replace_view


@dataclass(eq=False, repr=False)
class RowReplacement:
    """Replaces the rows of tables."""

    stored: StoredTables  # the tables
    outcome: LoadOutcome  # receives the effects
    comparison: SourceComparison  # recognises the rows of the last load
    keep: int  # the number of versions that can be read

    def __post_init__(self) -> None:
        self._cursor = self.stored.cursor

    def replace_rows(
        self, table: Table, rows: str, *, even_if_equal: bool = False, doubles: Collection[str] = ()
    ) -> int:
        """Replace the rows of a table, unless they are those of the last load. Return their number.

        `doubles` are the columns that must not become amounts, in small letters.
        """
        if table.name not in self.stored.names:
            self.outcome.reloaded.add(table.name)
            count = self._load_first(table, rows)
            self.outcome.plan.add(table.name, "create", f"{format_rows(count)} from its source")
            self.comparison.record(table, quote(table.name))
            return count
        reload = TableReload(self._cursor, table, rows, doubles)
        is_precious = self.stored.has_precious_rows(table)
        is_wanted = self.stored.is_load_forced(table) or self.stored.may_lack_expired_rows(table)
        if not is_wanted and self.comparison.is_last_load(table, reload, is_written=is_precious):
            self.comparison.record(table, reload.rows)
            self.outcome.reports.append(
                f"table {table.name}: its source has the rows of the last load, so nothing is replaced"
            )
            reload.cancel()
            return reload.count
        self.outcome.reloaded.add(table.name)
        is_different = even_if_equal or not reload.changes_nothing()
        if is_different and not even_if_equal:
            self.outcome.plan.add(table.name, "reload", f"{format_rows(reload.count)} from its source")
            self._discard_for_reload(table, reload)
        self.stored.savepoint.save_records(table.name)
        self.stored.receipts.forget(table.name)
        version = self.stored.ledger.version()
        if is_different:
            self.outcome.replaced.add(table.name)
            version = self.stored.ledger.next_version()
            self._commit_reload(table, reload, version)
        self.comparison.record(table, reload.rows)
        reload.close(version)
        return reload.count

    def _load_first(self, table: Table, rows: str) -> int:
        self.outcome.replaced.add(table.name)
        if (
            self.stored.is_new
        ):  # in memory, hidden columns would take 16 bytes for each row of a table that may never change
            create = f"CREATE OR REPLACE TABLE {quote(table.name)} AS FROM {rows}"
            count = self.outcome.loaded_rows[table.name] = self._cursor.count(create)
            store_amounts(self._cursor, table, table.name)
            return count
        self.stored.receipts.forget(table.name)
        count = load_rows(self._cursor, table.name, rows)
        if store_amounts(self._cursor, table, PREFIX + table.name):
            replace_view(self._cursor, table.name, [*self.stored.read_columns(table.name)])
        self.stored.origins.record_load(table.name, 0, count)
        return count

    def _discard_for_reload(self, table: Table, reload: TableReload) -> None:
        """Report the rows that a reload is about to replace, if only this database has them."""
        name = table.name
        if name not in self.stored.values.written and not self.stored.may_have_only_copy(table):
            return
        if Content.of(self._cursor, quote(name)).matches(self._cursor, reload.rows):
            return  # the source has got the written rows, in another order
        cause = f"the source of table {name!r} has other rows than the table"
        problem = ModelProblem((*table.path, "source"), "TABLE_DIFFERS", cause)
        has_load = self.stored.ledger.load(name) is not None
        self.stored.values.discard_for_reload(
            name, problem, has_load=has_load, is_used=self.stored.stamps.is_discard_used(name)
        )

    def _commit_reload(self, table: Table, reload: TableReload, version: int) -> None:
        """Write the new rows as a version, and give up the older versions that cannot be read beside it."""
        branches = self.stored.ledger.branches().values()
        newest = self.stored.ledger.version()
        misfits = reload.list_misfits()
        self._discard_columns(table, reload, misfits)
        retained = (*self.stored.ledger.retained(), version)[-self.keep :]
        oldest = retained[0]
        if misfits:
            first_misfit = next(iter(misfits.values()))
            self.outcome.drop_versions(newest, f"in table {table.name}, {first_misfit}")
            oldest = version
        elif oldest < newest and reload.has_long_history(oldest):
            self.outcome.drop_versions(newest - 1, f"they need too many rows of table {table.name}")
            oldest = newest
        if misfits and not branches:
            reload.replace()
        else:
            reload.commit(version, oldest, {branch.base for branch in branches if not branch.follows})

    def _discard_columns(self, table: Table, reload: TableReload, misfits: Mapping[str, str]) -> None:
        """Report the values of branches that do not fit the new columns of a table."""
        for name in reload.list_dropped():
            is_lost = partial(has_values, self._cursor, column=name)
            is_key = not reload.can_match_rows()
            cause = f"the source of table {table.name!r} no longer has a column {name!r}"
            self.stored.values.discard(
                self.stored.values.describe_column(table.name, name, is_lost, is_key=is_key),
                ModelProblem(table.path, "TABLE_DIFFERS", cause, of_key=True),
                f"To keep them, let the source have this column again, or give its new name `renamed-from: {name}`.",
            )
        for name, change in misfits.items():
            is_key = name in table.key or not table.key
            counted = self.stored.values.count_misfits(
                table.name, name, reload.write_loss(name), with_master=False, is_key=is_key
            )
            cause = f"in table {table.name!r}, {change}" + (f", which cannot hold {counted}" if counted else "")
            self.stored.values.discard(
                self.stored.values.describe_column(table.name, name, partial(reload.has_misfits, name), is_key=is_key),
                ModelProblem(table.path, "TABLE_DIFFERS", cause, of_key=True),
                "To keep them, declare the old type in `columns`.",
            )
