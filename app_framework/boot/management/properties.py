"""The sections ``management`` (health, metrics, actuator, watchdog), ``logging`` and ``info``."""

from __future__ import annotations

from datetime import timedelta
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator, WithJsonSchema

from app_framework.boot.actuator.endpoint import Access, Show
from app_framework.boot.config.properties import ConfigPath, ConfigProperties, DataSize, Duration, Field, format_size
from app_framework.boot.management import defaults
from app_framework.boot.management.health import STATUS_ORDER, Status
from app_framework.boot.management.log_format import LEVELS, StructuredFormat, parse_level
from app_framework.boot.management.meters import SERIES_MAX
from app_framework.boot.management.metrics import TIMER_BUCKETS_S, is_label_name


def read_names(value: object) -> object:
    """Return a text such as ``health, info`` as a list."""
    return [name.strip() for name in value.split(",") if name.strip()] if isinstance(value, str) else value


NAMES_SCHEMA = WithJsonSchema({"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]})
Names = Annotated[list[str], BeforeValidator(read_names), NAMES_SCHEMA]
"""A list of names, which can also be written as one text with commas."""


class WebExposureProperties(ConfigProperties):
    """The endpoints that are exposed over HTTP."""

    include: Names = Field(default=["health"], description="Ids of exposed endpoints, or '*' for all.")
    exclude: Names = Field(default=[], description="Ids that are not exposed. Takes precedence over `include`.")


class WebEndpointsProperties(ConfigProperties):
    """The actuator over HTTP."""

    base_path: str = Field(default=defaults.BASE_PATH, description="Path prefix of the endpoints.")
    exposure: WebExposureProperties = WebExposureProperties()


class AccessProperties(ConfigProperties):
    """Access to all endpoints."""

    default: Access = Field(
        default=Access.UNRESTRICTED, description="Access to endpoints without a setting of their own."
    )
    max_permitted: Access = Field(
        default=Access.UNRESTRICTED, description="Upper limit for the access to every endpoint."
    )


class EndpointsProperties(ConfigProperties):
    """Settings for all endpoints."""

    web: WebEndpointsProperties = WebEndpointsProperties()
    access: AccessProperties = AccessProperties()


class EndpointProperties(ConfigProperties):
    """Settings that every endpoint has."""

    access: Access | None = Field(default=None, description="Access to this endpoint: none, read-only, unrestricted.")


class ValuesEndpointProperties(EndpointProperties):
    """An endpoint that shows configured values."""

    show_values: Show = Field(
        default=Show.NEVER,
        description="When values are shown: `never`, `when-authorized` or `always`. Secrets are always masked.",
    )
    roles: Names = Field(
        default=[], description="Roles that count as authorized. If empty, every authenticated caller does."
    )


class StatusProperties(ConfigProperties):
    """The order of health statuses, and their HTTP statuses."""

    order: list[Status] = Field(default=list(STATUS_ORDER), description="Statuses, the most severe first.")
    http_mapping: dict[Status, int] = Field(
        default={Status.DOWN: 503, Status.OUT_OF_SERVICE: 503},
        description="HTTP status for each health status. Default: 200.",
    )


class HealthGroupProperties(ConfigProperties):
    """One group of health indicators."""

    include: Names | None = Field(
        default=None, description="Indicators in the group, or `*` for all. Default: all, except for probes."
    )
    exclude: Names = Field(
        default=[], description="Indicators that are not in the group. Takes precedence over `include`."
    )
    show_details: Show | None = Field(
        default=None, description="When details are shown. Defaults to the endpoint's setting."
    )
    show_components: Show | None = Field(default=None, description="When components are shown. Default: like details.")
    roles: Names | None = Field(
        default=None, description="Roles that count as authorized. Defaults to the endpoint's setting."
    )
    status: StatusProperties | None = Field(
        default=None, description="How the statuses of the indicators are combined. Defaults to the endpoint's setting."
    )


class HealthLoggingProperties(ConfigProperties):
    """The log messages of the health endpoint."""

    slow_indicator_threshold: Duration = Field(
        default=timedelta(seconds=defaults.SLOW_INDICATOR_S),
        description="Duration after which a slow indicator is logged.",
    )


class HealthProbesProperties(ConfigProperties):
    """The health groups ``liveness`` and ``readiness``."""

    enabled: bool = Field(default=True, description="Whether the groups liveness and readiness exist.")
    add_additional_paths: bool = Field(
        default=False, description="Whether they are also available at `/livez` and `/readyz`."
    )


class HealthEndpointProperties(EndpointProperties):
    """The health endpoint."""

    show_details: Show = Field(default=Show.NEVER, description="When details are shown.")
    show_components: Show | None = Field(default=None, description="When components are shown. Default: like details.")
    roles: Names = Field(
        default=[], description="Roles that count as authorized. If empty, every authenticated caller does."
    )
    group: dict[str, HealthGroupProperties] = Field(default={}, description="Groups of indicators, by name.")
    status: StatusProperties = StatusProperties()
    timeout: Duration = Field(
        default=timedelta(seconds=defaults.HEALTH_TIMEOUT_S),
        description="Timeout for an indicator, after which it is DOWN.",
    )
    logging: HealthLoggingProperties = HealthLoggingProperties()
    probes: HealthProbesProperties = HealthProbesProperties()
    validate_group_membership: bool = Field(
        default=True, description="Whether startup fails if a group names an unknown indicator."
    )


class EndpointsByIdProperties(ConfigProperties):
    """One section for each endpoint."""

    beans: EndpointProperties = EndpointProperties()
    conditions: EndpointProperties = EndpointProperties()
    configprops: ValuesEndpointProperties = ValuesEndpointProperties()
    env: ValuesEndpointProperties = ValuesEndpointProperties()
    health: HealthEndpointProperties = HealthEndpointProperties()
    info: EndpointProperties = EndpointProperties()
    loggers: EndpointProperties = EndpointProperties()
    logs: EndpointProperties = EndpointProperties()
    mappings: EndpointProperties = EndpointProperties()
    metrics: EndpointProperties = EndpointProperties()
    prometheus: EndpointProperties = EndpointProperties()
    scheduledtasks: EndpointProperties = EndpointProperties()
    startup: EndpointProperties = EndpointProperties()
    tasks: EndpointProperties = EndpointProperties()

    def accesses(self) -> dict[str, Access]:
        """Return the access of each endpoint for which it is configured."""
        found = {name: getattr(self, name).access for name in type(self).model_fields}
        return {name: access for name, access in found.items() if access is not None}


class HealthIndicatorProperties(ConfigProperties):
    """One health indicator."""

    enabled: bool = Field(default=True, description="Whether the indicator is used.")
    timeout: Duration | None = Field(
        default=None, description="Timeout for the indicator. Defaults to the endpoint's setting."
    )


def _label_names(tags: dict[str, str]) -> dict[str, str]:
    wrong = [name for name in tags if not is_label_name(name)]
    if wrong:
        names = ", ".join(map(repr, wrong))
        raise ValueError(f"cannot hold {names}: labels are made of letters, digits and _, and not called le")
    return tags


class MetricsProperties(ConfigProperties):
    """The application's meters."""

    max_series: int = Field(
        default=SERIES_MAX,
        ge=1,
        description="Maximum number of label sets per meter. Further ones are counted as `other`.",
    )
    tags: Annotated[dict[str, str], AfterValidator(_label_names)] = Field(
        default={}, description="Labels added to every meter in the Prometheus format."
    )
    timer_buckets: list[Duration] = Field(
        default=[timedelta(seconds=bound) for bound in TIMER_BUCKETS_S],
        description="Upper bounds of the buckets of timers.",
    )


class WatchdogProperties(ConfigProperties):
    """The watchdog of the event loop."""

    enabled: bool = Field(default=True, description="Whether a blocked event loop is detected.")
    lag_limit: Duration = Field(
        default=timedelta(seconds=defaults.WATCHDOG_LAG_LIMIT_S),
        description="How long the event loop may be blocked before liveness is BROKEN.",
    )
    interval: Duration = Field(
        default=timedelta(seconds=defaults.WATCHDOG_INTERVAL_S),
        gt=timedelta(0),
        description="Interval between two checks.",
    )


class ManagementProperties(ConfigProperties, prefix="management"):
    """Health, metrics, actuator and watchdog."""

    endpoints: EndpointsProperties = EndpointsProperties()
    endpoint: EndpointsByIdProperties = EndpointsByIdProperties()
    health: dict[str, HealthIndicatorProperties] = Field(
        default={}, description="Settings of single indicators, by name."
    )
    metrics: MetricsProperties = MetricsProperties()
    watchdog: WatchdogProperties = WatchdogProperties()


def _level_tree(value: object) -> object:
    """Check a level, or nested levels of loggers: ``app: {web: debug}`` is ``app.web: debug``."""
    if isinstance(value, dict):
        return {str(name): _check_level_below(str(name), below) for name, below in value.items()}
    parse_level(str(value))
    return str(value)


def _check_level_below(name: str, value: object) -> object:
    try:
        return _level_tree(value)
    except ValueError as error:
        raise ValueError(f"{error} for the logger '{name}' below it") from None


LevelTree = Annotated[
    Any,
    AfterValidator(_level_tree),
    WithJsonSchema({"anyOf": [{"enum": [name.lower() for name in LEVELS]}, {"type": "string"}, {"type": "object"}]}),
]


class LogFileProperties(ConfigProperties):
    """The log file."""

    name: ConfigPath | None = Field(
        default=None,
        description="Log file, written in addition to standard error. A relative path starts at the file that "
        "contains the setting.",
    )
    max_size: DataSize = Field(
        default=format_size(defaults.LOG_FILE_BYTES_MAX), description="Size at which the file is rotated."
    )
    max_history: int = Field(
        default=defaults.LOG_FILE_HISTORY_MAX, ge=1, description="Number of rotated files that are kept."
    )


class StructuredFormatProperties(ConfigProperties):
    """Log formats for machines."""

    console: StructuredFormat | None = Field(default=None, description="Format on standard error. Default: text.")
    file: StructuredFormat | None = Field(default=None, description="Format of the log file. Default: text.")


class StructuredProperties(ConfigProperties):
    """Structured logging."""

    format: StructuredFormatProperties = StructuredFormatProperties()


class LoggingProperties(ConfigProperties, prefix="logging"):
    """Levels, files and formats of the log."""

    level: dict[str, LevelTree] = Field(default={}, description="Level of each logger or group; 'root' for all others.")
    group: dict[str, list[str]] = Field(default={}, description="Groups of loggers, by name.")
    file: LogFileProperties = LogFileProperties()
    structured: StructuredProperties = StructuredProperties()

    def levels(self) -> dict[str, int]:
        """Return the levels as numbers, by logger or group."""
        return _flatten_levels(self.level)


def _flatten_levels(tree: dict[str, object], above: str = "") -> dict[str, int]:
    found: dict[str, int] = {}
    for name, value in tree.items():
        if isinstance(value, dict):
            found.update(_flatten_levels(value, f"{above}{name}."))
        else:
            found[f"{above}{name}"] = parse_level(str(value))
    return found


class SchedulingProperties(ConfigProperties, prefix="scheduling"):
    """Scheduled tasks."""

    enabled: bool = Field(default=True, description="Whether `@scheduled` methods run. Tests switch them off.")


class InfoProperties(ConfigProperties, prefix=""):
    """Additional content of the info endpoint."""

    info: dict[str, Any] = Field(default={}, description="Values that the info endpoint shows.")
