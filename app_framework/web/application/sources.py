"""The routers, applications, routes and middleware that an application serves, each of them once."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.routing import BaseRoute, Host, Mount, Router

from app_framework.boot.context import core_of

if TYPE_CHECKING:
    from app_framework.boot import ApplicationContext

T = TypeVar("T")

_logger = logging.getLogger(__name__)

WRAPPERS_MAX = 64
"""The most middleware that is searched for the application behind a mount."""


class WebSources:
    """The components of an application that answer requests.

    A module has all the routers that it defines or imports. One that another source includes or mounts is served only
    there, with its prefix and its guards, unless the sources list it, too.

    Args:
        context: the running application.

    Attributes:
        routers: the routers, and last one with the single routes.
        applications: the applications of FastAPI and Starlette.
        at_root: the mounts that answer every path, first those of `applications`.
        outer: the middleware that runs before the login, which has a negative `order`.
        inner: the other middleware.
        with_lifespans: the applications whose lifespans run, also those that another one mounts.
    """

    def __init__(self, context: ApplicationContext) -> None:
        self.with_lifespans: list[Starlette] = _unique(context.all(Starlette))
        routers = _unique(context.all(Router))
        routes = _unique(context.all(BaseRoute))
        self._nested = {id(each) for each in _parts_of([*self.with_lifespans, *routers, *routes])}
        self._listed = {id(each) for each in core_of(context).options.sources}
        self.applications = self._served(self.with_lifespans)
        routes = self._served(routes)
        single = [each for each in routes if not is_at_root(each)]
        self.routers: list[Router] = [*self._served(routers), *([Router(single)] if single else [])]
        self.at_root = [*(Mount("", each) for each in self.applications), *filter(is_at_root, routes)]
        ordered = sorted((d for d in context.definitions.values() if d.satisfies(Middleware)), key=lambda d: d.order)
        ordered = [d for d in ordered if d.name not in context.store.absent]
        self.outer: list[Middleware] = self._served([context.store.get(d.name) for d in ordered if d.order < 0])
        self.inner: list[Middleware] = self._served([context.store.get(d.name) for d in ordered if d.order >= 0])

    @property
    def has_routes(self) -> bool:
        """Whether the application answers any requests itself."""
        return bool(self.routers or self.at_root)

    @property
    def sole_application(self) -> Starlette | None:
        """The application that has all the routes, if there is one."""
        if self.routers or len(self.at_root) != 1 or not isinstance(self.at_root[0], Mount):
            return None
        *_, app = layers_of(self.at_root[0].app)
        return app if isinstance(app, Starlette) else None

    def _served(self, found: Sequence[T]) -> list[T]:
        """Leave out what is a part of another source."""
        served = [each for each in _unique(found) if id(each) in self._listed or id(each) not in self._nested]
        for each in served:
            if id(each) in self._nested and isinstance(each, Router | Starlette):
                _logger.warning(
                    "the %s with %s is a source, and another source includes or mounts it. It is also served by "
                    "itself, without the prefix and the dependencies that it has there. Remove it from the sources",
                    type(each).__name__,
                    next((route.path for route in reversed(each.routes) if hasattr(route, "path")), "no routes"),
                )
        return served


def is_at_root(route: BaseRoute) -> bool:
    """Return whether a route answers every path, at least of a host, so that it must come after all others."""
    return isinstance(route, Mount | Host) and not getattr(route, "path", "")


def layers_of(app: object) -> Iterator[Any]:
    """Yield the middleware around a mounted application, and last the application.

    By convention, middleware keeps what it wraps in `app`.
    """
    for _ in range(WRAPPERS_MAX):
        yield app
        if isinstance(app, Starlette | Router) or (app := getattr(app, "app", None)) is None:
            return


def _parts_of(sources: Iterable[object]) -> Iterator[object]:
    """Yield everything that some sources include, mount or use as middleware, at any depth."""
    waiting = list(sources)
    seen = set[int]()
    while waiting:
        whole = waiting.pop()
        if id(whole) in seen:
            continue
        seen.add(id(whole))
        parts: list[object]
        if isinstance(whole, Starlette):
            parts = [whole.router, *whole.user_middleware]
        elif isinstance(whole, Router):
            parts = list(whole.routes)
        elif isinstance(whole, Mount | Host):
            parts = list(layers_of(whole.app))
        else:
            parts = [whole.original_router] if hasattr(whole, "original_router") else []
        waiting += parts
        yield from parts


def _unique(found: Iterable[T]) -> list[T]:
    """Remove repetitions. Routers are equal if their routes are, so only the identity counts."""
    return list({id(each): each for each in found}.values())
