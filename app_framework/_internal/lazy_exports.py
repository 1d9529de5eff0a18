"""Lazy names of packages and modules: a name is imported when it is first used (PEP 562).

A package lists its exports once, as the imports of its `__init__.pyi`, which type checkers and lazy-loader both read.
An auto-configuration cannot have a stub, which would hide its code from type checkers. So it has a table for the
classes in its type hints:

    if TYPE_CHECKING:
        from app_framework.olap.cube import Cube

    lazy_exports(globals(), {"app_framework.olap.cube": ["Cube"]})

`tests/architecture/test_lazy_names.py` compares the two. A function that needs such a name imports it itself.
"""

from __future__ import annotations

import importlib
import os
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from lazy_loader import attach_stub

from app_framework._internal.wrong_names import refuse_name


def export_from_stub(namespace: dict[str, Any]) -> None:
    """Let the package with these `globals()` export what its `__init__.pyi` imports.

    >>> from app_framework import olap
    >>> olap.Cube.__name__, "Cube" in olap.__all__
    ('Cube', True)
    """
    package = namespace["__name__"]
    stub = Path(namespace["__file__"]).with_suffix(".pyi")
    with ExitStack() as stack:
        if not stub.exists():  # the package is in a zip file
            from importlib import resources

            stub = stack.enter_context(resources.as_file(resources.files(package) / stub.name))
        # Users set this for other libraries. It would import our modules in circles, and libraries that are missing.
        if eager := os.environ.pop("EAGER_IMPORT", None):
            stack.callback(os.environ.update, EAGER_IMPORT=eager)
        import_name, _, names = attach_stub(package, str(stub))
    namespace["__all__"] = names
    _attach(namespace, names, import_name)


def lazy_exports(namespace: dict[str, Any], names_by_module: Mapping[str, Sequence[str]]) -> None:
    """Give the module with these `globals()` names of other modules."""
    modules = {name: module for module, names in names_by_module.items() for name in names}
    _attach(namespace, modules, lambda name: getattr(importlib.import_module(modules[name]), name))


def _attach(namespace: dict[str, Any], names: Collection[str], import_name: Callable[[str], object]) -> None:
    def find_name(name: str) -> object:
        if name not in names:
            refuse_name(namespace["__name__"], name)
        namespace[name] = import_name(name)
        return namespace[name]

    namespace["__getattr__"] = find_name
    namespace["__dir__"] = lambda: sorted(names)
