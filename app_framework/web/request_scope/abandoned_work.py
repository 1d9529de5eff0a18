"""Ends the generators of dependencies and streams that a cancelled request leaves behind, with their connections.

FastAPI and Starlette leave these to the garbage collector, which may not run for minutes on an idle node. They have no
hook for it, so `install` wraps the functions with which they call threads.
"""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import AbstractContextManager, asynccontextmanager
from contextvars import copy_context
from functools import cache, partial, wraps
from logging import getLogger
from types import AsyncGeneratorType, FunctionType, GeneratorType
from typing import Any, override

from anyio import CancelScope, to_thread
from anyio.lowlevel import checkpoint_if_cancelled
from fastapi import routing
from fastapi.dependencies import utils
from fastapi.dependencies.models import Dependant
from starlette import responses
from starlette.types import Send

from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.concurrency.deadline import CURRENT_DEADLINE
from app_framework.web.request_scope.time_limits import RequestDeadline

_logger = getLogger(__name__)
_closings = BackgroundTasks("an abandoned stream")
_IS_WATCHED = "_af_closes_generator"


@cache
def install() -> None:
    """Wrap the functions, once for each process."""
    for owner, name, wrap in (
        (to_thread, "run_sync", _wrap_waits),
        (routing, "run_in_threadpool", _wrap_calls),
        (utils, "run_in_threadpool", _wrap_calls),
        (utils, "contextmanager_in_threadpool", _wrap_dependencies),
        (routing, "iterate_in_threadpool", _wrap_streams),
        (responses, "iterate_in_threadpool", _wrap_streams),
        (responses.StreamingResponse, "stream_response", _wrap_async_streams),
    ):
        if (original := getattr(owner, name, None)) is not None:
            setattr(owner, name, wraps(original)(wrap(original)))


def watch_async_generator(handler: Dependant) -> None:
    """Let the generator of a handler with `async` and `yield` end with its request. FastAPI never hands it out."""
    call = handler.call
    is_plain_function = type(call) is FunctionType and not vars(call)
    if is_plain_function and not call.__code__.co_flags & inspect.CO_ASYNC_GENERATOR:  # type: ignore[union-attr]
        return  # nearly every request, for which `inspect` is too slow
    if call is None or hasattr(call, _IS_WATCHED) or not inspect.isasyncgenfunction(inspect.unwrap(call)):
        return

    @wraps(call)
    def create_generator(*arguments: Any, **options: Any) -> Any:
        items = call(*arguments, **options)
        if isinstance(deadline := CURRENT_DEADLINE.get(), RequestDeadline):
            deadline.call_at_close(partial(_close_async_generator, items))
        return items

    setattr(create_generator, _IS_WATCHED, True)
    handler.call = create_generator


class _ThreadedWork:
    """Work whose steps run in threads. When it is abandoned, it is closed as soon as no step is running."""

    __slots__ = ("_is_abandoned", "_is_open", "_is_running", "_lock")

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._is_open = False
        self._is_running = False
        self._is_abandoned = False

    def abandon(self) -> None:
        """Let no further step run, and close the work. This does not wait, so the event loop can call it."""
        with self._lock:
            must_close = self._is_open and not self._is_running and not self._is_abandoned
            self._is_abandoned = True
        if must_close:
            threading.Thread(target=copy_context().run, args=(self._close_safely,), name="request cleanup").start()

    def _run_step[T](self, step: Callable[..., T], *arguments: object, is_last: bool = False) -> T:
        self._begin_step()
        try:
            result = _run_in_route(step, arguments, {})
            self._is_open = not is_last
        finally:
            with self._lock:
                self._is_running = False
                must_close = self._is_open and self._is_abandoned
        if must_close:
            self._close_safely()
        return result

    def _begin_step(self) -> None:
        with self._lock:
            if self._is_abandoned:
                raise asyncio.CancelledError
            self._is_running = True
            self._is_open = False  # a generator that raises an error has ended

    def _close_safely(self) -> None:
        try:
            self._close()
        except Exception:
            _logger.exception("a generator of a cancelled request failed when it was closed")

    def _close(self) -> None:
        raise NotImplementedError


class _Dependency(_ThreadedWork):
    """A `def` dependency with `yield`."""

    __slots__ = ("_manager",)

    def __init__(self, manager: AbstractContextManager[Any]) -> None:
        super().__init__()
        self._manager = manager

    def __enter__(self) -> Any:
        return self._run_step(self._manager.__enter__)

    def __exit__(self, *error: object) -> Any:
        return self._run_step(self._manager.__exit__, *error, is_last=True)

    @override
    def _close(self) -> None:
        self._manager.__exit__(asyncio.CancelledError, asyncio.CancelledError(), None)


class _Stream(_ThreadedWork):
    """The content of a stream without `async`."""

    __slots__ = ("_items",)

    def __init__(self, items: Iterable[Any]) -> None:
        super().__init__()
        self._items: Any = items
        self._is_open = True

    def __iter__(self) -> Iterator[Any]:
        self._items = iter(self._items)
        return self

    def __next__(self) -> Any:
        return self._run_step(next, self._items)

    @override
    def _close(self) -> None:
        items, self._items = self._items, iter(())  # another kind of iterator may be the last to refer to a generator
        if isinstance(items, GeneratorType):
            items.close()


def _wrap_waits(run_sync: Callable[..., Awaitable[Any]]) -> Callable[..., Any]:
    """Let a request that is stopped leave its thread behind. anyio would wait for it, and it may never end."""

    async def run(function: Callable[..., Any], /, *arguments: Any, **options: Any) -> Any:
        if options.get("abandon_on_cancel") or not isinstance(CURRENT_DEADLINE.get(), RequestDeadline):
            return await run_sync(function, *arguments, **options)
        await checkpoint_if_cancelled()
        with CancelScope(shield=True):  # as anyio promises, its own scopes still wait for the thread
            return await run_sync(function, *arguments, **options | {"abandon_on_cancel": True})

    return run


def _wrap_calls(run_in_thread: Callable[..., Any]) -> Callable[..., Any]:
    def run(function: Callable[..., Any], /, *arguments: Any, **options: Any) -> Any:
        return run_in_thread(_run_in_route, function, arguments, options)

    return run


def _run_in_route[T](function: Callable[..., T], arguments: tuple[Any, ...], options: dict[str, Any]) -> T:
    deadline = CURRENT_DEADLINE.get()
    if isinstance(deadline, RequestDeadline):
        return deadline.run_in_route(function, arguments, options)
    return function(*arguments, **options)


def _wrap_dependencies(enter_in_thread: Callable[..., Any]) -> Callable[..., Any]:
    @asynccontextmanager
    async def enter(manager: AbstractContextManager[Any]) -> AsyncIterator[Any]:
        dependency = _Dependency(manager)
        try:
            async with enter_in_thread(dependency) as value:
                yield value
        finally:
            dependency.abandon()

    return enter


def _wrap_streams(iterate_in_thread: Callable[..., Any]) -> Callable[..., Any]:
    def iterate(items: Iterable[Any]) -> Any:
        deadline = CURRENT_DEADLINE.get()
        if not isinstance(deadline, RequestDeadline):
            return iterate_in_thread(items)
        stream = _Stream(items)
        deadline.call_at_close(stream.abandon)
        return iterate_in_thread(stream)

    return iterate


def _wrap_async_streams(stream_response: Callable[..., Awaitable[None]]) -> Callable[..., Any]:
    async def stream(response: responses.StreamingResponse, send: Send) -> None:
        try:
            await stream_response(response, send)
        except BaseException:
            _close_async_generator(response.body_iterator)
            raise

    return stream


def _close_async_generator(items: object) -> None:
    if isinstance(items, AsyncGeneratorType) and items.ag_frame is not None and not items.ag_running:
        _closings.start(items.aclose(), "closing")  # the caller's task may be cancelled again at each `await`
