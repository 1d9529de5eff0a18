"""The possible values of an expression in the source code. A collection stands for all its items."""

from __future__ import annotations

import ast
import sys
from dataclasses import dataclass, field
from functools import cached_property
from types import ModuleType
from typing import TypeAlias

from app_framework._internal.attributes import read_attributes
from app_framework.boot.inspection.own_code import OwnFile

NESTING_MAX = 4
"""The depth to which collections in variables are searched."""
_SCOPES = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)
_PLAIN = (str, bytes, int, float, bool, type(None))


@dataclass(frozen=True, slots=True)
class Existing:
    """An object of the running process."""

    identity: int
    target: object = field(compare=False)

    @classmethod
    def of(cls, target: object) -> Existing:
        """Return the value for an object."""
        return cls(id(target), target)


@dataclass(frozen=True, slots=True)
class RoutesOf:
    """The routes of a router or an application, or something of one of them."""

    whole: Existing


@dataclass(frozen=True, slots=True)
class NotImported:
    """A module that has not been imported, or something in it."""

    name: str


@dataclass(frozen=True, slots=True)
class Computed:
    """Something that is looked up by a name that only the running code knows, as with `importlib`."""

    attribute: str = ""  # the last attribute that was read from it


@dataclass(frozen=True, slots=True)
class Created:
    """The router or application that a call creates. A function may return it to a variable of a module."""

    call: ast.Call
    is_returned: bool = False  # whether it has left its function, whose next call creates another one


@dataclass(frozen=True, slots=True)
class Argument:
    """Whatever else the callers of a function give to a parameter."""


@dataclass(frozen=True, slots=True)
class Unfollowed:
    """Any of the classes, functions and enum members of a large table. Its call is one of code that is not read."""


@dataclass(frozen=True, slots=True)
class IncludeMethod:
    """`include_router`, `mount` or `host` of some object."""

    name: str


@dataclass(frozen=True, eq=False)
class Scope:
    """A module, a class or a function of the source code."""

    file: OwnFile
    node: ast.AST
    parent: Scope | None

    @cached_property
    def names(self) -> frozenset[str]:
        """The local variables of the class or function."""
        return _list_locals(self.node)

    @cached_property
    def words(self) -> frozenset[str]:
        """The names in the text of the module, or in that of the class or function without its decorators."""
        if isinstance(self.node, ast.stmt | ast.expr):
            return self.file.list_words(self.node.lineno, self.node.end_lineno or self.node.lineno)
        return self.file.words

    @cached_property
    def statements(self) -> frozenset[ast.stmt]:
        """The statements at the top level of the module; none for a class or a function."""
        return frozenset(self.node.body if isinstance(self.node, ast.Module) else ())

    @cached_property
    def is_enum(self) -> bool:
        """Whether it is an enumeration."""
        return any(ast.unparse(base).endswith("Enum") for base in getattr(self.node, "bases", ()))

    @property
    def name(self) -> str:
        """The name of the class or function."""
        return getattr(self.node, "name", "")

    def has_decorator(self, *names: str) -> bool:
        """Return whether the class or function has a decorator with one of some names, in any module."""
        for decorator in getattr(self.node, "decorator_list", ()):
            written = decorator.func if isinstance(decorator, ast.Call) else decorator
            if getattr(written, "id", getattr(written, "attr", "")) in names:
                return True
        return False


Value: TypeAlias = (
    Existing | RoutesOf | NotImported | Computed | Created | Argument | Unfollowed | IncludeMethod | Scope
)
Values: TypeAlias = frozenset[Value]
NOTHING: Values = frozenset()


def read_object(target: object, depth: int = 0) -> Values:
    """Return the values for an object of the process. It is asked nothing, because proxies compute their attributes."""
    kind = type(target)
    if kind in _PLAIN:
        return NOTHING
    for collection in (dict, list, tuple, set, frozenset):
        if issubclass(kind, collection):
            if depth == NESTING_MAX:
                return NOTHING
            read_items = vars(collection)["values" if collection is dict else "__iter__"]  # not that of a subclass
            items = [item for item in list(read_items(target)) if type(item) not in _PLAIN]
            return NOTHING.union(*(read_object(item, depth + 1) for item in items))
    return frozenset([Existing.of(target)])


def read_module(name: str) -> Values:
    """Return the value for a module, without importing it."""
    module = sys.modules.get(name)
    return frozenset([NotImported(name) if module is None else Existing.of(module)])


def name_module(value: Value) -> str:
    """Return the name of the module that a value may be; empty if it is something else."""
    if isinstance(value, Existing) and issubclass(type(value.target), ModuleType):
        return str(read_attributes(value.target).get("__name__", ""))
    return value.name if isinstance(value, NotImported) else ""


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
