"""Delayed events. They wait in a table of their own, and join the end of their key when they are due."""

from __future__ import annotations

import time

import sqlalchemy as sa

from app_framework._internal.clock import RetentionClock
from app_framework.outbox.clock import AHEAD_S
from app_framework.outbox.queue import Queue
from app_framework.outbox.tables import EVENT_COLUMNS, delayed, deliveries

MOVED_MAX = 500
"""The number of events that one transaction moves."""

_row = delayed.c


class Delays:
    """The delayed events of one application."""

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        self._clock = queue.clock
        self._trusted_clock = RetentionClock(queue.clock)
        self._is_ours = _row.application == queue.application
        limits = (sa.func.min(_row.due), sa.func.max(_row.created))
        self._select_limits = sa.select(*(sa.select(limit).where(self._is_ours).scalar_subquery() for limit in limits))
        self._ahead: tuple[float, float] | None = None  # the latest `created` in the future, and when it was seen

    def has_due(self, connection: sa.Connection) -> bool:
        """Return whether an event may be due."""
        first_s, newest_s = connection.execute(self._select_limits).one()
        now_s = self._clock.now_s()
        self._trusted_clock.now_s()  # it has to see a jump when it happens
        if newest_s is None or newest_s < now_s + AHEAD_S:
            self._ahead = None
        elif self._ahead is None or newest_s > self._ahead[0]:
            self._ahead = newest_s, time.monotonic()
        return first_s is not None and (first_s <= now_s or self._ahead is not None)

    def move_due(self, connection: sa.Connection) -> int:
        """Turn the first events that are due into deliveries, and return their number."""
        self._queue.prepare(connection)
        order = (_row.due, _row.id)
        # Processes wait for each other here. Skipping locked rows would let later events overtake them.
        query = sa.select(_row.id).where(self._is_ours, self._match_due()).order_by(*order).with_for_update()
        if ids := connection.scalars(query.limit(MOVED_MAX)).all():
            now = sa.literal(self._clock.now_s(), sa.Double)
            copies = sa.select(now.label("created"), now.label("ready"), *(_row[name] for name in EVENT_COLUMNS))
            copies = copies.where(_row.id.in_(ids)).order_by(*order)
            connection.execute(deliveries.insert().from_select(["created", "due", *EVENT_COLUMNS], copies))
            connection.execute(delayed.delete().where(_row.id.in_(ids)))
        return len(ids)

    def advance(self, connection: sa.Connection, seconds: float) -> None:
        """Shorten all delays, for tests."""
        connection.execute(delayed.update().where(self._is_ours).values(due=_row.due - seconds))
        while self.move_due(connection) == MOVED_MAX:
            pass

    def _match_due(self) -> sa.ColumnElement[bool]:
        trusted_s = self._trusted_clock.now_s()
        now_s = self._clock.now_s()
        is_due = _row.due <= now_s
        if now_s > trusted_s + AHEAD_S:  # a jump ahead does not end the delays that began before it
            is_due &= (_row.due <= trusted_s) | (_row.created > trusted_s)
        if self._ahead is not None:  # the clock was wrong then, or is now. Either way, this much time has passed
            newest_s, seen_s = self._ahead
            is_due |= _row.created.between(now_s, newest_s) & (_row.due - _row.created <= time.monotonic() - seen_s)
        return is_due
