"""The routes of the API documentation. All files of its Swagger UI come from this node."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from app_framework.web.application.description_threads import DESCRIBING
from app_framework.web.application.paths import ON_MANAGEMENT_PORT
from app_framework.web.studio.frame import describe_node

if TYPE_CHECKING:
    from app_framework.boot import ApplicationContext
    from app_framework.web.application.descriptions import Descriptions, Schema
    from app_framework.web.application.ownership import Owners


def docs_router(context: ApplicationContext, descriptions: Callable[[], Descriptions], owners: Owners) -> APIRouter:
    """Return the routes of the pages and of the descriptions."""
    router = APIRouter(include_in_schema=False)

    def is_public(request: Request) -> bool:
        """Return whether a request came to a port that has only the application's routes."""
        return owners.has_management_port and ON_MANAGEMENT_PORT not in request.scope

    @router.get("/docs", name="docs")
    async def show_docs(request: Request) -> Response:
        """Return the page."""
        node = {**describe_node(context), **({"pages": []} if is_public(request) else {})}
        return _render_docs(node=node, openapi="/openapi.json", is_alone=is_public(request))

    @router.get("/studio/docs")
    async def show_docs_of_node() -> Response:
        """Return the page, also if the application has its own at `/docs`."""
        return _render_docs(node=describe_node(context), openapi="/studio/openapi.json", is_alone=False)

    @router.get("/openapi.json")
    @router.get("/studio/openapi.json")
    def describe_api(request: Request) -> Response:
        """Return the description."""
        with DESCRIBING:
            return _respond(request, descriptions().application if is_public(request) else request.app.openapi())

    @router.get("/studio/application/openapi.json")
    def describe_application(request: Request) -> Response:
        """Return the description of the application's routes alone, for client generators."""
        with DESCRIBING:
            return _respond(request, descriptions().application)

    return router


def _respond(request: Request, schema: Schema) -> Response:
    """Return a description that names the path prefix of a proxy as its server."""
    root = request.scope.get("root_path", "").rstrip("/")
    servers = schema.get("servers", [])
    if root and root not in (server.get("url") for server in servers):
        schema = {**schema, "servers": [{"url": root}, *servers]}
    return JSONResponse(schema)


def _render_docs(**values: object) -> Response:
    from app_framework.web.pages import TEMPLATES, render_page  # a start does not load the pages

    return render_page(TEMPLATES / "docs.html", **values)
