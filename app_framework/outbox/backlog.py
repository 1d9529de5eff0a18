"""The view of operators: backlogs and dead letters, and retrying or discarding the latter."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any

import sqlalchemy as sa

from app_framework.outbox.queue import unpark_next
from app_framework.outbox.retirement import IS_SET_ASIDE
from app_framework.outbox.tables import delayed, deliveries

LETTERS_SHOWN = 100
PAYLOAD_BYTES_SHOWN = 1_000
ABANDONED_AFTER_S = 60.0

_row = deliveries.c
_IS_DEAD = _row.dead_since.is_not(None)


@dataclass(frozen=True, slots=True)
class Backlog:
    """The deliveries of one target."""

    waiting: int = 0  # all but the dead letters
    dead: int = 0
    active: int = 0  # those that are ready or claimed. The rest waits for these, or for dead letters
    running: int = 0  # those that are claimed
    age_s: float = 0.0  # the age of the oldest waiting one
    error: str | None = None  # that of one which will be tried again
    delayed: int = 0  # the events that are not due yet, which do not count as waiting
    set_aside: dict[str, int] = field(default_factory=dict)  # the events of retired types, by type

    @property
    def total(self) -> int:
        """The number of all stored events."""
        return self.waiting + self.dead + self.delayed + sum(self.set_aside.values())


def count_backlogs(connection: sa.Connection, application: str, now_s: float) -> dict[str, Backlog]:
    """Return the backlog of each target that has one."""
    count = sa.func.count
    query = sa.select(
        _row.target,
        count().filter(~_IS_DEAD),
        count(_row.dead_since),
        count(_row.due) + count(_row.claimed_until),
        count(_row.claimed_until),
        sa.func.min(_row.created).filter(~_IS_DEAD),
        sa.func.max(_row.error).filter(~_IS_DEAD),
    )
    found = connection.execute(query.where(_row.application == application).group_by(_row.target))
    backlogs = {
        target: Backlog(waiting, dead, active, running, max(0.0, now_s - (oldest_s or now_s)), error)
        for target, waiting, dead, active, running, oldest_s, error in found
    }
    groups = (delayed.c.target, delayed.c.type)
    later = sa.select(*groups, count(), count().filter(IS_SET_ASIDE)).where(delayed.c.application == application)
    for target, subject, number, retired in connection.execute(later.group_by(*groups)):
        before = backlogs.get(target, Backlog())
        set_aside = before.set_aside | ({subject: retired} if retired else {})
        backlogs[target] = replace(before, delayed=before.delayed + number - retired, set_aside=set_aside)
    return backlogs


def list_former_names(connection: sa.Connection, application: str, targets: Collection[str], now_s: float) -> list[str]:
    """Return the other applications that have left events for the same targets, as after a change of `app.name`."""
    is_left = (_row.application != application) & _row.target.in_(targets) & (_row.due < now_s - ABANDONED_AFTER_S)
    return list(connection.scalars(sa.select(_row.application).where(is_left).distinct()))


def list_dead_letters(
    connection: sa.Connection, application: str, *, after: int = 0, only: int | None = None
) -> list[dict[str, Any]]:
    """Return the first dead letters after an id with the start of their payloads, or one with all of it."""
    body = sa.func.substr(_row.body, 1, PAYLOAD_BYTES_SHOWN, type_=sa.LargeBinary) if only is None else _row.body
    columns = (column for column in _row if column is not _row.body)
    query = sa.select(*columns, body.label("payload"), sa.func.length(_row.body).label("size"))
    query = query.where(_row.application == application, _IS_DEAD, _row.id > after if only is None else _row.id == only)
    return [
        {
            **{name: row._mapping[name] for name in ("id", "target", "event", "type", "key", "attempts", "error")},
            "publishedAt": _format_time(row.created),
            "failedAt": _format_time(row.dead_since),
            "payload": (row.payload or b"").decode(errors="replace"),
            "payloadBytes": row.size,
        }
        for row in connection.execute(query.order_by(_row.id).limit(LETTERS_SHOWN))
    ]


def retry_dead_letters(connection: sa.Connection, application: str, chosen: int | str) -> int:
    """Give one dead letter, or those of a target, all attempts again. Return their number."""
    change = deliveries.update().values(dead_since=None, due=_row.created, attempts=0)
    return connection.execute(change.where(_choose(application, chosen), _IS_DEAD)).rowcount


def discard_dead_letters(connection: sa.Connection, application: str, chosen: int | str) -> int:
    """Delete one dead letter, or those of a target, so that later events of their keys go on. Return their number."""
    removal = deliveries.delete().where(_choose(application, chosen), _IS_DEAD)
    removed = connection.execute(removal.returning(_row.sequence, _row.has_followers)).all()
    for sequence, has_followers in removed:
        if has_followers:
            unpark_next(connection, sequence)
    return len(removed)


def discard_target(connection: sa.Connection, application: str, target: str) -> int:
    """Delete all deliveries of a target that no longer exists. Return their number."""
    removals = (table.delete().filter_by(application=application, target=target) for table in (delayed, deliveries))
    return sum(connection.execute(removal).rowcount for removal in removals)


def _choose(application: str, chosen: int | str) -> sa.ColumnElement[bool]:
    return (_row.application == application) & ((_row.id if isinstance(chosen, int) else _row.target) == chosen)


def _format_time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
