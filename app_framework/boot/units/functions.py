"""Calls a function as one unit of work, with components for its `Autowired` parameters."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import weakref
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, TypeAlias, get_args

from app_framework._internal.concurrency.uninterrupted import CancelledAfterSuccessError, in_thread
from app_framework.boot.autowiring.annotations import UnresolvableHintError, read_hints, read_signature
from app_framework.boot.autowiring.forms import is_union
from app_framework.boot.autowiring.parameters import Parameter, read_parameter
from app_framework.boot.autowiring.selection import is_value_type
from app_framework.boot.config.properties import is_model
from app_framework.boot.graph.wiring import Binding
from app_framework.boot.injection import is_autowired
from app_framework.boot.origin import describe, locate, type_name

if TYPE_CHECKING:
    from app_framework.boot.context import ApplicationContext

BlockingCaller: TypeAlias = Callable[[Callable[[], Any]], Awaitable[Any]]

WRAPPED: weakref.WeakKeyDictionary[Callable[..., Any], UnitFunction] = weakref.WeakKeyDictionary()
"""The function behind each result of `@app.unit`."""


async def call_in_thread(call: Callable[[], Any]) -> Any:
    """Make a blocking call in the current unit. If the caller is cancelled, the unit fails after the call has ended."""
    try:
        return await in_thread(call, contextvars.copy_context(), "unit of work")
    except CancelledAfterSuccessError:
        raise asyncio.CancelledError from None


class UnitFunction:
    """A function whose calls are units of work.

    Attributes:
        signature: its signature without the `Autowired` parameters.

    Raises:
        TypeError: when it is a generator, whose body would run after the unit.
    """

    def __init__(self, function: Callable[..., Any]) -> None:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"a unit of work returns a result, but {describe(function)} is a generator")
        self._function = self._target = function
        while isinstance(self._target, partial):
            self._target = self._target.func
        self._owner = getattr(self._target, "__self__", None)
        if not inspect.isroutine(self._target):
            self._owner, self._target = self._target, type(self._target).__call__
        self._whole = read_signature(function)
        parameters = [
            parameter.replace(annotation=self._read_hint(parameter)) for parameter in self._whole.parameters.values()
        ]
        given = getattr(function, "keywords", ())
        self._names = [
            parameter.name
            for parameter in parameters
            if _is_injected(parameter.annotation) and parameter.name not in given
        ]
        self.signature = self._whole.replace(
            parameters=[parameter for parameter in parameters if parameter.name not in self._names]
        )

    @classmethod
    def of(cls, function: Callable[..., Any]) -> UnitFunction:
        """Read a function, which may have `@app.unit` already."""
        return (WRAPPED.get(function) if inspect.isfunction(function) else None) or cls(function)

    @cached_property
    def injected(self) -> list[Parameter]:
        """The `Autowired` parameters. They are read late, because their classes may be defined after the function."""
        hints = read_hints(self._target, self._names)
        parameters = self._whole.parameters
        return [
            read_parameter(name, hints[name], parameters[name].default is not inspect.Parameter.empty)
            for name in self._names
        ]

    async def call(
        self,
        context: ApplicationContext,
        args: Sequence[object],
        kwargs: Mapping[str, object],
        call_blocking: BlockingCaller = call_in_thread,
    ) -> Any:
        """Call it in a new unit, and return its result after the commit. Keywords can replace components."""
        values = {name: value for name, value in kwargs.items() if name in self._names}
        values |= self._bind(context, args, {name: kwargs[name] for name in kwargs if name not in values})
        bindings = []
        for parameter in [parameter for parameter in self.injected if parameter.name not in values]:
            if is_model(parameter.type) and not context.assembly.definitions.providing(parameter.type):
                values[parameter.name] = context.environment.bind(parameter.type)
            else:
                bindings.append(await context.provide(parameter))
        async with context.unit() as scope:
            if self._owner is not None:
                for name in context.wiring.looked_up:
                    if (
                        context.store.has(name) and context.store.get(name) is self._owner
                    ):  # for what it takes with `Lazy`
                        await scope.value_of(Binding(Parameter(name, object), (name,)))
            values |= {
                binding.parameter.name: await scope.value_of(binding) for binding in bindings if binding.is_given
            }
            bound = self._whole.bind_partial()
            bound.arguments.update(values)
            bound.apply_defaults()
            call = partial(self._function, *bound.args, **bound.kwargs)
            try:
                result = call() if inspect.iscoroutinefunction(self._function) else await call_blocking(call)
                return await result if inspect.isawaitable(result) else result
            except BaseException as error:
                if not _is_successful_exit(error):
                    raise
                leaving = error
        raise leaving

    def _bind(
        self, context: ApplicationContext, args: Sequence[object], kwargs: Mapping[str, object]
    ) -> dict[str, Any]:
        """Return the caller's arguments by name. A missing one may be a component that lacks `Autowired`."""
        try:
            return self.signature.bind(*args, **kwargs).arguments
        except TypeError as error:
            message = f"{describe(self._target)} ({locate(self._target)}) cannot be called: {error}"
        with contextlib.suppress(TypeError):  # there are too many arguments
            given = self.signature.bind_partial(*args, **kwargs)
            given.apply_defaults()
            missing = (
                parameter for parameter in self.signature.parameters.values() if parameter.name not in given.arguments
            )
            if hints := [hint for parameter in missing if (hint := self._suggest_autowired(context, parameter))]:
                message += f". To receive a component, write {' and '.join(hints)}"
        raise TypeError(message)

    def _suggest_autowired(self, context: ApplicationContext, parameter: inspect.Parameter) -> str:
        if parameter.annotation is parameter.empty:
            return f"`{parameter.name}: Autowired[ItsClass]`"
        hint = self._read_hint(parameter)
        wanted = read_parameter(parameter.name, hint).type
        is_argument = is_value_type(wanted) and not context.assembly.definitions.providing(wanted)
        return "" if is_argument else f"`{parameter.name}: Autowired[{type_name(hint)}]`"

    def _read_hint(self, parameter: inspect.Parameter) -> Any:
        try:
            return read_hints(self._target, [parameter.name]).get(parameter.name, parameter.annotation)
        except UnresolvableHintError:  # such as a name that only type checkers import
            return parameter.annotation


def _is_injected(hint: Any) -> bool:
    return any(map(is_autowired, get_args(hint) if is_union(hint) else (hint,)))


def _is_successful_exit(error: BaseException) -> bool:
    """Return whether an exception stands for exit code 0, which means committed. click and Typer have an `Exit`."""
    if isinstance(error, SystemExit):
        return error.code in (0, None)
    return type(error).__name__ == "Exit" and getattr(error, "exit_code", None) == 0
