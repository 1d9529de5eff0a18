"""The process of a simulated node: a whole application on real files, with a web server that has no socket."""

from __future__ import annotations

import asyncio
import inspect
import shutil
from collections.abc import Callable, Coroutine
from contextvars import Context
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, override

import httpx

from app_framework._internal.current_user import as_application
from app_framework.boot import ApplicationContext, Events, bean
from app_framework.boot.events import AddressBound
from app_framework.cluster.backends.memory import MemoryBackend
from app_framework.cluster.node import ClusterNode
from app_framework.cluster.state.view import ClusterView
from app_framework.messaging.memory import MemoryNetwork, router_of
from app_framework.testing.clusters.node import NodeStartError
from app_framework.testing.clusters.simulated_http import SimulatedConnection
from app_framework.testing.nodes.simulated_node import NodeIsDownError
from app_framework.testing.simulation.event_loop import variables_of
from app_framework.web.app import WebApp
from app_framework.web.application.paths import on_management_port
from app_framework.web.properties import ManagementServerProperties, ServerProperties
from app_framework.web.serving.server import WebServer

if TYPE_CHECKING:
    from app_framework.boot.run_options import RunOptions
    from app_framework.cluster.backends.memory import MemoryHub
    from app_framework.testing.clusters.settings import ClusterSettings
    from app_framework.testing.clusters.timeline import ClusterTimeline
    from app_framework.testing.simulation.machine import SimulatedMachine

PORT = 8080


@dataclass(eq=False)
class Life:
    """One run of the application on a node, from its start until it is killed."""

    owner: str  # the owner of its tasks and threads
    folder: Path  # its data folder
    backend: MemoryBackend  # its voting servers
    started: asyncio.Future[Exception | None]  # has the error of its start
    context: ApplicationContext = field(init=False)  # the application
    server: _SocketlessServer | None = None  # its web server, while that listens
    is_ready: bool = False  # whether its start is complete
    on_kill: dict[object, Callable[[], object]] = field(default_factory=dict)  # notifies its waiters

    @property
    def variables(self) -> Context:
        """New context variables for work of this process."""
        return variables_of(self.owner)


class ProcessHost(Protocol):
    """The state that the processes of a simulated cluster share."""

    settings: ClusterSettings
    machine: SimulatedMachine
    network: MemoryNetwork
    hub: MemoryHub
    timeline: ClusterTimeline
    folder: Path

    def build_options(self, name: str, folder: Path) -> RunOptions:
        """Return the options of the next run of a node with a data folder."""

    def note_view(self, name: str, view: ClusterView) -> None:
        """Record that a node leads, if its view shows a new term."""


class SimulatedProcess:
    """Starts and kills the application of one node.

    Attributes:
        lives: all runs, the newest last. Those that were killed keep their files open until the end of the test.
        disk: the folder with the present files of the node; None before its first start.
    """

    def __init__(self, cluster: ProcessHost, name: str) -> None:
        self.name = name
        self.host = f"{name.lower()}.localhost"
        self.url = f"http://{self.host}:{PORT}"
        self.lives: list[Life] = []
        self.disk: Path | None = None
        self.alive = False
        self._cluster = cluster
        self._loop = cluster.machine.loop

    @property
    def life(self) -> Life:
        """The present run.

        Raises:
            NodeIsDownError: if the node was killed.
        """
        if not self.alive:
            raise NodeIsDownError(self.name)
        return self.lives[-1]

    def start(self) -> asyncio.Future[Exception | None]:
        """Begin to start the application. The future has the error of the start, if there is one."""
        cluster = self._cluster
        owner = f"{self.name}#{len(self.lives) + 1}"
        folder = cluster.folder / owner.replace("#", "-")
        self.copy_disk(folder)  # the killed process still has its locks on the old files
        self.disk = folder
        life = Life(owner, folder, MemoryBackend(cluster.hub, self.name), self._loop.create_future())
        life.context = life.variables.run(self._new_context, life)
        self.lives.append(life)
        self.alive = True
        self._loop.create_task(self._live(life), name=f"node {self.name}", context=life.variables)
        return life.started

    def copy_disk(self, folder: Path) -> None:
        """Copy the files of the node into a new folder."""
        if self.disk is not None and self.disk.exists():
            shutil.copytree(self.disk, folder, ignore=shutil.ignore_patterns("*-shm"))

    def stop(self) -> asyncio.Future[None]:
        """Begin a normal stop, as after SIGTERM. The future is done when the process has ended."""
        life = self.life
        ended = self._loop.create_future()
        life.on_kill[ended] = lambda: None if ended.done() else ended.set_result(None)
        self._loop.call_soon(life.context.request_stop, context=life.variables)
        return ended

    def kill(self, *, loses_sent: bool = False) -> None:
        """End the process like ``kill -9``: none of its code runs again.

        Args:
            loses_sent: whether the messages that it has just sent are lost with it.
        """
        life = self.life
        self.alive = False
        self._cluster.machine.kill(life.owner)
        router_of(self._cluster.network).cut_off(self.name, loses_sent=loses_sent)
        life.backend.kill()
        if not life.started.done():
            life.started.set_result(None)
        for callback in tuple(life.on_kill.values()):
            callback()

    def accept(self, request: httpx.Request, body: bytes) -> SimulatedConnection:
        """Begin to handle a request.

        Raises:
            httpx.ConnectError: if the node does not listen.
        """
        server = self.life.server if self.alive else None
        if server is None or request.url.port not in server.ports:
            reason = f"does not listen on port {request.url.port}" if self.alive else "is down"
            raise httpx.ConnectError(f"connection refused: node {self.name!r} {reason}")
        connection = SimulatedConnection(request, body)
        self._begin(connection.serve(server.app), connection.reset)
        return connection

    async def run(self, work: Any) -> Any:
        """Do the work of `ApplicationNode.run`."""

        @as_application
        async def run_here() -> Any:
            result = work if inspect.isawaitable(work) else await asyncio.to_thread(work)
            return await result if inspect.isawaitable(result) else result

        ended = asyncio.Event()
        task = self._begin(run_here(), ended.set)
        task.add_done_callback(lambda _: ended.set())
        await ended.wait()
        if not task.done():
            raise NodeIsDownError(self.name)
        return task.result()

    def _begin[T](self, work: Coroutine[Any, Any, T], on_kill: Callable[[], object]) -> asyncio.Task[T]:
        life = self.life
        task = self._loop.create_task(work, context=life.variables)
        life.on_kill[task] = on_kill
        task.add_done_callback(life.on_kill.pop, context=Context())
        return task

    def _new_context(self, life: Life) -> ApplicationContext:
        def web_server(
            app: WebApp, events: Events, server: ServerProperties, management: ManagementServerProperties
        ) -> WebServer:
            second = management.beside(server)
            return _SocketlessServer(life, self.host, app, events, second and (second[1] or PORT + 1))

        cluster = self._cluster
        options = cluster.build_options(self.name, life.folder)
        overrides = {MemoryNetwork: cluster.network, "cluster_backend": life.backend, **cluster.settings.overrides}
        sources = (*options.sources, bean(web_server))
        return ApplicationContext(replace(options, sources=sources, overrides=overrides, manage_logging=False))

    async def _live(self, life: Life) -> None:
        """Start, wait and stop in the same task, as a real application does."""
        context = life.context
        try:
            await context.start()
        except Exception as error:  # raised again where the test waits
            failure = NodeStartError(self.name, context.failure(error).to_text())
            failure.__cause__ = error
            if not life.started.done():
                life.started.set_result(failure)
        else:
            life.is_ready = True
            if not life.started.done():
                life.started.set_result(None)
            note_view = partial(self._cluster.note_view, self.name)
            context[ClusterNode].listen(note_view)
            note_view(context[ClusterNode].view())
            await context.stop_requested()
            life.is_ready = False
            await context.stop()
        if self.alive and self.life is life:
            self._cluster.timeline.note("has stopped", self.name)
            self.kill()


class _SocketlessServer(WebServer):
    """Stands in for the web server. It has an address, but requests come from `SimulatedHttp`."""

    def __init__(self, life: Life, host: str, app: WebApp, events: Events, management_port: int | None) -> None:
        super().__init__(app.served, events, address=host, port=PORT)
        self.ports = (PORT, management_port) if management_port else (PORT,)
        self._life = life

    @override
    async def start(self) -> None:
        self.app = self._app() if len(self.ports) == 1 else on_management_port(self._app(), self.ports[1])
        self._life.server = self
        self.url, *others = (f"http://{self._address}:{port}" for port in self.ports)
        await self._events.publish(AddressBound("http", self.url, self._address))
        for self.management_url in others:
            await self._events.publish(AddressBound("management", others[0], self._address))

    @override
    async def stop(self) -> None:
        self._life.server = self.url = self.management_url = None
