"""The requests of an embedded dashboard: its cards share them, and only a change of its own rows causes any."""

import json
from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.chromium import needs_chromium
from tests.examples import sample
from tests.studio.embed.shops import add_order, prepare, run_site

pytestmark = [pytest.mark.browser, needs_chromium]
LAYOUTS = [
    ("figure", "Revenue", "#values=revenue"),
    ("figure", "Orders", "#values=orders"),
    ("chart", "By day", "#rows=date&values=revenue&chart=line"),
    ("table", "Counts", "#rows=product&values=orders"),
    ("table", "Products", "#rows=product&values=revenue,orders"),
]
PERIOD = {"range": "last 30 days", "compare": "previous"}
VIEWS = [
    {
        "cube": "*",
        "name": name,
        "layout": {
            "period": PERIOD,
            "cards": [{"cube": cube, "as": form, "title": title, "layout": layout} for form, title, layout in LAYOUTS],
        },
    }
    for name, cube in (("Sales", "sales"), ("Whole", "whole"))
]
RELOAD = ["/embed/cubes/sales/periods", "/cubes/query"]
NOTE_PAUSES = """Object.assign(window, {pauses: [], loads: 0});
    addEventListener("loaded", () => (loads += 1));
    const wait = setTimeout;
    window.setTimeout = (run, pause) => (pauses.push(pause), wait(run, pause));"""


@pytest.fixture(scope="module")
def site():
    with run_site() as running:
        yield running


@pytest.fixture(scope="module")
def node(tmp_path_factory, site):
    settings = {
        "studio.embed.parents": site.url,
        "studio.embed.dashboards.Whole": "customer",
        "server.cors.allowed-origins": site.url,
    }
    with prepare(tmp_path_factory.mktemp("shops"), VIEWS, **settings).run() as context:
        site.node = context.addresses["http"]
        yield context


@pytest.fixture
def browser(chromium, node):
    with closing(chromium.new_context()) as context:
        context.set_default_timeout(60_000)
        yield context


class Visitor:
    """A page of a shop, with its requests for data and the messages that it has received."""

    def __init__(self, browser, site, shop, seconds=600):
        self.requests = []
        self.messages = []
        self.page = browser.new_page()
        self.page.on("request", lambda request: "authorization" in request.headers and self.requests.append(request))
        self.page.on("websocket", lambda socket: socket.on("framereceived", self._note_message))
        site.open(self.page, shop, seconds)
        self._node = site.node

    def _note_message(self, text):
        if '"pong"' not in text:
            self.messages.append(text)

    def embed(self, dashboard="Sales", sockets=1):
        self.page.evaluate("(dashboard) => cubes.embed(board, {dashboard}).then(() => {})", dashboard)
        self.frame = self.page.frames[1]
        expect(self.frame.locator('article[aria-busy="false"]')).to_have_count(len(LAYOUTS))
        self.wait_until(lambda: len(self.messages) >= sockets)
        return self

    def wait_until(self, is_done):
        for _ in range(1_200):
            if is_done():
                return
            self.page.wait_for_timeout(50)
        raise TimeoutError(self.messages)

    def expect_order(self, total):
        expect(self.frame.get_by_role("article", name="Products")).to_contain_text(f"{total:,}")

    def take_paths(self):
        paths = [request.url.removeprefix(self._node) for request in self.requests]
        self.requests.clear()
        return paths

    def read_cards(self):
        return [
            self.frame.get_by_role("article", name=title).inner_text() for _, title, _ in LAYOUTS if title != "By day"
        ]


@pytest.mark.parametrize(("dashboard", "cube", "sockets"), [("Sales", "sales", 1), ("Whole", "whole", 2)])
def test_the_order_of_another_tenant_causes_no_request(browser, site, node, dashboard, cube, sockets):
    add_order(node, "bay", 1)
    alp, bay = (Visitor(browser, site, shop).embed(dashboard, sockets) for shop in ("alp", "bay"))
    reload = [f"/embed/cubes/{cube}/periods", "/cubes/query"]
    assert alp.take_paths()[2:] == reload
    for total in (111_111, 222_222):  # between two signals to one tenant, the other one has had its turn
        add_order(node, "bay", total)
        bay.expect_order(total)
    assert (alp.take_paths(), len(alp.messages)) == ([], sockets)
    add_order(node, "alp", 333_333)
    alp.expect_order(333_333)
    assert alp.take_paths()[0] == reload[0]


def test_cards_share_their_statements_and_show_the_same_as_alone(browser, site, node):
    shared = Visitor(browser, site, "alp").embed()
    queries = shared.requests[-1].post_data_json
    assert sorted(query["measures"] for query in queries) == [
        ["orders", "revenue"],
        ["revenue"],
        *[["revenue", "orders"]] * 2,
    ]
    shared.take_paths()
    add_order(node, "alp", 444_444)
    shared.expect_order(444_444)
    assert shared.take_paths() == RELOAD

    def refuse_merged(route):
        results = route.fetch().json()
        problem = {"status": 400, "detail": "One of the measures has failed."}
        # The products are all that their card has requested, so it would rightly show their error.
        are_merged = [len(result["columns"]) > 2 and result["columns"][0]["name"] != "product" for result in results]
        route.fulfill(json=[problem if is_merged else one for one, is_merged in zip(results, are_merged, strict=True)])

    browser.route("**/periods", lambda route: route.fulfill(status=403, json={}))  # as a node without this route does
    browser.route("**/cubes/query", refuse_merged)
    alone = Visitor(browser, site, "alp").embed()
    assert alone.take_paths().count("/embed/cubes/sales/period") == len(LAYOUTS)
    assert alone.read_cards() == shared.read_cards()


def test_a_new_token_causes_no_reload(browser, site, node):
    visitor = Visitor(browser, site, "alp", seconds=4).embed()
    visitor.take_paths()
    views = len(visitor.messages) + 2  # a reload after the first one would begin before the second one
    visitor.wait_until(lambda: len(visitor.messages) >= views)
    assert set(visitor.take_paths()) == {"/cubes"}
    add_order(node, "alp", 555_555)
    visitor.expect_order(555_555)


FOLLOW = """() => {
    window.seen = [];
    const query = {measures: ["revenue"], where: {product: "New"}};
    cubes.follow("sales", query, ({rows}) => seen.push(rows[0].revenue), {quiet: true});
}"""


def test_a_quiet_follower_reads_once_for_each_change_of_its_own_rows(browser, site, node):
    add_order(node, "bay", 1)
    # A needless second read would come at once. The longer times are those of pings and time limits.
    browser.add_init_script("const wait = setTimeout; setTimeout = (run, ms) => wait(run, ms < 10_000 ? 0 : ms);")
    alp, bay = visitors = [Visitor(browser, site, shop) for shop in ("alp", "bay")]
    for visitor in visitors:
        visitor.page.evaluate(FOLLOW)
        visitor.wait_until(lambda visitor=visitor: visitor.messages)
    for total in (2, 3):
        add_order(node, "bay", total)
        bay.page.wait_for_function(f"seen.at(-1) === {total}")
    assert [(len(visitor.requests), len(visitor.messages)) for visitor in visitors] == [(1, 1), (3, 3)]
    assert "state" in json.loads(alp.messages[0])


@pytest.mark.parametrize(
    ("headers", "pauses"),
    [
        ({}, []),
        ({"x-process": "another", "x-signal-wait": "0"}, []),
        ({"x-process": "another", "x-signal-wait": "3"}, [3_000]),
    ],
    ids=["the same worker", "one that has the change", "one that polls in three seconds"],
)
def test_under_workers_cards_read_again_until_they_have_the_change(browser, site, node, headers, pauses):
    def respond(route):
        response = route.fetch()
        route.fulfill(response=response, headers=response.headers | headers)

    browser.add_init_script(NOTE_PAUSES)
    browser.route(
        "**/cubes/*/overview*", lambda route: route.fulfill(json=route.fetch().json() | {"has_workers": True})
    )
    visitor = Visitor(browser, site, "alp").embed()
    for pattern in ("**/periods", "**/cubes/query"):
        browser.route(pattern, respond)
    visitor.take_paths()
    total = 700_000 + len(str(headers)) + len(pauses)
    add_order(node, "alp", total)
    visitor.expect_order(total)
    loads = 2 if pauses else 1
    visitor.wait_until(lambda: visitor.frame.evaluate("loads") >= len(LAYOUTS) * (1 + loads))
    assert sorted({1_000, 2_000, 3_000} & set(visitor.frame.evaluate("pauses"))) == pauses
    assert visitor.take_paths()[: 2 * loads] == RELOAD * loads


@pytest.mark.parametrize("reader", sample(1, ["cards", "follow", "quiet follow"]))
def test_a_page_keeps_reading_while_only_the_process_of_its_socket_is_behind(browser, site, node, reader):
    def send_only_a_warning(socket):
        def forward(text):
            message = json.loads(text)
            if message["type"] == "view":
                warning = {"partial": True, "missing": [{"node": "shops", "reason": "behind"}]}
                socket.send(json.dumps(message | warning | {"process": "another"}))
            elif message["type"] == "pong":
                socket.send(text)

        socket.connect_to_server().on_message(forward)

    # The pauses between reads pass at once, unless they grow beyond half a minute.
    browser.add_init_script("""const wait = setTimeout;
        setTimeout = (run, ms) => wait(run, [1, 2, 4, 8, 16, 32].includes(ms / 1000) ? 50 : ms);""")
    browser.route_web_socket("**/stream", send_only_a_warning)
    visitor = Visitor(browser, site, "bay")
    if reader == "cards":
        visitor.page.evaluate("() => cubes.embed(board, {dashboard: 'Sales'}).then(() => {})")
        visitor.frame = visitor.page.frames[1]
    else:
        visitor.page.evaluate(FOLLOW if reader == "quiet follow" else FOLLOW.replace("quiet: true", ""))
    visitor.wait_until(lambda: sum(request.url.endswith("/query") for request in visitor.requests) >= 10)
    total = 800_000 + len(reader)
    add_order(node, "bay", total)
    if reader == "cards":
        visitor.expect_order(total)
    else:
        visitor.page.wait_for_function(f"seen.at(-1) === {total}")


@pytest.mark.parametrize("reader", sample(1, ["follow", "cards", "quiet follow"]))
def test_the_warning_of_another_process_goes_when_that_one_has_recovered(browser, site, reader):
    browser.add_init_script("""const [wait, send] = [setTimeout, fetch];
        setTimeout = (run, ms) => wait(run, [1, 2, 4, 8, 16, 32].includes(ms / 1000) ? 50 : ms);
        window.warned = 0;
        window.fetch = async (address, options) => {
          const response = await send(address, options);
          if (!response.ok || !response.url.endsWith("/query")) return response;
          const body = await response.json();
          const warning = {partial: true, missing: [{node: "shops", reason: "behind", members: {}}]};
          if (warned++ < 4) for (const result of [body].flat()) Object.assign(result, warning);
          return Response.json(body, {headers: {...Object.fromEntries(response.headers), "x-process": "another"}});
        };""")
    visitor = Visitor(browser, site, "bay")
    if reader == "cards":
        visitor.page.evaluate("() => cubes.embed(board, {dashboard: 'Sales'}).then(() => {})")
        visitor.wait_until(lambda: visitor.page.frames[1].evaluate("warned") > 4)
        expect(visitor.page.frames[1].get_by_text("These numbers are partial")).to_have_count(0)
    else:
        visitor.page.evaluate(
            """quiet => { cubes.follow("sales", {measures: ["revenue"]}, ({partial}) => (window.isPartial = partial),
                {quiet, allowPartial: true}) }""",
            reader == "quiet follow",
        )
        visitor.wait_until(lambda: visitor.page.evaluate("window.isPartial") is False)
