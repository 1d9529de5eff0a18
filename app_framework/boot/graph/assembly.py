"""Decides which components an application has, without creating any.

The user's sources are evaluated first, so that ``on_missing_component`` of a starter takes them into account. The
auto-configurations follow in their order. Each decision is recorded with its outcome.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache, partial
from pkgutil import resolve_name
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any, get_args, get_origin

from app_framework._internal.attributes import read_variables
from app_framework.boot.autowiring.annotations import UnresolvableHintError, read_annotations, read_hints
from app_framework.boot.autowiring.class_cache import cached_by_class
from app_framework.boot.autowiring.forms import alternatives, unwrap
from app_framework.boot.autowiring.idle_markers import idle_markers_of_component
from app_framework.boot.autowiring.matching import Fit
from app_framework.boot.autowiring.methods import InvalidListenerError, method_parameters, read_event_type
from app_framework.boot.autowiring.names import DuplicateName, add_namesake, add_under_free_name
from app_framework.boot.autowiring.parameters import Parameter, read_parameter
from app_framework.boot.autowiring.selection import best_fitting
from app_framework.boot.autowiring.spring_habits import find_spring_habits
from app_framework.boot.config.properties import ConfigProperties, is_model
from app_framework.boot.config.property_source import segments
from app_framework.boot.config.shape import Shape, model_of_key, shape_of_models
from app_framework.boot.decorators import (
    BackgroundTaskMarker,
    BeanMarker,
    ConfigurationCheckMarker,
    FailureAnalyzerMarker,
    ListenerMarker,
    MethodMarker,
    RequirementReaderMarker,
    RunnerMarker,
    ScheduledMarker,
    marked_attributes,
    marker_of,
    markers_of,
    snake_case,
)
from app_framework.boot.graph.conditions import Condition, ConditionContext, Outcome, in_order
from app_framework.boot.graph.definition import Definition, Definitions, FactoryKind, is_ours
from app_framework.boot.graph.ordering import order_auto_configurations
from app_framework.boot.graph.report import ConditionReport, ReportEntry
from app_framework.boot.graph.scanning import Scan, import_scanned
from app_framework.boot.graph.sources import (
    Candidate,
    ConfigurationSource,
    InvalidSourceError,
    candidates_of,
    read_beans,
    read_scanned,
    read_sources,
    value_definition,
)
from app_framework.boot.injector.sources import define_providers, restore_providers, withdraw_providers
from app_framework.boot.origin import locate, type_name
from app_framework.boot.starters import AutoConfiguration, auto_configuration_of, with_included
from app_framework.errors import UserError, did_you_mean, near_matches

if TYPE_CHECKING:
    from app_framework.boot.config.environment import Environment


@dataclass(frozen=True, slots=True)
class InvalidMethod:
    """A marked method whose type hints cannot be used."""

    place: str
    error: UnresolvableHintError | InvalidListenerError


@dataclass(frozen=True, slots=True)
class Requirement:
    """A component that code outside of the graph requires, such as a request handler.

    Args:
        type: the required type, as in a constructor: also ``list[T]``, ``T | None`` and ``Annotated[T, Named("x")]``.
        asker: a readable name of the code that requires it.
        place: the file and line of that code.
        name: the name of the parameter, which decides between several candidates.
        has_default: whether the parameter has a default value.
        component: the component whose method requires it; None for code that lives as long as a request.
    """

    type: Any
    asker: str
    place: str
    name: str = ""
    has_default: bool = False
    component: Definition | None = None

    @property
    def parameter(self) -> Parameter:
        """The parameter that receives the component."""
        return read_parameter(self.name, self.type, self.has_default)


@dataclass(frozen=True, slots=True)
class PlainParameter(Requirement):
    """A parameter of a request handler that is filled from the request. The type of a component is an error there."""


class UnknownExclusionError(UserError):
    """Raised when an excluded auto-configuration does not exist."""

    def __init__(self, id: str, known: Iterable[str]) -> None:  # noqa: A002
        self.id = id
        self.known = tuple(sorted(known))
        self.near = near_matches(id, self.known)
        super().__init__(id)

    def __str__(self) -> str:
        hint = did_you_mean(self.near) or f"Installed are: {', '.join(self.known) or 'none'}"
        return f"app.autoconfigure.exclude names {self.id!r}, which is not an auto-configuration. {hint}"


class UnknownOverrideError(UserError):
    """Raised when an override names a component that does not exist. An override by type adds a component instead."""

    def __init__(self, name: str, known: Iterable[str]) -> None:
        super().__init__(name)
        self.name = name
        self.near = near_matches(name, known)

    def __str__(self) -> str:
        return f"there is no component called {self.name!r} to override. {did_you_mean(self.near)}".rstrip()


@dataclass(slots=True)
class Assembly:
    """The components of an application before they are created, and how each was decided."""

    # The definitions by name, in the order of definition.
    definitions: Definitions = field(default_factory=Definitions)
    report: ConditionReport = field(default_factory=ConditionReport)  # every decision
    # Errors that are reported together with those of the component graph.
    problems: list[UnresolvableHintError | InvalidSourceError | DuplicateName | InvalidMethod] = field(
        default_factory=list
    )
    warnings: list[str] = field(default_factory=list)  # markers and beans that have no effect
    dispensable: list[object] = field(default_factory=list)  # the functions of beans that `Candidate.is_dispensable`
    analyzers: list[Callable[..., Any]] = field(default_factory=list)  # the failure analyzers of starters
    # Functions of starters that read which components a ready-made source requires, and what they have read.
    requirement_readers: list[Callable[..., Any]] = field(default_factory=list)
    requirements: list[Requirement] = field(default_factory=list)
    checks: list[Callable[..., Any]] = field(default_factory=list)  # the configuration checks of starters
    overridden: set[str] = field(default_factory=set)  # names of the components that were replaced by an instance
    late: list[Candidate] = field(default_factory=list)  # the components that are created when one is first looked up
    # The user's components that have conditions, whether these match or not. Other processes may run them.
    conditional: list[tuple[Definition, tuple[Condition, ...]]] = field(default_factory=list)
    declared: list[Definition] = field(default_factory=list)  # all components of the user's sources, used or not
    # Each condition of these, with the class or function on which it is written.
    conditions: list[tuple[object, Condition]] = field(default_factory=list)
    plain_parameters: list[PlainParameter] = field(default_factory=list)

    def late_ones(self, wanted: Any) -> list[Definition]:
        """Return the late components of a type, or of a class that is named as ``module:Class``.

        Those whose modules are not loaded are compared by the name of their type. A base class in the package of such
        a component counts as its type, too.
        """
        if not self.late or is_model(wanted):
            return []
        found = [
            candidate.definition
            for candidate in self.late
            if not candidate.problem and candidate.definition.satisfies(wanted)
        ]
        if isinstance(wanted, str):
            late = [candidate.definition for candidate in self.late if candidate.definition not in found]
            name = wanted.partition(":")[2]
            return found + [
                definition for definition in late if wanted == definition.name or name in _returned(definition.target)
            ]
        unloaded = [candidate.definition for candidate in self.late if candidate.problem]
        members = (
            [wanted] if isinstance(wanted, type) else [unwrap(alternative)[0] for alternative in alternatives(wanted)]
        )
        for member in members:
            cls = get_origin(member) or member
            name = getattr(cls, "__qualname__", "")
            named = [definition for definition in unloaded if name in _returned(definition.target)]
            if not named and not found and not self.definitions.providing(member):
                package = _find_package(cls)
                named = [definition for definition in unloaded if _find_package(definition.target) == package]
            found += [definition for definition in named if definition not in found]
        return found

    def with_late(self, environment: Environment) -> Assembly:
        """Return the assembly in which the late components are defined like all others."""
        complete = replace(self, definitions=self.definitions.copy(), problems=[], warnings=[], late=[])
        for late in self.late:
            candidate = late.completed()
            _define(candidate, complete)
            cls = candidate.definition.provided_class
            if any(marked_attributes(cls, kind) for kind in (ScheduledMarker, BackgroundTaskMarker, RunnerMarker)):
                reason = (
                    "methods that run from the start, such as those with @scheduled, need a component without `late`"
                )
                complete.problems.append(InvalidSourceError(cls, reason))
        _bind_properties(complete, environment)
        return complete


def property_models(
    sources: Sequence[object], auto_configurations: Sequence[AutoConfiguration]
) -> tuple[type[ConfigProperties], ...]:
    """Return the property models of all sources and starters, including those that are off."""
    found: dict[type[ConfigProperties], None] = {}
    keys: dict[str, None] = {}
    for auto in auto_configurations:
        found.update(dict.fromkeys(auto.mark.properties))
        found.update(dict.fromkeys(_models_in_hints(auto.target)))
    readers = [
        read for auto in auto_configurations for read in _find_marked_methods(auto.target, RequirementReaderMarker)
    ]
    for source in _readable(sources, auto_configurations):
        definitions = [candidate.definition for candidate in candidates_of(source)]
        notes = Assembly()
        required = _collect_requirements(definitions, readers, notes)
        found.update(_collect_models(definitions, [*required, *notes.plain_parameters]))
        markers = [
            marker
            for definition in definitions
            for _, marker in marked_attributes(definition.provided_class, ScheduledMarker)
        ]
        keys.update(dict.fromkeys(key for marker in markers for key in marker.keys))
    found.update(dict.fromkeys(source for source in sources if is_model(source)))
    for module in import_scanned(sources):
        found.update({member: None for member in read_variables(module).values() if _is_model_of(module, member)})
    shape = shape_of_models(found) if keys else Shape()
    return (*found, *(model_of_key(key) for key in keys if shape.at(segments(key)) is None))


def assemble(
    sources: Sequence[object],
    auto_configurations: Sequence[AutoConfiguration],
    environment: Environment,
    *,
    builtin: Iterable[Definition] = (),
    overrides: Mapping[Any, object] | None = None,
    hidden_modules: frozenset[str] = frozenset(),
    excluded: Iterable[str] = (),
) -> Assembly:
    """Decide which components the application has.

    Args:
        sources: the user's sources.
        auto_configurations: the auto-configurations of the installed starters.
        environment: the configuration, already claimed and checked.
        builtin: the framework's own components, such as the environment.
        overrides: instances by type or name; each replaces the components of that type before they are created.
        hidden_modules: modules to treat as not installed.
        excluded: ids of auto-configurations to leave out.

    Raises:
        UnknownExclusionError: when an excluded id does not exist.
        AutoConfigurationCycleError: when the required orders of auto-configurations contradict each other.
    """
    assembly = Assembly()
    for definition in builtin:
        assembly.definitions.add(definition)
    context = ConditionContext(environment, assembly.definitions, hidden_modules, assembly.late_ones)
    context.conditional = assembly.conditional
    for source in _read(sources, auto_configurations, assembly):
        _note_declarations(source, assembly)
        _decide_source(source, assembly, context)
    providers = withdraw_providers(assembly.definitions)
    included = _drop_excluded(auto_configurations, tuple(excluded), assembly.report)
    waiting = order_auto_configurations(included)
    while any(auto.mark.order <= 0 for auto in waiting):
        _decide_auto_configuration(waiting.pop(0), assembly, context)
    for auto in order_auto_configurations([*waiting, *_find_companions(assembly, auto_configurations)]):
        _decide_auto_configuration(auto, assembly, context)
    restore_providers(providers, assembly.definitions)
    assembly.requirements = _collect_requirements(assembly.definitions.values(), assembly.requirement_readers, assembly)
    for definition in assembly.definitions.values():  # also those of other people's starters
        if not str(getattr(definition.target, "__module__", "")).startswith("app_framework."):
            assembly.warnings += idle_markers_of_component(definition)
    assembly.warnings += find_spring_habits(
        [definition for definition in assembly.definitions.values() if not is_ours(definition)]
    )
    _bind_properties(assembly, environment)
    if assembly.late and any(map(assembly.late_ones, (*_list_required_types(assembly), *(overrides or ())))):
        complete = assembly.with_late(environment)
        assembly = replace(complete, problems=assembly.problems + complete.problems, warnings=assembly.warnings)
    if overrides:
        _override(assembly, overrides)
        assembly.requirements = _collect_requirements(
            assembly.definitions.values(), assembly.requirement_readers, Assembly()
        )
    _define_stand_ins(assembly)
    return assembly


def _define_stand_ins(assembly: Assembly) -> None:
    """Define the bean that a required class names in `_af_stand_in`, if no component provides that class.

    Conditions and optional parameters still find that the real component is missing.
    """
    for parameter in _collect_parameters(assembly.definitions.values(), assembly.requirements):
        path = vars(parameter.type).get("_af_stand_in") if isinstance(parameter.type, type) else None
        if path and parameter.is_required and not assembly.definitions.providing(parameter.type):
            (candidate,) = read_sources([resolve_name(path)], (), assembly.warnings)
            assert isinstance(candidate, Candidate)
            add_under_free_name(replace(candidate.definition, only_if_required=True), assembly.definitions)


def _find_companions(assembly: Assembly, known: Iterable[AutoConfiguration]) -> list[AutoConfiguration]:
    """Return the auto-configurations that classes of components name in `_af_companion`, unless a starter has them.

    So a manager or a database that an application has built by hand, without their starter, is still served.
    """
    paths = {getattr(definition.provided_class, "_af_companion", None) for definition in assembly.definitions.values()}
    named = [auto_configuration_of(resolve_name(path)) for path in paths if isinstance(path, str)]
    targets = {configuration.target for configuration in known}
    return [configuration for configuration in with_included(named) if configuration.target not in targets]


def _collect_requirements(
    definitions: Iterable[Definition], readers: Iterable[Callable[..., Any]], assembly: Assembly
) -> list[Requirement]:
    """Return the components that ready-made sources, such as routers, and marked methods require when they are used.

    The assembly receives the errors in the methods, and the parameters of handlers that are not injected.
    """
    values = [definition.factory() for definition in definitions if definition.kind is FactoryKind.VALUE]
    found = [requirement for read in readers for value in values for requirement in read(value)]
    assembly.plain_parameters += [requirement for requirement in found if isinstance(requirement, PlainParameter)]
    found = [requirement for requirement in found if not isinstance(requirement, PlainParameter)]
    for definition in definitions:
        cls = definition.provided_class
        seen = set()
        for name, marker in marked_attributes(cls, MethodMarker):
            if (name, marker.given, marker.is_unit) in seen:  # it has several schedules
                continue
            seen.add((name, marker.given, marker.is_unit))
            try:
                if isinstance(marker, ListenerMarker):
                    read_event_type(cls, name)
                found += method_requirements(definition, cls, name, marker)
                for wanted in marker.requires:
                    asker = f"{marker.decorator} on {definition.name}.{name}"
                    found.append(Requirement(wanted, asker, str(locate(getattr(cls, name)))))
            except (UnresolvableHintError, InvalidListenerError) as error:
                place = str(locate(getattr(cls, name)))
                if definition.scope == "application" or marker.is_unit:
                    assembly.problems.append(InvalidMethod(place, error))
                else:
                    assembly.warnings.append(f"the mark at {place} has no effect: {error}")
    return found


def method_requirements(component: Definition, cls: type, name: str, marker: MethodMarker) -> list[Requirement]:
    """Return what the parameters of a marked method require, without those that it is given when it is called."""
    parameters = method_parameters(cls, name, marker.given)
    if not parameters:
        return []
    method = getattr(cls, name)
    hints = read_hints(method, [parameter.name for parameter in parameters], cls)
    asker = f"method {component.name}.{name}"
    place = str(locate(method))
    owner = None if marker.is_unit else component
    return [
        Requirement(
            hints.get(parameter.name), asker, place, parameter.name, parameter.default is not parameter.empty, owner
        )
        for parameter in parameters
    ]


def _read(
    sources: Sequence[object], auto_configurations: Sequence[AutoConfiguration], assembly: Assembly
) -> list[Candidate | ConfigurationSource]:
    instance_types = [name for auto in auto_configurations for name in auto.mark.instances]
    listed = _read_each((source for source in sources if not isinstance(source, Scan)), instance_types, assembly)
    known = [candidate.definition.target for source in listed for candidate in candidates_of(source)]
    known += [*sources, *(auto.target for auto in auto_configurations)]
    scanned = read_scanned(import_scanned(sources), known, instance_types, assembly.warnings)
    # The order of scanned modules is an accident of their names, so conditions on components wait for the others.
    return [*listed, *sorted(_read_each(scanned, instance_types, assembly), key=_looks_at_components)]


def _looks_at_components(source: Candidate | ConfigurationSource) -> bool:
    return any(
        condition.late for declaration in (source, *candidates_of(source)) for condition in declaration.conditions
    )


def _read_each(
    sources: Iterable[object], instance_types: Sequence[str], assembly: Assembly
) -> list[Candidate | ConfigurationSource]:
    found: list[Candidate | ConfigurationSource] = []
    for source in sources:
        if is_model(source):
            continue
        try:
            found += read_sources([source], instance_types, assembly.warnings)
        except InvalidSourceError as error:
            assembly.problems.append(error)
    return found


def _readable(
    sources: Sequence[object], auto_configurations: Sequence[AutoConfiguration]
) -> list[Candidate | ConfigurationSource]:
    """Read the sources for their property models. Errors in them are reported later, by `assemble`."""
    return _read(sources, auto_configurations, Assembly())


def _note_declarations(source: Candidate | ConfigurationSource, assembly: Assembly) -> None:
    if isinstance(source, ConfigurationSource):
        assembly.conditions += [(source.target, condition) for condition in source.conditions]
    for candidate in candidates_of(source):
        assembly.declared.append(candidate.definition)
        assembly.conditions += [(candidate.definition.target, condition) for condition in candidate.conditions]


def _decide_source(source: Candidate | ConfigurationSource, assembly: Assembly, context: ConditionContext) -> None:
    if isinstance(source, Candidate):
        if source.conditions:
            assembly.conditional.append((source.definition, tuple(source.conditions)))
        _decide(source.definition.name, source, assembly, context)
        assembly.warnings += define_providers(source.definition, assembly.definitions)
        return
    entry = _evaluate_conditions(source.name, source.conditions, context, source.target)
    assembly.report.add(entry)
    if entry.matched:
        assembly.analyzers += _find_marked_methods(source.target, FailureAnalyzerMarker)
    for candidate in source.candidates:
        if conditions := (*source.conditions, *candidate.conditions):
            assembly.conditional.append((candidate.definition, conditions))
        subject = f"{source.name}.{candidate.definition.name}"
        _decide(subject, candidate, assembly, context, blocked_by=None if entry.matched else entry)


def _decide_auto_configuration(auto: AutoConfiguration, assembly: Assembly, context: ConditionContext) -> None:
    entry = _evaluate_conditions(auto.id, auto.mark.conditions, context, auto.target, owner=auto.id)
    assembly.report.add(entry)
    blocked_by = None if entry.matched else entry
    configuration, *beans = read_beans(auto.target, auto.id)
    if not blocked_by:
        _define(configuration, assembly)
        assembly.analyzers += _find_marked_methods(auto.target, FailureAnalyzerMarker)
        assembly.requirement_readers += _find_marked_methods(auto.target, RequirementReaderMarker)
        assembly.checks += _find_marked_methods(auto.target, ConfigurationCheckMarker)
    for candidate in beans:
        _decide(f"{auto.id}.{candidate.definition.name}", candidate, assembly, context, blocked_by=blocked_by)


def _decide(
    subject: str,
    candidate: Candidate,
    assembly: Assembly,
    context: ConditionContext,
    blocked_by: ReportEntry | None = None,
) -> None:
    definition = candidate.definition
    if candidate.each and not blocked_by:
        _decide_entries(subject, candidate.completed(), assembly, context)
        return
    conditions = () if blocked_by else candidate.conditions
    entry = _evaluate_conditions(
        subject, conditions, context, definition.target, definition.provides, definition.owner, blocked_by
    )
    if entry.matched and candidate.late is not None:
        outcome = candidate.late(context)
        if outcome.matched:
            assembly.report.add(replace(entry, outcomes=(*entry.outcomes, outcome)))
            assembly.late.append(candidate)
            return
    if candidate.conditions or blocked_by or definition.owner:
        assembly.report.add(entry)
    if entry.matched:
        _define(candidate.completed(), assembly)


def _decide_entries(subject: str, candidate: Candidate, assembly: Assembly, context: ConditionContext) -> None:
    """Decide about one component for each entry of a section."""
    section = candidate.each
    environment = context.environment
    if isinstance(section, str):
        found = environment.get(section)
        names = list(found) if isinstance(found, Mapping) else []
        shown = section
    else:
        names = list(section(environment))
        shown = getattr(section, "__name__", "names")
    for name in names:
        _decide(f"{subject}.{name}", candidate.of_entry(name), assembly, context)
    if not names:
        definition = candidate.definition
        outcome = Outcome(False, f"each({shown}) found no entry", condition=f"each({shown})")
        assembly.report.add(ReportEntry(subject, (outcome,), definition.target, definition.provides, definition.owner))


def _evaluate_conditions(
    subject: str,
    conditions: Iterable[Condition],
    context: ConditionContext,
    target: object,
    provides: object = None,
    owner: str | None = None,
    blocked_by: ReportEntry | None = None,
) -> ReportEntry:
    outcomes: list[Outcome] = []
    for condition in in_order(conditions):
        outcomes.append(condition(context))
        if not outcomes[-1].matched and not condition.late:
            break  # the others look at components and cannot change the decision
    return ReportEntry(subject, tuple(outcomes), target, provides, owner, blocked_by)


def _define(candidate: Candidate, assembly: Assembly) -> None:
    definition = candidate.definition
    definitions = assembly.definitions
    if candidate.problem is not None:
        if candidate.is_dispensable:
            assembly.warnings.append(f"the @bean at {definition.origin} is left out: {candidate.problem}")
        else:
            assembly.problems.append(candidate.problem)
        return
    if definition.kind is FactoryKind.VALUE and _has_instance(definition, definitions.values()):
        return  # it was given twice, for example because one source module imports it from another
    taken = definitions.get(definition.name)
    is_users = not is_ours(definition)
    namesakes = definitions.find_by_alias(definition.name) if is_users else []
    if any(_is_same(existing, definition) for existing in (taken, *namesakes) if existing is not None):
        return  # it was given twice
    if candidate.is_dispensable:
        assembly.dispensable.append(definition.target)
        add_under_free_name(replace(definition, alias=definition.name), definitions)
    elif taken is not None and taken.target in assembly.dispensable:
        add_under_free_name(taken, definitions)
        definitions.add(definition)
    elif not (candidate.is_named and is_users):
        add_under_free_name(definition, definitions)
    elif taken is not None and is_ours(taken):  # it gives up its name
        add_under_free_name(taken, definitions)
        definitions.add(definition)
    elif (other := taken or next(iter(namesakes), None)) is None:
        definitions.add(definition)
    elif (problem := add_namesake(definition, other, definitions)) is not None:
        assembly.problems.append(problem)


def _is_same(one: Definition, other: Definition) -> bool:
    return one.target is other.target and other.kind is not FactoryKind.VALUE and one.provides == other.provides


def _has_instance(definition: Definition, others: Iterable[Definition]) -> bool:
    """Return whether another definition has the same instance."""
    instance = definition.factory()
    return any(
        other.kind is FactoryKind.VALUE and other.target is definition.target and other.factory() is instance
        for other in others
    )


def _drop_excluded(
    candidates: Sequence[AutoConfiguration], excluded: Sequence[str], report: ConditionReport
) -> list[AutoConfiguration]:
    known = [candidate.id for candidate in candidates]
    for unknown in (name for name in excluded if name not in known):
        raise UnknownExclusionError(unknown, known)
    report.exclusions = tuple(excluded)
    return [candidate for candidate in candidates if candidate.id not in excluded]


def _bind_properties(assembly: Assembly, environment: Environment) -> None:
    """Define a component for every property model that another component or a handler requires."""
    definitions = assembly.definitions
    for model in _collect_models(definitions.values(), assembly.requirements):
        if not any(
            definition.provides is model and definition.kind is not FactoryKind.PROVIDER
            for definition in definitions.providing(model)
        ):
            properties = Definition(
                name=snake_case(model.__name__),
                provides=model,
                factory=partial(environment.bind, model),
                kind=FactoryKind.PROPERTIES,
                target=model,
            )
            add_under_free_name(properties, definitions)


def _override(assembly: Assembly, overrides: Mapping[Any, object]) -> None:
    """Replace the components of a type by an instance, so that the originals are never created."""
    for wanted, value in overrides.items():
        if isinstance(wanted, str):
            replaced = [
                definition
                for definition in assembly.definitions.values()
                if wanted in (definition.name, definition.alias)
            ]
        else:
            replaced = assembly.definitions.providing(wanted)
            if not isinstance(unwrap(wanted)[0], type):  # `Repository[User]` leaves other repositories as they are
                replaced = best_fitting(replaced, wanted)
                replaced = [definition for definition in replaced if definition.fit(wanted) is not Fit.OPEN]
        if not replaced and isinstance(wanted, str):
            raise UnknownOverrideError(wanted, assembly.definitions)
        if not replaced:
            name = snake_case(
                "".join(map(str.title, re.findall(r"\w+", type_name(wanted))))
                if get_origin(wanted)
                else type_name(wanted)
            )
            add_under_free_name(value_definition(name, value, wanted), assembly.definitions)
        for definition in replaced:
            assembly.overridden.add(definition.name)
            assembly.definitions[definition.name] = replace(
                definition,
                factory=_make_constant_factory(value),
                kind=FactoryKind.VALUE,
                parameters=(),
                scope="application",
            )


def _make_constant_factory(value: object) -> Callable[[], object]:
    return lambda: value


def _find_marked_methods(target: type, kind: type[Any]) -> list[Callable[..., Any]]:
    """Return the marked methods of a class, bound to an instance that was created without ``__init__``.

    They must work before any component exists.
    """
    methods = [member for member in _marked_members(target) if marker_of(member, kind)]
    if not methods:
        return []
    instance: object = object.__new__(target)
    return [method.__get__(instance) for method in methods]


@cached_by_class
def _marked_members(target: type) -> tuple[Any, ...]:
    """Return the members of a class that have another marker than `@bean`."""
    members = (attribute for base in reversed(target.__mro__[:-1]) for attribute in vars(base).values())
    return tuple(
        member for member in members if not all(isinstance(marker, BeanMarker) for marker in markers_of(member))
    )


def _list_required_types(assembly: Assembly) -> Iterator[Any]:
    """Return the types of the components that other components and handlers require."""
    parameters = _collect_parameters(assembly.definitions.values(), assembly.requirements)
    return iter({id(wanted): wanted for parameter in parameters for wanted in parameter.types}.values())


def _find_package(target: object) -> str:
    """Return the package of a class or function. The sub-packages of a framework package count as that package."""
    return _package_of_module(str(getattr(target, "__module__", "")))


@lru_cache(maxsize=1_024)
def _package_of_module(module: str) -> str:
    parts = module.split(".")[:-1]
    return ".".join(parts[:2] if parts[:1] == __name__.split(".")[:1] else parts)


@cache
def _returned(factory: Any) -> frozenset[str]:
    """Return the words of a factory's return annotation, among them the name of its class."""
    return frozenset(re.findall(r"\w+", str(read_annotations(factory).get("return"))))


def _collect_models(
    definitions: Iterable[Definition], requirements: Iterable[Requirement]
) -> dict[type[ConfigProperties], None]:
    """Return the property models that components and handlers require."""
    return {
        wanted: None
        for parameter in _collect_parameters(definitions, requirements)
        for wanted in parameter.types
        if is_model(wanted)
    }


def _collect_parameters(definitions: Iterable[Definition], requirements: Iterable[Requirement]) -> list[Parameter]:
    return [
        *(parameter for definition in definitions for parameter in definition.parameters),
        *(requirement.parameter for requirement in requirements),
    ]


@cached_by_class
def _models_in_hints(target: type) -> tuple[type[ConfigProperties], ...]:
    """Return the property models in the type hints of a class, without loading the other types."""
    models: list[type[ConfigProperties]] = []
    members = (
        getattr(attribute, "__func__", attribute) for base in target.__mro__[:-1] for attribute in vars(base).values()
    )
    for function in (inspect.unwrap(member) for member in members if isinstance(member, FunctionType)):
        for hint in read_annotations(function).values():
            words = re.findall(r"\w+", hint) if isinstance(hint, str) else ()
            models += filter(is_model, (hint, *get_args(hint), *(function.__globals__.get(word) for word in words)))
    return tuple(models)


def _is_model_of(module: ModuleType, candidate: object) -> bool:
    return issubclass(type(candidate), type) and is_model(candidate) and candidate.__module__ == module.__name__
