"""The Studio's start page `/studio`, which links to everything that the node has. `/` redirects to it."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Annotated, Any

from fastapi import APIRouter, Query
from starlette.requests import Request
from starlette.responses import Response

from app_framework.boot import ApplicationContext, Status
from app_framework.boot.management.health_service import HealthService
from app_framework.security.sessions import Sessions
from app_framework.web.access import AccessCheck, access_of, principal_of
from app_framework.web.pages import TEMPLATES, json_page, keep_open_pages, redirect, render_page
from app_framework.web.studio.frame import describe_node
from app_framework.web.studio.section import StudioSection

Format = Annotated[str, Query(alias="format", max_length=10)]
"""`json` asks for the content of a page as JSON."""

SIDE_ORDER = 100
"""The first `order` of the sections in the side column."""


def studio_router(context: ApplicationContext, sections: Sequence[StudioSection]) -> APIRouter:
    """Return the Studio's routes."""
    router = APIRouter(include_in_schema=False)
    ordered = sorted(sections, key=lambda section: section.order)

    @router.get("/")
    async def root(request: Request) -> Response:
        """Redirect to the start page."""
        return redirect(request, "/studio", 307)

    @router.get("/studio")
    async def start(request: Request, form: Format = "html") -> Response:
        """Return the start page, or its content as JSON."""
        base_url = str(request.base_url).rstrip("/")
        access = access_of(request)
        seen = [section.seen_by(principal_of(request)) for section in ordered]
        if form == "json":
            contents = await asyncio.gather(*(section.as_json(base_url) for section in seen))
            accessible = [_remove_forbidden_links(section, access) for section in contents]
            return json_page({**describe_node(context), "sections": accessible})
        items = await asyncio.gather(*(section.items(base_url) for section in seen))
        opened = [[item for item in section_items if access.opens(item.url)] for section_items in items]
        shown_sections = list(zip(ordered, opened, strict=True))
        return render_page(
            TEMPLATES / "start.html",
            node=describe_node(context),
            main=[entry for entry in shown_sections if entry[0].order < SIDE_ORDER],
            side=[entry for entry in shown_sections if entry[0].order >= SIDE_ORDER],
        )

    @router.get("/studio/status")
    async def show_status(request: Request) -> Response:
        """Return whether the node is ready and healthy, its pages, and who is logged in, for the head of every page."""
        node = keep_open_pages(describe_node(context), request)
        report = await context[HealthService].check()
        health = report.status if report is not None else Status.UNKNOWN
        principal = principal_of(request)
        user = principal.name if principal is not None and context.all(Sessions) else None  # type: ignore[type-abstract]
        shown = {key: node[key] for key in ("ready", "reasons", "pages")}
        parts = report.components.items() if report is not None else ()
        unhealthy = [name for name, part in parts if part.status in (Status.DOWN, Status.OUT_OF_SERVICE)]
        return json_page({**shown, "health": health, "troubles": unhealthy, "user": user})

    return router


def _remove_forbidden_links(section: Mapping[str, Any], access: AccessCheck) -> Mapping[str, object]:
    """Return the JSON of a section without the links that the reader may not open."""
    items = section.get("items")
    if not isinstance(items, list):
        return section
    return {**section, "items": [item for item in items if access.opens(str(item.get("url", "")))]}
