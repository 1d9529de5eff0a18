"""The tenant for which the current task works, and its share of what is scarce: at most half, and at least one."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field

CHECK_S = 0.05
"""The time between two checks whether a thread still wants its turn."""


@dataclass(frozen=True, slots=True)
class Tenant:
    """The viewers of one customer."""

    name: str
    response_bytes_max: int  # the largest size of a response to them


CURRENT_TENANT: ContextVar[Tenant | None] = ContextVar("tenant", default=None)
"""None for the work of all other users, and for work that several users share."""


@contextmanager
def working_for(tenant: Tenant | None) -> Iterator[None]:
    """Count the work of a block, and of the tasks that it starts, against the shares of a tenant."""
    outer = CURRENT_TENANT.get()
    CURRENT_TENANT.set(tenant)
    try:
        yield
    finally:
        CURRENT_TENANT.set(outer)  # `reset` would fail when the garbage collector closes a coroutine


def compute_share(total: int) -> int:
    """Return how many of some threads, places or connections one tenant may have.

    >>> [compute_share(total) for total in (0, 1, 2, 3, 4)]
    [0, 1, 1, 1, 2]
    """
    return min(total, max(1, total // 2))


Start = Callable[[], object]


@dataclass(slots=True)
class _Turns:
    """The work of one tenant."""

    taken: int = 0
    waiting: OrderedDict[Start, None] = field(default_factory=OrderedDict)


class TenantTurns:
    """Lets each tenant use its share of some threads or connections. Its further work waits, and starts in order.

    Several threads may use it.

    Attributes:
        share: the number of turns that a tenant can have at the same time.
    """

    def __init__(self, total: int) -> None:
        self.share = compute_share(total)
        self._tenants: dict[str, _Turns] = {}  # only those that have a turn
        self._lock = threading.Lock()

    def request(self, tenant: str, start: Start) -> None:
        """Call `start` as soon as the tenant has a free turn. It must not block, and must lead to one `release`."""
        with self._lock:
            turns = self._tenants.setdefault(tenant, _Turns())
            if turns.taken >= self.share:
                turns.waiting[start] = None
                return
            turns.taken += 1
        start()

    def withdraw(self, tenant: str, start: Start) -> bool:
        """Remove a request. Return False if it has already got its turn."""
        with self._lock:
            turns = self._tenants.get(tenant)
            if turns is None or start not in turns.waiting:
                return False
            del turns.waiting[start]
            return True

    def release(self, tenant: str) -> None:
        """End a turn, and give it to the oldest request of the tenant."""
        with self._lock:
            turns = self._tenants[tenant]
            if not turns.waiting:
                turns.taken -= 1
                if not turns.taken:
                    del self._tenants[tenant]
                return
            start, _ = turns.waiting.popitem(last=False)
        start()

    @contextmanager
    def take(self, tenant: str, check_wanted: Callable[[], object]) -> Iterator[None]:
        """Block this thread until the tenant has a turn for the block, or until `check_wanted` raises an error."""
        has_turn = threading.Event()
        start = has_turn.set
        self.request(tenant, start)
        try:
            while not has_turn.wait(CHECK_S):
                check_wanted()
            yield
        finally:
            if not self.withdraw(tenant, start):
                self.release(tenant)
