"""The deadline of a request, which decides between its commits and its timeout.

The event loop lets a deadline expire, while any thread may begin a commit. Both pass the lock of the `Deadline`, so
exactly one comes first. Nothing here depends on a cancellation reaching the code of the request.
"""

from __future__ import annotations

import asyncio
import math
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, TypeAlias

from app_framework._internal.current_user import CURRENT_USER, NoUser
from app_framework.errors import TransactionError

Cleanup: TypeAlias = Callable[[], Coroutine[Any, Any, None]]

GRACE_S = 0.5
"""The time in which a request can still finish after a commit that has outlasted its deadline."""
STUCK_COMMIT_S = 2.0
"""The time after which such a commit is assumed to wait for a lock of another connection of its own request."""
DEADLINE_PASSED = "the request has taken longer than `server.request-timeout`, so its uncommitted changes are discarded"


class DeadlinePassedError(TransactionError):
    """Raised when a request uses a database after its deadline."""

    def __str__(self) -> str:
        return DEADLINE_PASSED


class Deadline:
    """The time by which a response must have begun, and the work that is stopped otherwise.

    Attributes:
        due_s: that time, on `clock`.
        clock: returns the current time.
        has_expired: whether the response is a timeout. No commit begins any more.
        is_lifted: whether it can no longer expire, because the response or the final commit has begun.
        obstacle: why its work is waiting now, if that is known. The response to a timeout includes it.
    """

    __slots__ = (
        "_committing",
        "_connections",
        "_grace_until_s",
        "_lock",
        "_transactions",
        "clock",
        "due_s",
        "has_expired",
        "is_lifted",
        "obstacle",
    )

    def __init__(self) -> None:
        self.due_s = math.inf
        self.clock: Callable[[], float] = time.monotonic
        self.has_expired = False
        self.is_lifted = False
        self.obstacle = ""
        self._lock = threading.RLock()  # the garbage collector may return a connection at any time
        self._connections: dict[object, Cleanup] = {}
        self._transactions: dict[object, Cleanup] = {}
        self._committing: list[object] = []
        self._grace_until_s: float | None = None

    @property
    def remaining_s(self) -> float:
        """The time until it is due, or 0."""
        return max(self.due_s - self.clock(), 0.0)

    def watch_connection(self, key: object, cut: Cleanup) -> bool:
        """Cut a connection at the expiry. False if that has come already.

        `cut` is called while `forget` has to wait, so the connection still belongs to this request.
        """
        return self._watch(self._connections, key, cut)

    def watch_transaction(self, key: object, close: Cleanup) -> bool:
        """Close a transaction after the connections were cut. False if the expiry has come already."""
        return self._watch(self._transactions, key, close)

    def forget(self, key: object) -> None:
        """Stop watching a connection or a transaction."""
        with self._lock:
            self._connections.pop(key, None)
            self._transactions.pop(key, None)

    def lift(self) -> bool:
        """Let the request report its own outcome, however long that takes. False if it has expired."""
        if self.is_lifted:
            return True
        with self._lock:
            if not self.has_expired:
                self.is_lifted = True
                self._connections.clear()
                self._transactions.clear()
            return self.is_lifted

    @contextmanager
    def admit_commit(self, connection: object) -> Iterator[bool]:
        """Yield whether a connection may commit. If it may, the deadline does not expire during the block."""
        with self._lock:
            if not self.is_lifted and self._grace_until_s is not None and self.clock() >= self._grace_until_s:
                self.has_expired = True  # otherwise, one slow commit after the other would put it off for ever
            is_admitted = not self.has_expired
            if is_admitted:
                self._committing.append(connection)
        try:
            yield is_admitted
        finally:
            if is_admitted:
                self._end_commit(connection)

    def expire(self) -> tuple[list[Coroutine[Any, Any, None]], list[Cleanup]] | None:
        """Expire, and return the begun cuts and the transactions to close. None if it is lifted or has to wait."""
        with self._lock:
            if self.is_lifted or self._waits_for_commit():
                return None
            self.has_expired = True
            connections, self._connections = self._connections, {}
            transactions, self._transactions = self._transactions, {}
            cuts = [cut() for key, cut in connections.items() if key not in self._committing]
        return cuts, list(transactions.values())

    def is_over(self) -> bool:
        """Return whether it has expired. Code that blocks the event loop has kept the timer from noticing that."""
        with self._lock:
            if not (self.is_lifted or self.remaining_s or self._waits_for_commit()):
                self.has_expired = True
            return self.has_expired

    def note_receipt(self) -> None:
        """Note that the running code has received the timeout as an error."""
        RECEIVED_TIMEOUT.set(self)

    def is_route(self, runner: object) -> bool:
        """Return whether a task or thread runs a dependency or the handler of the request, or waits for that."""
        return False

    def is_on_own_loop(self) -> bool:
        """Return whether the caller runs on the event loop that cuts the connections."""
        return False

    def call_at_thread_end(self, call: Callable[[], object]) -> None:
        """Make a call when the handler in the current thread has ended. This is for work after the expiry."""

    def _watch(self, watched: dict[object, Cleanup], key: object, cleanup: Cleanup) -> bool:
        with self._lock:
            if not (self.has_expired or self.is_lifted):
                watched[key] = cleanup
            return not self.has_expired

    def _end_commit(self, connection: object) -> None:
        with self._lock:
            self._committing.remove(connection)
            if self._grace_until_s is None and not self.remaining_s:
                self._grace_until_s = self.clock() + GRACE_S

    def _waits_for_commit(self) -> bool:
        if not self._committing:
            return self._grace_until_s is not None and self.clock() < self._grace_until_s
        has_others = any(key not in self._committing for key in self._connections)
        return not has_others or self.clock() < self.due_s + STUCK_COMMIT_S


CURRENT_DEADLINE: ContextVar[Deadline | None] = ContextVar("deadline", default=None)
"""The deadline of the request that has started the running code."""
RECEIVED_TIMEOUT: ContextVar[Deadline | None] = ContextVar("received timeout", default=None)
"""The deadline whose expiry the running code knows of. Tasks and threads that it starts afterwards inherit this."""


def find_deadline() -> Deadline | None:
    """Return the deadline for work that begins now. If it has expired, that work must be refused.

    There is none for code that has received the timeout, which may record the failure, and none for the application's
    own work.
    """
    deadline = CURRENT_DEADLINE.get()
    if deadline is None or deadline.is_lifted or CURRENT_USER.get() is NoUser.APPLICATION:
        return None
    if deadline.has_expired and (RECEIVED_TIMEOUT.get() is deadline or _is_handling_timeout()):
        return None
    return deadline


def refuse_after_deadline() -> None:
    """Give the timeout to code that has not received it yet. Call this before a write begins.

    Raises:
        DeadlinePassedError: when its deadline has expired.
    """
    deadline = find_deadline()
    if deadline is not None and deadline.is_over():
        raise report_timeout()


def report_timeout() -> DeadlinePassedError:
    """Return the error for the running code, which may record the failure from now on. The caller raises it."""
    note_timeout_received()
    return DeadlinePassedError()


@contextmanager
def share_timeout() -> Iterator[None]:
    """Surround a call that another task makes for the running code. If one has received the timeout, both have."""
    deadline = CURRENT_DEADLINE.get()
    if deadline is not None and deadline.has_expired and _is_handling_timeout():
        deadline.note_receipt()
    try:
        yield
    except DeadlinePassedError:
        note_timeout_received()
        raise


def note_timeout_received() -> None:
    """Note that the running code gets an error because its deadline has expired. Before that, do nothing."""
    deadline = CURRENT_DEADLINE.get()
    if deadline is not None and deadline.has_expired:
        deadline.note_receipt()


@contextmanager
def allow_after_timeout() -> Iterator[None]:
    """Let the code in a block begin work after the expiry. The code around it has still not received the timeout."""
    before = RECEIVED_TIMEOUT.get()
    RECEIVED_TIMEOUT.set(CURRENT_DEADLINE.get())
    try:
        yield
    finally:
        RECEIVED_TIMEOUT.set(before)


def _is_handling_timeout() -> bool:
    """Return whether the timeout has reached the running code from another task or thread."""
    task = asyncio.current_task() if asyncio._get_running_loop() is not None else None
    if task is not None and task.cancelling():
        return True
    error = sys.exception()
    while error is not None and not isinstance(error, DeadlinePassedError | asyncio.CancelledError):
        error = error.__context__
    return error is not None
