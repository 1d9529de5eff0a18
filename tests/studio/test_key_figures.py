"""A key figure ends with its own rows, is not compared with a missing file, and knows which way is better."""

from __future__ import annotations

from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from app_framework.database import ModelError
from app_framework.olap import CubeDefinition
from app_framework.testing import Client, ContextRunner
from tests.chromium import needs_chromium
from tests.distribution.model import budgets
from tests.studio.actions.overview import open_overview, tile
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

MODEL = """
server: {port: 0}
database: {tables: {sales: {source: {csv: "sales-*.csv", file-column: file}}}}
opened: {files: ["sales-*.csv"]}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions: {Time: {levels: {day: day}}, Scenario: [scenario], Item: [item]}
        measures:
          amount: {sum: amount}
          sold: {filter: amount, where: {scenario: actual}}
          orders: {count: "case when scenario = 'actual' then 1 end"}
          late: {avg: late, format: "0.0%", better: lower}
          late_pct: {avg: 100 * late, caption: "Late, %", format: "0.0"}
"""
YEAR = {"range": "2024-01-01 to 2024-12-31", "compare": "year"}


def prepare_shop(folder: Path, without: str = "") -> ContextRunner:
    """Return a node with daily sales of 10 in 2023 and 15 until 10 June 2024, and a budget until December."""
    months: dict[str, list[str]] = {}
    for day in (date(2023, 1, 1) + timedelta(number) for number in range(731)):
        lines = months.setdefault(f"{day:%Y-%m}", ["day,scenario,item,amount,late"])
        item = "rare" if day.day == 5 else "tea"
        if day <= date(2024, 6, 10):
            lines.append(f"{day},actual,{item},{10 if day.year == 2023 else 15},{0.25 if day.year == 2023 else 0.5}")
        lines.append(f"{day},budget,{item},12,")
    for month, lines in months.items():
        if month != without:
            (folder / f"sales-{month}.csv").write_text("\n".join(lines) + "\n")
    return ContextRunner(AUTO).directory(folder).yaml(MODEL)


def plan(client: Client, cube: str = "sales", **request: object) -> Any:
    return client.post(f"/studio/cubes/{cube}/period", json=request).raise_for_status().json()


def test_the_data_ends_with_the_filtered_rows_and_with_the_measure(tmp_path: Path) -> None:
    with prepare_shop(tmp_path).run() as context, Client(context) as client:

        def find_ends(*measures: str, trend: str | None = "month", **where: str) -> list[str]:
            found = plan(client, **YEAR, trend=trend, selection={"measures": measures, "where": where})
            return [found.get("ofMeasures", {}).get(name, found)["earlier"]["days"]["to"] for name in measures]

        assert find_ends("amount", "sold", "orders", "late") == ["2023-12-31", *["2023-06-10"] * 3]
        assert find_ends("amount", scenario="actual") == ["2023-06-10"]
        assert find_ends("amount", item="rare") == ["2023-12-31"]  # it always pauses for a month
        assert find_ends("amount", item="none") == ["2023-12-31"]
        assert find_ends("sold", "unknown") == ["2023-06-10", "2023-12-31"]
        assert find_ends("sold", trend=None) == ["2023-06-10"]
        assert find_ends("sold", "amount", trend=None) == ["2023-12-31"] * 2


def test_a_monthly_budget_of_another_fact_table_has_its_own_end(tmp_path: Path) -> None:
    with budgets.prepare(tmp_path).run() as context, Client(context) as client:
        selection = {"measures": ["sold", "target"]}
        found = plan(
            client, "shop", range="2025-02-01 to 2025-02-28", compare="previous", trend="month", selection=selection
        )
    assert found["earlierTotal"]["days"]["to"] < "2025-01-31"
    assert found["ofMeasures"]["target"]["earlierTotal"]["days"]["to"] == "2025-01-31"


def test_a_missing_file_is_not_compared_as_zero(tmp_path: Path) -> None:
    gap = {"from": "2024-11-01", "to": "2024-11-30", "isCompared": False}
    with prepare_shop(tmp_path, without="2024-11").run() as context, Client(context) as client:
        overall = plan(client, compare="previous", trend="month")
        assert overall["lastPeriods"]["gap"] == gap
        assert [point["from"] for point in overall["trend"]["points"] if point.get("isMissing")] == ["2024-11-01"]
        year = plan(client, **YEAR, trend="month")
        assert (year["earlierTotal"]["gap"], year["earlier"]["gapped"]) == (gap, [{"trend": "2024-11-01"}])
        assert "gap" not in plan(client, range="2024-10-01 to 2024-10-31", compare="previous")["earlier"]


def test_better_is_lower_or_higher() -> None:
    with pytest.raises(ModelError, match="`better` is `higher` or `lower`, not 'less'"):
        CubeDefinition.of("c", base="t", dimensions={}, measures={"m": {"sum": "x", "better": "less"}})


def test_a_cube_over_several_fact_tables_says_which_way_is_better(tmp_path: Path) -> None:
    def change(shop: Any) -> None:
        shop["parts"]["selling"]["measures"]["weights"]["better"] = "lower"
        shop["measures"]["variance"]["better"] = "higher"

    with budgets.prepare(tmp_path, change).run() as context, Client(context) as client:
        measures = client.get("/cubes/shop").raise_for_status().json()["measures"]
    assert {one["name"]: one["better"] for one in measures if "better" in one} == {
        "weights": "lower",
        "variance": "higher",
    }


@pytest.mark.browser
@needs_chromium
def test_the_overview_compares_each_figure_until_its_own_end(tmp_path: Path, page: Page) -> None:
    with prepare_shop(tmp_path).run() as context:
        url = context.addresses["http"]
        period = {"range": {"from": "2024-01-01", "to": "2024-12-31"}, "compare": "year"}
        open_overview(page, url, period=period)
        expect(tile(page, "sold").get_by_test_id("change")).to_have_text(
            "+50.9% vs. 1,610 Data ends on Jun 10, 2024 Why?"
        )
        expect(tile(page, "sold").locator(".up.better")).to_be_visible()
        expect(tile(page, "late").locator(".up.worse")).to_have_text("+25.0 pp")
        open_overview(page, url, measures=["late_pct"], period=period)
        expect(tile(page, "Late, %").locator(".up")).to_have_text("+25.0 pp")
        open_overview(page, url, measures=["sold", "amount"])
        expect(page.get_by_test_id("dates")).to_contain_text("Dec 31, 2024")
        expect(tile(page, "sold").get_by_test_id("change")).to_have_text("Overall Data ends on Jun 10, 2024")
        pivot = Pivot(page, url, "sales").open(rows=["item"], values=["late"], period=period)
        expect(pivot.table.locator("td.rise.worse").first).to_have_text("25.0 pp")
        pivot.open(rows=["item"], values=["late_pct"], period=period)
        expect(pivot.table.locator("td.rise:not(.worse)").first).to_have_text("25.0 pp")
        page.goto("about:blank")


@pytest.mark.browser
@needs_chromium
def test_the_overview_names_the_missing_month_instead_of_a_change(tmp_path: Path, page: Page) -> None:
    with prepare_shop(tmp_path, without="2024-11").run() as context:
        open_overview(page, context.addresses["http"])
        expect(tile(page, "amount").get_by_test_id("latest")).to_contain_text(
            "Dec 2024: 372 Not compared. Files are missing for Nov"
        )
        expect(page.get_by_role("group", name="Warnings")).to_contain_text("No file in the cube covers November 2024")
        page.goto("about:blank")
