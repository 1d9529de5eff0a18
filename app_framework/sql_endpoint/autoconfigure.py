"""The components of the SQL endpoint. Its libraries are only loaded by nodes that listen."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports
from app_framework._internal.loopback import is_loopback
from app_framework.boot import (
    ApplicationContext,
    ConditionContext,
    Environment,
    Events,
    Lazy,
    Metrics,
    Outcome,
    auto_configuration,
    bean,
    configuration_check,
    on_component,
    on_condition,
    on_distribution,
    on_module,
)
from app_framework.boot.config.app_properties import AppProperties
from app_framework.security import AccessRule, Authenticator, DataUse, Role
from app_framework.sql_endpoint.properties import SECTION, SqlEndpointProperties
from app_framework.web.app import WebApp
from app_framework.web.properties import ServerProperties
from app_framework.web.route_sets import Later, Routes
from app_framework.web.serving.server import DRAIN_MARGIN_S, safe_address

if TYPE_CHECKING:
    from fastapi import APIRouter

    from app_framework.sql_endpoint.catalogue.catalog import SqlCatalog
    from app_framework.sql_endpoint.health import SqlEndpointHealth
    from app_framework.sql_endpoint.protocol.server import SqlServer

lazy_exports(
    globals(),
    {
        "fastapi": ["APIRouter"],
        "app_framework.sql_endpoint.catalogue.catalog": ["SqlCatalog"],
        "app_framework.sql_endpoint.health": ["SqlEndpointHealth"],
        "app_framework.sql_endpoint.protocol.server": ["SqlServer"],
    },
)

_logger = logging.getLogger(__name__)

STARTER = "app-framework-starter-sql-endpoint"
CATALOG_BYTES = 128_000_000
"""The least memory for statements, whatever `database.memory-limit` is: the catalogue itself needs some."""


def is_wanted(context: ConditionContext) -> Outcome:
    """Match if the section `sql-endpoint` has any property, or its starter is installed, unless it is turned off."""
    environment = context.environment
    enabled = f"{SECTION}.enabled"
    if environment.boolean(enabled) is False:
        return Outcome(False, f"found {enabled} to be false", environment.origin(enabled), f"set {enabled} to true")
    if environment.contains(SECTION):
        return Outcome(True, f"found the section {SECTION}", environment.origin(SECTION))
    found = on_distribution(STARTER)(context)
    return Outcome(found.matched, found.message, remedy=f"set {enabled} to true, or install {STARTER}")


_is_wanted = on_condition(is_wanted, late=False)


@auto_configuration(
    on_module("fastapi"),
    on_module("pyarrow"),
    on_component("app_framework.olap:Manager"),
    on_component(WebApp),
    properties=[SqlEndpointProperties],
    includes=[
        "app_framework.olap.autoconfigure:OlapAutoConfiguration",
        "app_framework.web.autoconfigure:WebAutoConfiguration",
    ],
    after=["olap", "security", "web"],
)
class SqlEndpointAutoConfiguration:
    """Lets tools that speak SQL read cubes as tables, over the protocol of PostgreSQL."""

    _opened: SqlCatalog | None = None

    def _catalog(self, environment: Environment) -> SqlCatalog:
        """Return the catalogue, which answers what tools ask beside cubes. Only nodes that need it load it."""
        from app_framework.database.properties import DatabaseProperties
        from app_framework.sql_endpoint.catalogue.catalog import MEMORY_BYTES, SqlCatalog
        from app_framework.sql_endpoint.limits.statements import StatementLimits

        if self._opened is None:
            properties = environment.bind(SqlEndpointProperties)
            limits = StatementLimits(
                properties.max_statement_size,
                properties.max_statement_tokens,
                properties.max_result_size,
                properties.statement_timeout.total_seconds(),
            )
            memory = environment.bind(DatabaseProperties).memory_limit or MEMORY_BYTES
            self._opened = SqlCatalog(f"{min(max(memory, CATALOG_BYTES), MEMORY_BYTES)}B", limits)
        return self._opened

    @bean
    def sql_routes(self, environment: Environment) -> Iterator[Routes]:
        """The route `/sql`, for statements over HTTP."""

        def make() -> APIRouter:
            from app_framework.sql_endpoint.routes import sql_router

            return sql_router(lambda: self._catalog(environment))

        yield Routes(
            Later(make, ("/sql",)),
            access_rules=[AccessRule("/sql", Role.READER, frozenset({"POST"}))],
            data_use={DataUse.READS_CUBES: ["POST /sql"]},
        )
        if self._opened is not None:
            self._opened.close()

    @bean(_is_wanted)
    def sql_server(
        self,
        context: ApplicationContext,
        app: WebApp,
        properties: SqlEndpointProperties,
        http: ServerProperties,
        events: Events,
        environment: Environment,
        authenticator: Authenticator | None,
        metrics: Metrics | None,
    ) -> SqlServer:
        """The server of the PostgreSQL protocol."""
        from app_framework.olap import Manager
        from app_framework.sql_endpoint.protocol.client_stream import StreamLimits
        from app_framework.sql_endpoint.protocol.connection import ConnectionSetup, SqlConnection
        from app_framework.sql_endpoint.protocol.cursors import ResultMemory
        from app_framework.sql_endpoint.protocol.login import CubeLogin
        from app_framework.sql_endpoint.protocol.server import SqlServer
        from app_framework.sql_endpoint.protocol.session import SessionLimits

        catalog = self._catalog(environment)
        catalog.prepare()
        memory = ResultMemory(properties.max_buffered_size)
        phase_s = environment.bind(AppProperties).lifecycle.timeout_per_phase.total_seconds()
        login = CubeLogin(
            Lazy(lambda: context[Manager]), catalog, authenticator, app.settings, properties.authentication
        )
        setup = ConnectionSetup(
            login,
            memory,
            SessionLimits(properties.max_statements, properties.max_cursors, catalog.limits),
            StreamLimits(properties.max_message_size, properties.patience.total_seconds()),
            properties.login_timeout.total_seconds(),
            _create_statement_timer(metrics) if metrics else lambda _seconds, _outcome: None,
        )
        server = SqlServer(
            partial(SqlConnection, setup),
            events,
            address=_choose_address(properties, http, environment, secured=authenticator is not None),
            port=properties.port,
            may_move=not environment.contains(f"{SECTION}.port"),
            connections_max=properties.max_connections,
            drain_s=max(phase_s - DRAIN_MARGIN_S, phase_s / 2),
            tls=properties.tls(http.ssl),
        )
        if metrics is not None:
            connected = "Users that are connected to the SQL endpoint."
            metrics.gauge("sql.connections", lambda: server.connections, connected)
            running = "Statements of the SQL endpoint that are being answered."
            metrics.gauge("sql.statements.active", lambda: server.running, running)
            unread = "Size of the answers of the SQL endpoint that clients have not read completely."
            metrics.gauge("sql.buffered", lambda: memory.used_bytes, unread, unit="bytes")
        return server

    @bean(_is_wanted)
    def sql_endpoint_health(self, server: Lazy[SqlServer]) -> SqlEndpointHealth:
        """The health of the SQL endpoint."""
        from app_framework.sql_endpoint.health import SqlEndpointHealth

        return SqlEndpointHealth(server)

    @configuration_check
    def check_certificate(self, environment: Environment) -> None:
        """Read the certificate of the SQL endpoint and its key, as the server does when it starts."""
        files = environment.bind(SqlEndpointProperties).own_tls
        if files is not None:
            files.server_context()


def _choose_address(
    properties: SqlEndpointProperties, http: ServerProperties, environment: Environment, *, secured: bool
) -> str:
    """Return the address to listen on: its own, or that of the HTTP server."""
    origin = environment.origin(f"{SECTION}.address" if properties.address else "server.address")
    wanted = properties.address or http.address
    address = safe_address(wanted, str(origin), secured=secured, section=SECTION)
    if properties.tls(http.ssl) is None and not is_loopback(address):
        _logger.warning(
            "the SQL endpoint has no certificate, so users of other machines cannot log in there. Set "
            "server.ssl.certificate"
        )
    return address


def _create_statement_timer(metrics: Metrics) -> Callable[[float, str], None]:
    return metrics.timer("sql.statements", "Duration of statements of the SQL endpoint.", labels=("outcome",)).record
