"""What developers come to the Application pages for, in a real browser."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page, expect

from app_framework.boot import ApplicationContext
from app_framework.testing import Client, MessageTester
from app_framework.web.studio.application.section import BASE, PAGES
from tests.chromium import chromium as chromium, needs_chromium, window
from tests.outbox.shop import Invoices, list_billed
from tests.studio.actions.accessibility import complaints
from tests.web.studio.application.busy_shop import MARKUP, run_shop

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApplicationContext]:
    with pytest.MonkeyPatch.context() as patch, run_shop(tmp_path_factory.mktemp("shop"), patch) as context:
        yield context


@pytest.fixture
def page(chromium: Browser, shop: ApplicationContext) -> Iterator[Page]:
    with window(chromium) as page:
        page.goto(f"{shop.addresses['http']}/studio")
        go_to(page, "Application")
        yield page


def go_to(page: Page, name: str) -> None:
    with page.expect_navigation():
        page.get_by_role("link", name=name, exact=True).click()


def test_find_out_why_it_is_unhealthy(page: Page) -> None:
    expect(page.get_by_test_id("health")).to_contain_text("the provider refuses our certificate")
    expect(page.get_by_role("row", name="GET /stock").locator("[data-label='5xx']")).to_have_text("1")
    go_to(page, "Tasks")
    expect(page.get_by_role("row", name="fetch_rates")).to_contain_text("the bank does not respond")


@pytest.mark.parametrize(("search", "reason"), [("nats", "messaging.type=in-memory"), ("NATS messenger", "NatsSource")])
def test_find_out_why_the_nats_messenger_is_off(page: Page, search: str, reason: str) -> None:
    go_to(page, "Auto-configuration")
    page.get_by_role("searchbox").fill(search)
    expect(page.get_by_text("Accepts vouchers")).to_have_count(0)
    decision = page.get_by_test_id("decision").filter(has_text=reason).first
    expect(decision).to_contain_text("To turn it on: Set messaging.type to nats")


def test_find_the_file_that_set_a_value(page: Page) -> None:
    go_to(page, "Configuration")
    page.get_by_role("searchbox").fill("server.request-timeout")
    expect(page.locator("tbody tr")).to_have_count(1)
    page.reload()
    expect(page.locator("tbody tr")).to_contain_text("90s application-dev.yml:3:20 overrides 40s application.yml:2:20")


def test_retry_and_discard_dead_letters(page: Page, shop: ApplicationContext) -> None:
    shop[Invoices].broken = {7}
    with Client(shop) as client:
        client.post("/orders/7?customer=cy")
    MessageTester(shop).wait_until_delivered(allow_failures=True)
    shop[Invoices].broken = set()
    go_to(page, "Messages")
    for number, button in ((2, "Retry"), (7, "Discard")):
        letter = page.get_by_test_id("dead-letter").filter(has_text=f'"number":{number}')
        letter.get_by_role("button", name=button).click()
        expect(letter).to_have_count(0)
    MessageTester(shop).wait_until_delivered(allow_failures=True)
    assert list_billed(str(shop.environment.get("sql.url"))) == [0, 2]


def test_follow_a_request_and_change_a_level(page: Page, shop: ApplicationContext) -> None:
    go_to(page, "Logs")
    page.get_by_text("Log levels").click()
    page.get_by_label("Logger or group").fill("shop.orders")
    page.get_by_role("button", name="Set level").click()
    expect(page.get_by_label("Configured levels")).to_contain_text("shop.orders DEBUG")
    with Client(shop) as client:
        client.get("/just-now")
    expect(page.get_by_text("GET /just-now 404")).to_be_visible()
    page.get_by_test_id("line").filter(has_text="order 0 of ada").get_by_role("link").click()
    expect(page.get_by_test_id("line")).to_contain_text(["POST /orders/0", "order 0 of ada"])
    expect(page.get_by_test_id("line")).to_have_count(2)


@pytest.mark.parametrize(("name", "place"), [("Logs", ".log div > code"), ("Logs", "pre"), ("Messages", "pre")])
def test_lines_and_payloads_stay_text(page: Page, name: str, place: str) -> None:
    go_to(page, name)
    expect(page.locator(place).filter(has_text=MARKUP).first).to_be_attached()
    expect(page.locator("main img")).to_have_count(0)


@pytest.mark.parametrize(
    ("width", "theme"),
    [
        (390, "dark"),
        pytest.param(1440, "light", marks=pytest.mark.acceptance),
        pytest.param(1440, "dark", marks=pytest.mark.acceptance),
        pytest.param(390, "light", marks=pytest.mark.acceptance),
    ],
)
def test_every_page_is_for_everyone(chromium: Browser, shop: ApplicationContext, width: int, theme: str) -> None:
    # Searches keep the long lists short, because axe takes its time for each row.
    queries = {"Components": "?search=or", "Routes": "?search=or"}
    paths = [each.url + queries.get(each.name, "") for each in PAGES]
    found = {}
    with window(chromium, viewport={"width": width, "height": 900}, color_scheme=theme) as page:
        for path in (*paths, f"{BASE}/components?name=orders"):
            page.goto(shop.addresses["http"] + path)
            page.locator("[data-follow]").evaluate_all("all => all.forEach(each => each.checked = false)")
            page.locator("details").evaluate_all("all => all.slice(0, 3).forEach(each => each.open = true)")
            assert page.evaluate("document.documentElement.scrollWidth - innerWidth") <= 0, path
            found[path] = complaints(page)
    assert {path: each for path, each in found.items() if each} == {}
