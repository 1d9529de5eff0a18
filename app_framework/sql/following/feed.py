"""Feed that reads only the changed rows of a table in PostgreSQL, and regularly proves that it has missed none."""

from __future__ import annotations

import logging
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from typing import Any, Literal

from sqlalchemy import Connection, text
from sqlalchemy.exc import SQLAlchemyError
from typing_extensions import override

from app_framework.database.database import Database
from app_framework.database.errors import EngineError
from app_framework.database.feeding.row_copy import KEYS_MAX
from app_framework.database.model.changes import Delete
from app_framework.database.model.keys import with_keys
from app_framework.sql.copying.table_feed import SqlTableFeed
from app_framework.sql.copying.table_query import OutdatedSnapshotError, PostgresQuery, SourceUnavailableError
from app_framework.sql.following.catalogue import Recording, quote_table, read_fingerprint, read_recording
from app_framework.sql.following.checksum import write_checksums
from app_framework.sql.following.records import (
    CopiedChanges,
    add_running,
    changed_since,
    read_keys,
    read_position,
    remove_old_records,
)

_logger = logging.getLogger(__name__)

REMOVED_EVERY_S = 3_600.0
COMPARED_AGAIN_S = 300.0
"""The longest backoff after a comparison that has failed."""


@dataclass(frozen=True, slots=True)
class FollowSettings:
    """The settings of a table that follows."""

    table: str  # the followed table, as `follows` names it
    keep_s: float  # the time for which records are retained
    compare_every_s: float  # the time between two comparisons with the source; 0 for none


@dataclass(frozen=True, slots=True)
class _SourceState:
    """The state of the source whose rows the table has."""

    changes: CopiedChanges
    relations: Sequence[int]  # the tables and views that the query reads
    catalogue: str  # their fingerprint


class FollowingFeed(SqlTableFeed):
    """Keeps a table equal to a query with one row for each row of a followed table.

    Args:
        table: the name of the table.
        query: the query.
        every_s: the interval between two polls of the database.
        database: the analytic database.
        settings: the followed table, and the intervals.
    """

    _query: PostgresQuery

    def __init__(
        self, table: str, query: PostgresQuery, every_s: float, database: Database, settings: FollowSettings
    ) -> None:
        super().__init__(table, query, every_s, database, settings.table)
        self._settings = settings
        self._sql_name = quote_table(settings.table)
        self._copied: _SourceState | None = None
        self._recording: Recording | None = None  # as of the copied state
        self._next_removal_s = 0.0
        self._next_comparison_s = 0.0
        self._failed_comparison = ""
        self._may_read_all = True  # whether a failure to read the changed rows is handled by reading all

    @override
    def _continue(self, position: Mapping[str, Any]) -> bool:
        if not super()._continue(position):
            return False
        if "catalogue" in position:  # version 0.2 has not looked at it, and may have missed changes
            changes = CopiedChanges(**position["changes"])
            self._copied = _SourceState(changes, position["relations"], position["catalogue"])
            self.last_agreement = datetime.fromisoformat(position["agreed"])
            age_s = max(0.0, (datetime.now(UTC) - self.last_agreement).total_seconds())
            self._next_comparison_s = time.monotonic() + self._settings.compare_every_s - age_s
        return True

    @override
    def _poll_interval_s(self) -> float:
        if not self._settings.compare_every_s:
            return self._every_s
        return min(self._every_s, max(0.0, self._next_comparison_s - time.monotonic()))

    @override
    def _take(self) -> str:
        self._remove_old_records()
        try:
            self._look()
        except Exception:
            if self._failed_comparison:  # perhaps for the same reason, so it is retried as soon as this works
                self._next_comparison_s = 0.0
            raise
        if self._settings.compare_every_s and time.monotonic() >= self._next_comparison_s:
            self._compare()
        assert self._recording is not None, "each look reads it"
        return self._recording.gap or self._failed_comparison

    def _compare(self) -> None:
        """Compare the table with its source, and copy the rows again if they differ. A failure stops no changes."""
        try:
            if not self._look("checksum"):
                self._look("rows")
        except OutdatedSnapshotError:
            raise
        except self.expected as error:
            self._check_wanted()
            self._failed_comparison = f"the comparison with the source has failed: {error}"
            self._next_comparison_s = time.monotonic() + min(self._settings.compare_every_s, COMPARED_AGAIN_S)

    def _look(self, compared: Literal["", "checksum", "rows"] = "") -> bool:
        """Commit all changes since the last look, and return whether the table is known to equal its source.

        The changes and the comparison are read from one snapshot, so concurrent writers cause no difference.
        """
        began = datetime.now(UTC)
        table = self._database.tables[self.table]
        keys = None
        changed = None
        everything = None
        checksums = None
        try:
            with ExitStack() as opened:
                with self._query.snapshot() as connection:
                    state, recording = self._read_state(connection)
                    keys = self._read_keys(connection, state, recording)
                    self._reads_all |= bool(compared) or keys is None
                    if keys and self._copied is not None:
                        where = changed_since(recording.source, self._copied.changes, table)
                        changed = self._read_rows(connection, opened, where)
                    if keys is None or compared == "rows":
                        everything = self._read_rows(connection, opened)
                        relations = self._query.relations_read(connection)
                        state = _SourceState(
                            state.changes, relations, read_fingerprint(connection, self._sql_name, relations)
                        )
                    elif compared and (
                        checksums := write_checksums(self._query.sql, self._query.columns(connection), table)
                    ):
                        expected = self._query.read_row(connection, checksums.source)
                if keys and changed is not None:
                    outdated = Delete(self.table, with_keys(table, [(key,) for key in keys]))
                    self._commit([[outdated, *changed.inserts()]], self._position(state, self.last_agreement or began))
                if everything is not None:
                    count = everything.count
                    commits = self._commits_for(everything)
                    self._commit(commits, self._position(state, began), even_if_equal=keys is None)
                    if commits and keys is not None:
                        differed = "table %r differed from its source, which has %s rows, and was copied again"
                        _logger.warning(differed, self.table, f"{count:,}")
        except (SourceUnavailableError, EngineError) as error:
            if not keys or compared or not self._may_read_all or isinstance(error, OutdatedSnapshotError):
                raise
            # A record can have a key of another type, from a renamed table that once had the name of this one.
            self._check_wanted()
            self._may_read_all = False
            return self._read_all()
        self._adopt(state, recording)
        agrees = everything is not None or (checksums is not None and self._query_table(checksums.table) == expected)
        if agrees:
            self.last_agreement = began
            self._failed_comparison = ""
            self._next_comparison_s = time.monotonic() + self._settings.compare_every_s
        return agrees

    def _read_all(self) -> bool:
        """Look as if the table had no position. After a failure, the next look begins at the position again."""
        copied, self._copied = self._copied, None
        try:
            return self._look()
        finally:
            self._copied = self._copied or copied

    def _read_state(self, connection: Connection) -> tuple[_SourceState, Recording]:
        """Return the state that the snapshot of a connection has."""
        copied = self._copied
        changes, is_standby = read_position(connection)
        if is_standby:
            changes = add_running(connection, changes, copied.changes if copied else None)
            self._query.renew_snapshot(connection)
        relations = copied.relations if copied else ()
        state = _SourceState(changes, relations, read_fingerprint(connection, self._sql_name, relations))
        if self._recording is not None and copied is not None and state.catalogue == copied.catalogue:
            return state, self._recording
        key = self._database.tables[self.table].key[0]
        return state, read_recording(connection, self._sql_name, self._settings.table, key)

    def _read_keys(self, connection: Connection, state: _SourceState, recording: Recording) -> Sequence[str] | None:
        """Return the keys of the rows that have changed; None if all rows have to be read."""
        if self._copied is None:
            return None
        if not state.changes.continues(self._copied.changes):
            reason = "PostgreSQL was restarted, restored or replaced"
        elif state.catalogue != self._copied.catalogue:
            reason = "the definition, storage or triggers of its source have changed"
        else:
            return (
                read_keys(connection, recording.source, self._copied.changes, KEYS_MAX) if recording.is_readable else ()
            )
        _logger.info("table %r is compared with all rows, because %s", self.table, reason)
        return None

    def _adopt(self, state: _SourceState, recording: Recording) -> None:
        """Remember a state whose rows are committed."""
        if recording.warning and recording.warning != self.warning:
            _logger.warning("table %r: %s", self.table, recording.warning)
        self._copied, self._recording, self.warning, self._may_read_all = state, recording, recording.warning, True

    def _position(self, state: _SourceState, agreed: datetime) -> dict[str, object]:
        """Return a state as the database keeps it."""
        return {**asdict(state), "agreed": agreed.isoformat()}

    def _query_table(self, sql: str) -> tuple[object, ...]:
        return tuple(self._database.submit_background(lambda cursor: cursor.rows(sql)).result()[0])

    def _remove_old_records(self) -> None:
        """Remove old records of changes once an hour, unless another node has done it."""
        if time.monotonic() < self._next_removal_s:
            return
        with self._query.snapshot() as connection:
            _, is_standby = read_position(connection)
        self._next_removal_s = time.monotonic() + REMOVED_EVERY_S
        if is_standby:
            return
        try:
            with self._query.database.engine.begin() as connection:
                connection.execute(text("SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE"))
                remove_old_records(connection, self._settings.keep_s)
        except SQLAlchemyError as error:
            reason = str(getattr(error, "orig", None) or error).partition("\n")[0]
            _logger.warning("old records of changes cannot be removed from app_framework.changes: %s", reason)
