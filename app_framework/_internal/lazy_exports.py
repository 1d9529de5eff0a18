"""Lazy names of packages and modules: a name is imported when it is first used (PEP 562).

    if TYPE_CHECKING:
        from app_framework.olap.cube import Cube as Cube

    lazy_exports(globals(), {"app_framework.olap.cube": ["Cube"]})

Type checkers read the imports, and see no `__getattr__`, which would make them accept every misspelt name. Python reads
the table. `tests/architecture/test_lazy_names.py` compares the two.
The module's own code may use these names in annotations. A function that needs one imports it itself.
"""

from __future__ import annotations

import importlib
from collections.abc import Mapping, Sequence
from typing import Any

from app_framework._internal.wrong_names import refuse_name


def lazy_exports(namespace: dict[str, Any], names_by_module: Mapping[str, Sequence[str]]) -> None:
    """Give a module names that are imported when they are first used. A package exports these names.

    Args:
        namespace: the `globals()` of the module. It receives `__getattr__` and `__dir__`, and in a package `__all__`.
        names_by_module: the names, by the module that defines them.

    >>> from app_framework import olap
    >>> olap.Cube, "Cube" in olap.__all__
    (<class 'app_framework.olap.cube.Cube'>, True)
    """
    modules = {name: module for module, names in names_by_module.items() for name in names}

    def import_name(name: str) -> object:
        if name not in modules:
            refuse_name(namespace["__name__"], name)
        value = getattr(importlib.import_module(modules[name]), name)
        namespace[name] = value
        return value

    namespace["__getattr__"] = import_name
    namespace["__dir__"] = lambda: sorted(modules)
    if "__path__" in namespace:
        namespace["__all__"] = sorted(modules)
