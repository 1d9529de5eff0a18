"""The JavaScript client, in a page of another origin."""

import csv
from zipfile import ZipFile

import pytest

from app_framework.database import Database
from tests.chromium import needs_chromium, window
from tests.studio.embed.shops import HTML, ORDERS, add_order, prepare, run_site

pytestmark = [pytest.mark.browser, needs_chromium]
CATCH = ".then(() => 'no error', (error) => [error instanceof ProblemError, error.code, error.status])"


@pytest.fixture(scope="module")
def site():
    with run_site() as running:
        yield running


@pytest.fixture(scope="module")
def node(tmp_path_factory, site):
    with prepare(tmp_path_factory.mktemp("shops"), **{"server.cors.allowed-origins": site.url}).run() as context:
        site.node = context.addresses["http"]
        yield context


@pytest.fixture
def page(chromium, site, node):
    with window(chromium) as opened:
        site.issued.clear()
        yield site.open(opened)


def list_orders(shop):
    return [order for order in ORDERS if order["shop"] == shop]


@pytest.mark.parametrize("shop", ["alp", "bay"])
def test_each_tenant_gets_its_own_numbers_with_one_token(page, site, shop):
    site.open(page, shop)
    query, batch, members = page.evaluate("""Promise.all([
        cubes.query("whole", {measures: ["revenue"], levels: ["shop"], where: {product: {not: "New"}}}),
        cubes.batch([{cube: "whole", measures: ["visitors"]}, {cube: "sales", measures: ["orders"], where: {id: 1}}]),
        cubes.members("sales", "id", {limit: 2}),
    ])""")
    assert query["rows"] == [{"shop": shop, "revenue": sum(order["total"] for order in list_orders(shop))}]
    assert (query["partial"], query["missing"], query["hints"], len(query["versions"])) == (False, [], [], 1)
    assert [result["rows"] for result in batch] == [[{"visitors": 5 if shop == "alp" else 70}], [{"orders": 0}]]
    assert members == [str(order["id"]) for order in list_orders(shop)[:2]]
    assert len(site.issued) == 1


def test_pages_that_load_at_once_have_each_row_once(page):
    pages = page.evaluate("""Promise.all([0, 100, 200].map((offset) =>
        cubes.rows("sales", {order: [{by: "product"}], offset})))""")
    assert sorted(row["id"] for found in pages for row in found["rows"]) == [
        str(row["id"]) for row in list_orders("alp")
    ]
    assert pages[0]["count"] == 300
    assert page.evaluate("""cubes.rows("sales", {where: {product: {contains: "<B>tea"}}})""")["count"] == 75


def test_problems_are_thrown_also_inside_a_batch(page):
    assert page.evaluate(f"cubes.query('people', {{measures: ['heads']}}){CATCH}") == [True, "UNKNOWN_CUBE", 404]
    batch = "[{cube: 'sales', measures: ['orders']}, {cube: 'sales', measures: ['orders'], fresh: true}]"
    assert page.evaluate(f"cubes.batch({batch}){CATCH}") == [True, "FORBIDDEN", 403]


def test_a_refused_token_is_renewed_once(page):
    script = """async (token) => {
        let calls = 0;
        const client = connect({token: () => (calls += 1, token)});
        return [await client.members("sales", "shop").catch((error) => error.status ?? error.name), calls];
    }"""
    assert page.evaluate(script, "af-viewer.wrong.token") == [401, 2]
    assert page.evaluate(script, {"detail": "not logged in"}) == ["TypeError", 1]


def test_a_partial_result_needs_the_consent_of_the_caller(page, node, monkeypatch):
    warning = {"node": "a", "reason": "behind", "members": {}}
    monkeypatch.setattr("app_framework.olap.cube.Cube._list_warnings", lambda *_: (warning,))
    monkeypatch.setattr(type(node[Database].sources), "has_gaps", True)
    query = "{measures: ['orders'], limit: 77}"
    for call in (
        f"query('sales', {query}",
        "rows('sales', {}",
        "members('sales', 'shop'",
        "download('sales', {}, 'a.csv'",
    ):
        assert page.evaluate(f"cubes.{call}){CATCH}") == [True, "PARTIAL", 0], call
        assert page.evaluate(f"cubes.{call}, {{allowPartial: true}}){CATCH}") == "no error", call


def test_downloads_have_their_name_and_captions_and_no_formulas(page):
    with page.expect_download() as download:
        page.evaluate("cubes.download('sales', {columns: ['product'], captions: {product: 'Größe'}}, 'orders.csv')")
    assert download.value.suggested_filename == "orders.csv"
    head, *rows = csv.reader(download.value.path().read_text("utf-8").splitlines())
    assert (head, len(rows), {row[0] for row in rows}) == (["\ufeffGröße"], 300, {HTML, "Skis", "Wax", "'=1+1"})
    with page.expect_download() as download:
        page.evaluate("cubes.download('sales', {measures: ['orders']}, 'orders.xlsx')")
    assert "xl/workbook.xml" in ZipFile(download.value.path()).namelist()


def test_a_followed_query_outlives_its_tokens_and_stops_when_told(page, site, node):
    addresses = []
    page.on("websocket", lambda socket: addresses.append(socket.url))
    site.open(page, seconds=3)
    page.evaluate("""() => {
        Object.assign(window, {seen: [], errors: [], onError: (error) => errors.push(error.code)});
        const query = {measures: ["revenue"], where: {product: "New"}};
        window.stop = cubes.follow("sales", query, ({rows}) => seen.push(rows[0].revenue), {onError});
    }""")
    with page.expect_websocket(lambda _: len(addresses) > 1, timeout=60_000) as renewed:
        page.wait_for_function("seen.length")
    add_order(node, "alp", 1234)
    page.wait_for_function("seen.at(-1) === 1234")
    assert len(site.issued) > 1
    assert all(address.endswith("/cubes/sales/stream") for address in addresses)
    page.evaluate("stop()")
    assert renewed.value.is_closed() or renewed.value.wait_for_event("close")
    assert page.evaluate("errors") == []
    page.evaluate("void cubes.follow('sales', {measures: ['nothing']}, () => {}, {onError})")
    page.wait_for_function("errors[0] === 'UNKNOWN_MEASURE'")
