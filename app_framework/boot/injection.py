"""Type hints that select a component by name or look it up lazily, and the scopes of components."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal

Scope = Literal["application", "request"]


@dataclass(frozen=True, slots=True)
class Named:
    """Select the component of this name: ``Annotated[Clock, Named("utc")]``."""

    name: str


class AutowiredMarker:
    """The metadata of ``Autowired[T]``. With FastAPI, it is inside of a `Depends`."""

    __slots__ = ()


def is_autowired(hint: Any) -> bool:
    """Return whether a type hint, which may still be text, is ``Autowired[T]`` or an alias of it."""
    if isinstance(text := getattr(hint, "__forward_arg__", hint), str):
        return re.match(r"['\"]?(\w+\.)*Autowired\[", text) is not None
    markers = getattr(getattr(hint, "__value__", hint), "__metadata__", ())
    return any(isinstance(getattr(marker, "dependency", marker), AutowiredMarker) for marker in markers)


class Lazy[T]:
    """A component that is looked up when it is first used. This also allows components to need each other.

    >>> Lazy(lambda: 42).get()
    42
    """

    def __init__(self, resolve: Callable[[], T]) -> None:
        self._resolve = resolve

    def get(self) -> T:
        """Return the component.

        Raises:
            FrameworkError: when it is used before the component was created.
        """
        return self._resolve()

    def __repr__(self) -> str:
        return "<Lazy>"
