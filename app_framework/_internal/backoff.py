"""Exponential backoff: the delays between attempts. Callers add the jitter that they need."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

_DOUBLINGS_MAX = 64  # reaches every limit, and cannot overflow a float


def backoff(first_s: float, longest_s: float) -> Iterator[float]:
    """Yield delays that double up to a limit, without end. Create a new generator to begin again.

    >>> list(itertools.islice(backoff(first_s=0.5, longest_s=3.0), 5))
    [0.5, 1.0, 2.0, 3.0, 3.0]
    """
    for retries in itertools.count():
        yield backoff_delay(first_s, longest_s, retries=retries)


def backoff_delay(first_s: float, longest_s: float, *, retries: int) -> float:
    """Return the delay of `backoff` after some retries, for callers that store a count instead of a generator.

    >>> [backoff_delay(0.5, 3.0, retries=retries) for retries in (0, 2, 10_000)]
    [0.5, 2.0, 3.0]
    """
    if retries == 0:
        return first_s
    return min(first_s * 2.0 ** min(retries, _DOUBLINGS_MAX), longest_s)
