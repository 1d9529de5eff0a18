"""Bodies that are read while they arrive, and plain responses in JSON."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping

from starlette.requests import Request
from starlette.responses import Response

from app_framework.web.content.encoding import dumps
from app_framework.web.scope_keys import REQUEST_CONTEXT
from app_framework.web.serving.request_context import RequestContext


async def parts_of(request: Request) -> AsyncIterator[bytes]:
    """Yield the body while it arrives. Each part gives the request more time."""
    context: RequestContext = request.scope[REQUEST_CONTEXT]
    async for part in request.stream():
        context.extend()
        yield part


def json_response(content: object, status: int = 200, headers: Mapping[str, str] | None = None) -> Response:
    """Return a response that no cache may store."""
    return Response(dumps(content), status, {"Cache-Control": "no-store", **(headers or {})}, "application/json")
