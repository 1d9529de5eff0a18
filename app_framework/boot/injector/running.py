"""Calls the providers of a container. The library keeps the objects, so its lifetimes and overrides apply."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import reduce
from typing import Any

from dependency_injector import providers

from app_framework.boot.graph.definition import ProviderDefinition
from app_framework.boot.injector.local_resources import LocalResources, list_local_providers
from app_framework.boot.origin import describe, type_name
from app_framework.errors import FrameworkError

RESOURCE: Any = getattr(providers, "BaseResource", providers.Resource)  # version 4.48 has one kind


class RunningContainer:
    """A container between the start and the stop of an application. It is created on the event loop."""

    def __init__(self, name: str, container: Any) -> None:
        self._name = name
        self._container = container
        self._loop = asyncio.get_running_loop()
        self._overridden: list[Any] = []

    def find_provider(self, definition: ProviderDefinition) -> Any:
        """Return the provider of a component. Each instance of a container has its own."""
        return reduce(getattr, definition.path, self._container)

    def override(self, definition: ProviderDefinition, value: object) -> None:
        """Replace a provider until the stop, so that other providers receive the value too."""
        provider = self.find_provider(definition)
        provider.override(providers.Object(value))
        self._overridden.append(provider)

    async def provide(self, definition: ProviderDefinition, unit: LocalResources | None = None) -> Any:
        """Call a provider, and wait for it if it is asynchronous."""
        provider = self.find_provider(definition)
        made = _call(provider, definition, unit)
        # All callers of a singleton wait for the same future, which a cancelled request must not cancel.
        return await asyncio.shield(made) if provider.is_async_mode_enabled() else made

    def provide_now(self, definition: ProviderDefinition, unit: LocalResources | None = None) -> Any:
        """Call a provider for a look-up, which cannot wait on the event loop."""
        provider = self.find_provider(definition)
        if (definition.is_async or provider.is_async_mode_enabled()) and asyncio._get_running_loop() is not self._loop:
            return asyncio.run_coroutine_threadsafe(self.provide(definition, unit), self._loop).result()
        made = _call(provider, definition, unit)
        if not provider.is_async_mode_enabled():
            return made
        if asyncio.iscoroutine(made):
            made.close()
        elif made.done():
            return made.result()
        begin = f", or `await context.begin({type_name(definition.provides)})` first" if definition.is_shared else ""
        raise FrameworkError(
            f"the provider {definition.name!r} is asynchronous, and this look-up cannot wait. "
            f"Inject it into a constructor, a route or a unit of work{begin}"
        )

    def list_finalizers(self) -> Iterator[tuple[str, Callable[[], Awaitable[None] | None]]]:
        """Yield the steps of the stop with their names, the last one first.

        `shutdown_resources()` would give up at the first failure, and overlook that a resource needs another one
        through a singleton.
        """
        for provider in self._overridden:
            yield self._name, provider.reset_last_overriding
        # A resource has more dependencies than each of its dependencies.
        for resource in sorted(
            self._container.traverse(types=[RESOURCE]), key=lambda resource: len(list(resource.traverse()))
        ):
            yield f"the resource {describe(resource.provides)} of {self._name}", resource.shutdown


def _call(provider: Any, definition: ProviderDefinition, unit: LocalResources | None) -> Any:
    if not (definition.needs_unit or provider.overridden) or not (needed := list_local_providers(provider)):
        return provider()
    if unit is None:
        raise FrameworkError(
            f"the provider {definition.name!r} opens a ContextLocalResource, which only a unit of work can close. "
            f"Inject it into a route, a job or a request-scoped component, or as Lazy[{type_name(definition.provides)}]"
        )
    return unit.call(provider, needed)
