"""The changes between the states of deliveries. Each function runs within one transaction of its caller.

There is no leader. A claim has a token, and a delivery is only deleted with the current one, so an attempt that was
taken over rolls back. Clocks decide when something is tried, never whether it is committed.
"""

from __future__ import annotations

import time
import uuid
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, TypeAlias

import sqlalchemy as sa

from app_framework.outbox.tables import clean_text, deliveries, received

Claim: TypeAlias = "sa.Row[Any]"
"""The row of a delivery that this process has claimed."""

ERROR_CHARS_MAX = 2_000
FORGOTTEN_MAX = 5_000
"""The number of ids that one transaction removes."""

_row, _other, _value = deliveries.c, deliveries.alias("other").c, sa.bindparam


def _select_first(sequence: Any) -> sa.ScalarSelect[Any]:
    # With `=`, PostgreSQL may walk through the primary key instead of the index, past the rows of all other keys.
    is_same = _other.sequence.between(sequence, sequence)
    return sa.select(_other.id).where(is_same).order_by(_other.sequence, _other.id).limit(1).scalar_subquery()


_IS_OURS = _row.application == _value("own")
_IS_READY = _IS_OURS & (_row.target == _value("name")) & (_row.due <= _value("now"))
_IS_EXPIRED = _IS_OURS & (_row.claimed_until <= _value("now")) & _row.target.in_(_value("names", expanding=True))
_IS_STILL_CLAIMED = (_row.id == _value("row")) & (_row.claim == _value("token"))
_IS_LISTED = _row.id.in_(_value("ids", expanding=True))
_CLAIMED = {
    "claim": _value("token"),
    "claimed_until": _value("until"),
    "due": sa.null(),
    "begun": _row.sequence,
    "attempts": _row.attempts + 1,
}
# A row with a lower id can be committed after a later one has begun. It then waits for that one.
_BEGUN = sa.select(_other.id).where(_other.begun == _row.sequence).scalar_subquery()
_CANDIDATES = (
    sa.select(_row.id, sa.func.coalesce(_BEGUN, _select_first(_row.sequence), _row.id))
    .where(_IS_READY)
    .order_by(_row.due, _row.id)
    .limit(_value("window"))
    .with_for_update(skip_locked=True)
)
_CLAIM = deliveries.update().where(_IS_LISTED).values(_CLAIMED).returning(deliveries)
_UNLOCKED = sa.select(_other.id).where(_other.id.in_(_value("ids", expanding=True))).with_for_update(skip_locked=True)
_MARK = deliveries.update().where(_row.id.in_(_UNLOCKED)).values(has_followers=True).returning(_row.id)
_SET_DUE = deliveries.update().where(_IS_LISTED).values(due=_value("at"))
_DELETE = deliveries.delete().where(_IS_STILL_CLAIMED, _row.has_followers == _value("is_marked"))
_NEXT = deliveries.update().where(_row.id == _select_first(_value("of"))).values(has_followers=True)
_CLAIM_NEXT = _NEXT.values(_CLAIMED).returning(deliveries)
_UNPARK_NEXT = _NEXT.values(due=_row.created)
_END_CLAIM = deliveries.update().where(_IS_STILL_CLAIMED).values(claim=None, claimed_until=None)

# A paused process must not keep its locks on deliveries.
_IDLE_LIMIT = sa.func.set_config(
    sa.text("'idle_in_transaction_session_timeout'"), _value("idle", type_=sa.Text), sa.true()
)
_DELETE_IN_POSTGRESQL = _DELETE.where(_IDLE_LIMIT.is_not(None))
# The statistics of a queue are often those of an empty table, with which PostgreSQL would read and sort all rows.
_PREPARE_POSTGRESQL = sa.select(
    _IDLE_LIMIT, *(sa.func.set_config(name, "off", True) for name in ("enable_seqscan", "enable_sort", "jit"))
)


@lru_cache(maxsize=16)
def _select_work(targets: tuple[str, ...]) -> sa.Executable:
    first = [
        sa.select(sa.func.min(_row.due)).where(_IS_OURS, _row.target == name, _row.due.is_not(None)) for name in targets
    ]
    return sa.select(sa.exists().where(_IS_EXPIRED), *(each.scalar_subquery() for each in first))


class ClaimLostError(Exception):
    """Raised to roll back an attempt that another process has taken over."""


@dataclass(frozen=True, slots=True)
class Queue:
    """The deliveries of one application."""

    application: str
    lease_s: float  # the time for which a claim holds

    def find_work(self, connection: sa.Connection, targets: Sequence[str]) -> tuple[list[str], bool]:
        """Return the targets that have ready deliveries, and whether a claim has expired."""
        now_s = time.time()
        query = _select_work(tuple(targets))
        has_expired, *times = connection.execute(query, {"own": self.application, "now": now_s, "names": targets}).one()
        return [name for name, due in zip(targets, times, strict=True) if due is not None and due <= now_s], has_expired

    def claim(self, connection: sa.Connection, target: str, count: int, window: int) -> tuple[list[Claim], int]:
        """Claim ready deliveries that are the first of their keys, and park those that wait for others.

        Args:
            connection: the connection.
            target: the listener or receiver.
            count: the maximum number of claims.
            window: the maximum number of ready rows that are read.

        Returns:
            The claims, and the number of rows that were read.
        """
        self._prepare(connection)
        values = {"own": self.application, "name": target, "now": time.time(), "window": window}
        found = connection.execute(_CANDIDATES, values).all()
        if blocked := {each: first for each, first in found if each != first}:
            # The mark locks the first row. So its deletion sees both the mark and the parked rows, or comes before.
            marked = set(connection.scalars(_MARK, {"ids": sorted(set(blocked.values()))}))
            for is_parked, due in ((True, None), (False, time.time())):
                if ids := [each for each, first in blocked.items() if (first in marked) == is_parked]:
                    connection.execute(_SET_DUE, {"ids": ids, "at": due})
        ids = [each for each, first in found if each == first][:count]
        claims = connection.execute(_CLAIM, {"ids": ids, **self._new_claim()}).all() if ids else []
        return sorted(claims, key=lambda each: each.id), len(found)

    def take_over(self, connection: sa.Connection, targets: Sequence[str], running: Collection[int]) -> Claim | None:
        """Claim one delivery whose claim has expired, unless this process is still handling it."""
        self._prepare(connection)
        query = sa.select(_row.id).where(_IS_EXPIRED, _row.id.not_in(running)).order_by(_row.claimed_until).limit(1)
        values = {"own": self.application, "names": targets, "now": time.time()}
        if (found := connection.scalar(query.with_for_update(skip_locked=True), values)) is None:
            return None
        change = _CLAIM.values(takeovers=_row.takeovers + 1)
        return connection.execute(change, {"ids": [found], **self._new_claim()}).one()

    def complete(self, connection: sa.Connection, claim: Claim, *, claims_next: bool) -> Claim | None:
        """Delete a delivery. If others of its key are parked, claim and return the next one, or make it ready.

        Raises:
            ClaimLostError: when another process has taken it over.
        """
        delete = _DELETE_IN_POSTGRESQL if connection.dialect.name == "postgresql" else _DELETE
        values = {"row": claim.id, "token": claim.claim, "idle": self._idle_ms}
        # The mark seldom changes after the claim, and a count of rows costs less than `RETURNING`.
        for has_followers in (True,) if claim.has_followers else (False, True):
            if connection.execute(delete, {**values, "is_marked": has_followers}).rowcount:
                break
        else:
            raise ClaimLostError
        if has_followers and claims_next:
            return connection.execute(_CLAIM_NEXT, {"of": claim.sequence, **self._new_claim()}).first()
        if has_followers:
            unpark_next(connection, claim.sequence)
        return None

    def fail(self, connection: sa.Connection, claim: Claim, error: str, pause_s: float | None) -> bool:
        """Record a failed attempt, and return whether the claim still held. Without a pause, it is a dead letter."""
        self._prepare(connection)
        state = {"dead_since": time.time()} if pause_s is None else {"due": time.time() + pause_s}
        change = _END_CLAIM.values(error=clean_text(error, ERROR_CHARS_MAX), takeovers=0, **state)
        return bool(connection.execute(change, {"row": claim.id, "token": claim.claim}).rowcount)

    def release(self, connection: sa.Connection, claims: Sequence[Claim]) -> None:
        """Give claims back without counting them as attempts."""
        self._prepare(connection)
        change = _END_CLAIM.values(due=_row.created, attempts=_row.attempts - 1)
        connection.execute(change, [{"row": each.id, "token": each.claim} for each in claims])

    def skip_pauses(self, connection: sa.Connection, targets: Sequence[str]) -> None:
        """Make the deliveries that wait for their next attempt ready now."""
        is_waiting = _IS_OURS & _row.target.in_(targets) & (_row.due > time.time())
        connection.execute(deliveries.update().where(is_waiting).values(due=_row.created), {"own": self.application})

    def _new_claim(self) -> dict[str, object]:
        return {"token": uuid.uuid4().hex, "until": time.time() + self.lease_s}

    def _prepare(self, connection: sa.Connection) -> None:
        if connection.dialect.name == "postgresql":
            connection.execute(_PREPARE_POSTGRESQL, {"idle": self._idle_ms})

    @property
    def _idle_ms(self) -> str:
        return str(int(self.lease_s * 1000))


def unpark_next(connection: sa.Connection, sequence: str) -> None:
    """Make the next delivery of a key ready, after the one that had begun was deleted."""
    connection.execute(_UNPARK_NEXT, {"of": sequence})


def forget_ids(connection: sa.Connection) -> bool:
    """Remove some expired ids of received events, and return whether more may be left."""
    expired = sa.select(received.c.event).where(received.c.expires < time.time()).limit(FORGOTTEN_MAX)
    removal = received.delete().where(received.c.event.in_(expired.with_for_update(skip_locked=True)))
    return connection.execute(removal).rowcount >= FORGOTTEN_MAX
