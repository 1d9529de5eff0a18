"""Gives each unit of work its own context-local resources, and closes them at its end.

The library keeps such a resource in a context variable. The tasks and threads of a unit have separate copies of it,
and inherit that of whoever has started them, so the unit keeps the value and sets it before each call.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import Context, ContextVar, Token
from functools import partial
from typing import Any

from dependency_injector import providers

from app_framework._internal.concurrency.uninterrupted import uninterrupted

LOCAL_RESOURCE: Any = getattr(providers, "ContextLocalResource", ())  # since version 4.49


class LocalResources:
    """The context-local resources of one unit of work.

    Args:
        on_end: adds a step to the end of the unit. The last one runs first.
    """

    def __init__(self, on_end: Callable[[Callable[..., Awaitable[None]]], None]) -> None:
        self._on_end = on_end
        self._states: dict[Any, object] = {}
        self._singletons: set[Any] = set()
        self._lock = threading.RLock()

    def call(self, provider: Any, needed: list[Any]) -> Any:
        """Call a provider with the resources of this unit. `needed` is the result of `list_local_providers`."""
        with self._lock:
            tokens = {}
            for resource in needed:
                if isinstance(resource, LOCAL_RESOURCE):
                    tokens[resource] = _find_variable(resource).set(self._states.get(resource))
                elif isinstance(resource, providers.ContextLocalSingleton) and resource not in self._singletons:
                    self._singletons.add(resource)
                    resource.reset()  # it may hold the resource of an earlier unit
            try:
                return provider()
            finally:
                for resource, token in tokens.items():
                    if resource not in self._states and resource.initialized:
                        self._states[resource] = token.var.get()
                        self._on_end(partial(self._close, resource, token))

    async def _close(self, resource: Any, token: Token[object], *_: object) -> None:
        is_closed = not resource.initialized
        with suppress(ValueError):  # another task or thread has opened it
            token.var.reset(token)
            if is_closed:  # by the library's `Closing`
                return
        with token.var.set(self._states[resource]):
            closing = resource.shutdown()
        if asyncio.iscoroutine(closing):
            await uninterrupted(asyncio.create_task(closing, name="end of a resource"))


def list_local_providers(provider: Any) -> list[Any]:
    """Return the context-local resources that a call may open, and the providers between, each after its needs."""
    seen = set()
    found = dict[Any, None]()

    def visit(current: Any) -> bool:
        if current not in seen and not isinstance(current, providers.Delegate):  # its receiver makes the call
            seen.add(current)
            needs = [visit(other) for other in (current.overridden[-1:] or current.related)]
            if any(needs) or (isinstance(current, LOCAL_RESOURCE) and not current.overridden):
                found[current] = None
        return current in found

    visit(provider)
    return list(found)


def _find_variable(resource: Any) -> ContextVar[object]:
    (probe := Context()).run(resource.reset_state)
    (variable,) = probe
    return variable
