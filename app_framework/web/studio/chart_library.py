"""Serves plotly.js from the package `plotly`, without importing it."""

from __future__ import annotations

import asyncio
import gzip
from functools import cache
from importlib.util import find_spec
from pathlib import Path

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import FileResponse, Response

HEADERS = {"Cache-Control": "private, max-age=86400", "Vary": "Accept-Encoding"}
MEDIA_TYPE = "text/javascript"
LOOPBACK = ("127.0.0.1", "::1", "localhost")


async def send_chart_library(request: Request) -> Response:
    """Return plotly.js. It has 5 MB, so browsers on other machines get it compressed."""
    package = find_spec("plotly")
    if package is None or package.origin is None:
        raise HTTPException(404, "Charts need the package plotly: pip install plotly")
    file = Path(package.origin).parent / "package_data" / "plotly.min.js"
    if request.url.hostname in LOOPBACK or "gzip" not in request.headers.get("accept-encoding", ""):
        return FileResponse(file, headers=HEADERS, media_type=MEDIA_TYPE)
    compressed = await asyncio.to_thread(_compress, file)
    return Response(compressed, headers={**HEADERS, "Content-Encoding": "gzip"}, media_type=MEDIA_TYPE)


@cache
def _compress(file: Path) -> bytes:
    return gzip.compress(file.read_bytes(), compresslevel=6)
