"""Gives each component a name of its own, also if classes or functions of several modules have the same one."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import dataclass, replace
from itertools import chain, count

from app_framework.boot.decorators import ComponentMarker, marker_of, snake_case
from app_framework.boot.graph.definition import Definition, Definitions, FactoryKind


@dataclass(frozen=True, slots=True)
class DuplicateName:
    """A name that two components have."""

    first: Definition
    second: Definition


def add_under_free_name(definition: Definition, definitions: Definitions) -> None:
    """Add a definition, under another name if its own is taken."""
    is_free = definition.name not in definitions
    definitions.add(definition if is_free else replace(definition, name=_find_free_name(definition, definitions)))


def add_namesake(definition: Definition, other: Definition, definitions: Definitions) -> DuplicateName | None:
    """Add a bean whose function has the name of another component. Return the problem if they cannot both have it.

    Each such bean is called after the place where it is defined, ``billing_client``. The name of its function still
    selects it among the components of its type.
    """
    if not (_is_named_after_function(definition) and _is_elsewhere(definition, other)):
        return DuplicateName(other, definition)
    if other.name == definition.name and _is_named_after_function(other):
        renamed = _qualify_name(other, definition, definitions)
        definitions.reset([renamed if existing is other else existing for existing in definitions.values()])
    definitions.add(_qualify_name(definition, other, definitions))
    return None


def _is_named_after_function(definition: Definition) -> bool:
    marker = marker_of(definition.target, ComponentMarker)
    return marker is not None and marker.name is None and not isinstance(definition.target, type)


def _is_elsewhere(definition: Definition, other: Definition) -> bool:
    """Return whether two components got their name independently of each other."""
    if _is_named_after_function(other):
        return _place(definition) != _place(other)
    is_chosen = (marker_of(other.target, ComponentMarker) or ComponentMarker()).name is not None
    return not is_chosen and getattr(definition.target, "__module__", "") != getattr(other.target, "__module__", "")


def _place(definition: Definition) -> list[str]:
    """Return the packages, the module and the class that contain a component's code."""
    target = definition.target
    return f"{getattr(target, '__module__', '')}.{getattr(target, '__qualname__', '')}".split(".")[:-1]


def _qualify_name(definition: Definition, other: Definition, taken: Container[str]) -> Definition:
    """Return a definition with the innermost part of its place that the other one lacks in front of its name."""
    place = _place(definition)
    others = _place(other)
    prefix = next((part for part in reversed(place) if part not in others and part.isidentifier()), place[-1])
    name = f"{snake_case(prefix).strip('_')}_{definition.name}"
    return replace(
        definition, name=_find_free_name(definition, taken) if name in taken else name, alias=definition.name
    )


def _find_free_name(definition: Definition, taken: Container[str]) -> str:
    """Return an unused name for a component whose class or instance has the same short name as another one."""
    module = (getattr(definition.target, "__module__", None) or "").rpartition(".")[2]
    qualified = f"{snake_case(module)}_{definition.name}".lstrip("_")
    numbered = (f"{definition.name}_{number}" for number in count(2))
    names = numbered if definition.kind is FactoryKind.VALUE else chain([qualified], numbered)
    return next(name for name in names if name not in taken)
