"""The components of the web server: routes, sections of the Studio, ASGI application and server.

Heavy libraries are imported only when a bean needs them, so that a node without the web server does not load them.
"""

from __future__ import annotations

import functools
import logging
import pkgutil
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Sequence
from types import FunctionType
from typing import TYPE_CHECKING, Any

from app_framework._internal.lazy_exports import lazy_exports
from app_framework.backup.autoconfigure import BackupComponents
from app_framework.backup.properties import BackupProperties
from app_framework.boot import (
    ApplicationContext,
    EndpointRegistry,
    Environment,
    Events,
    FailureAnalysis,
    Metrics,
    Requirement,
    auto_configuration,
    bean,
    configuration_check,
    failure_analyzer,
    on_component,
    on_missing_component,
    on_module,
    on_property,
    requirement_reader,
)
from app_framework.boot.actuator import RouteMappings
from app_framework.boot.config.app_properties import AppProperties
from app_framework.security import AccessRules, Audit, Authenticator, Authorization, CubeRules, actuator_rules
from app_framework.security.access_rules import LOGIN
from app_framework.security.errors import TlsFileError
from app_framework.security.health import CertificateHealth
from app_framework.security.node_certificate import NodeCertificate
from app_framework.security.properties import AuditProperties
from app_framework.security.rule_owners import ApplicationRules, NodeRules
from app_framework.security.sessions import Sessions
from app_framework.web.answer_cache import AnswerCache
from app_framework.web.app import Direct, Later, RouterLifespans, Routes, WebApp, prefixes_of
from app_framework.web.errors import AddressUnavailableError, PortInUseError
from app_framework.web.properties import ManagementServerProperties, ServerProperties
from app_framework.web.request_components import RequestComponents
from app_framework.web.server import MANAGEMENT_SECTION, WebServer, safe_address
from app_framework.web.streams import CubeStreams, StreamSettings
from app_framework.web.studio import StudioSection
from app_framework.web.studio.section import ActuatorSection, ApiSection, CubePages, CubesSection, DatabasesSection

if TYPE_CHECKING:
    from anyio import CapacityLimiter
    from fastapi import APIRouter
    from starlette.requests import Request
    from starlette.responses import Response

    from app_framework.cluster.service import ClusterService
    from app_framework.database.feeding.table_feed import TableFeed
    from app_framework.distribution import Distribution
    from app_framework.documents.databases import DocumentDatabases
    from app_framework.olap.continuous.service import FollowLimits
    from app_framework.web.cors import CorsPolicy
    from app_framework.web.database_forwarder import DatabaseForwarder
    from app_framework.web.guard import ForwardedHeaders
    from app_framework.web.request_middleware import RequestTimer

__getattr__, __dir__ = lazy_exports(globals())

_logger = logging.getLogger(__name__)

DRAIN_MARGIN_S = 2.0
"""Time that a stop needs beside waiting for requests: uvicorn's own interval, and cancelling what is left."""

DATABASE = "app_framework.database:Database"
MANAGER = "app_framework.olap:Manager"
ABOUT_CUBES = (
    "Discovery of cubes, and queries. A WebSocket at `/cubes/{cube}/stream` follows queries: send "
    '`{"type": "register", "id": "a", "query": {…}}`, get a `view` and then its `changes`.'
)
CLUSTER = "app_framework.cluster.service:ClusterService"
TABLES = "app_framework.tables.keyed_tables:KeyedTables"
DOCUMENTS = "app_framework.documents.databases:DocumentDatabases"


@auto_configuration(
    on_module("fastapi"),
    on_module("uvicorn"),
    properties=[ServerProperties, ManagementServerProperties, BackupProperties, AuditProperties],
    after=["cluster", "documents", "olap", "security", "tables"],
    instances=[
        "starlette.applications:Starlette",
        "starlette.middleware:Middleware",
        "starlette.routing:BaseRoute",
        "starlette.routing:Router",
    ],
)
class WebAutoConfiguration(RequestComponents, BackupComponents):
    """Serves the routers of the application, cubes, actuator endpoints and the Studio over HTTP."""

    def __init__(self) -> None:
        # Import these modules now, while a thread of the database loads data. Later imports would delay the start.
        from anyio.to_thread import current_default_thread_limiter

        import app_framework.web.later_api
        import app_framework.web.uvicorn_server

        if "fastapi" in sys.modules:  # the application has routes of its own
            import app_framework.web.api  # noqa: F401

        current_default_thread_limiter()  # imports what anyio needs for this event loop

    @bean(on_component(MANAGER))
    def cube_routes(self) -> Routes:
        """Routes of `/cubes`."""
        return Routes(
            _later("routes.cubes:router", ("/cubes",)),
            ("cubes", ABOUT_CUBES),
            (Direct("POST", "/cubes/{cube}/query", _cube_query),),
        )

    @bean(on_component(MANAGER))
    def verification_routes(self) -> Routes:
        """The routes that compare cubes with their rows."""
        return Routes(_later("routes.verification:router", ("/cubes",)))

    @bean(on_component(MANAGER))
    def cube_streams(
        self, context: ApplicationContext, properties: ServerProperties, metrics: Metrics | None
    ) -> CubeStreams:
        """The continuous queries of all clients."""
        bounds = properties.streams
        settings = StreamSettings(
            connections_max=bounds.max_connections,
            queries_max=bounds.max_queries,
            message_bytes_max=bounds.max_message_size,
            patience_s=bounds.patience.total_seconds(),
        )
        streams = CubeStreams(lambda: context[_manager_type()], settings, lambda: _follow_limits(context.environment))
        if metrics is not None:
            streams.show(metrics)
        return streams

    @bean(on_component(MANAGER))
    def distribution_routes(self, context: ApplicationContext) -> Routes:
        """Routes of `/cubes/{cube}/distribution`, which return an error for cubes that are not distributed."""
        about = "State of data cubes and query cubes, and the members that data cubes answer for."
        return Routes(
            _later("routes.distribution:distribution_router", ("/cubes",), _distribution_finder(context)),
            ("distribution", about),
        )

    @bean(on_component(MANAGER))
    def answer_cache(self, properties: ServerProperties, metrics: Metrics | None) -> AnswerCache:
        """The cache of encoded answers to queries."""
        return measured(AnswerCache(properties.answer_cache), metrics)

    @bean(on_component(DATABASE))
    def database_routes(self) -> Routes:
        """Routes of `/database`."""
        return Routes(
            _later("routes.analytic_database:router", ("/database",)),
            ("database", "Insert and delete rows, each time as one commit with a version; branches."),
        )

    @bean
    def actuator_routes(self, registry: EndpointRegistry) -> Routes:
        """Routes of `/actuator`."""
        base = registry.base_path
        paths = [base, *(f"{base}/{each.id}" for each in registry.exposed), *registry.additional_paths]
        return Routes(
            _later("routes.actuator:actuator_router", tuple(filter(None, paths)), registry),
            ("actuator", "Health, metrics and settings of the node."),
        )

    @bean
    def cluster_routes(self, context: ApplicationContext) -> Routes:
        """Routes of `/api/cluster`. They also exist without a cluster, and then say so."""
        about = "Members and leader of the cluster, and changes of the members."
        return Routes(
            _later("routes.cluster:cluster_router", ("/api/cluster", "/tables", "/raft/rpc"), _cluster_finder(context)),
            ("cluster", about),
        )

    @bean(on_component(TABLES))
    def table_routes(self) -> Routes:
        """Routes of `/tables`. Those of the cluster's own collections come first."""
        return Routes(_later("routes.keyed_tables:router", ("/tables",)), ("tables", "Keyed tables and their entries."))

    @bean(on_component(DOCUMENTS))
    def document_routes(self) -> Routes:
        """Routes of `/databases`."""
        return Routes(
            _later("routes.document_databases:databases_router", ("/databases",)),
            ("databases", "Document databases and their documents."),
            (Direct("GET", "/databases/{database}/docs/{id:path}", _document_read),),
        )

    @bean(on_component(DOCUMENTS))
    def backup_routes(self) -> Routes:
        """Routes of `/backups`."""
        return Routes(
            _later("routes.backups:backups_router", ("/backups",)), ("backups", "Backups of everything in the cluster.")
        )

    @bean(on_component(DOCUMENTS))
    async def database_forwarder(
        self, context: ApplicationContext, properties: ServerProperties, certificate: NodeCertificate | None
    ) -> AsyncIterator[DatabaseForwarder]:
        """Sends requests for databases that this node does not have to other nodes."""
        from app_framework.web.database_forwarder import DatabaseForwarder

        forwarder = DatabaseForwarder(_cluster_finder(context), properties.ssl.files(), certificate)
        yield forwarder
        await forwarder.close()

    @bean(on_component(DOCUMENTS))
    def databases_pages(self, context: ApplicationContext) -> Routes:
        """The pages about document databases."""

        def make() -> APIRouter:
            from app_framework.web.studio.databases import databases_pages

            return databases_pages(context, _cluster_finder(context))

        return Routes(Later(make, ("/studio/databases", "/studio/conflicts", "/studio/replication")))

    @bean(on_component(TABLES))
    def tables_page(self, context: ApplicationContext) -> Routes:
        """The page about keyed tables."""
        return Routes(_later("studio.cluster:tables_page_router", ("/studio/tables",), context))

    @bean
    def cluster_page(self, context: ApplicationContext) -> Routes:
        """The page `/studio/cluster`."""
        return Routes(
            _later("studio.cluster:cluster_page_router", ("/studio/cluster",), context, _cluster_finder(context))
        )

    @bean
    def studio_routes(self, context: ApplicationContext, sections: list[StudioSection]) -> Routes:
        """The page `/studio`, and the redirect from `/` to it."""
        return Routes(_later("studio.routes:studio_router", ("/", "/studio"), context, sections))

    @bean(on_component(MANAGER))
    def cubes_section(self, context: ApplicationContext, pages: CubePages | None) -> StudioSection:
        """The cubes on the Studio's start page."""
        return CubesSection(lambda: context[_manager_type()], pages)

    @bean(on_component(CLUSTER))
    def cluster_section(self, context: ApplicationContext) -> StudioSection:
        """The cluster on the Studio's start page."""
        from app_framework.web.studio.cluster import ClusterSection

        return ClusterSection(_cluster_finder(context))

    @bean(on_component(DOCUMENTS))
    def databases_section(self, context: ApplicationContext) -> StudioSection:
        """The document databases on the Studio's start page."""

        def find() -> DocumentDatabases | None:
            if context.is_late(DOCUMENTS):
                return None
            from app_framework.documents.databases import DocumentDatabases

            return context[DocumentDatabases]

        return DatabasesSection(find)

    @bean(on_property("server.docs", match_if_missing=True))
    def api_section(self, context: ApplicationContext) -> StudioSection:
        """The API documentation on the Studio's start page."""

        def is_moved() -> bool:
            owners = context[WebApp]._owners
            return owners.has_own_docs and not owners.has_management_port

        return ApiSection(is_moved)

    @bean
    def actuator_section(self, registry: EndpointRegistry) -> StudioSection:
        """The actuator on the Studio's start page."""
        return ActuatorSection(registry)

    @bean
    def router_lifespans(self, context: ApplicationContext, app: WebApp) -> RouterLifespans:
        """Runs the lifespans of the application's routers."""
        return RouterLifespans(context, app)

    @bean(on_missing_component(WebApp))
    def web_app(
        self,
        context: ApplicationContext,
        routes: list[Routes],
        properties: ServerProperties,
        metrics: Metrics | None,
        mappings: RouteMappings | None,
        registry: EndpointRegistry,
        access_rules: AccessRules | None,
        authenticator: Authenticator | None,
        sessions: Sessions | None,
        cube_rules: CubeRules | None,
        audited: AuditProperties,
        management: ManagementServerProperties,
    ) -> WebApp:
        """The ASGI application of this node."""
        from app_framework.web.application.login import ApplicationLogin
        from app_framework.web.application.ownership import Owners
        from app_framework.web.guard import RequestGuard
        from app_framework.web.handler_threads import limit_threads
        from app_framework.web.request_middleware import MiddlewareSettings, is_unanswered

        inner = actuator_rules(registry.base_path, registry.endpoints, registry.additional_paths)
        inner += LOGIN if sessions is not None else ()
        every = (
            (access_rules or AccessRules())
            .with_actuator(inner)
            .with_parts(_data_cubes(context))
            .with_databases(_source_finder(context, "documents"))
            .with_tables(_source_finder(context, "table"))
            .with_cube_rules(cube_rules or CubeRules(), _table_finder(context))
        )
        owners = Owners(
            context,
            prefixes_of(routes),
            docs=properties.docs,
            has_management_port=management.beside(properties) is not None,
            login=LOGIN if sessions is not None else (),
        )
        if owners.has_management_port and not properties.enabled:
            _logger.warning(
                "management.server.port is not opened, because server.enabled is false or another server runs the "
                "application. So the node's own routes cannot be reached from outside"
            )
        rules = NodeRules(every, owners.reach_of)
        if authenticator is not None:
            _warn_of_incomplete_rules(rules)
        cors = _cors_policy(properties, is_secured=authenticator is not None)
        settings = MiddlewareSettings(
            guard=RequestGuard((*properties.allowed_hosts, *_own_names(context.environment)), cors),
            cors=cors,
            forwarded=_forwarded_headers(properties),
            body_bytes_max=properties.max_body_size,
            requests_max=properties.max_requests,
            timeout_s=properties.request_timeout.total_seconds(),
            access_log=properties.access_log,
            timer=_request_timer(metrics) if metrics else None,
            authorization=Authorization(authenticator, rules) if authenticator else None,
            owners=owners,
            application_rules=ApplicationRules(every),
            application_login=ApplicationLogin(authenticator, every) if authenticator else None,
            sessions=sessions,
            readable=None if authenticator else rules,
            audit=Audit(rules, audited.cubes(cube_rules), writes=audited.writes == "all"),
        )
        threads = limit_threads(properties.threads.max, properties.threads.max_queue_capacity, is_unanswered)
        if metrics is not None:
            _register_thread_metrics(metrics, threads)
        app = WebApp(context, routes, settings, docs=properties.docs, telemetry=properties.telemetry)
        if mappings is not None:
            mappings.describe_with(lambda: app.mappings)
        return app

    @bean(on_property("server.ssl.certificate"))
    def certificate_health(self, properties: ServerProperties) -> CertificateHealth:
        """Report how long the certificate is valid."""
        assert properties.ssl.certificate is not None, "the condition of this component"
        return CertificateHealth(properties.ssl.certificate)

    @bean(on_property("server.enabled", match_if_missing=True), on_missing_component(WebServer))
    def web_server(
        self,
        app: WebApp,
        properties: ServerProperties,
        events: Events,
        environment: Environment,
        authenticator: Authenticator | None,
        certificate: NodeCertificate | None,
        management: ManagementServerProperties,
    ) -> WebServer:
        """The HTTP server of this node."""
        phase_s = environment.bind(AppProperties).lifecycle.timeout_per_phase.total_seconds()
        graceful = properties.shutdown == "graceful"

        def checked(address: str, section: str) -> str:
            return safe_address(
                address,
                str(environment.origin(f"{section}.address")),
                secured=authenticator is not None,
                encrypted=properties.ssl.is_on or not properties.ssl.enabled,  # whoever turns it off knows
                section=section,
            )

        address, second = checked(properties.address, "server"), management.beside(properties)
        if second is not None:
            second = checked(management.address, MANAGEMENT_SECTION) if management.address else address, second[1]
        return WebServer(
            app.served,
            events,
            address=address,
            management=second,
            port=properties.port,
            keep_alive_s=properties.keep_alive.total_seconds(),
            drain_s=max(phase_s - DRAIN_MARGIN_S, phase_s / 2) if graceful else 0,
            header_bytes_max=properties.max_header_size,
            header_timeout_s=properties.header_timeout.total_seconds(),
            open_requests=app.open_requests,
            tls=properties.ssl.files() if properties.ssl.is_on else None,
            nodes=certificate.files if certificate is not None else None,
        )

    @configuration_check
    def check_certificate(self, environment: Environment) -> None:
        """Read the certificate and its key, as the server does when it starts."""
        properties = environment.bind(ServerProperties)
        if properties.ssl.is_on:
            properties.ssl.files().server_context()

    @requirement_reader
    def read_router(self, source: object) -> Iterable[Requirement]:
        """Return the components that the handlers of a router, a route or an application need."""
        if "starlette.routing" not in sys.modules:
            return []
        from starlette.applications import Starlette
        from starlette.routing import BaseRoute, Router

        if not isinstance(source, BaseRoute | Router | Starlette):
            return []
        from app_framework.web.autowired import requirements_of

        return requirements_of([source])

    @failure_analyzer
    def explain_certificate(self, error: TlsFileError, environment: Environment) -> FailureAnalysis:
        """Name the setting with the file that cannot be used."""
        key = f"{error.section}.{error.setting}"
        origin = environment.origin(key)
        where = f"{key} ({origin})" if origin else key
        return FailureAnalysis(f"{where}: {f'{error.file} ' if error.file else ''}{error.reason}.", error.advice)

    @failure_analyzer
    def explain_address(self, error: AddressUnavailableError, environment: Environment) -> FailureAnalysis:
        """Name the setting with the address, or explain that only an administrator may use the port."""
        setting = "port" if isinstance(error.__cause__, PermissionError) else "address"
        key = f"{error.section}.{setting}"
        origin = environment.origin(key) if environment.contains(key) else None
        where = f" ({key}, {origin})" if origin else ""
        advice = {
            "port": "Choose a port of 1024 or higher, or let a proxy listen on this one.",
            "address": "Use an address of this machine, or 0.0.0.0 for all interfaces.",
        }
        reason = f"{error.reason[:1].lower()}{error.reason[1:]}"
        return FailureAnalysis(
            f"The {error.server} could not listen on {error.address}, port {error.port}{where}: {reason}.",
            advice[setting],
        )

    @failure_analyzer
    def explain_port_in_use(self, error: PortInUseError, environment: Environment) -> FailureAnalysis:
        """Name the process that uses the port, and how to choose another port."""
        origin = environment.origin(f"{error.section}.port")
        where = f" ({error.section}.port, {origin})" if origin else ""
        stop = f"Stop process {error.pid}" if error.pid else "Stop the process that uses it"
        return FailureAnalysis(
            f"The {error.server} could not listen on {error.address}, port {error.port}{where}: "
            f"the port is in use by {error.owner}.",
            f"{stop}, or choose another port: --{error.section}.port=0 takes any free one.",
        )


def _later(place: str, below: tuple[str, ...], *arguments: object) -> Later:
    """Return a router of this package that is loaded with the first request below some paths.

    The function of a route names its operation for generated clients: `list_cubes` becomes `listCubes`.

    Args:
        place: module and name of the router, or of a function that creates it, such as ``routes.cubes:router``.
        below: the paths.
        *arguments: the arguments of the function.
    """

    def load() -> APIRouter:
        from pydantic.alias_generators import to_camel

        found: Any = pkgutil.resolve_name(f"app_framework.web.{place}")
        router: APIRouter = found(*arguments) if isinstance(found, FunctionType) else found
        for route in router.routes:
            if getattr(route, "operation_id", "") is None:
                route.operation_id = to_camel(route.name)  # type: ignore[attr-defined]
        return router

    return Later(load, below)


def _cube_query() -> Callable[[Request, str], Awaitable[Response]]:
    from app_framework.web.routes.cubes import query_directly

    return query_directly


def _document_read() -> Callable[..., Awaitable[Response]]:
    from app_framework.web.routes.documents import read_directly

    return read_directly


def _cors_policy(properties: ServerProperties, *, is_secured: bool) -> CorsPolicy | None:
    if not properties.cors.allowed_origins:
        return None
    from app_framework.web.cors import CorsPolicy

    if "*" in properties.cors.allowed_origins and not is_secured:
        _logger.warning(
            "server.cors.allowed-origins is '*' and nobody has to log in: every web page that a user of this machine "
            "opens can read and change the data of this node. Name the sites, or configure security.users"
        )
    return CorsPolicy(properties.cors)


def _forwarded_headers(properties: ServerProperties) -> ForwardedHeaders | None:
    if not properties.forwarded_headers.trusted:
        return None
    from app_framework.web.guard import ForwardedHeaders

    return ForwardedHeaders(properties.forwarded_headers.trusted)


def _own_names(environment: Environment) -> Iterable[str]:
    """Yield the names under which people and other nodes reach this node."""
    yield socket.gethostname()
    for setting in ("server.address", "management.server.address", "cluster.advertise"):
        if name := environment.get(setting):
            yield str(name)


def _manager_type() -> type[Any]:
    from app_framework.olap import Manager

    return Manager


def _follow_limits(environment: Environment) -> FollowLimits:
    from app_framework.olap.continuous.service import FollowLimits
    from app_framework.olap.properties import OlapProperties

    bounds = environment.bind(OlapProperties).olap.follow
    return FollowLimits(bounds.max_rows, bounds.pace.total_seconds())


def _warn_of_incomplete_rules(rules: AccessRules) -> None:
    for path, below in rules.incomplete():
        _logger.warning(
            "the access rule for %s covers only this path, and not %s and others below it. To cover them too, write %s",
            path,
            below,
            f"{path}/**",
        )


def _distribution_finder(context: ApplicationContext) -> Callable[[], Distribution | None]:
    def find() -> Distribution | None:
        from app_framework.distribution import Distribution

        found: list[Distribution] = context.all(Distribution)
        return found[0] if found else None

    return find


def _data_cubes(context: ApplicationContext) -> Callable[[str], Collection[str]]:
    """Return a function that lists the data cubes of a query cube."""
    find = functools.cache(_distribution_finder(context))

    def names(cube: str) -> Collection[str]:
        distribution = find()
        found = distribution.query_cubes.get(cube) if distribution else None
        return {node.cube for node in found.nodes} if found else ()

    return names


def _table_finder(context: ApplicationContext) -> Callable[[str], Collection[str]]:
    """Return a function that lists the analytic tables of this node behind a cube."""

    def names(cube: str) -> Collection[str]:
        managers = context.all(_manager_type())
        found: Collection[str] = managers[0]._tables_behind(cube) if managers else ()
        return found

    return names


def _source_finder(context: ApplicationContext, kind: str) -> Callable[[str], Collection[str]]:
    """Return a function that lists the document databases or the keyed tables whose content a cube reads.

    Args:
        context: the context of the node.
        kind: ``documents`` or ``table``.
    """
    find = functools.cache(_distribution_finder(context))
    tables = _table_finder(context)
    path = {"documents": "databases/", "table": "tables/"}[kind]

    def names(cube: str) -> Collection[str]:
        every: list[Sequence[TableFeed]] = []
        if not context.is_late(DOCUMENTS):
            from app_framework.documents.autoconfigure import DocumentTables
            from app_framework.documents.tasks.table_tasks import TableTasks

            every += [each.feeds for each in context.all(DocumentTables)]
            every += [each.feeds for each in context.all(TableTasks)]
        feeds = [feed for feeds in every for feed in feeds if kind in feed.source_name]
        sources = {feed.table: feed.source_name[kind].partition("/")[0] for feed in feeds}
        read = {*tables(cube)} if sources else set()
        distribution = find()
        query_cube = distribution.query_cubes.get(cube) if distribution else None
        elsewhere = query_cube.sources if query_cube else ()  # its data cubes may be on other nodes
        return {
            *(sources[table] for table in read & sources.keys()),
            *(source.removeprefix(path) for source in elsewhere if source.startswith(path)),
        }

    return names


def _cluster_finder(context: ApplicationContext) -> Callable[[], ClusterService]:
    """Return a function that finds the membership service, which is created in the background during the start."""

    @functools.cache
    def find() -> ClusterService:
        from app_framework.cluster.service import ClusterService
        from app_framework.web.cluster_verdict import NoCluster

        role: type[Any] = ClusterService
        found: list[ClusterService] = context.all(role)
        return found[0] if found else NoCluster(context.node_name)

    return find


def measured(cache: AnswerCache, metrics: Metrics | None) -> AnswerCache:
    """Register the metrics of a cache and return it."""
    if metrics is None:
        return cache
    meters: dict[str, tuple[str, Callable[[], float]]] = {
        "cube.answers.hits": (
            "Answers that were in the cache, or being computed for another request.",
            lambda: cache.hits,
        ),
        "cube.answers.misses": ("Answers that had to be computed.", lambda: cache.misses),
        "cube.answers.evictions": ("Answers that were removed to make room.", lambda: cache.evictions),
        "cube.answers.size": ("Size of the cached answers in bytes.", lambda: cache.size_bytes),
    }
    for name, (description, value) in meters.items():
        metrics.gauge(name, value, description)
    metrics.only_grow("cube.answers.hits", "cube.answers.misses", "cube.answers.evictions")
    return cache


def _register_thread_metrics(metrics: Metrics, threads: CapacityLimiter) -> None:
    """Register the metrics of the threads for handlers without `async`."""
    metrics.gauge("http.server.threads.max", lambda: threads.total_tokens, "Threads for handlers without async.")
    metrics.gauge("http.server.threads.busy", lambda: threads.borrowed_tokens, "Threads that are in use.")
    queued = "Requests that wait for a thread."
    metrics.gauge("http.server.threads.queued", lambda: threads.statistics().tasks_waiting, queued)


def _request_timer(metrics: Metrics) -> RequestTimer:
    labels = ("method", "uri", "status", "outcome")
    return metrics.timer("http.server.requests", "Duration of HTTP requests.", labels=labels)
