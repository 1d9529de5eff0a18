"""Keeps what was read from a class for the next application of the process, such as that of the next test."""

from __future__ import annotations

import inspect
import operator
import re
import sys
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import wraps
from types import FunctionType
from typing import Any, cast, get_origin

from app_framework._internal.recent import RecentValues
from app_framework.boot.autowiring.annotations import read_annotations
from app_framework.boot.decorators import CLASSES_MAX

_DOTTED_NAME = re.compile(r"\w+(?:\.\w+)*")

_Name = tuple[Mapping[str, Any], str]
"""A namespace and a name in it."""


def cached_by_class[F: Callable[..., Any]](read: F) -> F:
    """Cache a function whose first argument is a class. Its results are shared, so they must be immutable.

    The class is read again when one of its members has changed, the signature of a method, or a name that their type
    hints lead to. So patches and later imports take effect.
    """
    return _cache_readings(read, lambda base: vars(base).values())


def cached_by_constructor[F: Callable[..., Any]](read: F) -> F:
    """Do the same for a function that reads no other type hints than those of the constructor."""
    return _cache_readings(read, lambda base: map(vars(base).get, ("__init__", "__new__")))


def _cache_readings[F: Callable[..., Any]](read: F, list_members: Callable[[type], Iterable[object]]) -> F:
    readings = RecentValues[tuple[Hashable, ...], _Reading](CLASSES_MAX)

    @wraps(read)
    def read_once(cls: type, *arguments: Hashable) -> Any:
        key = (id(cls), *arguments)  # the reading refers to the class, so no other one gets its id
        known = readings.get(key)
        if known is None or not known.is_current():
            functions = _list_functions(cls, list_members)
            found = _find_names_in_hints(cls, functions)
            names = tuple({(id(namespace), name): (namespace, name) for namespace, name in found}.values())
            state = _read_state(cls, functions, names)
            known = readings.keep(key, _Reading(cls, functions, names, state, read(cls, *arguments)))
        return known.result

    return cast("F", read_once)


@dataclass(frozen=True, slots=True)
class _Reading:
    cls: type
    functions: tuple[FunctionType, ...]
    names: tuple[_Name, ...]
    state: list[object]
    result: object

    def is_current(self) -> bool:
        state = _read_state(self.cls, self.functions, self.names)
        return len(state) == len(self.state) and all(map(operator.is_, state, self.state))


def _read_state(cls: type, functions: tuple[FunctionType, ...], names: tuple[_Name, ...]) -> list[object]:
    """Return the members of a class, the signatures of some functions and the values of some names."""
    state: list[object] = [namespace.get(name) for namespace, name in names]
    for base in cls.__mro__[:-1]:
        state += vars(base).values()
    for function in functions:
        state += (function.__code__, function.__defaults__, *(function.__kwdefaults__ or {}).values())
        state += read_annotations(function).values()
    return state


def _list_functions(cls: type, list_members: Callable[[type], Iterable[object]]) -> tuple[FunctionType, ...]:
    """Return the functions behind some members of a class and its bases."""
    members = (getattr(member, "__func__", member) for base in cls.__mro__[:-1] for member in list_members(base))
    unwrapped = (inspect.unwrap(member) for member in members if isinstance(member, FunctionType))
    return tuple(function for function in unwrapped if isinstance(function, FunctionType))


def _find_names_in_hints(cls: type, functions: Iterable[FunctionType]) -> Iterator[_Name]:
    """Yield the global names that the hints of some methods use, their attributes, and the names that aliases quote."""
    # The generated constructor of a dataclass or a named tuple repeats hints from the modules of its bases.
    homes = [
        getattr(sys.modules.get(base.__module__), "__dict__", {})
        for base in cls.__mro__[:-1]
        if "__dataclass_fields__" in vars(base) or "_fields" in vars(base)
    ]
    for function in functions:
        hints = [str(hint) for hint in read_annotations(function).values() if not isinstance(hint, type | None)]
        followed: set[str] = set()
        while waiting := {*_DOTTED_NAME.findall(" ".join(hints))} - followed:
            followed |= waiting
            found = [name for dotted in waiting for name in _follow_name(dotted, [function.__globals__, *homes])]
            yield from found
            values = (namespace.get(name) for namespace, name in found)
            hints = [str(value) for value in values if isinstance(value, str) or get_origin(value) is not None]


def _follow_name(dotted: str, namespaces: list[Mapping[str, Any]]) -> Iterator[_Name]:
    """Yield each part of a dotted name with every namespace that can define it."""
    owners: list[object] = []
    for name in dotted.split("."):
        if owners:
            classes = (owner if isinstance(owner, type) else type(owner) for owner in owners)
            scopes = (*owners, *(base for cls in classes for base in cls.__mro__[:-1]))
            namespaces = [getattr(scope, "__dict__", {}) for scope in scopes]
        yield from ((namespace, name) for namespace in namespaces)
        if not (owners := [namespace[name] for namespace in namespaces if name in namespace]):
            return
