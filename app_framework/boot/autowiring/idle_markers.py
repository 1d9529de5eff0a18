"""Finds markers that have no effect where they stand. Each is reported as a warning at the start."""

from __future__ import annotations

import inspect
import types
from collections.abc import Iterator, Mapping

from app_framework._internal.attributes import read_variables
from app_framework.boot.config.errors import offer_to_ignore
from app_framework.boot.decorators import (
    AutoConfigurationMarker,
    BackgroundTaskMarker,
    BeanMarker,
    ComponentMarker,
    ConfigurationCheckMarker,
    ConfigurationMarker,
    FailureAnalyzerMarker,
    FunctionMarker,
    ListenerMarker,
    MethodMarker,
    RequirementReaderMarker,
    RunnerMarker,
    ScheduledMarker,
    effective_markers,
    marker_of,
    markers_of,
)
from app_framework.boot.graph.definition import Definition, FactoryKind, ProviderDefinition
from app_framework.boot.origin import describe, locate

_DECORATORS: Mapping[type, str] = {
    BackgroundTaskMarker: "@background_task",
    BeanMarker: "@bean",
    ComponentMarker: "@component",
    ConfigurationCheckMarker: "@configuration_check",
    ConfigurationMarker: "@configuration",
    FailureAnalyzerMarker: "@failure_analyzer",
    ListenerMarker: "@on_event",
    RequirementReaderMarker: "@requirement_reader",
    RunnerMarker: "@runner",
    ScheduledMarker: "@scheduled",
}
_INERT_MEMBERS = frozenset({str, types.NoneType, types.GetSetDescriptorType})  # those of every class, such as `__doc__`
_METHODS = (types.FunctionType, staticmethod, classmethod)


def idle_markers_of_module(module: types.ModuleType) -> Iterator[str]:
    """Yield a warning for each function of a source module whose marker is not used."""
    for function in read_variables(module).values():
        if inspect.isfunction(function):
            if (hidden := _find_hidden_function(function)) is not None and hidden.__module__ == module.__name__:
                yield _describe_hidden_function(hidden)
            elif function.__module__ == module.__name__:
                for marker in markers_of(function):
                    if isinstance(marker, MethodMarker) and not getattr(marker, "is_implied", False):
                        yield _format_warning(function, marker, "it is not a method. Move it into a @component class")


def idle_markers_of_component(definition: Definition) -> Iterator[str]:
    """Yield a warning for each marker of a component, or of its methods, that is not used."""
    cls = definition.provided_class
    yield from _describe_repeated_markers(definition.target)
    yield from find_dropped_markers(cls)
    if str(definition.scope) not in ("application", "request"):  # users may write any text
        yield (
            f"component {definition.name!r} ({definition.origin}) has the unknown scope {definition.scope!r}, and is "
            'created once for each request. Write scope="application" or scope="request"'
        )
    if definition.scope != "application" and any(_is_lifecycle(base) for base in cls.__mro__):
        yield (
            f"start() and stop() of component {definition.name!r} ({definition.origin}) are not called, because it "
            "is request-scoped. Create it in a @bean that is a generator"
        )
    if isinstance(definition, ProviderDefinition) and definition.is_active and not definition.is_shared:
        yield (
            f"the objects of the provider {definition.name!r} ({definition.origin}) are not started, scheduled or sent "
            "events, because there can be many. Make it a Singleton"
        )
    own = [base for base in reversed(cls.__mro__[:-1]) if not base.__module__.startswith("app_framework.")]
    for member in {name: value for base in own for name, value in read_variables(base).items()}.values():
        if type(member) in _INERT_MEMBERS:
            continue
        if (hidden := _find_hidden_function(member)) is not None:
            yield _describe_hidden_function(hidden)
        elif inspect.isroutine(member) and markers_of(member):
            yield from _describe_repeated_markers(member)
            for marker in effective_markers(member):
                if reason := _explain_idle_marker(marker, definition):
                    yield _format_warning(member, marker, reason)


def find_dropped_markers(cls: type, declared: type = object) -> Iterator[str]:
    """Yield a warning for each marker of a base class whose method is overridden by one without that marker.

    Args:
        cls: the class of a component.
        declared: the base class that its bean declares. Listeners of messages are read from that.
    """
    if cls.__module__.startswith("app_framework.") or cls.__bases__ == (object,):
        return
    members: dict[str, tuple[type, object]] = {}
    for base in cls.__mro__[:-1]:
        for name, member in vars(base).items():
            owner, used = members.setdefault(name, (base, member))
            if (
                used is member
                or type(used) not in _METHODS
                or type(member) not in _METHODS
                or _find_hidden_function(used)
            ):
                continue
            remaining = {type(marker) for marker in markers_of(used)}
            remaining |= {
                type(marker)
                for marker in markers_of(getattr(declared, name, None))
                if getattr(marker, "is_unit", False)
            }
            for marker in effective_markers(member):
                if type(marker) not in remaining and (decorator := name_decorator(marker)):
                    method = f"{describe(owner)}.{name}"
                    yield (
                        f"{decorator} on {describe(base)}.{name} has no effect, because {method} ({locate(used)}) "
                        f"overrides it without the mark. Repeat {decorator} there. {offer_to_ignore(method)}"
                    )


def _explain_idle_marker(marker: object, definition: Definition) -> str:
    """Return why the marker of a method has no effect in a component, or nothing."""
    target = definition.target
    if isinstance(marker, BeanMarker):
        is_read = isinstance(target, type) and definition.kind is FactoryKind.PLAIN
        return "" if is_read else "the container does not create its class. Move it into a @configuration class"
    if isinstance(marker, FailureAnalyzerMarker) and marker_of(target, ConfigurationMarker) is None:
        return "its class is not a @configuration"
    if isinstance(marker, RequirementReaderMarker | ConfigurationCheckMarker) and definition.owner is None:
        return "" if marker_of(target, AutoConfigurationMarker) else "its class is not an @auto_configuration"
    if isinstance(marker, MethodMarker | FunctionMarker) and not isinstance(marker, ListenerMarker):
        is_short_lived = definition.scope != "application" and not getattr(marker, "is_unit", False)
        return "its component is request-scoped. Move it into another component" if is_short_lived else ""
    return ""


def _describe_repeated_markers(target: object) -> Iterator[str]:
    effective = effective_markers(target)
    for marker in markers_of(target):
        if marker not in effective and name_decorator(marker):
            yield _format_warning(target, marker, "another one is applied above it. Remove one of them")


def _find_hidden_function(member: object) -> types.FunctionType | None:
    """Return the marked function inside a property, or behind a decorator that does not use `functools.wraps`."""
    inner: list[object] = []
    if isinstance(member, property) or type(member).__name__ == "cached_property":
        inner = [getattr(member, "fget", None), getattr(member, "func", None)]
    elif inspect.isfunction(member) and member.__closure__ and not markers_of(member):
        is_wrapper = member.__code__.co_flags & inspect.CO_VARARGS or "<locals>" in member.__qualname__
        inner = [_content(cell) for cell in member.__closure__] if is_wrapper else []
    marked = (function for function in inner if type(function) is types.FunctionType)
    return next((function for function in marked if name_decorator(next(iter(markers_of(function)), None))), None)


def _content(cell: types.CellType) -> object:
    try:
        return cell.cell_contents
    except ValueError:  # the variable has no value yet
        return None


def _is_lifecycle(cls: type) -> bool:
    return (cls.__module__, cls.__name__) == ("app_framework.boot.lifecycle", "Lifecycle")


def _describe_hidden_function(function: types.FunctionType) -> str:
    reason = "another decorator hides it. Put the mark on top, or use functools.wraps in that decorator"
    return _format_warning(function, markers_of(function)[0], reason)


def name_decorator(marker: object) -> str:
    """Return the decorator that sets a marker, such as ``@scheduled``; empty for an unknown marker."""
    if getattr(marker, "is_implied", False):
        return "@after_commit"
    return _DECORATORS.get(type(marker), marker.decorator if isinstance(marker, MethodMarker | FunctionMarker) else "")


def _format_warning(target: object, marker: object, reason: str) -> str:
    decorator = name_decorator(marker) or "the mark"
    return f"{decorator} on {describe(target)} ({locate(target)}) has no effect, because {reason}"
