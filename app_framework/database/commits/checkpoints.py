"""The schedule of checkpoints. They keep the log short, which a start after a crash replays, and free removed rows."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import closing
from typing import TYPE_CHECKING

from app_framework.database.versions.history import Effect, rewrite_rows

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor, Engine

TRANSACTIONS_MAX = 1_000
IDLE_TRANSACTIONS_MIN = 100
IDLE_LOG_BYTES_MIN = 1_000_000
"""A shorter log is replayed at once. Without a minimum, every rare commit would write its row group again."""
ROWS_MAX = 1_000_000
"""The number of removed rows after which their memory is freed. In memory, added rows count too, to be compressed."""
REMOVED_ROW_BYTES = 16_384
"""The most memory that a removed row keeps until the next checkpoint. The engine cannot move it to the disk."""
HELD_SHARE_MAX = 0.25
"""The share of the memory limit that may wait for a checkpoint."""
RETRY_TRANSACTIONS_MIN = 4
_DELETION = re.compile(r'DELETE FROM (?P<table>\w+\.(?:\w+|(?:"[^"]*")+))')


class Checkpoints:
    """Decides when the writer makes a checkpoint.

    Args:
        engine: the engine of the database.
        log_bytes_max: the growth of the log after which a checkpoint is due.
    """

    def __init__(self, engine: Engine, log_bytes_max: int) -> None:
        self._engine = engine
        self._log_bytes_max = log_bytes_max
        self._log_bytes_left = 0
        self._transactions = 0
        self._rows = 0
        self._held_bytes = 0  # an estimate of the memory that a checkpoint would free
        self._prevented = 0  # how often in a row readers have prevented a checkpoint

    def count_transaction(self, effects: Mapping[str, Effect]) -> None:
        """Take note of a committed transaction."""
        self._transactions += 1
        self._rows += sum(each.removed + (each.added if self._engine.is_new else 0) for each in effects.values())
        self.count_memory(REMOVED_ROW_BYTES * sum(each.removed for each in effects.values()))

    def count_memory(self, held_bytes: int) -> None:
        """Take note of memory that only a checkpoint frees."""
        self._held_bytes += held_bytes

    @property
    def is_urgent(self) -> bool:
        """Whether commits may run out of memory without a checkpoint."""
        return self._held_bytes > HELD_SHARE_MAX * self._engine.memory_limit

    def is_due(self, *, is_idle: bool) -> bool:
        """Return whether a checkpoint should be made. An idle writer makes it earlier."""
        if self.is_urgent:
            return True
        if self._prevented:  # each attempt delays commits, so they become rarer while a long read goes on
            return is_idle or self._transactions >= min(RETRY_TRANSACTIONS_MIN**self._prevented, TRANSACTIONS_MAX)
        if self._engine.has_automatic_checkpoints:
            return False
        grown = self._engine.log_bytes - self._log_bytes_left
        if is_idle and (self._transactions >= IDLE_TRANSACTIONS_MIN or grown >= IDLE_LOG_BYTES_MIN):
            return True
        return self._transactions >= TRANSACTIONS_MAX or self._rows >= ROWS_MAX or grown >= self._log_bytes_max

    def make(self) -> None:
        """Make a checkpoint. If readers prevent it, it is repeated soon; if the disk does, after as many changes."""
        self._transactions = self._rows = self._held_bytes = 0
        try:
            self._prevented = 0 if self._engine.checkpoint() else self._prevented + 1
        finally:
            self._log_bytes_left = self._engine.log_bytes

    def recover_memory(self, cursor: Cursor) -> None:
        """Free the memory and the rows that a transaction still holds after it has run out of memory.

        DuckDB's rollback misses the rows that a DELETE was marking when it failed. They can be read, but not deleted
        until the file is opened again. Without a file, their table has to be copied.
        """
        if not self._engine.is_new:
            self._engine.reopen("a commit has run out of memory")
        elif deletion := _DELETION.match(cursor.exhausted_by):
            self.make()
            with self._engine.checkpointing(), closing(self._engine.cursor()) as own, own.transaction():
                rewrite_rows(own, deletion["table"])
        self.make()
