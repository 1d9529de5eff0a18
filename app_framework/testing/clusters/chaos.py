"""Faults that follow from a seed, one at a time, while clients work.

The gap between two steps of an application is often a few milliseconds, which a fault at a random time hardly ever
hits. So most faults are aimed: each picks one of the lines at which the application has waited, all with the same
chance however rarely they run, and strikes the next node that waits there.

Every fault is drawn before the first one happens. So a run can leave some out, and the others remain the same.
"""

from __future__ import annotations

import asyncio
import hashlib
import inspect
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from contextvars import Context
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any

import httpx

from app_framework._internal.background import wait_briefly
from app_framework.errors import did_you_mean, near_matches
from app_framework.testing.clusters.simulated_cluster import SimulatedCluster
from app_framework.testing.clusters.timeline import node_of_caller
from app_framework.testing.network_faults import NetworkFaults
from app_framework.testing.simulated_node import NodeIsDownError
from app_framework.testing.simulation.application_code import Place
from app_framework.testing.virtual_time import OWNER

KINDS = ("kill", "split", "hold", "delay")
BETWEEN_S = (5.0, 20.0)
"""The time between the beginnings of two faults, unless the first one is not over."""
LASTS_S = ((0.2, 2.0), (2.0, 8.0), (8.0, 25.0))
"""The lengths of faults: too short to be noticed, about as long as timeouts, and longer than leases."""
RECOVERY_S = 2.0
"""The shortest time without a fault."""
AIMED_SHARE = 0.75
ROUND_TRIPS_S = 0.012
"""About the time that a replicated write takes. An aimed fault that does not strike at once does so within it."""

Site = tuple[Place, ...]
"""The calls of the application in which a task or thread waits."""


@dataclass(frozen=True, slots=True)
class _Fault:
    """The drawn properties of one fault."""

    number: int
    from_s: float  # the earliest time
    kind: str
    victim: str  # the name of a node; empty for the leader
    lasts_s: float
    is_silent: bool  # whether nodes do not notice a split
    is_aimed: bool  # whether it waits for a line of the application, and strikes the node that is there
    after_s: float  # the time between the arrival at this line and the fault


class Chaos:
    """One call of `DistributionTestHelper.chaos`.

    Args:
        cluster: the nodes.
        network: causes the faults of the network.
        kinds: the kinds of faults.
        chosen: the numbers of the faults that happen; None for all.
    """

    def __init__(
        self, cluster: SimulatedCluster, network: NetworkFaults, kinds: Sequence[str], chosen: Collection[int] | None
    ) -> None:
        self._kinds = [kinds] if isinstance(kinds, str) else list(kinds)
        for kind in self._kinds:
            if kind not in KINDS:
                hint = did_you_mean(near_matches(kind, KINDS)) or f"There are: {', '.join(KINDS)}"
                raise ValueError(f"chaos has no fault {kind!r}. {hint}")
        self._cluster = cluster
        self._network = network
        self._chosen = chosen
        self._loop = cluster.machine.loop
        self._random = Random(f"chaos {cluster.seed} {cluster.fault_count}")  # noqa: S311 (not a secret)
        self._sites: set[Site] = set()
        self._armed: dict[_Fault, Site] = {}
        """The aimed faults whose time has come, each with its site; empty while the application has not waited."""
        self._due: list[_Fault] = []
        self._present: asyncio.Task[None] | None = None
        self._over = asyncio.Event()

    def run(self, seconds: float, clients: Sequence[Callable[[], object]]) -> None:
        """Cause faults and call the clients for some time. End with all nodes running and connected."""
        for each in clients:
            if not callable(each) or inspect.iscoroutinefunction(each):
                raise TypeError(f"`every` needs functions without `async`, not {each!r}")
        loop, machine = self._loop, self._cluster.machine
        end_s = loop.time() + seconds
        faults = [each for each in self._draw_faults(end_s) if self._chosen is None or each.number in self._chosen]
        timers = [loop.call_at(each.from_s, self._arm, each) for each in faults]
        timers.append(loop.call_at(end_s, self._end))
        times_s = list(self._draw_times(end_s))
        loop.on_step, machine.threads.on_wait = self._watch_task, self._watch_thread
        try:
            work = [partial(self._call_regularly, each, times_s) for each in clients]
            if len(work) == 1:
                work[0]()  # in the thread of the test, where a debugger expects it
            elif work:
                machine.run_together(work)
            machine.wait(self._recover())
        finally:
            self._end()
            for timer in timers:
                timer.cancel()

    def _draw_faults(self, end_s: float) -> Iterator[_Fault]:
        draw, names = self._random, list(self._cluster.nodes)
        kinds = [each for each in self._kinds if each == "kill" or len(names) > 1]
        time_s = self._loop.time() + draw.uniform(0.1, 0.5) * min(BETWEEN_S[1], end_s - self._loop.time())
        while kinds and time_s < end_s:
            self._cluster.fault_count += 1
            kind, after_s = draw.choice(kinds), draw.uniform(0, ROUND_TRIPS_S)
            yield _Fault(
                self._cluster.fault_count,
                time_s,
                kind,
                draw.choice(["", "", *names]),
                draw.uniform(*draw.choice(LASTS_S)),
                is_silent=draw.random() < 0.5,
                is_aimed=draw.random() < AIMED_SHARE,
                after_s=0.0 if draw.random() < (0.6 if kind == "kill" else 0.2) else after_s,
            )
            time_s += draw.uniform(*BETWEEN_S)

    def _draw_times(self, end_s: float) -> Iterator[float]:
        time_s = self._loop.time()
        while time_s < end_s:
            yield time_s
            time_s += self._random.uniform(0.5, 1.5)

    def _call_regularly(self, client: Callable[[], object], times_s: Sequence[float]) -> None:
        for time_s in times_s:
            if (left_s := time_s - self._loop.time()) < 0:
                continue  # the last call has taken longer
            self._cluster.machine.wait(asyncio.sleep(left_s))
            if self._over.is_set():
                return
            try:
                with suppress(httpx.TransportError, NodeIsDownError):
                    client()
            except BaseException:
                self._end()  # also for the other clients
                raise

    async def _recover(self) -> None:
        await self._over.wait()
        if self._present is not None:
            await self._present

    def _end(self) -> None:
        self._loop.on_step = self._cluster.machine.threads.on_wait = None
        self._due.clear()
        self._over.set()

    # -- choosing the moment -------------------------------------------------------------------------------------------

    def _arm(self, fault: _Fault) -> None:
        if fault.is_aimed and self._sites:
            self._armed[fault] = max(self._sites, key=partial(self._rank, fault))
        elif self._present is None:
            self._begin(fault)
        else:
            self._due.append(fault)

    def _rank(self, fault: _Fault, site: Site) -> bytes:
        """Return a random rank. The best site of a fault stays the same if a run has some other sites."""
        return hashlib.sha256(f"{self._cluster.seed} {fault.number} {site}".encode()).digest()

    def _watch_task(self, task: asyncio.Task[Any], variables: Context) -> None:
        if site := self._cluster.code.places_in_task(task.get_coro()):
            self._arrive(variables.get(OWNER, "").partition("#")[0], site)

    def _watch_thread(self) -> None:
        if site := self._cluster.code.places_in_thread(sys._getframe()):
            self._arrive(node_of_caller(), site)

    def _arrive(self, node: str, site: Site) -> None:
        """Note that a node waits at a site, and strike if a fault is aimed at it."""
        process = self._cluster.processes.get(node)
        if process is None or not process.alive or not process.life.is_ready:
            return
        if site not in self._sites:
            self._sites.add(site)
            for fault, best in self._armed.items():
                self._armed[fault] = max(best, site, key=partial(self._rank, fault))
        if self._present is None:
            for fault in [fault for fault, wanted in self._armed.items() if wanted == site][:1]:
                del self._armed[fault]
                Context().run(self._begin, fault, node, site)

    # -- causing a fault -----------------------------------------------------------------------------------------------

    def _begin(self, fault: _Fault, node: str = "", site: Site = ()) -> None:
        if not node:
            node = fault.victim or (self._cluster.leader() or next(iter(self._cluster.nodes.values()))).name
        is_late = bool(site and fault.after_s)
        if not is_late:
            self._strike(fault, node, site)
        self._present = self._loop.create_task(self._last(fault, node, site, is_late=is_late), name="fault")

    async def _last(self, fault: _Fault, node: str, site: Site, *, is_late: bool) -> None:
        if is_late:
            await asyncio.sleep(fault.after_s)
            self._strike(fault, node, site)
        await wait_briefly(self._over, fault.lasts_s)
        if fault.kind != "kill":
            self._network.heal()
        elif not self._cluster.processes[node].alive:
            self._cluster.note(f"restart {node}")
            if (failure := await self._cluster.processes[node].start()) is not None:
                self._loop.abort(failure)
        await wait_briefly(self._over, RECOVERY_S)
        self._present = None
        if self._due:
            self._begin(self._due.pop(0))

    def _strike(self, fault: _Fault, node: str, site: Site) -> None:
        action = "split off" if fault.kind == "split" else fault.kind
        text = f"fault {fault.number}: {action} {node}{' silently' * (fault.kind == 'split' and fault.is_silent)}"
        if site:
            moment = f"{fault.after_s * 1000:.1f} ms after it began to wait" if fault.after_s else "as it waits"
            text += f" {moment} at {', called from '.join(map(str, site[:-3:-1]))}"
        self._cluster.note(text)
        self._cluster.struck[fault.number] = text
        process = self._cluster.processes[node]
        self._cluster.timeline.is_muted = True  # it has a better description than that of the helper
        if fault.kind == "split":
            self._network.split([node], silent=fault.is_silent)
        elif fault.kind == "hold":
            self._network.hold(node)
        elif fault.kind == "delay":
            self._network.delay(node, (0.0, fault.lasts_s / 4))
        elif process.alive:
            process.kill(loses_sent=bool(site) and not fault.after_s)
        self._cluster.timeline.is_muted = False
