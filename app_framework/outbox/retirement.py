"""Decides which types of a listener can be retired, and keeps their events out of the way of the others.

An event of a retired type is *set aside*: it moves to `af_delayed` without ever being due, so its key goes on. If the
listener takes the type again, it becomes due.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

import sqlalchemy as sa

from app_framework.outbox.processes import ProcessRecord
from app_framework.outbox.queue import Claim
from app_framework.outbox.subscriptions import Subscriptions
from app_framework.outbox.tables import EVENT_COLUMNS, delayed, deliveries

NEVER_S = 1e300
IS_SET_ASIDE = delayed.c.due >= NEVER_S


def find_users(subscriptions: Subscriptions, running: Iterable[ProcessRecord], target: str) -> dict[str, str]:
    """Return the types of a target that running code still takes, each with the name of such a process.

    A listener of another profile counts until it expires, because its worker may just be restarting.
    """
    stored = subscriptions.list_stored(target)
    users: dict[str, str] = {}
    own = ProcessRecord([], "this version", types=subscriptions.own_types, expected=subscriptions.expected_types)
    for process in (own, *running):  # a command without a node has no row
        taken = process.types.get(target, stored if target in process.work else ())
        users |= dict.fromkeys([*taken, *stored.intersection(process.expected.get(target, ()))], process.name)
    return users


def list_blocking_types(subscriptions: Subscriptions, running: Iterable[ProcessRecord], target: str) -> list[str]:
    """Return the types of a target that are not retired, although none of its running workers takes them."""
    types = subscriptions.list_unretired(target)
    taken = [process.types.get(target, types) for process in running if target in process.work]
    return sorted(types.difference(*taken)) if taken else []


def set_aside(connection: sa.Connection, claim: Claim) -> None:
    """Keep the event of a delivery that the same transaction completes."""
    values = {name: claim._mapping[name] for name in ("created", *EVENT_COLUMNS)}
    connection.execute(delayed.insert().inline(), {**values, "due": NEVER_S})


def restore_events(connection: sa.Connection, application: str, target: str, types: Collection[str]) -> None:
    """Make the events of some types due that were set aside. They keep the order that they had among themselves."""
    connection.execute(delayed.update().where(_match(delayed, application, target, types), IS_SET_ASIDE).values(due=0))


def count_events(connection: sa.Connection, application: str, target: str, types: Collection[str]) -> int:
    """Return the number of stored events of some types."""
    waiting, later = (
        sa.select(sa.func.count()).where(_match(table, application, target, types)).scalar_subquery()
        for table in (deliveries, delayed)
    )
    return connection.scalar(sa.select(waiting + later)) or 0


def discard_events(connection: sa.Connection, application: str, target: str, types: Collection[str]) -> int:
    """Delete the events of some retired types, except those that a process has claimed. Return their number."""
    row = deliveries.c
    removal = deliveries.delete().where(_match(deliveries, application, target, types), row.claim.is_(None))
    if count := connection.execute(removal).rowcount:
        # Any parked row may have waited for one of them. Claims park those again that still have to wait.
        parked = {"due": None, "claimed_until": None, "dead_since": None}
        change = deliveries.update().filter_by(application=application, target=target, **parked)
        connection.execute(change.values(due=row.created))
    return count + connection.execute(delayed.delete().where(_match(delayed, application, target, types))).rowcount


def _match(table: sa.Table, application: str, target: str, types: Collection[str]) -> sa.ColumnElement[bool]:
    return (table.c.application == application) & (table.c.target == target) & table.c.type.in_(sorted(types))
