"""Keeps what was read from a class for the next application of the process, such as that of the next test."""

from __future__ import annotations

import inspect
import operator
import re
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass
from functools import wraps
from types import FunctionType, ModuleType
from typing import Any, TypeVar, cast

from app_framework._internal.recent import RecentValues
from app_framework.boot.autowiring.annotations import read_annotations

F = TypeVar("F", bound=Callable[..., Any])

READINGS_MAX = 256
"""The maximum number of results that are cached for each function."""

_DOTTED_NAME = re.compile(r"\w+(?:\.\w+)*")

_Name = tuple[dict[str, Any], str]
"""A namespace and a name in it."""


def cached_by_class(read: F) -> F:
    """Cache a function whose first argument is a class. Its results are shared, so they must be immutable.

    The class is read again when one of its members has changed, or a name that their type hints use. So patches and
    later imports take effect.
    """
    readings = RecentValues[tuple[Hashable, ...], _Reading](READINGS_MAX)

    @wraps(read)
    def read_once(cls: type, *arguments: Hashable) -> Any:
        key = (id(cls), *arguments)  # the reading refers to the class, so no other one gets its id
        known = readings.get(key)
        if known is None or not known.is_current():
            names = tuple(
                {(id(namespace), name): (namespace, name) for namespace, name in _find_names_in_hints(cls)}.values()
            )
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


def _find_names_in_hints(cls: type) -> Iterator[_Name]:
    """Yield the global names that the hints of a class's methods use, also those behind the name of a module."""
    members = (
        getattr(attribute, "__func__", attribute) for base in cls.__mro__[:-1] for attribute in vars(base).values()
    )
    for function in (inspect.unwrap(member) for member in members if isinstance(member, FunctionType)):
        for dotted in _DOTTED_NAME.findall(" ".join(map(str, read_annotations(function).values()))):
            namespace = getattr(function, "__globals__", {})
            for name in dotted.split("."):
                yield namespace, name
                if not isinstance(module := namespace.get(name), ModuleType):
                    break
                namespace = vars(module)
