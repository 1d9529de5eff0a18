"""The application's routes with their whole paths, so that the route of a request is known before the login."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from fastapi import APIRouter, FastAPI
from fastapi.routing import APIRoute, iter_route_contexts
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.cors import CORSMiddleware
from starlette.routing import BaseRoute, Host, Match, Mount, Router, WebSocketRoute
from starlette.types import Scope

from app_framework.security.access_rule import WEBSOCKET
from app_framework.web.application.guards import GroupGuard, guards_of
from app_framework.web.application.parts import layers_of
from app_framework.web.application.sources import WebSources
from app_framework.web.serving.cors import CorsPolicy, MiddlewareCors


@dataclass(frozen=True, slots=True, eq=False)
class OwnRoute:
    """A route or a mount of the application."""

    route: Any  # the route, with the prefix and the dependencies of the routers that include it
    path: str  # the whole template, with the paths of the mounts around it
    is_of_router: bool  # whether it belongs to a router among the sources, and not to a mount at the root
    cors: tuple[CorsPolicy, ...]  # the `CORSMiddleware` that its requests pass, the outermost first
    guards: tuple[GroupGuard, ...] = ()
    app: Any = None  # the application behind a mount
    inner: Sequence[OwnRoute] = field(default=(), repr=False)  # the routes of that application

    @property
    def methods(self) -> Iterable[str]:
        """The methods that it serves; none for a mount, which gets all."""
        return (WEBSOCKET,) if isinstance(self.route.original_route, WebSocketRoute) else self.route.methods or ()

    def spells_out(self, prefix: str) -> bool:
        """Return whether its path begins with some steps, and not with parameters that happen to fit them."""
        return self.path == prefix or self.path.startswith(f"{prefix}/")


class RouteTree:
    """Finds routes as the application's routers will.

    Args:
        sources: the routers and applications.

    Attributes:
        cors: the `CORSMiddleware` among the sources, which all requests pass.
        has_guards: whether any route has `requires`.
    """

    def __init__(self, sources: WebSources) -> None:
        self.cors = _read_cors_policies([*sources.outer, *sources.inner])
        own = [route for router in sources.routers for route in router.routes]
        self._first = _read(own, "", self.cors, is_of_router=True)
        self._at_root = _read(sources.at_root, "", self.cors, is_of_router=False)
        apps = [mount.app.router if isinstance(mount.app, Starlette) else mount.app for mount in self._at_root]
        self._routers = [router for router in (*sources.routers, *apps) if isinstance(router, APIRouter)]
        self.has_guards = any(route.guards for route in self)
        self._beginnings: dict[str, tuple[str, ...]] = {}

    def find(self, scope: Scope) -> OwnRoute | None:
        """Return the route that serves a request, else the mount that gets it. HEAD also finds routes for GET."""
        found = self._find(scope)
        if scope.get("method") == "HEAD" and (found is None or found.app is not None):
            return self._find({**scope, "method": "GET"})
        return found

    def may_spell_out(self, prefix: str, path: str) -> bool:
        """Return False if it is certain that no route both spells out a prefix of the node and fits a path."""
        if prefix not in self._beginnings:
            self._beginnings[prefix] = tuple(
                prefix if _matches_by_itself(route.route.original_route) else route.path.partition("{")[0]
                for route in self
                if route.spells_out(prefix)
            )
        return path.startswith(self._beginnings[prefix])

    def has_frontend(self, scope: Scope) -> bool:
        """Return whether files of `app.frontend(…)` serve a request that no route fits."""
        return any(serves_frontend(router, scope) for router in self._routers)

    def _find(self, scope: Scope) -> OwnRoute | None:
        found = _search(self._first, scope)
        if found is not None:
            return found
        for mount in self._at_root:  # the last one also gets what no route fits
            found = _search([mount], scope)
            if found is not None and found is not mount:
                break
        return found

    @property
    def outermost(self) -> list[OwnRoute]:
        """The routes of routers, and then the mounts at the root."""
        return [*self._first, *self._at_root]

    def __iter__(self) -> Iterator[OwnRoute]:
        return _walk(self.outermost)


def serves_frontend(router: APIRouter, scope: Scope) -> bool:
    """Return whether a router has a front end for a path. FastAPI has no public way to ask for that."""
    return router._match_low_priority(dict(scope))[0] is Match.FULL


def _read(
    routes: Sequence[BaseRoute],
    prefix: str,
    cors: tuple[CorsPolicy, ...],
    *,
    is_of_router: bool,
    around: tuple[int, ...] = (),
) -> list[OwnRoute]:
    """Return some routes with those of their mounts. `around` has the applications around them, which may recur."""
    found = []
    for route in iter_route_contexts(routes):
        own = OwnRoute(route, prefix + (route.path or ""), is_of_router, cors)
        if isinstance(route.original_route, Mount | Host):
            *wrappers, app = layers_of(route.app)
            policies = (
                *cors,
                *(MiddlewareCors(wrapper) for wrapper in wrappers if isinstance(wrapper, CORSMiddleware)),
                *_read_cors_policies(app.user_middleware if isinstance(app, Starlette) else ()),
            )
            inside = app.routes if isinstance(app, Starlette | Router) and id(app) not in around else []
            inner = _read(inside, own.path, policies, is_of_router=is_of_router, around=(*around, id(app)))
            own = replace(own, app=app, cors=policies, inner=inner)
        elif hasattr(route, "dependant") and not _matches_by_itself(route.original_route):
            own = replace(own, guards=tuple(guards_of(route.dependant)))
        found.append(own)
    return found


def _matches_by_itself(route: BaseRoute) -> bool:
    """Return whether a route may refuse requests that fit its path. Its guard must not count for the next route."""
    return isinstance(route, APIRoute) and type(route).matches is not APIRoute.matches


def _read_cors_policies(middleware: Iterable[Middleware]) -> tuple[CorsPolicy, ...]:
    classes: list[Any] = [layer for layer in middleware if isinstance(layer.cls, type)]
    used = (layer for layer in classes if issubclass(layer.cls, CORSMiddleware))
    return tuple(MiddlewareCors(layer.cls(None, *layer.args, **layer.kwargs)) for layer in used)


def _search(routes: Iterable[OwnRoute], scope: Scope) -> OwnRoute | None:
    for route in routes:
        match, added = route.route.matches(scope)
        if match is not Match.FULL:
            continue
        if isinstance(route.app, FastAPI) and route.app.root_path:
            added = {**added, "root_path": route.app.root_path}
        return (_search(route.inner, {**scope, **added}) if route.inner else None) or route
    return None


def _walk(routes: Iterable[OwnRoute]) -> Iterator[OwnRoute]:
    for route in routes:
        yield route
        yield from _walk(route.inner)
