"""Explanations of a change over PostgreSQL, which has no version that all their queries could name."""

import pytest
from playwright.sync_api import expect

from app_framework.engines.autoconfigure import EnginesAutoConfiguration
from app_framework.olap import Manager
from app_framework.olap.explanations.change_explanation import ROWS_CHANGED
from app_framework.testing import Client, ContextRunner
from tests.chromium import chromium as chromium, needs_chromium, window
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

MODEL = """
server.port: 0
database: {tables: {orders: {source: {engine: w/orders}}}}
schemas:
  Shop:
    base: orders
    cubes:
      sales:
        dimensions: {Item: [item], Time: {date: day, levels: [year, month]}}
        measures: {revenue: {sum: total}}
"""
CHANGE = {"measure": "revenue", "from": {"month": 1}, "to": {"month": 2}, "levels": ["item"]}


@pytest.fixture(scope="module")
def node(database):
    database.execute(
        "CREATE TABLE orders(item text, day date, total int); INSERT INTO orders VALUES"
        " ('tea', '2025-01-05', 10), ('cup', '2025-01-06', 5), ('tea', '2025-02-05', 30), ('cup', '2025-02-06', 4)"
    )
    runner = ContextRunner([*AUTO, EnginesAutoConfiguration]).yaml(MODEL)
    with runner.properties({"engines.w.url": database.address}).run() as context:
        yield context


def test_an_explanation_says_if_the_rows_changed_between_its_queries(node, database, monkeypatch):
    query = Manager.query

    async def query_and_write(*arguments):
        cells = await query(*arguments)
        database.execute("INSERT INTO orders VALUES ('pot', '2025-02-07', 1)")
        return cells

    with Client(node) as client:
        quiet = client.post("/cubes/sales/explain-change", json=CHANGE).json()
        monkeypatch.setattr(Manager, "query", query_and_write)
        busy = client.post("/cubes/sales/explain-change", json=CHANGE).json()
    database.execute("DELETE FROM orders WHERE item = 'pot'")
    assert [member["effect"] for member in quiet["levels"][0]["members"]] == [20, -1]
    assert (quiet.get("hints"), busy.get("hints")) == (None, [ROWS_CHANGED])


@pytest.mark.browser
@needs_chromium
def test_the_studio_explains_a_number_and_shows_its_rows_and_hints(node, chromium):
    def add_hint(route):
        route.fulfill(json=route.fetch().json() | {"hints": [ROWS_CHANGED]})

    with window(chromium) as page:
        page.route("**/explain-change", add_hint)
        pivot = Pivot(page, node.addresses["http"]).open(rows=["month"], values=["revenue"])
        february = pivot.table.locator("td").get_by_text("34")
        february.click()
        pivot.choose("Why did it change", "Jan")
        expect(page.get_by_test_id("change").locator("strong")).to_have_text(["15", "34"])
        expect(page.get_by_test_id("change-hints")).to_have_text(ROWS_CHANGED)
        page.keyboard.press("Escape")
        february.click()
        pivot.choose("Show rows")
        expect(page.get_by_test_id("rows").get_by_role("status")).to_have_text("2 rows")
