"""What is tried on real processes a number of times: figures, and by what they are judged."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from statistics import median
from typing import Literal

from benchmarks.comparison import Verdict

Unit = Literal["s", "ms", "%", "MB", "x", "cores", ""]
Tell = Callable[[str], None]

DIGITS = {"s": 3, "ms": 1, "%": 2, "MB": 0, "x": 2, "cores": 3, "": 0}


@dataclass(frozen=True, slots=True)
class Bound:
    """What a figure should reach.

    Args:
        limit: what the median may be; every trial, when `most` is not given.
        most: what a single trial may be.
        noisy: whether a busy machine can spoil it: then it is missed only when the best trial breaches it as well.
    """

    limit: float
    most: float | None = None
    noisy: bool = False

    def judge(self, values: Sequence[float]) -> Verdict:
        """A figure with two bounds keeps both; one with a single bound keeps it always, or it is at least not clear.

        >>> Bound(8).judge([6, 7, 8]), Bound(8).judge([6, 7, 9]), Bound(8).judge([7, 9, 10])
        ('met', 'unclear', 'missed')
        >>> Bound(10, most=15).judge([4, 9, 14]), Bound(10, most=15).judge([4, 9, 16])
        ('met', 'missed')
        >>> [Bound(2, noisy=True).judge(values) for values in ([1, 2, 9], [1, 3, 9], [3, 3, 9])]
        ['met', 'unclear', 'missed']
        """
        if self.noisy:
            return "missed" if min(values) > self.limit else "met" if median(values) <= self.limit else "unclear"
        if median(values) > self.limit or (self.most is not None and max(values) > self.most):
            return "missed"
        return "met" if self.most is not None or max(values) <= self.limit else "unclear"

    def told(self, unit: Unit) -> str:
        """Return the bound in words.

        >>> Bound(10, most=15).told("s"), Bound(2).told("%"), Bound(0).told("")
        ('≤ 10 s, at most 15 s', '≤ 2 %', '0')
        """
        after = f" {unit}" if unit else ""
        if not unit and self.limit == 0:
            return "0"
        most = f", at most {self.most:g}{after}" if self.most is not None else ""
        return f"≤ {self.limit:g}{after}{most}"


@dataclass(frozen=True, slots=True)
class Figure:
    """One figure of a number of trials.

    Args:
        title: what was measured, for the report.
        values: one or more of each trial.
        unit: in which.
        bound: what it is judged by; None for a figure that is only known.
    """

    title: str
    values: Sequence[float]
    unit: Unit = "s"
    bound: Bound | None = None

    @property
    def verdict(self) -> Verdict:
        """Whether the bound is met; empty without one."""
        return self.bound.judge(self.values) if self.bound is not None else ""

    @property
    def is_wrong(self) -> bool:
        """Whether something happened that never may, such as a wrong result or a lost write. Its bound is 0."""
        return self.bound is not None and self.bound.limit == 0 and any(self.values)

    def shown(self, value: float) -> str:
        """Return a value as it is printed.

        >>> Figure("x", [1]).shown(2.34567), Figure("x", [1], "%").shown(1.5), Figure("x", [1], "").shown(812)
        ('2.346 s', '1.50 %', '812')
        """
        return f"{value:.{DIGITS[self.unit]}f} {self.unit}".rstrip()


def merge_trials(tried: Sequence[Sequence[Figure]]) -> list[Figure]:
    """Return the figures that each trial gave, with the values of all trials."""
    return [
        replace(same[0], values=[value for figure in same for value in figure.values])
        for same in zip(*tried, strict=True)
    ]
