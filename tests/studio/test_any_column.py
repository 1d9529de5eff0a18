"""Every column of opened data is grouped, filtered and summarized by mouse, in a pivot table that has room."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pandas as pd
import pytest
from playwright.sync_api import Browser, Page, expect
from python_calamine import load_workbook

from app_framework import open_cube
from app_framework.notebook.opened_cube import OpenedCube
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.actions import views
from tests.studio.actions.accessibility import complaints
from tests.studio.actions.overview import open_overview, tile
from tests.studio.pivot_page import Pivot
from tests.studio.scripts import run_scripts
from tests.studio.shop import AUTO

pytestmark = [pytest.mark.browser, needs_chromium]
SALES = pd.DataFrame(
    {
        "id": range(60),
        "sold": pd.date_range("2024-01-01", periods=60, freq="300h", tz="Europe/Berlin"),
        "product": [f"Product {at % 20}" for at in range(60)],
        "shop_id": [1, 1, 2] * 20,
        "amount": [at + 0.5 for at in range(60)],
        "quantity": [1, 2, 3, 4] * 15,
        "price": [2.5, 10.0, 100.0] * 20,
        'Wt. (kg), "net"': [0.25, 1.5, None, 7.0] * 15,
        "paid": [True, False, True] * 20,
        "size": pd.Categorical(["S", "M", "L"] * 20, ["S", "M", "L"], ordered=True),
        "currency": "EUR",
    }
)
SHOPS = pd.DataFrame({"shop_id": [1, 2], "city": ["Graz", "Linz"], "budget": [1_000, 2_000]})
PANDAS = {"sum": "sum", "avg": "mean", "min": "min", "max": "max", "count_distinct": "nunique"}
SUMMARIES = """{
  const cube = cubeFor(model, EMPTY);
  const listed = [...cube.fields.values()].filter(({ visible }) => visible);
  const found = {};
  for (const column of new Set(listed.flatMap(({ name }) => findColumn(cube, name) ?? []))) {
    const kinds = listSummaries(column).map(([kind]) => kind);
    const add = (layout, kind) => addSummary(layout, cubeFor(model, layout).fields, column, kind, null);
    const { grid } = await answerOf(model, fromHash(toHash(kinds.reduce(add, { ...EMPTY, rows: [column.level] }))));
    const totals = kinds.map((kind, measure) => [kind, grid.value(grid.rows, { member: grid.columns, measure })]);
    found[column.path.at(-1)] = { groups: grid.rows.children.size, ...Object.fromEntries(totals) };
  }
  return found;
}"""
ROWS_IN_SIGHT = """sheet => {
  const bottom = Math.min(innerHeight, sheet.getBoundingClientRect().top + sheet.clientHeight);
  const rows = [...sheet.querySelectorAll("tr[data-line]:not(.total)")].map((row) => row.getBoundingClientRect());
  return rows.filter((row) => row.height && row.bottom <= bottom + 1).length;
}"""


@pytest.fixture(scope="module")
def cube(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenedCube]:
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("columns"))
        with open_cube(sales=SALES, shops=SHOPS, references="sales.shop_id -> shops.shop_id") as cube:
            yield cube


@pytest.fixture(scope="module")
def url(cube: OpenedCube) -> str:
    return cube.pivot().url.partition("/studio")[0]


def read_model(url: str) -> Any:
    model, columns = (
        httpx.get(f"{url}/studio/cubes/sales{end}", timeout=60).json() for end in ("?format=json", "/columns")
    )
    return model | {"open_columns": columns["columns"]}


def choose_for_field(pivot: Pivot, field: str, *choices: str) -> None:
    pivot.page.get_by_role("button", name=f"Where to put {field}", exact=True).click()
    with pivot.changing():
        pivot.choose(*choices)


def test_the_listed_fields_lead_to_every_column_with_the_numbers_of_pandas(url: str) -> None:
    modules = ("pivot/model/fields", "pivot/model/layout", "pivot/own/summaries", "pivot/query/answer")
    with run_scripts(*modules, url=url) as js:
        found = js(SUMMARIES, model=read_model(url))
    for name, column in SALES.merge(SHOPS).items():
        assert found[name].pop("groups") == column.nunique(dropna=False), name
        assert len(found[name]) == (5 if pd.api.types.is_numeric_dtype(column) else 1 if name == "size" else 3), name
        for kind, value in found[name].items():
            wanted = (SHOPS[name] if name in ("city", "budget") else column).agg(PANDAS[kind])
            assert type(wanted)(value) == (pytest.approx(wanted) if kind == "avg" else wanted), (name, kind)


def test_summaries_and_groups_survive_links_views_and_saving(page: Page, url: str) -> None:
    pivot, dialog = Pivot(page, url).open(values=["amount"]), page.get_by_role("dialog")
    with pivot.changing():
        pivot.choose_for_value("Amount", "Summarize by", "Maximum")
    with pivot.changing():
        pivot.field("Average price").drag_to(pivot.place("Rows"))
    pivot.field("Product").drag_to(pivot.place("Values"))
    expect(page.get_by_role("menuitem")).to_have_text(["Minimum", "Maximum", "Distinct count"])
    assert complaints(page) == {}
    with pivot.changing():
        pivot.choose("Minimum")
    choose_for_field(pivot, "Average price", "Summarize by", "Sum")
    pivot.field("Amount").drag_to(pivot.place("Filters"))
    dialog.get_by_role("radio", name="Range").check()
    dialog.get_by_label("From").fill("58")
    dialog.get_by_role("button", name="Apply").click()
    rows = (
        ["Total", "59.5", "Product 18", "110"],
        ["10", "58.5", "Product 18", "10"],
        ["100", "59.5", "Product 19", "100"],
    )
    pivot.shows(*rows)
    page.reload()
    pivot.shows(*rows)
    expect(page.locator("[data-pivot][data-ready]")).to_have_count(1)
    views.save(pivot, "Largest")
    page.get_by_role("button", name="Save as application").click()
    dialog.get_by_role("button", name="Save").click()
    expect(page.get_by_test_id("told")).to_contain_text("Saved as")
    with ContextRunner(AUTO).directory(Path("sales").resolve()).properties({"server.port": 0}).run() as context:
        saved = Pivot(page, context.addresses["http"]).open(values=["Sum of Price"])
        choose_for_field(saved, "Amount", "Summarize by", "Maximum")
        saved.shows(["Total", "2,250", "59.5"])
        assert "define" not in page.url
        views.choose(page, "Views", "Largest")
        saved.shows(*rows)
        page.goto("about:blank")


def test_hours_and_weekdays_are_those_of_the_cubes_zone(page: Page, url: str) -> None:
    pivot = Pivot(page, url).open(values=["quantity"], where={"amount_values": 0.5})
    for field in ("Sold weekday", "Sold hour"):
        with pivot.changing():
            pivot.field(field).click()
    pivot.shows(["Total", "1"], ["Monday", "1"], ["0", "1"])
    expect(page.get_by_test_id("zone").locator(":checked")).to_have_text("Europe/Berlin")
    page.get_by_test_id("zone").select_option("UTC")
    pivot.shows(["Total", "1"], ["Sunday", "1"], ["23", "1"])


def test_a_latest_time_is_shown_beside_compared_numbers(page: Page, url: str) -> None:
    period = {"range": {"from": "2025-01-01", "to": "2025-12-31"}, "compare": "year"}
    pivot = Pivot(page, url).open(values=["amount"], period=period)
    choose_for_field(pivot, "Year", "Summarize by", "Maximum")
    pivot.shows(["Total", "1,290.50", "450.00", "840.50", "186.8%", "12/26/2025 00:00:00 +01:00"])


def test_a_summary_counts_each_joined_row_once_and_a_formula_must_say_so(page: Page, url: str) -> None:
    pivot = Pivot(page, url).open(rows=["paid"], values=["quantity"])
    choose_for_field(pivot, "Budget", "Summarize by", "Average")
    pivot.shows(["Total", "150", "1,500"], ["false", "50", "1,000"], ["true", "100", "1,500"])
    pivot.open(values=["x"], define={"x": {"formula": "avg(budget each shops)"}})
    pivot.shows(["Total", "1,500"])


def test_a_column_has_one_number_of_decimals_and_stands_near_its_labels(page: Page, url: str) -> None:
    pivot = Pivot(page, url).open(rows=["size"], values=["x"], define={"x": {"formula": "max(price) / 2"}})
    pivot.shows(["Total", "50.00"], ["S", "1.25"], ["M", "5.00"], ["L", "50.00"])
    assert pivot.table.evaluate("table => table.offsetWidth") < 400
    pivot.choose_for_value("x")
    expect(page.get_by_role("menuitem", name="Add rank")).to_be_visible()
    expect(page.get_by_role("menuitem", name="Add running total")).to_have_count(0)
    page.keyboard.press("Escape")


def test_every_change_reaches_a_workbook_as_a_number(page: Page, url: str) -> None:
    period = {"range": {"from": "2025-01-01", "to": "2025-12-31"}, "compare": "year"}
    define = {"x": {"formula": "exp(sum(amount) / 9) / 7"}, "long": {"formula": "sum(id) * 1234567890123457"}}
    pivot = Pivot(page, url).open(rows=["product"], values=[*define], define=define, period=period)
    page.get_by_role("button", name="Export").click()
    with page.expect_download() as download:
        pivot.choose("Table for Excel")
    _, *rows = load_workbook(download.value.path()).get_sheet_by_index(0, load_merged_cells=False).to_python()
    assert {type(value) for row in rows for value in row[1:]} == {float}


def test_a_selected_member_stays_in_its_ranking(page: Page, url: str) -> None:
    open_overview(page, url, levels=["product"], where={"product": ["Product 0"]})
    bars = tile(page, "Product").get_by_role("button")
    expect(bars.last).to_have_text("Product 0 61.50 3%")
    expect(bars.last).to_have_attribute("aria-pressed", "true")
    expect(bars).to_have_count(8)


def test_a_hidden_column_is_not_offered(url: str) -> None:
    for is_visible in (False, True):
        fields = [{"path": ["measures", "quantity"], "visible": is_visible}]
        httpx.patch(f"{url}/studio/cubes/sales/application", json={"fields": fields}, timeout=60).raise_for_status()
        assert ("quantity" in json.dumps(read_model(url)["open_columns"])) == is_visible


def test_a_laptop_gets_from_the_overview_to_a_table(chromium: Browser, url: str) -> None:
    with window(chromium, viewport={"width": 1366, "height": 768}) as page:
        page.goto(f"{url}/studio/cubes/sales/overview")
        expect(page.get_by_test_id("number").first).to_contain_text("1", timeout=60_000)
        page.get_by_role("link", name="Pivot table").click()
        expect(page.locator("[data-pivot][data-ready]")).to_have_count(1, timeout=60_000)
        assert page.get_by_test_id("sheet").evaluate(ROWS_IN_SIGHT) >= 15
        expect(page.get_by_test_id("incomplete")).to_have_text("Incomplete: January 2026 (until 2026-01-07).")


@pytest.mark.parametrize(("width", "height"), [(600, None), (800, None), (1000, 400)])
def test_the_frame_of_a_notebook_has_15_rows_unless_its_height_is_given(
    chromium: Browser, cube: OpenedCube, tmp_path: Path, width: int, height: int | None
) -> None:
    (notebook := tmp_path / "notebook.html").write_text(cube.pivot((), "product", "paid", height=height)._repr_html_())
    with chromium.new_page(viewport={"width": width, "height": 768}) as page:
        page.goto(notebook.as_uri())
        frame = page.frames[1]
        expect(frame.locator("[data-pivot][data-ready]")).to_be_visible(timeout=60_000)
        if height:
            assert frame.evaluate("innerHeight") == height
        else:
            frame.wait_for_function(f"() => ({ROWS_IN_SIGHT})(document.querySelector('.sheet')) >= 15")
            assert frame.evaluate("innerHeight") < 768
