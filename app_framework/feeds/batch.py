"""Messages of one commit: decodes them, and joins their rows into one change if possible."""

from __future__ import annotations

import asyncio
import io
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import cast

from app_framework.database.incoming.row_formats import RowFormat, RowFormatError, read_rows
from app_framework.database.incoming.unpacked_size import UnpackedLimit
from app_framework.database.model.changes import BadRow, IncomingRow, Insert, OnError
from app_framework.database.model.columns import is_arrow
from app_framework.database.model.schema import TableSchema
from app_framework.errors import FrameworkError, UserError

UNREADABLE_NUMBER = "has a number whose exponent is too long"
"""The reason for refusing rows with a number such as 1e99999999999999999999."""


@dataclass(frozen=True, slots=True)
class CommittedMessage:
    """The result of a committed message."""

    rows: int  # the number of its committed rows
    version: int  # the data version that contains them
    rejected: int = 0  # the number of its rejected rows


MessageResult = CommittedMessage | UserError | FrameworkError


class PendingMessage:
    """A message that waits for its commit.

    Args:
        data: the payload.
        arrived_s: the time of its arrival, on the monotonic clock.
    """

    __slots__ = ("arrived_s", "data", "insert", "left_out", "optional", "outcome", "rows")

    def __init__(self, data: bytes, arrived_s: float) -> None:
        self.data = data
        self.arrived_s = arrived_s
        self.outcome: asyncio.Future[MessageResult] = asyncio.get_running_loop().create_future()
        self.insert: Insert | None = None
        self.rows = 0
        self.optional: Collection[str] | None = None  # for a durable event, the fields that have a default
        self.left_out: set[str] = set()  # those of its fields that have no column, and do not need one

    def settle(self, outcome: MessageResult) -> None:
        """Set the result of the message. Further ones are ignored."""
        if not self.outcome.done():
            self.outcome.set_result(outcome)

    def decode(self, row_format: RowFormat, table: TableSchema) -> None:
        """Read the rows of the message.

        Raises:
            RowFormatError, InvalidRowsError: when they cannot be read.
        """
        try:
            insert = read_rows(io.BytesIO(self.data), row_format, table, UnpackedLimit())
            if is_arrow(insert.rows):
                self.insert = insert  # these rows can be read only once, so another commit has to decode them again
                return
            rows = list(cast("Iterable[IncomingRow]", insert.rows))
        except ArithmeticError:
            raise RowFormatError(row_format, UNREADABLE_NUMBER) from None
        if self.optional is not None and len(rows) == 1 and not isinstance(event := rows[0], BadRow):
            unknown = event.keys() - table.columns.keys()
            self.left_out = {name for name in unknown if name in self.optional or event[name] is None}
            rows = [{name: value for name, value in event.items() if name not in self.left_out}]
        self.rows = len(rows)
        self.insert = Insert(insert.table, rows, insert.texts)


def decoded(
    messages: Sequence[PendingMessage], row_format: RowFormat, table: TableSchema, rows_max: int
) -> tuple[list[PendingMessage], list[tuple[PendingMessage, Exception]]]:
    """Decode messages until they have enough rows. Return the valid ones, and the others with their errors."""
    good: list[PendingMessage] = []
    bad: list[tuple[PendingMessage, Exception]] = []
    rows = 0
    for message in messages:
        try:
            message.decode(row_format, table)
        except Exception as error:  # also an unexpected one must not affect the other messages
            bad.append((message, error))
            continue
        good.append(message)
        rows += max(1, message.rows)
        if rows >= rows_max:
            break
    return good, bad


def inserts_of(messages: Sequence[PendingMessage], table: TableSchema, on_error: OnError) -> list[Insert]:
    """Return the rows of all messages, without those that a later message replaces by one with the same key."""
    inserts = [message.insert for message in messages if message.insert is not None]
    if len(inserts) < 2 or on_error == "reject" or any(is_arrow(insert.rows) for insert in inserts):
        return inserts
    rows = [cast("list[IncomingRow]", insert.rows) for insert in inserts]
    return [Insert(table.name, _select_newest_rows(rows, table.key), inserts[0].texts)]


def _select_newest_rows(messages: Sequence[Sequence[IncomingRow]], key: Sequence[str]) -> list[IncomingRow]:
    """Return the rows of all messages, without those that a later message replaces by a row with the same key.

    The values of a replaced row are never checked. If one message contains a key twice, all its rows are kept, so that
    the database refuses the message.
    """
    if not key:
        return [row for message in messages for row in message]
    newest: dict[object, list[IncomingRow]] = {}
    for number, message in enumerate(messages):
        own: dict[object, list[IncomingRow]] = {}
        for place, row in enumerate(message):
            own.setdefault(_extract_key(row, key) or (number, place), []).append(row)
        newest.update(own if len(own) == len(message) else {number: [*message]})
    return [row for rows in newest.values() for row in rows]


def _extract_key(row: IncomingRow, key: Sequence[str]) -> tuple[object, ...] | None:
    """Return the key of a row as written, or None if the key contains values that cannot be compared in this form."""
    if isinstance(row, BadRow) or not all(isinstance(row.get(column), str | int) for column in key):
        return None
    return tuple((type(row[column]), row[column]) for column in key)
