"""Thread pools with simulated threads. Each process has its own, also of a pool in the variable of a module."""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any

from app_framework._internal.concurrency.daemon_threads import DaemonThread
from app_framework.testing.simulation.event_loop import ProcessLoop
from app_framework.testing.simulation.threads import Signal, SimulatedThreads
from app_framework.testing.virtual_time import OWNER

DEFAULT_THREADS = 32
"""The size of the pool of `asyncio.to_thread`. Python's own depends on the machine."""


class ThreadPools:
    """Does the work of every `ThreadPoolExecutor` that a simulated process uses."""

    def __init__(self, loop: ProcessLoop, threads: SimulatedThreads) -> None:
        self._loop = loop
        self._threads = threads
        self._pools: dict[tuple[ThreadPoolExecutor | None, str], _PoolOfProcess] = {}

    def submit(self, executor: ThreadPoolExecutor | None, work: Callable[[], Any]) -> Future[Any]:
        """Begin work in a thread, or queue it if all are busy."""
        return self._pool(executor).submit(work)

    def shut_down(self, executor: ThreadPoolExecutor, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Do the work of `Executor.shutdown`."""
        self._pool(executor).shut_down(wait=wait, cancel_futures=cancel_futures)

    def run_in_executor(self, executor: Any, work: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        """Do the work of the event loop's method."""
        if executor is None or isinstance(executor, ThreadPoolExecutor):
            future = self.submit(executor, partial(work, *args))
            self._threads.run_woken()
            if future.done() and future.exception() is None:  # most work never waits
                result = self._loop.create_future()
                self._loop.call_soon(_set_result, result, future.result())
                return result
            return asyncio.wrap_future(future, loop=self._loop)
        real = asyncio.wrap_future(executor.submit(work, *args), loop=self._loop)
        self._loop.wait_for_real(real)
        return real

    def _pool(self, executor: ThreadPoolExecutor | None) -> _PoolOfProcess:
        key = executor, OWNER.get()
        if key not in self._pools:
            self._pools[key] = _PoolOfProcess(self._threads, *key)
        return self._pools[key]


def _set_result(future: asyncio.Future[Any], result: object) -> None:
    if not future.cancelled():
        future.set_result(result)


class _PoolOfProcess:
    """The threads that one process has of one executor."""

    def __init__(self, threads: SimulatedThreads, executor: ThreadPoolExecutor | None, owner: str) -> None:
        self._threads = threads
        self._owner = owner
        self._size = DEFAULT_THREADS if executor is None else executor._max_workers
        self._name = "asyncio" if executor is None else executor._thread_name_prefix
        self._initialize = tuple if executor is None else executor._create_worker_context().initialize
        self._queue: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._workers: list[threading.Thread] = []
        self._idle: list[threading.Thread] = []
        self._is_shut_down = False

    def submit(self, work: Callable[[], Any]) -> Future[Any]:
        if self._is_shut_down:
            raise RuntimeError("cannot schedule new futures after shutdown")
        future: Future[Any] = Future()
        self._queue.append((future, work))
        if self._idle:
            self._threads.wake(self._idle.pop())
        elif len(self._workers) < self._size:
            self._workers.append(DaemonThread(self._work, f"{self._name}_{len(self._workers)}"))
            self._threads.start(self._workers[-1], self._owner)
        return future

    def shut_down(self, *, wait: bool, cancel_futures: bool) -> None:
        self._is_shut_down = True
        while cancel_futures and self._queue:
            self._queue.popleft()[0].cancel()
        while self._idle:
            self._threads.wake(self._idle.pop())
        if wait:
            for worker in self._workers:
                self._threads.join(worker)

    def _work(self) -> None:
        self._initialize()
        while self._queue or not self._is_shut_down:
            if self._queue:
                _run(*self._queue.popleft())
            else:
                self._threads.run_woken()  # before it counts as idle, because they may have work for it
                if not self._queue and not self._is_shut_down:
                    self._idle.append(threading.current_thread())
                    self._threads.wait(Signal())


def _run(future: Future[Any], work: Callable[[], Any]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            result = work()
        except BaseException as error:  # every error becomes the result of the future
            future.set_exception(error)
        else:
            future.set_result(result)
