"""The actuator endpoints of every application: configuration, health, loggers, metrics, startup, tasks.

Configured values are hidden unless ``show-values`` allows them. Secrets are always hidden.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from app_framework._internal.concurrency.late_imports import import_in_thread
from app_framework.boot.actuator.endpoint import (
    Endpoint,
    EndpointRequest,
    EndpointResponse,
    InvalidBodyError,
    Show,
    UnknownNameError,
)
from app_framework.boot.config.bound_values import plain_output
from app_framework.boot.config.environment import Environment, UnknownPropertyError
from app_framework.boot.config.errors import ConfigurationError
from app_framework.boot.config.masking import MASK
from app_framework.boot.config.properties import ConfigProperties, prefix_of
from app_framework.boot.management.health_service import HealthGroup, HealthReport, HealthService
from app_framework.boot.management.log_format import LEVELS
from app_framework.boot.management.logs import LoggingSystem
from app_framework.boot.management.meters import Meter, Sample
from app_framework.boot.management.metrics import Metrics
from app_framework.boot.management.startup import StartupSteps
from app_framework.boot.management.tasks import describe_tasks, describe_threads
from app_framework.boot.tasks.scheduler import ScheduledTask, Scheduler
from app_framework.boot.tasks.task_supervisor import TaskSupervisor

Path = tuple[str | int, ...]


@dataclass(eq=False, repr=False)
class EnvEndpoint(Endpoint):
    """Shows the configuration sources, the strongest first, or with ``?by=key`` the values of each key."""

    id = "env"
    selectors = "key"

    environment: Environment
    show_values: Show  # which callers see values
    roles: frozenset[str]  # the roles that authorize callers; empty for every authenticated caller

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return all sources, or all settings of one key."""
        shown = request.may_see(self.show_values, self.roles)
        if request.selector:
            return EndpointResponse(self._profiles() | self._one(request.selector, shown))
        if "by" in request.query:
            if list(request.query["by"]) != ["key"]:
                raise InvalidBodyError("settings can only be grouped with by=key")
            return EndpointResponse(self._profiles() | {"showsValues": shown, "properties": self._group_by_key(shown)})
        sources = [
            {
                "name": source.name,
                "properties": {
                    key: {"value": self._value(key, value, shown), "origin": str(origin)}
                    for key, value, origin in source.entries()
                },
            }
            for source in self.environment.sources
        ]
        return EndpointResponse(self._profiles() | {"propertySources": sources})

    def _profiles(self) -> dict[str, object]:
        return {
            "activeProfiles": list(self.environment.active_profiles),
            "defaultProfiles": list(self.environment.default_profiles),
        }

    def _group_by_key(self, shown: bool) -> dict[str, object]:
        """Return the values of each key: the one that applies, and then those that it overrides."""
        sources = {source.name for source in self.environment.sources}
        return {
            key: [
                {
                    "value": _mask_unless_shown(setting.value, shown),
                    "written": _mask_unless_shown(setting.written, shown),
                    "origin": str(setting.origin),
                    "default": setting.source not in sources,
                }
                for setting in settings
            ]
            for key, settings in sorted(self.environment.explain_all().items())
        }

    def _one(self, key: str, shown: bool) -> dict[str, object]:
        try:
            settings = self.environment.explain(key)
        except UnknownPropertyError as error:
            raise UnknownNameError("property", key, error.near) from error
        if not settings:
            raise UnknownNameError("value of the property", key)
        described = [
            {
                "name": setting.source,
                "property": {"value": _mask_unless_shown(setting.value, shown), "origin": str(setting.origin)},
            }
            for setting in settings
        ]
        winner = settings[0]
        return {
            "property": {"source": winner.source, "value": _mask_unless_shown(winner.value, shown)},
            "propertySources": described,
        }

    def _value(self, key: str, value: object, shown: bool) -> object:
        return _mask_unless_shown(self.environment.mask(key, value), shown)


@dataclass(eq=False, repr=False)
class ConfigPropsEndpoint(Endpoint):
    """Shows the property models with their values."""

    id = "configprops"
    selectors = "prefix"

    application: str  # the application's name
    environment: Environment
    show_values: Show  # which callers see values
    roles: frozenset[str]  # the roles that authorize callers; empty for every authenticated caller

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return all models, or those with one prefix."""
        shown = request.may_see(self.show_values, self.roles)
        wanted = request.selector
        models = [model for model in self.environment.models if wanted is None or _is_below(model, wanted)]
        if wanted and not models:
            known = (prefix_of(model) for model in self.environment.models)
            raise UnknownNameError("prefix", wanted, known)
        beans = {_make_bean_name(model): described for model in models if (described := self._model(model, shown))}
        return EndpointResponse({"contexts": {self.application: {"beans": beans}}})

    def _model(self, model: type[ConfigProperties], shown: bool) -> dict[str, object]:
        """Return the properties of one model, or nothing if a required one is not set."""
        try:
            properties = self.environment.bind(model)
        except ConfigurationError:
            return {}
        try:
            bound: object = properties.model_dump(mode="json", by_alias=True)
        except Exception:  # a value without a JSON form, or any error of a user's computed field or serializer
            bound = plain_output(properties)
        prefix = prefix_of(model)
        path: Path = tuple(prefix.split(".")) if prefix else ()
        return {
            "prefix": prefix,
            "properties": _replace_leaves(
                bound, path, lambda value, at: _mask_unless_shown(self.environment.mask(at, value), shown)
            ),
            "inputs": _replace_leaves(bound, path, lambda _, at: self._input(at, shown)),
        }

    def _input(self, path: Path, shown: bool) -> object:
        """Return a configured value as written, with its origin. Defaults are left out."""
        if not self.environment.contains(path):
            return {}
        written = self.environment.mask(path, self.environment.get(path))
        return {"value": _mask_unless_shown(written, shown), "origin": str(self.environment.origin(path))}


def _replace_leaves(value: object, path: Path, replace: Callable[[object, Path], object]) -> object:
    """Return nested values with each innermost one replaced."""
    if isinstance(value, Mapping) and value:
        return {key: _replace_leaves(inner, (*path, key), replace) for key, inner in value.items()}
    if isinstance(value, list) and value:
        return [_replace_leaves(inner, (*path, number), replace) for number, inner in enumerate(value)]
    return replace(value, path)


def _mask_unless_shown(value: object, shown: bool) -> object:
    if shown or value is None or value in ({}, []):
        return value
    return MASK


def _is_below(model: type[ConfigProperties], prefix: str) -> bool:
    return f"{prefix_of(model)}.".startswith(prefix.rstrip(".") + ".")


def _make_bean_name(model: type[ConfigProperties]) -> str:
    """Return the name that Spring gives to such a bean: prefix and class."""
    return f"{prefix_of(model)}-{model.__module__}.{model.__qualname__}"


@dataclass(eq=False, repr=False)
class HealthEndpoint(Endpoint):
    """Shows the results of the health service: the status to everybody, the rest to callers whom the settings allow."""

    id = "health"
    selectors = "path"

    service: HealthService
    show_details: Show  # which callers see details
    show_components: Show | None  # which callers see components; None for the same as details
    roles: frozenset[str]  # the roles that authorize callers; empty for every authenticated caller

    async def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the overall health, or that of ``{indicator}``, ``{group}`` or ``{group}/{indicator}``."""
        selector = (request.selector or "").strip("/")
        group, path = self._split(selector)
        details, components = self._visible(request, self.service.group(group))
        if path and not components:
            raise UnknownNameError("health component", selector)
        report = await self.service.check(path, group)
        if report is None:
            raise UnknownNameError("health component", selector, (*self.service.groups, *self.service.names))
        return EndpointResponse(_serialize_health(report, details, components), report.http_status)

    def _split(self, selector: str) -> tuple[str | None, str]:
        head, _, rest = selector.partition("/")
        return (head, rest) if head in self.service.groups else (None, selector)

    def _visible(self, request: EndpointRequest, group: HealthGroup) -> tuple[bool, bool]:
        """Return whether this caller sees details, and whether components, of this group."""
        roles = self.roles if group.roles is None else group.roles
        show_details = self.show_details if group.show_details is None else Show(group.show_details)
        own_components = self.show_components if group.show_components is None else Show(group.show_components)
        show_components = show_details if own_components is None else own_components
        return request.may_see(show_details, roles), request.may_see(show_components, roles)


def _serialize_health(report: HealthReport, details: bool, components: bool) -> dict[str, object]:
    found: dict[str, object] = {"status": report.status.value}
    if report.groups:
        found["groups"] = list(report.groups)
    if components and report.components:
        found["components"] = {
            name: _serialize_health(member, details, components) for name, member in report.components.items()
        }
    if details and report.details:
        found["details"] = dict(report.details)
    return found


class LoggersEndpoint(Endpoint):
    """Shows the levels of this application's loggers and groups."""

    id = "loggers"
    selectors = "name"
    writable = True

    def __init__(self, logging: LoggingSystem) -> None:
        self._logging = logging

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return all loggers, or one logger or group. Any logger name is accepted."""
        if not request.selector:
            return EndpointResponse(self._logging.describe())
        if request.selector in self._logging.groups:
            return EndpointResponse(self._logging.describe_group(request.selector))
        return EndpointResponse(self._logging.describe_logger(request.selector))

    def write(self, request: EndpointRequest) -> EndpointResponse:
        """Set a level with ``{"configuredLevel": "DEBUG"}``, or remove it with null."""
        if not request.selector:
            raise InvalidBodyError("name a logger: POST …/loggers/{name}")
        body = request.body
        if not isinstance(body, dict) or not body.keys() <= {"configuredLevel"} or "configuredLevel" in request.query:
            raise InvalidBodyError('the body is {"configuredLevel": "DEBUG"}, or null for the level')
        level = body.get("configuredLevel")
        if level is not None and not isinstance(level, str):
            raise InvalidBodyError(f"a level is one of {', '.join(LEVELS)}, or null")
        try:
            self._logging.set_level(request.selector, level)
        except ValueError as error:
            raise InvalidBodyError(f"{level!r} {error}") from error
        return EndpointResponse(status=204)


class MetricsEndpoint(Endpoint):
    """Lists the meters, or shows the totals of one meter, filtered by ``?tag=key:value`` and split ``by=key``."""

    id = "metrics"
    selectors = "name"

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics

    async def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the names of all meters, or the meter with the requested name."""
        if not request.selector:
            return EndpointResponse({"names": list(self._metrics.names)})
        meter = self._metrics.find(request.selector)
        if meter is None:
            raise UnknownNameError("meter", request.selector, self._metrics.names)
        await self._metrics.refresh(meter.name)
        wanted = _parse_tags(request.query.get("tag", ()))
        samples = [sample for sample in meter.samples() if _has_tags(sample, wanted)]
        if not samples and wanted:
            tags = ", ".join(f"{key}:{value}" for key, value in wanted.items())
            raise UnknownNameError(f"value of the meter {meter.name} tagged", tags)
        described = _serialize_meter(meter, samples, wanted)
        if keys := request.query.get("by"):
            described["groups"] = _group_samples(meter, samples, list(dict.fromkeys(keys)))
        return EndpointResponse(described)


class PrometheusEndpoint(Endpoint):
    """Shows every meter in the text format of Prometheus."""

    id = "prometheus"

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics

    async def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return all meters in this format."""
        await import_in_thread("prometheus_client")
        await self._metrics.refresh()
        text, media_type = self._metrics.prometheus_text()
        return EndpointResponse(text=text, media_type=media_type)


def _parse_tags(given: Iterable[str]) -> dict[str, str]:
    tags = {}
    for tag in given:
        key, colon, value = tag.partition(":")
        if not colon or not key:
            raise InvalidBodyError(f"a tag is written key:value, not {tag!r}")
        tags[key] = value
    return tags


def _has_tags(sample: Sample, wanted: dict[str, str]) -> bool:
    return all(sample.labels.get(key) == value for key, value in wanted.items())


def _serialize_meter(meter: Meter, samples: list[Sample], wanted: dict[str, str]) -> dict[str, object]:
    totals: dict[str, list[float]] = {}
    available: dict[str, set[str]] = {}
    for sample in samples:
        totals.setdefault(sample.statistic, []).append(sample.value)
        for key in sample.labels.keys() - wanted.keys():
            available.setdefault(key, set()).add(sample.labels[key])
    return {
        "name": meter.name,
        "description": meter.description or None,
        "baseUnit": meter.unit,
        "measurements": [
            {"statistic": statistic, "value": _total(statistic, values)} for statistic, values in totals.items()
        ],
        "availableTags": [{"tag": key, "values": sorted(available[key])} for key in sorted(available)],
    }


def _group_samples(meter: Meter, samples: list[Sample], keys: list[str]) -> list[dict[str, object]]:
    """Return the totals for each combination of the values of some tags."""
    for key in keys:
        if key not in meter.label_names:
            raise UnknownNameError("tag", key, meter.label_names)
    groups: dict[tuple[str, ...], list[Sample]] = {}
    for sample in samples:
        groups.setdefault(tuple(sample.labels[key] for key in keys), []).append(sample)
    return [
        {
            "tags": dict(zip(keys, values, strict=True)),
            "measurements": _serialize_meter(meter, group, {})["measurements"],
        }
        for values, group in groups.items()
    ]


def _total(statistic: str, values: list[float]) -> float | None:
    """Return the total over all label sets: for a maximum the largest value, and None for NaN, which JSON lacks."""
    total = max(values) if statistic == "MAX" else math.fsum(values)
    return total if math.isfinite(total) else None


class StartupEndpoint(Endpoint):
    """Shows the measured steps of the start."""

    id = "startup"

    def __init__(self, steps: StartupSteps) -> None:
        self._steps = steps

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the steps."""
        from app_framework import __version__

        return EndpointResponse({"frameworkVersion": __version__, "timeline": self._steps.to_json()})


class TasksEndpoint(Endpoint):
    """Shows the supervised background tasks, and the asyncio tasks and threads of the process with their stacks."""

    id = "tasks"

    def __init__(self, supervisor: TaskSupervisor) -> None:
        self._supervisor = supervisor

    async def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the tasks. This runs on the event loop, because the tasks of the current loop are shown."""
        background = [{"name": task.name, **task.to_json()} for task in self._supervisor.tasks]
        return EndpointResponse({"background": background, **describe_tasks(), **describe_threads()})


class ScheduledTasksEndpoint(Endpoint):
    """Shows the scheduled tasks of this node."""

    id = "scheduledtasks"

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler

    def read(self, request: EndpointRequest) -> EndpointResponse:
        """Return the tasks, grouped by the kind of their schedule."""
        cron = [_shown(task) for task in self._scheduler.tasks if task.mark.schedule.cron]
        fixed = [_shown(task) for task in self._scheduler.tasks if not task.mark.schedule.cron]
        return EndpointResponse({"cron": cron, "fixedRate": fixed, "fixedDelay": [], "custom": []})


def _shown(task: ScheduledTask) -> dict[str, object]:
    schedule = task.mark.schedule
    shown: dict[str, object] = {"runnable": {"target": task.name}, "runs": task.runs, "failures": task.failures}
    if schedule.every is None:
        shown |= {"expression": schedule.cron, "zone": schedule.zone}
    else:
        shown |= {"interval": round(schedule.every.total_seconds() * 1000)}
    if task.next_due is not None:
        shown["nextExecution"] = {"time": task.next_due.isoformat()}
    if task.last_run is not None:
        status = (
            {"status": "ERROR", "exception": {"message": task.last_error}} if task.last_error else {"status": "SUCCESS"}
        )
        shown["lastExecution"] = {"time": task.last_run.isoformat(), **status}
    if task.last_failure is not None:
        shown["lastFailure"] = {"time": task.last_failure[0].isoformat(), "message": task.last_failure[1]}
    return shown
