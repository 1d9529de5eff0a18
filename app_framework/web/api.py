"""The FastAPI application: routers behind the request middleware, errors as problem details, and API documentation."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from fastapi import APIRouter, FastAPI
from fastapi.exceptions import RequestValidationError
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Match, Mount, Router, WebSocketRoute
from starlette.staticfiles import StaticFiles
from starlette.types import Scope

from app_framework.boot import ApplicationContext
from app_framework.boot.actuator import RouteMapping
from app_framework.boot.definition import describe
from app_framework.errors import near_matches
from app_framework.security import Authorization
from app_framework.security.access_rules import WEBSOCKET
from app_framework.web.app import Direct, Later
from app_framework.web.autowired import HandlerComponents
from app_framework.web.exception_handlers import ExceptionHandlers
from app_framework.web.problems import Mistake, Problem, ProblemPages, explained, problem_of
from app_framework.web.request_middleware import MiddlewareSettings, RequestMiddleware
from app_framework.web.request_scope.router_layer import wrap_routers
from app_framework.web.routing import FastPath, HeadRequests, LaterRoutes, is_at_root, open_all, usable

STATIC = Path(__file__).parent / "static"
UNVERSIONED = "unversioned"
"""The version in the API documentation if `app.version` is not set."""


def build_api(
    context: ApplicationContext,
    routers: Iterable[Router | Later],
    settings: MiddlewareSettings,
    *,
    direct: Sequence[Direct] = (),
    tags: Mapping[str, str] | None = None,
    docs: bool = True,
    telemetry: bool = False,
) -> FastAPI:
    """Return a FastAPI that serves some routers.

    Args:
        context: the running application, in which `Autowired` finds components.
        routers: in the order in which FastAPI tries them; some are created later.
        settings: the limits and checks of the request middleware.
        direct: routes that are answered without FastAPI's routing.
        tags: the groups of the documentation, each with a sentence.
        docs: whether to serve ``/docs`` and ``/openapi.json``.
        telemetry: whether FastAPI reports to OpenTelemetry.
    """
    routers = list(routers)
    handlers = ExceptionHandlers(context)
    outer, inner = _ordered_middleware(context)
    shortcuts = [] if telemetry else usable(direct, routers)  # OpenTelemetry needs FastAPI's own routing
    api = _Api(
        title=context.application_name,
        version=str(context.environment.get("app.version") or UNVERSIONED),
        telemetry={"tracing": telemetry, "metrics": telemetry, "logs": False},
        openapi_url="/openapi.json" if docs else None,
        docs_url=None,
        redoc_url=None,
        openapi_tags=[{"name": name, "description": description} for name, description in (tags or {}).items()],
        middleware=[
            Middleware(ProblemPages),
            Middleware(RequestMiddleware, settings, outer),
            Middleware(HeadRequests),
            *inner,
            *([Middleware(FastPath, shortcuts)] if shortcuts else []),
        ],
        exception_handlers={
            RequestValidationError: _answer,
            HTTPException: _answer_http,
            # Errors that only a handler for `Exception` fits are answered by the request middleware, which logs them.
            **{error: handler for error, handler in handlers.by_type.items() if error is not Exception},
        },
    )
    api.state.components = HandlerComponents(context)
    api.state.exception_handlers = handlers
    api.state.audit = settings.audit
    api.state.access_rules = settings.access_rules
    # Copy the routes one by one: FastAPI would match an included router twice for each request.
    for router in [*routers, *([Later(partial(_docs_router, context), ("/docs",))] if docs else [])]:
        if isinstance(router, Later):
            api.router.routes.append(LaterRoutes(api.router.routes, router))
        else:
            api.router.routes.extend(router.routes)
    api.mount("/assets", StaticFiles(directory=STATIC), name="assets")
    for mounted in (applications := context.all(Starlette)):
        mounted.state.components = api.state.components
        mounted.state.exception_handlers = handlers
        for error, handler in ({Exception: _answer} | handlers.by_type).items():
            mounted.exception_handlers.setdefault(error, handler)
    at_root = [*(Mount("", mounted) for mounted in applications), *filter(is_at_root, context.all(BaseRoute))]
    api.router.routes.extend([*map(_SharedMount, at_root[:-1]), *at_root[-1:]])
    wrap_routers(api.router)
    api.openapi = partial(_openapi, api, api.openapi, settings.authorization)  # type: ignore[method-assign]
    return api


def _ordered_middleware(context: ApplicationContext) -> tuple[list[Middleware], list[Middleware]]:
    """Return the application's middleware that runs before the login, which has a negative `order`, and the other."""
    found = sorted(
        (each for each in context.definitions.values() if each.satisfies(Middleware)), key=lambda each: each.order
    )
    outer = [context.store.get(each.name) for each in found if each.order < 0]
    return outer, [context.store.get(each.name) for each in found if each.order >= 0]


class _SharedMount(BaseRoute):
    """A mount at the root that leaves the paths without a route of its own to the routes after it."""

    def __init__(self, mount: BaseRoute) -> None:
        self._mount = mount
        self.handle = mount.handle  # type: ignore[method-assign]
        self.routes = getattr(mount, "routes", None) or []

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        match, inner = self._mount.matches(scope)
        if any(route.matches({**scope, **inner})[0] is not Match.NONE for route in self.routes):
            return match, inner
        return Match.NONE, {}


class _Api(FastAPI):
    """Accepts middleware also after the first request, which a load balancer may send while the application starts."""

    def add_middleware(self, middleware_class: Any, *args: Any, **kwargs: Any) -> None:
        self.middleware_stack = None  # built again with the next request
        super().add_middleware(middleware_class, *args, **kwargs)


def _docs_router(context: ApplicationContext) -> APIRouter:
    from app_framework.web.studio.routes import docs_router

    return docs_router(context)


def describe_routes(routes: Iterable[BaseRoute]) -> Iterator[RouteMapping]:
    """Yield every route with its handler, also those of included routers."""
    for route in routes:
        handler = getattr(route, "endpoint", None) or getattr(route, "app", None)
        included = getattr(route, "original_router", None)
        if included is not None:
            yield from describe_routes(included.routes)
        elif handler is not None:
            methods = tuple(sorted(getattr(route, "methods", None) or ()))
            if isinstance(route, WebSocketRoute):
                methods = (WEBSOCKET,)
            pattern = getattr(route, "path_format", None) or getattr(route, "path", "")
            yield RouteMapping(methods, str(pattern), describe(handler))


def _openapi(api: FastAPI, generate: Any, authorization: Authorization | None) -> dict[str, Any]:
    if api.openapi_schema is None:
        from app_framework.web.openapi import complete

        open_all(api.routes)
        api.openapi_schema = complete(generate(), api.routes, authorization.doors if authorization else None)
    return api.openapi_schema


async def _answer(_request: Request, error: Exception) -> Response:
    return problem_of(error).response()


async def _answer_http(request: Request, error: Exception) -> Response:
    """Convert the 404 and 405 of the router to problems with the requested path and similar paths."""
    problem = problem_of(error)
    if problem.status == 404 and "endpoint" not in request.scope:
        path = request.scope["path"]
        detail = f"There is nothing at {request.method} {path}."
        open_all(request.app.routes)
        near = near_matches(path.removeprefix(request.scope.get("root_path", "")), _plain_paths(request.app.routes))
        problem = Problem("NOT_FOUND", detail, (Mistake("NOT_FOUND", detail, "path", near),))
        return explained(problem, request.scope).response()
    if problem.status == 405:
        # The router only names the methods of the first route with this path.
        fitting = [route for route in request.app.routes if route.matches(request.scope)[0] is Match.PARTIAL]
        methods = sorted({method for route in fitting for method in getattr(route, "methods", None) or ()})
        allowed = ", ".join(methods) or problem.headers.get("Allow", "")
        detail = f"{request.method} is not allowed here; allowed: {allowed or 'nothing'}."
        mistake = Mistake(problem.code, detail, "method")
        return Problem(problem.code, detail, (mistake,), headers={"Allow": allowed}).response()
    return problem.response()


def _plain_paths(routes: Iterable[BaseRoute]) -> list[str]:
    """Return the paths without parameters, which are suggested for a mistyped path."""
    paths = (str(getattr(route, "path", "")) for route in routes)
    return [path for path in paths if path and "{" not in path]
