"""Passes context variables on where Python does not. The user, the transaction and the deadline travel in them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from contextvars import copy_context
from typing import Any

_IS_PREPARED = "_af_passes_context"


def keep_context[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Return a function that runs with the present context variables, wherever it is called."""
    context = copy_context()

    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        return context.copy().run(function, *args, **kwargs)  # several threads cannot enter one context

    return call


def keep_context_in_executor(loop: asyncio.AbstractEventLoop) -> None:
    """Let `run_in_executor(None, …)` pass on the context variables, as `asyncio.to_thread` does.

    This wraps the method instead of setting a default executor, because the application may set its own.
    """
    if getattr(loop, _IS_PREPARED, False):
        return
    run_plainly = loop.run_in_executor

    def run_in_executor[T](executor: Executor | None, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:
        if executor is not None:
            return run_plainly(executor, func, *args)
        # A wrapper of ours would be named as the place of a thread that delays the exit.
        return run_plainly(None, copy_context().run, func, *args)

    vars(loop).update({"run_in_executor": run_in_executor, _IS_PREPARED: True})
