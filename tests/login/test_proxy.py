"""The login and the Studio work behind nginx with its default buffers and a path prefix."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from click.testing import CliRunner
from playwright.sync_api import Browser, Page, expect

from app_framework.cli.program import program
from app_framework.client import connect
from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.login.autoconfigure import CompanyLoginAutoConfiguration, LoginAutoConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import chromium as chromium, needs_chromium, window
from tests.login.fake_provider import FakeProvider, fake_provider
from tests.login.openid_login import GROUPS, new_browser
from tests.nginx import needs_nginx, run_nginx
from tests.studio.actions.views import choose, save
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO, MODEL, ROWS

pytestmark = needs_nginx
PREFIX = "/apps/shop"


@pytest.fixture(scope="module")
def provider() -> Iterator[FakeProvider]:
    with fake_provider() as running:
        running.says.claims["groups"] = GROUPS
        yield running


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory, provider: FakeProvider) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("proxy")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    settings = {
        "server.port": 0,
        "server.forwarded-headers.trusted": ["127.0.0.1"],
        "app.data-dir": folder / "data",
        "security.roles.admin": ["sales"],
        "security.users.ana": {"password": "ana-pass-1234", "roles": "reader"},
    }
    auto = [*AUTO, DocumentsAutoConfiguration, CompanyLoginAutoConfiguration, LoginAutoConfiguration]
    with (
        ContextRunner(auto).directory(folder).properties(provider.settings() | settings).run() as node,
        run_nginx(folder, PREFIX, node.addresses["http"]) as address,
    ):
        yield address


@pytest.mark.slow
def test_every_link_of_every_page_stays_below_the_prefix(url: str) -> None:
    with new_browser(url) as browser:
        assert browser.get("/").url.path == f"{PREFIX}/login"
        assert browser.post("/login", data={"name": "ana", "password": "wrong"}).url.path == f"{PREFIX}/login"
        assert browser.get("/login/company").url.path == f"{PREFIX}/studio"
        created = browser.post("/databases", json={"name": "Links"})
        assert created.headers["location"] == f"{PREFIX}/databases/Links/topology"
        browser.put("/databases/Links/docs/users/1", json={"@collection": "Users"}).raise_for_status()
        missing = ["/studo", "/assets/none.js", "/studio/databases/None"]
        pages = ("/login", "/login/sessions", "/studio/dashboards", "/studio/cubes")
        waiting = [PREFIX + path for path in (*pages, *missing)]
        seen = set(waiting)
        while waiting:
            page = browser.get(httpx.URL(url).join(path := waiting.pop()))
            assert page.status_code == (404 if path.removeprefix(PREFIX) in missing else 200), path
            if page.headers["content-type"].startswith("text/html"):
                links = set(re.findall(r'(?:href|src|action|value|data-openapi)="(/[^"]*)"', page.text))
                assert [link for link in links if not link.startswith(f"{PREFIX}/")] == [], path
                new = {link.replace("&amp;", "&") for link in links if not re.search("/(logout|end|None.*)$", link)}
                waiting += new - seen
                seen |= new
        assert f"{PREFIX}/studio/databases/Links/docs/users/1" in seen


@pytest.mark.slow
def test_af_logs_in_below_the_prefix(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def allow(address: str) -> None:
        with new_browser(url) as browser:
            form = {"name": "ana", "password": "ana-pass-1234", "next": browser.get(address).url.params["next"]}
            fields = dict(re.findall(r'name="(\w+)" value="([^"]*)"', browser.post("/login", data=form).text))
            browser.post("/login/cli", data=fields)

    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr("app_framework.cli.commands.login.WAIT_S", 30)
    monkeypatch.setattr("webbrowser.open", lambda page: threading.Thread(target=allow, args=(page,)).start())
    assert f"Logged in to {url} as ana." in CliRunner().invoke(program, ["login", f"{url}/"]).output
    with connect(f"{url}/") as client:
        assert client.get_json("/cubes/sales")["name"] == "sales"
    assert "Logged out of" in CliRunner().invoke(program, ["logout", f"{url}/"]).output


@pytest.mark.acceptance
@pytest.mark.browser
@needs_chromium
def test_a_person_uses_the_studio_below_the_prefix(url: str, provider: FakeProvider, chromium: Browser) -> None:
    """From the login with 200 groups to the logout at the provider."""
    with window(chromium) as page:
        lost: list[str] = []
        page.on("response", lambda answer: lost.append(answer.url) if answer.status in (410, 502) else None)
        page.goto(f"{url}/studio/cubes/sales")
        page.get_by_role("link", name="Log in with your company account").click()
        expect(page.get_by_test_id("user")).to_have_text("carl")
        expect(page.get_by_role("link", name="Cubes")).to_have_attribute("aria-current", "page")
        use_cubes(page, url)
        use_documents(page, url)
        page.get_by_role("link", name="API", exact=True).click()
        expect(page.locator(".opblock").first).to_be_visible()
        page.context.clear_cookies()
        with page.expect_popup() as opened:
            page.get_by_role("dialog").get_by_role("button", name="Log in").click(timeout=60_000)
        opened.value.get_by_role("link", name="Log in with your company account").click()
        expect(page.get_by_role("dialog")).to_have_count(0)
        page.get_by_test_id("user").click()
        page.get_by_role("button", name="Log out").click()
        expect(page.get_by_role("heading", name="Log in")).to_be_visible()
        assert (page.url, provider.logouts[-1]["id_token_hint"]) == (f"{url}/login", provider.id_tokens[-1])
        assert lost == []


def use_cubes(page: Page, url: str) -> None:
    pivot = Pivot(page, url).open(rows=["item"], values=["lines"])
    pivot.shows(("Total", "6"), ("cup", "3"), ("pot", "1"), ("tea", "2"))
    row = {"city": "Oslo", "month": 1, "day": "2025-01-04", "version": "plan", "item": "pot", "amount": 1, "price": 1}
    assert page.request.post(f"{url}/database/tables/sales/rows", data=[row]).ok
    pivot.shows(("Total", "7"), ("cup", "3"), ("pot", "2"), ("tea", "2"))  # through the WebSocket
    with page.expect_download():
        choose(page, "Export", "Table for Excel")
    save(pivot, "Lines")
    choose(page, "Views", "Dashboards")
    choose(page, "Add a view", "Lines")
    page.get_by_role("article").get_by_role("link").first.click()
    pivot.shows(("Total", "7"), ("cup", "3"), ("pot", "2"), ("tea", "2"))
    page.get_by_role("link", name="Studio", exact=True).click()
    page.get_by_role("link", name="Lines sales").click()
    expect(pivot.table).to_be_visible()


def use_documents(page: Page, url: str) -> None:
    page.get_by_role("link", name="Databases").click()
    page.locator("main").get_by_role("link", name="Studio").click()
    page.get_by_role("link", name="New document").click()
    page.get_by_label("Id").fill("notes/1")
    page.get_by_role("button", name="Save").click()
    expect(page).to_have_url(f"{url}/studio/databases/Studio/docs/notes/1")
    page.get_by_role("button", name="Delete").click()
    expect(page).to_have_url(f"{url}/studio/databases/Studio")
