"""Decides whether the type of a component satisfies a type hint, and how closely."""

from __future__ import annotations

import sys
from enum import IntEnum
from typing import Any, NewType, TypeVar, get_args, get_origin

from app_framework.boot.autowiring.forms import (
    DEPTH_MAX,
    STANDARD_MODULES,
    class_of,
    generic_bases,
    is_collection,
    is_union,
    quoted_name,
    resolve_quoted,
    unwrap,
)


class Fit(IntEnum):
    """The quality of a match. A parameter for one component chooses among those that fit best."""

    NONE = 0
    OPEN = 1  # the component leaves type arguments open: `Repository` for `Repository[User]`
    DERIVED = 2  # through a generic base, an alias or a member of a union
    EXACT = 3  # the type itself, or a subclass of a class


def compare(provided: Any, wanted: Any, depth: int = 0) -> Fit:
    """Return how well a type satisfies a hint.

    >>> compare(bool, int), compare(list[bool], list[int]), compare(list[str], list[int])
    (<Fit.EXACT: 3>, <Fit.DERIVED: 2>, <Fit.NONE: 0>)
    """
    provided, _ = unwrap(provided)
    wanted, _ = unwrap(wanted)
    if provided == wanted:
        return Fit.EXACT
    if depth > DEPTH_MAX:
        return Fit.NONE
    if is_union(provided):
        return min(Fit.DERIVED, *(compare(argument, wanted, depth + 1) for argument in get_args(provided)))
    if is_union(wanted):
        return min(Fit.DERIVED, max(compare(provided, argument, depth + 1) for argument in get_args(wanted)))
    if isinstance(wanted, TypeVar):
        limits = limits_of(wanted)
        return min(Fit.DERIVED, max((compare(provided, limit, depth + 1) for limit in limits), default=Fit.NONE))
    if isinstance(provided, NewType):  # it exists to be told apart from the type behind it
        return Fit.EXACT if wanted is object else Fit.NONE
    if isinstance(wanted, type):
        return Fit.EXACT if wanted in class_of(provided).__mro__ else Fit.NONE
    origin = get_origin(wanted)
    if not isinstance(origin, type) or not get_args(wanted):
        return Fit.NONE
    cls = class_of(provided)
    if origin not in cls.__mro__ and not (is_collection(wanted) and issubclass(cls, origin)):
        return Fit.NONE
    return max(_compare_generic(base, wanted, origin, depth + 1) for base in generic_bases(provided))


def limits_of(variable: TypeVar) -> tuple[Any, ...]:
    """Return the bound or the constraints of a type variable."""
    try:
        limits = (variable.__bound__,) if variable.__bound__ is not None else variable.__constraints__
    except NameError:  # they are evaluated only now, and may be imported only for type checkers
        return ()
    return tuple(resolve_quoted(limit, variable.__module__) for limit in limits)


def is_named(cls: type, wanted: str) -> bool:
    """Return whether ``module:Class`` names a class: by its module, a package above it, or one that exports it."""
    module, _, name = wanted.partition(":")
    if cls.__qualname__ != name:
        return loaded_class(wanted) is cls
    return f"{cls.__module__}.".startswith(f"{module}.") or getattr(sys.modules.get(module), name, None) is cls


def loaded_class(wanted: str) -> object:
    """Return the class that ``module:Class`` names, if it is loaded. It may have another name where it is defined."""
    module, _, name = wanted.partition(":")
    return getattr(sys.modules.get(module), "__dict__", {}).get(name)


def _compare_generic(base: Any, wanted: Any, origin: type, depth: int) -> Fit:
    """Compare one base of a component with a generic type."""
    cls = get_origin(base) or base
    if cls is not origin and not (is_collection(base) and is_collection(wanted) and issubclass(cls, origin)):
        return Fit.NONE
    given = get_args(base)
    needed = get_args(wanted)
    if not given:
        given = getattr(cls, "__parameters__", ()) or (Any,) * len(needed)
    if cls is tuple and (origin is not tuple or needed[-1:] == (...,)):
        fits = [_compare_argument(argument, needed[0], 1, depth) for argument in given if argument is not ...]
        return min([Fit.DERIVED, *fits])
    if len(given) != len(needed):
        return Fit.OPEN if all(type(argument).__name__ == "TypeVarTuple" for argument in given) else Fit.NONE
    pairs = zip(given, needed, _list_variances(origin, len(needed)), strict=True)
    return min([Fit.DERIVED, *(_compare_argument(*pair, depth) for pair in pairs)])


def _list_variances(origin: type, count: int) -> list[int]:
    """Return 1 for each covariant argument, -1 for a contravariant one, and 0 for one that must be the same."""
    if origin.__name__ == "Callable" and origin.__module__ == "collections.abc":
        return [-1, 1]
    if origin.__module__ in STANDARD_MODULES:
        return [1] * count
    variables = getattr(origin, "__parameters__", ())
    found = [
        getattr(variable, "__covariant__", False) - getattr(variable, "__contravariant__", False)
        for variable in variables
    ]
    return found if len(found) == count else [0] * count


def _compare_argument(given: Any, needed: Any, variance: int, depth: int) -> Fit:
    """Compare one type argument of a component with that of a hint."""
    given, _ = unwrap(given)
    needed, _ = unwrap(needed)
    if given == needed:
        return Fit.DERIVED
    if needed is Any or needed is ...:
        return Fit.OPEN
    if isinstance(needed, TypeVar):
        return Fit.OPEN if _is_within(given, needed, depth) else Fit.NONE
    if isinstance(given, TypeVar):
        return Fit.OPEN if _is_within(needed, given, depth) else Fit.NONE
    if given is Any or given is ... or type(given).__name__ == "ParamSpec":
        return Fit.OPEN
    if isinstance(given, list | tuple) and isinstance(needed, list | tuple):  # the parameters of a function
        fits = [_compare_argument(*pair, variance, depth) for pair in zip(given, needed, strict=False)]
        return min([Fit.DERIVED, *fits]) if len(given) == len(needed) else Fit.NONE
    if (name := quoted_name(given)) is not None:  # a base such as `Repository["User"]`, imported for type checkers
        return Fit.DERIVED if name.rpartition(".")[2] == getattr(needed, "__name__", None) else Fit.NONE
    down = compare(given, needed, depth) if variance >= 0 else Fit.DERIVED
    if variance > 0 or not down:
        return down
    up = compare(needed, given, depth)
    return down if variance == 0 and down is Fit.OPEN and up else min(down, up)


def _is_within(hint: Any, variable: TypeVar, depth: int) -> bool:
    """Return whether a type variable can stand for a type."""
    limits = [limit for limit in limits_of(variable) if quoted_name(limit) is None]
    return (
        not limits or hint is Any or isinstance(hint, TypeVar) or any(compare(hint, limit, depth) for limit in limits)
    )
