"""The effect of `commit()`, `rollback()` and `close()` of the injected session on a unit of work or a block.

In a unit, `commit()` is final. A block stays all or nothing, so there it sets a savepoint: the checkpoint to which
`rollback()` returns. All methods block, so an `AsyncSession` calls them with `run_sync`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from sqlalchemy import Connection
from sqlalchemy.orm import Session

from app_framework.boot.deferred_calls import PendingCall
from app_framework.sql.dialects.postgresql import refuse_aborted
from app_framework.sql.errors import AbortedTransactionError, EndedTransactionError, TransactionError
from app_framework.sql.savepoints import DATABASE, FollowedSession, Savepoint

ROLLED_BACK_BY = "app_framework.rolled_back_by"
"""The key in `Connection.info` with the error after which the database has rolled back the current transaction."""


class Checkpoints:
    """The state of all sessions in one unit or block.

    Args:
        sessions: the sessions of the whole transaction. Further ones are added as they are opened.
        is_unit: whether it is a unit of work, and not a block.

    Attributes:
        starts: the savepoints at the start of a block. A session that begins inside of it needs none.
        is_rollback_only: whether it must not commit.
        discarded_in: the database in which `close()` has discarded changes.
        has_committed_calls: whether delayed calls are made even if the unit fails.
    """

    def __init__(self, sessions: Collection[FollowedSession], *, is_unit: bool) -> None:
        self.is_unit = is_unit
        self.starts: dict[FollowedSession, Savepoint] = {}
        self.is_rollback_only = False
        self.discarded_in = ""
        self.has_committed_calls = False
        self._sessions = sessions
        self._latest: dict[FollowedSession, Savepoint] = {}
        self._pending: list[PendingCall] = []  # the calls since the last `commit()`

    def follow(self, sessions: Collection[FollowedSession]) -> None:
        """Go on with the sessions of another transaction."""
        self._sessions = sessions

    def guard(self, call: Callable[[], object]) -> PendingCall:
        """Return a call that does nothing if the changes around it are rolled back."""
        conditions = [savepoint for session in tuple(self._sessions) for savepoint in session.savepoints]
        self._pending.append(
            pending := PendingCall(call, lambda: all(condition.keeps_calls for condition in conditions))
        )
        return pending

    def commit(self, session: FollowedSession) -> None:
        """Carry out `session.commit()`."""
        if self.is_rollback_only:
            raise TransactionError("the transaction cannot be committed after `rollback_only()`")
        if session.is_rolled_back:
            raise AbortedTransactionError(session.info[DATABASE])
        if self.is_unit:
            Session.commit(session)
        elif session.in_transaction():
            flush(session)
            session.release_after(self.starts.get(session))
            self._latest[session] = session.set_savepoint()
        if self._pending and not any(map(self.has_changes, self._sessions)):
            calls, self._pending = self._pending, []
            self.has_committed_calls = self.is_unit
            for call in calls:
                call.is_committed = self.is_unit

    def roll_back(self, session: FollowedSession) -> None:
        """Carry out `session.rollback()`: return to the last `commit()`, but not beyond the start of the block."""
        if self.has_changes(session) or not any(map(self.has_changes, self._sessions)):
            self.drop_calls()
        points = self._latest if session in self._latest else self.starts
        session.roll_back_to(points.get(session))
        if session in points:
            points[session].keeps_calls = True  # those that are left belong to the changes in another database
            points[session] = session.set_savepoint()
        elif self.is_unit:
            session.is_rolled_back = False

    def close(self, session: FollowedSession) -> None:
        """Carry out `session.close()`. Work whose changes it discards cannot succeed."""
        if self.has_changes(session):
            self.discarded_in = session.info[DATABASE]
            self.roll_back(session)

    def has_changes(self, session: FollowedSession) -> bool:
        """Return whether a session has changed something since its `commit()`, or since the start of the block."""
        return session.has_changes(self._latest.get(session) or self.starts.get(session))

    def drop_calls(self) -> None:
        """Drop the delayed calls since the last `commit()`."""
        calls, self._pending = self._pending, []
        for call in calls:
            call.is_dropped = True

    def find_outermost(self, session: FollowedSession) -> Savepoint | None:
        """Return the savepoint that a successful block releases."""
        return self.starts.get(session) or self._latest.get(session)


def flush(session: Session) -> None:
    """Send the changes of a session.

    Raises:
        AbortedTransactionError: when a failed statement has aborted its transaction.
    """
    refuse_rolled_back(session.connection(), session.info[DATABASE])
    refuse_aborted(session.connection(), session.info[DATABASE])
    session.flush()


def refuse_rolled_back(connection: Connection, section: str) -> None:
    """Check that the transaction of a connection still exists in the database.

    Raises:
        EndedTransactionError: when the database has rolled it back, or has ended the connection.
    """
    if connection.invalidated:
        raise EndedTransactionError(section)
    if cause := connection.info.get(ROLLED_BACK_BY):
        raise EndedTransactionError(section) from cause
