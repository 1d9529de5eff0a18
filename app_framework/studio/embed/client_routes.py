"""The JavaScript client and its types. They have no data, so any page may load them."""

from __future__ import annotations

from pathlib import Path

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from app_framework.web.studio.assets import Assets

_assets = Assets((Path(__file__).parents[1] / "static",))


def add_client_routes(router: APIRouter) -> None:
    """Add the routes of both files."""
    router.get("/embed/client.js")(send_client)
    router.get("/embed/client.d.ts")(send_client_types)


async def send_client(request: Request) -> Response:
    """Return the client as a module."""
    response = await _assets.get_response("embed/client.js", request.scope)
    # A browser imports a module of another origin only with the first header.
    response.headers.update({"Access-Control-Allow-Origin": "*", "Cache-Control": "no-cache"})
    return response


async def send_client_types(request: Request) -> Response:
    """Return the declarations of the client for TypeScript."""
    response = await _assets.get_response("embed/client.d.ts", request.scope)
    response.headers["Content-Type"] = "text/plain; charset=utf-8"
    return response
