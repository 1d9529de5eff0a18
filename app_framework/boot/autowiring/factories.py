"""Reads what a factory provides, and adapts the ways to write one to the four kinds that the container calls."""

from __future__ import annotations

import contextlib
import inspect
from collections import abc
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Any, get_args, get_origin

from app_framework.boot.autowiring.forms import unwrap
from app_framework.boot.graph.definition import FactoryKind

_YIELDING = (
    *(abc.Iterator, abc.Iterable, abc.Generator, contextlib.AbstractContextManager),
    *(abc.AsyncIterator, abc.AsyncIterable, abc.AsyncGenerator, contextlib.AbstractAsyncContextManager),
)


def kind_of(function: Callable[..., Any]) -> FactoryKind:
    """Return the kind of a factory. Decorators, such as ``@contextmanager``, are looked through."""
    if not hasattr(function, "__wrapped__"):
        return _detect_own_kind(function)
    kinds = set(map(_detect_own_kind, _list_layers(function)))
    if FactoryKind.ASYNC_GENERATOR in kinds or {FactoryKind.GENERATOR, FactoryKind.COROUTINE} <= kinds:
        return FactoryKind.ASYNC_GENERATOR
    return next((kind for kind in (FactoryKind.GENERATOR, FactoryKind.COROUTINE) if kind in kinds), FactoryKind.PLAIN)


def provided_type(returned: Any, kind: FactoryKind) -> Any:
    """Return the type that a factory provides, from its return annotation. None if that does not say it."""
    if kind in (FactoryKind.GENERATOR, FactoryKind.ASYNC_GENERATOR):
        core, _ = unwrap(returned)
        if (get_origin(core) or core) in _YIELDING:
            return next(iter(get_args(core)), None)
    return returned


def is_disguised(function: Callable[..., Any]) -> bool:
    """Return whether a decorator hides the kind of a factory."""
    return hasattr(function, "__wrapped__") and _detect_own_kind(function) is not kind_of(function)


def adapt(
    function: Callable[..., Any], parameters: Sequence[inspect.Parameter], kind: FactoryKind
) -> Callable[..., Any]:
    """Return a factory that takes all arguments by name, and whose result is what its kind promises."""
    call = by_keywords(function, parameters)
    if not is_disguised(function):
        return call

    async def create(**arguments: Any) -> Any:
        made = call(**arguments)
        return await made if inspect.isawaitable(made) else made

    def enter(**arguments: Any) -> Iterator[Any]:
        with _make_context_manager(call(**arguments)) as value:
            yield value

    async def enter_async(**arguments: Any) -> AsyncIterator[Any]:
        made = call(**arguments)
        made = await made if inspect.iscoroutine(made) else made
        if inspect.isasyncgen(made):
            generator = made
            made = contextlib.asynccontextmanager(lambda: generator)()
        async with contextlib.AsyncExitStack() as stack:
            is_async = isinstance(made, contextlib.AbstractAsyncContextManager)
            yield (
                await stack.enter_async_context(made) if is_async else stack.enter_context(_make_context_manager(made))
            )

    if kind is FactoryKind.COROUTINE:
        return create
    if kind is FactoryKind.GENERATOR:
        return enter
    return enter_async


def by_keywords(function: Callable[..., Any], parameters: Sequence[inspect.Parameter]) -> Callable[..., Any]:
    """Return a function that also takes the positional-only ones of these parameters by name."""
    positional = [parameter for parameter in parameters if parameter.kind is parameter.POSITIONAL_ONLY]
    if not positional:
        return function

    def call(*given: Any, **named: Any) -> Any:
        values = [named.pop(parameter.name, parameter.default) for parameter in positional]
        return function(*given, *values, **named)

    async def call_async(*given: Any, **named: Any) -> Any:
        return await call(*given, **named)

    return call_async if inspect.iscoroutinefunction(function) else call


def _make_context_manager(made: Any) -> contextlib.AbstractContextManager[Any]:
    if inspect.isgenerator(made):
        return contextlib.contextmanager(lambda: made)()
    return made if isinstance(made, contextlib.AbstractContextManager) else contextlib.nullcontext(made)


def _list_layers(function: Callable[..., Any]) -> list[Callable[..., Any]]:
    """Return a function and all that it wraps."""
    # `unwrap` refuses a circle
    innermost = inspect.unwrap(function)
    layers = [function]
    while layers[-1] is not innermost and hasattr(layers[-1], "__wrapped__"):
        layers.append(layers[-1].__wrapped__)
    return layers


def _detect_own_kind(function: Callable[..., Any]) -> FactoryKind:
    if inspect.isasyncgenfunction(function):
        return FactoryKind.ASYNC_GENERATOR
    if inspect.isgeneratorfunction(function):
        return FactoryKind.GENERATOR
    return FactoryKind.COROUTINE if inspect.iscoroutinefunction(function) else FactoryKind.PLAIN
