"""Drawing and exporting charts."""

from __future__ import annotations

from typing import Any
from xml.etree import ElementTree

from playwright.sync_api import Page, expect

from tests.studio.pivot_page import Pivot

FIGURE = "plot => ({data: plot.data, layout: plot.layout})"


def draw(page: Page, url: str, **layout: object) -> Any:
    """Open a layout, and return the traces and the layout that plotly.js has drawn."""
    page.evaluate("document.querySelector('[data-testid=chart]')?.removeAttribute('aria-busy')")
    Pivot(page, url).open(**layout)
    expect(page.get_by_test_id("chart")).to_have_attribute("aria-busy", "false")
    return page.locator(".js-plotly-plot").evaluate(FIGURE)


def export(page: Page, kind: str) -> bytes:
    page.get_by_role("button", name="Export").click()
    with page.expect_download() as download:
        page.get_by_role("menuitem", name=f"Chart as {kind}").click()
    return download.value.path().read_bytes()


def exported_text(page: Page) -> str:
    return "".join(ElementTree.fromstring(export(page, "SVG")).itertext())
