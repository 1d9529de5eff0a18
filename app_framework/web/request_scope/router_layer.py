"""The layer directly around each router, in which the components of a request end before middleware sees the response.

Further out, a whole response cannot be told from a stream: `BaseHTTPMiddleware` sends every response in pieces, and its
status before it knows whether the route succeeds.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from fastapi.routing import iter_route_contexts
from starlette.applications import Starlette
from starlette.routing import Host, Mount, Router
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from app_framework.errors import RepeatRequestError
from app_framework.web.application.parts import layers_of
from app_framework.web.request_scope.route_work import RouteWork
from app_framework.web.scope_keys import REQUEST_CONTEXT

if TYPE_CHECKING:
    from app_framework.web.serving.request_context import RequestContext

_LAST_PARTS = ("http.response.body", "http.response.pathsend")


def wrap_routers(router: Router) -> None:
    """Put the layer around the routes of a router, and around those of all applications that are mounted in it."""
    waiting = [router]
    seen = {id(router)}
    while waiting:
        current = waiting.pop()
        if not isinstance(current.middleware_stack, RouterLayer):
            current.middleware_stack = RouterLayer(current.middleware_stack)
        for route in iter_route_contexts(current.routes):
            inner = _find_mounted_router(route.original_route)
            if inner is not None and id(inner) not in seen:
                seen.add(id(inner))
                waiting.append(inner)


def _find_mounted_router(route: object) -> Router | None:
    """Return the router of a mounted application."""
    route = getattr(route, "_mount", route)
    if not isinstance(route, Mount | Host):
        return None
    *_, app = layers_of(route.app)
    if isinstance(app, Starlette):
        return app.router
    if isinstance(app, Router):
        return app
    return None


class RouterLayer:
    """Lets the responses of a router wait for the components of their requests.

    It keeps nothing of an application, so a router can be served by several, and by none.

    Args:
        app: gives requests to the routes.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        if scope["type"] != "http" or REQUEST_CONTEXT not in scope:
            await self._app(scope, receive, send)
            return
        context: RequestContext = scope[REQUEST_CONTEXT]
        # The routers change the scope. Components that middleware has opened cannot be opened again.
        unchanged = {**scope} if scope["method"] in ("GET", "HEAD") and context.scoped is None else None
        if unchanged is not None:
            scope.setdefault(RepeatRequestError.KEY, False)
        try:
            await self._serve(scope, receive, send, context)
            return
        except RepeatRequestError as error:
            cause = error.__cause__ or error
        if (
            unchanged is None
            or context.scoped is None
            or context.scoped.has_begun
            or context.status
            or _has_body(scope)
        ):
            raise cause
        scope.clear()
        scope.update(unchanged, **{RepeatRequestError.KEY: True})
        context.scoped = None
        await self._serve(scope, _prepend_empty_body(receive), send, context)

    async def _serve(self, scope: Scope, receive: Receive, send: Send, context: RequestContext) -> None:
        context.scope = scope  # middleware may have copied it
        if scope["headers"] is not context.request_headers:  # middleware may have given the request an id
            context.adopt_id(scope["headers"])
        # Routes of the node, such as the login, commit what the application's components write also if they refuse.
        create = context.create_transaction
        work = None if create is None or context.destination.is_node else RouteWork(context, create)

        deadline = context.deadline
        deadline.route_task = asyncio.current_task()

        async def send_or_hold(message: Message) -> None:
            if deadline.has_expired:
                raise TimeoutError  # so that no background task runs
            if work is not None and not work.is_watched and message.get("status", 0) >= 400:
                work.end(has_failed=True)
            if context.scoped is not None:
                await context.scoped.send(message, send)
                return
            if message["type"] in _LAST_PARTS and not message.get("more_body"):
                context.scope = None  # later calls with `@after_commit` have nothing to wait for
            await send(message)

        try:
            await self._app(scope, receive, send_or_hold)
        except BaseException as error:
            deadline.fail_route()
            try:
                if context.scoped is not None:
                    await context.scoped.fail(error)
            finally:
                if work is not None:
                    work.end(has_failed=True)
            raise
        deadline.route_task = None
        try:
            if context.scoped is not None:
                await context.scoped.finish(send)
        finally:
            if work is not None:
                work.end(has_failed=False)


def _has_body(scope: Scope) -> bool:
    return any(
        name == b"transfer-encoding" or (name == b"content-length" and value != b"0")
        for name, value in scope["headers"]
    )


def _prepend_empty_body(receive: Receive) -> Receive:
    """Return a function that first receives an empty body, which the first attempt may have taken."""
    waiting: list[Message] = [{"type": "http.request", "body": b"", "more_body": False}]

    async def receive_again() -> Message:
        return waiting.pop() if waiting else await receive()

    return receive_again
