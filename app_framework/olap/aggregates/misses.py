"""The queries of a cube that had to read rows, and the number of aggregates that may be built for them. It is pure.

A build costs about as much as six such queries, and nobody may ever read its aggregate. So a cube has an allowance of
builds, which its first visitors use up and which further queries renew slowly. It counts queries instead of seconds, so
that the builds stay a small share of all work, even on an idle node. A quick query must be repeated before it
causes a build, which costs as much as twenty of them.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass

ALLOWANCE_MAX = 8
"""The number of builds that can follow each other without a rest."""
ESTIMATE_COST = 0.125
"""The share of a build that it costs to find that the levels of a query have too many groups."""
REPEATS_MIN = 10
"""The number of equal misses that have cost more than a build, which then needs no allowance."""
KINDS_MAX = 64


@dataclass(frozen=True, slots=True)
class Miss:
    """A kind of query that had to read rows."""

    levels: frozenset[str]  # the full names of the levels that an aggregate needs to answer it
    measures: frozenset[str]
    avoided: frozenset[str] = frozenset()  # the tables that it does not read, but whose changes hindered an aggregate


class Misses:
    """The recent misses of one cube. Several threads may use it.

    Args:
        queries_per_build: the number of queries that add one build to the allowance.
    """

    def __init__(self, queries_per_build: int) -> None:
        self._queries_per_build = queries_per_build
        self._allowance = float(ALLOWANCE_MAX * queries_per_build)  # in queries
        self._counts: dict[Miss, int] = {}  # the newest last
        self._slow: set[Miss] = set()  # those among them with a query that was not quick
        self._lock = threading.Lock()

    @property
    def is_due(self) -> bool:
        """Whether an aggregate may be built now."""
        with self._lock:
            return bool(self._list_due())

    @property
    def is_overdue(self) -> bool:
        """Whether so many queries have read rows that a build must not wait for an idle period any longer."""
        with self._lock:
            return sum(self._counts.values()) >= self._queries_per_build

    def note_query(self, miss: Miss | None, *, is_quick: bool) -> None:
        """Record a query, with its kind if an aggregate should be built for it."""
        with self._lock:
            self._allowance = min(self._allowance + 1, ALLOWANCE_MAX * self._queries_per_build)
            if miss is not None:
                self._counts[miss] = self._counts.pop(miss, 0) + 1
                if not is_quick:
                    self._slow.add(miss)
                if len(self._counts) > KINDS_MAX:
                    del self._counts[next(iter(self._counts))]
                    self._slow &= self._counts.keys()

    def find_next(self) -> Miss | None:
        """Return the miss whose aggregate would have answered most of them, None if nothing may be built now."""
        with self._lock:
            counts = dict(self._counts)
            due = self._list_due()
        return max(
            due, key=lambda miss: sum(n for other, n in counts.items() if other.levels <= miss.levels), default=None
        )

    def charge(self, builds: float) -> None:
        """Reduce the allowance."""
        with self._lock:
            self._allowance = max(0.0, self._allowance - builds * self._queries_per_build)

    def discard(self, is_settled: Callable[[Miss], bool]) -> None:
        """Forget the misses that pass a test."""
        with self._lock:
            self._counts = {miss: count for miss, count in self._counts.items() if not is_settled(miss)}
            self._slow &= self._counts.keys()

    def _list_due(self) -> list[Miss]:
        is_allowed = self._allowance >= self._queries_per_build
        newest_first = reversed(self._counts.items())
        return [miss for miss, count in newest_first if (is_allowed and miss in self._slow) or count >= REPEATS_MIN]
