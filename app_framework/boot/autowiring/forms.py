"""The forms in which Python writes a type: aliases, `Annotated`, unions, `NewType` and generic classes."""

from __future__ import annotations

import builtins
import collections.abc
import dataclasses
import sys
import types
import typing
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Final, ForwardRef, Literal, NewType, TypeVar, Union, get_args, get_origin

NONE = type(None)
DEPTH_MAX = 24
"""The number of levels to which a type is read. An alias may refer to itself."""

STANDARD_MODULES = ("builtins", "collections", "collections.abc")
"""The modules of the collections of the standard library."""


def unwrap(hint: Any) -> tuple[Any, tuple[object, ...]]:
    """Return the type behind aliases and `Annotated`, and its labels: those aliases and the metadata.

    >>> unwrap(Annotated[Final[int], "port"])
    (<class 'int'>, ('port',))
    """
    labels: tuple[object, ...] = ()
    for _ in range(DEPTH_MAX):
        if isinstance(hint, type):
            break
        origin = get_origin(hint)
        arguments = get_args(hint)
        if origin is Annotated or origin is Final:
            hint = arguments[0]
            labels = (*labels, *arguments[1:])
        elif is_alias(hint):
            hint, labels = _resolve_alias(origin or hint, arguments), (*labels, hint)
        elif isinstance(hint, dataclasses.InitVar):
            hint = hint.type
        else:
            break
    return (NONE if hint is None else hint), labels


def is_alias(hint: Any) -> bool:
    """Return whether a hint is from a ``type`` statement, or the same from `typing_extensions`."""
    return type(get_origin(hint) or hint).__name__ == "TypeAliasType"


def is_union(hint: Any) -> bool:
    """Return whether a hint is ``A | B``, in any spelling."""
    return get_origin(hint) is Union


def alternatives(hint: Any, depth: int = 0) -> tuple[Any, ...]:
    """Return the members of a union, also of nested ones. Any other hint is its only member."""
    core, _ = unwrap(hint)
    if not is_union(core) or depth > DEPTH_MAX:
        return (NONE if core is NONE else hint,)
    return tuple(alternative for member in get_args(core) for alternative in alternatives(member, depth + 1))


def union_of(members: tuple[Any, ...]) -> Any:
    """Return the union of some types."""
    return members[0] if len(members) == 1 else Union[members]  # noqa: UP007


def unwrap_optional(hint: Any) -> tuple[Any, tuple[object, ...], bool]:
    """Return the type without ``| None``, its labels, and whether None was allowed."""
    core, labels = unwrap(hint)
    if not is_union(core):
        return core, labels, False
    members = alternatives(core)
    others = tuple(member for member in members if member is not NONE)
    core, inner = unwrap(union_of(others or members))
    return core, (*labels, *inner), len(others) < len(members)


def class_of(hint: Any) -> type:
    """Return the closest class of which every value of a type is an instance."""
    core, _ = unwrap(hint)
    if isinstance(core, type):
        return core
    if isinstance(core, NewType):
        return class_of(core.__supertype__)
    if is_union(core):
        first, *others = (
            object if is_union(unwrap(alternative)[0]) else class_of(alternative) for alternative in alternatives(core)
        )
        return next(base for base in first.__mro__ if all(base in other.__mro__ for other in others))
    origin = get_origin(core)
    return origin if isinstance(origin, type) else object


def is_collection(hint: Any) -> bool:
    """Return whether a type is a collection of the standard library with arguments, such as ``list[str]``."""
    origin = None if isinstance(hint, type) else get_origin(hint)
    return (
        isinstance(origin, type)
        and origin.__module__ in STANDARD_MODULES
        and issubclass(origin, collections.abc.Iterable | collections.abc.AsyncIterable)
    )


def is_plain_value(hint: Any) -> bool:
    """Return whether values of a type are configured rather than injected, such as ``str``, ``int`` or ``None``."""
    if hint is None or hint is Any or get_origin(hint) is Literal:
        return True
    if not isinstance(hint, type) and is_union(hint):
        return all(is_plain_value(unwrap(argument)[0]) for argument in get_args(hint) if argument is not NONE)
    return getattr(builtins, getattr(hint, "__name__", ""), None) is hint


def parts_of(hint: Any, depth: int = 0) -> Iterator[Any]:
    """Yield a type and all types in its arguments."""
    core, _ = unwrap(hint)
    if not isinstance(core, list):  # the parameters of a `Callable`
        yield core
    if depth < DEPTH_MAX // 4 and get_origin(core) is not Literal:
        parts = core if isinstance(core, list) else get_args(core)
        for part in parts:
            yield from parts_of(part, depth + 1)


def substitute(hint: Any, values: Mapping[Any, Any]) -> Any:
    """Return a type with its type variables replaced."""
    if isinstance(hint, TypeVar):
        return values.get(hint, hint)
    variables = getattr(hint, "__parameters__", ()) if get_origin(hint) is not None else ()
    if not any(variable in values for variable in variables):
        return hint
    try:
        return hint[tuple(values.get(variable, variable) for variable in variables)]
    except TypeError:  # a variable for several types
        return hint


def generic_bases(hint: Any) -> Iterator[Any]:
    """Yield a class and its bases, each with the type arguments that it has from this class."""
    yield hint
    cls = get_origin(hint) or hint
    if isinstance(cls, type):
        values = variables_of(hint)
        for base in vars(cls).get("__orig_bases__", cls.__bases__):
            origin = get_origin(base) or base
            if isinstance(origin, type) and origin not in (typing.Generic, typing.Protocol, object):
                yield from generic_bases(substitute(resolve_quoted(base, cls.__module__), values))


def variables_of(hint: Any) -> dict[Any, Any]:
    """Return the values of the type variables in ``Repository[User]``."""
    origin = get_origin(hint)
    variables = getattr(origin, "__parameters__", None)
    if not isinstance(variables, tuple):  # `class Page(list[T])` does not list its variables
        bases = getattr(origin, "__orig_bases__", ())
        variables = tuple(dict.fromkeys(variable for base in bases for variable in getattr(base, "__parameters__", ())))
    return dict(zip(variables, get_args(hint), strict=False))


def inherited_variables(hint: Any, owner: type | None = None) -> dict[Any, Any]:
    """Return the values that a class gives to the type variables of its bases. Those of `owner` take precedence."""
    if not hasattr(get_origin(hint) or hint, "__orig_bases__"):
        return {}
    bases = sorted(generic_bases(hint), key=lambda base: class_of(base) is owner)
    return {variable: value for base in bases for variable, value in variables_of(base).items()}


def evaluate(hint: Any, module: dict[str, Any], names: dict[str, Any]) -> Any:
    """Return a hint in which all quoted names are replaced by their values.

    Raises:
        Exception: whatever Python raises for the expression.
    """
    holder = types.SimpleNamespace(__annotations__={"hint": hint})
    return typing.get_type_hints(holder, module, names, include_extras=True)["hint"]


def resolve_quoted(hint: Any, module: str) -> Any:
    """Return a hint with the quoted names of a module replaced, or as it is if one of them is not defined."""
    if isinstance(hint, type) or module not in sys.modules:
        return hint
    try:
        return evaluate(hint, vars(sys.modules[module]), {})
    except NameError, AttributeError, SyntaxError, TypeError:
        return hint


def quoted_name(hint: Any) -> str | None:
    """Return the text of a forward reference, or None for any other hint."""
    if isinstance(hint, ForwardRef):
        return hint.__forward_arg__
    if isinstance(hint, str):
        return hint
    return None


def _resolve_alias(alias: Any, arguments: tuple[Any, ...]) -> Any:
    try:
        value = alias.__value__
    except NameError as error:  # a ``type`` statement is evaluated only now
        return ForwardRef(error.name or alias.__name__)
    value = resolve_quoted(value, alias.__module__)
    return substitute(value, dict(zip(alias.__type_params__, arguments, strict=False)))
