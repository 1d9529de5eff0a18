"""No page shows old numbers as live: behind a load balancer, on a silent connection, or after an error."""

from contextlib import closing
from zipfile import ZipFile

import pytest
from playwright.sync_api import expect

from tests.chromium import needs_chromium
from tests.olap.continuous.balanced_shops import STAFF, run_shops
from tests.studio.embed.relay import run_relay
from tests.studio.embed.shops import run_site

pytestmark = [pytest.mark.browser, needs_chromium]
EMBED = """(token) => {
    window.cubes = connect({token: () => (window.getToken ?? String)(token)});
    cubes.embed(board, {dashboard: "Sales", downloads: true}).then((shown) => (window.shown = shown));
}"""
FOLLOW = """(quiet) => {
    const name = quiet ? "quiet" : "ordinary";
    const onError = (error) => (window[name] = error.name);
    cubes.follow("sales", {measures: ["revenue"]}, ({rows}) => (window[name] = rows[0].revenue), {quiet, onError});
}"""


@pytest.fixture(scope="module")
def site():
    with run_site() as running:
        yield running


@pytest.fixture(scope="module")
def shops(tmp_path_factory, site):
    """Two copies, which read their source only when a test says so."""
    settings = {"studio.embed.parents": site.url, "server.cors.allowed-origins": site.url}
    with run_shops(tmp_path_factory.mktemp("shops"), "copies", **settings) as running:
        yield running


@pytest.fixture
def relay(shops, site):
    with run_relay(*shops.addresses) as running:
        site.node = running.url
        yield running


@pytest.fixture
def browser(chromium, relay):
    with closing(chromium.new_context()) as context:
        context.set_default_timeout(60_000)
        yield context


class Visitor:
    """A page of the shops' site, with the messages of its WebSockets."""

    def __init__(self, browser, site):
        self.messages = []
        self.page = browser.new_page()
        self.page.on("websocket", lambda socket: socket.on("framereceived", lambda text: self.messages.append(text)))
        self.frame = site.open(self.page).frame_locator("iframe")
        self.card = self.frame.get_by_role("article")
        self.number = self.card.get_by_test_id("number")

    def open(self, revenue, *, follows=False):
        self.page.evaluate(EMBED, STAFF)
        if follows:
            self.page.evaluate(FOLLOW, arg=True)
            self.page.evaluate(FOLLOW, arg=False)
        self.wait_for_messages("view", 3 if follows else 1)
        self.expect(revenue, follows=follows)
        return self

    def wait_for_messages(self, kind, count):
        self.wait_until(lambda: sum(f'"type":"{kind}"' in message for message in self.messages) >= count)

    def wait_until(self, is_done, step_ms=0):
        """Wait, and let each step take some more time on the controlled clock."""
        for _ in range(1_200):
            if is_done():
                return
            if step_ms:
                self.page.clock.fast_forward(step_ms)
            self.page.wait_for_timeout(50)
        raise TimeoutError(self.messages)

    def read_followers(self):
        return self.page.evaluate("[window.quiet, window.ordinary]")

    def expect(self, revenue, *, follows=False):
        expect(self.number).to_have_text(f"{revenue:,}")
        self.wait_until(lambda: not follows or self.read_followers() == [revenue] * 2)


def sell(shops):
    """Add an order that only the node of the WebSockets has, and return the revenue."""
    shops.add_order("alp", 1)
    return shops.poll(0)["rows"][0][0]


def sell_on_both(shops):
    """Add an order that both nodes have, because a clock that skips time overstates the age of signals."""
    shops.add_order("alp", 1)
    shops.poll(1)  # first, because the other one sends the signal
    return shops.poll(0)["rows"][0][0]


def test_pages_show_a_change_that_only_the_node_of_their_websockets_has(browser, site, shops, relay):
    revenue = sell(shops)
    visitor = Visitor(browser, site).open(revenue, follows=True)
    studio = browser.new_page()
    studio.set_extra_http_headers({"Authorization": f"Bearer {STAFF}"})
    studio.goto(f"{relay.url}/studio/cubes/sales#rows=year&values=revenue")
    total = studio.get_by_test_id("sheet").locator("td").last
    expect(total).to_have_text(f"{revenue:,}")
    revenue = sell(shops)
    visitor.expect(revenue, follows=True)
    expect(total).to_have_text(f"{revenue:,}")

    studio.evaluate("location.hash = '#rows=date&values=revenue'")  # a click does not lead back to the older copy
    expect(studio.get_by_test_id("sheet")).to_contain_text("Date")
    assert total.inner_text() == f"{revenue:,}"


@pytest.mark.acceptance
def test_a_silent_connection_is_noticed_within_a_minute(browser, site, shops, relay):
    browser.clock.install()
    visitor = Visitor(browser, site).open(sell_on_both(shops), follows=True)
    browser.clock.fast_forward(30_000)
    visitor.wait_for_messages("pong", 3)
    browser.clock.fast_forward(20_000)
    assert len(relay.streams) == 3, "a connection that responds stays"

    browser.clock.fast_forward(10_000)
    visitor.wait_for_messages("pong", 6)
    relay.silence_sockets()
    revenue = sell_on_both(shops)
    ports = relay.ports
    relay.ports = {**ports, True: site.server_port}  # it refuses WebSockets
    held = []
    browser.route("**/cubes/sales/query", lambda route: held.append(route))
    for step_ms in (30_000, 20_000, 4_000):
        browser.clock.fast_forward(step_ms)
    assert visitor.frame.get_by_test_id("away").is_visible()
    assert visitor.read_followers() == ["ProblemError"] * 2

    relay.ports = ports
    visitor.wait_until(lambda: len(held) == 2, step_ms=500)
    browser.clock.fast_forward(45_000)  # their requests have met silent connections too
    browser.unroute("**/cubes/sales/query")
    visitor.wait_until(lambda: visitor.read_followers() == [revenue] * 2, step_ms=200)
    visitor.expect(revenue)
    expect(visitor.frame.get_by_test_id("away")).to_be_hidden()


def test_cards_and_followers_recover_after_any_error(browser, site, shops):
    browser.clock.install()
    html = {"content_type": "text/html", "body": "<h1>No</h1>", "headers": {"Access-Control-Allow-Origin": "*"}}
    internal = {"status": 500, "json": {"code": "INTERNAL", "retryable": False}}
    visitor = Visitor(browser, site)
    browser.route("**/overview?*", lambda route: route.fulfill(**html), times=1)
    browser.route("**/period", lambda route: route.fulfill(**internal), times=1)
    visitor.page.evaluate(EMBED, STAFF)
    visitor.page.evaluate(FOLLOW, arg=True)
    revenue = sell_on_both(shops)
    visitor.wait_until(lambda: visitor.number.all_inner_texts() == [f"{revenue:,}"], step_ms=200)

    responses = [{"status": status, **html} for status in (200, 403, 404, 429)]
    for response in [*responses, {"status": 403, "json": {"code": "FORBIDDEN", "retryable": False}}]:
        pattern = "**/query" if "body" in response else "**/cubes/query"  # a refusal by the node ends `follow`
        browser.route(pattern, lambda route, _, response=response: route.fulfill(**response))
        revenue = sell_on_both(shops)
        expect(visitor.card.get_by_role("status")).not_to_be_empty()
        browser.unroute(pattern)
        shown = [f"{revenue:,}"], revenue
        visitor.wait_until(
            lambda shown=shown: (visitor.number.all_inner_texts(), visitor.read_followers()[0]) == shown, 500
        )


def test_a_reload_that_hangs_is_dimmed_and_then_repeated(browser, site, shops):
    browser.clock.install()
    visitor = Visitor(browser, site).open(sell_on_both(shops))
    held = []
    browser.route("**/cubes/query", lambda route: held.append(route), times=1)
    revenue = sell_on_both(shops)
    visitor.wait_until(lambda: held)
    browser.clock.fast_forward(10_000)
    assert visitor.card.get_attribute("aria-busy") == "true"
    visitor.wait_until(lambda: visitor.number.all_inner_texts() == [f"{revenue:,}"], step_ms=1_000)


def test_a_token_function_that_hangs_is_called_again(browser, site, shops):
    browser.clock.install()
    visitor = Visitor(browser, site)
    revenue = sell_on_both(shops)
    visitor.page.evaluate("() => { window.getToken = () => (delete window.getToken, new Promise(() => {})); }")
    visitor.page.evaluate(EMBED, STAFF)
    visitor.wait_until(lambda: visitor.page.evaluate("!window.getToken"))
    browser.clock.fast_forward(10_000)
    visitor.expect(revenue)


def test_a_number_may_be_given_as_text_and_a_file_waits_for_the_numbers_of_its_filter(browser, site, shops):
    shops.add_order("alp", 4_321, "2026-01-01")
    visitor = Visitor(browser, site).open(sell(shops))
    held = []
    browser.route("**/cubes/query", lambda route: held.append(route))
    visitor.page.evaluate("shown.update({where: {year: '2026'}})")
    visitor.wait_until(lambda: held)
    visitor.card.get_by_role("button", name="Options of Revenue").click()
    with visitor.page.expect_download() as download:
        visitor.frame.get_by_role("menuitem", name="Save as workbook").click()
        browser.unroute("**/cubes/query")
    with ZipFile(download.value.path()) as workbook:
        assert b"<v>4321</v>" in workbook.read("xl/worksheets/sheet1.xml")
    visitor.expect(4_321)
