"""The Studio over a monthly budget beside daily sales, in a real Chromium."""

import json
import zipfile

import pytest
from playwright.sync_api import expect

from tests.chromium import needs_chromium
from tests.distribution.model.budgets import prepare
from tests.studio.pivot_page import Pivot

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    with prepare(tmp_path_factory.mktemp("shop")).run() as context:
        yield context.addresses["http"]


def test_a_running_total_chooses_a_level_that_the_measure_has(page, url):
    pivot = Pivot(page, url, "shop").open(rows=["date_by_month"], values=["variance"])
    with pivot.changing():
        pivot.choose_for_value("variance", "Add running total")
    assert [row[1:] for row in pivot.rows[1:]] == [["-15", "-15"], ["0", "-15"]]
    expect(page.get_by_text("has no level")).to_have_count(0)


def test_a_running_total_of_each_counts_a_row_once(page, url):
    pivot = Pivot(page, url, "shop").open(rows=["date_by_month"], values=["weights"])
    with pivot.changing():
        pivot.choose_for_value("weights", "Add running total")
    assert [row[1:] for row in pivot.rows[1:]] == [["3", "3"], ["5", "7"]]


def test_a_level_in_the_columns_has_its_hint_also_in_files(page, url):
    pivot = Pivot(page, url, "shop").open(rows=["year"], columns=["item"], values=["variance"])
    expect(page.get_by_test_id("hints")).to_contain_text("has no level 'item'")
    assert "has no level 'item'" in pivot.export_csv()[-1][0]
    page.get_by_role("button", name="Export").click()
    with page.expect_download() as download:
        pivot.choose("Table for Excel")
    with zipfile.ZipFile(download.value.path()) as workbook:
        assert any(b"has no level" in workbook.read(name) for name in workbook.namelist())


def test_the_overview_ranks_a_level_by_a_measure_that_has_it(page, url):
    page.goto(f"{url}/studio/cubes/shop/overview")
    items = page.get_by_role("region", name="item")
    expect(items.get_by_role("listitem").first).to_contain_text("tea 45")
    expect(items.get_by_role("heading")).to_have_text("item by sold")
    expect(page.get_by_role("region", name="family").get_by_role("listitem").first).to_contain_text("food 60")
    expect(page.get_by_role("region", name="target")).to_contain_text("110")
    expect(page.get_by_text("has no level")).to_have_count(0)


@pytest.mark.parametrize(
    ("value", "choice", "rows"), [("target", "Show rows", 2), ("variance", "Show rows of selling", 2)]
)
def test_a_number_shows_the_rows_of_its_part(page, url, value, choice, rows):
    period = {"range": "last month as of latest data"}
    pivot = Pivot(page, url, "shop").open(rows=["year"], values=[value], period=period)
    pivot.table.locator("td").last.click()
    pivot.choose(choice)
    expect(page.get_by_test_id("rows").get_by_role("status")).to_have_text(f"{rows} rows")
    expect(page.get_by_test_id("rows").locator("thead")).to_contain_text("target" if value == "target" else "amount")


def test_whole_months_are_compared_with_their_budget(page, url):
    period = {"range": "2025-02-01 to 2025-02-28", "compare": "previous"}
    pivot = Pivot(page, url, "shop").open(rows=["year", "month"], values=["target", "variance"], period=period)
    assert pivot.rows[-1] == ["February", "25", "85", "-60", "-70.6%", "0", "-15", "15", "100.0%"]


def test_this_month_is_compared_with_the_budget_of_the_whole_previous_one(page, url):
    period = {"range": "this month as of latest data", "compare": "previous"}
    pivot = Pivot(page, url, "shop").open(rows=["family"], values=["variance"], period=period)
    assert pivot.rows[-1] == ["food", "-5", "-5", "0", "0.0%"]
    expect(page.get_by_text("has no level")).to_have_count(0)


def test_the_overview_of_some_days_shows_the_sales(page, url):
    page.goto(f"{url}/studio/cubes/shop/overview#period=" + json.dumps({"range": "last 10 days as of latest data"}))
    expect(page.get_by_role("region", name="sold")).to_contain_text("25")
    expect(page.get_by_role("region", name="target")).not_to_contain_text("110")
    expect(page.get_by_text("changes faster")).to_have_count(0)
