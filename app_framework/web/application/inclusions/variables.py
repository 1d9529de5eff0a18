"""The values that the variables and attributes of the source code may ever have, whichever lines run."""

from __future__ import annotations

import ast
import inspect
import sys
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from enum import Enum
from itertools import accumulate
from types import FunctionType, MethodType

from app_framework._internal.attributes import read_attributes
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
    Unfollowed,
    Value,
    Values,
    name_module,
    read_module,
    read_object,
)
from app_framework.web.application.inclusions.work import Work
from app_framework.web.application.parts import is_asgi_class

INCLUDE_METHODS = ("include_router", "mount", "host")
RESULT = "return"
"""The variable that holds what a function returns or yields."""
BASES = "class"
"""The variable that holds the base classes of a class."""
SUBCLASSES = "from"
"""The variable that holds the classes that are derived from a class."""
NEEDED = "import"
"""The variable that changes when another variable of a module is needed."""
_UNRELATED_MAX = 32
"""The most definitions in one expression that are followed although they lead to no tracked object."""
_DEFINITIONS = (type, FunctionType, MethodType, classmethod, staticmethod, Enum)
_NAME_PARTS_MAX = 8  # `node = node.parent` would make names longer for ever


class Variables:
    """Collects values. They only grow, so that repeated passes through the code come to an end.

    Args:
        files: the modules of the application, by name.
        tracked: the routers, applications, routes and middleware that modules have.

    Attributes:
        words: the names through which a tracked object can be reached. Code without any of them is not read.
        called: the names of the classes and functions whose files are read for their calls.
        wanted: the functions that are read for their calls.
        needed: the variables that were read, by the name of their module, if that has not been imported.
        work: the steps so far, and the files that must be traced again.
    """

    def __init__(self, files: Mapping[str, OwnFile], tracked: frozenset[Existing]) -> None:
        self.files = files
        self.tracked = tracked
        self.work = Work()
        self.words: set[str] = set()
        self.called: set[str] = set()
        self.wanted: set[Scope] = set()
        self.needed: dict[str, set[str]] = {}
        self._definitions: dict[tuple[Scope | str | None, str], list[Scope]] = defaultdict(list)
        self._values: dict[Hashable, Values] = {}
        self._imports: dict[tuple[Hashable, str], set[tuple[str, str]]] = defaultdict(set)
        self._existing: dict[tuple[str, str], Values] = {}
        self._classes: dict[str, set[Scope | None]] = defaultdict(set)  # those that assign an attribute, by its name
        self._aliases: dict[tuple[Hashable, str], set[tuple[Scope, ast.expr]]] = defaultdict(set)
        self._packages = {above for name in files for above in accumulate(name.split(".")[:-1], "{}.{}".format)}
        self._holders: dict[Existing, bool] = {}
        self._followed: dict[Existing, bool] = {}
        self._members: dict[tuple[Existing, str], Values] = {}
        self._scopes: dict[ast.AST, Scope] = {}

    @property
    def progress(self) -> int:
        """A number that grows with everything that is learned."""
        return self.work.changes + len(self.words) + len(self.called) + len(self.wanted)

    def enter(self, node: ast.AST, file: OwnFile, parent: Scope | None) -> Scope:
        """Return the scope of a module, a class or a function."""
        if node not in self._scopes:
            scope = Scope(file, node, parent)
            self._scopes[node] = scope
            if scope.name:
                for place in (None, file.name, parent):
                    self._definitions[place, scope.name].append(scope)
                    self.work.record_change((place, "def", scope.name))
        return self._scopes[node]

    def list_modules(self) -> list[Scope]:
        """Return the scopes of the modules that have been traced."""
        return [scope for scope in self._scopes.values() if scope.parent is None]

    def list_definitions(self, name: str, place: Scope | str | None = None) -> list[Scope]:
        """Return the classes and functions with a name: those of a class, those in a module at any depth, or all."""
        self.work.record_read((place, "def", name))
        return self._definitions.get((place, name), [])

    def list_methods(self, classes: Values, name: str) -> list[Scope]:
        """Return the methods with a name that some classes define."""
        return [method for cls in classes if isinstance(cls, Scope) for method in self.list_definitions(name, cls)]

    def want(self, function: Scope) -> None:
        """Have a function read for its calls."""
        if function not in self.wanted:
            self.wanted.add(function)
            self.work.outdated.add(function.file.name)

    def is_relevant(self, value: Value) -> bool:
        """Return whether a value is a tracked object, or may lead to one."""
        if isinstance(value, Scope):
            return not self.tracked.isdisjoint(self.read_result(value))
        return value in self.tracked or isinstance(value, RoutesOf | Computed) or name_module(value) in self.files

    def select_followed(self, values: Values) -> Values:
        """Return the values that are followed into parameters, results and attributes. All would take minutes."""
        return frozenset(filter(self._is_followed, values))

    def summarize_unrelated(self, values: Values) -> Values:
        """Replace the many definitions in a large table by one value, so that a call need not enter them all."""
        if len(values) <= _UNRELATED_MAX:
            return values
        unrelated = list(filter(self._is_unrelated, values))
        if len(unrelated) <= _UNRELATED_MAX:
            return values
        return values.difference(unrelated) | {Unfollowed()}

    def _is_unrelated(self, value: Value) -> bool:
        if isinstance(value, Scope):
            return self.read_result(value) <= {Argument()}
        is_definition = isinstance(value, Existing) and issubclass(type(value.target), _DEFINITIONS)
        return is_definition and not self._is_followed(value)

    def may_hold(self, value: Value) -> bool:
        """Return whether a value may have a tracked object as an attribute."""
        if isinstance(value, Computed) or name_module(value) in self.files:
            return True
        if isinstance(value, NotImported):
            return value.name in self._packages
        if isinstance(value, Existing) and value not in self._holders:
            self._holders[value] = not self.tracked.isdisjoint(map(Existing.of, _list_attributes(value.target)))
        return isinstance(value, Existing) and self._holders[value]

    def _is_followed(self, value: Value) -> bool:
        if isinstance(value, Existing):
            if value not in self._followed:
                self._followed[value] = value in self.tracked or self.may_hold(value) or is_asgi_class(value.target)
            return self._followed[value]
        if isinstance(value, Scope | NotImported):
            return self.is_relevant(value) or self.is_factory(value)
        return not isinstance(value, Unfollowed)

    def read(self, scope: Scope, name: str) -> Values:
        """Return the values of a name, as the code of a scope sees it."""
        owner = _find_owner(scope, name)
        if isinstance(owner, str):
            return self.read_global(owner, name)
        values = self._get((owner, name))
        for module, imported in self._imports.get((owner, name), ()):
            values |= self._read_member(module, imported)
        return values

    def read_global(self, module: str, name: str, seen: dict[tuple[str, str], Values] | None = None) -> Values:
        """Return the values of a variable of a module: the present one, and all that its code assigns or imports.

        `seen` has the variables that this search has reached, because many chains of imports can lead to each.
        """
        seen = {} if seen is None else seen
        if (module, name) in seen:
            return seen[module, name]
        seen[module, name] = NOTHING
        values = self._get((module, name))
        existing = self.read_existing(module, name)
        if not existing.isdisjoint(self.tracked):  # it is known which of the objects of a factory this one is
            values = frozenset(value for value in values if not isinstance(value, Created))
        for origin, imported in self._imports.get((module, name), ()):
            values |= self._read_member(origin, imported, seen)
        self.work.record_read((module, "*"))
        for origin, _ in self._imports.get((module, "*"), ()):
            values |= self.read_global(origin, name, seen)
        file = self.files.get(module)
        if file is not None and file.module is None and name in file.words:
            self._need(file, name)
        seen[module, name] = values | existing
        return seen[module, name]

    def _need(self, file: OwnFile, name: str) -> None:
        """Have the statements read that give a variable its value. Calls of other modules find definitions by name."""
        is_found_by_name = name in file.defined_names and file.name != self.work.module
        if not is_found_by_name and name not in self.needed.setdefault(file.name, set()):
            self.needed[file.name].add(name)
            self.work.record_change((file.name, NEEDED))

    def list_needed(self, module: str) -> set[str]:
        """Return the variables that were read of a module that has not been imported."""
        self.work.record_read((module, NEEDED))
        return self.needed.get(module, set())

    def read_existing(self, module: str, name: str) -> Values:
        """Return the present value of a variable of a module."""
        if (module, name) not in self._existing:
            self._existing[module, name] = read_object(self.list_existing(module).get(name))
        return self._existing[module, name]

    def list_existing(self, module: str) -> Mapping[str, object]:
        """Return the present variables of a module; none if it has not been imported."""
        imported = self.files[module].module if module in self.files else sys.modules.get(module)
        return read_attributes(imported)

    def find_created(self, created: Created) -> Iterator[Existing]:
        """Yield the tracked objects in the variables of modules that a call may have created."""
        yield from self.tracked & self._get(created.call)

    def assign(self, scope: Scope, name: str, values: Values) -> None:
        """Add values to a variable."""
        owner = _find_owner(scope, name)
        self._add((owner, name), values, name if isinstance(owner, str) else "")
        for value in values:
            if isinstance(owner, str) and isinstance(value, Created) and value.is_returned:
                self._add(value.call, self.tracked & self.read_existing(owner, name), "")
            elif isinstance(owner, str) and self.is_factory(value):
                self.words.add(name)  # also that of a lambda, or a second name
        if isinstance(owner, Scope) and isinstance(owner.node, ast.ClassDef):
            self.assign_attribute(NOTHING, name, values, owner)
            if owner.is_enum:
                self.assign_attribute(NOTHING, "value", values, owner)

    def is_factory(self, value: Value) -> bool:
        """Return whether a value is a function that may return a new router or application."""
        return isinstance(value, Scope) and any(isinstance(result, Created) for result in self.read_result(value))

    def assign_bases(self, cls: Scope, values: Values) -> None:
        """Add base classes to a class."""
        self._add((cls, BASES), values, "")
        for base in values:
            if isinstance(base, Scope):
                self._add((base, SUBCLASSES), frozenset([cls]), "")

    def list_ancestors(self, cls: Scope) -> Values:
        """Return a class with its base classes, at any depth."""
        return self._list_related(cls, BASES)

    def _list_related(self, cls: Scope, relation: str) -> Values:
        related: set[Value] = {cls}
        waiting = [cls]
        while waiting:
            further = self._get((waiting.pop(), relation)) - related
            related |= further
            waiting += [other for other in further if isinstance(other, Scope)]
        return frozenset(related)

    def assign_result(self, function: Scope, values: Values) -> None:
        """Add values to what a function returns."""
        values = self.select_followed(values)
        # Names of methods are too common to read all code that has one, unless it leads to a known object.
        is_function = function.parent is not None and function.parent.parent is None
        self._add((function, RESULT), values, function.name if is_function or values & self.tracked else "")
        if values and function.has_decorator("property", "cached_property"):
            self.assign_attribute(NOTHING, function.name, values, function.parent)

    def read_result(self, function: Scope) -> Values:
        """Return what a function may return."""
        return self._get((function, RESULT))

    def add_items(self, scope: Scope, name: str, values: Values) -> None:
        """Add values to a collection, which may have been imported from another module."""
        self.assign(scope, name, values)
        variable = (_find_owner(scope, name), name)
        self.work.record_read(variable)
        waiting = list(self._imports.get(variable, ()))
        seen = set(waiting)
        while waiting:
            origin = waiting.pop()
            self._add(origin, values, origin[1])
            self.work.record_read(origin)
            further = self._imports.get(origin, set()) - seen
            seen |= further
            waiting += further

    def add_alias(self, scope: Scope, name: str, original: ast.expr) -> None:
        """Note that a variable is another name for a collection."""
        variable = (_find_owner(scope, name), name)
        if (scope, original) not in self._aliases[variable]:
            self._aliases[variable].add((scope, original))
            self.work.record_change(variable)

    def list_aliases(self, scope: Scope, name: str) -> list[tuple[Scope, ast.expr]]:
        """Return the expressions for which a variable is another name, each with its scope."""
        return list(self._aliases.get((_find_owner(scope, name), name), ()))

    def add_import(self, scope: Scope, name: str, module: str, imported: str) -> None:
        """Note that a variable is what another module has under some name."""
        variable = (_find_owner(scope, name), name)
        if (module, imported) not in self._imports[variable]:
            self._imports[variable].add((module, imported))
            self.work.record_change(variable)
        if imported in self.words and name != "*":
            self.words.add(name)

    def assign_attribute(self, owners: Values, name: str, values: Values, cls: Scope | None) -> None:
        """Add values to an attribute. Objects are not told apart, except for `self` in the methods of a class."""
        for module in filter(None, map(name_module, owners)):
            self._add((module, name), values, name)
        word = "" if self.tracked.isdisjoint(values) else name
        self._add(name, values, word)
        self._add((cls, "self", name), values, word)
        self._classes[name].add(cls)

    def read_attribute(self, owners: Values, name: str, cls: Scope | None = None) -> Values:
        """Return the values of an attribute of some objects. `cls` is the class, if the object is `self`."""
        values: set[Value] = set()
        for owner in owners:
            values.update(self._read_attribute_of(owner, name))
        if name in INCLUDE_METHODS:
            values.add(IncludeMethod(name))
        if owners and all(map(name_module, owners)):
            return frozenset(values)
        if cls is not None and cls in self._classes[name]:
            for other in (None, *self.list_ancestors(cls), *self._list_related(cls, SUBCLASSES)):
                values.update(self._get((other, "self", name)))
            return frozenset(values)
        return self._get(name).union(values)

    def _read_attribute_of(self, owner: Value, name: str) -> Values:
        if module := name_module(owner):
            if name in ("__dict__", "modules") and (module in self.files or module == "sys"):
                return self._read_member(module, name) & self.tracked | {Computed()}
            return self._read_member(module, name)
        if isinstance(owner, Computed):
            return frozenset([owner if name == "routes" else Computed(name)]) if name in self.words else NOTHING
        if isinstance(owner, Argument | Unfollowed):
            return frozenset([owner])
        if isinstance(owner, RoutesOf):
            return frozenset([owner]) if name in ("endpoint", "app") else NOTHING
        if not isinstance(owner, Existing):
            return NOTHING
        if (owner, name) not in self._members:
            self._members[owner, name] = self._read_existing_attribute(owner, name)
        return self._members[owner, name]

    def _read_existing_attribute(self, owner: Existing, name: str) -> Values:
        member = inspect.getattr_static(owner.target, name, owner)
        if owner not in self.tracked:
            return NOTHING if member is owner else read_object(member)
        if name == "routes":
            return frozenset([RoutesOf(owner)])
        # An attribute that it lacks belongs to an object that holds it.
        return frozenset([owner]) if member is owner or name in ("router", "app") else NOTHING

    def _read_member(self, module: str, name: str, seen: dict[tuple[str, str], Values] | None = None) -> Values:
        """Return a variable of a module, or the module below it."""
        values = self.read_global(module, name, seen)
        full_name = f"{module}.{name}"
        is_unknown = not values and module not in self.files and full_name.count(".") < _NAME_PARTS_MAX
        if is_unknown or full_name in self.files or full_name in sys.modules:
            return values | read_module(full_name)
        if not values and full_name in self._packages:
            return frozenset([NotImported(full_name)])  # a folder without `__init__.py`
        return values

    def _get(self, key: Hashable) -> Values:
        values = self._values.get(key, NOTHING)
        self.work.record_read(key)
        self.work.count_steps(1 + len(values))
        return values

    def _add(self, key: Hashable, values: Values, word: str) -> None:
        known = self._values.get(key, NOTHING)
        if not values <= known:
            self._values[key] = known | values
            self.work.record_change(key)
            if word and any(value in self.tracked or isinstance(value, RoutesOf | Computed) for value in values):
                self.words.add(word)


def _list_attributes(target: object) -> list[object]:
    try:
        return list(object.__getattribute__(target, "__dict__").values())
    except AttributeError:
        return []


def _find_owner(scope: Scope, name: str) -> Scope | str:
    """Return the class or function that has a variable, or else the name of the module."""
    current = scope
    while current.parent is not None:
        if name in current.names and (current is scope or not isinstance(current.node, ast.ClassDef)):
            return current
        current = current.parent
    return scope.file.name
