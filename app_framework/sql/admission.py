"""Decides who gets the next connection of a pool, so that work with a second transaction does not deadlock.

The *depth* of a borrower is the number of connections that cannot return while it waits. The deepest borrowers come
first, and each depth leaves one connection of the reserve to the next. So one of them can always go on.
"""

from __future__ import annotations

import math
import threading
import time
from bisect import insort
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass

from app_framework.sql.borrowers import Borrower

RESERVE_MAX = 2
"""The number of reserved connections. With two, any number of requests can nest three transactions."""
CONNECTIONS_PER_RESERVED = 3
LEND_AFTER = 0.4
"""The share of a waiting borrower's time after which holders, such as streams, are not expected to need the reserve."""
LEND_AFTER_S_MAX = 4.0
OVERTAKE_WITHIN = 0.3
"""The share of the timeout by which a borrower can overtake others of its depth, if its work is older."""
PRESUME_AFTER = 0.2
"""The share of the timeout after which holders are assumed to wait for the tasks and threads that they have started."""


@dataclass(eq=False, slots=True)
class Ticket:
    """The claim of a borrower to one connection."""

    borrower: Borrower
    depth: int  # at most the size of the reserve, but 1 without a reserve
    since_s: float  # when it began to wait, and later when it was admitted
    timeout_s: float  # how long it can wait
    rank_s: float = 0.0  # its place in the queue, the lowest first
    decision: Future[bool] | None = None  # False for the victim of a deadlock; None without a wait


class Admission:
    """The holders of a pool's connections, and the borrowers that wait for one. Any thread may call it.

    Args:
        size: the number of connections.
        timeout_s: how long borrowers wait.
        clock: returns the current time.
    """

    def __init__(self, size: int, timeout_s: float, clock: Callable[[], float] | None = None) -> None:
        self._size = size
        self._reserve = min(RESERVE_MAX, size // CONNECTIONS_PER_RESERVED)
        self._timeout_s = timeout_s
        self._clock = clock or time.monotonic
        self._lock = threading.RLock()  # the garbage collector may return a connection at any time
        self._holders: list[Ticket] = []
        self._queues: list[deque[Ticket]] = [deque() for _ in range(max(self._reserve, 1) + 1)]  # by depth
        self._leaving: list[Ticket] = []
        self._is_deciding = False

    @property
    def has_free_connection(self) -> bool:
        """Whether a connection is not in use. It may be reserved."""
        return len(self._holders) < self._size

    def request(self, borrower: Borrower, remaining_s: float = math.inf) -> Ticket:
        """Admit a borrower, or let it wait for the `decision` of its ticket. Either way, `release` must follow.

        Args:
            borrower: the work that needs a connection.
            remaining_s: the time until the deadline of its request.
        """
        with self._lock:
            ticket = Ticket(borrower, 0, self._clock(), min(self._timeout_s, remaining_s))
            if self._size - len(self._holders) > self._reserve and not any(self._queues):
                self._holders.append(ticket)
                return ticket
            blocked = [holder for holder in tuple(self._holders) if borrower.may_block(holder.borrower)]
            ticket.depth = min(max(len(blocked), borrower.holds_up_others), len(self._queues) - 1)
            # Old work goes first, so that it ends and frees a connection. Otherwise, all share one reserved connection.
            began_s = blocked[0].since_s if blocked else ticket.since_s
            ticket.rank_s = max(began_s, ticket.since_s - OVERTAKE_WITHIN * self._timeout_s)
            if borrower.is_after_commit:  # an overload must refuse requests, and not lose the writes of accepted ones
                ticket.rank_s -= 2 * self._timeout_s  # more than any other has waited or overtaken
            ticket.decision = Future()
            insort(self._queues[ticket.depth], ticket, key=lambda waiting: waiting.rank_s)
            self.decide()
            return ticket

    def release(self, ticket: Ticket) -> None:
        """Give back a connection, or stop waiting for it."""
        with self._lock:
            self._leaving.append(ticket)
            self.decide()

    def decide(self) -> None:
        """Admit the borrowers whose turn it is, or end a deadlock. Waiting borrowers call this from time to time."""
        with self._lock:
            if self._is_deciding:  # the garbage collector has interrupted the loop below, which goes on afterwards
                return
            self._is_deciding = True
            try:
                while self._remove_one() or self._decide_one() or self._leaving:
                    pass
            finally:
                self._is_deciding = False

    def _remove_one(self) -> bool:
        if not self._leaving:
            return False
        ticket = self._leaving.pop()
        if ticket in self._holders:
            self._holders.remove(ticket)
        elif ticket in self._queues[ticket.depth]:
            self._queues[ticket.depth].remove(ticket)
        return True

    def _decide_one(self) -> bool:
        queue = next((queue for queue in reversed(self._queues) if queue), None)
        if queue is None:
            return False
        free = self._size - len(self._holders)
        if not free:
            return self._end_deadlock()
        if free > self._reserve - queue[0].depth or not (recent := self._list_recent_holders(queue[0])):
            ticket = queue.popleft()
        elif self._are_all_blocked(recent, Borrower.may_block):
            ticket = self._find_blocking(Borrower.may_block)[0]
            self._queues[ticket.depth].remove(ticket)
        else:
            return False
        ticket.since_s = self._clock()
        self._holders.append(ticket)
        assert ticket.decision is not None
        ticket.decision.set_result(True)
        return True

    def _list_recent_holders(self, waiting: Ticket) -> list[Ticket]:
        """Return the holders for whose second transactions a waiting borrower leaves the reserve."""
        since_s = self._clock() - min(LEND_AFTER * waiting.timeout_s, LEND_AFTER_S_MAX)
        return [holder for holder in self._holders if holder.since_s > since_s]

    def _end_deadlock(self) -> bool:
        """Reject a borrower that blocks a holder, if every holder is blocked."""
        if self._are_all_blocked(self._holders, Borrower.blocks):
            victim = self._choose_victim(Borrower.blocks)
        elif self._are_all_blocked(self._holders, Borrower.may_block):
            victim = self._choose_victim(Borrower.may_block)
            if self._clock() - max(victim.since_s, self._holders[-1].since_s) < PRESUME_AFTER * self._timeout_s:
                return False
        else:
            return False
        self._queues[victim.depth].remove(victim)
        assert victim.decision is not None
        victim.decision.set_result(False)
        return True

    def _choose_victim(self, blocks: Callable[[Borrower, Borrower], bool]) -> Ticket:
        """Return the last blocking borrower, if possible one whose client learns of the failure."""
        return min(reversed(self._find_blocking(blocks)), key=lambda ticket: ticket.borrower.is_after_commit)

    def _are_all_blocked(self, holders: list[Ticket], blocks: Callable[[Borrower, Borrower], bool]) -> bool:
        nested = self._list_nested()
        return all(any(blocks(ticket.borrower, holder.borrower) for ticket in nested) for holder in holders)

    def _find_blocking(self, blocks: Callable[[Borrower, Borrower], bool]) -> list[Ticket]:
        """Return the waiting borrowers that block a holder, the deepest first, and then in the order of their queue."""
        return [
            ticket
            for ticket in self._list_nested()
            if any(blocks(ticket.borrower, holder.borrower) for holder in self._holders)
        ]

    def _list_nested(self) -> list[Ticket]:
        return [ticket for queue in reversed(self._queues[1:]) for ticket in queue]
