"""Runs the functions with `@app.unit` in a context of this process, and opens one if there is none."""

from __future__ import annotations

import contextlib
import functools
import inspect
import os
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from app_framework.boot.context import ApplicationContext
from app_framework.boot.units.blocking import OpenApplication, run_blocking
from app_framework.boot.units.functions import WRAPPED, UnitFunction
from app_framework.boot.units.registry import UnitRegistry


class UnitCaller:
    """Lets functions use the context of their application that has started last, or opens one for the process.

    Args:
        registry: the functions and contexts of the application.
        open_one: opens the application.
    """

    _opened: OpenApplication | None  # the application that was opened for the functions
    _calls: int  # the number of calls that are running

    def __init__(self, registry: UnitRegistry[ApplicationContext], open_one: Callable[[], OpenApplication]) -> None:
        self._registry = registry
        self._open_one = open_one
        self._watches_forks = False
        self._reset()

    def wrap(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return a blocking function without the `Autowired` parameters."""
        if not inspect.isroutine(function):
            raise TypeError(f"@app.unit needs a function, not {function!r}. Put it below the other decorators")
        self._registry.add_function(unit := UnitFunction.of(function))

        @functools.wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            with self._use_context() as context:
                return run_blocking(context, unit, args, kwargs)

        shown = unit.signature.parameters.values()
        call.__annotations__ = {
            parameter.name: parameter.annotation for parameter in shown if parameter.annotation is not parameter.empty
        }
        vars(call)["__signature__"] = unit.signature
        del call.__wrapped__  # Celery and Typer would find the hidden parameters there
        WRAPPED[call] = unit
        return call

    def close_if_idle(self) -> None:
        """Close the application that was opened for the functions, unless one is running. The next call opens it."""
        if self._lock.acquire(blocking=False):
            try:
                opened = self._opened
                if opened is not None and not self._calls and threading.current_thread() is not opened.thread:
                    opened.close()
                    self._opened = None
            finally:
                self._lock.release()

    @contextlib.contextmanager
    def _use_context(self) -> Iterator[ApplicationContext]:
        with self._lock:
            self._watch_forks()
            running = self._registry.list_contexts()
            if not running:
                self._opened = self._open_like_parent() or self._open_one()
                running = [self._opened.context]
            self._calls += 1
        try:
            yield running[-1]
        finally:
            with self._lock:
                self._calls -= 1

    def _open_like_parent(self) -> OpenApplication | None:
        """In a forked process, open the application with the settings that it had before the fork."""
        if inherited := self._registry.list_contexts(with_inherited=True):
            return OpenApplication(replace(inherited[-1].options, process_end=None, manage_logging=False))
        return None

    def _watch_forks(self) -> None:
        """Keep connections out of forked workers. One that inherits an open SQLite file loses track of its locks."""
        if not self._watches_forks and hasattr(os, "register_at_fork"):
            self._watches_forks = True
            os.register_at_fork(before=self.close_if_idle, after_in_child=self._reset)

    def _reset(self) -> None:
        self._lock = threading.Lock()
        self._opened = None
        self._calls = 0
