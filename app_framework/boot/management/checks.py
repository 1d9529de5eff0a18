"""Checks the names of endpoints and health indicators in ``management``, which are known only after the assembly."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping

from app_framework.boot.actuator.registry import Exposure
from app_framework.boot.config.environment import Environment
from app_framework.boot.config.errors import ConfigProblem, ConfigurationError
from app_framework.boot.management.health import HTTP_STATUSES, Status
from app_framework.boot.management.health_service import HealthGroup
from app_framework.boot.management.properties import (
    EndpointsByIdProperties,
    HealthEndpointProperties,
    HealthGroupProperties,
    HealthIndicatorProperties,
    ManagementProperties,
    StatusProperties,
)
from app_framework.errors import near_matches

_log = logging.getLogger(__name__)

PROBES: Mapping[str, str] = {"liveness": "livenessState", "readiness": "readinessState"}
"""The predefined health groups, each with its only indicator."""


def exposure_of(environment: Environment, settings: ManagementProperties, ids: Iterable[str]) -> Exposure:
    """Return which endpoints are exposed.

    Raises:
        ConfigurationError: when an id does not exist.
    """
    web = settings.endpoints.web.exposure
    known = sorted(ids)
    problems = [
        problem
        for kind, names in (("include", web.include), ("exclude", web.exclude))
        for problem in _report_unknown_names(
            environment, f"management.endpoints.web.exposure.{kind}", names, known, _describe_unknown_endpoint
        )
    ]
    if problems:
        raise ConfigurationError(problems)
    return Exposure(tuple(web.include), tuple(web.exclude))


def groups_of(
    environment: Environment, settings: HealthEndpointProperties, paths: Iterable[str]
) -> dict[str, HealthGroup]:
    """Return the health groups by name.

    Args:
        environment: has the place where a wrong name was written.
        settings: the configured groups.
        paths: the existing indicators.

    Raises:
        ConfigurationError: when a group names an indicator that does not exist.
    """
    found = {name: HealthGroup(include=(PROBES[name],)) for name in PROBES if settings.probes.enabled}
    for name, group in settings.group.items():
        found[name] = _build_group(name, group, settings.status)
    if settings.validate_group_membership:
        _check_members(environment, settings.group, frozenset(_add_parents(paths)))
    return found


def whole_of(settings: HealthEndpointProperties) -> HealthGroup:
    """Return the settings for combining all indicators into the overall status."""
    return HealthGroup(status_order=tuple(settings.status.order), http_statuses=_map_http_statuses(settings.status))


def indicator_settings(
    environment: Environment, settings: Mapping[str, HealthIndicatorProperties], names: Iterable[str]
) -> dict[str, HealthIndicatorProperties]:
    """Return the settings of existing indicators. Names match regardless of case: ``diskspace`` is ``diskSpace``.

    Raises:
        ConfigurationError: when a name is similar to that of an indicator, but not equal.
    """
    known = {_fold_name(name): name for name in names}
    found: dict[str, HealthIndicatorProperties] = {}
    problems = []
    for name, value in settings.items():
        if _fold_name(name) in known:
            found[known[_fold_name(name)]] = value
        elif near := near_matches(name, known.values()):
            problems.append(
                _describe_unknown_indicator(environment, f"management.health.{name}", name, near, known.values())
            )
        else:
            # The indicator may belong to a starter that is switched off.
            _log.warning("management.health.%s: there is no health indicator of this name", name)
    if problems:
        raise ConfigurationError(problems)
    return found


def _build_group(name: str, group: HealthGroupProperties, whole: StatusProperties) -> HealthGroup:
    status = whole if group.status is None else group.status
    include = group.include if group.include is not None else [PROBES.get(name, "*")]
    return HealthGroup(
        include=tuple(include),
        exclude=tuple(group.exclude),
        status_order=tuple(status.order),
        http_statuses=_map_http_statuses(status),
        show_details=group.show_details,
        show_components=group.show_components,
        roles=None if group.roles is None else frozenset(group.roles),
    )


def _map_http_statuses(status: StatusProperties) -> dict[Status, int]:
    """Return the HTTP status for each health status. Unconfigured ones keep their default, so DOWN is never 200."""
    return {**HTTP_STATUSES, **status.http_mapping}


def _check_members(
    environment: Environment, groups: Mapping[str, HealthGroupProperties], known: frozenset[str]
) -> None:
    problems = []
    for name, group in groups.items():
        for kind, members in (("include", group.include or []), ("exclude", group.exclude)):
            key = f"management.endpoint.health.group.{name}.{kind}"
            problems += _report_unknown_names(environment, key, members, sorted(known), _describe_unknown_indicator)
    if problems:
        raise ConfigurationError(problems)


Report = Callable[[Environment, str, str, tuple[str, ...], Iterable[str]], ConfigProblem]


def _report_unknown_names(
    environment: Environment, key: str, names: Iterable[str], known: list[str], report: Report
) -> list[ConfigProblem]:
    """Report every name in the list at `key` that is neither known nor ``*``."""
    return [
        report(environment, f"{key}[{position}]", name, near_matches(name, known), known)
        for position, name in enumerate(names)
        if name != "*" and name not in known
    ]


def _describe_unknown_endpoint(
    environment: Environment, key: str, name: str, near: tuple[str, ...], known: Iterable[str]
) -> ConfigProblem:
    if name in EndpointsByIdProperties.model_fields:
        action = f"Remove '{name}', or install what it needs: af conditions says why it is off."
        return _make_problem(environment, key, f"the endpoint '{name}' is off in this application", (), action)
    return _make_problem(environment, key, f"there is no endpoint '{name}'", near, _advice(name, near, known))


def _describe_unknown_indicator(
    environment: Environment, key: str, name: str, near: tuple[str, ...], known: Iterable[str]
) -> ConfigProblem:
    return _make_problem(environment, key, f"there is no health indicator '{name}'", near, _advice(name, near, known))


def _make_problem(
    environment: Environment, key: str, message: str, near: tuple[str, ...], action: str
) -> ConfigProblem:
    where = key.partition("[")[0]
    return ConfigProblem("unknown-name", f"{where}: {message}", environment.origin(key), near, action, key=key)


def _advice(name: str, near: tuple[str, ...], known: Iterable[str]) -> str:
    if near:
        return f"Write '{near[0]}' instead of '{name}'."
    return f"Remove '{name}'; there are: {', '.join(sorted(known))}."


def _add_parents(paths: Iterable[str]) -> list[str]:
    """Return the paths, and those of the composites that contain them, which can be named too."""
    found = []
    for path in paths:
        steps = path.split("/")
        found += ["/".join(steps[:length]) for length in range(1, len(steps) + 1)]
    return found


def _fold_name(name: str) -> str:
    return name.lower().replace("-", "").replace("_", "")
