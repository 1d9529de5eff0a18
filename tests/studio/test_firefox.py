"""One pass through the main pages in Firefox. All other tests of pages use Chromium."""

from __future__ import annotations

from pathlib import Path

import pandas as pd
import pytest

from app_framework import open_cube
from tests.firefox import needs_firefox, start_firefox

pytestmark = [pytest.mark.acceptance, needs_firefox]
SALES = pd.DataFrame(
    {
        "day": pd.date_range("2024-01-01", periods=120, freq="5D"),
        "shop_id": [1, 1, 2] * 40,
        "amount": [10, 20, 30, 40] * 30,
    }
)
SHOPS = pd.DataFrame({"shop_id": [1, 2], "city": ["Graz", "Linz"], "budget": [1_000, 2_000]})
SECTIONS = {
    "Databases": "No databases yet",
    "Keyed tables": "No tables yet",
    "Application": "Components",
    "API": "/cubes",
}
FAULT = """import("/assets/pivot/model/formula.js").then(({ piecesOf }) => {
  setTimeout(piecesOf);
  setTimeout(arguments[0]);
});"""
"""Causes an error, which shows that those of pages are noticed."""


def test_the_main_pages_work(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with open_cube(sales=SALES, shops=SHOPS) as cube, start_firefox(tmp_path) as firefox:
        firefox.open(f"{cube.url}/studio/cubes/sales/overview")
        firefox.find("[data-testid=number]", "3,000")
        firefox.find(".trend svg")
        firefox.click(".ranking button", "Linz")
        firefox.find("[data-testid=number]", "1,000")

        firefox.click("a", "Pivot table")
        firefox.find(".sheet tr.total", "1,000")
        firefox.open(f"{cube.url}/studio/cubes/sales#rows=shop_city&values=amount")
        firefox.find(".sheet tr", "Graz")
        firefox.click("[aria-label='Where to put Budget']")
        firefox.click("[role=menuitem]", "Summarize by")
        firefox.click("[role=menuitem]", "Average")
        firefox.find(".sheet tr.total", "1,500")
        firefox.click("button", "Export")
        firefox.click("[role=menuitem]", "Table for Excel")
        firefox.click("button", "Edit model")
        firefox.click("dialog[open] button", "Cancel")
        firefox.open(f"{cube.url}/studio/cubes/sales#rows=shop_city&values=amount&chart=bar")
        firefox.find(".chart svg", "Linz")

        firefox.open(f"{cube.url}/studio/cubes/sales/overview")
        firefox.find("[data-testid=number]", "3,000")
        firefox.click("button", "More")
        firefox.click("[role=menuitem]", "Turn into a dashboard")
        firefox.find(".card-stage svg", "Graz")
        firefox.find("[data-testid=number]", "3,000")

        for section, text in SECTIONS.items():
            firefox.click("nav a", section)
            firefox.find("main", text)
        firefox.run(FAULT)
    (error,) = firefox.list_errors()
    assert "formula.js" in error
    assert [each.name for each in tmp_path.glob("*.xlsx")] == ["Sales.xlsx"]
