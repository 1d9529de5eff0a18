"""What an expression in the source code may stand for. A collection stands for all its items."""

from __future__ import annotations

import ast
import sys
from dataclasses import dataclass, field
from types import ModuleType
from typing import TypeAlias

from app_framework.boot.inspection.own_code import OwnFile

NESTING_MAX = 4
"""The depth to which collections in variables are searched."""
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
class IncludeMethod:
    """`include_router`, `mount` or `host` of some object."""

    name: str


@dataclass(frozen=True, eq=False)
class Scope:
    """A module, a class or a function of the source code."""

    file: OwnFile
    node: ast.AST
    parent: Scope | None
    names: frozenset[str]  # the local variables

    @property
    def name(self) -> str:
        """The name of the class or function."""
        return getattr(self.node, "name", "")


Value: TypeAlias = Existing | RoutesOf | NotImported | Computed | Created | Argument | IncludeMethod | Scope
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
            read_items = dict.values if collection is dict else collection.__iter__
            items = [item for item in list(read_items(target)) if type(item) not in _PLAIN]  # type: ignore[arg-type]
            return NOTHING.union(*(read_object(item, depth + 1) for item in items))
    return frozenset([Existing.of(target)])


def read_module(name: str) -> Values:
    """Return the value for a module, without importing it."""
    module = sys.modules.get(name)
    return frozenset([NotImported(name) if module is None else Existing.of(module)])


def name_module(value: Value) -> str:
    """Return the name of the module that a value may be; empty if it is something else."""
    if isinstance(value, Existing) and issubclass(type(value.target), ModuleType):
        return str(vars(value.target).get("__name__", ""))
    return value.name if isinstance(value, NotImported) else ""
