"""The data for the head and the foot of every page."""

from __future__ import annotations

import platform
from importlib.metadata import version
from typing import Any

from app_framework.boot import ApplicationContext
from app_framework.boot.management.availability import ReadinessState
from app_framework.web.studio.section import StudioPage, StudioSection


def describe_node(context: ApplicationContext) -> dict[str, object]:
    """Return the data for the head of every page: the node's name and whether it is ready."""
    readiness = context.availability.readiness
    return {
        "application": context.application_name,
        "node": context.node_name,
        "ready": readiness.state is ReadinessState.ACCEPTING_TRAFFIC,
        "reasons": list(readiness.reasons.values()),
        "pages": [{"name": page.name, "url": page.url} for page in _collect_pages(context)],
        "versions": {
            "application": str(context.environment.get("app.version") or ""),
            "app-framework": version("app-framework"),
            "Python": platform.python_version(),
        },
    }


def _collect_pages(context: ApplicationContext) -> list[StudioPage]:
    role: type[Any] = StudioSection
    sections: list[StudioSection] = context.all(role)
    return [page for section in sorted(sections, key=lambda section: section.order) for page in section.pages]
