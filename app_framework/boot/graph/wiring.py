"""Matches the parameters of all components with the defined components, before any component is created.

All missing, ambiguous and cyclic components are reported together.
"""

from __future__ import annotations

import contextlib
import types
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from app_framework.boot.autowiring.annotations import UnresolvableHintError, read_hints
from app_framework.boot.autowiring.diagnosis import find_flaw, find_gaps, near_misses
from app_framework.boot.autowiring.factories import kind_of, provided_type
from app_framework.boot.autowiring.matching import compare
from app_framework.boot.autowiring.parameters import Parameter
from app_framework.boot.autowiring.selection import ComponentChoice, select
from app_framework.boot.decorators import ListenerMarker, marked_attributes
from app_framework.boot.events import Events
from app_framework.boot.graph.assembly import Assembly, Requirement
from app_framework.boot.graph.definition import Definition, Definitions, ProviderDefinition, is_ours
from app_framework.boot.graph.report import ConditionReport, ReportEntry
from app_framework.boot.graph.wiring_problems import (
    Ambiguous,
    Cycle,
    Missing,
    UnusableHint,
    WiderScope,
    WiringError,
    WiringProblem,
    describe_problem,
)
from app_framework.boot.origin import type_name
from app_framework.errors import FrameworkError, did_you_mean

_CONTEXT = "app_framework.boot.context:ApplicationContext"


@dataclass(frozen=True, slots=True)
class Binding:
    """The components that are injected into a parameter."""

    parameter: Parameter
    names: tuple[str, ...]  # the components: one unless the parameter is a list or dict, none if its default is used

    @property
    def is_given(self) -> bool:
        """Whether the parameter receives a value. One with a default and no matching component keeps its default."""
        return bool(self.names) or not self.parameter.has_default


@dataclass(frozen=True, slots=True)
class Wiring:
    """A complete and valid component graph."""

    definitions: Mapping[str, Definition]  # the definitions by name
    bindings: Mapping[str, tuple[Binding, ...]]  # the bindings of each component's parameters, by component
    # The names in the order of creation, dependencies first, without request-scoped components. Components that are
    # created in the background come as early as possible, and those that need them as late as possible.
    # Those that change stored data for good come after all that do not need them.
    order: tuple[str, ...]
    # By component, the request-scoped ones that it may look up with `Lazy`, directly or through others. Those that look
    # up fewer come first, so that a transaction exists before the components that use it while they are created.
    looked_up: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    request_listeners: tuple[str, ...] = ()  # the request-scoped components that have listeners
    warnings: tuple[str, ...] = ()  # hints and markers that do not do what they seem to do
    in_every_unit: tuple[str, ...] = ()  # the request-scoped components whose class has `_af_begins_unit`
    required: tuple[tuple[Requirement, Binding], ...] = ()  # the parameters of handlers and marked methods

    def dependencies(self, name: str) -> tuple[str, ...]:
        """Return the names of the components that a component is created from, without lazy ones."""
        return tuple(
            needed for binding in self.bindings[name] if not binding.parameter.is_deferred for needed in binding.names
        )

    def dependents(self, name: str) -> tuple[str, ...]:
        """Return the names of the components that are created from a component."""
        return tuple(other for other in self.order if name in self.dependencies(other))


def wire(assembly: Assembly) -> Wiring:
    """Return the component graph.

    Raises:
        WiringError: with every error in the graph.
    """
    wiring, problems = _connect(assembly)
    if problems and assembly.dispensable:
        wiring, problems = _connect_without_broken_beans(assembly, problems) or (wiring, problems)
    if problems:
        raise WiringError(problems)
    return wiring


def _connect(assembly: Assembly) -> tuple[Wiring, list[WiringProblem]]:
    """Return the component graph with its errors."""
    definitions = assembly.definitions
    matcher = _Matcher(definitions, assembly.report)
    selections = {name: matcher.bind(definition) for name, definition in definitions.items()}
    required = tuple((requirement, matcher.require(requirement)) for requirement in assembly.requirements)
    while True:
        bindings = {name: tuple(map(binding_of, found)) for name, found in selections.items()}
        wiring = Wiring(definitions, bindings, ())
        order, cycles = _compute_creation_order(wiring)
        if not any(_open_cycle(cycle, selections) for cycle in cycles):
            break
    problems: list[WiringProblem] = [*assembly.problems, *matcher.problems, *_find_wider_scopes(wiring), *cycles]
    short_lived = [definition for definition in definitions.values() if definition.scope != "application"]
    order = _drop_idle_providers(wiring, order, [binding for _, binding in required])
    listeners = tuple(
        definition.name for definition in short_lived if marked_attributes(definition.provided_class, ListenerMarker)
    )
    return Wiring(
        definitions,
        bindings,
        _put_changes_last(wiring, _put_background_first(wiring, order)),
        _find_lookups(wiring, has_request_listeners=bool(listeners)),
        listeners,
        tuple(dict.fromkeys((*assembly.warnings, *matcher.warnings()))),
        tuple(definition.name for definition in short_lived if hasattr(definition.provided_class, "_af_begins_unit")),
        required,
    ), problems


def _connect_without_broken_beans(
    assembly: Assembly, problems: list[WiringProblem]
) -> tuple[Wiring, list[WiringProblem]] | None:
    """Remove the dispensable beans that have errors. Return None if the rest does not work without them."""
    rest = replace(assembly, definitions=assembly.definitions.copy(), warnings=list(assembly.warnings))
    while problems:
        broken = {
            definition: problem
            for problem in problems
            for definition in _find_affected(problem)
            if definition.target in assembly.dispensable
        }
        if not broken:
            return None
        rest.definitions.reset(definition for definition in rest.definitions.values() if definition not in broken)
        rest.requirements = [requirement for requirement in rest.requirements if requirement.component not in broken]
        rest.warnings += [
            f"the @bean {definition.name!r} is left out: {describe_problem(problem)}"
            for definition, problem in broken.items()
        ]
        wiring, problems = _connect(rest)
    assembly.definitions.reset(rest.definitions.values())
    assembly.requirements = rest.requirements
    return wiring, problems


def _find_affected(problem: WiringProblem) -> tuple[Definition, ...]:
    """Return the components that cannot be created because of a problem."""
    match problem:
        case Cycle():
            return problem.definitions
        case WiderScope():
            return (problem.asker,)
        case Missing() | Ambiguous() | UnusableHint() if problem.component is not None:
            return (problem.component,)
    return ()


def _open_cycle(cycle: Cycle, selections: Mapping[str, Sequence[ComponentChoice]]) -> bool:
    """Remove one dispensable dependency from a cycle, and return whether it had one."""
    ring = cycle.definitions
    for asker, needed in zip(ring, (*ring[1:], ring[0]), strict=True):
        links = [
            selection
            for selection in selections[asker.name]
            if needed in selection.found and not selection.parameter.is_deferred
        ]
        if all(link.is_dispensable(needed) for link in links):
            for link in links:
                link.leave_out(needed, f"because they depend on each other. Use Lazy[{type_name(link.parameter.type)}]")
            return True
    return False


def binding_of(selection: ComponentChoice) -> Binding:
    """Return the binding for a selection. An ambiguous one has no components."""
    return Binding(
        selection.parameter, () if selection.is_ambiguous else tuple(definition.name for definition in selection.found)
    )


class NoSuchComponentError(FrameworkError):
    """Raised when a component is requested by a type (and name) that no component, or more than one, provides.

    Attributes:
        wanted: the type.
        name: the requested name; None if there was none.
        candidates: the names of components that provide the type.
        near: names that were probably meant.
        notes: sentences about the hint, and about components that look as if they fit.
    """

    def __init__(
        self, wanted: Any, name: str | None, candidates: Sequence[str], near: Sequence[str], notes: Sequence[str] = ()
    ) -> None:
        self.wanted = wanted
        self.name = name
        self.candidates = tuple(candidates)
        self.near = tuple(near)
        self.notes = tuple(notes)
        super().__init__(wanted, name)

    def __str__(self) -> str:
        if self.candidates and self.name is None:
            names = ", ".join(self.candidates)
            return f"several components provide {type_name(self.wanted)}: {names}. Request one by its name"
        called = f" called {self.name!r}" if self.name else ""
        advice = ". ".join(self.notes) or did_you_mean(self.near)
        return f"no component provides {type_name(self.wanted)}{called}. {advice}".rstrip(" .")


class _Matcher:
    """Binds the parameters of components and collects the errors."""

    def __init__(self, definitions: Definitions, report: ConditionReport) -> None:
        self._definitions = definitions
        self._report = report
        self._selections: list[tuple[ComponentChoice, str, Callable[[], str]]] = []
        self.problems: list[WiringProblem] = []

    def bind(self, definition: Definition) -> list[ComponentChoice]:
        """Return the components for each parameter of a component."""
        asker = f"component {definition.name!r}"
        in_request = definition.scope != "application"
        return [
            self._match(parameter, asker, lambda: str(definition.origin), definition, in_request)
            for parameter in definition.parameters
        ]

    def require(self, requirement: Requirement) -> Binding:
        """Return the components for a requirement from outside of the graph, as if it were a component's parameter."""
        component = requirement.component
        in_request = component is None or component.scope != "application"
        found = self._match(requirement.parameter, requirement.asker, lambda: requirement.place, None, in_request)
        if component is not None:
            self.problems += _check_binding_scope(component, binding_of(found), self._definitions)
        return binding_of(found)

    def warnings(self) -> list[str]:
        """Return the warnings about all parameters."""
        return [
            f"parameter {selection.parameter.name!r} of {asker} ({place()}) {warning}"
            for selection, asker, place in self._selections
            for warning in selection.warnings
        ]

    def _match(
        self, parameter: Parameter, asker: str, place: Callable[[], str], component: Definition | None, in_request: bool
    ) -> ComponentChoice:
        selection = select(self._definitions, parameter, component, in_request=in_request)
        self._selections.append((selection, asker, place))
        chosen = selection.parameter
        if selection.is_ambiguous:
            candidates = tuple(selection.found)
            self.problems.append(Ambiguous(asker, place(), chosen.name, chosen.type, candidates, component))
        elif flaw := find_flaw(selection, self._definitions):
            selection.found.clear()
            if parameter.has_default:
                selection.warnings.append(f"keeps its default: {flaw}")
            else:
                hint = (parameter.whole or parameter).type
                self.problems.append(UnusableHint(asker, place(), parameter.name, hint, flaw, component))
        elif not selection.found and chosen.is_required:
            self.problems.append(self._missing(chosen, asker, place(), component))
        elif not chosen.is_required:
            selection.warnings += find_gaps(selection, self._definitions, component)
        return selection

    def _missing(self, parameter: Parameter, asker: str, place: str, component: Definition | None) -> Missing:
        wanted = parameter.type
        ruled_out = tuple(entry for entry in self._report.negative if _would_provide(entry, wanted))
        names = tuple(definition.selector for definition in self._definitions.providing(wanted))
        near = tuple(near_misses(parameter, self._definitions, component))
        return Missing(asker, place, parameter.name, wanted, parameter.qualifier, ruled_out, names, near, component)


def _would_provide(entry: ReportEntry, wanted: Any) -> bool:
    provided = entry.provides
    if provided is object and isinstance(entry.target, types.FunctionType):  # its class is not loaded yet
        # A bean that is off may need a library that is not installed.
        with contextlib.suppress(UnresolvableHintError, ImportError):
            provided = provided_type(read_hints(entry.target, ["return"]).get("return"), kind_of(entry.target))
    return provided is not None and bool(compare(provided, wanted))


def _find_wider_scopes(wiring: Wiring) -> list[WiringProblem]:
    """Return the components that would outlive a component they were created from."""
    return [
        problem
        for definition in wiring.definitions.values()
        for binding in wiring.bindings[definition.name]
        for problem in _check_binding_scope(definition, binding, wiring.definitions)
    ]


def _check_binding_scope(
    asker: Definition, binding: Binding, definitions: Mapping[str, Definition]
) -> list[WiderScope]:
    """Return the request-scoped components that one of the application would receive. `Lazy` look-ups are allowed."""
    if asker.scope == "request" or binding.parameter.is_deferred:
        return []
    needed = [definitions[name] for name in binding.names]
    return [
        WiderScope(asker, binding.parameter.name, dependency) for dependency in needed if dependency.scope == "request"
    ]


def _find_lookups(wiring: Wiring, *, has_request_listeners: bool) -> dict[str, tuple[str, ...]]:
    """Return the request-scoped components that each component may look up.

    If such components have listeners, each component that may publish events has an entry, even an empty one. The scope
    of the request is then open when it publishes.
    """
    lazily = {
        name: [needed for binding in bindings if binding.parameter.is_deferred for needed in binding.names]
        for name, bindings in wiring.bindings.items()
    }
    of_units = {
        name
        for name, definition in wiring.definitions.items()
        if definition.scope == "request" or (isinstance(definition, ProviderDefinition) and definition.needs_unit)
    }
    is_looked_up = any(name in of_units for names in lazily.values() for name in names)
    if not (is_looked_up or has_request_listeners):
        return {}
    publishers = {
        name
        for name, definition in wiring.definitions.items()
        if has_request_listeners and (definition.provides is Events or definition.satisfies(_CONTEXT))
    }
    found = {}
    for start in wiring.definitions:
        reached = {start: None}
        waiting = [start]
        while waiting:
            name = waiting.pop()
            new = [
                dependency for dependency in (*wiring.dependencies(name), *lazily[name]) if dependency not in reached
            ]
            reached |= dict.fromkeys(new)
            waiting += new
        names = [name for name in reached if name != start and name in of_units]
        if names or not publishers.isdisjoint(reached):
            found[start] = tuple(names)
    return {
        start: tuple(sorted(names, key=lambda member: len(found.get(member, ())))) for start, names in found.items()
    }


def _compute_creation_order(wiring: Wiring) -> tuple[tuple[str, ...], list[Cycle]]:
    """Return the order of creation, and the cycles. It follows the order of definition, so every start is the same."""
    ordered: dict[str, None] = {}
    cycles: dict[frozenset[str], Cycle] = {}
    done: set[str] = set()

    def visit(name: str, path: tuple[str, ...]) -> None:
        if name in path:
            ring = path[path.index(name) :]
            cycles.setdefault(frozenset(ring), Cycle(tuple(wiring.definitions[member] for member in ring)))
            return
        if name in done:
            return
        for needed in wiring.dependencies(name):
            visit(needed, (*path, name))
        done.add(name)
        if wiring.definitions[name].scope == "application":
            ordered[name] = None

    for name in wiring.definitions:
        visit(name, ())
    return tuple(ordered), list(cycles.values())


def _drop_idle_providers(wiring: Wiring, order: tuple[str, ...], required: Sequence[Binding]) -> tuple[str, ...]:
    """Leave out factories, and singletons and resources that nobody needs. Their library creates them on first use."""
    providers = [definition for definition in wiring.definitions.values() if isinstance(definition, ProviderDefinition)]
    if not providers:
        return order
    needed = {
        name for bindings in (*wiring.bindings.values(), required) for binding in bindings for name in binding.names
    }
    idle = {
        provider.name
        for provider in providers
        if not (provider.is_shared and (provider.name in needed or provider.is_active))
    }
    return tuple(name for name in order if name not in idle)


def _put_changes_last(wiring: Wiring, order: tuple[str, ...]) -> tuple[str, ...]:
    """Let a start create, and thereby check, all that it can before the components that change stored data for good.

    The class of these has `_af_changes_data`. The application's own components also count as their users if they could
    look them up.
    """
    late = {name for name in order if hasattr(wiring.definitions[name].provided_class, "_af_changes_data")}
    if not late:
        return order
    contexts = {name for name in order if wiring.definitions[name].satisfies(_CONTEXT)}
    own = [name for name in order if not is_ours(wiring.definitions[name])]
    late.update(
        name
        for name in own
        if any(
            binding.parameter.is_deferred or contexts.intersection(binding.names) for binding in wiring.bindings[name]
        )
    )
    for name in order:
        if not late.isdisjoint(wiring.dependencies(name)):
            late.add(name)
    return tuple(sorted(order, key=late.__contains__))


def _put_background_first(wiring: Wiring, order: tuple[str, ...]) -> tuple[str, ...]:
    """Put background components and their dependencies first, and the components that wait for them last."""
    early = {name for name in order if wiring.definitions[name].background}
    if not early:
        return order
    late: set[str] = set()
    for name in order:
        if not (early | late).isdisjoint(wiring.dependencies(name)) and name not in early:
            late.add(name)
    for name in reversed(order):
        if name in early:
            early.update(wiring.dependencies(name))
    return tuple(sorted(order, key=lambda name: 0 if name in early else 2 if name in late else 1))
