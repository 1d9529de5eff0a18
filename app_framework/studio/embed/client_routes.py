"""The JavaScript client and its types. They have no data, so any page may load them."""

from __future__ import annotations

from pathlib import Path

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from app_framework.web.studio.assets import Assets

router = APIRouter(prefix="/embed", include_in_schema=False)
_assets = Assets((Path(__file__).parents[1] / "static",))


@router.get("/client.js")
async def send_client(request: Request) -> Response:
    """Return the client as a module."""
    response = await _assets.get_response("embed/client.js", request.scope)
    # A browser imports a module of another origin only with the first header.
    response.headers.update({"Access-Control-Allow-Origin": "*", "Cache-Control": "no-cache"})
    return response


@router.get("/client.d.ts")
async def send_client_types(request: Request) -> Response:
    """Return the declarations of the client for TypeScript."""
    response = await _assets.get_response("embed/client.d.ts", request.scope)
    response.headers["Content-Type"] = "text/plain; charset=utf-8"
    return response
