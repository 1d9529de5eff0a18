"""The Studio of a notebook's node. Its pages follow changes of the model, and can be framed with a secret key."""

from __future__ import annotations

import secrets
from pathlib import Path

from fastapi import APIRouter
from starlette.datastructures import MutableHeaders
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from app_framework.web.pages import PAGE_VALUES, json_page
from app_framework.web.route_sets import Routes

_POLICY = "Content-Security-Policy"


class NotebookPages:
    """Adapts the pages of one node. Only `open_cube` creates this, so no setting lets another node be framed.

    Attributes:
        frame_query: the query string with which a page may be shown in a frame.
    """

    def __init__(self) -> None:
        self.frame_query = f"frame={secrets.token_urlsafe(16)}"
        self._revision = 0

    def count_change(self, _: object) -> None:
        """Let the open pages load the changed model."""
        self._revision += 1

    def make_routes(self) -> Routes:
        """Return the script of the pages, and the route that it asks."""
        router = APIRouter(include_in_schema=False)

        @router.get("/studio/revision")
        async def show_revision() -> Response:
            """Return the number of changes of the model."""
            return json_page({"revision": self._revision})

        return Routes(router, assets=Path(__file__).parent / "static")

    def wrap(self, app: ASGIApp) -> ASGIApp:
        """Return an application whose pages have the script, and allow a frame if their address has the key."""

        async def serve(scope: Scope, receive: Receive, send: Send) -> None:
            async def allow_frame(message: Message) -> None:
                if message["type"] == "http.response.start" and _POLICY in (headers := MutableHeaders(scope=message)):
                    headers[_POLICY] = headers[_POLICY].replace("; frame-ancestors 'none'", "")
                await send(message)

            is_framed = secrets.compare_digest(scope.get("query_string", b""), self.frame_query.encode())
            # The revision is read before the model, so that a page never takes an old model for the newest one.
            scope[PAGE_VALUES] = {"_notebook": {"revision": self._revision, "is_framed": is_framed}}
            await app(scope, receive, allow_frame if is_framed else send)

        return serve
