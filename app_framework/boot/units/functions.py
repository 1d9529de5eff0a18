"""A function that runs as one unit of work: its arguments, its `Autowired` parameters, and its call."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import weakref
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cached_property, partial
from typing import Any, TypeAlias, get_args

from app_framework._internal.concurrency.uninterrupted import CancelledAfterSuccessError, in_thread
from app_framework.boot.autowiring.annotations import UnresolvableHintError, read_hints, read_signature
from app_framework.boot.autowiring.forms import is_union
from app_framework.boot.autowiring.parameters import Parameter, read_parameter
from app_framework.boot.autowiring.selection import is_value_type
from app_framework.boot.graph.definition import Definitions
from app_framework.boot.injection import is_autowired
from app_framework.boot.origin import describe, locate, type_name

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
        owner: the object whose method it is; None for a plain function.

    Raises:
        TypeError: when it is a generator, whose body would run after the unit.
    """

    def __init__(self, function: Callable[..., Any]) -> None:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"a unit of work returns a result, but {describe(function)} is a generator")
        self._function = self._target = function
        while isinstance(self._target, partial):
            self._target = self._target.func
        self.owner = getattr(self._target, "__self__", None)
        if not inspect.isroutine(self._target):
            self.owner, self._target = self._target, type(self._target).__call__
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

    def collect_arguments(
        self, definitions: Definitions, args: Sequence[object], kwargs: Mapping[str, object]
    ) -> dict[str, Any]:
        """Return the caller's arguments by name. Keywords can replace components."""
        replaced = {name: value for name, value in kwargs.items() if name in self._names}
        return replaced | self._bind(definitions, args, {name: kwargs[name] for name in kwargs if name not in replaced})

    async def call(self, values: Mapping[str, object], call_blocking: BlockingCaller) -> Any:
        """Call it with the values of all its parameters that have no default."""
        bound = self._whole.bind_partial()
        bound.arguments.update(values)
        bound.apply_defaults()
        call = partial(self._function, *bound.args, **bound.kwargs)
        result = call() if inspect.iscoroutinefunction(self._function) else await call_blocking(call)
        return await result if inspect.isawaitable(result) else result

    def _bind(self, definitions: Definitions, args: Sequence[object], kwargs: Mapping[str, object]) -> dict[str, Any]:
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
            if hints := [hint for parameter in missing if (hint := self._suggest_autowired(definitions, parameter))]:
                message += f". To receive a component, write {' and '.join(hints)}"
        raise TypeError(message)

    def _suggest_autowired(self, definitions: Definitions, parameter: inspect.Parameter) -> str:
        if parameter.annotation is parameter.empty:
            return f"`{parameter.name}: Autowired[ItsClass]`"
        hint = self._read_hint(parameter)
        wanted = read_parameter(parameter.name, hint).type
        is_argument = is_value_type(wanted) and not definitions.providing(wanted)
        return "" if is_argument else f"`{parameter.name}: Autowired[{type_name(hint)}]`"

    def _read_hint(self, parameter: inspect.Parameter) -> Any:
        try:
            return read_hints(self._target, [parameter.name]).get(parameter.name, parameter.annotation)
        except UnresolvableHintError:  # such as a name that only type checkers import
            return parameter.annotation


def _is_injected(hint: Any) -> bool:
    return any(map(is_autowired, get_args(hint) if is_union(hint) else (hint,)))


def is_successful_exit(error: BaseException) -> bool:
    """Return whether an exception stands for exit code 0, which means committed. click and Typer have an `Exit`."""
    if isinstance(error, SystemExit):
        return error.code in (0, None)
    return type(error).__name__ == "Exit" and getattr(error, "exit_code", None) == 0
