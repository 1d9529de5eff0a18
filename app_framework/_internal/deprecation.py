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

        # Tools that bind calls to the signature, such as `mock.create_autospec`, must accept the former name as well.
        signature = inspect.signature(function)
        parameters = [
            parameter.replace(default=...) if parameter.name == to else parameter
            for parameter in signature.parameters.values()
        ]
        parameters.append(inspect.Parameter("former_names", inspect.Parameter.VAR_KEYWORD, annotation=Any))
        vars(forward)["__signature__"] = signature.replace(parameters=parameters)
        return forward

    return mark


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
