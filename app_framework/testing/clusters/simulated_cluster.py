"""An application on simulated nodes, which share one event loop, one network in memory and one virtual clock."""

from __future__ import annotations

import asyncio
import inspect
import logging
import shutil
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import permutations
from pathlib import Path
from typing import TYPE_CHECKING, Any, override
from unittest import mock

import httpx

from app_framework._internal.current_user import as_application
from app_framework._internal.files.disk import DiskReserve
from app_framework.boot import ApplicationContext
from app_framework.boot.run_options import RunOptions
from app_framework.client.background_loop import BackgroundLoop
from app_framework.cluster.backends.memory import MemoryHub
from app_framework.cluster.membership.recovery import replace_store
from app_framework.cluster.state.view import ClusterView
from app_framework.messaging.bus import Message
from app_framework.messaging.memory import MemoryNetwork, router_of
from app_framework.messaging.memory_router import Faults
from app_framework.testing.application.project_files import ProjectFiles
from app_framework.testing.clusters.cluster import REQUEST_TIMEOUT_S, ApplicationCluster, DiskSnapshot
from app_framework.testing.clusters.node import ApplicationNode
from app_framework.testing.clusters.settings import ClusterSettings
from app_framework.testing.clusters.simulated_http import SimulatedHttp
from app_framework.testing.clusters.simulated_process import PORT, SimulatedProcess
from app_framework.testing.clusters.status import NodeStatus, read_status
from app_framework.testing.clusters.timeline import ClusterTimeline, node_of_caller
from app_framework.testing.nodes.simulated_node import NodeIsDownError
from app_framework.testing.simulation.application_code import ApplicationCode
from app_framework.testing.simulation.event_loop import ProcessLoop
from app_framework.testing.simulation.machine import SimulatedMachine
from app_framework.testing.simulation.module_state import ModuleState

if TYPE_CHECKING:
    from app_framework.testing.clusters.node_rows import NodeRows


LATENCY_S = (0.0005, 0.005)
"""The time that a message takes from one node to another."""
SKIP_END_S = 60.0
"""The part of a skipped time that is simulated. Schedulers read the clock at least once in it."""
STOP_S = 60.0
"""The virtual time that the nodes get to release their files at the end of a test."""


class SimulatedCluster(ApplicationCluster):
    """Simulated nodes. From its creation to `close`, the whole interpreter has virtual time and seeded chance.

    Attributes:
        term: the term of the last leader.
        fault_count: the number of faults that `chaos` has drawn.
        struck: the description of each one that has happened, by its number.
    """

    processes: dict[str, SimulatedProcess]

    def __init__(self, settings: ClusterSettings, loop: ProcessLoop, network: MemoryNetwork, seed: int) -> None:
        self.settings = settings
        self.network = network
        self.seed = seed
        self.hub = MemoryHub(network)
        self.code = ApplicationCode(settings.app.directory)
        self.term = self.fault_count = 0
        self.struck: dict[int, str] = {}
        self._final_report = ""
        self._snapshots = 0
        with ExitStack() as exits:
            self.folder = Path(tempfile.mkdtemp(prefix="app-framework-cluster-")).resolve()
            exits.callback(shutil.rmtree, self.folder, ignore_errors=True)
            self.files = ProjectFiles(self.folder / "project.copies")
            self.timeline = ClusterTimeline(loop.time, f"{self.folder}/")
            logging.root.addHandler(self.timeline)
            exits.callback(logging.root.removeHandler, self.timeline)
            self.machine = machine = SimulatedMachine(exits, loop, seed, self.code, self._note_outside)
            machine.connections.watch_drivers(exits, has_sql=any(settings.has(node, "sql") for node in settings.names))
            self.processes = {name: SimulatedProcess(self, name) for name in settings.names}
            self.urls = {name: process.url for name, process in self.processes.items()}
            hosts = {process.host: process for process in self.processes.values()}
            transport = _Transport(SimulatedHttp(exits, machine, network, self.timeline, hosts))
            self.nodes = {
                name: ApplicationNode(self, name, url, exits.enter_context(_create_client(url, transport)))
                for name, url in self.urls.items()
            }
            self._replace_framework_parts(exits)
            shared = settings.overrides.values()
            sources = (*settings.app.sources, *settings.scanned)
            self.modules = ModuleState(exits, self.code, sources, shared, machine.replaced)
            self._exits = exits.pop_all()
        router = router_of(network)
        router.latency = Faults(LATENCY_S)
        router.on_message = self._record

    @override
    def start(self, names: Sequence[str]) -> None:
        async def wait_for_starts() -> None:
            for start in asyncio.as_completed([self.processes[name].start() for name in names]):
                if (failure := await start) is not None:
                    raise failure

        with self.machine.awaiting_outside():
            self.machine.wait(wait_for_starts())

    @override
    def stop(self, names: Sequence[str]) -> None:
        with self.machine.awaiting_outside():
            for ended in [self.processes[name].stop() for name in names]:
                self.machine.wait(ended)

    @override
    def snapshot(self, name: str) -> DiskSnapshot:
        self._snapshots += 1
        self.processes[name].copy_disk(copy := self.folder / f"snapshot.{self._snapshots}")
        voters = {uid: quorum for uid, quorum in self.hub.quorums.items() if name in quorum.servers.values()}
        return DiskSnapshot(
            name, copy, {uid: quorum.restored.get(name, quorum.store.rows()) for uid, quorum in voters.items()}
        )

    @override
    def restore(self, snapshot: DiskSnapshot) -> None:
        self.processes[snapshot.node].disk = snapshot.folder
        for uid, decisions in snapshot.decisions.items():
            self.hub.quorums[uid].restored[snapshot.node] = decisions

    @override
    def replace_store(self, name: str) -> None:
        self.processes[name].disk = disk = self.snapshot(name).folder  # a killed process still has its locks
        replace_store(disk)

    @override
    def wipe(self, name: str) -> None:
        self.processes[name].disk = None

    def build_options(self, name: str, folder: Path) -> RunOptions:
        """Return the options of the next run of a node with a data folder."""
        properties = self.settings.properties_of(name, folder, self.urls, self.files)
        properties |= {"messaging.type": "in-memory", "management.watchdog.enabled": False, "server.port": PORT}
        properties |= self.settings.redirect_nats(name)
        if self.settings.has(name, "messaging.direct"):
            properties["messaging.direct.enabled"] = False
        return self.settings.options_of(name, properties)

    def note_view(self, name: str, view: ClusterView) -> None:
        """Record that a node leads, if its view shows a new term."""
        if view.state == "LEADER" and view.term > self.term:
            self.term = view.term
            self.timeline.note("leads", name)

    def skip(self, seconds: float) -> None:
        """Set the date forward, and advance the clock until the schedulers have noticed it."""
        self.note(f"skip {seconds:g} s")
        advanced_s = min(seconds, SKIP_END_S)
        self.machine.skipped_s += seconds - advanced_s
        self.machine.wait(asyncio.sleep(advanced_s))

    def shift_clock(self, name: str, seconds: float) -> None:
        """Set the time by which the wall clock of a node is ahead."""
        self.note(f"shift the clock of {name} by {seconds:+.10g} s" if seconds else f"correct the clock of {name}")
        self.machine.shifts_s[name] = seconds

    @override
    def status_of(self, name: str) -> NodeStatus | None:
        process = self.processes[name]
        if not process.alive or not process.life.is_ready:
            return None
        running = asyncio._get_running_loop()
        asyncio._set_running_loop(self.machine.loop)  # components read its clock
        try:
            return process.life.variables.run(read_status, process.life.context)
        finally:
            asyncio._set_running_loop(running)

    @override
    def read_node(self, name: str, branch: str) -> NodeRows:
        from app_framework.testing.clusters.node_rows import read_node_rows

        rows: NodeRows = self.run_on(name, partial(read_node_rows, self.context_of(name), branch))
        return rows

    @override
    def is_connected(self) -> bool:
        return all(self.network.reaches(*ends) for ends in permutations(self.nodes, 2))

    @override
    def context_of(self, name: str) -> ApplicationContext:
        return self.processes[name].life.context

    @override
    def run_on(self, name: str, work: Any) -> Any:
        if not self.processes[name].alive:
            if inspect.iscoroutine(work):
                work.close()
            raise NodeIsDownError(name)
        with self.machine.awaiting_outside():
            return self.machine.wait(self.processes[name].run(work))

    @override
    def run_together[T](self, functions: Sequence[Callable[[], T]]) -> list[T]:
        return self.machine.run_together(functions)

    @override
    def note(self, text: str) -> None:
        self.timeline.note(text, node_of_caller())

    @override
    def caveats(self) -> list[str]:
        sentences = []
        if self.machine.outside:
            sentences.append(f"Not simulated, so the seed may not replay: {'; '.join(self.machine.outside)}.")
        if changed := self.modules.changed():
            sentences.append(
                f"Simulated nodes share these variables and keep them over restarts, unlike real ones: "
                f"{', '.join(changed)}. Keep the state of a node in a component."
            )
        return sentences

    @override
    def report(self) -> str:
        if self._final_report:
            return self._final_report
        nodes = ", ".join(f"{name} is {'up' if process.alive else 'down'}" for name, process in self.processes.items())
        return "\n".join([self.timeline.text(), f"{nodes}; history {self.timeline.digest}", *self.caveats()])

    @override
    def close(self) -> None:
        if self._final_report:
            return
        self._final_report = self.report()
        self.timeline.is_muted = True
        level = logging.root.manager.disable
        logging.disable()  # nodes that are torn down complain about each other
        self._exits.callback(logging.disable, level)
        with self._exits:
            self._release_nodes()

    def _release_nodes(self) -> None:
        """Let all runs of the application, also killed ones, close their files and end their threads."""
        loop = self.machine.loop
        for process in self.processes.values():
            if process.alive:
                process.kill()
        lives = [life for process in self.processes.values() for life in process.lives]
        tasks = [task for life in lives for task in loop.tasks_of(life.owner)]
        for task in tasks:
            task.cancel()
        loop.thaw()
        try:
            with self.machine.awaiting_outside():
                loop.run_ready()
                stops = [
                    loop.create_task(as_application(life.context.shut_down)(), context=life.variables) for life in lives
                ]
                if stops:
                    loop.run_until_complete(asyncio.wait([*tasks, *stops], timeout=STOP_S))
        finally:
            self.machine.threads.close()
            for quorum in self.hub.quorums.values():
                quorum.store.close_now()

    def _replace_framework_parts(self, exits: ExitStack) -> None:
        def run_for_client(background: BackgroundLoop, work: Any) -> Any:
            return self.machine.wait(work) if self.machine.is_simulated() else really_run(background, work)

        really_run = BackgroundLoop.run
        exits.enter_context(mock.patch.object(BackgroundLoop, "run", run_for_client))
        exits.enter_context(mock.patch.object(DiskReserve, "keep", mock.AsyncMock()))  # 16 MB for each run

    def _record(self, sender: str, message: Message) -> None:
        self.timeline.record(f"{sender} {message.subject}", message.data)

    def _note_outside(self, name: str) -> None:
        self.timeline.warn(f"not simulated: {name}", node_of_caller())


class _Transport(httpx.BaseTransport):
    def __init__(self, http: SimulatedHttp) -> None:
        self._http = http

    @override
    def handle_request(self, request: httpx.Request) -> httpx.Response:
        return self._http.send(request)


def _create_client(url: str, transport: httpx.BaseTransport) -> httpx.Client:
    return httpx.Client(base_url=url, transport=transport, timeout=REQUEST_TIMEOUT_S, trust_env=False)
