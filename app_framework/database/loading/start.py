"""The start of a database: one commit that migrates, loads and checks its tables."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.clock import Clock
from app_framework._internal.tabular.errors import DatabaseError
from app_framework.database.commits.history_check import HistoryCheck
from app_framework.database.commits.integrity import ReferenceCheck, check_rows, renew_proofs
from app_framework.database.commits.row_checks import check_branch_rows
from app_framework.database.errors import ResultTooLargeError
from app_framework.database.loading.declared_checks import add_checks
from app_framework.database.loading.load_outcome import LoadOutcome
from app_framework.database.loading.load_stamps import UnreachedSource, forget_used_discards
from app_framework.database.loading.start_plan import RefusedStartError, StartPlan
from app_framework.database.loading.stored_tables import StoredTables
from app_framework.database.loading.table_loader import TableLoader
from app_framework.database.loading.widening import Widening, check_widenings
from app_framework.database.model.schema import Reference, Table, TableSchema
from app_framework.database.model.source import Source
from app_framework.database.versions.savepoint import Savepoint
from app_framework.database.versions.upgrades import FORMAT, migrate, read_format, undo_last_migration
from app_framework.database.versions.version import Branch, Ledger, milliseconds

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Engine
    from app_framework.database.engine.postponed import PostponedStatements

_logger = logging.getLogger("app_framework.database.table_loader")


@dataclass(frozen=True, slots=True)
class Start:
    """The state of a database after its tables were loaded."""

    tables: Mapping[str, TableSchema]
    references: tuple[Reference, ...]
    versions: tuple[int, ...]
    branches: Mapping[str, Branch]
    found_version: int  # the newest version before the start
    written: set[str]  # the tables with commits that no source has
    widenings: list[Widening]
    sourceless: frozenset[str]  # the declared tables whose rows only this database has
    reports: list[str]
    is_provisional: bool  # whether it has made changes that wait for a confirmation
    loaded_rows: Mapping[str, int]  # by table, the rows that it has loaded into memory
    file_sources: Mapping[str, Source]  # by table
    plan: StartPlan
    unreached: Mapping[str, UnreachedSource]  # by table


def start_tables(
    engine: Engine,
    tables: Sequence[Table],
    references: Sequence[str | Reference],
    clock: Clock,
    keep: int,
    postponed: PostponedStatements | None = None,
    *,
    provisional: bool,
    given_up: Sequence[str] = (),
) -> Start:
    """Undo an unconfirmed start, and make the stored tables fit the declared ones. See `Database.open`."""
    with closing(engine.cursor()) as cursor:
        outcome = LoadOutcome()
        if not engine.is_new:
            with cursor.transaction():
                if migrate(cursor, engine.path) == FORMAT - 1:
                    Savepoint(cursor).note_upgrade()
                if Savepoint(cursor).roll_back(Ledger(cursor, clock)):
                    outcome.reports.append("the last start did not succeed, so its changes to the tables were undone")
                forget_used_discards(cursor, given_up)
        stored = StoredTables(cursor, clock, outcome.plan, is_new=engine.is_new, postponed=postponed, given_up=given_up)
        loader = TableLoader(engine, stored, outcome, keep=keep, now_ms=milliseconds(clock))
        with closing(loader), cursor.transaction():
            stored.upgrade()
            loader.rename_tables(tables)
            found_version = stored.ledger.version()
            written = {*stored.values.written}
            loaded = loader.load(tables)
            warnings = [] if outcome.problems else loader.settle_undeclared(tables)
            if losses := stored.values.list_problems():  # other checks would find what follows from these
                raise RefusedStartError([*outcome.problems, *losses], outcome.plan)
            loaded, check_problems = add_checks(engine, loaded, tables)
            check = ReferenceCheck(loaded, [table.name for table in tables])
            checked = check.read(references)
            problems = [*outcome.problems, *check_problems, *check.problems]
            is_stored = not (engine.is_new or problems)
            # The history of a table still satisfies the old rules after a reload.
            proved = renew_proofs(cursor, loaded, checked, loaded.keys()) if is_stored else set()
            unproved = (loader.held() & loaded.keys()) - outcome.empty - (proved & loader.unchanged)
            problems += check_rows(cursor, {name: loaded[name] for name in unproved}, tables, check.references)
            if problems:
                raise RefusedStartError(problems, outcome.plan)
            loader.advance_version()
            if is_stored:
                changed = {name: table for name, table in loaded.items() if name not in proved}
                problems += check_widenings(cursor, outcome.widenings, loaded, checked)
                problems += loader.check_history(HistoryCheck(cursor, changed, tables, check.references))
                problems += check_branch_rows(cursor, changed, stored.ledger.branches().values())
            if problems:
                raise RefusedStartError(problems, outcome.plan)
            loader.rollbacks.record_settings(tables)
            versions = loader.finish()
        has_changes = is_stored and Savepoint(cursor).has_changes()
        if has_changes and not provisional:
            with cursor.transaction():
                Savepoint(cursor).release()
    if not any(table.is_pending for table in tables):  # otherwise the real start follows
        stored.values.log_outcome()
        for warning in warnings:
            _logger.warning("%s", warning)
        for name, source in outcome.unreached.items():
            _logger.warning("table %s keeps its stored rows, which are marked as behind: %s", name, source.reason)
    return Start(
        loaded,
        checked,
        versions,
        stored.ledger.branches(),
        found_version,
        written,
        outcome.widenings,
        frozenset(table.name for table in tables if not table.has_source),
        outcome.reports,
        has_changes and provisional,
        outcome.loaded_rows,
        {table.name: table.source for table in tables if table.source},
        outcome.plan,
        outcome.unreached,
    )


def undo_upgrade(engine: Engine, clock: Clock) -> None:
    """Undo a failed start at once if the previous release could not do that: after an upgrade, or after a rename."""
    if engine.is_new:
        return
    # The reason of the failure matters more. The savepoint then stays for the next start.
    with suppress(DatabaseError, ResultTooLargeError), closing(engine.cursor()) as cursor, cursor.transaction():
        if read_format(cursor) == FORMAT and Savepoint(cursor).can_undo_upgrade():
            Savepoint(cursor).roll_back(Ledger(cursor, clock))
            undo_last_migration(cursor)
        elif read_format(cursor) == FORMAT and Savepoint(cursor).has_renames():
            Savepoint(cursor).roll_back(Ledger(cursor, clock))
