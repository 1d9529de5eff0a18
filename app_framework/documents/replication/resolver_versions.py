"""Versions of the functions that resolve conflicts, so that nodes with different code do not show different documents.

Each node announces the versions of its functions. While those of a function differ, its conflicts stay open everywhere.
"""

from __future__ import annotations

import functools
import inspect
import sys
import sysconfig
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from types import CellType, CodeType, ModuleType
from typing import Any

from app_framework._internal.text.json_text import write
from app_framework.documents.errors import DifferentResolversError
from app_framework.documents.settings import ConflictResolver, DocumentDatabaseSettings

_EMPTY = CellType()
_LIBRARIES = tuple(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib"))


class ResolverVersions:
    """The functions of this node, which leave conflicts open while another node has a different version of them.

    Args:
        node: the name of this node.
        resolvers: the functions of this node.
        nodes: returns the nodes of the cluster. One that is away counts with the version that it had.
    """

    def __init__(self, node: str, resolvers: Sequence[ConflictResolver], nodes: Callable[[], Sequence[str]]) -> None:
        self.resolvers = {
            resolver.name: replace(resolver, function=functools.partial(self._call, resolver)) for resolver in resolvers
        }
        """The functions by name, for the settings of databases."""
        self.differences: Mapping[str, Mapping[str, str]] = {}
        """The version on each node, for each function whose versions differ."""
        self._node = node
        self._nodes = nodes
        self._known: dict[str, Mapping[str, str]] = {
            node: {resolver.name: resolver.version or code_version(resolver.function) for resolver in resolvers}
        }

    def settings_of(self, settings: Mapping[str, Any], *, is_stored: bool = False) -> DocumentDatabaseSettings:
        """Return settings with the functions of this node; see `DocumentDatabaseSettings.of`.

        Raises:
            DatabaseSettingsError: a setting is invalid.
        """
        return DocumentDatabaseSettings.of(settings, self.resolvers, is_stored=is_stored)

    @property
    def own(self) -> Mapping[str, str]:
        """The version of each function of this node; empty if it is not known."""
        return self._known[self._node]

    def receive(self, node: str, versions: Mapping[str, str]) -> bool:
        """Take over the versions that another node has announced, and return whether they are new."""
        is_new = node != self._node and self._known.get(node) != versions
        if is_new:
            self._known[node] = versions
        return is_new

    def compare(self) -> bool:
        """Compare the versions of all nodes, and return whether conflicts have to be resolved again."""
        nodes = {self._node, *self._nodes()}
        former = self.differences
        found = {
            name: {
                node: known[name] for node, known in sorted(self._known.items()) if node in nodes and known.get(name)
            }
            for name in self.own
        }
        self.differences = {name: versions for name, versions in found.items() if len({*versions.values()}) > 1}
        return self.differences != former

    def _call(self, resolver: ConflictResolver, documents: Sequence[Mapping[str, Any]]) -> Mapping[str, Any] | None:
        if versions := self.differences.get(resolver.name):
            raise DifferentResolversError(resolver.name, versions)
        return resolver.function(documents)


def code_version(function: Callable[..., Any]) -> str:
    """Return a text that changes with the source of a function, or of functions and classes of yours that it uses.

    Constants that it uses count, too, if they are texts, numbers, or lists and mappings of them. The text does not
    depend on the version of Python. It is empty if there is no source, as in a REPL.
    """
    texts: set[str] = set()
    constants: set[str] = set()
    seen: set[int] = set()
    waiting: list[Any] = [function]
    while waiting:
        current = waiting.pop()
        if id(current) in seen:
            continue
        seen.add(id(current))
        if isinstance(current, functools.partial):
            constants |= {
                *_list_constants(
                    {**{str(place): value for place, value in enumerate(current.args)}, **current.keywords}
                )
            }
        current = inspect.unwrap(getattr(current, "func", getattr(current, "__func__", current)))
        if not (inspect.isfunction(current) or inspect.isclass(current)):
            current = type(current).__call__  # an object that is called like a function
        try:
            texts.add(inspect.getsource(current))
        except OSError, TypeError:
            if not texts:
                return ""
            continue  # it was made by a program
        parts = vars(current).values() if inspect.isclass(current) else [current]
        for part in parts:
            if inspect.isfunction(part):
                package = part.__module__.partition(".")[0]
                named = _find_named_variables(part)
                constants |= {*_list_constants(named)}
                functions = [used for used in named.values() if inspect.isfunction(used) or inspect.isclass(used)]
                waiting += [used for used in functions if _is_own(used.__module__, package)]
    return sha256("\n".join([*sorted(texts), *sorted(constants)]).encode()).hexdigest()[:12]


def _find_named_variables(function: Any) -> dict[str, Any]:
    """Return what a function names: variables of its module, of other modules of the application, and around it."""
    names = {name for name in _list_names(function.__code__) if not name.startswith("__")}
    found = {name: function.__globals__[name] for name in names if name in function.__globals__}
    for module in [value for value in found.values() if isinstance(value, ModuleType)]:
        if _is_own(module.__name__, function.__module__.partition(".")[0]):
            found |= {f"{module.__name__}.{name}": getattr(module, name) for name in names if hasattr(module, name)}
    around = zip(function.__code__.co_freevars, function.__closure__ or (), strict=False)
    return found | {name: cell.cell_contents for name, cell in around if cell != _EMPTY}


def _list_constants(named: Mapping[str, Any]) -> Iterator[str]:
    """Yield the constants among variables as texts."""
    for name, value in named.items():
        with suppress(TypeError, ValueError):  # it is something else
            yield f"{name} = {write(value, sort_fields=True)}"


def _is_own(module: str, package: str) -> bool:
    """Return whether a module belongs to the application, and not to a library."""
    file = getattr(sys.modules.get(module), "__file__", None) or _LIBRARIES[0]
    return module.partition(".")[0] == package or not file.startswith(_LIBRARIES)


def _list_names(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _list_names(constant)
