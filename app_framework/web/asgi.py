"""An application for servers and test clients outside of the framework, such as `uvicorn --workers 4`."""

from __future__ import annotations

import asyncio
import concurrent.futures.thread  # its hook for the exit has to be older than ours, so that it runs later
import contextlib
import threading
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework.boot import Application, ApplicationContext
from app_framework.errors import FrameworkError
from app_framework.web.serving.hosted_node import HostedNode, run_node
from app_framework.web.serving.hosts import Host, find_host

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send


def asgi_app(application: Application) -> AsgiApplication:
    """Return an ASGI application that only its lifespan starts. An `Application` is one that also runs without."""
    return AsgiApplication.of(application, needs_lifespan=True)


class AsgiApplication:
    """An ASGI application whose lifespan is that of an application context.

    The external server owns port and signals, so the context opens no port. Node and server stop together.

    Args:
        context: creates the context, in which ``server.enabled`` must be false.
        needs_lifespan: whether a request is refused unless the lifespan is running. Otherwise, it starts the context.
    """

    def __init__(self, context: Callable[[], ApplicationContext], *, needs_lifespan: bool = True) -> None:
        self._make_context = context
        self._needs_lifespan = needs_lifespan
        self._running: dict[asyncio.AbstractEventLoop, HostedNode] = {}  # test clients can have a lifespan each
        self._lock = threading.Lock()
        self._alone: _RunWithoutLifespan | None = None

    @classmethod
    def of(cls, application: Application, *, needs_lifespan: bool) -> AsgiApplication:
        """Return the one for an application."""
        context = partial(application.context, properties={"server.enabled": False}, manage_logging=True)
        return cls(context, needs_lifespan=needs_lifespan)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Start and stop the context with the lifespan, and serve requests in between."""
        if scope["type"] == "lifespan":
            await self._run_lifespan(scope, receive, send)
            return
        node = self._running.get(asyncio.get_running_loop()) or self._find_other_node()
        if node is None:
            node = await asyncio.to_thread(self._start_alone, find_host(scope))
        await node(scope, receive, send)

    async def _run_lifespan(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Enter and leave the context in the task of the lifespan, because both have to happen in the same task."""
        await receive()
        if self._alone is not None:  # two contexts cannot share the files of a node
            await asyncio.to_thread(self._stop_alone)
        loop = asyncio.get_running_loop()
        host = find_host(scope)
        async with contextlib.AsyncExitStack() as lifespan, contextlib.AsyncExitStack() as exits:
            try:
                node = await exits.enter_async_context(run_node(self._make_context(), host, has_lifespan=True))
            except FrameworkError as error:
                await send({"type": "lifespan.startup.failed", "message": str(error)})
                raise  # as Starlette does. Its test client would go on, and hang at its end
            self._running[loop] = node
            lifespan.callback(self._running.pop, loop, None)  # until then, a node that has stopped refuses requests
            await node.wait_until_warm()
            await send({"type": "lifespan.startup.complete"})
            shutdown: asyncio.Future[object] = asyncio.ensure_future(receive())
            lifespan.callback(shutdown.cancel)
            await node.wait_for_stop(shutdown)
            await exits.aclose()
            await shutdown
        await send({"type": "lifespan.shutdown.complete"})

    def _find_other_node(self) -> HostedNode | None:
        """Return a node that runs on another event loop."""
        if running := list(self._running.values()):
            return running[-1]
        alone = self._alone
        return alone.node if alone is not None and alone.thread.is_alive() else None

    def _start_alone(self, host: Host) -> HostedNode:
        if self._needs_lifespan:
            raise FrameworkError(
                "the server must run the ASGI lifespan: nothing has started the application. Write "
                "`with TestClient(…) as client:`, or pass the Application itself, which its first request starts"
            )
        with self._lock:
            if self._alone is None or not self._alone.thread.is_alive():
                self._alone = _RunWithoutLifespan(self._make_context(), host)
            return self._alone.node

    def _stop_alone(self) -> None:
        with self._lock:
            if self._alone is not None:
                self._alone.stop()
            self._alone = None

    def __repr__(self) -> str:
        return f"<AsgiApplication of {list(self._running.values())}>"


class _RunWithoutLifespan:
    """A context that runs until the exit, in a thread of its own: test clients have a loop for each request."""

    def __init__(self, context: ApplicationContext, host: Host) -> None:
        self._context = context
        started: concurrent.futures.Future[HostedNode] = concurrent.futures.Future()

        async def serve() -> None:
            async with run_node(context, host, has_lifespan=False) as node:
                started.set_result(node)
                await node.wait_for_stop()

        def run() -> None:
            try:
                context.run_in_new_loop(serve())
            except BaseException as error:
                if started.done():
                    raise
                started.set_exception(error)

        self.thread = DaemonThread(run, f"application {context.application_name}", context.request_stop)
        self.thread.start()
        self.node = started.result()
        # Unlike `atexit`, this runs while thread pools still accept the work of closing components.
        threading._register_atexit(self.stop)  # type: ignore[attr-defined]

    def stop(self) -> None:
        self._context.request_stop()
        self.thread.join()
