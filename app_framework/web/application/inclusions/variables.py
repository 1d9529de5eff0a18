"""The values that the variables and attributes of the source code may ever have, whichever lines run."""

from __future__ import annotations

import ast
import inspect
import sys
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping

from app_framework.boot.inspection.own_code import OwnFile
from app_framework.web.application.inclusions.values import (
    NOTHING,
    Argument,
    Computed,
    Created,
    Existing,
    IncludeMethod,
    NotImported,
    RoutesOf,
    Scope,
    Value,
    Values,
    name_module,
    read_module,
    read_object,
)

INCLUDE_METHODS = ("include_router", "mount", "host")
RESULT = "return"
"""The variable that holds what a function returns or yields."""
_NAME_PARTS_MAX = 8  # `node = node.parent` would make names longer for ever
_SCOPES = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)


class Variables:
    """Collects values. They only grow, so that repeated passes through the code come to an end.

    Args:
        files: the modules of the application, by name.
        tracked: the routers, applications, routes and middleware that modules have.

    Attributes:
        changes: the number of times that a value was added.
        words: the names through which a tracked object can be reached. A file without any of them cannot use one.
        needed: the modules that are not imported, and whose variables were read.
        definitions: the classes and functions, by name.
    """

    def __init__(self, files: Mapping[str, OwnFile], tracked: frozenset[Existing]) -> None:
        self.files = files
        self.tracked = tracked
        self.changes = 0
        self.words: set[str] = set()
        self.needed: set[str] = set()
        self.definitions: dict[str, list[Scope]] = defaultdict(list)
        self._values: dict[Hashable, Values] = {}
        self._imports: dict[tuple[Hashable, str], set[tuple[str, str]]] = defaultdict(set)
        self._existing: dict[tuple[str, str], Values] = {}
        self._scopes: dict[ast.AST, Scope] = {}

    def enter(self, node: ast.AST, file: OwnFile, parent: Scope | None) -> Scope:
        """Return the scope of a module, a class or a function."""
        if node not in self._scopes:
            scope = Scope(file, node, parent, _list_locals(node) if parent else frozenset())
            self._scopes[node] = scope
            self.definitions[scope.name].append(scope)
            self.changes += 1
        return self._scopes[node]

    def is_relevant(self, value: Value) -> bool:
        """Return whether a value is a tracked object, or may lead to one."""
        return value in self.tracked or isinstance(value, RoutesOf | Computed) or name_module(value) in self.files

    def read(self, scope: Scope, name: str) -> Values:
        """Return the values of a name, as the code of a scope sees it."""
        owner = _find_owner(scope, name)
        if isinstance(owner, str):
            return self.read_global(owner, name)
        values = self._values.get((owner, name), NOTHING)
        for module, imported in self._imports.get((owner, name), ()):
            values |= self._read_member(module, imported)
        return values

    def read_global(self, module: str, name: str, seen: tuple[tuple[str, str], ...] = ()) -> Values:
        """Return the values of a variable of a module: the present one, and all that its code assigns or imports."""
        if (module, name) in seen:
            return NOTHING
        values = self._values.get((module, name), NOTHING)
        existing = self.read_existing(module, name)
        if not existing.isdisjoint(self.tracked):  # it is known which of the objects of a factory this one is
            values = frozenset(value for value in values if not isinstance(value, Created))
        seen = (*seen, (module, name))
        for origin, imported in self._imports.get((module, name), ()):
            values |= self._read_member(origin, imported, seen)
        for origin, _ in self._imports.get((module, "*"), ()):
            values |= self.read_global(origin, name, seen)
        if module in self.files and self.files[module].module is None:
            self.needed.add(module)
        return values | existing

    def read_existing(self, module: str, name: str) -> Values:
        """Return the present value of a variable of a module."""
        if (module, name) not in self._existing:
            self._existing[module, name] = read_object(self.list_existing(module).get(name))
        return self._existing[module, name]

    def list_existing(self, module: str) -> Mapping[str, object]:
        """Return the present variables of a module; none if it has not been imported."""
        imported = self.files[module].module if module in self.files else sys.modules.get(module)
        return getattr(imported, "__dict__", {})

    def find_created(self, created: Created) -> Iterator[Existing]:
        """Yield the tracked objects in the variables of modules that a call may have created."""
        for key, values in self._values.items():
            if isinstance(key, tuple) and isinstance(key[0], str) and Created(created.call, is_returned=True) in values:
                yield from (value for value in self.tracked if value in self.read_existing(*key))

    def assign(self, scope: Scope, name: str, values: Values) -> None:
        """Add values to a variable."""
        owner = _find_owner(scope, name)
        self._add((owner, name), values, name if isinstance(owner, str) else "")
        if isinstance(owner, Scope) and isinstance(owner.node, ast.ClassDef):
            self.assign_attribute(NOTHING, name, values, owner)

    def assign_result(self, function: Scope, values: Values) -> None:
        """Add values to what a function returns."""
        self._add((function, RESULT), values, function.name)
        if any(ast.unparse(mark).endswith("property") for mark in getattr(function.node, "decorator_list", ())):
            self.assign_attribute(NOTHING, function.name, values, function.parent)

    def read_result(self, function: Scope) -> Values:
        """Return what a function may return."""
        return self._values.get((function, RESULT), NOTHING)

    def add_items(self, scope: Scope, name: str, values: Values) -> None:
        """Add values to a collection, which may have been imported from another module."""
        self.assign(scope, name, values)
        waiting = list(self._imports.get((_find_owner(scope, name), name), ()))
        seen = set(waiting)
        while waiting:
            origin = waiting.pop()
            self._add(origin, values, origin[1])
            further = self._imports.get(origin, set()) - seen
            seen |= further
            waiting += further

    def add_import(self, scope: Scope, name: str, module: str, imported: str) -> None:
        """Note that a variable is what another module has under some name."""
        origins = self._imports[_find_owner(scope, name), name]
        if (module, imported) not in origins:
            origins.add((module, imported))
            self.changes += 1
        if imported in self.words and name != "*":
            self.words.add(name)

    def assign_attribute(self, owners: Values, name: str, values: Values, cls: Scope | None) -> None:
        """Add values to an attribute. Objects are not told apart, except for `self` in the methods of a class."""
        for module in filter(None, map(name_module, owners)):
            self._add((module, name), values, name)
        self._add(name, values, name)
        self._add((cls, "self", name), values, name)
        if cls is not None and (cls, "self", name) not in self._values:
            self._values[cls, "self", name] = NOTHING

    def read_attribute(self, owners: Values, name: str, cls: Scope | None = None) -> Values:
        """Return the values of an attribute of some objects. `cls` is the class, if the object is `self`."""
        values: set[Value] = set()
        for owner in owners:
            values.update(self._read_attribute_of(owner, name))
        if name in INCLUDE_METHODS:
            values.add(IncludeMethod(name))
        if owners and all(map(name_module, owners)):
            return frozenset(values)
        if cls is not None and (cls, "self", name) in self._values:
            return self._values[cls, "self", name].union(values, self._values.get((None, "self", name), NOTHING))
        return self._values.get(name, NOTHING).union(values)

    def _read_attribute_of(self, owner: Value, name: str) -> Values:
        if module := name_module(owner):
            if name in ("__dict__", "modules") and (module in self.files or module == "sys"):
                return self._read_member(module, name) & self.tracked | {Computed()}
            return self._read_member(module, name)
        if isinstance(owner, Computed):
            return frozenset([owner if name == "routes" else Computed(name)])
        if isinstance(owner, Argument):
            return frozenset([owner])
        if isinstance(owner, RoutesOf):
            return frozenset([owner]) if name in ("endpoint", "app") else NOTHING
        if not isinstance(owner, Existing):
            return NOTHING
        member = inspect.getattr_static(owner.target, name, owner)
        if owner not in self.tracked:
            return NOTHING if member is owner else read_object(member)
        if name == "routes":
            return frozenset([RoutesOf(owner)])
        # An attribute that it lacks belongs to an object that holds it.
        return frozenset([owner]) if member is owner or name in ("router", "app") else NOTHING

    def _read_member(self, module: str, name: str, seen: tuple[tuple[str, str], ...] = ()) -> Values:
        """Return a variable of a module, or the module below it."""
        values = self.read_global(module, name, seen)
        full_name = f"{module}.{name}"
        is_unknown = not values and module not in self.files and full_name.count(".") < _NAME_PARTS_MAX
        if is_unknown or full_name in self.files or full_name in sys.modules:
            return values | read_module(full_name)
        if not values and any(known.startswith(f"{full_name}.") for known in self.files):
            return frozenset([NotImported(full_name)])  # a folder without `__init__.py`
        return values

    def _add(self, key: Hashable, values: Values, word: str) -> None:
        known = self._values.get(key, NOTHING)
        if not values <= known:
            self._values[key] = known | values
            self.changes += 1
            if word and any(self.is_relevant(value) and not name_module(value) for value in values):
                self.words.add(word)


def _find_owner(scope: Scope, name: str) -> Scope | str:
    """Return the class or function that has a variable, or else the name of the module."""
    current = scope
    while current.parent is not None:
        if name in current.names and (current is scope or not isinstance(current.node, ast.ClassDef)):
            return current
        current = current.parent
    return scope.file.name


def _list_locals(scope: ast.AST) -> frozenset[str]:
    names: set[str] = set()
    outer: set[str] = set()
    waiting = list(ast.iter_child_nodes(scope))
    while waiting:
        node = waiting.pop()
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            names.add(node.id)
        elif isinstance(node, ast.arg):
            names.add(node.arg)
        elif isinstance(node, ast.alias):
            names.add(node.asname or node.name.partition(".")[0])
        elif isinstance(node, ast.Global | ast.Nonlocal):
            outer.update(node.names)
        elif isinstance(node, (*_SCOPES, ast.MatchAs, ast.MatchStar)):
            names.add(getattr(node, "name", None) or "")
        if not isinstance(node, _SCOPES):
            waiting += ast.iter_child_nodes(node)
    return frozenset(names - outer)
