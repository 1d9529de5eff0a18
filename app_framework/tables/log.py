"""Log of a table's file: which entries have changed after a number, for each partition.

The newest changes are written one after the other, because 64 partitions would need 64 places of the disk. Thousands of
them are then sorted into the log at once, which touches each place once.
"""

from __future__ import annotations

import heapq
import itertools
import sqlite3
from collections import defaultdict
from collections.abc import Iterator

from app_framework.tables.partition import Row

SCHEMA = """
CREATE TABLE IF NOT EXISTS log(
    partition INTEGER NOT NULL, sequence INTEGER NOT NULL, key TEXT NOT NULL,
    PRIMARY KEY(partition, sequence)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS recent_changes(           -- the newest changes, which are not in the log yet
    id INTEGER PRIMARY KEY, partition INTEGER NOT NULL, sequence INTEGER NOT NULL, key TEXT NOT NULL);
"""
RECENT_MAX = 5_000
CLEAN_AFTER = 10_000
"""The number of replaced rows after which their outdated changes are removed from the log."""
ROWS_AT_ONCE = 1_000
FLUSHED_AT_ONCE = 16
"""The number of changes in one statement. More would save little, and each smaller number is a statement to prepare."""
_CURRENT = """FROM log l CROSS JOIN rows r ON r.partition = l.partition AND r.key = l.key AND r.sequence = l.sequence
WHERE l.partition=? AND l.sequence>?"""


class ChangeLog:
    """The log. Its methods belong to the thread that writes, inside a transaction.

    Args:
        connection: the connection that writes.
        recent_max: the number of changes that wait to be sorted into the log.
    """

    def __init__(self, connection: sqlite3.Connection, *, recent_max: int = RECENT_MAX) -> None:
        self._connection = connection
        self._recent_max = recent_max
        self._recent: defaultdict[int, list[tuple[int, str]]] = defaultdict(list)
        self._recent_count = 0
        self._unwritten: list[int | str] = []
        """Partition, number and key of each change that waits for `flush`."""
        self._last_row_id = 0
        """The id of the newest row before the recent changes. Only a new key gets a larger one."""
        self._sorted: dict[int, int] = {}
        """The largest number of each partition in the sorted part."""
        self._last: dict[int, int] = {}
        self._replaced = 0
        self._cleaned: tuple[int, int] | None = None
        self.read_again()

    def read_again(self) -> None:
        """Read the recent changes from the file, after a start or a transaction that was not written."""
        self._recent.clear()
        self._sorted.clear()
        self._last.clear()
        self._unwritten.clear()
        self._last_row_id = self._read_last_row_id()
        changes = self._connection.execute("SELECT partition, sequence, key FROM recent_changes ORDER BY id").fetchall()
        for partition, sequence, key in changes:
            self._recent[partition].append((sequence, key))
        self._recent_count = len(changes)

    def _read_last_row_id(self) -> int:
        return self._connection.execute("SELECT max(rowid) FROM rows").fetchone()[0] or 0

    def add(self, partition: int, sequence: int, key: str) -> None:
        """Add a change. The file has it after `flush`."""
        self._unwritten += partition, sequence, key
        self._recent[partition].append((sequence, key))
        self._recent_count += 1
        if sequence > self.last(partition):
            self._last[partition] = sequence

    def flush(self) -> None:
        """Write the added changes. Call it before the transaction is committed."""
        unwritten, self._unwritten = self._unwritten, []
        for first in range(0, len(unwritten), 3 * FLUSHED_AT_ONCE):
            values = unwritten[first : first + 3 * FLUSHED_AT_ONCE]
            places = ",".join(["(NULL,?,?,?)"] * (len(values) // 3))
            self._connection.execute(f"INSERT INTO recent_changes VALUES{places}", values)

    def last(self, partition: int) -> int:
        """Return the largest number in the log, also of outdated changes; 0 without any."""
        found = self._last.get(partition)
        if found is None:
            recent = (sequence for sequence, _ in self._recent.get(partition, ()))
            found = self._last[partition] = max([self._last_sorted(partition), *recent])
        return found

    def _last_sorted(self, partition: int) -> int:
        found = self._sorted.get(partition)
        if found is None:
            (found,) = self._connection.execute(
                "SELECT coalesce(max(sequence), 0) FROM log WHERE partition=?", (partition,)
            ).fetchone()
            self._sorted[partition] = found
        return found

    def after(self, partition: int, sequence: int, limit: int) -> Iterator[Row]:
        """Return the rows whose last change has a larger number, in their order; all of them with the limit -1.

        They are read one by one, because they may be large.
        """
        recent = sorted({change for change in self._recent.get(partition, ()) if change[0] > sequence})
        found: Iterator[Row] = filter(None, (self._row(partition, number, key) for number, key in recent))
        if sequence < self._last_sorted(partition):
            rows = self._connection.execute(
                f"SELECT r.key, r.sequence, r.value {_CURRENT} ORDER BY l.sequence LIMIT ?",
                (partition, sequence, limit),
            )
            both = heapq.merge(itertools.starmap(Row, rows), found, key=lambda row: row.sequence)
            found = (row for row, _ in itertools.groupby(both))  # a change may be in both parts of the log
        return found if limit < 0 else itertools.islice(found, limit)

    def top(self, partition: int) -> int:
        """Return the largest number of a row; 0 without rows."""
        for number, key in sorted(self._recent.get(partition, ()), reverse=True):
            if number > self._last_sorted(partition) and self._row(partition, number, key) is not None:
                return number
        found = self._connection.execute(
            f"SELECT r.sequence {_CURRENT} ORDER BY l.sequence DESC LIMIT 1", (partition, -1)
        ).fetchone()
        recent = (number for number, key in self._recent.get(partition, ()) if self._row(partition, number, key))
        return max([found[0] if found else 0, *recent])

    def _row(self, partition: int, sequence: int, key: str) -> Row | None:
        """Return a row if this is its last change."""
        row = self._connection.execute(
            "SELECT value FROM rows WHERE partition=? AND key=? AND sequence=?", (partition, key, sequence)
        ).fetchone()
        return Row(key, sequence, row[0]) if row else None

    def clear(self, partition: int) -> None:
        """Remove all changes of a partition."""
        self.flush()
        for table in ("log", "recent_changes"):
            self._connection.execute(f"DELETE FROM {table} WHERE partition=?", (partition,))  # noqa: S608 (constants)
        self.read_again()

    @property
    def is_untidy(self) -> bool:
        """Whether `tidy` has begun to remove outdated changes, and has more to do."""
        return self._cleaned is not None

    def tidy(self) -> None:
        """Sort recent changes into the log if there are many, and remove some outdated ones. Call it often."""
        if self._recent_count > self._recent_max:
            self.flush()
            self._connection.execute(
                "INSERT OR REPLACE INTO log SELECT partition, sequence, key FROM recent_changes "
                "ORDER BY partition, sequence, id"  # of two changes with one number, the later one stays
            )
            self._connection.execute("DELETE FROM recent_changes")
            # Cleaning reads the whole log, so a table that only grows must not pay for it.
            before, self._last_row_id = self._last_row_id, self._read_last_row_id()
            self._replaced += max(0, self._recent_count - max(0, self._last_row_id - before))
            self._recent.clear()
            self._recent_count = 0
            self._sorted.clear()
        if self._cleaned is None and self._replaced < CLEAN_AFTER * self._recent_max // RECENT_MAX:
            return
        began = self._cleaned or (-1, 0)
        last = self._connection.execute(
            "SELECT partition, sequence FROM log WHERE (partition, sequence)>(?, ?) "
            "ORDER BY partition, sequence LIMIT 1 OFFSET ?",
            (*began, ROWS_AT_ONCE - 1),
        ).fetchone()
        # The last change of a partition stays, because it shows how far the partition is.
        self._connection.execute(
            "DELETE FROM log WHERE (partition, sequence)>(?, ?) AND (partition, sequence)<=(?, ?) AND NOT EXISTS "
            "(SELECT 1 FROM rows r WHERE r.partition=log.partition AND r.key=log.key AND r.sequence=log.sequence) "
            "AND sequence<(SELECT max(sequence) FROM log l WHERE l.partition=log.partition)",
            (*began, *(last or (2**62, 0))),
        )
        self._cleaned = last
        self._replaced = 0
