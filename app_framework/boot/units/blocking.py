"""Units of work for callers without `async`: scripts, notebooks, commands and the workers of task queues."""

from __future__ import annotations

import asyncio
import concurrent.futures.thread  # its hooks for exit and fork have to be older than ours, so that they run later
import contextlib
import contextvars
import os
import queue
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Self, TypeAlias, overload

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework._internal.concurrency.uninterrupted import CancelledAfterSuccessError, uninterrupted
from app_framework._internal.current_user import acting_as, find_user
from app_framework.boot.context import ApplicationContext
from app_framework.boot.failure import ANALYSIS_NOTE, FailureAnalysis
from app_framework.boot.graph.container import NodeOnlyError
from app_framework.boot.graph.wiring import NoSuchComponentError
from app_framework.boot.lifecycle import ComponentCreationError, StartTimeoutError
from app_framework.boot.run_options import RunOptions
from app_framework.boot.units.functions import UnitFunction, call_in_thread
from app_framework.boot.units.open_context import OpenContext
from app_framework.errors import FrameworkError

_Outcome: TypeAlias = tuple[Any, BaseException | None]
"""A result or an error. Futures cannot carry every error, and `SystemExit` in a task would end the event loop."""

_COMPONENT_ERRORS = (ComponentCreationError, NodeOnlyError, NoSuchComponentError, StartTimeoutError)
_open: list[OpenApplication] = []
"""A forked process keeps those of its parent here, because collecting them would close the parent's connections."""


class OpenApplication:
    """The components of an application, for code outside of a node. `Application.open` returns it.

        with app.open() as shop:
            shop.run(shop[Orders].fill, "tea")

    Its event loop has a thread of its own. Without ``with``, it is closed when the process exits.
    """

    def __init__(self, options: RunOptions) -> None:
        self.context = context = OpenContext(options)
        self._pid = os.getpid()
        opened: concurrent.futures.Future[None] = concurrent.futures.Future()

        def serve() -> None:
            try:
                context.run_in_new_loop(context.serve(partial(opened.set_result, None)))
            except BaseException as error:
                if opened.done():
                    raise
                opened.set_exception(error)

        self.thread = DaemonThread(serve, f"application {options.name}", context.request_stop)
        with _explaining(context, Exception):
            context.prepare()  # in this thread, which may be importing the modules that it needs
            if options.environ is os.environ:
                context.environment.export_file_variables()
            self.thread.start()
            opened.result()
        _open.append(self)
        if (signals := sys.modules.get("celery.signals")) is not None:  # its forked workers skip all exit hooks
            signals.worker_process_shutdown.connect(_close_all)

    def __getitem__[T](self, wanted: type[T]) -> T:
        """Return the component of a type."""
        return self.get(wanted)

    def get[T](self, wanted: type[T], name: str | None = None) -> T:
        """Return the component of a type, and of a name if there are several. The first use creates it.

        Raises:
            NoSuchComponentError: when no component, or more than one, matches.
            NodeOnlyError: when it needs a component that only a running node has.
        """
        self._require_open()
        with _explaining(self.context, *_COMPONENT_ERRORS):
            return self.context.get(wanted, name)

    @overload
    def run[T](self, function: Callable[..., Awaitable[T]], /, *args: Any, **kwargs: Any) -> T: ...
    @overload
    def run[T](self, function: Callable[..., T], /, *args: Any, **kwargs: Any) -> T: ...
    def run(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """Call a function as one unit of work, with its `Autowired` parameters, and return after the commit."""
        self._require_open()
        return run_blocking(self.context, UnitFunction.of(function), args, kwargs)

    def close(self) -> None:
        """Let running units finish, and close the components. A forked process leaves those of its parent alone."""
        if self._pid == os.getpid():
            self.context.request_stop()
            self.thread.join()
            with contextlib.suppress(ValueError):
                _open.remove(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<OpenApplication {self.context.application_name!r}>"

    def _require_open(self) -> None:
        if self._pid != os.getpid() or not self.thread.is_alive():
            raise FrameworkError("the application is closed, or was opened before a fork. Open it again")


def run_blocking(
    context: ApplicationContext, function: UnitFunction, args: Sequence[object], kwargs: Mapping[str, object]
) -> Any:
    """Run a unit on the event loop of an application, and wait for it."""
    if asyncio._get_running_loop() is context.loop:
        raise FrameworkError("this code runs on the application's event loop: write `await context.run(function, …)`")
    with _explaining(context, *_COMPONENT_ERRORS):
        return _unpack(_BlockingCall(context, partial(context.run_unit, function, args, kwargs)).wait())


class _BlockingCall:
    """One unit, and the thread that waits for it.

    A function without `async` runs in that thread, where Celery and click keep their state and signals arrive. If the
    thread has an event loop, as in a notebook, a `Session` would refuse to work there, so the function gets another.
    """

    def __init__(self, context: ApplicationContext, unit: Callable[..., Awaitable[Any]]) -> None:
        loop = context.loop
        assert loop is not None
        self._loop = loop
        self._unit = partial(unit, call_in_thread if asyncio._get_running_loop() else self._call_in_caller)
        self._running = context.units if isinstance(context, OpenContext) else set()
        self._calls: queue.SimpleQueue[Callable[[], Any] | None] = queue.SimpleQueue()
        self._called: concurrent.futures.Future[_Outcome] = concurrent.futures.Future()
        self._ended = threading.Event()

    def wait(self) -> _Outcome:
        with acting_as(find_user(self._loop)):
            self._loop.call_soon_threadsafe(self._begin)
        try:
            for call in iter(self._calls.get, None):
                self._called.set_result(_attempt(call))
        except BaseException:  # Ctrl+C, or the time limit of a worker
            if not self._called.done():
                self._called.set_result((None, asyncio.CancelledError()))
            self._loop.call_soon_threadsafe(self._cancel)
            self._ended.wait()
            raise
        return self._task.result()

    def _begin(self) -> None:
        self._task = asyncio.create_task(self._run(), name="unit of work")
        self._running.add(self._task)
        self._task.add_done_callback(self._end)

    def _cancel(self) -> None:
        self._task.cancel()

    def _end(self, task: asyncio.Task[_Outcome]) -> None:
        self._running.discard(task)
        self._ended.set()
        self._calls.put(None)

    async def _run(self) -> _Outcome:
        try:
            return await self._unit(), None
        except BaseException as error:
            return None, error

    async def _call_in_caller(self, call: Callable[[], Any]) -> Any:
        self._calls.put(partial(contextvars.copy_context().run, call))
        try:
            return _unpack(await uninterrupted(asyncio.wrap_future(self._called)))
        except CancelledAfterSuccessError:
            raise asyncio.CancelledError from None


def _attempt(call: Callable[[], Any]) -> _Outcome:
    try:
        return call(), None
    except BaseException as error:
        return None, error


def _unpack(outcome: _Outcome) -> Any:
    result, error = outcome
    if error is not None:
        raise error
    return result


@contextlib.contextmanager
def _explaining(context: ApplicationContext, *kinds: type[Exception]) -> Iterator[None]:
    """Add description and action to some kinds of errors, so that a traceback ends with them."""
    try:
        yield
    except kinds as error:
        if not any(note.startswith(ANALYSIS_NOTE) for note in getattr(error, "__notes__", ())):
            failure = context.failure(error)
            error.add_note(f"\n{FailureAnalysis(failure.description, failure.action).to_text()}")
        raise


def _close_all(**_: object) -> None:
    for context in _open[::-1]:
        context.close()


# Unlike `atexit`, this runs while thread pools still accept the work of closing components.
threading._register_atexit(_close_all)  # type: ignore[attr-defined]
