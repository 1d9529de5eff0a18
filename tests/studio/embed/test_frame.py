"""An embedded dashboard, in pages of two tenants at another origin."""

import re
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect

from tests.chromium import needs_chromium, window
from tests.studio.embed.shops import HTML, ORDERS, PRODUCTS, ZONES, add_order, prepare, run_site

pytestmark = [pytest.mark.browser, needs_chromium]
EMBED = "(options) => cubes.embed(board, options).then(() => 'ready', (error) => [error.code, error.message])"


@pytest.fixture(scope="module")
def site():
    with run_site() as running:
        yield running


@pytest.fixture(scope="module")
def node(tmp_path_factory, site):
    """It has no `server.cors`, which a dashboard does not need."""
    with prepare(tmp_path_factory.mktemp("shops"), **{"studio.embed.parents": site.url}).run() as context:
        site.node = context.addresses["http"]
        yield context


@pytest.fixture
def page(chromium, node):
    with window(chromium) as opened:
        yield opened


def show(page, site, shop="alp", seconds=600, accent="#1b6b3a"):
    assert site.open(page, shop, seconds).evaluate(EMBED, {"dashboard": "Sales", "accent": accent}) == "ready"
    frame = page.frames[1]
    expect(frame.locator(".main-svg .bars .point").first).to_be_attached()
    expect(frame.locator('[aria-busy="true"]')).to_have_count(0)
    return frame


def find_revenue(shop, product=None):
    zone = ZoneInfo(ZONES[shop])
    first = datetime.now(zone).date() - timedelta(days=29)
    own = (order for order in ORDERS if order["shop"] == shop and product in (None, order["product"]))
    return sum(order["total"] for order in own if order["created"].astimezone(zone).date() >= first)


def read_number(frame):
    return frame.get_by_role("article", name="Revenue").get_by_test_id("number")


@pytest.mark.parametrize(("shop", "other"), [("alp", "bay"), ("bay", "alp")])
def test_each_tenant_sees_its_own_rows_in_its_time_zone(page, site, shop, other):
    requests = []
    with page.expect_websocket() as socket:
        page.on("request", lambda request: requests.append(request))
        frame = show(page, site, shop)
    expect(read_number(frame)).to_have_text(f"{find_revenue(shop):,}")
    text = frame.locator("body").inner_text()
    assert [product for product in PRODUCTS[shop] if product not in text] == []  # HTML stays text
    assert [product for product in PRODUCTS[other] if product in text] == []
    assert frame.locator("img, .sheet b, .chart-legend b").count() == 0
    with_token = [request for request in requests if "authorization" in request.headers]
    assert with_token
    assert not any("cookie" in request.all_headers() for request in with_token)
    assert not any("af-viewer" in address for address in [socket.value.url, *(request.url for request in requests)])


def test_the_accent_colours_the_charts_and_nothing_else_looks_clickable(page, site):
    page.emulate_media(color_scheme="dark")  # the page of the shop stays light
    frame = show(page, site, accent="rebeccapurple")
    page.emulate_media(color_scheme="light")
    purple = "rgb(102, 51, 153)"
    expect(frame.locator(".trend .now").first).to_have_css("stroke", purple)
    good_news = frame.locator(".figure-change > *").first
    good_news.evaluate("(badge) => badge.classList.add('better')")
    expect(good_news).not_to_have_css("color", purple)
    expect(frame.locator(".chart-legend span").first).to_have_css("background-color", purple)
    expect(frame.locator(".bars .point path").first).to_have_css("fill", purple)
    pointers = (
        "[...document.querySelectorAll('.cards *')].filter((each) => getComputedStyle(each).cursor === 'pointer')"
    )
    assert frame.evaluate(f"{pointers}.length") == 0
    assert frame.locator(".cards :is(a, button)").count() == 0
    frame.locator(".sheet td").last.dispatch_event("click")
    assert frame.url.endswith("/embed/frame")


def test_a_dark_page_gets_a_dark_dashboard_with_readable_controls(page, site):
    site.open(page).evaluate("document.documentElement.style.colorScheme = 'dark'")
    assert page.evaluate(EMBED, {"dashboard": "Sales", "accent": "navy"}) == "ready"
    frame = page.frames[1]
    expect(frame.locator(".tile").first).to_have_css("background-color", "rgb(24, 33, 43)")
    expect(frame.locator("select.chosen").first).to_have_css("color", re.compile(r"^oklch\(0\.75 "))


def test_a_refused_token_is_explained_in_the_words_of_a_customer(chromium, site, node):
    with window(chromium, errors=(errors := [])) as page:
        site.open(page).evaluate("() => { cubes = connect({token: () => 'wrong'}); }")
        assert page.evaluate(EMBED, {"dashboard": "Sales"}) == [
            "UNAUTHENTICATED",
            "Your login was not accepted. Reload the page.",
        ]
        errors.clear()


def test_a_hint_comes_without_advice_for_the_author(page, site):
    def add_hint(route):
        hint = "Some members are not shown. To show them, add `all-members: [product]`."
        route.fulfill(json=[result | {"hints": [hint]} for result in route.fetch().json()])

    page.route("**/cubes/query", add_hint)
    note = show(page, site).get_by_role("article", name="Products").locator(".problem")
    expect(note).to_have_text("These numbers may not mean what they seem to.")


def test_a_note_of_several_cards_appears_once(page, site, node):
    add_order(node, "alp", 0)
    frame = show(page, site)
    expect(frame.get_by_test_id("notes")).to_contain_text("Today is not over")
    assert frame.locator("body").inner_text().count("Today is not over") == 1
    assert "Incomplete" not in frame.locator("body").inner_text()


def test_today_is_not_incomplete_until_itself_in_all_time(page, site, node):
    add_order(node, "alp", 0)
    frame = show(page, site)
    frame.get_by_label("Period", exact=True).select_option(label="All time")
    expect(frame.get_by_role("article", name="By day")).to_contain_text("Today is not over")
    expect(frame.locator("body")).not_to_contain_text("(until")


def test_filters_and_the_period_work_on_a_phone(page, site):
    page.set_viewport_size({"width": 375, "height": 700})
    frame = show(page, site)
    assert frame.evaluate("document.body.scrollWidth <= innerWidth")
    frame.wait_for_function("() => innerHeight === Math.ceil(document.body.getBoundingClientRect().height)")
    frame.get_by_role("button", name="Add a filter").click()
    frame.get_by_role("menuitem", name="product").click()
    dialog = frame.get_by_role("dialog")
    expect(dialog).to_be_in_viewport()
    dialog.get_by_label(HTML).check()
    dialog.get_by_role("button", name="Apply").click()
    expect(read_number(frame)).to_have_text(f"{find_revenue('alp', HTML):,}")
    frame.get_by_role("button", name=re.compile("Last 30 days")).click()
    frame.get_by_label("Period", exact=True).select_option("")
    expect(read_number(frame)).to_have_text(f"{sum(order['total'] for order in ORDERS if order['product'] == HTML):,}")


def test_it_stays_live_after_its_tokens_have_expired(chromium, site, node):
    errors = []
    with window(chromium, errors) as page:
        frame = show(page, site, "bay", seconds=6)
        with page.expect_response(lambda response: response.status == 401, timeout=60_000):
            pass
        add_order(node, "bay", 1_000_000)
        expect(read_number(frame)).to_have_text(f"{find_revenue('bay') + 1_000_000:,}")
        expect(frame.get_by_test_id("away")).to_be_hidden()
        add_order(node, "alp", 0)
        errors[:] = [error for error in errors if "WebSocket" not in error]  # one may open just before a renewal


def test_another_dashboard_is_refused(page, site):
    code, message = site.open(page).evaluate(EMBED, {"dashboard": "Internal"})
    assert (code, "no dashboard 'Internal'" in message) == ("NOT_FOUND", True)


def test_a_page_that_is_no_parent_gets_no_frame(chromium, node):
    with run_site() as foreign, chromium.new_context() as context:
        foreign.node = node.addresses["http"]
        page = context.new_page()
        page.clock.install()
        foreign.open(page).evaluate(f"void ({EMBED})({{dashboard: 'Sales'}}).then((result) => window.result = result)")
        while not page.evaluate("window.result"):
            page.clock.fast_forward(5_000)
        assert page.evaluate("result")[0] == "NOT_EMBEDDED"
        assert foreign.issued == []
