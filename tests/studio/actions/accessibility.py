"""Checks of a page with axe."""

from __future__ import annotations

from collections.abc import Mapping

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page

RULES = {
    "runOnly": ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"],
    "resultTypes": ["violations"],  # the others take time to describe
}


def complaints(page: Page) -> Mapping[str, list[str]]:
    """What axe-core finds on a page: each rule with the elements that break it."""
    found = Axe().run(page, options=RULES).response["violations"]
    return {each["id"]: [node["html"][:160] for node in each["nodes"]] for each in found}
