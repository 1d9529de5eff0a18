"""The machine on which simulated processes run: it replaces clocks, chance and threads of Python during a test.

Code belongs to a process if `OWNER` is set. Threads that were not started for a process keep the real behaviour, except
that the whole interpreter has the virtual date and time of day.
"""

from __future__ import annotations

import asyncio
import gc
import os
import queue
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from time import monotonic as real_time_s
from typing import Any, ClassVar
from unittest import mock

import time_machine

from app_framework._internal.system import durability
from app_framework.errors import FrameworkError
from app_framework.testing.simulation.application_code import ApplicationCode
from app_framework.testing.simulation.chance import replace_chance
from app_framework.testing.simulation.connections import RealConnections
from app_framework.testing.simulation.event_loop import ProcessLoop
from app_framework.testing.simulation.host import ProcessHost
from app_framework.testing.simulation.sqlite import SimulatedSqlite
from app_framework.testing.simulation.thread_pools import ThreadPools
from app_framework.testing.simulation.threads import Signal
from app_framework.testing.virtual_time import EPOCH, OWNER

FIRST_RESPONSE_S = 0.5
"""Real seconds that a new thread, socket or program gets before the clock runs ahead again."""
GARBAGE_OBJECTS = 50_000
"""The new objects after which garbage is collected. With Python's 700, that takes a quarter of the time."""
_EPOCH_NS = int(EPOCH.timestamp()) * 10**9


class SimulatedMachine(ProcessHost):
    """Simulates time, chance and threads from its creation until `exits` is closed, and notes what it cannot simulate.

    Args:
        exits: undoes the replacements.
        loop: the event loop of all processes.
        seed: the seed of all random numbers.
        code: recognises the application's code, to name the line that uses something real.
        on_outside: called once with the name of each real thread, socket or program.

    Attributes:
        skipped_s: the time by which the date was set forward.
        shifts_s: the time by which the wall clock of each node is ahead.
        connections: the real connections of the processes.
    """

    _current: ClassVar[SimulatedMachine | None] = None

    def __init__(
        self, exits: ExitStack, loop: ProcessLoop, seed: int, code: ApplicationCode, on_outside: Callable[[str], None]
    ) -> None:
        if SimulatedMachine._current is not None:
            raise FrameworkError("another simulated cluster is running in this process; close its helper first")
        super().__init__(exits, loop, on_outside)
        self.skipped_s = 0.0
        self.shifts_s: dict[str, float] = {}
        self.connections = RealConnections(self)
        self._code = code
        self._pools = ThreadPools(loop, self.threads)
        self.replace(SimulatedMachine, "_current", self)
        self.replace(loop, "on_outside", self._note_in_loop)
        exits.callback(gc.set_threshold, *gc.get_threshold())
        gc.set_threshold(max(gc.get_threshold()[0], GARBAGE_OBJECTS))
        real_bytes = os.urandom
        replace_chance(exits, seed, self.is_simulated)
        self.replaced[real_bytes] = os.urandom
        self._replace_clocks()
        self._replace_threads()
        self._watch_outside()
        self.replace(os, "fsync", self._for_processes(os.fsync, lambda _: None))  # there are no power failures
        self.replace(durability, "try_full_sync", self._for_processes(durability.try_full_sync, lambda _: False))
        self._sqlite = SimulatedSqlite(self)
        exits.callback(self._killed.clear)  # a connection may outlive the test

    def kill(self, owner: str) -> None:
        """Freeze a process, and end its connections and their locks as an operating system does."""
        self._killed.add(owner)
        self.loop.freeze(owner)
        self._sqlite.disconnect(owner)
        self.connections.disconnect(owner)

    def wait[T](self, work: Coroutine[Any, Any, T] | asyncio.Future[T]) -> T:
        """Let the simulation run until some work is done, for the test or for a simulated thread."""
        if self.threads.has_turn:
            future = asyncio.ensure_future(work, loop=self.loop)
            future.add_done_callback((done := Signal()).release)
            self.threads.wait(done)
            return future.result()
        if self.is_simulated() and not self.loop.is_running():
            return self.loop.run_until_complete(work)
        if not isinstance(work, asyncio.Future):
            work.close()
        if self.is_simulated():
            raise FrameworkError("this call would block the event loop of the simulated nodes; use `await` there")
        raise FrameworkError(
            f"thread {threading.current_thread().name!r} is not simulated, so it cannot wait for simulated nodes; "
            "use `distribution.together(…)` to run functions at the same time"
        )

    def run_together[T](self, functions: Sequence[Callable[[], T]]) -> list[T]:
        """Run each function of a test in a thread, and return their results or raise the first error."""
        pool = ThreadPoolExecutor(len(functions), thread_name_prefix="test")
        futures = [asyncio.wrap_future(self._pools.submit(pool, function), loop=self.loop) for function in functions]
        self._pools.shut_down(pool, wait=False)
        self.wait(asyncio.gather(*futures, return_exceptions=True))
        return [future.result() for future in futures]

    @contextmanager
    def awaiting_outside(self) -> Iterator[None]:
        """Give real threads and sockets, if there are any, the time to do their part of what the test waits for."""
        self.loop.awaited_since_s.append(since_s := real_time_s())
        try:
            yield
        finally:
            self.loop.awaited_since_s.remove(since_s)

    def _for_processes[T](self, real: Callable[..., T], simulated: Callable[..., T]) -> Callable[..., T]:
        """Return a function that is simulated for processes and simulated threads, and real for the test itself."""
        threads = self.threads
        ids = self.loop.threads

        def choose(*args: Any, **kwargs: Any) -> T:
            is_inside = threading.get_ident() in ids and (OWNER.get() or threads.has_turn) and not threads.is_starting
            return (simulated if is_inside else real)(*args, **kwargs)

        return choose

    def _replace_clocks(self) -> None:
        loop = self.loop
        ids = self.loop.threads
        real_s = time.monotonic
        really_sleep = time.sleep

        def monotonic() -> float:
            return loop.now_s if threading.get_ident() in ids else real_s()

        def time_ns() -> int:
            shift_s = self.shifts_s.get(OWNER.get().partition("#")[0], 0.0) if self.shifts_s else 0.0
            return _EPOCH_NS + round((loop.now_s + self.skipped_s + shift_s) * 1e6) * 1_000

        def sleep(seconds: float) -> None:
            if not self.is_simulated() or seconds <= 0:
                really_sleep(seconds)
            elif self.threads.has_turn:
                self.threads.wait(Signal(), seconds)
            elif loop.is_running():
                loop.block_until(loop.time() + seconds)
            else:
                self.wait(asyncio.sleep(seconds))

        traveller = self._exits.enter_context(time_machine.travel(EPOCH.timestamp(), tick=False))
        traveller.time_ns = time_ns  # type: ignore[method-assign]
        self.replace(time, "monotonic", monotonic)
        self.replace(time, "monotonic_ns", lambda: int(monotonic() * 1e9))
        self.replace(time, "sleep", sleep)
        self.replace(time, "perf_counter", self._for_processes(time.perf_counter, loop.time))
        self.replace(time, "perf_counter_ns", self._for_processes(time.perf_counter_ns, time.monotonic_ns))
        for module, name in ((threading, "_time"), (queue, "time")):  # the clock of their timeouts
            self._exits.enter_context(mock.patch.object(module, name, self._for_processes(real_s, loop.time)))
        self.replace(asyncio.BaseEventLoop, "time", lambda _: real_s())  # other loops wait in real time

    def _replace_threads(self) -> None:
        def submit[T](executor: ThreadPoolExecutor, work: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
            return self._pools.submit(executor, partial(work, *args, **kwargs))

        def wait(condition: threading.Condition, timeout: float | None = None) -> bool:
            return self.threads.wait_for_condition(condition, timeout)

        def join(thread: threading.Thread, timeout: float | None = None) -> None:
            self.threads.join(thread, timeout)

        replacements: list[tuple[type, str, Callable[..., Any]]] = [
            (ThreadPoolExecutor, "submit", submit),
            (ThreadPoolExecutor, "shutdown", self._pools.shut_down),
            (threading.Condition, "wait", wait),
            (threading.Thread, "start", self._start_thread),
            (threading.Thread, "join", join),
        ]
        for kind, name, simulated in replacements:
            self.replace(kind, name, self._for_processes(getattr(kind, name), simulated))
        self.replace(self.loop, "run_in_thread", self._pools.run_in_executor)
        self._separate_thread_limits()

    def _start_thread(self, thread: threading.Thread) -> None:
        """Simulate the threads of the framework and those for routes. Others may block in ways that are unknown."""
        starter = str(sys._getframe(2).f_globals.get("__name__"))
        if starter.startswith("app_framework."):
            self.threads.start(thread, OWNER.get())
        elif type(thread).__module__ == "anyio._backends._asyncio":
            self.threads.start(thread, "")  # it works for any process
        else:
            if starter not in self.idle_starters:
                self._note_real(f"thread {thread.name!r}", starter)
            self.threads.start_really(thread)

    def _separate_thread_limits(self) -> None:
        """Give each process its own limit of threads for routes, because a killed one never returns its share."""
        import anyio
        from anyio._backends import _asyncio as backend
        from anyio._backends._asyncio import AsyncIOBackend

        # anyio has one pool for the whole program, which would mix real and simulated threads. Idle ones set no timers.
        pool = backend.WorkerThreadPool(max_idle_time=None)  # type: ignore[arg-type]
        self.replace(backend, "_threadpool", pool)
        real = AsyncIOBackend.current_default_thread_limiter
        limiter_of = cache(lambda _: anyio.CapacityLimiter(40))
        limiter = self._for_processes(real, lambda: limiter_of(OWNER.get()))
        self.replace(AsyncIOBackend, "current_default_thread_limiter", staticmethod(limiter))

    def _watch_outside(self) -> None:
        def watch(kind: type, method: str, describe: Callable[[Any], str]) -> None:
            real = getattr(kind, method)

            def note_and_call(holder: object, *args: Any, **kwargs: Any) -> Any:
                target = args[0] if args else kwargs.get("args")
                self._note_real(describe(target), str(sys._getframe(2).f_globals.get("__name__")))
                if kind is socket.socket:
                    self.connections.add(holder)
                return real(holder, *args, **kwargs)

            self.replace(kind, method, self._for_processes(real, note_and_call))

        watch(socket.socket, "connect", lambda address: f"socket to {_format_address(address)}")
        watch(socket.socket, "connect_ex", lambda address: f"socket to {_format_address(address)}")
        watch(socket.socket, "bind", lambda address: f"socket on {_format_address(address)}")
        watch(subprocess.Popen, "__init__", lambda command: f"program {_name_program(command)!r}")

    def _note_real(self, name: str, module: str) -> None:
        places = self._code.places_in_thread(sys._getframe())
        place = f", from {places[-1]}" if places else ""
        self.note_outside(f"{name} (module {module}{place})")
        self.loop.expect_outside(FIRST_RESPONSE_S)

    def _note_in_loop(self, name: str) -> None:
        """Record a thread that was started before the test, or a socket of a library that is not written in Python."""
        if not any(use.startswith(name or "socket") for use in self.outside):
            self.note_outside(name or "socket that the event loop watches")


def _format_address(address: object) -> str:
    return f"{address[0]}:{address[1]}" if isinstance(address, tuple) else repr(address)


def _name_program(command: Any) -> str:
    return str(command[0] if isinstance(command, list | tuple) and command else command).partition(" ")[0]
