"""The compression of rows in memory. Texts then take a tenth of the space, and a third of the time of a scan.

DuckDB compresses them only in an explicit checkpoint, which takes about as long as loading them did. It cannot be
limited to some rows, or stopped. Queries go on during it, but a commit waits for its end. So it begins when the
database is idle.
"""

from __future__ import annotations

import math
import time
from collections import Counter
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Engine
    from app_framework.database.engine.query_pool import QueryPool

UNCOMPRESSED_ROWS_MAX = 100_000
"""The number of rows from which a checkpoint is worthwhile."""
MEMORY_BYTES_MIN = 128_000_000
"""A lower memory limit is filled faster than `MemoryGuard` can react."""
FIRST_QUERY_S = 1.0
"""The time after the start that is left to the first query."""
QUIET_S = 0.25
"""The time without queries and commits that counts as idle."""
BRIEF_ROWS_MAX = 250_000
"""A checkpoint of at most so many rows is too short for a commit to wait noticeably."""
LONG_QUIET_S = 12.0
"""A longer one waits until commits have stopped for this time, which exceeds the gaps of most feeds."""
SHORT_WAIT_S = 5.0
"""The longest wait for a gap in queries, which only share the processors with a checkpoint. A brief checkpoint waits
no longer for a gap in commits, or else a feed would make it a long one."""
COMMITS_WAIT_S = 60.0
"""The time after which a long checkpoint follows the next commit, because the feed may never stop."""


class Compression:
    """Counts the rows in memory that are not compressed yet, and chooses the moment for their checkpoint.

    Args:
        engine: the engine of the database. With a file, it compresses large commits while it writes them.
        queries: the pool of queries.
    """

    def __init__(self, engine: Engine, queries: QueryPool) -> None:
        self._engine = engine
        self._queries = queries
        self._rows = Counter[str]()  # by table
        self._widened = 0  # the rows whose hidden columns are not compressed
        self._begins_s = math.inf
        self._committed_s = -math.inf
        self._wanted_s = math.inf  # the time since which there are enough rows

    def is_compressed(self, table: str) -> bool:
        """Return whether all but a few rows of a table are compressed. Any thread may call this."""
        return self._rows[table] < UNCOMPRESSED_ROWS_MAX

    def begin(self) -> None:
        """Allow checkpoints, because the start is over."""
        self._begins_s = min(self._begins_s, time.monotonic() + FIRST_QUERY_S)

    def count_rows(self, table: str, added: int) -> None:
        """Take note of new rows."""
        if self._engine.is_new:
            self._rows[table] += added

    def note_commit(self) -> None:
        """Take note that more commits are likely. Any thread may call this."""
        if self._begins_s < math.inf:  # a copy during the start is no sign of a feed
            self._committed_s = time.monotonic()

    def count_widened(self, rows: int) -> None:
        """Take note of rows that have got the hidden columns."""
        if self._engine.is_new:
            self._widened += rows

    def forget_rows(self) -> None:
        """Take note of a checkpoint."""
        self._rows = Counter()
        self._widened = 0
        self._wanted_s = math.inf

    @property
    def is_wanted(self) -> bool:
        """Whether rows wait for the database to become idle."""
        is_allowed = self._begins_s < math.inf and self._engine.memory_limit >= MEMORY_BYTES_MIN
        return is_allowed and self._count_rows() + self._widened >= UNCOMPRESSED_ROWS_MAX

    def is_due(self, writer_idle_s: float) -> bool:
        """Return whether the checkpoint should begin, now that the writer has had no job for some time."""
        if not self.is_wanted or (now_s := time.monotonic()) < self._begins_s:
            return False
        self._wanted_s = min(self._wanted_s, now_s)
        is_calm = self._queries.idle_s >= QUIET_S and writer_idle_s >= QUIET_S
        return (is_calm or now_s - self._wanted_s >= SHORT_WAIT_S) and not self.is_postponed(writer_idle_s)

    def is_postponed(self, writer_idle_s: float) -> bool:
        """Return whether any checkpoint would now take long, and a commit would probably have to wait for it."""
        now_s = time.monotonic()
        if not self.is_wanted or self._count_rows() <= BRIEF_ROWS_MAX or now_s - self._committed_s >= LONG_QUIET_S:
            return False
        is_overdue = now_s - self._wanted_s >= COMMITS_WAIT_S
        return not (is_overdue and writer_idle_s < QUIET_S)  # just after a commit, the next one is furthest away

    def _count_rows(self) -> int:
        return self._rows.copy().total()
