"""The search for the fewest faults with which a test still fails.

>>> shrink([1, 2, 3, 4, 5, 6, 7, 8], lambda faults: {3, 6} <= faults, runs_max=30)
Shrunk(faults=(3, 6), is_complete=True)
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple


class Shrunk(NamedTuple):
    """The result of a search."""

    faults: tuple[int, ...]  # the numbers of the faults
    is_complete: bool  # whether it is certain that none of them can be left out, and that no single one is enough


def shrink(faults: Sequence[int], fails: Callable[[frozenset[int]], bool], runs_max: int) -> Shrunk:
    """Return a part of some faults that is enough for a failure.

    Args:
        faults: the numbers of the faults of a run that has failed.
        fails: runs the test with some faults, and returns whether it fails in the same way.
        runs_max: the most calls of it.
    """
    best = tuple(faults)
    tried = {tuple(faults)}
    while True:
        for candidate in _propose_candidates(best, faults):
            if candidate in tried or len(candidate) >= len(best):
                continue
            if len(tried) > runs_max:
                return Shrunk(best, is_complete=False)
            tried.add(candidate)
            if fails(frozenset(candidate)):
                best = candidate
                break
        else:
            return Shrunk(best, is_complete=True)


def _propose_candidates(best: tuple[int, ...], faults: Sequence[int]) -> Iterator[tuple[int, ...]]:
    """Yield parts of the best faults as in delta debugging: halves, quarters and so on, and everything except them."""
    yield ()
    size = len(best)
    while size > 1:
        size = (size + 1) // 2
        starts = range(0, len(best), size)
        yield from (best[start : start + size] for start in starts)
        yield from (best[:start] + best[start + size :] for start in starts)
    yield from ((fault,) for fault in faults)
