"""Periods on each page and in each export, in Chromium. `test_periods.py` goes through the ranges and grains."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from playwright.sync_api import Browser, Page, expect
from python_calamine import load_workbook

from tests.chromium import needs_chromium, window
from tests.studio.actions.accessibility import complaints
from tests.studio.actions.charts import draw, exported_text
from tests.studio.actions.dashboards import card, choose, open_dashboard
from tests.studio.actions.overview import open_overview, tile
from tests.studio.pivot_page import Pivot, address_of
from tests.studio.steady import run_steady_shop

pytestmark = [pytest.mark.browser, needs_chromium]
WEEKS: dict[str, Any] = {
    "rows": ["date_by_week"],
    "values": ["amount"],
    "period": {"range": "this quarter", "compare": "previous"},
}
NOTE = "Week of Jun 9, 2025 (until 2025-06-10)"


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_steady_shop(tmp_path_factory.mktemp("steady")) as url:
        yield url


@pytest.fixture
def page(chromium: Browser, url: str) -> Iterator[Page]:
    with window(chromium, viewport={"width": 1440, "height": 900}) as page:
        yield page


def test_constant_sales_do_not_change_in_a_pivot_table_or_its_exports(page: Page, url: str) -> None:
    figure, pivot = draw(page, url, **WEEKS, chart="line"), Pivot(page, url)
    solid, dashed, earlier = (trace["y"] for trace in figure["data"])
    assert (solid, dashed[-2:], earlier) == ([None, *[700] * 9, None], [700, 200], [600, *[700] * 9, 200])
    assert (figure["layout"]["xaxis"]["tick0"], figure["layout"]["xaxis"]["dtick"]) == ("2025-03-31", 7 * 86_400_000)
    assert {row[3] for row in pivot.rows} == {"0"}
    expect(pivot.table.locator(".incomplete")).to_have_text(["Week of Mar 31, 2025", "Week of Jun 9, 2025"])
    picture = exported_text(page)
    assert "this quarter: 2025-04-01 to 2025-06-30" in picture
    _, *lines, (note,) = pivot.export_csv()
    with page.expect_download() as download:
        choose(page, "Export", "Table for Excel")
    workbook = load_workbook(download.value.path())
    cells, about = (workbook.get_sheet_by_index(at, load_merged_cells=False).to_python() for at in (0, 1))
    choose(page, "Export", "Copy the table")
    _, *copied, remark = page.evaluate("navigator.clipboard.readText()").splitlines()
    assert {float(str(row[3])) for row in (*lines, *cells[1:], *(line.split("\t") for line in copied))} == {0}
    for text in (page.get_by_test_id("incomplete").inner_text(), picture, note, str(about), remark):
        assert NOTE in text


def test_constant_sales_do_not_change_in_an_overview_or_a_dashboard(page: Page, url: str) -> None:
    period = {"range": "this month", "compare": "previous"}
    open_overview(page, url, period=period)
    expect(tile(page, "amount")).to_contain_text("1,000No change vs. 1,000")
    layout = address_of(**WEEKS, where={"region": "North"})
    cards = [{"cube": "sales", "title": each, "as": each, "layout": layout} for each in ("figure", "chart", "table")]
    open_dashboard(page, url, cards=cards, period=period, where={"region": ["South"]})
    expect(card(page, "figure")).to_contain_text("600No change vs. 600")
    expect(card(page, "table").locator("td:last-child")).to_have_text(["0.0%"] * 4)
    for name in ("chart", "table"):
        expect(card(page, name)).to_contain_text(NOTE)
    for replaced in ("region: North", "this quarter"):
        expect(page.get_by_text(f"replaces this card\u2019s \u201c{replaced}")).to_have_count(3)
    open_dashboard(page, url, cards=cards[:1], where={"region": ["North"]})
    expect(card(page, "figure")).to_contain_text("this quarter: 2025-04-01")
    expect(page.get_by_text("replaces")).to_have_count(0)


@pytest.mark.parametrize("panels", [3, 8])
def test_the_time_axis_is_in_view(page: Page, url: str, panels: int) -> None:
    define = {f"m{at}": {"formula": f"amount * {10**at}"} for at in range(panels)}
    draw(page, url, **WEEKS | {"values": [*define]}, define=define, chart="line")
    expect(page.locator(".xtick").first).to_be_in_viewport(ratio=1)
    tick, notes = (
        page.locator(each).first.evaluate("each => each.getBoundingClientRect().toJSON()")
        for each in (".xtick", ".chart-notes")
    )
    assert tick["bottom"] <= notes["top"]


def test_the_controls_fold_into_one_line_on_a_phone(page: Page, url: str) -> None:
    page.set_viewport_size({"width": 390, "height": 844})
    Pivot(page, url).open(**WEEKS)
    controls = page.locator(":is(.tools, .period) :is(button, select:not(.cube *)):visible")
    assert len({*controls.evaluate_all("all => all.map((each) => each.offsetTop)")}) == 1
    page.get_by_role("button", name="Options").click()
    expect(page.get_by_label("Time grain")).to_be_visible()
    assert complaints(page) == {}
    open_overview(page, url, period=WEEKS["period"])
    expect(page.get_by_label("Time grain")).to_be_hidden()
    page.get_by_role("button", name="This quarter vs. previous period").click()
    expect(page.get_by_label("Time grain")).to_be_visible()
