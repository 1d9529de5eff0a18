"""The versions of the data, and reads of exactly one version while commits go on."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from types import MappingProxyType
from typing import TYPE_CHECKING

from app_framework._internal.clock import Clock
from app_framework._internal.recent import RecentValues
from app_framework.database.errors import VersionGoneError
from app_framework.database.model.schema import TableSchema
from app_framework.database.versions.branches import MASTER, Overlay
from app_framework.database.versions.hidden_keys import HiddenKeys
from app_framework.database.versions.history import (
    UNCHANGED,
    DataView,
    Effect,
    LastChanges,
    changes_since,
    tables_with_history,
    view_at,
)
from app_framework.database.versions.holds import Holds
from app_framework.database.versions.reviews import LastWrites
from app_framework.database.versions.version import Branch, Ledger

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

WANTED_MAX = 10_000
BRANCH_VIEWS_MAX = 64
REPORTED_MAX = 16_384
"""The number of reported versions of following branches that a node remembers."""
QUIET_S = 1.0
"""The time after a commit in which another one is likely. Reads then use a transaction, to avoid running twice."""


class Snapshots:
    """Lets each reader see one version, without waiting for the writer.

    A read of the newest version first runs without a transaction. Two counters then show whether a commit was made in
    the meantime. If not, the read saw the newest version. Otherwise, and for older versions or soon after a commit, it
    runs in a transaction, which keeps the state of its first statement.

    Args:
        retained: the versions that can be read, newest last.
        branches: the branches by name.
        tables: all tables.
        clock: the time of commits.

    Attributes:
        opened: the newest version when the database was opened.
        changes: the changes of master's tables since the database was opened. The changes of a commit are added before
            its rows can be read.
        holds: the readers that need removed rows for longer than their versions are retained.
        prepare_ledger: creates a ledger that was postponed. Call it before a transaction that uses the ledger.
    """

    def __init__(
        self,
        retained: tuple[int, ...],
        branches: Mapping[str, Branch],
        tables: Mapping[str, TableSchema],
        clock: Clock,
    ) -> None:
        self.retained = retained
        self.opened = retained[-1]
        self.branches = branches
        self.changes: Mapping[str, LastChanges] = MappingProxyType({})
        self.holds = Holds(retained[-1], lambda table: self.changes.get(table, UNCHANGED), clock)
        self.prepare_ledger: Callable[[], None] = lambda: None
        self._tables = tables
        self._clock = clock
        self._published_s = -QUIET_S
        self._begun = 0
        self._ended = 0
        self._wanted: list[int] = []  # the first version of each block of `keeping`
        self._opened = retained[-1]
        self._hidden_keys = {name: HiddenKeys(branch, is_new=False) for name, branch in branches.items()}
        self._reported = RecentValues[tuple[str, int], bool](REPORTED_MAX)
        self._branch_views = RecentValues[tuple[Branch, int], DataView](BRANCH_VIEWS_MAX)

    @property
    def newest(self) -> int:
        """The newest version."""
        return self.retained[-1]

    @property
    def is_quiet(self) -> bool:
        """Whether the last commit was so long ago that another one is unlikely."""
        return self._clock.monotonic_s() - self._published_s >= QUIET_S

    def read[T](
        self, cursor: Cursor, job: Callable[[DataView], T], version: int | None = None, branch: str = MASTER
    ) -> T:
        """Run a job whose statements all see one version.

        Args:
            cursor: the cursor for the job.
            job: reads from a view. It may run twice.
            version: the version to read; by default the newest one.
            branch: the branch to read. Versions from before its last own change are gone.

        Raises:
            VersionGoneError: the version is not retained.
            NoSuchBranchError: there is no such branch.
        """
        begun = self._begun
        newest = self.newest
        quiet = begun == self._ended and self.is_quiet
        if quiet and branch == MASTER and version in (None, newest):
            result = job(DataView(newest))
            if begun == self._begun:
                return result
        self.prepare_ledger()
        with cursor.snapshot():
            return job(self.view(cursor, version, branch))

    def note_report(self, branch: str, version: int) -> int:
        """Remember that a caller gets a version of a branch, with which it may ask for a fast-forward. Return it."""
        if branch != MASTER:
            self._reported.keep((branch, version), value=True)
        return version

    def has_reported(self, branch: str, version: int) -> bool:
        """Return whether `note_report` has got a version of a branch since the start, and not too long ago."""
        return bool(self._reported.get((branch, version)))

    def read_changes[T](self, cursor: Cursor, job: Callable[[DataView], T], since: int) -> T:
        """Run a job over the rows of master that were added or removed since a version.

        Args:
            cursor: the cursor for the job.
            job: reads from a view that has only such rows, for each table with a history.
            since: the version.

        Raises:
            VersionGoneError: the version is not retained, so the rows removed since then are unknown.
        """
        self.prepare_ledger()
        with cursor.snapshot():
            retained = Ledger(cursor, self._clock).retained()
            if since not in retained:
                raise VersionGoneError(since, retained[-1])
            return job(changes_since(cursor, self._tables, since, retained[-1]))

    @contextmanager
    def keeping(self) -> Iterator[None]:
        """Ask the writer to keep the newest version and later ones during a block, for several reads of one moment."""
        self._wanted.append(version := self.newest)
        try:
            yield
        finally:
            self._wanted.remove(version)

    def count_wanted(self) -> int:
        """Return how many of the newest versions readers are `keeping`."""
        oldest = min(self._wanted.copy(), default=None)
        return 0 if oldest is None else min(sum(version >= oldest for version in self.retained), WANTED_MAX)

    @contextmanager
    def pinned(self, cursor: Cursor) -> Iterator[tuple[int, ...]]:
        """Read the newest version inside the block, in a transaction that is committed. Yield the retained versions."""
        self.prepare_ledger()
        with cursor.transaction():
            yield Ledger(cursor, self._clock).retained()

    @contextmanager
    def publishing(
        self,
        retained: tuple[int, ...],
        branches: Mapping[str, Branch],
        effects: Mapping[str, Effect],
        renewed: Collection[str] = (),
    ) -> Iterator[None]:
        """Announce a commit before the block runs it, and publish its versions and branches afterwards.

        Earlier findings about the hidden rows of `renewed` branches are forgotten.
        """
        before = self.changes
        first = self.newest + 1
        after = {
            name: before.get(name, UNCHANGED).plus(effect, retained[-1], first) for name, effect in effects.items()
        }
        self.changes = MappingProxyType({**before, **after})
        self._begun += 1
        try:
            yield
            self.retained = retained
            self.branches = branches
            known = self._hidden_keys | {
                name: HiddenKeys(branch, is_new=False) for name, branch in branches.items() if name in renewed
            }
            self._hidden_keys = {
                name: known.get(name) or HiddenKeys(branch, is_new=True) for name, branch in branches.items()
            }
        except BaseException:
            self.changes = before
            raise
        finally:
            self._published_s = self._clock.monotonic_s()
            self._ended += 1

    def refresh(self, cursor: Cursor) -> None:
        """Read the versions and branches from the database."""
        ledger = Ledger(cursor, self._clock)
        retained = ledger.retained()
        # A commit that failed may have reached the disk all the same, and may have changed any table.
        unknown = dict.fromkeys(tables_with_history(cursor), Effect(1, 1)) if retained[-1] != self.newest else {}
        branches = LastWrites.read(cursor).add_tokens(ledger.branches())
        with self.publishing(retained, branches, unknown, renewed=branches):
            pass

    def view(self, cursor: Cursor, version: int | None = None, branch: str = MASTER) -> DataView:
        """Return the tables of a version. This must be the first statement of a transaction.

        Raises:
            VersionGoneError: the version is not retained.
            NoSuchBranchError: there is no such branch.
        """
        if branch != MASTER:
            return self._view_branch(cursor, version, branch)
        retained = Ledger(cursor, self._clock).retained()
        if version is None or version == retained[-1]:
            return DataView(retained[-1])
        if version not in retained:
            raise VersionGoneError(version, retained[-1])
        return view_at(cursor, self._tables, version)

    def _view_branch(self, cursor: Cursor, version: int | None, name: str) -> DataView:
        ledger = Ledger(cursor, self._clock)
        ended = self._ended
        branch = self.branches.get(name)
        retained = ledger.retained()
        is_settled = ended == self._begun  # otherwise, the transaction may have begun on either side of a commit
        if branch is None or not is_settled:
            branch = ledger.branch(name)
        if version not in (None, branch.version):
            earlier = branch.list_states(retained).get(version or 0)
            if earlier is None:
                raise VersionGoneError(version or 0, branch.version)
            branch = earlier
        if not is_settled or (view := self._branch_views.get((branch, ended))) is None:
            view = Overlay(cursor, branch, self._tables).view(
                retained[-1], self._find_change, self._hidden_keys.get(name)
            )
            if is_settled:
                self._branch_views.keep((branch, ended), view)
        return view

    def _find_change(self, table: str) -> int:
        """Return a version from which on a table of master is unchanged."""
        return self.changes.get(table, UNCHANGED).last or self._opened
