"""Collects the warnings that need the whole application: its sources, its conditions and its configuration."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum

from app_framework.boot.autowiring.forms import alternatives, class_of, unwrap
from app_framework.boot.autowiring.idle_markers import find_dropped_markers
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.config.environment import Environment
from app_framework.boot.config.errors import is_ignored, offer_to_ignore
from app_framework.boot.config.properties import is_model
from app_framework.boot.decorators import ComponentMarker, ScheduledMarker, marked_attributes, marker_of
from app_framework.boot.graph.assembly import Assembly, PlainParameter
from app_framework.boot.graph.conditions import Condition, ProfileCondition, PropertyCondition, list_parts
from app_framework.boot.graph.container import ComponentStore
from app_framework.boot.graph.definition import Definition, FactoryKind, is_ours
from app_framework.boot.graph.scanning import check_exclusions
from app_framework.boot.graph.sources import read_beans
from app_framework.boot.inspection.doubtful_conditions import check_condition
from app_framework.boot.inspection.own_code import Home
from app_framework.boot.inspection.unbound_settings import check_unbound_settings
from app_framework.boot.inspection.unreached import find_unreached, list_package_folders, list_searched_files
from app_framework.boot.starters import AutoConfiguration


def inspect_application(
    home: Home | None,
    sources: Sequence[object],
    starters: Sequence[AutoConfiguration],
    assembly: Assembly,
    environment: Environment,
) -> None:
    """Add the warnings about code to the assembly, and those about settings to the environment.

    Args:
        home: the module of the `Application`; None for a test that lists components without one.
        sources: the user's sources.
        starters: the installed auto-configurations.
        assembly: the components.
        environment: the configuration.

    Raises:
        ConfigurationError: if a module creates a settings object that lacks a configured value.
    """
    definitions = [*assembly.definitions.values(), *assembly.declared]
    conditions = [
        (target, part) for target, condition in _list_conditions(assembly, starters) for part in list_parts(condition)
    ]
    is_whole = home is not None and home.is_project
    for target, condition in conditions:
        if isinstance(condition, PropertyCondition):
            assembly.warnings += check_condition(target, condition, environment, is_whole=is_whole)
    assembly.warnings += _find_uninjected(assembly.plain_parameters, definitions)
    schedules = (
        marker
        for definition in definitions
        for _, marker in marked_attributes(definition.provided_class, ScheduledMarker)
    )
    texts = [str(text) for marker in schedules for text in marker.written.values()]
    profiles = [condition.expression for _, condition in conditions if isinstance(condition, ProfileCondition)]
    assembly.warnings += check_exclusions(sources)
    if home is None:
        environment.check_unread(texts, None, ())
        return
    files = list_searched_files(home, sources, (starter.target for starter in starters), assembly.warnings)
    environment.check_unread(texts, profiles, list_package_folders(home, files))
    assembly.warnings += find_unreached(home, sources, definitions, files)
    check_unbound_settings(files, environment)


def inspect_created(assembly: Assembly, store: ComponentStore, environment: Environment) -> tuple[str, ...]:
    """Return the warnings about what the application's beans have returned, which their hints may not reveal."""
    warnings: list[str] = []
    for name, definition in assembly.definitions.items():
        is_bean = inspect.isroutine(definition.target) and definition.kind is not FactoryKind.VALUE
        if is_bean and not is_ours(definition) and store.has(name):
            component = store.get(name)
            if type(component) is not definition.provided_class:
                warnings += find_dropped_markers(type(component), definition.provided_class)
            required = (requirement for read in assembly.requirement_readers for requirement in read(component))
            plain = [requirement for requirement in required if isinstance(requirement, PlainParameter)]
            warnings += _find_uninjected(plain, assembly.definitions.values())
    return drop_ignored((warning for warning in warnings if warning not in assembly.warnings), environment)


def drop_ignored(warnings: Iterable[str], environment: Environment) -> tuple[str, ...]:
    """Return each warning once, without those that `app.ignore-warnings` silences."""
    ignored = environment.bind(AppProperties).ignore_warnings
    return tuple(warning for warning in dict.fromkeys(warnings) if not is_ignored(warning, ignored))


def _find_uninjected(parameters: Iterable[PlainParameter], definitions: Iterable[Definition]) -> Iterator[str]:
    """Yield a warning for each parameter of a route that has the type of a component, but no `Autowired`."""
    provided = {definition.provided_class for definition in definitions}
    for parameter in parameters:
        for cls in (class_of(unwrap(alternative)[0]) for alternative in alternatives(parameter.type)):
            is_value = cls.__module__.partition(".")[0] in sys.stdlib_module_names or issubclass(cls, Enum)
            if is_model(cls) or marker_of(cls, ComponentMarker) is not None or (cls in provided and not is_value):
                what = "the configured settings" if is_model(cls) else "the component"
                yield (
                    f"the parameter `{parameter.name}` of {parameter.asker} ({parameter.place}) does not receive "
                    f"{what}: FastAPI creates a new {cls.__name__} from what the client sends. "
                    f"Write `{parameter.name}: Autowired[{cls.__name__}]`. {offer_to_ignore(parameter.asker)}"
                )


def _list_conditions(assembly: Assembly, starters: Iterable[AutoConfiguration]) -> Iterator[tuple[object, Condition]]:
    """Yield the conditions of the application and of other people's starters, each with its class or function."""
    yield from assembly.conditions
    for starter in (
        configuration for configuration in starters if not configuration.target.__module__.startswith("app_framework.")
    ):
        yield from ((starter.target, condition) for condition in starter.mark.conditions)
        for bean in read_beans(starter.target, starter.id):
            yield from ((bean.definition.target, condition) for condition in bean.conditions)
