"""The list of the Application pages. A start imports only this module of them."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import override

from app_framework.web.studio.section import StudioItem, StudioPage, StudioSection

BASE = "/studio/application"
STATIC = Path(__file__).parent / "static"
PAGES = (
    StudioItem("Overview", BASE, "Health, requests and startup time"),
    StudioItem("Components", f"{BASE}/components", "What each needs, and who uses it"),
    StudioItem("Auto-configuration", f"{BASE}/auto-configuration", "Why a feature is on or off"),
    StudioItem("Configuration", f"{BASE}/configuration", "Each value with its file and line"),
    StudioItem("Routes", f"{BASE}/routes", "Handlers, and who may call them"),
    StudioItem("Tasks", f"{BASE}/tasks", "Last and next runs"),
    StudioItem("Messages", f"{BASE}/messages", "Backlogs and dead letters"),
    StudioItem("Logs", f"{BASE}/logs", "Recent lines, and log levels"),
)


class ApplicationSection(StudioSection):
    """The links to the Application pages."""

    title = "Application"
    order = 108
    pages = (StudioPage("Application", BASE),)

    @override
    async def items(self, base_url: str) -> Sequence[StudioItem]:
        return PAGES
