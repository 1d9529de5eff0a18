"""The schedule of checkpoints. They keep the log short, which a start after a crash replays, and free removed rows."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from app_framework.database.versions.history import Effect

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Engine

TRANSACTIONS_MAX = 1_000
IDLE_TRANSACTIONS_MIN = 100
IDLE_LOG_BYTES_MIN = 1_000_000
"""A shorter log is replayed at once. Without a minimum, every rare commit would write its row group again."""
ROWS_MAX = 1_000_000
"""The number of removed rows after which their memory is freed. In memory, added rows count too, to be compressed."""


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

    def count_transaction(self, effects: Mapping[str, Effect]) -> None:
        """Take note of a committed transaction."""
        self._transactions += 1
        self._rows += sum(each.removed + (each.added if self._engine.is_new else 0) for each in effects.values())

    def is_due(self, *, is_idle: bool) -> bool:
        """Return whether a checkpoint should be made. An idle writer makes it earlier."""
        if self._engine.has_automatic_checkpoints:
            return False
        grown = self._engine.log_bytes - self._log_bytes_left
        if is_idle and (self._transactions >= IDLE_TRANSACTIONS_MIN or grown >= IDLE_LOG_BYTES_MIN):
            return True
        return self._transactions >= TRANSACTIONS_MAX or self._rows >= ROWS_MAX or grown >= self._log_bytes_max

    def make(self) -> None:
        """Make a checkpoint. If it fails, the next one is due after as many changes again."""
        self._transactions = self._rows = 0
        try:
            self._engine.checkpoint()
        finally:
            self._log_bytes_left = self._engine.log_bytes
