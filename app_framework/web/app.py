"""The ASGI application of a node, built from the routers of its components and starters.

context[WebApp]                     # an ASGI application
context[WebApp].api.openapi()       # its API description
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from pkgutil import resolve_name
from types import FunctionType
from typing import TYPE_CHECKING

from app_framework.boot import ApplicationContext, Lifecycle
from app_framework.boot.actuator import EndpointRegistry, RouteMapping
from app_framework.security import AccessRule, DataUse
from app_framework.web.declarations import check_declarations
from app_framework.web.studio.asset_files import find_assets

if TYPE_CHECKING:
    from fastapi import APIRouter, FastAPI
    from starlette.responses import Response
    from starlette.types import ASGIApp, Receive, Scope, Send

    from app_framework.web.serving.request_middleware import MiddlewareSettings


@dataclass(frozen=True, slots=True, eq=False)
class Later:
    """A router that is created with the first request below some paths, so that it does not slow down the start.

    Args:
        make: returns the router.
        below: the paths below which all of its routes are.
    """

    make: Callable[[], APIRouter]
    below: tuple[str, ...]


@dataclass(frozen=True, slots=True, eq=False)
class Direct:
    """A route that is served without FastAPI's routing, which takes longer than a short response itself.

    The router also has this route with the same handler, for the documentation and for all other methods.

    Args:
        method: the method of the requests.
        path: the path as in the router. Its parameters are texts.
        load: called with the first request; returns the handler. It gets the request, and the parameters by name.
    """

    method: str
    path: str
    load: Callable[[], Callable[..., Awaitable[Response]]]


@dataclass(frozen=True, slots=True, eq=False)
class Routes:
    """Routes that a starter provides. An application puts a plain `APIRouter` among its sources instead.

    Args:
        router: the routes, or a `Later` that creates them.
        tag: the group of the API documentation that shows them, with a sentence.
        direct: those routes that get so many requests that they bypass FastAPI's routing.
        access_rules: the roles that the routes need unless ``security.access-rules`` says otherwise. Without a rule,
            reading needs a reader and everything else a writer.
        data_use: the routes by the data that they use, such as ``{DataUse.READS_EVERYTHING: ["GET /notes/{id}"]}``.
            Cube rules and the audit log act on it.
        assets: a folder with scripts, styles and pictures, which are served below ``/assets``.

    Raises:
        ValueError: if a rule or a declaration is not for these routes, or the folder does not exist.
    """

    router: APIRouter | Later
    tag: tuple[str, str] | None = None
    direct: tuple[Direct, ...] = ()
    access_rules: Sequence[AccessRule] = field(default=(), kw_only=True)
    data_use: Mapping[DataUse, Sequence[str]] = field(default_factory=dict, kw_only=True)
    assets: Path | None = field(default=None, kw_only=True)

    def __post_init__(self) -> None:
        if self.assets is not None and not Path(self.assets).is_dir():
            raise ValueError(f"the folder of assets {self.assets} does not exist")
        if self.access_rules or self.data_use:
            served = self.router.below if isinstance(self.router, Later) else self.router
            check_declarations(served, self.access_rules, self.data_use)


def import_later(place: str, below: tuple[str, ...], *arguments: object) -> Later:
    """Return a router that is imported with the first request below some paths.

    The function of a route names its operation for generated clients: `list_cubes` becomes `listCubes`.

    Args:
        place: the router, or a function that creates it, as ``module:name``.
        below: the paths.
        *arguments: the arguments of the function.
    """

    def load() -> APIRouter:
        from pydantic.alias_generators import to_camel

        found = resolve_name(place)
        router: APIRouter = found(*arguments) if isinstance(found, FunctionType) else found
        for route in router.routes:
            if getattr(route, "operation_id", "") is None:
                route.operation_id = to_camel(route.name)  # type: ignore[attr-defined]
        return router

    return Later(load, below)


def list_asset_folders(routes: Iterable[Routes]) -> tuple[Path, ...]:
    """Return the folders with the assets of starters.

    Raises:
        UserError: if two of them have a file with the same path.
    """
    folders = tuple(
        dict.fromkeys(Path(route_set.assets).absolute() for route_set in routes if route_set.assets is not None)
    )
    if not all(folder.is_relative_to(Path(__file__).parents[1]) for folder in folders):  # a start does not list our own
        find_assets(folders)
    return folders


def prefixes_of(routes: Iterable[Routes]) -> Iterator[str]:
    """Yield the paths below which the routes of starters are."""
    for route_set in routes:
        if isinstance(route_set.router, Later):
            yield from route_set.router.below
        else:
            from fastapi.routing import iter_route_contexts

            paths = (route.path or "" for route in iter_route_contexts(route_set.router.routes))
            yield from (path.partition("{")[0].rpartition("/")[0] if "{" in path else path for path in paths)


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
