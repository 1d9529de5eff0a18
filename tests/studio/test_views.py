"""Named views, and several of them on one page, in a real Chromium."""

from __future__ import annotations

import json
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Browser, Route, expect

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from tests.chromium import needs_chromium, window
from tests.studio.actions.views import choose, save, shop
from tests.studio.pivot_page import Pivot

pytestmark = [pytest.mark.browser, needs_chromium]
QUERY = "**/databases/Studio/query"


def test_views_of_a_node_are_on_one_page_with_shared_filters(tmp_path: Path, chromium: Browser) -> None:
    """They are documents, so another browser has them too."""
    with shop(tmp_path, DocumentsAutoConfiguration).run() as context:
        url = context.addresses["http"]
        with window(chromium) as page:
            pivot = Pivot(page, url).open(rows=["item"], values=["lines"], chart="bar")
            save(pivot, "Lines by <item> / month")
            pivot.open(rows=["city"], columns=["version"], values=["amount"])
            save(pivot, "Amounts")
        stored = httpx.post(f"{url}/databases/Studio/query", json={"collection": "Views"}).json()["results"]
        assert sorted(view["Name"] for view in stored) == ["Amounts", "Lines by <item> / month"]
        with window(chromium) as page:
            pivot = Pivot(page, url).open()
            choose(page, "Views", "Lines by <item> / month")
            pivot.shows(("Total", "6"), ("cup", "3"), ("pot", "1"), ("tea", "2"))
            page.get_by_role("button", name="Views").click()
            queries: list[Route] = []
            page.route(QUERY, lambda route: queries.append(route))
            with page.expect_request(QUERY):
                page.get_by_role("menuitem", name="Dashboards").click()
            page.get_by_role("button", name="Add a view").click()
            queries[0].continue_()  # the page receives the list of views after the click
            page.unroute(QUERY)
            page.get_by_role("menuitem", name="Amounts").click()
            choose(page, "Add a view", "Lines by <item> / month")
            choose(page, "Add a filter", "month")
            page.get_by_role("checkbox", name="February", exact=True).check()
            page.get_by_role("button", name="Apply").click()
            amounts, lines = page.get_by_role("article").all()
            choose(page, "Options of Lines", "Show as chart and table")
            expect(lines.locator("tbody tr").first).to_have_text("\u25beTotal4")
            expect(amounts.locator("tbody tr").first).to_have_text("\u25beTotal14104")
            expect(lines.get_by_role("img")).to_be_visible()
            page.reload()
            expect(page.get_by_role("article")).to_have_count(2)
            expect(lines.locator("tbody tr").first).to_have_text("\u25beTotal4")
            lines.get_by_role("link").click()
            pivot.shows(("Total", "4"), ("cup", "3"), ("pot", "1"))


def test_without_document_databases_the_browser_keeps_views(tmp_path: Path, chromium: Browser) -> None:
    """Also those that an earlier release has stored; until they are deleted."""
    old = {"Old": "#rows=version&values=lines"}
    with shop(tmp_path).run() as context, window(chromium) as page:
        pivot = Pivot(page, context.addresses["http"]).open(rows=["item"], values=["lines"])
        key = f"app-framework/views/{context.application_name}/sales"
        page.evaluate("([key, views]) => localStorage.setItem(key, views)", [key, json.dumps(old)])
        save(pivot, "Lines")
        pivot.open()
        choose(page, "Views", "Lines (this browser)")
        pivot.shows(("Total", "6"), ("cup", "3"), ("pot", "1"), ("tea", "2"))
        choose(page, "Views", "Old (this browser)")
        pivot.shows(("Total", "6"), ("fact", "3"), ("plan", "3"))
        for name in ("Old", "Lines"):
            choose(page, "Views", "Delete a view")
            page.get_by_role("menuitem", name=f"Delete {name}").click()
        page.get_by_role("button", name="Undo").click()
        expect(page.get_by_test_id("told")).to_contain_text("is back")
        page.get_by_role("button", name="Views").click()
        expect(page.get_by_role("menuitem")).to_have_text(
            ["Lines (this browser)", "Save this view\u2026", "Rename a view\u2026", "Delete a view\u2026", "Dashboards"]
        )


def test_nobody_replaces_the_view_of_somebody_else_unasked(tmp_path: Path, chromium: Browser) -> None:
    """Neither by its name, nor by saving one that another person has changed meanwhile. A deleted one can come back."""
    with shop(tmp_path, DocumentsAutoConfiguration).run() as context:
        url = context.addresses["http"]
        with window(chromium) as mine, window(chromium) as theirs:
            first, second = Pivot(mine, url).open(rows=["item"], values=["lines"]), Pivot(theirs, url)
            save(first, "Report")
            second.open(rows=["city"], values=["lines"])
            choose(theirs, "Views", "Save this view")
            theirs.get_by_label("Enter its name").fill("Report")
            theirs.keyboard.press("Enter")
            expect(theirs.get_by_role("dialog").get_by_role("alert")).to_contain_text("There is a view")
            theirs.get_by_role("button", name="Replace it").click()
            expect(theirs.get_by_test_id("view")).to_contain_text("Report")
            first.field("version").click()
            mine.get_by_test_id("view").get_by_role("button", name="Save", exact=True).click()
            expect(mine.get_by_test_id("told")).to_contain_text("Someone else has changed the view")
            mine.reload()
            choose(mine, "Views", "Report")
            expect(first.place("Rows").get_by_role("listitem")).to_have_text(["city\u00d7"])
            choose(mine, "Views", "Delete a view")
            mine.get_by_role("menuitem", name="Delete Report").click()
            mine.get_by_role("button", name="Undo").click()
            expect(mine.get_by_test_id("told")).to_contain_text("is back")
            second.open()
            choose(theirs, "Views", "Report")
            expect(second.place("Rows").get_by_role("listitem")).to_have_text(["city\u00d7"])


@pytest.mark.parametrize("place", ["documents", "file", "browser"])
def test_a_reload_does_not_hide_the_changes_of_a_colleague(tmp_path: Path, chromium: Browser, place: str) -> None:
    """An address without changes of its own shows the latest version. With some, or without a version, Save asks."""
    runner = shop(tmp_path, *[DocumentsAutoConfiguration] * (place == "documents"))
    runner = runner.properties({"studio.views-file": tmp_path / "views.json"} if place == "file" else {})
    with runner.run() as context, window(chromium) as page:
        pivot = Pivot(page, context.addresses["http"]).open(rows=["item"], values=["lines"])
        told, button = page.get_by_test_id("told"), page.get_by_role("button", name="Save", exact=True)
        save(pivot, "Report")
        unchanged = page.url
        pivot.field("version").click()
        changed = page.url
        page.reload()
        pivot.field("city").click()
        button.click()
        expect(told).to_contain_text("Saved")
        for address in (changed, changed.partition("&base=")[0], unchanged):
            page.goto("about:blank")
            page.goto(address)
            if address != unchanged:
                button.click()
                expect(told.get_by_role("button", name="Replace it")).to_be_visible()
                told.get_by_role("button", name="Open the latest version").click()
            expect(pivot.place("Rows")).to_contain_text("city")
            expect(button).to_be_disabled()


def test_the_menus_cannot_be_clicked_before_their_script_has_come(tmp_path: Path, chromium: Browser) -> None:
    with shop(tmp_path).run() as context, window(chromium) as page:
        held: list[Route] = []
        page.route("**/pivot/controls.js", lambda route: held.append(route))
        page.goto(f"{context.addresses['http']}/studio/cubes/sales", wait_until="commit")
        expect(Pivot(page, "").table.locator("tbody td").first).to_be_visible()
        expect(page.get_by_role("button", name="Export")).to_be_disabled()
        page.unroute("**/pivot/controls.js")  # which lets the request go on
        choose(page, "Export", "Copy a data link")
        expect(page.get_by_test_id("told")).to_contain_text("Data link copied")
