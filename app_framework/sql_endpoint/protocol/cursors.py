"""Results that clients read in parts, and the memory that all of them use."""

from __future__ import annotations

import threading
import weakref
from dataclasses import dataclass

import pyarrow as pa

from app_framework.sql_endpoint.errors import NO_MEMORY, WRONG_STATE, SqlError


class ResultCursor:
    """The rows of a result, and the place up to which a client has read them.

    Args:
        rows: the rows.
        can_go_back: whether rows can be read again.

    Attributes:
        bytes: the size of the rows.
    """

    def __init__(self, rows: pa.Table, *, can_go_back: bool = True) -> None:
        self.bytes: int = rows.nbytes
        self._rows = rows
        self._can_go_back = can_go_back
        self._position = 0  # 0 before the first row, the number of rows + 1 behind the last

    @property
    def is_at_end(self) -> bool:
        """Whether no row follows."""
        return bool(self._position >= self._rows.num_rows)

    def next(self, count: int | None = None) -> pa.Table:
        """Return the next rows, None for all. 0 returns the present row again, and a negative count those before."""
        if count is not None and count < 0:
            return self.previous(-count)
        if count == 0:
            return self._rows_from(self._position, self._position)
        begin = self._position + 1
        end = self._rows.num_rows + 1 if count is None else min(self._position + count, self._rows.num_rows + 1)
        self._position = end
        return self._rows_from(begin, end)

    def previous(self, count: int | None = None) -> pa.Table:
        """Return the rows before the present one, the last one first, None for all."""
        if count is not None and count <= 0:
            return self.next(-count)
        self._check_direction()
        end = self._position - 1
        begin = 0 if count is None else max(self._position - count, 0)
        self._position = begin
        rows = self._rows_from(begin, end)
        return rows.take(pa.array(range(rows.num_rows - 1, -1, -1), pa.int64()))

    def move_to(self, position: int) -> pa.Table:
        """Return the row at a position, from 1. Negative ones count from the end."""
        end = self._rows.num_rows + 1
        position = min(max(position + end if position < 0 else position, 0), end)
        if position < self._position:
            self._check_direction()
        self._position = position
        return self._rows_from(position, position)

    def move_by(self, rows: int) -> pa.Table:
        """Return the row that is some rows further."""
        return self.move_to(max(self._position + rows, 0))

    def _rows_from(self, first: int, last: int) -> pa.Table:
        """Return the rows from one position to another one, without the places before and behind all rows."""
        first = max(first, 1)
        return self._rows.slice(first - 1, max(min(last, self._rows.num_rows) - first + 1, 0))

    def _check_direction(self) -> None:
        if not self._can_go_back:
            raise SqlError("This cursor only goes forward.", WRONG_STATE, "Declare it with SCROLL.")


@dataclass(frozen=True, slots=True)
class CursorStep:
    """A direction of `FETCH` or `MOVE`, such as `FORWARD 100`."""

    direction: str = "FORWARD"
    count: int | None = 1  # None for `ALL`

    def take(self, cursor: ResultCursor) -> pa.Table:
        """Move a cursor, and return its rows."""
        match self.direction:
            case "FIRST":
                return cursor.move_to(1)
            case "LAST":
                return cursor.move_to(-1)
            case "ABSOLUTE":
                return cursor.move_to(self.count or 0)
            case "RELATIVE":
                return cursor.move_by(self.count or 0)
            case "BACKWARD" | "PRIOR":
                return cursor.previous(self.count)
        return cursor.next(self.count)


class Reservation:
    """Memory that counts as used for as long as this object exists."""


class ResultMemory:
    """The memory of all results that clients have not read completely, and of the statements that they keep.

    Args:
        bytes_max: the most bytes of all of them together.

    Attributes:
        used_bytes: their size.
    """

    def __init__(self, bytes_max: int) -> None:
        self.used_bytes = 0
        self._bytes_max = bytes_max
        self._lock = threading.RLock()  # the garbage collector releases memory in any thread, at any time

    def keep(self, cursor: ResultCursor) -> ResultCursor:
        """Count a result until nobody can read it any more, and return it.

        Raises:
            SqlError: the results need too much memory.
        """
        self._count(cursor, cursor.bytes, "The rows need", "Read fewer rows, or try again.")
        return cursor

    def reserve(self, size: int) -> Reservation:
        """Count the text or the parameters of a statement.

        Raises:
            SqlError: there is too little memory left.
        """
        reservation = Reservation()
        self._count(reservation, size, "The statement needs", "Close prepared statements and cursors, or try again.")
        return reservation

    def _count(self, owner: object, size: int, subject: str, hint: str) -> None:
        if self.used_bytes + size > self._bytes_max:
            raise SqlError(
                f"{subject} {size} bytes. All statements and unread answers of clients may need {self._bytes_max} "
                "bytes together (sql-endpoint.max-buffered-size).",
                NO_MEMORY,
                hint,
            )
        self._add(size)
        weakref.finalize(owner, self._add, -size).atexit = False

    def _add(self, size: int) -> None:
        with self._lock:
            self.used_bytes += size
