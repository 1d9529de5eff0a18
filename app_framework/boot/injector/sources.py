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
    component = next((definition for definition in definitions.values() if definition.factory is source.factory), None)
    if component is None or isinstance(component, ContainerDefinition) or component.scope != "application":
        return ()
    container = source.factory() if source.kind is FactoryKind.VALUE else source.target
    if not hasattr(container, "providers"):
        return [f"the providers of {component.name!r} ({source.origin}) are unknown. List an instance as the source"]
    from app_framework.boot.injector.reader import read_container

    own, providers = read_container(container, component)
    definitions.add(own)
    for provider in providers:
        add_under_free_name(provider, definitions)
    return own.left_out


def withdraw_providers(definitions: Definitions) -> list[ProviderDefinition]:
    """Remove and return the providers, so that a container's own engine or session switches no starter on or off."""
    providers = [definition for definition in definitions.values() if isinstance(definition, ProviderDefinition)]
    if providers:
        definitions.reset(
            definition for definition in definitions.values() if not isinstance(definition, ProviderDefinition)
        )
    return providers


def restore_providers(providers: Sequence[ProviderDefinition], definitions: Definitions) -> None:
    """Add the providers again, now that the names of all other components are known."""
    uses = Counter(provider.qualifier for provider in providers)
    for provider in providers:
        if provider.is_active and _is_returned_by_bean(provider, definitions):
            continue  # its listeners and schedules would run twice
        name = provider.qualifier
        definitions.add(
            replace(provider, alias="" if name in definitions else name, qualifier=name if uses[name] == 1 else "")
        )


def _is_returned_by_bean(provider: ProviderDefinition, definitions: Definitions) -> bool:
    bases = provider.provided_class.__mro__[:-1]
    return any(
        not (definition.owner or isinstance(definition, ProviderDefinition)) and definition.provided_class in bases
        for definition in definitions.values()
    )
