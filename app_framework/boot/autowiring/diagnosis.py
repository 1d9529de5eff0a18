"""Explains why a parameter receives nothing: its hint cannot be wired, or a component only looks as if it fits."""

from __future__ import annotations

import inspect
import re
import typing
from collections.abc import Iterator
from functools import partialmethod, singledispatchmethod
from typing import Any, NewType, TypeVar, get_args, get_origin

from app_framework.boot.autowiring.annotations import read_annotations
from app_framework.boot.autowiring.forms import (
    alternatives,
    class_of,
    generic_bases,
    is_collection,
    is_plain_value,
    parts_of,
    quoted_name,
)
from app_framework.boot.autowiring.matching import compare, limits_of
from app_framework.boot.autowiring.parameters import Parameter
from app_framework.boot.autowiring.selection import ComponentChoice
from app_framework.boot.graph.definition import ContainerDefinition, Definition, Definitions, is_ours
from app_framework.boot.injection import Lazy, Named
from app_framework.boot.origin import type_name

_BARE = (list, tuple, set, dict, typing.List, typing.Tuple, typing.Set, typing.Dict)  # noqa: UP006
_VAGUE = (Any, typing.Self, *_BARE)
_COLLECTIONS = "Components are collected in list[T], tuple[T, ...], set[T] or dict[str, T]"


def advise_on_route(error: BaseException) -> str:
    """Return the remedy if FastAPI has refused the type of a handler's parameter, as it does for a component."""
    refused = re.search(r"Invalid args for response field.*?check that (.*) is a valid Pydantic", str(error))
    if refused is None:
        return ""
    name = re.sub(r"<class '|'>|\b(?:\w+\.|<locals>\.)+", "", refused[1])
    return f"If a parameter of the route is to receive a component, write its type as Autowired[{name}]."


def find_flaw(selection: ComponentChoice, definitions: Definitions) -> str:
    """Return why the type hint of a parameter cannot be wired, and how to fix it. It is empty for a valid one."""
    parameter = selection.parameter
    wanted = parameter.type
    if selection.found:
        unhashable = [definition for definition in selection.found if definition.provided_class.__hash__ is None]
        if unhashable and parameter.collection in (set, frozenset) and not parameter.has_lazy_items:
            return f"{unhashable[0].name!r} is not hashable, so it cannot be in a set. Use a list or a tuple"
        return ""
    if parameter.fastapi_marker:
        return (
            f"FastAPI resolves {parameter.fastapi_marker}(…) only in routes and their dependencies, not in components. "
            "Remove it and provide the value with a @bean, or pass the value from the route to a method"
        )
    if wanted is None or (isinstance(wanted, type) and wanted is not Lazy and wanted not in _VAGUE):
        return ""
    if (name := next(filter(None, map(quoted_name, parts_of(wanted))), None)) and ":" not in name:
        return f"{name!r} is not defined at run time. Import it outside of `if TYPE_CHECKING:`, and do not quote it"
    for member in parameter.types[: -1 if parameter.whole else None]:
        if flaw := _describe_flaw(member, parameter, definitions):
            return flaw
    return ""


def _describe_flaw(wanted: Any, parameter: Parameter, definitions: Definitions) -> str:
    if wanted in _VAGUE or (isinstance(wanted, TypeVar) and not limits_of(wanted)):
        is_value = parameter.is_many and wanted in _BARE  # `list[dict]`
        is_silent = not (parameter.has_default or parameter.is_required or is_value)
        return f"{type_name(wanted)} does not say which components are meant. Name a class" if is_silent else ""
    if wanted is Lazy:
        return "Lazy does not say which component is meant. Write Lazy[T]"
    if is_collection(wanted) or get_origin(wanted) is Lazy:
        inner = [
            part for part in list(parts_of(wanted))[1:] if not is_plain_value(part) and definitions.providing(part)
        ]
        return f"no bean returns {type_name(wanted)}. {_COLLECTIONS}, and T is {type_name(inner[0])}" if inner else ""
    is_type = isinstance(wanted, type | NewType | TypeVar | str) or type(wanted).__module__.startswith("typing")
    return "" if is_type or get_origin(wanted) is not None else f"{wanted!r} is not a type. Name a class"


def find_gaps(selection: ComponentChoice, definitions: Definitions, asker: Definition | None) -> Iterator[str]:
    """Yield the warnings for a parameter that may do without components, and lacks one that it seems to ask for."""
    parameter = selection.parameter
    if parameter.is_many or not selection.found:
        for miss in near_misses(parameter, definitions, asker, is_certain=True):
            yield f"does not receive a component that looks as if it fits: {miss}"
    wanted = parameter.type
    if (
        not (selection.found or parameter.has_default)
        and get_origin(wanted) is type
        and definitions.providing(get_args(wanted)[0])
    ):
        yield f"is empty, because classes are not injected. Ask for their instances: {type_name(get_args(wanted)[0])}"
    if parameter.whole is None or selection.found:
        return
    if any(isinstance(label, Named) for label in parameter.labels) and (
        others := definitions.providing(parameter.type)
    ):
        yield f"is empty, because none of these has the name: {', '.join(other.selector for other in others)}"
    elif not parameter.has_default and all(
        is_plain_value(part) or is_collection(part) for part in parts_of(parameter.type)
    ):
        yield (
            f"is empty, because no bean returns {type_name(parameter.whole.type)}. "
            "Define one, or configure the values in a ConfigProperties class"
        )


def near_misses(
    parameter: Parameter, definitions: Definitions, asker: Definition | None = None, *, is_certain: bool = False
) -> Iterator[str]:
    """Yield the application's components that look as if they fit a parameter, each with the way to make it fit.

    Args:
        parameter: the parameter.
        definitions: all components.
        asker: the component that has the parameter.
        is_certain: whether to leave out those that may well be meant for other parameters.
    """
    for wanted in parameter.types[: -1 if parameter.whole else None]:
        if is_plain_value(wanted) or isinstance(wanted, str):
            continue
        for definition in _find_suspects(wanted, definitions) if is_certain else definitions.values():
            if definition is asker or is_ours(definition) or definition.satisfies(wanted):
                continue
            hint = (
                _explain_undeclared(definition, wanted)
                or _explain_wrapped(definition, wanted)
                or _explain_partial_match(definition, wanted, parameter, definitions)
            )
            if hint or (not is_certain and (hint := _explain_different_type(definition, wanted))):
                yield f"{definition.name!r} ({definition.origin}) {hint}"
    if not is_certain:
        for definition in definitions.values():
            if isinstance(definition, ContainerDefinition) and definition is not asker and not is_ours(definition):
                yield from definition.left_out


def _find_suspects(wanted: Any, definitions: Definitions) -> list[Definition]:
    """Return the components that can be certain near misses. A start asks this for every optional parameter.

    A component whose type is simply a class can only miss a protocol or an abstract class, by not declaring it.
    """
    base = class_of(wanted)
    if vars(base).get("_is_protocol"):
        methods = _list_methods(base).difference(vars(object))
        return [
            definition
            for definition in definitions.values()
            if not isinstance(definition.provides, type)
            or (not definition.owner and methods <= definition.member_names)
        ]
    if inspect.isabstract(base):
        return [
            definition
            for definition in definitions.values()
            if not isinstance(definition.provides, type)
            or (not is_ours(definition) and _is_virtual_subclass(definition.provided_class, base))
        ]
    return definitions.list_hinted()


def _explain_undeclared(component: Definition, wanted: Any) -> str:
    """Explain a component that fulfils a protocol or an abstract class without inheriting from it."""
    cls = component.provided_class
    base = class_of(wanted)
    if base in cls.__mro__ or isinstance(wanted, NewType) or is_collection(wanted):
        return ""
    if vars(base).get("_is_protocol"):
        if not _has_members(cls, base) or (
            component.scope != "application" and base.__module__.startswith("app_framework.")
        ):
            return ""
    elif not (inspect.isabstract(base) and _is_virtual_subclass(cls, base)):
        return ""
    name = type_name(wanted)
    if component.target is cls and component.factory is cls:
        hint = f"Write class {cls.__name__}({name}), or @component(provides={name})"
    else:
        hint = f"Let {cls.__name__} inherit from it, or write a @bean that returns {name}"
    return f"has the methods of {name}, but does not declare it. {hint}"


def _is_virtual_subclass(cls: type, abstract: type) -> bool:
    return abstract.__module__ != "collections.abc" and issubclass(cls, abstract)


def _has_members(cls: type, protocol: type) -> bool:
    """Return whether a class has the methods of a protocol. Attributes count only if the protocol has no methods."""
    if methods := _list_methods(protocol):
        return all(_has_method(cls, name) for name in methods)
    bases = _list_bases(protocol)
    members = {name: value for base in bases for name, value in vars(base).items()}
    names = {name for name, value in members.items() if isinstance(value, property)} | _collect_attributes(bases)
    assigned = getattr(getattr(vars(cls).get("__init__"), "__code__", None), "co_names", ())
    return bool(names) and names <= {*dir(cls), *_collect_attributes(list(cls.__mro__)), *assigned}


def _list_methods(protocol: type) -> set[str]:
    members = {name: value for base in _list_bases(protocol) for name, value in vars(base).items()}
    return {
        name
        for name, value in members.items()
        if inspect.isfunction(getattr(value, "__func__", value))
        and not name.startswith("__annotate")
        and value.__module__ not in ("typing", "typing_extensions")
    }


def _list_bases(protocol: type) -> list[type]:
    return [base for base in protocol.__mro__ if base not in (object, typing.Generic, typing.Protocol)]


def _has_method(cls: type, name: str) -> bool:
    """Return whether a class has a method of this name, rather than a value or a property of any kind."""
    member = next((vars(base)[name] for base in cls.__mro__ if name in vars(base)), None)
    return callable(member) or isinstance(member, classmethod | partialmethod | singledispatchmethod)


def _collect_attributes(classes: list[type]) -> set[str]:
    return {name for cls in classes for name in read_annotations(cls)}


def _explain_wrapped(component: Definition, wanted: Any) -> str:
    """Explain a bean that returns a context manager, an iterator or an awaitable of the type."""
    origin = get_origin(component.provides)
    arguments = get_args(component.provides)
    kinds = ("Iterator", "Generator", "ContextManager", "Awaitable", "Coroutine")
    if not (
        getattr(origin, "__name__", "").endswith(kinds) and any(compare(argument, wanted) for argument in arguments)
    ):
        return ""
    return (
        f"provides {type_name(component.provides)}. Let the bean enter it, and return or yield the {type_name(wanted)}"
    )


def _explain_partial_match(component: Definition, wanted: Any, parameter: Parameter, definitions: Definitions) -> str:
    """Explain a bean of a `NewType` or a union, where no component has the class behind it."""
    provided = component.provides
    if isinstance(provided, type) or parameter.has_default or definitions.providing(wanted):
        return ""
    behind = (provided.__supertype__,) if isinstance(provided, NewType) else alternatives(provided)
    is_close = any(compare(inner, wanted) for inner in behind)
    return f"provides {type_name(provided)}. Ask for that type" if is_close else ""


def _explain_different_type(component: Definition, wanted: Any) -> str:
    """Explain a component of the same class with other type arguments, or another `NewType`."""
    cls = class_of(wanted)
    if cls is object or cls not in component.provided_class.__mro__:
        return ""
    bases = (base for base in generic_bases(component.provides) if get_origin(base) is cls)
    return f"provides {type_name(next(bases, component.provides))}, which is another type"
