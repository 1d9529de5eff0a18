"""Keeps what was read from a class for the next application of the process, such as that of the next test."""

from __future__ import annotations

import inspect
import operator
import re
import sys
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass
from functools import wraps
from types import FunctionType, ModuleType
from typing import Any, TypeVar, cast

from app_framework._internal.recent import RecentValues
from app_framework.boot.autowiring.annotations import read_annotations
from app_framework.boot.decorators import CLASSES_MAX

F = TypeVar("F", bound=Callable[..., Any])

_DOTTED_NAME = re.compile(r"\w+(?:\.\w+)*")

_Name = tuple[dict[str, Any], str]
"""A namespace and a name in it."""


def cached_by_class(read: F) -> F:
    """Cache a function whose first argument is a class. Its results are shared, so they must be immutable.

    The class is read again when one of its members has changed, or a name that their type hints use. So patches and
    later imports take effect.
    """
    return _cache_readings(read, lambda base: vars(base).values())


def cached_by_constructor(read: F) -> F:
    """Do the same for a function that reads no other type hints than those of the constructor."""
    return _cache_readings(read, lambda base: map(vars(base).get, ("__init__", "__new__")))


def _cache_readings(read: F, list_members: Callable[[type], Iterable[object]]) -> F:
    readings = RecentValues[tuple[Hashable, ...], _Reading](CLASSES_MAX)

    @wraps(read)
    def read_once(cls: type, *arguments: Hashable) -> Any:
        key = (id(cls), *arguments)  # the reading refers to the class, so no other one gets its id
        known = readings.get(key)
        if known is None or not known.is_current():
            found = _find_names_in_hints(cls, list_members)
            names = tuple({(id(namespace), name): (namespace, name) for namespace, name in found}.values())
            known = readings.keep(key, _Reading(cls, names, _read_state(cls, names), read(cls, *arguments)))
        return known.result

    return cast("F", read_once)


@dataclass(frozen=True, slots=True)
class _Reading:
    cls: type
    names: tuple[_Name, ...]
    state: list[object]
    result: object

    def is_current(self) -> bool:
        state = _read_state(self.cls, self.names)
        return len(state) == len(self.state) and all(map(operator.is_, state, self.state))


def _read_state(cls: type, names: tuple[_Name, ...]) -> list[object]:
    """Return the members of a class and the values of some names."""
    state: list[object] = [namespace.get(name) for namespace, name in names]
    for base in cls.__mro__[:-1]:
        state += vars(base).values()
    return state


def _find_names_in_hints(cls: type, list_members: Callable[[type], Iterable[object]]) -> Iterator[_Name]:
    """Yield the global names that the hints of some methods use, also those behind the name of a module."""
    bases = cls.__mro__[:-1]
    members = (getattr(attribute, "__func__", attribute) for base in bases for attribute in list_members(base))
    # The generated constructor of a dataclass or a named tuple repeats hints from the modules of its bases.
    homes = [
        getattr(sys.modules.get(base.__module__), "__dict__", {})
        for base in bases
        if "__dataclass_fields__" in vars(base) or "_fields" in vars(base)
    ]
    for function in (inspect.unwrap(member) for member in members if isinstance(member, FunctionType)):
        hints = (str(hint) for hint in read_annotations(function).values() if not isinstance(hint, type | None))
        for dotted in _DOTTED_NAME.findall(" ".join(hints)):
            for namespace in (getattr(function, "__globals__", {}), *homes):
                yield from _follow_name(dotted, namespace)


def _follow_name(dotted: str, namespace: dict[str, Any]) -> Iterator[_Name]:
    for name in dotted.split("."):
        yield namespace, name
        if not isinstance(module := namespace.get(name), ModuleType):
            return
        namespace = vars(module)
