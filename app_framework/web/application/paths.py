"""The path and the port of a request, as routers see them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from starlette.types import ASGIApp, Receive, Scope, Send

ON_MANAGEMENT_PORT = "app_framework.management"
"""The key of the ASGI scope that marks requests to `management.server.port`."""


def on_management_port(app: ASGIApp, port: int | None = None) -> ASGIApp:
    """Return an application that takes the requests to a port, or else all, for those to the management port."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        if port is None or scope["server"][1] == port:
            scope[ON_MANAGEMENT_PORT] = True
        await app(scope, receive, send)

    return serve


def routed_path(scope: Scope) -> str:
    """Return the path as the router sees it, without the path at which an outer application mounted this one."""
    path: str = scope["path"]
    root: str = scope.get("root_path", "")
    if root and path.startswith(root) and (len(path) == len(root) or path[len(root)] == "/"):
        return path[len(root) :]
    return path


def covers(below: Iterable[str], path: str) -> bool:
    """Return whether a path equals one of some paths or is below one.

    >>> covers(["/cubes"], "/cubes/flights/query"), covers(["/cubes", "/"], "/cubesque")
    (True, False)
    """
    return any(path == prefix or path.startswith(f"{prefix}/") for prefix in below)


def strip_types(path: str) -> str:
    """Return a template as OpenAPI writes it: ``{name}`` for ``{name:path}``."""
    return re.sub(r":\w+\}", "}", path)
