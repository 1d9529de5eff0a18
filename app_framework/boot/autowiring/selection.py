"""Chooses the components for a parameter. This is the only place that decides what is injected or looked up.

Several candidates are narrowed down by: the name that `Named` requires; the same alias or `Annotated` metadata; the
closest `Fit`; ``primary``; the name of the parameter. The start warns if the fit has removed the component that one of
the last two would choose.

For a list or a dict, components of the item type win over a bean that is the whole collection, with a warning. `Named`
selects that bean, and for items such as ``str`` so does the name of the parameter. For a tuple or a set, a bean of
exactly that type wins. If the bean or the hint leaves the item type open, the types or the names must be equal.

A collection or an optional parameter skips, with a warning, a component that is not of its exact type and would close
a cycle or outlive its request. A parameter keeps its default value if several such inexact components fit.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from app_framework.boot.autowiring.forms import is_alias, is_collection, is_plain_value
from app_framework.boot.autowiring.matching import Fit
from app_framework.boot.autowiring.parameters import Parameter
from app_framework.boot.graph.definition import Definition, Definitions, ProviderDefinition
from app_framework.boot.injection import Named
from app_framework.boot.origin import type_name


@dataclass(slots=True)
class ComponentChoice:
    """The components for a parameter: exactly one if the choice is clear, or all for a collection."""

    parameter: Parameter  # the parameter; `Parameter.whole` if one bean is the whole collection
    found: list[Definition]
    warnings: list[str] = field(default_factory=list)  # surprises, each as the end of a sentence about the parameter
    items: Parameter | None = None  # the request for the items of a list or a dict, if one bean stands for them

    @property
    def is_ambiguous(self) -> bool:
        """Whether several components remain for a parameter that takes one."""
        return len(self.found) > 1 and not self.parameter.is_many

    def is_dispensable(self, definition: Definition) -> bool:
        """Return whether the parameter can do without a component, which it does not ask for by its exact type.

        Such a component is left out with a warning where it would stop the start, for example in a cycle.
        """
        parameter = self.parameter
        is_exact = definition.fit(parameter.type) is Fit.EXACT and not parameter.is_indirect
        return self.items is not None or not (parameter.is_required or is_exact)

    def leave_out(self, definition: Definition, reason: str) -> None:
        """Remove a dispensable component, with a warning."""
        self.found.remove(definition)
        self.warnings.append(f"does not receive {_names([definition])}, {reason}")
        if not self.found and self.items is not None:
            self.parameter, self.items = self.items, None


def select(
    definitions: Definitions, parameter: Parameter, asker: Definition | None = None, *, in_request: bool = True
) -> ComponentChoice:
    """Return the components for a parameter.

    Args:
        definitions: all components.
        parameter: the parameter.
        asker: the component that has the parameter. It never receives itself, or a bean that it creates.
        in_request: whether request-scoped components can be injected.
    """
    find = _find_collections if is_collection(parameter.type) else _find_candidates
    candidates = find(definitions, parameter, asker)
    if parameter.whole is None:
        selection = _select_one(parameter, candidates)
    else:
        selection = _select_many(parameter, candidates, _find_collections(definitions, parameter.whole, asker))
    if not in_request and not selection.parameter.is_deferred:
        for component in [component for component in selection.found if component.scope != "application"]:
            if selection.is_dispensable(component):
                selection.leave_out(component, f"which is request-scoped. Use Lazy[{type_name(component.provides)}]")
    if selection.is_ambiguous and parameter.has_default and all(map(selection.is_dispensable, selection.found)):
        reason = f"keeps its default, because several components fit: {_names(selection.found)}. Select one with Named"
        return ComponentChoice(selection.parameter, [], [*selection.warnings, reason])
    if selection.is_ambiguous and not parameter.is_required and not _drop_providers(selection.found):
        reason = f"receives nothing, because several providers fit: {_names(selection.found)}. Select one with Named"
        return ComponentChoice(selection.parameter, [], [*selection.warnings, reason])
    if parameter.has_default and selection.found and _is_accidental(selection):
        wanted = type_name(selection.parameter.type)
        selection.warnings.append(
            f"receives {_names(selection.found)} instead of its default, only because both are of the type {wanted}. "
            f"If that is intended, write Annotated[{wanted}, Named({selection.found[0].selector!r})]. Otherwise give "
            "the bean a type of its own with NewType, or move the value into a ConfigProperties class"
        )
    return selection


def _is_accidental(selection: ComponentChoice) -> bool:
    """Return whether a parameter for a value, such as a text or a path, receives a bean that it does not name."""
    parameter = selection.parameter
    return is_value_type(parameter.type) and not any(
        component.is_called(parameter.qualifier or parameter.name)
        or any(isinstance(label, Named) or label in component.labels for label in parameter.labels)
        for component in selection.found
    )


def is_value_type(hint: object) -> bool:
    """Return whether a type is one of settings, such as a text, a duration or a path."""
    module = getattr(hint, "__module__", "").partition(".")[0]
    return is_plain_value(hint) or module in ("datetime", "decimal", "pathlib", "uuid")


def best_fitting(candidates: Sequence[Definition], wanted: object) -> list[Definition]:
    """Return the components that satisfy a type most closely."""
    fits = [candidate.fit(wanted) for candidate in candidates]
    return [candidate for candidate, fit in zip(candidates, fits, strict=True) if fit == max(fits)]


def _find_candidates(definitions: Definitions, parameter: Parameter, asker: Definition | None) -> list[Definition]:
    if parameter.made_by is not None:
        return [
            candidate for candidate in definitions.providing(parameter.type) if candidate.target is parameter.made_by
        ][:1]
    found = [candidate for candidate in definitions.providing(parameter.type) if candidate.has_labels(parameter.labels)]
    if asker is not None:
        found = [candidate for candidate in found if candidate is not asker and not _is_made_by(candidate, asker)]
    if parameter.qualifier is not None and not parameter.is_many:
        found = [candidate for candidate in found if candidate.is_called(parameter.qualifier)]
    elif not parameter.is_required:
        found = [candidate for candidate in found if not candidate.only_if_required]
    if len(found) > 1 and 0 < len(others := _drop_providers(found)) < len(found):
        # Providers give way to other components, which often are beans that call them.
        names = {other.selector for other in others}
        return [
            candidate
            for candidate in found
            if candidate in others or (parameter.is_many and candidate.selector not in names)
        ]
    return found


def _drop_providers(definitions: Sequence[Definition]) -> list[Definition]:
    return [definition for definition in definitions if not isinstance(definition, ProviderDefinition)]


def _is_made_by(bean: Definition, component: Definition) -> bool:
    return bean.fallback and any(
        parameter.made_by is component.target for parameter in bean.parameters[:1] if parameter.made_by
    )


def _find_collections(definitions: Definitions, whole: Parameter, asker: Definition | None) -> list[Definition]:
    """Return the beans that are the collection itself.

    If the bean or the hint leaves the items open, or it is a class of a starter, it must be asked for by name.
    Otherwise a bean that returns a `dict` would be injected for every ``dict[str, T]``.
    """
    return [
        candidate
        for candidate in _find_candidates(definitions, whole, asker)
        if (fit := candidate.fit(whole.type)) is Fit.EXACT
        or (fit is Fit.DERIVED and not (candidate.owner and isinstance(candidate.provides, type)))
        or candidate.is_called(whole.qualifier or whole.name)
    ]


def _select_many(parameter: Parameter, items: list[Definition], collections: list[Definition]) -> ComponentChoice:
    """Return all items, or one bean that is the whole collection."""
    whole = parameter.whole
    assert whole is not None
    is_exact = any(collection.fit(whole.type) is Fit.EXACT for collection in collections)
    is_called = any(collection.is_called(parameter.name) for collection in collections)
    if collections and (
        not items
        or parameter.qualifier is not None
        or (is_exact and (parameter.is_rare_collection or parameter.is_lazy))
        or (is_called and is_plain_value(parameter.type) and parameter.type is not object)
    ):
        selection = _select_one(whole, collections)
        selection.items = None if is_exact and (parameter.is_rare_collection or parameter.is_lazy) else parameter
        return selection
    if not items and (parameter.qualifier is not None or (parameter.is_rare_collection and parameter.is_optional)):
        return ComponentChoice(whole, [])
    selection = ComponentChoice(parameter, sorted(items, key=lambda item: item.order))
    if collections:
        selection.warnings.append(
            f"receives {_names(items)}, not the collection {_names(collections)}. "
            f"To receive that, write Annotated[{type_name(whole.type)}, Named({collections[0].selector!r})]"
        )
    elif parameter.qualifier is not None:
        selection.warnings.append(
            f"receives all of {_names(items)}, because no collection is called {parameter.qualifier!r}. "
            f"To select an item, put Named inside: list[Annotated[{type_name(parameter.type)}, Named(…)]]"
        )
    return selection


def _select_one(parameter: Parameter, candidates: list[Definition]) -> ComponentChoice:
    """Choose by labels, then by the closest fit, then by ``primary``, then by the parameter's name."""
    if len(candidates) < 2:
        return ComponentChoice(parameter, candidates)
    labelled = [candidate for candidate in candidates if any(label in parameter.labels for label in candidate.labels)]
    aliased = [
        candidate
        for candidate in labelled
        if any(is_alias(label) and label in parameter.labels for label in candidate.labels)
    ]
    best = best_fitting(aliased or labelled or candidates, parameter.type)
    selection = ComponentChoice(parameter, _select_preferred(best, parameter.name))
    if selection.is_ambiguous or labelled:
        return selection
    (chosen,) = selection.found
    meant = _select_preferred(candidates, parameter.name)
    if len(meant) > 1:  # nothing says which one is meant
        meant = [candidate for candidate in meant if candidate.fallback and not chosen.fallback]
    if meant and chosen not in meant and not chosen.primary:
        selection.warnings.append(
            f"receives {_names([chosen])}, which fits more closely than {_names(meant)}. "
            f"To receive that, write Annotated[{type_name(parameter.type)}, Named({meant[0].selector!r})]"
        )
    return selection


def _select_preferred(candidates: list[Definition], name: str) -> list[Definition]:
    primary = [candidate for candidate in candidates if candidate.primary]
    return (
        primary
        if len(primary) == 1
        else [candidate for candidate in candidates if candidate.is_called(name)] or candidates
    )


def _names(definitions: Sequence[Definition]) -> str:
    return ", ".join(f"{definition.name!r} ({definition.origin})" for definition in definitions)
