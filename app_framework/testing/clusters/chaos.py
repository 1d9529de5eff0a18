"""Faults that follow from a seed, one at a time, while clients work.

The gap between two steps of an application is often a few milliseconds, which a fault at a random time hardly ever
hits. So most faults are aimed: each picks one of the lines at which the application has waited, all with the same
chance however rarely they run, and strikes the next node that waits there. A line may never run again, so
each wait has a limit, after which the fault strikes anyway.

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

from app_framework._internal.concurrency.background import wait_briefly
from app_framework.errors import did_you_mean, near_matches
from app_framework.testing.clusters.cluster import DiskSnapshot
from app_framework.testing.clusters.scratch_data import ScratchData
from app_framework.testing.clusters.simulated_cluster import SimulatedCluster
from app_framework.testing.clusters.timeline import node_of_caller
from app_framework.testing.nodes.network_faults import NetworkFaults
from app_framework.testing.nodes.simulated_node import NodeIsDownError
from app_framework.testing.simulation.application_code import Place
from app_framework.testing.virtual_time import OWNER

OF_NETWORK = ("split", "cut", "hold", "delay")
KINDS = ("kill", *OF_NETWORK, "stop", "restore", "clock")
BETWEEN_S = (5.0, 20.0)
"""The time between the beginnings of two faults, unless the first one is not over."""
LASTS_S = ((0.2, 2.0), (2.0, 8.0), (8.0, 25.0))
"""The lengths of faults: too short to be noticed, about as long as timeouts, and longer than leases."""
RECOVERY_S = 2.0
"""The shortest time without a fault."""
AIMED_SHARE = 0.75
AIM_S = (5.0, 65.0)
"""The time that an aimed fault waits for its line. One at a time waits long, for lines such as those of tasks."""
SNAPSHOT_AGE_S = (0.5, 30.0)
SHIFTS_S = (90, 9 * 3_600, 365 * 86_400)
"""The errors of clocks, in both directions: a drift, a wrong time zone and a wrong year."""
APART_S = 30.0
"""The time for which restored nodes go on without the one that is split off. Keyed tables wait 18 s for it."""
NOTICED_S = 4.0
"""The time in which a node notices that the majority has another history."""
COMPARED_S = 20.0
"""The time in which nodes that meet again compare their cluster metadata and files."""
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


@dataclass(frozen=True, slots=True)
class _Ending:
    """The steps that follow the beginning of a fault, in their order."""

    stops: Sequence[asyncio.Future[None]] = ()  # done when the nodes have stopped
    restored: Sequence[str] = ()  # the nodes that get an earlier disk
    started: Sequence[str] = ()
    heals: bool = False
    clock_s: float | None = None  # the offset that the clock of the node gets back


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
        if self._kinds and len(cluster.nodes) == 1 and {*self._kinds} <= {*OF_NETWORK}:
            raise ValueError(f"the fault {self._kinds[0]!r} needs a cluster of at least two nodes")
        self._cluster = cluster
        self._network = network
        self._chosen = chosen
        self._loop = cluster.machine.loop
        self._random = Random(f"chaos {cluster.seed} {cluster.fault_count}")  # noqa: S311 (not a secret)
        self._sites: set[Site] = set()
        self._armed: dict[_Fault, Site] = {}
        """The aimed faults whose time has come, each with its site; empty while the application has not waited."""
        self._patient: _Fault | None = None
        self._snapshots: dict[tuple[_Fault, str], DiskSnapshot] = {}
        self._due: list[_Fault] = []
        self._present: asyncio.Task[None] | None = None
        self._over = asyncio.Event()
        self._scratch = ScratchData(cluster)
        self._changing: asyncio.Task[None] | None = None

    def run(self, seconds: float, clients: Sequence[Callable[[], object]]) -> None:
        """Cause faults and call the clients for some time. End with all nodes running and connected."""
        for client in clients:
            if not callable(client) or inspect.iscoroutinefunction(client):
                raise TypeError(f"`every` needs functions without `async`, not {client!r}")
        loop = self._loop
        machine = self._cluster.machine
        end_s = loop.time() + seconds
        faults = [fault for fault in self._draw_faults(end_s) if self._chosen is None or fault.number in self._chosen]
        timers = [loop.call_at(fault.from_s, self._arm, fault, end_s) for fault in faults]
        for fault in (fault for fault in faults if fault.kind == "restore"):
            for node in self._cluster.nodes:
                age_s = self._chance(fault, node).uniform(*SNAPSHOT_AGE_S)
                timers.append(loop.call_at(fault.from_s - age_s, self._take_snapshot, fault, node))
        timers.append(loop.call_at(end_s, self._end))
        if "restore" in self._kinds:
            self._changing = loop.create_task(self._scratch.run(self._over), name="scratch data")
        times_s = list(self._draw_times(end_s))
        loop.on_step = self._watch_task
        machine.threads.on_wait = self._watch_thread
        try:
            work = [partial(self._call_regularly, client, times_s) for client in clients]
            if len(work) == 1:
                work[0]()  # in the thread of the test, where a debugger expects it
            elif work:
                machine.run_together(work)
            machine.wait(self._recover())
            self._check_scratch_data()
        finally:
            self._end()
            for timer in timers:
                timer.cancel()

    def _check_scratch_data(self) -> None:
        """Check and delete the data that chaos has written itself."""
        if self._changing is not None:
            self._cluster.machine.wait(asyncio.sleep(COMPARED_S))
            self._scratch.finish()
            self._cluster.machine.wait(asyncio.sleep(RECOVERY_S))

    def _draw_faults(self, end_s: float) -> Iterator[_Fault]:
        draw = self._random
        names = list(self._cluster.nodes)
        kinds = [candidate for candidate in self._kinds if candidate not in OF_NETWORK or len(names) > 1]
        time_s = self._loop.time() + draw.uniform(0.1, 0.5) * min(BETWEEN_S[1], end_s - self._loop.time())
        while kinds and time_s < end_s:
            self._cluster.fault_count += 1
            kind = draw.choice(kinds)
            after_s = draw.uniform(0, ROUND_TRIPS_S)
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

    def _chance(self, fault: _Fault, purpose: str) -> Random:
        """Return random numbers for details of one fault, which do not depend on the other faults."""
        return Random(f"chaos {self._cluster.seed} {fault.number} {purpose}")  # noqa: S311 (not a secret)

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
        if self._changing is not None:
            await self._changing

    def _end(self) -> None:
        self._loop.on_step = self._cluster.machine.threads.on_wait = None
        self._due.clear()
        self._armed.clear()
        self._over.set()

    # -- choosing the moment -------------------------------------------------------------------------------------------

    def _arm(self, fault: _Fault, end_s: float) -> None:
        if fault.is_aimed and self._sites:
            self._armed[fault] = max(self._sites, key=partial(self._rank, fault))
            left_s = end_s - self._loop.time()
            self._loop.call_later(AIM_S[0], self._limit_aim, fault)
            self._loop.call_later(min(AIM_S[1], max(left_s / 2, left_s - BETWEEN_S[1])), self._give_up_aim, fault)
        else:
            self._queue(fault)

    def _limit_aim(self, fault: _Fault) -> None:
        if fault not in self._armed:
            return
        if self._present is not None:  # it has had no chance
            self._present.add_done_callback(lambda _: self._loop.call_later(AIM_S[0], self._limit_aim, fault))
        elif self._patient in self._armed:
            self._give_up_aim(fault)
        else:
            self._patient = fault

    def _give_up_aim(self, fault: _Fault) -> None:
        if self._armed.pop(fault, None) is not None:
            self._queue(fault)

    def _queue(self, fault: _Fault) -> None:
        if self._present is None:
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
        ending = None if is_late else self._strike(fault, node, site)
        self._present = self._loop.create_task(self._last(fault, node, site, ending), name="fault")

    async def _last(self, fault: _Fault, node: str, site: Site, ending: _Ending | None) -> None:
        cluster = self._cluster
        if ending is None:
            await asyncio.sleep(fault.after_s)
            ending = self._strike(fault, node, site)
        await asyncio.gather(*ending.stops)
        for name in ending.restored:
            with self._scratch.restoring():
                cluster.restore(self._snapshots[fault, name])
        await wait_briefly(self._over, fault.lasts_s)
        if ending.clock_s is not None:
            cluster.shift_clock(node, ending.clock_s)
        if down := [name for name in ending.started if not cluster.processes[name].alive]:
            cluster.note(f"restart {', '.join(down)}")
            await self._start(down)
        if ending.heals:
            if down:
                await wait_briefly(self._over, APART_S)
            self._network.heal()
        if ending.restored:
            await self._replace_diverged_nodes()
        await wait_briefly(self._over, RECOVERY_S)
        self._present = None
        if self._due:
            self._begin(self._due.pop(0))

    async def _replace_diverged_nodes(self) -> None:
        """Act as the operator for whom nodes wait if the majority has another history."""
        cluster = self._cluster
        await asyncio.sleep(NOTICED_S)
        while names := [name for name in cluster.nodes if (status := cluster.status_of(name)) and status.has_diverged]:
            cluster.note(f"replace {', '.join(names)}")
            for name in names:
                await cluster.processes[name].stop()
                cluster.replace_store(name)
            await self._start(names)
            await asyncio.sleep(NOTICED_S)

    async def _start(self, names: Sequence[str]) -> None:
        for failure in filter(None, await asyncio.gather(*(self._cluster.processes[name].start() for name in names))):
            self._loop.abort(failure)

    def _take_snapshot(self, fault: _Fault, node: str) -> None:
        self._snapshots[fault, node] = self._cluster.snapshot(node)

    def _strike(self, fault: _Fault, node: str, site: Site) -> _Ending:
        self._cluster.timeline.is_muted = True  # it has a better description than that of the helper
        if fault.kind in OF_NETWORK:
            action = self._break_network(fault, node)
            ending = _Ending(heals=True)
        elif fault.kind == "clock":
            action, ending = self._shift_clock(fault, node)
        else:
            action, ending = self._end_nodes(fault, node, loses_sent=bool(site) and not fault.after_s)
        self._cluster.timeline.is_muted = False
        text = f"fault {fault.number}: {action}"
        if site:
            who = node if fault.kind in ("cut", "stop", "restore") else "it"
            moment = f"{fault.after_s * 1000:.1f} ms after {who} began to wait" if fault.after_s else f"as {who} waits"
            text += f" {moment} at {', called from '.join(map(str, site[:-3:-1]))}"
        self._cluster.note(text)
        self._cluster.struck[fault.number] = text
        return ending

    def _break_network(self, fault: _Fault, node: str) -> str:
        """Cause a fault of the network, and return its description."""
        if fault.kind == "split":
            self._network.split([node], silent=fault.is_silent)
            return f"split off {node}{' silently' * fault.is_silent}"
        if fault.kind == "cut":
            chance = self._chance(fault, "link")
            ends = chance.sample([node, chance.choice([other for other in self._cluster.nodes if other != node])], 2)
            self._network.cut(*ends, one_way=(one_way := chance.random() < 0.5))
            return f"cut {ends[0]} and {ends[1]}{', one way' * one_way}"
        if fault.kind == "hold":
            self._network.hold(node)
        else:
            self._network.delay(node, (0.0, fault.lasts_s / 4))
        return f"{fault.kind} {node}"

    def _shift_clock(self, fault: _Fault, node: str) -> tuple[str, _Ending]:
        """Give a node a wrong clock, and return the description of the fault with its further steps."""
        chance = self._chance(fault, "shift")
        before_s = self._cluster.machine.shifts_s.get(node, 0.0)
        shift_s = chance.choice(SHIFTS_S) * chance.choice([1, -1])
        self._cluster.shift_clock(node, before_s + shift_s)
        return f"shift the clock of {node} by {shift_s:+} s", _Ending(clock_s=before_s)

    def _end_nodes(self, fault: _Fault, node: str, *, loses_sent: bool) -> tuple[str, _Ending]:
        """Kill or stop nodes, and return the description of the fault with its further steps."""
        running = {name: process for name, process in self._cluster.processes.items() if process.alive}
        others = [name for name in running if name != node]
        restored = [node] * (fault.kind == "restore")
        way = self._chance(fault, "way").choice(["kill", "stop", "split"]) if restored else fault.kind
        if way == "stop":
            ending = _Ending([process.stop() for process in running.values()], restored, [*running])
            return f"stop all nodes{f' and restore {node}' * len(restored)}", ending
        if way == "split" and others:
            self._network.split([node], silent=fault.is_silent)
            for name in others:
                running[name].kill()
            return f"split off {node} and restore {', '.join(others)}", _Ending((), others, others, heals=True)
        if node in running:
            running[node].kill(loses_sent=loses_sent)
        return f"{fault.kind} {node}", _Ending((), restored, [node])
