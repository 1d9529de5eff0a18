"""Saving and choosing views."""

from __future__ import annotations

from pathlib import Path

from playwright.sync_api import Page, expect

from app_framework.testing import ContextRunner
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO, MODEL, ROWS


def shop(folder: Path, *more: type) -> ContextRunner:
    """A node with the cube of the shop."""
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    runner = ContextRunner([*AUTO, *more]).directory(folder)
    return runner.properties({"server.port": 0, "app.data-dir": folder / "data"})


def save(pivot: Pivot, name: str) -> None:
    """Save what the page shows as a view."""
    pivot.page.get_by_role("button", name="Views").click()
    pivot.page.get_by_role("menuitem", name="Save this view").click()
    pivot.page.get_by_label("Enter its name").fill(name)
    pivot.page.get_by_role("dialog").get_by_role("button", name="Save", exact=True).click()
    expect(pivot.page.get_by_test_id("told")).to_contain_text(f"Saved \N{LEFT DOUBLE QUOTATION MARK}{name}")


def choose(page: Page, button: str, choice: str) -> None:
    """Click a choice in the menu of a button."""
    page.get_by_role("button", name=button).click()
    page.get_by_role("menuitem", name=choice).click()
