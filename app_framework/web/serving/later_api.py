"""The ASGI application of a node on which nobody has used the API yet.

Load balancers ask for the health of a node from its start. They get it without FastAPI, which takes a tenth of a start
and of the memory, and is imported with the first other request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.routing import Match, Route
from starlette.types import ASGIApp, Receive, Scope, Send

from app_framework.web.problems import ProblemPages
from app_framework.web.serving.request_middleware import MiddlewareSettings, RequestMiddleware


class LaterApi:
    """Serves some routes itself, and creates the whole application with the first other request.

    Args:
        make: creates the application. It is called in a thread, because it imports many modules.
        routes: the routes that are served until then.
        settings: the limits and checks of the request middleware, as the application has them.
    """

    def __init__(self, make: Callable[[], ASGIApp], routes: Iterable[Route], settings: MiddlewareSettings) -> None:
        self._make = make
        self._making = asyncio.Lock()
        self._api: ASGIApp | None = None
        middleware = [Middleware(ProblemPages), Middleware(RequestMiddleware, settings)]
        self._first = Starlette(routes=list(routes), middleware=middleware)
        self._first.state.access_rules = settings.access_rules

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        if self._api is None:
            if any(route.matches(scope)[0] is Match.FULL for route in self._first.routes):
                await self._first(scope, receive, send)
                return
            async with self._making:
                if self._api is None:
                    self._api = await asyncio.to_thread(self._make)
        await self._api(scope, receive, send)

    def __repr__(self) -> str:
        return f"<LaterApi {'not used yet' if self._api is None else self._api!r}>"
