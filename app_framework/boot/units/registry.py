"""The functions of an application with `@app.unit`, and the context in which this process runs them."""

from __future__ import annotations

import contextlib
import functools
import inspect
import os
import threading
import weakref
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from app_framework.boot.autowiring.annotations import UnresolvableHintError
from app_framework.boot.config.properties import is_model
from app_framework.boot.units.functions import WRAPPED, UnitFunction

if TYPE_CHECKING:
    from app_framework.boot.context import ApplicationContext
    from app_framework.boot.units.blocking import OpenApplication


class UnitRegistry:
    """Lets functions use the context of their application that has started last, or opens one for the process."""

    _opened: OpenApplication | None  # the application that was opened for the functions
    _calls: int  # the number of calls that are running

    def __init__(self) -> None:
        self._functions: list[UnitFunction] = []
        self._contexts: weakref.WeakKeyDictionary[ApplicationContext, int] = weakref.WeakKeyDictionary()  # with its pid
        self._watches_forks = False
        self._reset()

    def wrap(self, function: Callable[..., Any], open_one: Callable[[], OpenApplication]) -> Callable[..., Any]:
        """Return a blocking function without the `Autowired` parameters."""
        from app_framework.boot.units.blocking import run_blocking

        if not inspect.isroutine(function):
            raise TypeError(f"@app.unit needs a function, not {function!r}. Put it below the other decorators")
        self._functions.append(unit := UnitFunction.of(function))

        @functools.wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            with self._use_context(open_one) as context:
                return run_blocking(context, unit, args, kwargs)

        shown = unit.signature.parameters.values()
        call.__annotations__ = {each.name: each.annotation for each in shown if each.annotation is not each.empty}
        vars(call)["__signature__"] = unit.signature
        del call.__wrapped__  # Celery and Typer would find the hidden parameters there
        WRAPPED[call] = unit
        return call

    def list_models(self) -> list[object]:
        """Return the property models that the functions receive, whose sections every run has to know."""
        models: list[object] = []
        for function in self._functions:
            with contextlib.suppress(UnresolvableHintError):  # its call reports it
                models += [each.type for each in function.injected if is_model(each.type)]
        return models

    def add(self, context: ApplicationContext) -> None:
        """Offer a context that has begun to run."""
        self._contexts[context] = os.getpid()

    def remove(self, context: ApplicationContext) -> None:
        """Withdraw a context."""
        self._contexts.pop(context, None)

    def close_if_idle(self) -> None:
        """Close the application that was opened for the functions, unless one is running. The next call opens it."""
        if self._lock.acquire(blocking=False):
            try:
                opened = self._opened
                if opened is not None and not self._calls and threading.current_thread() is not opened._thread:
                    opened.close()
                    self._opened = None
            finally:
                self._lock.release()

    @contextlib.contextmanager
    def _use_context(self, open_one: Callable[[], OpenApplication]) -> Iterator[ApplicationContext]:
        with self._lock:
            self._watch_forks()
            running = [each for each, pid in list(self._contexts.items()) if pid == os.getpid()]
            if not running:
                self._opened = self._open_like_parent() or open_one()
                running = [self._opened._context]
            self._calls += 1
        try:
            yield running[-1]
        finally:
            with self._lock:
                self._calls -= 1

    def _open_like_parent(self) -> OpenApplication | None:
        """In a forked process, open the application with the settings that it had before the fork."""
        from app_framework.boot.units.blocking import OpenApplication

        if inherited := list(self._contexts):
            return OpenApplication(replace(inherited[-1]._options, process_end=None, manage_logging=False))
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
