"""Starts components in the order of their dependencies and stops them in reverse, with a time limit for each wait.

A single task does both. Each finalizer runs, even when others raise or hang; their failures are reported.

A bean with ``background=True`` is entered in a task of its own, so it must not keep a task group or a cancel scope open
across its ``yield``.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from logging import getLogger
from types import FrameType
from typing import Any

from app_framework._internal.system.signals import cancel_interruption, interrupt_after
from app_framework.boot.deferred_calls import RUNNING_CALLS
from app_framework.boot.graph.container import ComponentStore
from app_framework.boot.graph.definition import ContainerDefinition, Definition, FactoryKind
from app_framework.boot.graph.wiring import Wiring
from app_framework.boot.management.health import error_text
from app_framework.errors import FrameworkError, ServiceUnavailableError

_logger = getLogger(__name__)

SLOWEST_SHOWN = 3
"""The number of components that are named when a start takes too long."""
LATE_STOP_S = 0.5
"""The time to stop one component after the time of the whole stop is over."""
SERVER_PHASE = 1000
"""The phase of the web server."""


class Lifecycle(ABC):
    """A component that becomes active once all components exist, for example to consume messages or listen on a port.

    Components start after all have been created, by ascending phase, and stop in reverse before any is closed. The
    phase defines the order where no dependency does. The web server has phase 1000.
    """

    phase: int = 0
    connects_node = False  # True if other nodes cannot reach this one before it has started

    @abstractmethod
    async def start(self) -> None:
        """Begin the work, and return when it has begun."""

    @abstractmethod
    async def stop(self) -> None:
        """End the work, and return when it has ended. It is also called after a start that failed."""


_counting: ContextVar[tuple[LifecycleRunner, asyncio.Timeout] | None] = ContextVar("counting", default=None)


@contextlib.contextmanager
def uncounted_time() -> Iterator[None]:
    """Do not count the time inside for ``app.lifecycle.start-timeout``.

    This is for work in a component's factory that takes longer with more data, and reports its progress itself.
    """
    counting = _counting.get()
    if counting is None:
        yield
        return
    runner, bound = counting
    began_s = time.monotonic()
    until_s = bound.when()
    bound.reschedule(None)
    cancel_interruption()
    try:
        yield
    finally:
        took_s = time.monotonic() - began_s
        runner.extend(took_s)
        bound.reschedule(None if until_s is None else until_s + took_s)


class ComponentCreationError(FrameworkError):
    """Raised when the factory or the start method of a component raises."""

    def __init__(self, definition: Definition, action: str) -> None:
        self.definition = definition
        self.action = action
        super().__init__(definition.name, action)

    def __str__(self) -> str:
        done = "created" if self.action == "create" else "started"
        return f"component {self.definition.name!r} ({self.definition.origin}) could not be {done}"


class LateStartError(ServiceUnavailableError):
    """Raised when components that begin with their first use cannot be created or started. The next use tries again."""

    def __init__(self, error: BaseException) -> None:
        self.error = error
        super().__init__(error)

    def __str__(self) -> str:
        if isinstance(self.error, asyncio.CancelledError):
            return "the application is stopping"
        cause = self.error.__cause__
        return f"{self.error}{f': {error_text(cause)}' if cause else ''}"


@dataclass(eq=False)
class StartTimeoutError(FrameworkError):
    """Raised when the application does not start in time.

    Attributes:
        definition: the component that was being created or started.
        timeout_s: the time limit, ``app.lifecycle.start-timeout``.
        pending: the tree of components that were still waiting for it, one line each.
        slowest: the components that took most of the time, with their seconds.
    """

    definition: Definition
    timeout_s: float
    pending: tuple[str, ...]
    slowest: tuple[tuple[Definition, float], ...] = ()

    def __str__(self) -> str:
        return f"component {self.definition.name!r} was not ready after {self.timeout_s:g} s"


@dataclass(frozen=True, slots=True)
class StopFailure:
    """A component that did not stop properly."""

    name: str  # the component
    error: BaseException  # the exception that it raised, or a TimeoutError


@dataclass(frozen=True, slots=True)
class _Finalizer:
    name: str
    run: Callable[[], Awaitable[None] | None]
    timeout_s: float
    phase: float = -math.inf  # that of a `Lifecycle` component. All of them stop before the first component is closed


@dataclass(slots=True)
class _Wait:
    """A part of the start in which one component was created, started or waited for, and nothing else could go on."""

    definition: Definition
    began_s: float
    ended_s: float = math.inf


class LifecycleRunner:
    """Creates, starts, stops and closes the components of one application.

    Args:
        wiring: the component graph.
        store: the store of the components.
        start_timeout_s: the time limit of the whole start.
        phase_timeout_s: the time limit for stopping one `Lifecycle` component, which may let current work finish.
        stop_timeout_s: the time limit for closing one component.
        step: measures one step of the start, by name.
    """

    def __init__(
        self,
        wiring: Wiring,
        store: ComponentStore,
        start_timeout_s: float,
        phase_timeout_s: float,
        stop_timeout_s: float,
        step: Callable[[str, str], contextlib.AbstractContextManager[object]],
    ) -> None:
        self._wiring = wiring
        self._store = store
        self._start_timeout_s = start_timeout_s
        self._phase_timeout_s = phase_timeout_s
        self._stop_timeout_s = stop_timeout_s
        self._step = step
        self._finalizers: list[_Finalizer] = []
        self._deadline_s = 0.0
        self._waits: list[_Wait] = []
        self._started: set[str] = set()

    async def create(self, created: Callable[[str, object], None]) -> None:
        """Create every component in the order of dependencies.

        Args:
            created: called with the name of each component and the component once it exists.

        Raises:
            ComponentCreationError: when a factory raises; its error is the cause.
            StartTimeoutError: when the time limit of the start is reached.
        """
        self._deadline_s = time.monotonic() + self._start_timeout_s
        RUNNING_CALLS.set(self._store.delayed_calls)  # the tasks that components start inherit it
        background: dict[str, asyncio.Task[None]] = {}
        try:
            for name in self._wiring.order:
                for needed in self._wiring.dependencies(name):
                    if needed in background:
                        with self._waiting(needed):
                            await background.pop(needed)
                making = self._make(self._wiring.definitions[name], created)
                with self._waiting(name):
                    if self._wiring.definitions[name].background:
                        background[name] = asyncio.create_task(making, name=f"create {name}")
                        await asyncio.sleep(0)  # let the background task begin now, not at the next wait
                    else:
                        await making
            while background:
                name = next(iter(background))
                with self._waiting(name):
                    await background.pop(name)
        finally:
            await _end(background.values())

    async def start(self, is_wanted: Callable[[Lifecycle], bool] = lambda _: True) -> None:
        """Start every wanted `Lifecycle` component that has not been started, by ascending phase.

        Raises:
            ComponentCreationError: when a component's start method raises.
            StartTimeoutError: when the time limit of the start is reached.
        """
        RUNNING_CALLS.set(self._store.delayed_calls)
        for name, component in self._lifecycles():
            if name in self._started or not is_wanted(component):
                continue
            self._started.add(name)
            definition = self._wiring.definitions[name]
            self._finalizers.append(_Finalizer(name, component.stop, self._phase_timeout_s, component.phase))
            with self._step("start", name), self._waiting(name):
                await self._within(definition, "start", component.start)

    def extend(self, seconds: float) -> None:
        """Give the start more time."""
        self._deadline_s += seconds

    async def stop(self, until_s: float = math.inf) -> list[StopFailure]:
        """Stop and close all components in reverse order, and return the failures.

        Args:
            until_s: the monotonic time at which all should have stopped. Later ones have `LATE_STOP_S` each.
        """
        failures = []
        cancellations = _count_cancellations()
        self._finalizers.sort(key=lambda entry: entry.phase)
        while self._finalizers:
            finalizer = self._finalizers.pop()
            left_s = max(until_s - time.monotonic(), LATE_STOP_S)
            failure = await self._finalize(finalizer, min(finalizer.timeout_s, left_s), cancellations)
            if failure is not None:
                failures.append(failure)
                _logger.error("%s did not stop cleanly: %s", finalizer.name, _describe_error(failure.error))
        return failures

    def adopt(self, late: LifecycleRunner) -> None:
        """Stop the components of another runner together with those of this one, in the order of their phases."""
        self._finalizers += late._finalizers

    def adopt_started(self, name: str, started: Lifecycle) -> None:
        """Stop something that is not a component together with the components, in the order of its phase."""
        self._finalizers.append(_Finalizer(name, started.stop, self._phase_timeout_s, started.phase))

    def adopt_delayed_calls(self, until_s: float) -> None:
        """Let the stop wait for calls of `@after_commit` methods, while the components that they use still work.

        Args:
            until_s: the monotonic time at which all components should have stopped.
        """
        calls = self._store.delayed_calls

        def find_time_left_s() -> float:
            left_s = min(until_s - self._stop_timeout_s - time.monotonic(), self._phase_timeout_s)
            return left_s if self._store.awaits_delayed_calls else 0

        # A component cannot stop while one of its transactions waits for a call.
        interruption = asyncio.get_running_loop().call_later(find_time_left_s(), calls.cancel_in_loop)

        async def wait() -> None:
            await calls.wait(find_time_left_s())

        async def finish() -> None:
            await wait()
            interruption.cancel()
            await calls.stop_within(LATE_STOP_S / 2)

        # Requests end with the web server. Handlers of messages add calls until the last `Lifecycle` component stops.
        timeout_s = self._phase_timeout_s + LATE_STOP_S
        self._finalizers.append(_Finalizer("a call after a commit", wait, timeout_s, SERVER_PHASE - 0.5))
        self._finalizers.append(_Finalizer("a call after a commit", finish, timeout_s))

    def adopt_resources(self) -> None:
        """Let the stop close the resources of dependency-injector, after all components that may use them."""
        steps = (step for source in self._store.sources.values() for step in source.list_finalizers())
        self._finalizers[:0] = [_Finalizer(name, run, self._stop_timeout_s) for name, run in steps]

    def pending(self, name: str) -> tuple[str, ...]:
        """Return the tree of components that wait for a component, which is the root."""
        lines: list[str] = []
        self._draw(name, "", lines, set())
        return tuple(lines)

    async def _make(self, definition: Definition, created: Callable[[str, object], None]) -> None:
        with self._step("create", definition.name):
            value = await self._within(definition, "create", partial(self._create, definition))
        self._store.keep(definition.name, value)
        created(definition.name, value)

    async def _within(self, definition: Definition, action: str, work: Callable[[], Awaitable[Any]]) -> Any:
        left_s = max(self._deadline_s - time.monotonic(), 0.001)
        try:
            with _interrupt_blocking_call(left_s):
                async with asyncio.timeout(left_s) as bound:
                    before = _counting.get()
                    _counting.set((self, bound))
                    try:
                        return await work()
                    finally:
                        _counting.set(before)  # not a reset, because a factory may be closed in another context
        except TimeoutError as error:
            if not (bound.expired() or isinstance(error, _BlockedError)):
                raise ComponentCreationError(definition, action) from error
            raise self._timed_out(definition) from None
        except Exception as error:
            raise ComponentCreationError(definition, action) from error

    @contextlib.contextmanager
    def _waiting(self, name: str) -> Iterator[None]:
        """Record how long the start waits for a component, not how long it is created in the background."""
        wait = _Wait(self._wiring.definitions[name], time.monotonic())
        self._waits.append(wait)
        try:
            yield
        finally:
            wait.ended_s = time.monotonic()

    def _timed_out(self, noticed_at: Definition) -> StartTimeoutError:
        """Return the error that names the component for which the start was waiting when the time was over.

        A component that blocks the event loop or ignores its cancellation may finish before the timeout is noticed.
        """
        late = next((wait.definition for wait in self._waits if wait.ended_s > self._deadline_s), noticed_at)
        now_s = time.monotonic()
        took: dict[str, float] = {}
        for wait in self._waits:
            took[wait.definition.name] = took.get(wait.definition.name, 0) + min(wait.ended_s, now_s) - wait.began_s
        slowest = sorted(took.items(), key=lambda item: -item[1])[:SLOWEST_SHOWN]
        return StartTimeoutError(
            late,
            self._start_timeout_s,
            self.pending(late.name),
            tuple((self._wiring.definitions[name], seconds) for name, seconds in slowest if seconds >= 0.05),
        )

    async def _create(self, definition: Definition) -> Any:
        store = self._store
        name = definition.name
        if definition.kind is FactoryKind.PROVIDER:
            return await store.provide(name)
        if isinstance(definition, ContainerDefinition) and definition.kind is FactoryKind.PLAIN:
            from app_framework.boot.injector.wired_functions import keep_wiring

            with keep_wiring(definition.target):
                return store.make(name)
        made = (
            definition.factory(**await store.provide_arguments(name, store.get))
            if store.providers
            else store.make(name)
        )
        match definition.kind:
            case FactoryKind.COROUTINE:
                return await made
            case FactoryKind.GENERATOR:
                return self._enter(definition.name, made)
            case FactoryKind.ASYNC_GENERATOR:
                return await self._enter_async(definition.name, made)
            case _:
                return made

    def _enter(self, name: str, generator: Generator[Any]) -> Any:
        value = next(generator)
        self._finalizers.append(_Finalizer(name, lambda: _leave(generator), self._stop_timeout_s))
        return value

    async def _enter_async(self, name: str, generator: AsyncGenerator[Any]) -> Any:
        value = await anext(generator)
        self._finalizers.append(_Finalizer(name, lambda: _leave_async(generator), self._stop_timeout_s))
        return value

    def _lifecycles(self) -> Iterator[tuple[str, Lifecycle]]:
        found = [(name, self._store.get(name)) for name in self._wiring.order]
        seen: set[int] = set()
        for name, value in sorted(
            ((name, value) for name, value in found if isinstance(value, Lifecycle)),
            key=lambda pair: pair[1].phase,
        ):
            if id(value) not in seen:  # one object may have several names
                seen.add(id(value))
                yield name, value

    async def _finalize(self, finalizer: _Finalizer, timeout_s: float, cancellations: int) -> StopFailure | None:
        try:
            with _interrupt_blocking_call(timeout_s):
                async with asyncio.timeout(timeout_s) as bound:
                    work = finalizer.run()
                    if work is not None:
                        await work
        except TimeoutError as error:
            if bound.expired() or isinstance(error, _BlockedError):
                error = TimeoutError(f"it took longer than {timeout_s:.3g} s")
            return StopFailure(finalizer.name, error)
        except asyncio.CancelledError as error:
            if _count_cancellations() > cancellations:
                raise  # the stop itself was cancelled
            return StopFailure(finalizer.name, error)
        except Exception as error:  # every other finalizer must still run
            return StopFailure(finalizer.name, error)
        return None

    def _draw(self, name: str, indent: str, lines: list[str], drawn: set[str]) -> None:
        verb = "waits for it" if indent else "is being created or started"
        lines.append(f"{indent}{name}  {verb}  {self._wiring.definitions[name].origin}")
        for dependent in self._wiring.dependents(name):
            if dependent not in drawn:
                drawn.add(dependent)
                self._draw(dependent, indent + "  ", lines, drawn)


async def _end(tasks: Iterable[asyncio.Task[None]]) -> None:
    """Cancel the tasks that create components in the background, after another component failed."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def _count_cancellations() -> int:
    """Return how often this task was cancelled. A stop that follows a cancelled start must still run."""
    task = asyncio.current_task()
    return task.cancelling() if task is not None else 0


class _BlockedError(TimeoutError):
    """Raised when a call blocks the event loop for too long."""


def _interrupt_blocking_call(timeout_s: float) -> contextlib.AbstractContextManager[None]:
    """Limit the time of a call that blocks the event loop, which `asyncio.timeout` cannot interrupt.

    It uses a timer signal, so it works only in the main thread and on platforms with such signals. Elsewhere a blocking
    call has no time limit.
    """
    # The timeout of the event loop comes first and disarms this one, so only blocking calls are interrupted here.
    return interrupt_after(timeout_s + 0.25, _raise_blocked)


def _raise_blocked(frame: FrameType | None) -> None:
    """Interrupt a call made by a component, but not the event loop while it waits, because that would end the loop."""
    runner_codes = {LifecycleRunner._within.__code__, LifecycleRunner._finalize.__code__}  # noqa: SLF001
    while frame is not None:
        if frame.f_code in runner_codes:
            raise _BlockedError
        frame = frame.f_back


def _leave(generator: Generator[Any]) -> None:
    for _ in generator:
        raise RuntimeError("a factory must yield once")


async def _leave_async(generator: AsyncGenerator[Any]) -> None:
    async for _ in generator:
        raise RuntimeError("a factory must yield once")


def _describe_error(error: BaseException) -> str:
    return str(error) if isinstance(error, TimeoutError) and str(error) else error_text(error)
