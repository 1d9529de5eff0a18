"""The ASGI application of a node, built from the routers of its components and starters.

context[WebApp]                     # an ASGI application
context[WebApp].api.openapi()       # its API description
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING

from app_framework.boot import ApplicationContext, Lifecycle
from app_framework.boot.actuator.mappings import RouteMapping
from app_framework.boot.actuator.registry import EndpointRegistry
from app_framework.web.route_sets import Routes, list_asset_folders, prefixes_of

if TYPE_CHECKING:
    from fastapi import FastAPI
    from starlette.types import ASGIApp, Receive, Scope, Send

    from app_framework.web.serving.request_middleware import MiddlewareSettings


class WebApp:
    """An ASGI application that serves the routes of one application context.

    Create it on the event loop that serves its requests. The routes are built on first use, when all components exist.

    Args:
        context: the running application.
        routes: the routes of starters.
        settings: the limits and checks of the request middleware.
        docs: whether to serve ``/docs`` and ``/openapi.json``.
        telemetry: whether FastAPI reports to OpenTelemetry.

    Attributes:
        loop: the event loop that serves its requests.
        settings: the limits and checks of the request middleware.
        open_requests: the requests that are being served.
        state: what each request has in ``request.state`` from the beginning.
        rule_checks: refuse the access rules that protect nothing. The start calls them when all routes are known.
    """

    def __init__(
        self,
        context: ApplicationContext,
        routes: Sequence[Routes],
        settings: MiddlewareSettings,
        *,
        docs: bool = True,
        telemetry: bool = False,
    ) -> None:
        from app_framework.web.application.ownership import Owners

        self.loop = asyncio.get_running_loop()
        self.open_requests = settings.open_requests
        self.state = settings.state
        self.rule_checks: list[Callable[[], None]] = []
        self._context = context
        self._routes = tuple(routes)
        self.owners = settings.owners or Owners(
            context, prefixes_of(routes), docs=docs, asset_folders=list_asset_folders(routes)
        )
        self.settings = replace(settings, owners=self.owners)
        self._docs = docs
        self._telemetry = telemetry

    @cached_property
    def api(self) -> FastAPI:
        """The FastAPI application."""
        import app_framework.web.api_docs.fastapi_models  # noqa: F401 - before the first import of FastAPI
        from app_framework.web.api import build_api

        return build_api(
            self._context,
            [routes.router for routes in self._routes],
            self.settings,
            self.owners,
            direct=[direct for routes in self._routes for direct in routes.direct],
            tags=dict(routes.tag for routes in self._routes if routes.tag),
            docs=self._docs,
            telemetry=self._telemetry,
        )

    def served(self) -> ASGIApp:
        """Return the application for a server. Its API is created now if users have written a part of it.

        Raises:
            UserError: if that part has an error.
        """
        from app_framework.web.actuator import health_routes
        from app_framework.web.exception_handlers import ExceptionHandlers
        from app_framework.web.serving.later_api import LaterApi

        owners = self.owners
        own = owners.is_shared or owners.sources.outer or owners.sources.inner
        if own or self._telemetry or ExceptionHandlers(self._context).by_type:
            return self.api
        registries = self._context.all(EndpointRegistry)
        return LaterApi(
            lambda: self.api, (route for registry in registries for route in health_routes(registry)), self.settings
        )

    @property
    def mappings(self) -> list[RouteMapping]:
        """Every route with its handler, for ``/actuator/mappings``."""
        from app_framework.web.application.mappings import describe_routes

        return list(describe_routes(self.api, self.owners, self.settings))

    def check_routes(self) -> None:
        """Build the API, and log where the application and the node get in each other's way."""
        from app_framework.web.application.start_warnings import warn_of_unclear_access

        assert self.api is not None, "it has the routes of the node"
        warn_of_unclear_access(self.owners, has_logins=self.settings.access_rules is not None)
        if self.settings.create_transaction is not None:
            from app_framework.web.request_scope.mixed_sessions import warn_of_mixed_sessions

            warn_of_mixed_sessions(self._context, [*self.owners.sources.routers, *self.owners.sources.at_root])

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        await self.api(scope, receive, send)

    def __repr__(self) -> str:
        return f"<WebApp of {self._context.application_name!r}>"


@dataclass(eq=False, repr=False)
class RouterLifespans(Lifecycle):
    """Runs the lifespan of every router and every mounted application, from the start to the stop.

    Requests have the mappings that lifespans yield in ``request.state``. For the same key, a route gets its own value.
    """

    phase = 990  # before the server listens

    context: ApplicationContext  # the running application
    app: WebApp  # the ASGI application that the lifespans receive
    _entered: AsyncExitStack = field(default_factory=AsyncExitStack, init=False)

    async def start(self) -> None:
        """Enter the lifespans in the order of the sources."""
        owners = self.app.owners
        try:
            await self._start_sources()
        except BaseException:
            await self._entered.aclose()  # a component whose start fails is not stopped
            raise
        if owners.is_shared:
            self.app.check_routes()
        for check in self.app.rule_checks:
            check()

    async def stop(self) -> None:
        """Leave the lifespans in reverse order."""
        await self._entered.aclose()

    async def _start_sources(self) -> None:
        owners = self.app.owners
        sources = owners.sources
        if sources.has_routes:
            from app_framework.web.application.source_checks import check_served

            check_served(self.context, sources.served, sources.bean_modules)
            await self._enter_lifespans()
            check_served(self.context, sources.served, sources.bean_modules)  # a lifespan may include routers
        if "fastapi" in sys.modules or sources.has_routes or sources.of_modules.has_objects:
            from app_framework.web.application.idle_routes import warn_of_idle_routes

            warn_of_idle_routes(self.context, owners, vars(self.app).get("api"))

    async def _enter_lifespans(self) -> None:
        from app_framework.web.application.lifespans import Lifespans

        owners = self.app.owners
        # The API is built when it is first used. Without routers, that is after the lifespans have added their mounts.
        api = self.app.api if owners.sources.routers else None
        lifespans = Lifespans(self._entered, owners.sources, api)
        await lifespans.enter()
        owners.read_routes_again()
        self.app.state.update(lifespans.shared)
        owners.route_states = lifespans.assign_states(owners.tree)
