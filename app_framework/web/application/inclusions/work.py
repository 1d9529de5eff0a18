"""Counts the steps of the tracing, and finds the files that must be traced again."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable

STEPS_MAX = 5_000_000
"""The most steps of one tracing. They are counted instead of timed, so that a busy machine starts like an idle one."""


class TooManyStepsError(Exception):
    """Raised when the tracing gives up. What it has found until then is incomplete, and must not be used."""

    def __init__(self) -> None:
        super().__init__(f"more than {STEPS_MAX:,} steps")


class Work:
    """The work that has been done, and that which is left.

    Attributes:
        module: the module that is being traced.
        outdated: the modules that have read something that has changed since.
        changes: a number that grows with everything that is learned.
    """

    def __init__(self) -> None:
        self.module = ""
        self.outdated: set[str] = set()
        self.changes = 0
        self._steps = 0
        self._readers: dict[Hashable, set[str]] = defaultdict(set)

    def count_steps(self, steps: int) -> None:
        """Count the steps that are about to be made.

        Raises:
            TooManyStepsError: if there are more than `STEPS_MAX` in all.
        """
        self._steps += steps
        if self._steps > STEPS_MAX:
            raise TooManyStepsError

    def record_read(self, key: Hashable) -> None:
        """Record that the current module depends on a variable, an attribute or a definition."""
        self._readers[key].add(self.module)

    def record_change(self, key: Hashable) -> None:
        """Record that a variable, an attribute or a definition has changed, which outdates its readers."""
        self.changes += 1
        self.outdated.update(self._readers.pop(key, ()))
