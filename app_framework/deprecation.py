"""Keeps the old names of members and arguments working, with a warning that names the replacement."""

from __future__ import annotations

import functools
import warnings
from collections.abc import Callable
from typing import ParamSpec, TypeVar

P = ParamSpec("P")
R = TypeVar("R")


def warn_deprecated(name: str, replacement: str) -> None:
    """Emit a `DeprecationWarning` at the line that called the caller."""
    warnings.warn(f"{name} is deprecated; use {replacement} instead", DeprecationWarning, stacklevel=3)


def deprecated(replacement: str) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Mark a function, method or property getter that only forwards to its replacement."""

    def mark(function: Callable[P, R]) -> Callable[P, R]:
        @functools.wraps(function)
        def forward(*args: P.args, **kwargs: P.kwargs) -> R:
            warn_deprecated(function.__qualname__, replacement)
            return function(*args, **kwargs)

        return forward

    return mark
