"""The model of opened files is corrected on the page, and a saved application has the same numbers."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import httpx
import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, expect

from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.cli.commands.running_node import node
from tests.examples import sample
from tests.studio.actions.accessibility import RULES
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

SALES = """day,product,employee_id,unit_price,quantity,balance
2024-12-30,Nail,1,2.5,1e2,10.5
2024-12-30,Drill,2,100,1,20
2025-01-10,Nail,3,2,50,30
2025-01-10,Drill,3,90,2,40
2025-02-03,Nail,2,3,10,7
"""
EMPLOYEES = "employee_id,name,manager_id\n1,Ada,\n2,Ben,1\n3,Cleo,2\n"
TABLES = "database: {tables: {sales: {source: {csv: sales.csv}}, employees: {source: {csv: employees.csv}}}}"
MODEL = "/studio/cubes/sales/application"
REVENUE = {"Revenue": {"formula": "sum(unit_price * quantity)"}}
CLOSING = {"path": ["measures", "balance"], "aggregation": "closing", "level": "day_day"}


@contextmanager
def open_sales(folder: Path, sales: str) -> Iterator[httpx.Client]:
    (folder / "sales.csv").write_text(sales)
    (folder / "employees.csv").write_text(EMPLOYEES)
    runner = ContextRunner(AUTO, [InferenceConfiguration]).directory(folder).yaml(TABLES)
    with (
        runner.properties({"server.port": 0}).run() as context,
        httpx.Client(base_url=context.addresses["http"], timeout=60) as client,
    ):
        yield client


@pytest.fixture
def client(tmp_path: Path) -> Iterator[httpx.Client]:
    with open_sales(tmp_path, SALES) as opened:
        assert ask(opened, "balance") == [[47]], "it is inferred as a stock of each product"
        correct(opened, {"path": CLOSING["path"], "aggregation": "sum", "caption": "Balance"})
        yield opened


def correct(client: httpx.Client, *fields: object) -> None:
    answer = client.patch(MODEL, json={"fields": fields})
    assert answer.is_success, answer.text


def ask(client: httpx.Client, *measures: str, **query: object) -> Any:
    answer = client.post("/cubes/sales/query", json={"measures": measures, **query})
    assert answer.is_success, answer.text
    return answer.json()["rows"]


def test_a_measure_switches_between_its_aggregations(client: httpx.Client) -> None:
    inferred, path = client.get("/cubes/sales").json()["measures"], CLOSING["path"]
    for change, total in [
        (CLOSING | {"per": "product"}, 47),
        ({"path": path, "caption": "Stock"}, 47),
        (CLOSING, 7),
        ({"path": path, "aggregation": "avg"}, 21.5),
        ({"path": path, "aggregation": "sum", "caption": "Balance"}, 107.5),
    ]:
        correct(client, change)
        assert ask(client, "balance") == [[total]]
        assert ask(client, "x", define={"x": {"formula": "max(balance)"}}) == [[40]]
        shown = client.get("/studio/cubes/sales/overview?format=json").json()["overview"]["measures"]
        assert "balance" in shown
        assert shown[0] != "sales"
    assert client.get("/cubes/sales").json()["measures"] == inferred


@pytest.mark.parametrize(
    ("header", "written"),
    sample(
        2, [("day", "%Y-%m-%d"), ("day", "%Y-%m-01"), ("day", "%Y-01-01"), ("year,month", "%Y,%-m"), ("year", "%Y")]
    ),
)
def test_a_closing_balance_follows_every_calendar(tmp_path: Path, header: str, written: str) -> None:
    """Shop B closes after two years, and keeps its last balance only if each shop has a last day."""
    days = {f"{day:{written}}": day for day in (date(2021, 1, 5) + timedelta(17 * step) for step in range(70))}
    rows = [
        (text, day, shop, 1000.5 - 7 * i)
        for i, (text, day) in enumerate(days.items())
        for shop in ("AB" if day.year < 2023 else "A")
    ]
    lines = [f"{header},shop,balance", *(f"{text},{shop},{value}" for text, _, shop, value in rows)]
    with open_sales(tmp_path, "\n".join(lines)) as client:
        (known,) = client.get("/studio/cubes/sales?format=json").json()["dates"]
        define = {"period": {"expression": f"date_trunc('year', {known['day']})"}}
        for per in (None, "shop"):
            correct(client, CLOSING | {"level": known["name"], "per": per})
            expected = [
                sum(
                    {
                        shop: value for _, day, shop, value in rows if day.year == year or (per and day.year < year)
                    }.values()
                )
                for year in range(2021, 2025)
            ]
            assert ask(client, "balance") == [expected[-1:]]
            if header != "day":  # only a column of dates has time grains
                assert [row[1] for row in ask(client, "balance", levels=["year"])] == expected
                continue
            assert [row[1] for row in ask(client, "balance", levels=["period"], define=define)] == expected
            assert client.get("/studio/cubes/sales/overview?format=json").json()["overview"]["measures"][0] == "balance"


def test_every_field_can_be_renamed_and_hidden(client: httpx.Client) -> None:
    paths = [each["path"] for each in client.get(MODEL).json()["fields"] if each["caption"] != "Rows"]
    correct(client, CLOSING, *({"path": path, "caption": f"{path} #", "visible": False} for path in paths))
    assert client.get("/studio/cubes/sales?format=json").json()["first"] == {"rows": [], "values": ["sales"]}
    assert client.get("/studio/cubes/sales/columns").json()["columns"] == []
    for column in [*SALES.split()[0].split(","), "employees.name", "employees.manager_id"]:
        answer = client.post(MODEL, json={"folder": "app", "define": {"x": {"formula": f"max({column})"}}})
        assert "belongs to a hidden field" in answer.text, column


def test_a_refused_correction_changes_nothing(client: httpx.Client) -> None:
    before, price = client.get(MODEL).json(), ["measures", "avg_unit_price"]
    define = REVENUE | {"Size": {"ranges": "quantity", "width": 10}}
    for change, reason in [
        ({"path": price, "visible": False}, "Edit or delete 'Revenue' first"),
        ({"path": price, "caption": "product"}, "already in use"),
        ({"path": price, "caption": " "}, "cannot be empty"),
        ({"path": price, "aggregation": "closing"}, "needs a date"),
        ({"path": price, "per": "product"}, "Only a closing balance"),
        ({"path": ["measures", "sales"], "aggregation": "avg"}, "cannot be changed"),
        ({"path": ["measures", "nothing"]}, "no field"),
        (CLOSING | {"level": "nothing"}, "nothing"),
        (CLOSING | {"path": ["measures", "quantity"]}, "Delete 'Size' first"),
    ]:
        answer = client.patch(MODEL, json={"fields": [CLOSING, change], "define": define})
        assert answer.is_client_error
        assert reason in answer.text
    assert client.get(MODEL).json() == before
    assert ask(client, "balance") == [[107.5]]


@pytest.mark.processes
def test_a_saved_application_has_the_same_numbers(client: httpx.Client, tmp_path: Path) -> None:
    caption = "Stock: 'net' # ${HOME} <b>"
    correct(client, CLOSING | {"per": "product", "caption": caption}, {"path": ["measures", "sales"], "visible": False})
    define = REVENUE | {"Net price": {"formula": "sum(unit_price * quantity) / sum(quantity)"}}
    ranges = {"Size": {"ranges": "quantity", "width": 10}}
    client.post(MODEL, json={"folder": "app", "define": define | ranges}).raise_for_status()
    with (
        node(tmp_path / "app", dict(os.environ)) as (_, facts),
        httpx.Client(base_url=facts["http"], timeout=60) as saved,
    ):
        for levels in ([], ["day_months"], ["day_year", "product"]):
            names = ("balance", "quantity", *define)
            assert ask(saved, *names, levels=levels) == ask(client, *names, levels=levels, define=define)
        assert ask(saved, "Revenue", "balance") == [[660, 47]]
        shown = {each["caption"] for each in saved.get("/cubes/sales").json()["measures"] if each["visible"]}
    assert caption in shown
    assert "Rows" not in shown


@pytest.mark.browser
@needs_chromium
def test_the_pages_correct_and_save_the_model(client: httpx.Client, chromium: Browser, tmp_path: Path) -> None:
    with window(chromium) as page:
        pivot = Pivot(page, str(client.base_url)).open(rows=["product"], values=["sales", "balance"])
        dialog = page.get_by_role("dialog")
        page.get_by_role("button", name="New measure").click()
        dialog.get_by_label("Name").fill("Revenue")
        dialog.get_by_label("Formula").fill("=SUM([Unit price] * Quantity)")
        expect(dialog.get_by_role("status")).to_have_text("Total: 660")
        with pivot.changing():
            dialog.get_by_role("button", name="Add").click()
        page.get_by_role("button", name="Edit model").click()
        dialog.get_by_label("Show Rows").uncheck()
        dialog.get_by_label("Name of Product").fill("<b>Article")
        dialog.get_by_label("Aggregation of Balance").select_option("Closing balance")
        dialog.get_by_label("Last date of Balance").select_option("product")
        for width in (390, 1440):
            page.set_viewport_size({"width": width, "height": 900})
            for theme in ("dark", "light"):
                page.emulate_media(color_scheme=theme)
                assert Axe().run(page, options=RULES).response["violations"] == []
        dialog.get_by_role("button", name="Apply").click()
        expect(pivot.field("<b>Article")).to_be_visible(timeout=60_000)
        pivot.shows(["Total", "47.00", "660"], ["Drill", "40.00", "280"], ["Nail", "7.00", "380"])
        pivot.choose_for_value("Closing balance", "Edit field")
        expect(dialog.get_by_role("textbox")).to_have_value("Closing balance")
        dialog.get_by_role("button", name="Cancel").click()
        page.get_by_test_id("to-overview").click()
        expect(page.get_by_test_id("figures")).to_contain_text("Closing balance", timeout=60_000)
        page.get_by_role("button", name="Save as application").click()
        dialog.get_by_role("button", name="Save").click()
        expect(page.get_by_test_id("told")).to_contain_text("Saved as")
        page.get_by_role("button", name="Edit model").click()
        expect(dialog.get_by_label("Show Rows")).not_to_be_checked()
    assert "unit_price * quantity" in (tmp_path / "sales" / "application.yml").read_text()
