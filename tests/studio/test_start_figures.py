"""The key figures, dashboards and views on the start page, and the frame of all pages."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, Page, Route, expect

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.actions.dashboards import card
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO, ROWS
from tests.studio.store import MARKUP

pytestmark = [pytest.mark.browser, needs_chromium]

LONG_NAME = "Sales of all shops in Northern and Southern Europe, after returns"
PASSWORD = "a long password"
OTHERS = [f"other{number}" for number in range(12)]
CUBE = {"dimensions": {"Place": ["city"]}, "measures": {"amount": {"sum": "amount"}, "dearest": {"max": "price"}}}
SETTINGS = {
    "server.port": 0,
    "app.name": "quarterly_revenue_by_region_and_product_category_2026",
    "app.autoconfigure.exclude": ["login"],
    "schemas.Shop": {
        "base": "sales",
        "cubes": {"sales": {**CUBE, "caption": LONG_NAME}, **dict.fromkeys(OTHERS, CUBE)},
    },
    "security.users": {
        "all": {"password": PASSWORD, "roles": ["admin"], "groups": ["all"]},
        "oslo": {"password": PASSWORD, "roles": ["reader"], "groups": ["oslo"]},
    },
    "security.cube-rules": [
        *({"cube": name, "groups": ["all"]} for name in ("sales", *OTHERS)),
        {"cube": "sales", "groups": ["oslo"], "where": {"city": ["Oslo"]}, "hide": ["dearest"]},
    ],
}
VIEWS = [
    {"cube": "sales", "name": MARKUP, "layout": '#values=amount&where={"city":"Rome"}'},
    {"cube": "gone", "name": "Orphan", "layout": "#values=amount"},
    {"cube": "*", "name": "Monday & more", "layout": {"cards": [{"cube": "sales", "view": MARKUP, "as": "figure"}]}},
    {"cube": "*", "name": "Damaged", "layout": "#cards=["},
]
PAGES = ("", "/cubes/sales", "/cubes/sales/overview", "/dashboards", "/tables")
BOXES = "elements => elements.map(element => element.getBoundingClientRect().toJSON())"


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "views.json").write_text(json.dumps(VIEWS))
    runner = ContextRunner([*AUTO, DocumentsAutoConfiguration]).directory(folder)
    runner = runner.yaml("{database: {tables: {sales: {source: {csv: sales.csv}}}}, studio: {views-file: views.json}}")
    with runner.properties({**SETTINGS, "app.data-dir": folder / "data"}).run() as context:
        yield context.addresses["http"]


@pytest.fixture
def page(chromium: Browser, url: str) -> Iterator[Page]:
    with window(chromium, http_credentials={"username": "all", "password": PASSWORD}) as page:
        yield page


def find_cube(page: Page, name: str) -> Locator:
    return page.locator(f"[data-item={name}]")


def find_amount(page: Page, cube: str) -> Locator:
    return find_cube(page, cube).get_by_role("group", name="amount").get_by_test_id("number")


def test_a_slow_and_a_refused_cube_hold_up_nothing_else(page: Page, url: str) -> None:
    def respond(route: Route) -> None:
        cube = route.request.post_data_json[0]["cube"]
        if cube == "other0":
            missing = [{"node": "north", "members": {"city": []}}]
            route.fulfill(json=[{"status": 503, "missing": missing, "retryable": True}])
        elif cube != "sales":  # which gets no response yet
            route.continue_()

    page.route("**/cubes/query", respond)
    page.goto(f"{url}/studio")
    expect(find_amount(page, "other1")).to_have_text("22")
    expect(page.get_by_role("link", name="Monday & more")).to_be_visible()
    expect(find_cube(page, "other0").get_by_role("status")).to_have_text("Node north is away. Retrying automatically.")
    expect(find_cube(page, "sales")).to_have_attribute("aria-busy", "true")
    page.unroute_all(behavior="ignoreErrors")  # which lets the held request go on
    expect(find_amount(page, "sales")).to_have_text("22")
    expect(find_amount(page, "other0")).to_have_text("22")
    expect(find_cube(page, "other0").get_by_role("status")).to_have_count(0)


def test_a_cube_is_queried_only_when_it_comes_near_the_screen(page: Page, url: str) -> None:
    page.goto(f"{url}/studio")
    expect(find_amount(page, "other1")).to_have_text("22")
    last = page.locator("[data-item]").last
    name = last.get_attribute("data-item")
    assert not [request for request in page.requests() if f"/{name}/" in request.url]
    last.scroll_into_view_if_needed()
    expect(find_amount(page, name)).to_have_text("22")


def test_a_reader_sees_only_the_own_rows_measures_and_cubes(chromium: Browser, url: str) -> None:
    with window(chromium, http_credentials={"username": "oslo", "password": PASSWORD}) as page:
        page.goto(f"{url}/studio")
        expect(page.get_by_test_id("number")).to_have_text(["7"])
        expect(page.get_by_role("region", name="Dashboards")).to_contain_text("Create a dashboard")
        assert not [word for word in ("dearest", "other0", "Rome", "Monday") if word in page.content()]


def test_saved_views_and_dashboards_open_from_the_start_page(page: Page, url: str) -> None:
    page.goto(f"{url}/studio")
    expect(page.locator(".saved-links strong")).to_have_text(["Damaged", "Monday & more", MARKUP])
    page.get_by_role("link", name="Monday & more").click()
    expect(card(page, MARKUP).get_by_test_id("number")).to_have_text("6")
    page.goto(f"{url}/studio")
    page.get_by_role("region", name="Saved views").get_by_role("link", name=MARKUP).click()
    Pivot(page, url).shows(("Total", "6"))


def test_a_saved_dashboard_that_cannot_be_read_is_named(page: Page, url: str) -> None:
    page.goto(f"{url}/studio")
    page.get_by_role("link", name="Damaged").click()
    message = "The saved dashboard “Damaged” cannot be read. Its layout is damaged."
    expect(page.get_by_test_id("told")).to_have_text(message)


def test_the_header_is_the_same_on_all_pages_and_nothing_is_cut_off(page: Page, url: str) -> None:
    first = {}
    for path in PAGES:
        page.goto(f"{url}/studio{path}")
        expect(page.get_by_role("banner").get_by_role("link", name="Keyed tables")).to_be_visible()
        for width in (1900, 1400, 700, 320):
            page.set_viewport_size({"width": width, "height": 800})
            boxes = page.locator(".brand, .pages a").evaluate_all(BOXES)
            assert boxes == first.setdefault(width, boxes), (path, width)
            assert all(0 <= box["left"] < box["right"] <= width for box in boxes)
        assert page.locator("footer").evaluate("footer => footer.scrollWidth <= footer.clientWidth"), path
        if "cubes" in path:
            heading = page.get_by_role("heading", name=LONG_NAME, level=1)
            expect(heading).to_be_in_viewport(ratio=1)
            assert heading.evaluate("heading => heading.scrollWidth <= heading.clientWidth")
