"""Keeps functions with `@inject` wired to the container that the application has configured.

Each new instance of a container with `wiring_config` takes them over. Only the library's private registry shows that.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from logging import getLogger
from typing import Any

from dependency_injector import providers, wiring

from app_framework.boot.origin import describe, locate

_logger = getLogger(__name__)

_wired_by_starts: dict[tuple[object, str], object] = {}
"""The provider that an earlier start has given to a parameter of a function. The next start may replace it."""


@contextmanager
def keep_wiring(cls: Any) -> Iterator[None]:
    """Undo the rewiring by an instance of a container class that is created in the block, and warn of it."""
    functions = wiring._patched_registry._callables
    before = {function: (dict(function.injections), dict(function.closing)) for function in list(functions.values())}
    yield
    declared = set(cls.traverse())
    retained = []
    for function in list(functions.values()):
        injections, closing = before.get(function, ({}, {}))
        for name, provider in list(function.injections.items()):
            earlier = injections.get(name)
            marked = function.reference_injections[name].provider
            if earlier is None or earlier is _wired_by_starts.get((function, name)):
                _wired_by_starts[function, name] = provider
            elif provider is not earlier or (isinstance(marked, providers.Provider) and marked in declared):
                function.injections[name] = earlier
                function.closing.update(closing)
                retained.append(function.original)
    if retained:
        _logger.warning(
            "the source %s (%s) is a class, but %s is already wired to an instance, and stays so. Components come from "
            "a second instance, without the configuration and overrides of the first. List your instance as the source",
            *(cls.__name__, locate(cls), describe(retained[0])),
        )
