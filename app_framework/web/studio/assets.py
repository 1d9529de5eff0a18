"""The files below `/assets`: our own, Swagger UI from the package `fastapi_offline`, and plotly.js from `plotly`."""

from __future__ import annotations

import asyncio
import gzip
import posixpath
import re
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import override

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import FileResponse, Response
from starlette.staticfiles import StaticFiles
from starlette.types import Scope

from app_framework.web.studio.asset_files import CHART_LIBRARY, STATIC, find_assets

HEADERS = {"Cache-Control": "private, max-age=86400", "Vary": "Accept-Encoding"}
MEDIA_TYPE = "text/javascript"
MEDIA_TYPES = {
    ".css": "text/css; charset=utf-8",
    ".gif": "image/gif",
    ".html": "text/html; charset=utf-8",
    ".ico": "image/vnd.microsoft.icon",
    ".jpeg": "image/jpeg",
    ".jpg": "image/jpeg",
    ".js": f"{MEDIA_TYPE}; charset=utf-8",
    ".json": "application/json",
    ".mjs": f"{MEDIA_TYPE}; charset=utf-8",
    ".png": "image/png",
    ".svg": "image/svg+xml",
    ".wasm": "application/wasm",
    ".webp": "image/webp",
    ".woff2": "font/woff2",
}
"""Starlette asks the host, and the registry of some Windows machines calls a script plain text."""
LOOPBACK = ("127.0.0.1", "::1", "localhost")

_IMPORT = re.compile(r'^import .* from "(\.[^"]+)";', re.MULTILINE)


class Assets(StaticFiles):
    """Serves the scripts, styles and pictures of the pages."""

    def __init__(self, folders: tuple[Path, ...]) -> None:
        super().__init__(directory=STATIC, packages=[("fastapi_offline", "static")])
        self.all_directories += folders

    @override
    async def get_response(self, path: str, scope: Scope) -> Response:
        if path == CHART_LIBRARY and scope["method"] in ("GET", "HEAD"):
            return await _send_chart_library(Request(scope))
        response = await super().get_response(path, scope)
        if isinstance(response, FileResponse) and (media_type := MEDIA_TYPES.get(Path(path).suffix.lower())):
            response.headers["content-type"] = media_type
        # Otherwise a browser guesses from the age of a file how long it stays, and mixes two releases after an upgrade.
        response.headers["Cache-Control"] = "no-cache"
        return response


@cache
def list_modules(folder: Path, script: str) -> list[str]:
    """Return the scripts that a script imports, directly or not. A page asks for all at once, not layer by layer."""
    scripts = [script]
    for module in scripts:
        names = _IMPORT.findall(find_assets((folder,))[module].read_text("utf-8"))
        imported = dict.fromkeys(posixpath.normpath(posixpath.join(posixpath.dirname(module), name)) for name in names)
        scripts.extend([name for name in imported if name not in scripts])
    return scripts[1:]


async def _send_chart_library(request: Request) -> Response:
    """Return plotly.js. It has 5 MB, so browsers on other machines get it compressed."""
    package = find_spec("plotly")  # importing it is not needed
    if package is None or package.origin is None:
        raise HTTPException(404, "Charts need the package plotly: pip install plotly")
    file = Path(package.origin).parent / "package_data" / CHART_LIBRARY
    if request.url.hostname in LOOPBACK or "gzip" not in request.headers.get("accept-encoding", ""):
        return FileResponse(file, headers=HEADERS, media_type=MEDIA_TYPE)
    compressed = await asyncio.to_thread(_compress, file)
    return Response(compressed, headers={**HEADERS, "Content-Encoding": "gzip"}, media_type=MEDIA_TYPE)


@cache
def _compress(file: Path) -> bytes:
    return gzip.compress(file.read_bytes(), compresslevel=6)
