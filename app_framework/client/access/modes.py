"""One implementation for coroutines and for ordinary functions.

The public methods are written once, as coroutines that await nothing but an `Access`. A blocking access waits in the
caller's thread and never suspends, so `blocking` runs the same coroutines without an event loop.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from copy import copy
from functools import wraps
from typing import Any, Concatenate, ParamSpec, Self, TypeAlias, TypeVar

from app_framework._internal.problems import describe_error
from app_framework._internal.text.json_values import to_json_value
from app_framework.client.background_loop import BACKGROUND, run_in
from app_framework.client.errors import ProblemError, problem_error
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError

P = ParamSpec("P")
T = TypeVar("T")
A = TypeVar("A", bound="Access")
Work: TypeAlias = Coroutine[Any, Any, T]


class BlockedLoopError(RuntimeError):
    """Raised when a blocking call would wait for the event loop in which it runs."""

    def __str__(self) -> str:
        return (
            "this call would block the event loop of the node. Take `AsyncCubes` or `AsyncTables` and await the call,"
            " or run it with `asyncio.to_thread`"
        )


class Access(ABC):
    """Base of the ways to reach cubes or keyed tables."""

    is_blocking = False

    @property
    @abstractmethod
    def place(self) -> str:
        """The node that responds, for displays and errors."""

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        """The event loop that has the connections or the data. Remote clients share one."""
        return BACKGROUND.loop

    def with_mode(self, *, is_blocking: bool) -> Self:
        """Return the same access for ordinary functions, or for coroutines."""
        if is_blocking == self.is_blocking:
            return self
        twin = copy(self)
        twin.is_blocking = is_blocking
        return twin

    async def run_in_loop(self, work: Work[T]) -> T:
        """Run a coroutine in `loop`, from any thread."""
        loop = self.loop
        if asyncio._get_running_loop() is loop:
            if not self.is_blocking:
                return await work
            work.close()
            raise BlockedLoopError
        if not loop.is_running() and not BACKGROUND.owns(loop):  # the thread of that one may be starting
            work.close()
            raise ServiceUnavailableError(f"{self.place} has stopped")
        if self.is_blocking:
            return run_in(loop, work)
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))

    def convert_error(self, error: Exception) -> Exception:
        """Return an error of a node as a client receives it. A bug stays as it is, with its traceback."""
        is_refusal = isinstance(error, UserError | FrameworkError) and error.code != "INTERNAL"
        if isinstance(error, ProblemError) or not is_refusal:
            return error
        document = to_json_value(describe_error(error))
        converted = problem_error(self.place, document["status"], document)
        converted.__cause__ = error
        return converted


def over_http(method: Callable[Concatenate[A, P], T]) -> Callable[Concatenate[A, P], Work[T]]:
    """Decorate a method of an access that sends requests. For coroutines, it runs in a thread."""

    @wraps(method)
    async def send(self: A, /, *args: P.args, **kwargs: P.kwargs) -> T:
        if self.is_blocking:
            return method(self, *args, **kwargs)
        return await asyncio.to_thread(method, self, *args, **kwargs)

    return send


def in_node(method: Callable[Concatenate[A, P], Work[T]]) -> Callable[Concatenate[A, P], Work[T]]:
    """Decorate a method of an access that runs in the node's event loop. It raises the errors of the client."""

    @wraps(method)
    async def run(self: A, /, *args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return await self.run_in_loop(method(self, *args, **kwargs))
        except Exception as error:
            raise self.convert_error(error)  # noqa: B904 - it has its cause

    return run


def blocking(method: Callable[Concatenate[Any, P], Work[T]]) -> Callable[Concatenate[Any, P], T]:
    """Return a method for ordinary functions. Its class keeps the asynchronous twin in `_twin`."""

    @wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return complete(method(self._twin, *args, **kwargs))

    return call


def complete(work: Work[T]) -> T:
    """Return the result of a coroutine that awaits only a blocking access."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    work.close()
    raise AssertionError("a blocking access never suspends")
