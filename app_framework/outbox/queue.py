"""The changes between the states of deliveries. Each function runs within one transaction of its caller.

There is no leader. A claim has a token, and a delivery is only deleted with the current one, so an attempt that was
taken over rolls back. Clocks decide when something is tried, never whether it is committed.
"""

from __future__ import annotations

import uuid
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, TypeAlias

import sqlalchemy as sa

from app_framework.outbox.clock import AHEAD_S, DatabaseClock
from app_framework.outbox.heartbeat import ID_CHARS
from app_framework.outbox.tables import clean_text, deliveries, processes, received

Claim: TypeAlias = "sa.Row[Any]"
"""The row of a delivery that this process has claimed."""

CRASHES_TOLERATED = 2
"""The number of takeovers in a row after which an event is suspected of crashing its process."""
EXIT_S = 10.0
"""The time that a stopped process gets to exit, before others repeat what its threads are still doing."""
ERROR_CHARS_MAX = 2_000
FORGOTTEN_MAX = 5_000
"""The number of ids that one transaction removes."""

_row = deliveries.c
_other = deliveries.alias("other").c
_value = sa.bindparam


def _select_first(sequence: Any) -> sa.ScalarSelect[Any]:
    # With `=`, PostgreSQL may walk through the primary key instead of the index, past the rows of all other keys.
    is_same = _other.sequence.between(sequence, sequence)
    return sa.select(_other.id).where(is_same).order_by(_other.sequence, _other.id).limit(1).scalar_subquery()


_IS_OURS = _row.application == _value("own")
_IS_READY = _IS_OURS & (_row.target == _value("name")) & (_row.due <= _value("now"))
# A token begins with the id of its process. Those of 0.4 are shorter, and hold until their time is over.
_OWNER = sa.func.substr(_row.claim, 1, ID_CHARS)
_IS_ORPHAN = (
    (sa.func.length(_row.claim) > ID_CHARS) & (_value("me") != _OWNER) & _OWNER.not_in(sa.select(processes.c.id))
)
_IS_EXPIRED = _IS_OURS & _row.claimed_until.is_not(None) & ((_row.claimed_until <= _value("now")) | _IS_ORPHAN)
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
_FLAG_FOLLOWERS = deliveries.update().where(_row.id.in_(_UNLOCKED)).values(has_followers=True).returning(_row.id)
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
    times = [
        sa.select(limit(_row.due)).where(_IS_OURS, _row.target == name, _row.due.is_not(None)).scalar_subquery()
        for name in targets
        for limit in (sa.func.min, sa.func.max)
    ]
    return sa.select(sa.exists().where(_IS_EXPIRED, _row.target.in_(targets)), *times)


class ClaimLostError(Exception):
    """Raised to roll back an attempt that another process has taken over."""


@dataclass(frozen=True, slots=True)
class Queue:
    """The deliveries of one application."""

    application: str
    process: str  # the id of this process's heartbeat
    clock: DatabaseClock
    lease_s: float  # the longest time for which a claim holds
    idle_s: float  # the longest time for which a frozen process keeps a delivery locked

    def find_work(self, connection: sa.Connection, targets: Sequence[str]) -> tuple[list[str], list[str], bool]:
        """Return the targets with ready deliveries, those with later ones, and whether a claim has expired."""
        now_s = self.clock.now_s()
        values = {"own": self.application, "now": now_s, "me": self.process}
        has_expired, *times = connection.execute(_select_work(tuple(targets)), values).one()
        found = [item for item in zip(targets, times[::2], times[1::2], strict=True) if item[1] is not None]
        ready = [name for name, first_s, _ in found if first_s <= now_s]
        return ready, [name for name, _, last_s in found if last_s > now_s + AHEAD_S], has_expired

    def has_wrong_times(self, connection: sa.Connection, target: str, backoff_s_max: float) -> bool:
        """Return whether a delivery waits for a time that only a wrong clock can have given it."""
        query = sa.select(sa.exists().where(self._match_wrong_times(target, backoff_s_max)))
        return bool(connection.scalar(query, {"own": self.application}))

    def correct_times(self, connection: sa.Connection, target: str, backoff_s_max: float) -> None:
        """Make those deliveries ready. Parked ones become due at the time of their creation, so correct that, too."""
        self.prepare(connection)
        now_s = self.clock.now_s()
        is_early = _IS_OURS & (_row.target == target) & (_row.created > now_s) & _row.claim.is_(None)
        for column, is_wrong in (("due", self._match_wrong_times(target, backoff_s_max)), ("created", is_early)):
            ids = sa.select(_row.id).where(is_wrong).with_for_update(skip_locked=True).correlate(None)
            change = deliveries.update().where(_row.id.in_(ids)).values({column: now_s})
            connection.execute(change, {"own": self.application})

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
        self.prepare(connection)
        values = {"own": self.application, "name": target, "now": self.clock.now_s(), "window": window}
        found = connection.execute(_CANDIDATES, values).all()
        if blocked := {row_id: first for row_id, first in found if row_id != first}:
            # The flag locks the first row. So its deletion sees both the flag and the parked rows, or comes before.
            marked = set(connection.scalars(_FLAG_FOLLOWERS, {"ids": sorted(set(blocked.values()))}))
            for is_parked, due in ((True, None), (False, self.clock.now_s())):
                if ids := [row_id for row_id, first in blocked.items() if (first in marked) == is_parked]:
                    connection.execute(_SET_DUE, {"ids": ids, "at": due})
        ids = [row_id for row_id, first in found if row_id == first][:count]
        claims = connection.execute(_CLAIM, {"ids": ids, **self._new_claim()}).all() if ids else []
        return sorted(claims, key=lambda claim: claim.id), len(found)

    def take_over(
        self, connection: sa.Connection, target: str, count: int, held: Collection[int], attempts: int | None
    ) -> Sequence[Claim]:
        """Claim deliveries whose process has died, or whose claims have expired.

        Args:
            connection: the connection.
            target: the listener or receiver.
            count: the maximum number of claims.
            held: the deliveries that this process is still handling.
            attempts: the limit of the target, to leave out suspects: events that have met several crashes, or that
                the next crash would make dead letters. None includes them.
        """
        self.prepare(connection)
        query = sa.select(_row.id).where(_IS_EXPIRED, _row.target == target, _row.id.not_in(held))
        if attempts is not None:
            query = query.where(_row.takeovers < CRASHES_TOLERATED, _row.attempts < attempts - 1)
        query = query.order_by(_row.claimed_until).limit(count).with_for_update(skip_locked=True)
        ids = connection.scalars(query, {"own": self.application, "me": self.process, "now": self.clock.now_s()}).all()
        change = _CLAIM.values(takeovers=_row.takeovers + 1)
        return connection.execute(change, {"ids": ids, **self._new_claim()}).all() if ids else []

    def revive(
        self, connection: sa.Connection, ids: Sequence[int], is_refused: sa.ColumnElement[bool], *, is_fresh: bool
    ) -> Sequence[Claim]:
        """Claim deliveries that were refused, dead or not. Fresh ones get all their attempts again."""
        self.prepare(connection)
        change = _CLAIM.where(is_refused, _row.claim.is_(None)).values(dead_since=None)
        if is_fresh:
            change = change.values(attempts=1, error=None)
        return connection.execute(change, {"ids": ids, **self._new_claim()}).all()

    def renew(self, connection: sa.Connection, claim: Claim) -> None:
        """Extend a claim before the listener's first statement. Later, that would fail a serializable one."""
        self.prepare(connection)
        change = deliveries.update().where(_IS_STILL_CLAIMED).values(claimed_until=self.clock.now_s() + self.lease_s)
        connection.execute(change, {"row": claim.id, "token": claim.claim})

    def complete(self, connection: sa.Connection, claim: Claim, *, claims_next: bool) -> Claim | None:
        """Delete a delivery. If others of its key are parked, claim and return the next one, or make it ready.

        Raises:
            ClaimLostError: when another process has taken it over.
        """
        delete = _DELETE_IN_POSTGRESQL if connection.dialect.name == "postgresql" else _DELETE
        values = {"row": claim.id, "token": claim.claim, "idle": self._idle_ms}
        # The flag seldom changes after the claim, and a count of rows costs less than `RETURNING`.
        possible_states = (True,) if claim.has_followers else (False, True)
        for has_followers in possible_states:
            if connection.execute(delete, {**values, "is_marked": has_followers}).rowcount:
                break
        else:
            raise ClaimLostError
        if has_followers and claims_next:
            return connection.execute(_CLAIM_NEXT, {"of": claim.sequence, **self._new_claim()}).first()
        if has_followers:
            unpark_next(connection, claim.sequence)
        return None

    def fail(self, connection: sa.Connection, claim: Claim, error: str, backoff_s: float | None) -> bool:
        """Record a failed attempt, and return whether the claim still held. Without a delay, it is a dead letter."""
        self.prepare(connection)
        state = {"dead_since": self.clock.now_s()} if backoff_s is None else {"due": self.clock.now_s() + backoff_s}
        change = _END_CLAIM.values(error=clean_text(error, ERROR_CHARS_MAX), takeovers=0, **state)
        return bool(connection.execute(change, {"row": claim.id, "token": claim.claim}).rowcount)

    def release(self, connection: sa.Connection, claims: Sequence[Claim], in_threads: Collection[int]) -> None:
        """Give claims back without counting them as attempts. Those with the ids `in_threads` wait for the exit."""
        self.prepare(connection)
        ready = _END_CLAIM.values(due=_row.created, attempts=_row.attempts - 1)
        later = ready.values(due=self.clock.now_s() + EXIT_S, error="its process was stopped (messaging.drain-timeout)")
        for change, waits in ((ready, False), (later, True)):
            if rows := [
                {"row": claim.id, "token": claim.claim} for claim in claims if (claim.id in in_threads) == waits
            ]:
                connection.execute(change, rows)

    def skip_backoffs(self, connection: sa.Connection, targets: Sequence[str]) -> None:
        """Make the deliveries that wait for their next attempt ready now."""
        is_waiting = _IS_OURS & _row.target.in_(targets) & (_row.due > self.clock.now_s())
        connection.execute(deliveries.update().where(is_waiting).values(due=_row.created), {"own": self.application})

    def prepare(self, connection: sa.Connection) -> None:
        """Begin a transaction that locks rows of the queue."""
        if connection.dialect.name == "postgresql":
            connection.execute(_PREPARE_POSTGRESQL, {"idle": self._idle_ms})

    def _new_claim(self) -> dict[str, object]:
        return {"token": self.process + uuid.uuid4().hex, "until": self.clock.now_s() + self.lease_s}

    def _match_wrong_times(self, target: str, backoff_s_max: float) -> sa.ColumnElement[bool]:
        soon_s = self.clock.now_s() + AHEAD_S
        is_impossible = _row.error.is_(None) | (_row.created > soon_s) | (_row.due > soon_s + backoff_s_max)
        return _IS_OURS & (_row.target == target) & (_row.due > soon_s) & is_impossible

    @property
    def _idle_ms(self) -> str:
        return str(int(self.idle_s * 1000))


def unpark_next(connection: sa.Connection, sequence: str) -> None:
    """Make the next delivery of a key ready, after the one that had begun was deleted."""
    connection.execute(_UNPARK_NEXT, {"of": sequence})


def forget_ids(connection: sa.Connection, now_s: float) -> bool:
    """Remove some expired ids of received events, and return whether more may be left."""
    expired = sa.select(received.c.event).where(received.c.expires < now_s).limit(FORGOTTEN_MAX)
    removal = received.delete().where(received.c.event.in_(expired.with_for_update(skip_locked=True)))
    return connection.execute(removal).rowcount >= FORGOTTEN_MAX
