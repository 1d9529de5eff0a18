"""Lazy names of packages and modules: a name is imported when it is first used (PEP 562).

    with lazy_exports(globals()):
        from app_framework.olap.cube import Cube as Cube

These imports are the only declaration. Type checkers take them for ordinary ones, and see no `__getattr__`, which
would make them accept every misspelt name. Python runs them too, but they only record where each name comes from.
The module's own code may use these names in annotations. A function that needs one imports it itself.
"""

from __future__ import annotations

import builtins
import importlib
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any, NamedTuple

from app_framework._internal.wrong_names import refuse_name

_REPLACING_IMPORT = threading.RLock()


class _Origin(NamedTuple):
    module: str
    name: str


@contextmanager
def lazy_exports(namespace: dict[str, Any]) -> Iterator[None]:
    """Put off each `from module import name` of the block until the name is used. A package exports these names.

    Args:
        namespace: the `globals()` of the module. It receives `__getattr__` and `__dir__`, and in a package `__all__`.

    >>> from app_framework import olap
    >>> olap.Cube, "Cube" in olap.__all__
    (<class 'app_framework.olap.cube.Cube'>, True)
    """
    with _record_imports(namespace):
        yield
    origins = {name: namespace.pop(name) for name, value in list(namespace.items()) if type(value) is _Origin}

    def get(name: str) -> object:
        if name not in origins:
            refuse_name(namespace["__name__"], name)
        origin = origins[name]
        value = namespace[name] = getattr(importlib.import_module(origin.module), origin.name)
        return value

    namespace["__getattr__"] = get
    namespace["__dir__"] = lambda: sorted(origins)
    if "__path__" in namespace:
        namespace["__all__"] = sorted(origins)


@contextmanager
def _record_imports(namespace: dict[str, Any]) -> Iterator[None]:
    """Make the import statements of one module bind an `_Origin` to each name. Other modules import as usual."""

    def record(
        name: str,
        globals: Mapping[str, object] | None = None,  # noqa: A002 - callers of `__import__` may name its arguments
        locals: Mapping[str, object] | None = None,  # noqa: A002
        fromlist: Sequence[str] | None = (),
        level: int = 0,
    ) -> Any:
        if globals is not namespace or not fromlist:
            return usual_import(name, globals, locals, fromlist, level)
        return SimpleNamespace(**{each: _Origin(name, each) for each in fromlist})

    # The function belongs to the whole process. The block loads no module, so other threads wait only for microseconds.
    with _REPLACING_IMPORT:
        usual_import = builtins.__import__
        builtins.__import__ = record
        try:
            yield
        finally:
            builtins.__import__ = usual_import
