"""Adds the providers of containers to the other components of an application."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from app_framework.boot.autowiring.names import add_under_free_name
from app_framework.boot.graph.definition import (
    ContainerDefinition,
    Definition,
    Definitions,
    FactoryKind,
    ProviderDefinition,
)


def define_providers(source: Definition, definitions: Definitions) -> Sequence[str]:
    """Define the providers of a source that is a container, and return a warning for each that is left out."""
    library = sys.modules.get("dependency_injector.containers")
    if library is None or not (isinstance(source.target, type) and issubclass(source.target, library.Container)):
        return ()
    component = next((each for each in definitions.values() if each.factory is source.factory), None)
    if component is None or isinstance(component, ContainerDefinition) or component.scope != "application":
        return ()
    container = source.factory() if source.kind is FactoryKind.VALUE else source.target
    if not hasattr(container, "providers"):
        return [f"the providers of {component.name!r} ({source.origin}) are unknown. List an instance as the source"]
    from app_framework.boot.injector.reader import read_container

    own, providers = read_container(container, component)
    definitions.add(own)
    for each in providers:
        add_under_free_name(each, definitions)
    return own.left_out


def withdraw_providers(definitions: Definitions) -> list[ProviderDefinition]:
    """Remove and return the providers, so that a container's own engine or session switches no starter on or off."""
    providers = [each for each in definitions.values() if isinstance(each, ProviderDefinition)]
    if providers:
        definitions.reset(each for each in definitions.values() if not isinstance(each, ProviderDefinition))
    return providers


def restore_providers(providers: Sequence[ProviderDefinition], definitions: Definitions) -> None:
    """Add the providers again, now that the names of all other components are known."""
    uses = Counter(each.qualifier for each in providers)
    for each in providers:
        if each.is_active and _is_returned_by_bean(each, definitions):
            continue  # its listeners and schedules would run twice
        name = each.qualifier
        definitions.add(
            replace(each, alias="" if name in definitions else name, qualifier=name if uses[name] == 1 else "")
        )


def _is_returned_by_bean(provider: ProviderDefinition, definitions: Definitions) -> bool:
    bases = provider.provided_class.__mro__[:-1]
    return any(
        not (each.owner or isinstance(each, ProviderDefinition)) and each.provided_class in bases
        for each in definitions.values()
    )
