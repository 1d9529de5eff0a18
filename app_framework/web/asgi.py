"""An application for servers and test clients outside of the framework, such as `uvicorn --workers 4`."""

from __future__ import annotations

import asyncio
import concurrent.futures.thread  # its hook for the exit has to be older than ours, so that it runs later
import contextlib
import threading
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework._internal.installation import STARTER, install_command
from app_framework._internal.system.event_loops import run_in_new_loop
from app_framework.boot import Application, ApplicationContext
from app_framework.errors import FrameworkError
from app_framework.web.app import WebApp

if TYPE_CHECKING:
    from starlette.types import Receive, Scope, Send

T = TypeVar("T")


def asgi_app(application: Application) -> AsgiApplication:
    """Return an ASGI application that only its lifespan starts. An `Application` is one that also runs without."""
    return AsgiApplication.of(application, needs_lifespan=True)


class AsgiApplication:
    """An ASGI application whose lifespan is that of an application context.

    The external server owns port and signals, so the context opens no port.

    Args:
        context: creates the context, in which ``server.enabled`` must be false.
        needs_lifespan: whether a request is refused unless the lifespan is running. Otherwise, it starts the context.
    """

    def __init__(self, context: Callable[[], ApplicationContext], *, needs_lifespan: bool = True) -> None:
        self._make_context = context
        self._needs_lifespan = needs_lifespan
        self._running: dict[asyncio.AbstractEventLoop, WebApp] = {}  # test clients can have a lifespan each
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
            await self._run_lifespan(receive, send)
        elif (web := self._running.get(asyncio.get_running_loop())) is not None:
            await web(scope, receive, send)
        else:
            running = list(self._running.values()) or [await asyncio.to_thread(self._start_alone)]
            await _serve_on_other_loop(running[-1], scope, receive, send)

    async def _run_lifespan(self, receive: Receive, send: Send) -> None:
        """Enter and leave the context in the task of the lifespan, because both have to happen in the same task."""
        await receive()
        if self._alone is not None:  # two contexts cannot share the files of a node
            await asyncio.to_thread(self._stop_alone)
        loop = asyncio.get_running_loop()
        async with contextlib.AsyncExitStack() as exits:
            try:
                self._running[loop] = await _start(self._make_context(), exits)
            except FrameworkError as error:
                await send({"type": "lifespan.startup.failed", "message": str(error)})
                raise  # as Starlette does. Its test client would go on, and hang at its end
            exits.callback(self._running.pop, loop, None)
            await send({"type": "lifespan.startup.complete"})
            await receive()
        await send({"type": "lifespan.shutdown.complete"})

    def _start_alone(self) -> WebApp:
        if self._needs_lifespan:
            raise FrameworkError(
                "the server must run the ASGI lifespan: nothing has started the application. Write "
                "`with TestClient(…) as client:`, or pass the Application itself, which its first request starts"
            )
        with self._lock:
            if self._alone is None or not self._alone.thread.is_alive():
                self._alone = _RunWithoutLifespan(self._make_context())
            return self._alone.web

    def _stop_alone(self) -> None:
        with self._lock:
            if self._alone is not None:
                self._alone.stop()
            self._alone = None

    def __repr__(self) -> str:
        return f"<AsgiApplication of {list(self._running.values())}>"


class _RunWithoutLifespan:
    """A context that runs until the exit, in a thread of its own: test clients have a loop for each request."""

    def __init__(self, context: ApplicationContext) -> None:
        self._context = context
        started: concurrent.futures.Future[WebApp] = concurrent.futures.Future()

        async def serve() -> None:
            async with contextlib.AsyncExitStack() as exits:
                started.set_result(await _start(context, exits))
                await context.stop_requested()

        def run() -> None:
            try:
                run_in_new_loop(serve(), context._watches_sockets)
            except BaseException as error:
                if started.done():
                    raise
                started.set_exception(error)

        self.thread = DaemonThread(run, f"application {context.application_name}", context.request_stop)
        self.thread.start()
        self.web = started.result()
        # Unlike `atexit`, this runs while thread pools still accept the work of closing components.
        threading._register_atexit(self.stop)  # type: ignore[attr-defined]

    def stop(self) -> None:
        self._context.request_stop()
        self.thread.join()


async def _start(context: ApplicationContext, exits: contextlib.AsyncExitStack) -> WebApp:
    """Start a context, and return its routes.

    Raises:
        FrameworkError: with the report of a failed start.
    """
    try:
        await exits.enter_async_context(context)
    except Exception as error:
        raise FrameworkError(context.failure(error).to_text()) from None
    if not (found := context.all(WebApp)):
        raise FrameworkError(
            f"the application has no routes without the starter web: {install_command(STARTER + 'web')}"
        )
    return found[0]


async def _serve_on_other_loop(web: WebApp, scope: Scope, receive: Receive, send: Send) -> None:
    caller = asyncio.get_running_loop()
    await _run_on(
        web.loop,
        lambda: web(scope, lambda: _run_on(caller, receive), lambda message: _run_on(caller, lambda: send(message))),
    )


async def _run_on(loop: asyncio.AbstractEventLoop, call: Callable[[], Awaitable[T]]) -> T:
    async def run() -> T:
        return await call()

    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(run(), loop))
