"""The routes of the Application pages. Each has a function that collects its content, and a template."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import Response

from app_framework.boot import ApplicationContext
from app_framework.boot.actuator.registry import EndpointRegistry
from app_framework.boot.management.logs import LoggingSystem
from app_framework.web.access import access_of
from app_framework.web.pages import json_page, render_page
from app_framework.web.studio.application import activity, formats, overview, wiring
from app_framework.web.studio.application.section import BASE, PAGES
from app_framework.web.studio.application.visit import Json, Visit
from app_framework.web.studio.routes import Format
from app_framework.web.studio.section import StudioItem, StudioSection

TEMPLATES = Path(__file__).parent / "templates"

_CONTENTS: Mapping[str, Callable[[Visit], Awaitable[Json]]] = {
    "Overview": overview.describe_application,
    "Components": wiring.describe_components,
    "Auto-configuration": wiring.describe_conditions,
    "Configuration": wiring.describe_configuration,
    "Routes": wiring.describe_routes,
    "Tasks": activity.describe_tasks,
    "Messages": activity.describe_messages,
    "Logs": activity.describe_logs,
}


def application_router(context: ApplicationContext, sections: Sequence[StudioSection]) -> APIRouter:
    """Return the routes of the pages and their JSON forms."""
    router = APIRouter(include_in_schema=False)
    registry = context[EndpointRegistry]

    def add_page(page: StudioItem) -> None:
        @router.get(page.url)
        async def show_page(request: Request, form: Format = "html") -> Response:
            visit = Visit(request, registry)
            access = access_of(request)
            content = await _CONTENTS[page.name](visit)
            nodes = {name: url for section in sections for name, url in section.list_other_nodes(access).items()}
            if form == "json":
                return json_page({**content, "refusals": visit.refusals, "otherNodes": nodes})
            return render_page(
                TEMPLATES / f"{page.name.lower()}.html",
                content=content,
                visit=visit,
                current=page,
                tabs=PAGES,
                other_nodes=nodes,
                base=BASE,
                actuator=registry.base_path,
                formats=formats,
            )

    for page in PAGES:
        add_page(page)
    for logging_system in context.all(LoggingSystem):
        logging_system.buffer.addFilter(_is_worth_keeping)
    return router


def _is_worth_keeping(record: logging.LogRecord) -> bool:
    """Leave the requests of an open page out of the latest lines, which they would soon fill."""
    match record.name, record.args:
        case "app_framework.web.access", ("GET", str(path), 200 | 304, *_):
            return not overview.is_page_request(path.partition("?")[0])
    return True
