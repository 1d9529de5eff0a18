"""Comparison of the wall clocks of the nodes. The time on which a majority agrees is the time of the cluster.

>>> clocks = compare_clocks("c", {"a": -32_400.0, "b": -32_400.0})
>>> clocks.correction_s, clocks.describe()
(-32400.0, 'The clock of c is 9 hours ahead of the others. Check the time synchronization (NTP) there.')
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from statistics import median_low

from app_framework._internal.clock import STEP_S, Clock

TOLERANCE_S = 5.0
"""The largest difference between two clocks that agree."""
SAMPLES = 120
"""The number of heartbeats from which a clock is measured. The fastest one counts, so delays do not."""


@dataclass(frozen=True, slots=True)
class ClockComparison:
    """The clocks of the running nodes, as one of them sees them. The defaults describe a node without a cluster."""

    # How far each clock is ahead of the majority; without a majority, ahead of that of `reference`.
    offsets_s: Mapping[str, float] = field(default_factory=dict)
    reference: str = ""  # this node if no majority agrees; otherwise empty
    correction_s: float = 0.0  # what this node adds to its clock, because a majority disagrees with it
    latest_s: float = 0.0  # the most that a clock which may be right is ahead of this one; infinite if one is unknown
    is_unanimous: bool = True  # whether most members run, and all their clocks are known to agree

    @property
    def differing(self) -> dict[str, float]:
        """The offsets that exceed the tolerance, by node."""
        return {node: offset_s for node, offset_s in sorted(self.offsets_s.items()) if abs(offset_s) > TOLERANCE_S}

    def describe(self) -> str:
        """Return sentences that name the differing clocks; empty if there are none."""
        other, where = (f"that of {self.reference}", "on these nodes") if self.reference else ("the others", "there")
        sentences = [
            f"The clock of {node} is {_describe_time(abs(by_s))} {'ahead of' if by_s > 0 else 'behind'} {other}."
            for node, by_s in self.differing.items()
        ]
        return " ".join([*sentences, f"Check the time synchronization (NTP) {where}."]) if sentences else ""


CompareClocks = Callable[[], ClockComparison]


def compare_clocks(me: str, ahead_s: Mapping[str, float | None], silent: Collection[str] = ()) -> ClockComparison:
    """Return which clocks agree.

    Args:
        me: the name of this node.
        ahead_s: how far the clock of each other member is ahead of that of this node; None if it is unknown.
        silent: the members whose heartbeats do not arrive. Their last known clocks only break a tie.
    """
    known = {me: 0.0} | {node: offset_s for node, offset_s in ahead_s.items() if offset_s is not None}
    running = {node: offset_s for node, offset_s in known.items() if node not in silent}
    is_complete = all(node in known or node in silent for node in ahead_s)
    agreed_s = _find_majority(running.values())
    if agreed_s is None:
        agreed_s = _find_majority(known.values())
    if agreed_s is None:
        return ClockComparison(running, me, 0.0, max(running.values()) if is_complete else math.inf, is_unanimous=False)
    agreeing = [offset_s for offset_s in running.values() if abs(offset_s - agreed_s) <= TOLERANCE_S]
    return ClockComparison(
        {node: offset_s - agreed_s for node, offset_s in running.items()},
        correction_s=agreed_s if abs(agreed_s) > TOLERANCE_S else 0.0,
        latest_s=max(0.0, agreed_s, *agreeing) if is_complete else math.inf,
        is_unanimous=is_complete and len(agreeing) == len(running) > (len(ahead_s) + 1) / 2,
    )


class ClusterClock:
    """The clock of this machine or, while a majority of the nodes disagrees with it, the time of that majority."""

    def __init__(self, machine: Clock, compare: CompareClocks = ClockComparison) -> None:
        self.machine = machine
        self.compare = compare

    def now(self) -> datetime:
        """Return the time of the cluster."""
        return self.machine.now() + timedelta(seconds=self.compare().correction_s)

    def monotonic_s(self) -> float:
        """Return seconds on the machine's monotonic scale."""
        return self.machine.monotonic_s()

    def is_in_future(self, time_s: float) -> bool:
        """Return whether no clock that may be right has reached a time yet, in seconds since 1970."""
        return time_s > self.machine.now().timestamp() + self.compare().latest_s + TOLERANCE_S


class RemoteClock:
    """The wall clock of another node, measured against the monotonic clock of this one, which nobody sets.

    Attributes:
        origin_s: the time on that wall clock at which this monotonic clock was at zero; None before the first sample.
    """

    def __init__(self) -> None:
        self.origin_s: float | None = None
        self._own_origin_s = math.inf
        self._samples: deque[float] = deque(maxlen=SAMPLES)

    def add_sample(self, wall_s: float, monotonic_s: float, received_s: float) -> None:
        """Note both clocks of the other node, and the monotonic time here at which they arrived."""
        if abs(wall_s - monotonic_s - self._own_origin_s) >= STEP_S:  # it was set, so this is not a slow message
            self._samples.clear()
        self._own_origin_s = wall_s - monotonic_s
        self._samples.append(wall_s - received_s)
        self.origin_s = max(self._samples)


def _find_majority(times_s: Collection[float]) -> float | None:
    middle_s = median_low(times_s)
    return middle_s if sum(abs(time_s - middle_s) <= TOLERANCE_S for time_s in times_s) > len(times_s) / 2 else None


def _describe_time(seconds: float) -> str:
    for unit, length_s in (("days", 86_400), ("hours", 3_600), ("minutes", 60)):
        if round(seconds) >= 2 * length_s:
            return f"{round(seconds / length_s, 1):g} {unit}"
    return f"{seconds:.0f} seconds"
