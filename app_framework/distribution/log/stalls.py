"""An entry that this node cannot apply. It is never skipped, because other nodes may have applied it."""

from __future__ import annotations

from dataclasses import dataclass, replace

from app_framework._internal.backoff import backoff_delay
from app_framework._internal.concurrency.background import loop_time_s
from app_framework.database.errors import DamagedDatabaseError, DiskFullError, InvalidRowsError, ResultTooLargeError

FIRST_DELAY_S = 1.0
LONGEST_DELAY_S = 60.0
_CAUSES: dict[type[Exception], str] = {
    ResultTooLargeError: (
        "that needs more memory than `database.memory-limit` allows. Raise the limit, and restart the node"
    ),
    DiskFullError: "its disk is full. Free up disk space",
    DamagedDatabaseError: "its database file is damaged. Stop the node, and move the file away with its .wal file",
    InvalidRowsError: (
        "its model refuses rows of the log, and the node has logged why. Correct them through another node. If they are"
        " valid beside newer rows of a table with a source, and that table is behind too, start the node with an empty"
        " disk. That deletes what only this node has, such as its local tables"
    ),
}
"""The error itself may quote rows, and all readers of the cluster's status get these texts."""


@dataclass(frozen=True, slots=True)
class FailedEntry:
    """The failure of the last attempt to apply an entry."""

    number: int
    error: Exception
    is_load: bool  # whether the node was loading tables as they are after this entry
    retries: int = 0
    due_s: float = 0.0  # the earliest time of the next attempt

    def postpone(self, before: FailedEntry | None) -> FailedEntry:
        """Return the failure with the time of the next attempt. Only a lack of memory delays that.

        It makes the database open its file again, which interrupts queries.
        """
        if not isinstance(self.error, ResultTooLargeError):
            return self
        retries = before.retries + 1 if before else 0
        delay_s = backoff_delay(FIRST_DELAY_S, LONGEST_DELAY_S, retries=retries)
        return replace(self, retries=retries, due_s=loop_time_s() + delay_s)

    def check_due(self) -> None:
        """Raise the error again, unless the next attempt is due."""
        if loop_time_s() < self.due_s:
            raise self.error.with_traceback(None)

    def describe(self) -> str:
        """Return the entry, the cause and a hint."""
        action = f"load its rows as of entry {self.number}" if self.is_load else f"apply entry {self.number}"
        unknown = f"it fails with {type(self.error).__name__}, and the node has logged why"
        cause = next((text for kind, text in _CAUSES.items() if isinstance(self.error, kind)), unknown)
        return f"it cannot {action} of the log: {cause}"
