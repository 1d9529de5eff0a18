"""Holds keep removed rows beyond the retained versions, for readers that correct a result instead of reading all rows.

A hold is like a replication slot of PostgreSQL, and is likewise given up when it costs too much.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from weakref import WeakSet

from app_framework._internal.clock import Clock
from app_framework.database.versions.history import LastChanges

HELD_ROWS_MAX = 100_000
HELD_MAX_S = 3_600.0


@dataclass(eq=False)
class Hold:
    """A request to keep the rows that are removed after a version. It ends with the last reference to it."""

    version: int
    removed_before: Mapping[str, int]  # for each of its tables, the rows that had been removed when it began
    keeps_since_s: float | None = None  # the time since which it keeps rows


class Holds:
    """The holds of one database. Any thread may use them.

    Args:
        opened: the newest version when the database was opened.
        changes: returns the changes of a table.
        clock: measures the age of holds.
    """

    def __init__(self, opened: int, changes: Callable[[str], LastChanges], clock: Clock) -> None:
        self._opened = opened
        self._changes = changes
        self._clock = clock
        self._holds = WeakSet[Hold]()
        self._horizons: dict[str, int] = {}
        self._lock = threading.Lock()

    def add(self, tables: Iterable[str], version: int) -> Hold:
        """Keep the rows that are removed from some tables after a recent version."""
        hold = Hold(version, {table: self._changes(table).rows_removed for table in tables})
        with self._lock:
            self._holds.add(hold)
        return hold

    def has_rows(self, table: str, version: int) -> bool:
        """Return whether all rows that were removed after a version are there, for reads that have already begun."""
        return version >= self._opened and version >= min(self._horizons.get(table, 0), self._changes(table).removed)

    def expires_soon(self, hold: Hold) -> bool:
        """Return whether half of the time of a hold is over."""
        return hold.keeps_since_s is not None and self._clock.monotonic_s() - hold.keeps_since_s > HELD_MAX_S / 2

    def advance_horizon(self, table: str, oldest: int) -> int:
        """Return the version up to which the writer may delete removed rows. `oldest` is the oldest retained one."""
        changes = self._changes(table)
        now_s = self._clock.monotonic_s()
        horizon = oldest
        with self._lock:
            for hold in [hold for hold in self._holds if table in hold.removed_before]:
                if hold.keeps_since_s is None and changes.removed > hold.version:
                    hold.keeps_since_s = now_s
                is_old = hold.keeps_since_s is not None and now_s - hold.keeps_since_s > HELD_MAX_S
                if is_old or changes.rows_removed - hold.removed_before[table] > HELD_ROWS_MAX:
                    self._holds.discard(hold)
                else:
                    horizon = min(horizon, hold.version)
            self._horizons[table] = max(horizon, self._horizons.get(table, 0))
            return self._horizons[table]
