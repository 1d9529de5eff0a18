"""The only writer of a database. Each commit changes tables, creates a version and drops the oldest one."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from app_framework._internal.clock import Clock
from app_framework.database.commits.commit_listener import CommitFeed, CommitNews
from app_framework.database.commits.staging import BATCH, Staging
from app_framework.database.errors import (
    BranchConflictError,
    BranchExistsError,
    DatabaseError,
    InvalidRowsError,
    RowProblem,
    UnknownTableError,
    VersionGoneError,
)
from app_framework.database.model.changes import Change, Commit, Condition, Delete, Insert, OnError
from app_framework.database.model.model_constraint import ModelConstraint
from app_framework.database.model.quoting import quote
from app_framework.database.model.rejected_rows import RejectedRow, Rejects
from app_framework.database.model.schema import Reference, TableSchema
from app_framework.database.versions.branches import MASTER, Overlay, Trunk, is_branch_name
from app_framework.database.versions.history import Effect, compact, tables_with_history
from app_framework.database.versions.receipt import Receipt, Receipts
from app_framework.database.versions.snapshot import Snapshots
from app_framework.database.versions.version import Branch, Ledger, LedgerEntries
from app_framework.errors import near_matches

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """The changes of a transaction.

    Args:
        news: the news for listeners; empty if nothing has to be committed.
        effects: the changes of master's tables.
    """

    news: tuple[CommitNews, ...] = ()
    effects: Mapping[str, Effect] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class WriterState:
    """The state after the last commit. It saves reading it from the database, because there is no other writer."""

    entries: LedgerEntries  # the content of the ledger
    tables_with_history: frozenset[str]  # the names of the tables with a history
    # For each table, the versions that may have removed rows which older versions still need.
    leaving: Mapping[str, frozenset[int]]


class Writer:
    """Makes commits, one at a time, with the cursor that it receives.

    Args:
        tables: all tables.
        references: all references. Their targets must stay unique.
        snapshots: publishes the commits to readers.
        clock: the time of commits.
        keep: the number of versions that can be read.
        branches_max: the largest number of branches.
        rejects: the folder for rejected rows; None if rows cannot be rejected.

    Attributes:
        references: see above.
        constraints: the constraints of the model, which every commit must satisfy.
        feed: sends news of commits to listeners.
    """

    def __init__(
        self,
        tables: Mapping[str, TableSchema],
        references: Sequence[Reference],
        snapshots: Snapshots,
        clock: Clock,
        *,
        keep: int,
        branches_max: int,
        rejects: Rejects | None = None,
    ) -> None:
        self._tables = tables
        self.references = references
        self._snapshots = snapshots
        self._clock = clock
        self._keep = keep
        self._branches_max = branches_max
        self._rejects = rejects
        self._state: WriterState | None = None
        self.opened_ms = 0
        """The time at which the database was opened. Later versions have a later number."""
        self.constraints: frozenset[ModelConstraint] = frozenset()
        self.feed = CommitFeed()

    def check(self, changes: Sequence[Change], on_error: OnError) -> None:
        """Refuse changes with mistakes that can be found without reading rows.

        Raises:
            UnknownTableError: a change names a table that does not exist.
            ValueError: rows should be rejected, but there is no folder for them.
        """
        for change in changes:
            if change.table not in self._tables:
                raise UnknownTableError(change.table, near_matches(change.table, self._tables))
        if on_error == "reject" and self._rejects is None:
            raise ValueError("this database has no folder for rejected rows; open it with `rejects=FOLDER`")

    def commit(
        self,
        cursor: Cursor,
        changes: Sequence[Change],
        on_error: OnError,
        branch: str,
        receipt: Receipt | None = None,
        *,
        new_version: bool = False,
    ) -> Commit:
        """Apply all changes, in their order, in one transaction. Do nothing if an earlier commit has the same receipt.

        If no row has changed, there is no new version, unless `new_version` demands one.

        Raises:
            InvalidRowsError: rows have problems; nothing was changed.
            NoSuchBranchError: there is no such branch.
        """
        written: list[Path] = []

        def make(ledger: Ledger, tables_with_history: set[str]) -> tuple[Commit, TransactionResult]:
            receipts = Receipts(cursor)
            if receipt is not None and (made := receipts.version(receipt)) is not None:
                return Commit(made, (0,) * len(changes), repeated=True), TransactionResult()
            old = self._snapshots.newest if branch == MASTER else ledger.branch(branch).version
            target, version = self._target(cursor, ledger, branch, tables_with_history)
            rejects = self._rejects if on_error == "reject" else None
            transaction = _Transaction(cursor, self._tables, self.references, target, rejects)
            rows = tuple(transaction.make(change) for change in changes)
            changed = frozenset(
                change.table for change, count in zip(changes, rows, strict=True) if count or new_version
            )
            if branch == MASTER:
                self._refuse_violations(cursor, changed)
            if transaction.rejected:
                assert rejects is not None
                table = next(change.table for change in changes if isinstance(change, Insert))
                written.append(rejects.write(table, version, transaction.rejected))
            if receipt is not None and changed:
                receipts.record(receipt, {change.table for change in changes}, version)
            file = written[0] if written else None
            news = (CommitNews(branch, version, changed),) if changed else ()
            effects = transaction.effects if branch == MASTER else {}
            return Commit(version if changed else old, rows, len(transaction.rejected), file), TransactionResult(
                news, effects
            )

        try:
            commit = self._transact(cursor, make)
            if receipt is not None and receipt.replaces and not (any(commit.rows) or new_version or commit.repeated):
                # The position of a stream moves on, also if its last messages have changed nothing.
                with cursor.transaction():
                    Receipts(cursor).record(receipt, {change.table for change in changes}, commit.version)
            return commit
        except BaseException:
            for file in written:
                with suppress(OSError):
                    file.unlink()
            raise

    def create_branch(self, cursor: Cursor, name: str, base: int | None) -> Branch:
        """Create a branch based on a version of master.

        Raises:
            BranchConflictError: the name is not allowed, or there are too many branches.
            VersionGoneError: the version is not kept.
        """

        def create(ledger: Ledger, _: set[str]) -> tuple[Branch, TransactionResult]:
            branches, kept = ledger.branches(), ledger.kept()
            if not is_branch_name(name):
                raise BranchConflictError(name, "a name has up to 64 letters, digits and characters from _.-")
            if name.casefold() in {MASTER, *(known.casefold() for known in branches)}:
                raise BranchExistsError(name)
            if len(branches) >= self._branches_max:
                reason = f"there are {len(branches)} already (`database.max-branches`); delete one first"
                raise BranchConflictError(name, reason)
            if base is not None and base not in kept:
                raise VersionGoneError(base, kept[-1])
            branch = Branch(name, base or kept[-1], base or kept[-1])
            ledger.set_branch(branch)
            return branch, TransactionResult((CommitNews(name, branch.version, None),))

        return self._transact(cursor, create)

    def delete_branch(self, cursor: Cursor, name: str) -> Branch:
        """Remove a branch and its tables.

        Raises:
            NoSuchBranchError: there is no such branch.
        """

        def delete(ledger: Ledger, _: set[str]) -> tuple[Branch, TransactionResult]:
            branch = ledger.branch(name)
            Overlay(cursor, branch, self._tables).remove()
            ledger.remove_branch(name)
            return branch, TransactionResult((CommitNews(name, branch.version, None),))

        return self._transact(cursor, delete)

    def fast_forward(self, cursor: Cursor, name: str, expected: int | None) -> Branch:
        """Apply the changes of a branch to master. The branch is then based on the new version, without changes.

        Raises:
            BranchConflictError: master has changed since the branch was created, or the branch is not at version
                `expected`.
            InvalidRowsError: master would violate a constraint of the model.
        """

        def forward(ledger: Ledger, _: set[str]) -> tuple[Branch, TransactionResult]:
            branch, newest = ledger.branch(name), ledger.version()
            if branch.base != newest:
                reason = (
                    f"master was changed since: it is at version {newest}, and the branch is based on {branch.base}"
                )
                raise BranchConflictError(name, reason)
            if expected not in (None, branch.version):
                raise BranchConflictError(name, f"it is at version {branch.version}, not at {expected}")
            if branch.version == branch.base:
                return branch, TransactionResult()
            version = ledger.advance(self._keep)[-1]
            effects = Overlay(cursor, branch, self._tables).apply(version)
            self._refuse_violations(cursor, frozenset(self._tables))
            moved = Branch(name, version, version)
            ledger.set_branch(moved)
            news = CommitNews(MASTER, version, frozenset(effects)), CommitNews(name, version)
            return moved, TransactionResult(news, effects)

        return self._transact(cursor, forward)

    def _target(
        self, cursor: Cursor, ledger: Ledger, branch: str, tables_with_history: set[str]
    ) -> tuple[Trunk | Overlay, int]:
        """Return the rows of master or a branch that the commit changes, and their new version."""
        if branch == MASTER:
            version = ledger.advance(self._keep)[-1]
            return Trunk(cursor, version, tables_with_history), version
        known, version = ledger.branch(branch), ledger.advance_branch()
        ledger.set_branch(Branch(branch, known.base, version))
        return Overlay(cursor, known, self._tables, tables_with_history), version

    def _transact(self, cursor: Cursor, work: Callable[[Ledger, set[str]], tuple[T, TransactionResult]]) -> T:
        """Run `work` in a transaction, then commit and publish it unless it changed nothing.

        `work` receives the ledger and the names of the tables with a history, to which it adds new ones.
        """
        self._snapshots.prepare_ledger()
        # After a failure, the next commit reads the state from the database.
        known, self._state = self._state, None
        try:
            cursor.execute("BEGIN TRANSACTION")
            state = known or self._read_state(cursor)
            ledger, written_to = Ledger(cursor, self._clock, state.entries), set(state.tables_with_history)
            result, outcome = work(ledger, written_to)
            if not outcome.news:
                cursor.rollback()
                self._state = state
                return result
            kept, branches = ledger.kept(), ledger.branches()
            bases = sorted({branch.base for branch in branches.values()} - {*kept})
            leaving = self._compact(cursor, _versions_with_removals(state, outcome, kept[-1]), kept[0], bases)
            cursor.check_wanted()
            with self._snapshots.publishing(kept, branches, outcome.effects):
                cursor.execute("COMMIT")
        except BaseException:
            cursor.rollback()
            raise
        assert ledger.entries is not None
        self._state = WriterState(ledger.entries, frozenset(written_to), leaving)
        self.feed.tell(outcome.news)
        return result

    def _read_state(self, cursor: Cursor) -> WriterState:
        """Read the state from the database. Every kept version is assumed to have removed rows from every table."""
        entries, names = Ledger(cursor, self._clock).read(opened_ms=self.opened_ms), tables_with_history(cursor)
        return WriterState(entries, names, dict.fromkeys(names, frozenset({0, *entries.kept})))

    def _compact(
        self, cursor: Cursor, leaving: Mapping[str, frozenset[int]], oldest: int, bases: Sequence[int]
    ) -> Mapping[str, frozenset[int]]:
        """Delete removed rows that no kept version needs, and return the versions for which this remains to be done."""
        left = dict(leaving)
        for name, versions in leaving.items():
            if name in self._tables and min(versions, default=oldest + 1) <= oldest:
                compact(cursor, self._tables[name], oldest, bases)
                later = frozenset(version for version in versions if version > oldest)
                left[name] = later | {0} if bases else later
        return left

    def _refuse_violations(self, cursor: Cursor, changed: Set[str]) -> None:
        """Refuse changes that violate a constraint of the model."""
        for constraint in [constraint for constraint in self.constraints if constraint.tables & changed]:
            violations = [str(row[0]) for row in cursor.rows(constraint.sql)]
            if violations:
                table = min(constraint.tables & changed)
                raise InvalidRowsError(table, [RowProblem(0, "", constraint.sentence(violations))])


class _Transaction:
    """The changes of one commit."""

    def __init__(
        self,
        cursor: Cursor,
        tables: Mapping[str, TableSchema],
        references: Sequence[Reference],
        target: Trunk | Overlay,
        rejects: Rejects | None,
    ) -> None:
        self.rejected: list[RejectedRow] = []
        self.effects: dict[str, Effect] = {}
        self._cursor = cursor
        self._tables = tables
        self._references = references
        self._target = target
        self._rejected_max = rejects.rows_max if rejects else None

    def make(self, change: Change) -> int:
        """Apply one change, and return the number of rows that it added or removed."""
        table = self._tables[change.table]
        self._target.prepare(table)
        if isinstance(change, Delete):
            return self._delete(table, change.condition)
        return self._insert(table, change)

    def _delete(self, table: TableSchema, condition: Condition) -> int:
        removed = self._target.delete_rows(table, condition)
        self._note(table, removed=removed)
        return removed

    def _note(self, table: TableSchema, added: int = 0, removed: int = 0) -> None:
        self.effects[table.name] = self.effects.get(table.name, Effect()).plus(added, removed)

    def _insert(self, table: TableSchema, insert: Insert) -> int:
        pointing = [reference for reference in self._references if reference.target == table.name]
        source = self._target.source(table)
        staging = Staging(self._cursor, table, pointing, source, self._target, rejected_max=self._rejected_max)
        try:
            count = staging.fill(insert)
            self.rejected += sorted(staging.rejected, key=lambda rejected: rejected.row)
            if count:
                if table.key:
                    self._delete(table, _of_batch(table))
                if not staging.direct:
                    self._target.insert_rows(table, BATCH)
                self._note(table, added=count)
        finally:
            with suppress(DatabaseError):
                staging.clear()
        return count


def _versions_with_removals(
    state: WriterState, outcome: TransactionResult, version: int
) -> Mapping[str, frozenset[int]]:
    """Return the versions that removed rows, including the new one."""
    now = {name for name, effect in outcome.effects.items() if effect.removed}
    return {**state.leaving, **{name: state.leaving.get(name, frozenset()) | {version} for name in now}}


def _of_batch(table: TableSchema) -> Condition:
    """Return the condition that selects the rows whose keys are in the batch."""
    same = " AND ".join(f"batch.{quote(c)} = {quote(table.name)}.{quote(c)}" for c in table.key)
    return Condition(f"EXISTS (SELECT 1 FROM {BATCH} AS batch WHERE {same})")  # noqa: S608 - quoted
