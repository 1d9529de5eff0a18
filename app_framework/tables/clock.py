"""The clock by which entries of keyed tables expire. It is the same on all nodes, although their machines differ.

The first node of a cluster begins it. Every node announces its time, and follows the node that leads. The next leader
goes on with the time that it has, so the expiry of an entry stays where it was. If all nodes start together, they agree
on the time in the middle. An expiry cannot be undone, so this clock is only set when all machines agree on the time.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from statistics import median_low
from typing import Any

from app_framework._internal.clock import STEP_S, Clock
from app_framework.cluster.state.clocks import TOLERANCE_S, ClusterClock

SAMPLES = 4
"""The number of announcements from which the time is taken. The one that arrived after the shortest time counts."""
STORED_FROM_MS = 500
"""The smallest change of the difference that is stored."""


class TableClock:
    """The time of the cluster's keyed tables on one node.

    Args:
        clock: the clock of the machine. A `ClusterClock` also reports whether the other machines agree with it.
        path: the file for the difference between the two, for the next start.
    """

    def __init__(self, clock: Clock, path: Path) -> None:
        cluster = clock if isinstance(clock, ClusterClock) else ClusterClock(clock)
        self._clock = cluster.machine
        self._compare = cluster.compare
        self._path = path
        self._ahead_ms = self._stored_ms = 0
        self._samples: deque[int] = deque(maxlen=SAMPLES)
        self._others_ms: dict[str, int] = {}
        self._settled = asyncio.Event()
        self._follows = self._knows_other_clocks = False
        self._is_provisional = False
        """Whether this node has started before the others, and has had only its own clock."""
        self._monotonic_began_ms: int | None = None

    def open(self) -> None:
        """Read the difference of the last run."""
        with suppress(OSError, ValueError):  # there is none yet, or a power failure has damaged it
            self._ahead_ms = self._stored_ms = int(self._path.read_text(encoding="utf-8"))

    @property
    def is_settled(self) -> bool:
        """Whether this node knows the time of the cluster. Before that, nothing may expire here."""
        return self._settled.is_set()

    async def settled(self) -> None:
        """Wait until this node knows the time of the cluster, which takes at most some seconds after its start."""
        await self._settled.wait()

    def now_ms(self) -> int:
        """Return the time in milliseconds since 1970.

        It goes on when the clock of this machine is set, unless this node leads and no other one disagrees.
        """
        machine_ms = int(self._clock.now().timestamp() * 1000)
        began_ms = machine_ms - int(self._clock.monotonic_s() * 1000)
        step_ms = 0 if self._monotonic_began_ms is None else began_ms - self._monotonic_began_ms
        self._monotonic_began_ms = began_ms
        if abs(step_ms) >= STEP_S * 1000 and self.is_settled and self._ignores(step_ms):
            self._samples.clear()
            self._follow(self._ahead_ms - step_ms)
        return machine_ms + self._ahead_ms

    def settle(self) -> None:
        """Agree on a time with the nodes that have started, too, because no other node has announced one."""
        if not self.is_settled:
            self._is_provisional = not self._others_ms
            self._follow(self._ahead_ms + median_low([0, *self._others_ms.values()]))

    def announcement(self, *, leads: bool) -> dict[str, Any]:
        """Return what other nodes have to know."""
        self._follows = self._follows and not leads
        now_ms = self.now_ms()
        if leads and self.is_settled:
            self._samples.clear()
            clocks = self._compare()
            if self._is_provisional and not clocks.reference:
                self._is_provisional = False
                if clocks.correction_s:
                    self._follow(round(clocks.correction_s * 1000))
            is_compared = (
                bool(clocks.offsets_s) or not self._knows_other_clocks
            )  # a plain `Clock` knows no other machine
            if is_compared and clocks.is_unanimous and abs(self._ahead_ms) > TOLERANCE_S * 1000:
                self._follow(0)
            now_ms = self.now_ms()
        return {"time": now_ms, "settled": self.is_settled and not self._is_provisional, "leads": leads}

    def receive_time(self, node: str, announced: Mapping[str, Any], *, leads: bool) -> None:
        """Take over the time of another node, if it is the leader or this node has just started.

        Args:
            node: the other node.
            announced: its announcement.
            leads: whether this node leads.
        """
        self._knows_other_clocks = True
        difference_ms = announced["time"] - self.now_ms()
        if not self.is_settled:
            self._others_ms[node] = difference_ms
        if announced["settled"] and (not self.is_settled or self._is_provisional or (announced["leads"] and not leads)):
            self._follows = not leads
            self._is_provisional = False
            self._samples.append(self._ahead_ms + difference_ms)
            self._follow(max(self._samples))
        elif self._is_provisional and difference_ms < -TOLERANCE_S * 1000:
            self._follow(self._ahead_ms + difference_ms)  # with the earlier of two times, nothing expires too soon

    def _ignores(self, step_ms: int) -> bool:
        """Return whether this clock goes on as before, although that of the machine was set."""
        is_correction = abs(self._ahead_ms - step_ms) < abs(self._ahead_ms)
        return self._follows or is_correction or bool(self._compare().differing)

    def _follow(self, ahead_ms: int) -> None:
        self._ahead_ms = ahead_ms
        self._settled.set()
        if abs(ahead_ms - self._stored_ms) >= STORED_FROM_MS:
            self._stored_ms = ahead_ms
            with suppress(OSError):  # the disk is full; other nodes announce it after the next start
                self._path.write_text(str(ahead_ms), encoding="utf-8", newline="\n")
