"""Notes which scanned module has changed a router or a web application that another module has created.

A scan imports modules that the author's own program never imports, such as an entry point for development. A module is
imported only once, so the note stays on the changed object, where every later start in the process finds it.
"""

from __future__ import annotations

import contextlib
import operator
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from app_framework._internal.attributes import is_unloaded, read_attributes, read_variables

_CHANGES_ATTRIBUTE = "__app_framework_changes__"
_LIBRARIES = ("site-packages", "dist-packages")
_ASPECTS = {
    "routes": "routes",
    "_low_priority_routes": "routes",  # those of `frontend(…)`
    "router": "routes",
    "original_router": "routes",
    "app": "middleware",
    "user_middleware": "middleware",
    "dependencies": "dependencies",
    "dependant": "dependencies",
    "include_context": "dependencies",
    "dependency_overrides": "dependency_overrides",
    "on_startup": "startup code",
    "lifespan_context": "startup code",
    "_lifespan_contexts": "startup code",
}
"""The attributes of applications, routers and routes that decide what is served and to whom, each with its name."""
_SETTINGS = ("dependant", "include_context")
"""The attributes whose own attributes count as those of their route."""


@dataclass(frozen=True)
class ImportChange:
    """A change that the import of a scanned module has made, or may have made."""

    module: str
    aspect: str  # such as "routes"; empty if the import has also created the application, which hides its changes
    creator: str = ""  # the module that has created the application in that case


def list_import_changes(target: object) -> tuple[ImportChange, ...]:
    """Return the changes that scans have made to an application, a router or a route itself."""
    changes: tuple[ImportChange, ...] = read_attributes(target).get(_CHANGES_ATTRIBUTE, ())
    return changes


@dataclass(slots=True)
class _Snapshot:
    """The content of one attribute."""

    owner: object  # the application, router or route
    attributes: Mapping[str, Any]
    name: str
    items: list[object]


class ImportWatch:
    """Compares routers and applications before and after each import.

    It watches those of the application's own modules too, because a bean may include them later.

    Args:
        sources: the sources of the application, of which some may be in no module.
        packages: the scanned packages, which may be installed like libraries.
    """

    def __init__(self, sources: Iterable[object], packages: Iterable[str]) -> None:
        self._packages = {package.partition(".")[0] for package in packages}
        self._modules: set[str] = set()
        self._watched: dict[int, object] = {}
        self._snapshots: list[_Snapshot] = []
        self._watch(sources)
        self._watch(_list_held(self._list_new_modules().values()))

    @contextlib.contextmanager
    def importing(self, name: str) -> Iterator[None]:
        """Note the changes that are made within the block as those of a module."""
        try:
            yield
        finally:  # a module that fails may succeed at the next start, which then sees no change
            self._compare(name)
            self._watch_imported(name)

    def _compare(self, name: str) -> None:
        for snapshot in list(self._snapshots):
            items = _list_items(snapshot.attributes.get(snapshot.name))
            # Routes are equal even if their dependencies differ, so only the identity counts.
            if len(items) != len(snapshot.items) or not all(map(operator.is_, items, snapshot.items)):
                snapshot.items = items
                _note_change(snapshot.owner, ImportChange(name, _ASPECTS[snapshot.name]))

    def _watch_imported(self, name: str) -> None:
        """Watch the objects of the modules that an import has run."""
        for creator, module in self._list_new_modules().items():
            snapshots = self._watch(_list_held([module]))
            if name not in self._modules or creator == name:
                continue
            # These objects had no earlier state. Their module ended first, so it cannot have added the importer's code.
            for snapshot in snapshots:
                if any(_name_defining_module(item) == name for item in snapshot.items):
                    _note_change(snapshot.owner, ImportChange(name, _ASPECTS[snapshot.name]))
                elif snapshot.name == "user_middleware":  # each application has it once
                    _note_change(snapshot.owner, ImportChange(name, "", creator))

    def _list_new_modules(self) -> dict[str, object]:
        """Return the own modules that have run since the last call, in the order in which they ended."""
        modules = sys.modules.copy()
        new = [name for name in modules if name not in self._modules and not is_unloaded(modules[name])]
        self._modules.update(new)
        return {name: modules[name] for name in new if self._is_own(name, modules[name])}

    def _is_own(self, name: str, module: object) -> bool:
        package = name.partition(".")[0]
        if package in self._packages:
            return True
        file = read_attributes(module).get("__file__")
        if package in sys.stdlib_module_names or package == "app_framework" or not isinstance(file, str):
            return False
        return not any(folder in file for folder in _LIBRARIES)

    def _watch(self, values: Iterable[object]) -> list[_Snapshot]:
        """Watch the applications, routers and routes among some values, at any depth. Return the new snapshots."""
        routing = sys.modules.get("starlette.routing")
        if routing is None:
            return []
        application = getattr(sys.modules.get("starlette.applications"), "Starlette", routing.Router)
        kinds = (application, routing.Router, routing.BaseRoute)
        snapshots: list[_Snapshot] = []
        waiting = list(values)
        while waiting:
            value = waiting.pop()
            if id(value) in self._watched:
                continue
            if issubclass(type(value), kinds):
                self._watched[id(value)] = value
                for snapshot in _take_snapshots(value, value):
                    snapshots.append(snapshot)
                    waiting += snapshot.items
            elif "app" in read_attributes(value):  # by convention, middleware has there what it wraps
                self._watched[id(value)] = value
                waiting.append(read_attributes(value)["app"])
        self._snapshots += snapshots
        return snapshots


def _list_held(modules: Iterable[object]) -> Iterator[object]:
    """Yield the variables of modules, and the attributes of their objects and classes."""
    distinct = {  # most of them are classes that many modules import
        id(value): value
        for module in modules
        for name, value in read_variables(module).items()
        if not name.startswith("__")
    }
    for value in distinct.values():
        yield value
        yield from read_variables(value).values()


def _take_snapshots(owner: object, part: object) -> Iterator[_Snapshot]:
    attributes = read_attributes(part)
    for name in _ASPECTS:
        if name in attributes:
            yield _Snapshot(owner, attributes, name, _list_items(attributes[name]))
            if name in _SETTINGS:
                yield from _take_snapshots(owner, attributes[name])


def _list_items(value: Any) -> list[object]:
    if type(value) is dict:
        return [*value, *value.values()]
    if type(value) is list:
        return value.copy()
    return [value]


def _name_defining_module(item: object) -> object:
    """Return the module of a function, or of the function or class in a route, a dependency or middleware."""
    attributes = read_attributes(item)
    code = next((attributes[name] for name in ("endpoint", "dependency", "cls") if name in attributes), item)
    return getattr(code, "__module__", None)


def _note_change(target: object, change: ImportChange) -> None:
    vars(target)[_CHANGES_ATTRIBUTE] = (*list_import_changes(target), change)
