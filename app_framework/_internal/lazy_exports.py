"""Lazy names of packages and modules: a name is imported when it is first used (PEP 562).

The imports that type checkers read are the only declaration. As for them, `import Name as Name` exports a name:

    if TYPE_CHECKING:
        from app_framework.olap.cube import Cube as Cube

    if not TYPE_CHECKING:
        __getattr__, __dir__ = lazy_exports(globals())

A type checker that sees a `__getattr__` accepts every misspelt name, so it is hidden from them.
"""

from __future__ import annotations

import importlib
import re
from collections.abc import Callable
from typing import Any

# Parsing a whole module with `ast` would take a hundred times as long, for each package of every start.
_BLOCK = re.compile(r"^if TYPE_CHECKING:\n(?:(?: .*)?\n)+", re.MULTILINE)
_IMPORT = re.compile(r"from ([\w.]+) import (\([^)]*\)|.*)")
_NAME = re.compile(r"(\w+)(?: as (\w+))?")
_COMMENT = re.compile(r"#.*")


def lazy_exports(namespace: dict[str, Any]) -> tuple[Callable[[str], object], Callable[[], list[str]]]:
    """Return the functions `__getattr__` and `__dir__` of a module, and set its `__all__` if it exports names.

    Args:
        namespace: the `globals()` of the module.

    >>> from app_framework import olap
    >>> olap.Cube, "Cube" in olap.__all__
    (<class 'app_framework.olap.cube.Cube'>, True)
    """
    # The loader also reads zip files. Unlike `get_source`, every loader has `get_data`, including that of pytest.
    source = namespace["__spec__"].loader.get_data(namespace["__file__"].removesuffix("c"))
    declarations = _COMMENT.sub("", "".join(_BLOCK.findall(source.decode().replace("\r\n", "\n"))))
    imports = [(module, *each) for module, names in _IMPORT.findall(declarations) for each in _NAME.findall(names)]
    origins = {alias or name: (module, name) for module, name, alias in imports}
    if exported := sorted(alias for _, name, alias in imports if alias == name):
        namespace["__all__"] = exported

    def get(name: str) -> object:
        if name not in origins:
            raise AttributeError(f"module {namespace['__name__']!r} has no attribute {name!r}")
        module, original = origins[name]
        value = namespace[name] = getattr(importlib.import_module(module), original)
        return value

    return get, lambda: sorted(origins)
