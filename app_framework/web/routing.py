"""Routing of requests to their handlers, in addition to that of FastAPI.

`NodeRoutes` keeps the routes of the node from requests that the application owns, and the other way round.
`FastPath` serves the routes that get most requests without FastAPI's routing and dependencies. FastAPI has them too,
and gets every request that does not match exactly. `HeadRequests` serves HEAD with the routes for GET. `LaterRoutes`
creates a router with the first request below its paths, so that unused ones do not slow down the start.
`RouteLoader` has it do so in a thread.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from starlette.convertors import PathConvertor, register_url_convertor
from starlette.datastructures import URLPath
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Match, NoMatchFound, Route, Router, WebSocketRoute, compile_path
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from app_framework._internal.concurrency.late_imports import load_in_thread
from app_framework.errors import FrameworkError, near_matches
from app_framework.web.application.paths import covers, routed_path
from app_framework.web.route_sets import Direct, Later
from app_framework.web.scope_keys import REQUEST_CONTEXT

if TYPE_CHECKING:
    from app_framework.web.application.ownership import Owners


class _WholePath(PathConvertor):
    """Matches `{key:path}` with line feeds. Starlette's own leaves one out at the end, and so finds another entry."""

    regex = r"[\s\S]*"


register_url_convertor("path", _WholePath())


class NodeRoutes(BaseRoute):
    """The first route of an application. It takes exactly the requests that the node owns.

    Args:
        router: has the routes of the node.
    """

    def __init__(self, router: Router) -> None:
        self._router = router

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        """Match by the owner of the request, whatever its path is."""
        context = scope.get(REQUEST_CONTEXT)  # instrumentation asks before the request middleware has run
        return Match.FULL if context is not None and context.destination.is_node else Match.NONE, {}

    async def handle(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        await self._router(scope, receive, send)

    def url_path_for(self, name: str, /, **path_params: Any) -> URLPath:
        """Find nothing: names of routes are the application's."""
        raise NoMatchFound(name, path_params)


class FastPath:
    """Serves some routes itself and passes all other requests on.

    Args:
        app: serves all other requests.
        direct: the routes to serve.
    """

    def __init__(self, app: ASGIApp, direct: Iterable[Direct]) -> None:
        self._app = app
        self._routes = [_Route(route) for route in direct]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        if scope["type"] == "http" and scope[REQUEST_CONTEXT].destination.is_node:
            for route in self._routes:
                if (parameters := route.match(scope)) is not None:
                    response = await route.respond(scope, receive, parameters)
                    await response(scope, receive, send)
                    return
        await self._app(scope, receive, send)


class _Route:
    """One route. It also takes the place of FastAPI's route in the scope of a request."""

    def __init__(self, direct: Direct) -> None:
        self.path = direct.path
        self._method = direct.method
        self._load = direct.load
        self._before = direct.path.partition("{")[0]
        self._pattern, _, _ = compile_path(direct.path)
        self._handler: Callable[..., Awaitable[Response]] | None = None

    def match(self, scope: Scope) -> Mapping[str, str] | None:
        """Return the parameters in the path, or None if the request is for another route."""
        if scope["method"] != self._method:
            return None
        path = routed_path(scope)
        found = self._pattern.match(path) if path.startswith(self._before) else None
        return found.groupdict() if found else None

    async def respond(self, scope: Scope, receive: Receive, parameters: Mapping[str, str]) -> Response:
        """Return the response of the handler."""
        if self._handler is None:
            try:
                self._handler = await load_in_thread(self._load)
            except RuntimeError:  # the function of a starter may need the running event loop
                self._handler = self._load()
        scope["route"] = self
        scope["endpoint"] = self._handler
        scope["path_params"] = parameters
        return await self._handler(Request(scope, receive), **parameters)


def usable(direct: Iterable[Direct], routers: Sequence[Router | Later]) -> list[Direct]:
    """Return the routes that cannot be hidden by a route of the application, which would take precedence."""
    own = [getattr(route, "path", "") for router in routers if isinstance(router, Router) for route in router.routes]
    return [route for route in direct if not any(_may_hide(path, route.path) for path in own)]


def _may_hide(own: str, path: str) -> bool:
    """Return whether two paths may begin with the same step. The path of a mount at the root is empty.

    >>> _may_hide("/ops/worst", "/cubes/{cube}/query"), _may_hide("/{name}", "/cubes/{cube}/query"), _may_hide("", "/x")
    (False, True, True)
    """
    first = own.partition("/")[2].partition("/")[0]
    return first == "" or "{" in first or first == path.partition("/")[2].partition("/")[0]


class HeadRequests:
    """Responds to a HEAD request with the status and headers of the GET request.

    Args:
        app: the application that serves the GET request.
        owners: knows the routes that serve HEAD themselves.
    """

    def __init__(self, app: ASGIApp, owners: Owners) -> None:
        self._app = app
        self._owners = owners

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Those with other methods do not pay for another coroutine."""
        if scope.get("method") != "HEAD" or self._owners.handles_head(scope, scope[REQUEST_CONTEXT].destination):
            return self._app(scope, receive, send)
        return self._serve_head(scope, receive, send)

    async def _serve_head(self, scope: Scope, receive: Receive, send: Send) -> None:
        response = _Head(send)
        # The metrics read the route from the outer scope, so it gets what the router finds.
        inner = {**scope, "method": "GET"}
        try:
            await self._app(inner, receive, response.send)
        except ClientDisconnect, _HeadSentError:
            if not response.is_sent:
                raise
        finally:
            scope.update({key: value for key, value in inner.items() if key != "method"})


class _HeadSentError(OSError):
    """Ends a response that is sent in pieces, as a closed connection would."""


class _Head:
    """Sends status and headers of a response, and drops its body."""

    def __init__(self, send: Send) -> None:
        self._send = send
        self.is_sent = False

    async def send(self, message: Message) -> None:
        if message["type"] != "http.response.body":
            await self._send(message)
            return
        if not self.is_sent:
            self.is_sent = True
            await self._send({"type": "http.response.body", "body": b""})
        if message.get("more_body"):
            raise _HeadSentError("a HEAD has no body")


class LaterRoutes(BaseRoute):
    """A placeholder in a list of routes. The first request below its paths adds the routes of the router behind it.

    Args:
        routes: the list that contains this placeholder.
        later: creates the router, and names the paths below which all of its routes are.
    """

    def __init__(self, routes: list[BaseRoute], later: Later) -> None:
        self._routes = routes
        self._later: Later | None = later
        self._opening = threading.Lock()

    @property
    def pending_paths(self) -> tuple[str, ...]:
        """The paths of the router, until its routes are added."""
        later = self._later
        return later.below if later else ()

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        """Match nothing, but add the routes if the path is theirs. The search then continues with the new routes."""
        if self._later is not None and covers(self._later.below, routed_path(scope)):
            self.open()
        return Match.NONE, {}

    def url_path_for(self, name: str, /, **path_params: Any) -> URLPath:
        """Find nothing, so that the search goes on."""
        raise NoMatchFound(name, path_params)

    def open_if_near(self, path: str) -> None:
        """Add the routes if the first step of a mistyped path resembles theirs, so that they can be suggested."""
        later = self._later
        if later is not None and near_matches(_get_first_step(path), map(_get_first_step, later.below)):
            self.open()

    def open(self) -> None:
        """Add the router's routes behind this placeholder.

        Raises:
            FrameworkError: if a route is not below the paths, because only some requests would find it.
        """
        with self._opening:
            if self._later is None:
                return
            made = self._later.make().routes
            for route in made:
                path = getattr(route, "path", "")
                if not covers(self._later.below, path):
                    raise FrameworkError(f"the route {path!r} is not below {', '.join(self._later.below)}")
            place = self._routes.index(self) + 1
            self._routes[place:place] = made
            self._later = None

    def __repr__(self) -> str:
        return f"<LaterRoutes {'open' if self._later is None else 'below ' + ', '.join(self._later.below)}>"


class RouteLoader:
    """Creates the deferred routers that a request needs in a thread, before its routing would on the event loop.

    Args:
        routes: the routes of the node, with placeholders.
        direct: the routes that are served without their routers.

    Attributes:
        prefixes: the paths of the deferred routers, each with a further slash, so that "/" covers no other.
    """

    def __init__(self, routes: list[BaseRoute], direct: Iterable[Direct]) -> None:
        self._routes = routes
        # Routers share prefixes, and the later ones may stay deferred for ever. Routes in use skip the search.
        self._used: set[tuple[str | None, re.Pattern[str]]] = {
            (route.method, compile_path(route.path)[0]) for route in direct
        }
        self.prefixes = self._list_prefixes()

    async def load(self, scope: Scope) -> None:
        """Create the routers up to the one that has the route of a request."""
        path = routed_path(scope)
        for method, pattern in self._used:
            if method == scope.get("method") and pattern.match(path):
                return
        for route in self._routes:  # which grows behind each placeholder
            if isinstance(route, LaterRoutes):
                if covers(route.pending_paths, path):
                    try:
                        await load_in_thread(route.open)
                    except Exception:  # the routing tries again, where an error gets its response and its log line
                        return
            elif route.matches(scope)[0] is Match.FULL:
                if isinstance(route, WebSocketRoute) or (isinstance(route, Route) and route.methods):
                    self._used.add((scope.get("method"), route.path_regex))
                break
        self.prefixes = self._list_prefixes()

    def _list_prefixes(self) -> tuple[str, ...]:
        return tuple(
            {f"{path}/" for route in self._routes if isinstance(route, LaterRoutes) for path in route.pending_paths}
        )


def _get_first_step(path: str) -> str:
    return path.lstrip("/").partition("/")[0]


def open_all(routes: Iterable[BaseRoute]) -> None:
    """Create every deferred router. Descriptions of the API need all routes."""
    for route in list(routes):
        if isinstance(route, LaterRoutes):
            route.open()
