"""Opened data has one model: its main table, its main date, its joins and the user's fields. Every page reads it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import httpx
import pytest
from playwright.sync_api import Browser, expect

from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.pivot_page import Pivot
from tests.studio.scripts import run_scripts
from tests.studio.shop import AUTO

ORDERS = [
    (date(2024, 1, 1) + timedelta(each), each * 3 % 8 + 1, each % 10 + 1, ("web", "shop")[each % 2], each % 13 + 1)
    for each in range(100)
]
FILES = {
    "orders": ["order_date,customer_id,product_id,channel,quantity", *(",".join(map(str, each)) for each in ORDERS)],
    "customers": ["customer_id,segment,born", *(f"{n},{'AB'[n % 2]},196{n}-05-0{n} 0{n}:30:00" for n in range(1, 9))],
    "products": ["product_id,name,price", "1,Tea,2.5", "2,Coffee,4", "3,Cocoa,3"],  # too few for a guess
}
TABLES = {f"database.tables.{name}.source.csv": f"{name}.csv" for name in FILES}
REVENUE = sum(quantity * {1: 2.5, 2: 4, 3: 3}.get(product, 0) for _, _, product, _, quantity in ORDERS)
PRODUCTS, CUSTOMERS = "orders.product_id -> products.product_id", "orders.customer_id -> customers.customer_id"
OWN = {"Revenue": {"formula": "sum(quantity * products.price)"}}
DECLARED = """
database: {tables: {orders: {source: {csv: orders.csv}}}}
schemas: {Shop: {base: orders, cubes: {orders: {dimensions: {Channel: [channel]}, measures: {orders: {count: "*"}}}}}}
"""
PAGE = "/studio/cubes/orders"
MODEL = f"{PAGE}/application"


@contextmanager
def serve(runner: ContextRunner) -> Iterator[httpx.Client]:
    with (
        runner.properties({"server.port": 0}).run() as context,
        httpx.Client(base_url=context.addresses["http"], timeout=60) as client,
    ):
        yield client


@pytest.fixture
def client(tmp_path: Path) -> Iterator[httpx.Client]:
    for name, lines in FILES.items():
        (tmp_path / f"{name}.csv").write_text("\n".join(lines) + "\n")
    with serve(ContextRunner(AUTO, [InferenceConfiguration]).directory(tmp_path).properties(TABLES)) as opened:
        yield opened


def change(client: httpx.Client, **changes: object) -> Any:
    answer = client.patch(MODEL, json=changes)
    assert answer.is_success, answer.text
    return answer.json()


def ask(client: httpx.Client, *measures: str, **query: object) -> Any:
    answer = client.post("/cubes/orders/query", json={"measures": measures, **query})
    assert answer.is_success, answer.text
    return answer.json()["rows"]


def read_overview(client: httpx.Client) -> Any:
    return client.get(f"{PAGE}/overview?format=json").json()


@pytest.mark.slow
def test_a_saved_application_has_the_joins_the_main_date_and_the_fields(client: httpx.Client, tmp_path: Path) -> None:
    reason = "only 30% of the values are found"
    assert client.get(MODEL).json()["rejected"] == [{"join": PRODUCTS, "reason": reason, "can_be_accepted": True}]
    ordered, born = (each["name"] for each in read_overview(client)["dates"])
    size = {"ranges": "quantity", "bounds": [5]}
    model = change(client, join=[PRODUCTS], mainDate=born, own=OWN | {"Order size": size})
    assert (model["rejected"], model["own"]["Order size"]) == ([], {"field": "order_size", "body": size})
    client.post(MODEL, json={"folder": "app"}).raise_for_status()
    with serve(ContextRunner(AUTO).directory(tmp_path / "app")) as saved:
        for node in (client, saved):
            page = read_overview(node)
            assert [each["name"] for each in page["dates"]] == [born, ordered]
            assert node.get(f"{PAGE}?format=json").json()["first"]["rows"] == ["customer_born_year"]
            assert page["overview"]["measures"][0] == "Revenue"
            assert ask(node, "Revenue") == [[REVENUE]]
            assert [row[0] for row in ask(node, "Revenue", levels=["order_size"])] == ["< 5", "\u2265 5"]


@pytest.mark.slow
def test_another_main_table_is_counted_and_saved(client: httpx.Client, tmp_path: Path) -> None:
    change(client, fields=[{"path": ["measures", "quantity"], "caption": "Pieces"}])
    assert change(client, mainTable="customers")["main_table"] == "customers"
    client.post(MODEL, json={"folder": "app"}).raise_for_status()
    with serve(ContextRunner(AUTO).directory(tmp_path / "app")) as saved:
        for node in (client, saved):
            assert ask(node, "customers", levels=["segment"]) == [["A", 4], ["B", 4]]
    assert "Pieces" in [each["caption"] for each in change(client, mainTable="orders")["fields"]]


@pytest.mark.slow
def test_a_removed_join_can_be_accepted_again(client: httpx.Client) -> None:
    query = {"measures": ["x"], "define": {"x": {"formula": "max(customers.segment)"}}}
    assert CUSTOMERS in [each["join"] for each in change(client, unjoin=[CUSTOMERS])["rejected"]]
    assert client.post("/cubes/orders/query", json=query).status_code == 400
    assert CUSTOMERS not in [each["join"] for each in change(client, join=[CUSTOMERS])["rejected"]]
    assert client.post("/cubes/orders/query", json=query).json()["rows"] == [["B"]]


@pytest.mark.slow
def test_a_refused_change_leaves_the_model_as_it_was(client: httpx.Client) -> None:
    before = change(client, join=[PRODUCTS], own=OWN)
    for changes, reason in [
        ({"unjoin": [PRODUCTS]}, "Edit or delete 'Revenue' first"),
        ({"mainTable": "customers"}, "Edit or delete 'Revenue' first"),
        ({"mainTable": "order"}, "Did you mean 'orders'?"),
        ({"mainDate": "channel"}, "no date 'channel'"),
        ({"unjoin": ["a.b -> c.d"]}, "has no join"),
        ({"join": ["orders to products"]}, "not a reference"),
        ({"join": ["products.name -> customers.segment"], "unjoin": [CUSTOMERS]}, "at most one row"),
        ({"own": {"Half": {"formula": "Revenue / 2"}, "Revenue": None}}, "Half: "),
    ]:
        answer = client.patch(MODEL, json=changes)
        assert answer.is_client_error
        assert reason in answer.text
        assert client.get(MODEL).json() == before
    change(client, own={"Half": {"formula": "Revenue / 2"}})  # builds the cube anew, over the joins of the database
    assert ask(client, "Half") == [[REVENUE / 2]]


@pytest.mark.slow
def test_the_menu_of_a_value_follows_the_date_of_the_page(client: httpx.Client) -> None:
    code = """{
      cube.fields = fieldsOf(cube);
      const values = derivationsOf("quantity", { ...EMPTY, rows }, cube).map(([, name]) => name);
      const layout = { ...EMPTY, rows, values: values.filter((name) => /~(week|closing):/.test(name)) };
      return queriesOf(layout, cube)[0].query;
    }"""
    modules = ("model/fields", "model/layout", "panel/derivations", "query/queries")
    with run_scripts(*(f"pivot/{name}" for name in modules)) as evaluate:

        def read_totals(*rows: str) -> Any:
            query = evaluate(code, cube=client.get(f"{PAGE}?format=json").json(), rows=rows)
            answer = client.post("/cubes/orders/query", json=query).json()
            return answer["rows"][answer["grouping"].index(max(answer["grouping"]))][-2:]

        for level in ("channel", "order_date_month", "order_date_day_by_week"):
            assert read_totals(level) == [sum(each[-1] for each in ORDERS[-7:]), ORDERS[-1][-1]]
        change(client, mainDate=read_overview(client)["dates"][1]["name"])
        assert read_totals("channel") == [sum(each[-1] for each in ORDERS if each[1] == 8)] * 2


@pytest.mark.browser
@needs_chromium
def test_a_mouse_accepts_a_join_and_makes_a_key_figure(client: httpx.Client, chromium: Browser) -> None:
    total = f"{REVENUE:.0f}"
    with window(chromium) as page:
        page.set_default_timeout(60_000)
        dialog, figure = page.get_by_role("dialog"), page.get_by_test_id("figures").locator(".tile").first
        page.goto(f"{client.base_url}{PAGE}/overview")
        page.locator("[data-ready]").wait_for()
        page.get_by_role("button", name="Edit model").click()
        dialog.get_by_role("button", name=f"Accept {PRODUCTS}").click()
        with page.expect_event("load"):
            dialog.get_by_role("button", name="Close").click()
        page.locator("[data-ready]").wait_for()
        page.get_by_role("button", name="New measure").click()
        dialog.get_by_label("First factor").select_option(label="Quantity")
        dialog.get_by_label("Second factor").select_option(index=4)
        expect(dialog.get_by_label("Formula")).to_have_value(OWN["Revenue"]["formula"])
        name = dialog.get_by_label("Name").input_value()
        dialog.get_by_role("button", name="Add").click()
        figure.filter(has_text=name).filter(has_text=total).wait_for()
        assert ask(client, name) == [[REVENUE]]

        # A link with another formula under this name keeps its numbers.
        pivot = Pivot(page, str(client.base_url), "orders").open(values=[name], define={name: {"formula": "orders"}})
        with pivot.changing():
            pivot.field(name).click()
        pivot.shows(["Total", "100", total])
        pivot.choose_for_value(name, "Edit")
        dialog.get_by_label("Formula").fill("orders * 2")
        dialog.get_by_role("button", name="Save").click()
        pivot.shows(["Total", "100", "200"])
        page.get_by_role("button", name="Edit model").click()
        dialog.get_by_role("button", name=f"Delete {name}", exact=True).click()
        pivot.shows(["Total", "100"])
        dialog.get_by_role("button", name="Cancel").click()

        page.get_by_role("button", name="New ranges").click()
        pivot.choose("Quantity")
        dialog.get_by_label("Size of each range").fill("20")
        dialog.get_by_role("button", name="Add").click()
        pivot.shows(["Total", "100"], ["0 \u2013 19", "100"])
        page.get_by_role("button", name="Edit model").click()
        dialog.get_by_role("button", name="Edit Quantity ranges").click()
        dialog.get_by_label("Size of each range").fill("50")
        dialog.get_by_role("button", name="Save").click()
        pivot.shows(["Total", "100"], ["0 \u2013 49", "100"])
    assert client.get(MODEL).json()["own"].keys() == {"Quantity ranges"}


@pytest.mark.browser
@needs_chromium
def test_the_pages_of_a_declared_cube_share_a_new_measure(chromium: Browser, tmp_path: Path) -> None:
    (tmp_path / "orders.csv").write_text("\n".join(FILES["orders"]))
    with serve(ContextRunner(AUTO).directory(tmp_path).yaml(DECLARED)) as declared, window(chromium) as page:
        page.set_default_timeout(60_000)
        pivot = Pivot(page, str(declared.base_url), "orders").open(values=["orders"])
        page.get_by_role("button", name="New measure").click()
        page.get_by_role("dialog").get_by_label("Name").fill("Twice")
        page.get_by_role("dialog").get_by_label("Formula").fill("2 * orders")
        with pivot.changing():
            page.get_by_role("dialog").get_by_role("button", name="Add").click()
        page.get_by_test_id("to-overview").click()
        page.get_by_test_id("figures").get_by_role("region", name="Twice").filter(has_text="200").wait_for()
        page.get_by_test_id("to-pivot").click()
        page.locator("[data-pivot][data-ready]").wait_for()
        expect(pivot.field("Twice")).to_be_visible()


@pytest.mark.slow
def test_a_cube_without_a_main_date_still_offers_its_dates(client: httpx.Client) -> None:
    dates = read_overview(client)["dates"]
    change(client, mainDate="(none)")
    page = read_overview(client)
    assert page["dates"] == []
    assert page["other_dates"] == dates
    change(client, mainDate=dates[1]["name"])
    assert read_overview(client)["dates"] == dates[::-1]
