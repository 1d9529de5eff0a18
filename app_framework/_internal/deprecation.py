"""Keeps the former names of members and arguments working, with a warning that names the replacement."""

from __future__ import annotations

import functools
import inspect
import warnings
from collections.abc import Callable, Mapping
from typing import Any, ParamSpec, TypeVar

P = ParamSpec("P")
R = TypeVar("R")


def deprecated(replacement: str) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Mark a function, method or property getter that only forwards to its replacement."""

    def mark(function: Callable[P, R]) -> Callable[P, R]:
        @functools.wraps(function)
        def forward(*args: P.args, **kwargs: P.kwargs) -> R:
            warn_deprecated(function.__qualname__, replacement)
            return function(*args, **kwargs)

        return forward

    return mark


def renamed_argument(former: str, *, to: str) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Let callers pass the last required argument of a function by its former name, too."""

    def mark(function: Callable[P, R]) -> Callable[P, R]:
        @functools.wraps(function)
        def forward(*args: P.args, **kwargs: P.kwargs) -> R:
            if former in kwargs:
                if to in kwargs:
                    raise TypeError(f"{function.__qualname__}() got both {to!r} and its former name {former!r}")
                warn_deprecated(f"{function.__qualname__}({former}=…)", f"{to}=…")
                kwargs[to] = kwargs.pop(former)
            return function(*args, **kwargs)

        vars(forward)["__signature__"] = _accept_former_names(function, to)
        return forward

    return mark


def renamed_field(former: str, *, to: str) -> Callable[[type[R]], type[R]]:
    """Let the constructor of a dataclass, and `dataclasses.replace`, take a field by its former name, too."""

    def mark(cls: type[R]) -> type[R]:
        initialize = cls.__init__

        @functools.wraps(initialize)
        def forward(self: R, *args: object, **kwargs: object) -> None:
            if former in kwargs:
                warn_deprecated(f"{cls.__name__}({former}=…)", f"{to}=…")
                kwargs[to] = kwargs.pop(former)  # `replace` also passes the unchanged value, by its new name
            initialize(self, *args, **kwargs)

        vars(forward)["__signature__"] = _accept_former_names(initialize, to)
        cls.__init__ = forward  # type: ignore[method-assign,assignment]
        return cls

    return mark


def _accept_former_names(function: Callable[..., object], renamed: str) -> inspect.Signature:
    """Return a signature that tools such as `mock.create_autospec` can also bind a former name to."""
    signature = inspect.signature(function)
    parameters = list(signature.parameters.values())
    for position in range(list(signature.parameters).index(renamed), len(parameters)):
        if parameters[position].default is inspect.Parameter.empty:
            parameters[position] = parameters[position].replace(default=...)
    parameters.append(inspect.Parameter("former_names", inspect.Parameter.VAR_KEYWORD, annotation=Any))
    return signature.replace(parameters=parameters)


def renamed_exports(get: Callable[[str], object], renamed: Mapping[str, str]) -> Callable[[str], object]:
    """Extend the `__getattr__` of a package by former names, each with its replacement."""

    def forward(name: str) -> object:
        if name in renamed:
            warn_deprecated(name, renamed[name])
        return get(renamed.get(name, name))

    return forward


def warn_deprecated(name: str, replacement: str) -> None:
    """Emit a `DeprecationWarning` at the line that used a deprecated function."""
    warnings.warn(f"{name} is deprecated; use {replacement} instead", DeprecationWarning, stacklevel=3)
