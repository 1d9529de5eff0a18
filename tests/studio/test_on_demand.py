"""Scripts that a page loads at their first use, which may fall into an outage."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, Route, expect

from tests.chromium import needs_chromium
from tests.studio.actions.views import choose, shop
from tests.studio.pivot_page import Pivot

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with shop(tmp_path_factory.mktemp("shop")).run() as context:
        yield context.addresses["http"]


def test_export_works_again_after_an_outage(page: Page, url: str) -> None:
    def remember_failure(route: Route) -> None:
        """Do what many browsers do with an address whose import has failed."""
        if route.request.resource_type == "script":
            route.abort()
        else:
            route.continue_()

    pivot = Pivot(page, url).open(rows=["item"], values=["lines"])
    page.route("**/*", lambda route: route.abort())
    page.get_by_role("button", name="Export").click()
    expect(page.get_by_role("alert")).to_have_text("The node cannot be reached.")
    page.unroute_all()
    page.route("**/export_menu.js", remember_failure)
    assert ["cup", "3"] in pivot.export_csv()
    expect(page.get_by_role("alert")).to_have_count(0)


@pytest.mark.parametrize("step", ["", "/overview"], ids=["pivot", "overview"])
def test_a_dialog_says_why_it_does_not_open(page: Page, url: str, step: str) -> None:
    page.goto("about:blank")
    page.goto(f"{url}/studio/cubes/sales{step}")
    expect(page.locator("[data-ready]")).to_have_count(1)
    page.route("**/assets/**", lambda route: route.fulfill(status=502))
    choose(page, "More", "New measure")
    expect(page.locator(".notice:visible:not(.good)")).to_have_text("The node cannot be reached.")
    page.unroute_all()
    choose(page, "More", "New measure")
    expect(page.get_by_role("dialog")).to_be_visible()
    page.goto("about:blank")


def test_the_controls_come_after_an_outage_during_the_first_load(page: Page, url: str) -> None:
    page.goto("about:blank")
    page.route("**/pivot/controls.js*", lambda route: route.abort())
    page.goto(f"{url}/studio/cubes/sales")
    expect(page.get_by_role("alert")).to_have_text("The node cannot be reached.")
    page.unroute_all()
    expect(page.get_by_role("button", name="Export")).to_be_enabled()
    expect(page.get_by_role("alert")).to_have_count(0)
