"""Every page of the Studio for everyone: WCAG 2.2 AA as far as axe-core can tell, in both themes, also on a phone.

`make test` looks at every page on a phone, `make acceptance` in a large window too.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

import httpx
import pytest
from playwright.sync_api import Browser, Page, expect

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.actions.accessibility import complaints
from tests.studio.pivot_page import address_of
from tests.studio.shop import AUTO, MODEL, ROWS

pytestmark = [pytest.mark.browser, needs_chromium]
PIVOT = address_of(rows=["version", "item"], columns=["month"], values=["lines", "revenue"], where={"city": "Oslo"})
CARDS = [{"cube": "sales", "view": "Lines", "as": each} for each in ("figure", "chart", "table")]
PAGES = {
    "start": "/studio",
    "pivot": f"/studio/cubes/sales{PIVOT}",
    "chart": f"/studio/cubes/sales{PIVOT}&chart=bar",
    "refused": "/studio/cubes/sales#rows=nothing&values=lines",
    "overview": '/studio/cubes/sales/overview#where={"city":["Oslo"]}',
    "dashboards": "/studio/dashboards",
    "dashboard": f"/studio/dashboards#cards={quote(json.dumps(CARDS))}",
    "databases": "/studio/databases",
    "documents": "/studio/databases/Shop",
    "document": "/studio/databases/Shop/docs/users/1",
    "tasks": "/studio/databases/Shop/tasks",
    "conflicts": "/studio/conflicts",
    "replication": "/studio/replication",
    "tables": "/studio/tables",
    "cluster": "/studio/cluster",
    "error": "/studio/nothing",
}
READY = "main:not(:has(:is([data-pivot], [data-board], [data-overview]):not([data-ready]), [aria-busy=true]))"


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder: Path = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    runner = ContextRunner([*AUTO, DocumentsAutoConfiguration]).directory(folder)
    with runner.properties({"server.port": 0, "app.data-dir": folder / "data"}).run() as context:
        url = context.addresses["http"]
        view = {"Name": "Lines", "Cube": "sales", "Layout": PIVOT, "@metadata": {"@collection": "Views"}}
        documents = {"Shop/docs/users/1": {"Name": "Ada"}, "Studio/docs/views/sales/Lines": view}
        with httpx.Client(base_url=url, timeout=30) as client:
            for name in ("Shop", "Studio"):
                client.post("/databases", json={"name": name}).raise_for_status()
            for address, document in documents.items():
                client.put(f"/databases/{address}", json=document).raise_for_status()
            webhook = {"webhook": {"url": f"{url}/nothing"}}  # its refusal is a line of its own
            client.put("/databases/Shop/tasks/billing", json=webhook).raise_for_status()
        yield url


LARGE = [pytest.param(theme, marks=pytest.mark.acceptance) for theme in ("light", "dark")]


@pytest.fixture(scope="module", params=["phone", *LARGE])
def page(request: pytest.FixtureRequest, chromium: Browser, url: str) -> Iterator[Page]:
    """It needs `url`, so that the node ends after the window. The last page would try to connect again."""
    size = {"width": 390, "height": 800} if request.param == "phone" else {"width": 1400, "height": 800}
    scheme = "dark" if request.param == "dark" else "light"
    with window(chromium, viewport=size, color_scheme=scheme) as page:
        yield page


@pytest.mark.parametrize("name", PAGES)
def test_a_page_is_for_everyone(page: Page, url: str, name: str) -> None:
    """Nothing is wider than the window, and axe-core finds nothing."""
    page.goto("about:blank")
    page.goto(url + PAGES[name])
    expect(page.locator(READY)).to_have_count(1)
    assert page.evaluate("document.documentElement.scrollWidth - innerWidth") <= 0
    assert complaints(page) == {}


def test_dialogs_and_menus_are_for_everyone(page: Page, url: str) -> None:
    page.goto("about:blank")
    page.goto(url + PAGES["pivot"])
    expect(page.locator(READY)).to_have_count(1)
    page.get_by_role("button", name="Export").click()
    assert complaints(page) == {}
    page.keyboard.press("Escape")
    page.get_by_role("region", name="Filters").get_by_role("button", name="city: Oslo").click()
    expect(page.get_by_role("checkbox")).to_have_count(4)
    assert complaints(page) == {}
    page.keyboard.press("Escape")
    page.locator("tr[data-line] td").first.click()
    assert complaints(page) == {}
    page.get_by_role("menuitem", name="Show rows").click()
    expect(page.get_by_test_id("rows").locator("tbody tr")).to_have_count(2)
    assert complaints(page) == {}
    page.keyboard.press("Escape")
