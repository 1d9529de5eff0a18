"""Compiles the methods of dataclasses when they are first called.

Python compiles six methods for a frozen dataclass at each import, and stores none in the `.pyc` file. That is a sixth
of a start, although few classes are ever compared, hashed or printed. The methods are still those that Python writes.
Constructors, whose signatures are inspected, and the classes of applications are left alone.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

PACKAGES = ("app_framework", "annotated_types", "anyio", "fastapi", "pydantic")
METHODS = ("__eq__", "__hash__", "__repr__", "__setattr__", "__delattr__")


@contextlib.contextmanager
def defer_dataclass_methods() -> Iterator[None]:
    """Defer the methods of the classes that are defined in the block."""
    create = vars(dataclasses).get("_create_fn")
    if create is None:  # from Python 3.13 on, all methods of a class are compiled together
        yield
        return

    def create_later(name: str, *args: Any, **options: Any) -> object:
        module = (options.get("globals") or {}).get("__name__", "")
        if name in METHODS and module.partition(".")[0] in PACKAGES:
            return _make_placeholder(name, partial(create, name, *args, **options))
        return create(name, *args, **options)

    vars(dataclasses)["_create_fn"] = create_later
    try:
        yield
    finally:
        vars(dataclasses)["_create_fn"] = create


def _make_placeholder(name: str, create: Callable[[], Callable[..., object]]) -> Callable[..., object]:
    """Return a method that puts the real one in its place, so that only the first call is slower."""
    method: Callable[..., object] | None = None

    def placeholder(self: object, *args: object) -> object:
        nonlocal method
        if method is None:
            method = create()
            method.__qualname__ = placeholder.__qualname__
            for cls in type(self).__mro__:
                if vars(cls).get(name) is placeholder:
                    setattr(cls, name, method)
        return method(self, *args)

    placeholder.__name__ = name
    placeholder.__qualname__ = f"__create_fn__.<locals>.{name}"  # `pprint` recognizes a generated `__repr__` by it
    return placeholder
