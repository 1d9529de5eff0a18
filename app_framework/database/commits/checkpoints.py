"""The schedule of checkpoints. They keep the log of a file short, free removed rows, and compress rows in memory.

They do not free DuckDB's records of released buffers, which are outside its memory limit. It purges each of its eight
queues of them at about 10 MB, so a node that only replaces rows still grows by some tens of megabytes.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import closing
from typing import TYPE_CHECKING

from app_framework._internal.tabular.errors import EngineError
from app_framework.database.commits.compression import QUIET_S, Compression
from app_framework.database.engine.memory_guard import MemoryGuard
from app_framework.database.versions.history import HIDDEN_ROW_BYTES, PREFIX, Effect, rewrite_rows

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor, Engine

TRANSACTIONS_MAX = 1_000
IDLE_S = 3.0
"""The time without a job after which the writer is idle."""
IDLE_TRANSACTIONS_MIN = 100
IDLE_LOG_BYTES_MIN = 1_000_000
"""A shorter log is replayed at once. Without a minimum, every rare commit would write its row group again."""
ROWS_MAX = 1_000_000
"""The number of removed rows after which their memory is freed."""
REMOVED_ROW_BYTES = 16_384
"""The most memory that a removed row keeps until the next checkpoint. The engine cannot move it to the disk."""
HELD_SHARE_MAX = 0.25
"""The share of the memory limit that may wait for a checkpoint."""
RETRY_TRANSACTIONS_MIN = 4
_DELETION = re.compile(r'(?:WITH removed AS \()?DELETE FROM (?P<table>\w+\.(?:\w+|(?:"[^"]*")+))')


class Checkpoints:
    """Decides when the writer makes a checkpoint.

    Args:
        engine: the engine of the database.
        log_bytes_max: the growth of the log after which a checkpoint is due.
        compression: knows when rows in memory need one.
        guard: keeps memory free for it.
    """

    def __init__(self, engine: Engine, log_bytes_max: int, compression: Compression, guard: MemoryGuard) -> None:
        self._engine = engine
        self._compression = compression
        self._guard = guard
        self._log_bytes_max = log_bytes_max
        self._log_bytes_left = 0
        self._transactions = 0
        self._rows = 0
        self._held_bytes = 0  # an estimate of the memory that a checkpoint would free
        self._prevented = 0  # how often in a row readers have prevented a checkpoint

    def count_transaction(self, effects: Mapping[str, Effect]) -> None:
        """Take note of a committed transaction."""
        self._transactions += 1
        self._compression.note_commit()
        for table, effect in effects.items():
            self._rows += effect.removed
            self._held_bytes += REMOVED_ROW_BYTES * effect.removed
            self._compression.count_rows(table, effect.added)

    def count_widened(self, rows: int) -> None:
        """Take note of rows that have got the hidden columns, whose memory only a checkpoint frees."""
        self._held_bytes += HIDDEN_ROW_BYTES * rows
        self._compression.count_widened(rows)

    @property
    def is_urgent(self) -> bool:
        """Whether commits may run out of memory without a checkpoint."""
        return self._held_bytes > HELD_SHARE_MAX * self._engine.memory_limit

    def is_due(self, cursor: Cursor, idle_s: float) -> bool:
        """Return whether a checkpoint should be made. A writer that has had no job for some time makes it earlier."""
        is_postponed = self._compression.is_postponed(idle_s) and not (self.is_urgent or self._prevented)
        if self._is_needed(is_idle=idle_s >= IDLE_S) and not is_postponed:
            return True
        return not self._prevented and self._compression.is_due(idle_s) and self._guard.has_room(cursor)

    def find_delay_s(self) -> float | None:
        """Return the time after which a checkpoint may be due without a further commit; None if none will be."""
        if self._compression.is_wanted and not self._prevented:
            return QUIET_S
        return IDLE_S if self._is_needed(is_idle=True) else None

    def make(self) -> None:
        """Make a checkpoint. If readers prevent it, it is retried soon; if the disk does, after as many changes."""
        self._transactions = self._rows = self._held_bytes = 0
        try:
            with self._guard.watching():
                self._prevented = 0 if self._engine.checkpoint() else self._prevented + 1
        finally:
            self._log_bytes_left = self._engine.log_bytes
        if not self._prevented:
            self._compression.forget_rows()

    def recover_memory(self, cursor: Cursor) -> None:
        """Free the memory and the rows that a transaction still holds after it has run out of memory.

        DuckDB's rollback misses the rows that a DELETE was marking when it failed. They can be read, but not deleted
        until the file is opened again. Without a file, their table has to be copied.
        """
        if not self._engine.is_new:
            self._engine.reopen("a commit has run out of memory")
        elif deletion := _DELETION.match(cursor.exhausted_by):
            self.make()
            with self._engine.checkpointing(), closing(self._engine.cursor()) as own:
                _copy_rows(own, deletion["table"])
        self.make()

    def _is_needed(self, *, is_idle: bool) -> bool:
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


def _copy_rows(cursor: Cursor, stored: str) -> None:
    """Replace a stored table with a copy. The failed transaction may have created it, or given it its history."""
    try:
        with cursor.transaction():
            rewrite_rows(cursor, stored)
    except EngineError as error:
        if error.kind != "binding":
            raise
        if stored.startswith(with_history := f'main."{PREFIX}'):
            plain = 'main."' + stored.removeprefix(with_history)
            cursor.execute(f"CREATE OR REPLACE TABLE {plain} AS FROM {plain}")
