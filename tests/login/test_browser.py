"""What somebody sees whose session ends while a page is open."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Page, expect, sync_playwright

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import FLAGS, PATH, needs_chromium
from tests.login import company
from tests.login.company import issuer as issuer
from tests.login.own_users import AUTO, MODEL, runner
from tests.studio.actions.accessibility import complaints

pytestmark = [pytest.mark.browser, needs_chromium]


def log_in(page: Page) -> None:
    page.get_by_label("Name").fill("ana")
    page.get_by_label("Password").fill("ana-pass-1234")
    page.get_by_role("button", name="Log in").click()


def test_a_page_keeps_its_layout_while_its_user_logs_in_again(tmp_path: Path) -> None:
    """The login opens in a window of its own. The request that was refused is sent again."""
    with (
        runner(tmp_path).run() as node,
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=PATH, args=FLAGS) as browser,
    ):
        context = browser.new_context()
        page = context.new_page()
        page.goto(f"{node.addresses['http']}/studio/cubes/till")
        assert complaints(page) == {}
        log_in(page)
        expect(page.get_by_test_id("user")).to_have_text("ana")
        page.evaluate("document.body.dataset.kept = 'yes'")
        context.clear_cookies()
        with page.expect_popup() as opened:
            page.get_by_role("dialog").get_by_role("button", name="Log in").click(timeout=60_000)
        log_in(opened.value)
        expect(page.get_by_role("dialog")).to_have_count(0)
        expect(page.get_by_test_id("user")).to_have_text("ana")
        assert page.evaluate("document.body.dataset.kept") == "yes", "the page was not loaded again"
        page.goto(f"{node.addresses['http']}/login/sessions")
        assert complaints(page) == {}
        page.goto(f"{node.addresses['http']}/actuator/loggers")
        expect(page.get_by_role("heading", name="Forbidden")).to_be_visible()
        expect(page.get_by_role("link", name="Cubes")).to_be_visible()


def test_a_user_who_closes_the_dialog_is_told_the_truth_and_can_log_in_later(tmp_path: Path) -> None:
    with (
        ContextRunner([*AUTO, DocumentsAutoConfiguration])
        .yaml(MODEL)
        .properties({"server.port": 0, "app.data-dir": str(tmp_path), "security.users.ana.roles": "admin"})
        .run() as node,
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=PATH, args=FLAGS) as browser,
    ):
        url = node.addresses["http"]
        httpx.post(f"{url}/databases", json={"name": "Shop"}, auth=("ana", "ana-pass-1234")).raise_for_status()
        page = browser.new_page()
        expect.set_options(timeout=60_000)
        page.goto(f"{url}/studio/databases/Shop/new?id=users/1")
        log_in(page)
        expect(page.get_by_test_id("user")).to_have_text("ana")
        page.context.clear_cookies()
        dialog = page.get_by_role("dialog")
        for _ in range(2):  # each attempt asks again
            page.get_by_role("button", name="Save").dispatch_event("click")
            expect(dialog).to_be_visible()
            page.keyboard.press("Escape")
            expect(page.locator("[data-outcome]")).to_contain_text("Your session has ended")
        expect(page.get_by_test_id("readiness")).to_have_text("Session ended")
        expect(page.get_by_test_id("user")).to_be_hidden()
        with page.expect_request_finished(lambda request: request.url.endswith("/studio/status")):
            page.get_by_label("JSON").fill('{"Name": "Ada"}')
            page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
        expect(dialog).to_have_count(0)

        page.get_by_role("banner").get_by_role("button", name="Log in").click()
        with page.expect_popup() as opened:
            dialog.get_by_role("button", name="Log in").click()
        log_in(opened.value)
        expect(page.get_by_test_id("readiness")).to_have_text("Ready")
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_test_id("id")).to_have_text("users/1")
        expect(page.get_by_label("JSON")).to_contain_text("Ada")


@pytest.mark.filterwarnings("ignore:get_jwt_config:DeprecationWarning")
def test_a_link_keeps_its_view_through_the_login(tmp_path: Path, issuer: str) -> None:
    with (
        company.runner(tmp_path, issuer).run() as node,
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=PATH, args=FLAGS) as browser,
    ):
        link = f"{node.addresses['http']}/studio#where=%22{'longer-than-a-cookie' * 300}"
        page = browser.new_page()
        page.goto(link)
        page.get_by_label("Name").fill("ana")
        page.get_by_label("Password").fill("mistyped")
        page.get_by_role("button", name="Log in").click()
        page.wait_for_url(lambda address: "why=wrong" in address)
        log_in(page)
        page.wait_for_url(link)
        page = browser.new_page()
        page.route(
            lambda address: address.startswith("https:"), lambda route: route.abort()
        )  # the style sheet of the provider's page
        page.goto(link)
        page.get_by_text("company account").click()
        page.locator("input[name=sub]").first.fill("carl")
        page.keyboard.press("Enter")
        page.wait_for_url(link)
