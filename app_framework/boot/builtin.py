"""The components of every application without any starter: health, metrics, watchdog, logging and actuator.

Each bean is left out if the user defines one of its type. Any package can add components of type `Endpoint`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping

from app_framework._internal.clock import Clock
from app_framework.boot.actuator.endpoint import Endpoint
from app_framework.boot.actuator.endpoints import (
    ConfigPropsEndpoint,
    EnvEndpoint,
    HealthEndpoint,
    LoggersEndpoint,
    MetricsEndpoint,
    PrometheusEndpoint,
    ScheduledTasksEndpoint,
    StartupEndpoint,
    TasksEndpoint,
)
from app_framework.boot.actuator.info import InfoContributor, InfoEndpoint
from app_framework.boot.actuator.logs import LogsEndpoint
from app_framework.boot.actuator.mappings import MappingsEndpoint, RouteMappings
from app_framework.boot.actuator.registry import EndpointAccess, EndpointRegistry
from app_framework.boot.actuator.wiring import BeansEndpoint, ConditionsEndpoint
from app_framework.boot.config.app_properties import AppProperties
from app_framework.boot.config.environment import Environment
from app_framework.boot.context import ApplicationContext
from app_framework.boot.decorators import BackgroundTaskMarker, auto_configuration, bean
from app_framework.boot.events import Events
from app_framework.boot.graph.conditions import on_missing_component, on_module, on_property
from app_framework.boot.management.availability import Availability
from app_framework.boot.management.builtin_health import (
    DiskSpaceHealth,
    LivenessStateHealth,
    PingHealth,
    ReadinessStateHealth,
)
from app_framework.boot.management.checks import exposure_of, groups_of, indicator_settings, whole_of
from app_framework.boot.management.health import CompositeHealth, HealthContributor, HealthIndicator, contributor_names
from app_framework.boot.management.health_metrics import add_disk_metrics, add_health_metrics
from app_framework.boot.management.health_service import HealthService, flatten
from app_framework.boot.management.logs import LoggingSystem, current_logging_system
from app_framework.boot.management.metrics import Metrics
from app_framework.boot.management.process_metrics import add_process_metrics
from app_framework.boot.management.properties import InfoProperties, ManagementProperties, SchedulingProperties
from app_framework.boot.management.redaction import Redactor
from app_framework.boot.management.startup import StartupSteps
from app_framework.boot.management.watchdog import Watchdog
from app_framework.boot.tasks.scheduler import Replicas, Scheduler, TaskClaims
from app_framework.boot.tasks.task_supervisor import TaskSupervisor


@auto_configuration(properties=[ManagementProperties])
class HealthAutoConfiguration:
    """The health service, its own indicators, and those of every package."""

    @bean(on_missing_component(PingHealth))
    def ping_health(self) -> PingHealth:
        """Report UP whenever the application responds."""
        return PingHealth()

    @bean(on_missing_component(DiskSpaceHealth))
    def disk_space_health(self, environment: Environment) -> DiskSpaceHealth:
        """Check the free space on the disks of the working folder and of `app.data-dir`."""
        disks = DiskSpaceHealth(environment.directory)
        disks.watch(environment.bind(AppProperties).data_dir)
        return disks

    @bean(on_property("management.endpoint.health.probes.enabled", match_if_missing=True))
    def liveness_state_health(self, availability: Availability) -> LivenessStateHealth:
        """Report whether the process works."""
        return LivenessStateHealth(availability)

    @bean(on_property("management.endpoint.health.probes.enabled", match_if_missing=True))
    def readiness_state_health(self, availability: Availability) -> ReadinessStateHealth:
        """Report whether the application accepts traffic."""
        return ReadinessStateHealth(availability)

    @bean(on_missing_component(HealthService))
    async def health_service(
        self,
        environment: Environment,
        management: ManagementProperties,
        redactor: Redactor,
        indicators: dict[str, HealthIndicator],
        composites: dict[str, CompositeHealth],
    ) -> AsyncIterator[HealthService]:
        """Query all health indicators, named after their components."""
        settings = management.endpoint.health
        all_contributors: dict[str, HealthContributor] = {**indicators, **composites}
        names = contributor_names(all_contributors)
        found = {names[name]: contributor for name, contributor in all_contributors.items()}
        single = indicator_settings(environment, management.health, found)
        enabled = {
            name: contributor for name, contributor in found.items() if name not in single or single[name].enabled
        }
        service = HealthService(
            enabled,
            groups_of(environment, settings, (path for path, _ in flatten(found))),
            whole=whole_of(settings),
            timeout_s=settings.timeout.total_seconds(),
            timeouts_s={
                name: indicator.timeout.total_seconds() for name, indicator in single.items() if indicator.timeout
            },
            slow_s=settings.logging.slow_indicator_threshold.total_seconds(),
            redactor=redactor,
        )
        yield service
        await service.close()


@auto_configuration(properties=[ManagementProperties])
class MetricsAutoConfiguration:
    """The application's meters, and the event loop watchdog, which reports to one of them."""

    @bean(on_missing_component(Metrics))
    def application_metrics(self, management: ManagementProperties) -> Metrics:
        """Hold the application's meters, including those about the process."""
        settings = management.metrics
        metrics = Metrics(
            series_max=settings.max_series,
            tags=settings.tags,
            timer_buckets_s=[bound.total_seconds() for bound in settings.timer_buckets],
        )
        add_process_metrics(metrics)
        return metrics

    @bean(
        on_property("management.watchdog.enabled", match_if_missing=True),
        on_missing_component(Watchdog),
    )
    async def event_loop_watchdog(
        self, management: ManagementProperties, availability: Availability, metrics: Metrics
    ) -> AsyncIterator[Watchdog]:
        """Watch the event loop. The watchdog stops after all components that were created later have been closed."""
        settings = management.watchdog
        watchdog = Watchdog(
            availability,
            limit_s=settings.lag_limit.total_seconds(),
            interval_s=settings.interval.total_seconds(),
        )
        metrics.gauge("event.loop.lag", lambda: watchdog.lag_s, "Event loop lag.", unit="seconds")
        watchdog.start()
        yield watchdog
        watchdog.stop()


@auto_configuration()
class LoggingAutoConfiguration:
    """The logging of this application and its redactor, as components."""

    @bean(on_missing_component(LoggingSystem))
    def logging_system(self, environment: Environment, context: ApplicationContext) -> Iterator[LoggingSystem]:
        """Return the application's running logging, or one that only sets levels if none runs, as in tests."""
        running = current_logging_system()
        logging = running or LoggingSystem.of(environment, application=context.application_name)
        yield logging
        if running is None:
            logging.stop()

    @bean(on_missing_component(Redactor))
    def redactor(self, logging: LoggingSystem) -> Redactor:
        """Return the redactor that the log uses, so that secrets added later are masked everywhere."""
        return logging.redactor


@auto_configuration(properties=[ManagementProperties, InfoProperties])
class ActuatorAutoConfiguration:
    """The actuator's endpoints, and the registry that decides which are exposed."""

    @bean
    def health_endpoint(self, service: HealthService, management: ManagementProperties) -> HealthEndpoint:
        """Provide the ``health`` endpoint."""
        settings = management.endpoint.health
        return HealthEndpoint(service, settings.show_details, settings.show_components, frozenset(settings.roles))

    @bean
    def info_endpoint(
        self, context: ApplicationContext, info: InfoProperties, contributors: list[InfoContributor]
    ) -> InfoEndpoint:
        """Provide the ``info`` endpoint."""
        version = context.environment.get("app.version")
        application = {"name": context.application_name, "version": version, "node": context.node_name}
        starters = [
            {"name": line.name, "version": line.version, "enabled": line.on, "reason": line.reason}
            for line in context.starter_lines()
        ]
        return InfoEndpoint(application, starters, info.info, contributors)

    @bean
    def beans_endpoint(self, context: ApplicationContext) -> BeansEndpoint:
        """Provide the ``beans`` endpoint."""
        return BeansEndpoint(context)

    @bean
    def conditions_endpoint(self, context: ApplicationContext) -> ConditionsEndpoint:
        """Provide the ``conditions`` endpoint."""
        installed = [configuration.id for configuration in context.installed.auto_configurations]
        return ConditionsEndpoint(context.application_name, context.conditions, installed)

    @bean
    def configprops_endpoint(
        self, context: ApplicationContext, management: ManagementProperties
    ) -> ConfigPropsEndpoint:
        """Provide the ``configprops`` endpoint."""
        settings = management.endpoint.configprops
        return ConfigPropsEndpoint(
            context.application_name, context.environment, settings.show_values, frozenset(settings.roles)
        )

    @bean
    def env_endpoint(self, environment: Environment, management: ManagementProperties) -> EnvEndpoint:
        """Provide the ``env`` endpoint."""
        settings = management.endpoint.env
        return EnvEndpoint(environment, settings.show_values, frozenset(settings.roles))

    @bean
    def loggers_endpoint(self, logging: LoggingSystem) -> LoggersEndpoint:
        """Provide the ``loggers`` endpoint."""
        return LoggersEndpoint(logging)

    @bean
    def latest_logs_endpoint(self, logging: LoggingSystem) -> LogsEndpoint:
        """Provide the ``logs`` endpoint."""
        return LogsEndpoint(logging)

    @bean
    def metrics_endpoint(self, metrics: Metrics, health: HealthService, disks: DiskSpaceHealth) -> MetricsEndpoint:
        """Provide the ``metrics`` endpoint, and the meters that are measured when it or ``prometheus`` is read."""
        add_health_metrics(metrics, health)
        add_disk_metrics(metrics, disks)
        return MetricsEndpoint(metrics)

    @bean(on_module("prometheus_client"))
    def prometheus_endpoint(self, metrics: Metrics) -> PrometheusEndpoint:
        """Provide the ``prometheus`` endpoint if `prometheus_client` is installed."""
        return PrometheusEndpoint(metrics)

    @bean
    def route_mappings(self) -> RouteMappings:
        """Hold the function by which the web server lists its routes."""
        return RouteMappings()

    @bean
    def mappings_endpoint(self, context: ApplicationContext, mappings: RouteMappings) -> MappingsEndpoint:
        """Provide the ``mappings`` endpoint."""
        return MappingsEndpoint(context.application_name, mappings)

    @bean
    def startup_endpoint(self, steps: StartupSteps) -> StartupEndpoint:
        """Provide the ``startup`` endpoint."""
        return StartupEndpoint(steps)

    @bean
    def tasks_endpoint(self, supervisor: TaskSupervisor) -> TasksEndpoint:
        """Provide the ``tasks`` endpoint."""
        return TasksEndpoint(supervisor)

    @bean(on_missing_component(EndpointRegistry))
    def endpoint_registry(
        self,
        environment: Environment,
        management: ManagementProperties,
        endpoints: list[Endpoint],
        logs: LogsEndpoint,
        redactor: Redactor,
    ) -> EndpointRegistry:
        """Decide which endpoints are exposed, and handle their requests."""
        access = management.endpoints.access
        probes = management.endpoint.health.probes
        registry = EndpointRegistry(
            endpoints,
            base_path=management.endpoints.web.base_path,
            exposure=exposure_of(environment, management, (endpoint.id for endpoint in endpoints)),
            access=EndpointAccess(access.default, access.max_permitted, management.endpoint.accesses()),
            additional_paths=PROBE_PATHS if probes.enabled and probes.add_additional_paths else {},
            redactor=redactor,
        )
        if logs not in registry.exposed:
            logs.stop_recording()
        return registry


PROBE_PATHS: Mapping[str, tuple[str, str]] = {
    "/livez": ("health", "liveness"),
    "/readyz": ("health", "readiness"),
}


@auto_configuration(properties=[SchedulingProperties])
class SchedulingAutoConfiguration:
    """The scheduler of `@scheduled` methods with its endpoint, and the supervisor of background tasks."""

    @bean(on_missing_component(Scheduler))
    def scheduler(
        self,
        context: ApplicationContext,
        clock: Clock,
        events: Events,
        metrics: Metrics | None,
        claims: TaskClaims | None,
        scheduling: SchedulingProperties,
        replicas: Replicas | None = None,
    ) -> Scheduler:
        """Run `@scheduled` methods while the application is ready."""
        return Scheduler(
            context.scheduled_tasks,
            clock,
            events,
            metrics,
            claims,
            enabled=scheduling.enabled,
            replicas=replicas,
            is_worker=context.is_worker,
        )

    @bean(on_missing_component(TaskSupervisor))
    def background_tasks(
        self, context: ApplicationContext, clock: Clock, events: Events, metrics: Metrics | None
    ) -> TaskSupervisor:
        """Run `@background_task` methods until the application stops."""
        return TaskSupervisor(
            lambda: context.marked_methods(BackgroundTaskMarker),
            clock,
            events,
            lambda: context.request_stop(exit_code=1),
            metrics,
        )

    @bean
    def scheduled_tasks_endpoint(self, scheduler: Scheduler) -> ScheduledTasksEndpoint:
        """Provide the ``scheduledtasks`` endpoint."""
        return ScheduledTasksEndpoint(scheduler)


BUILTIN_AUTO_CONFIGURATIONS: tuple[type, ...] = (
    ActuatorAutoConfiguration,
    HealthAutoConfiguration,
    LoggingAutoConfiguration,
    MetricsAutoConfiguration,
    SchedulingAutoConfiguration,
)
"""The framework's own auto-configurations, which are evaluated before those of starters."""
