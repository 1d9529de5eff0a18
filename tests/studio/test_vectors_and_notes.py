"""Vectors in the cells of the pivot table, and the notes above it, in Chromium."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from datetime import date, timedelta

import pyarrow
import pyarrow.parquet
import pytest
from playwright.sync_api import Page, expect

from app_framework.testing import ContextRunner
from tests.chromium import SIZE, needs_chromium
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO

pytestmark = [pytest.mark.browser, needs_chromium]
MODEL = """
database: {tables: {sales: {source: {csv: sales.csv}}, trades: {source: {parquet: trades.parquet}}}}
schemas:
  Shop: {base: sales, cubes: {sales: {dimensions: {Time: [date]}, measures: {amount: {sum: amount}}}}}
  Risk:
    base: trades
    cubes: {risk: {dimensions: {Desk: [desk], Scenario: {elements: pnl}}, measures: {pnl: {sum: pnl}}}}
"""
VECTORS = {
    "calm": [5.0] * 1000,
    "crash": [-900.0 if at == 617 else 100 * math.sin(at / 40) for at in range(1000)],
    "gaps": [1.0, math.nan, *[None] * 500, *[2.0] * 498],
    "none": None,
}
FIND_COVERED = """notes => notes.map(
  (note) => Object.assign(note, { hidden: false, textContent: note.textContent || "A warning" }),
).filter((note) => {
  note.scrollIntoView({ block: "center" });
  const { left, top, bottom } = note.getBoundingClientRect();
  const footer = document.querySelector("footer").getBoundingClientRect();
  const isCovered = (y) => !note.contains(document.elementFromPoint(left + 20, y));
  return bottom > footer.top || [top + 3, bottom - 3].some(isCovered);
}).map((note) => note.dataset.testid)"""


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("vectors")
    days = (date(2024, 1, 1) + timedelta(each) for each in range(528))
    (folder / "sales.csv").write_text("date,amount\n" + "".join(f"{day},1\n" for day in days))
    trades = pyarrow.table({"desk": [*VECTORS], "pnl": [*VECTORS.values()]})
    pyarrow.parquet.write_table(trades, folder / "trades.parquet")
    runner = ContextRunner(AUTO).directory(folder).yaml(MODEL)
    with runner.properties({"server.port": 0, "app.data-dir": folder / "data"}).run() as context:
        yield context.addresses["http"]


def test_a_vector_is_a_sparkline_with_its_length_and_its_worst_element(page: Page, url: str) -> None:
    pivot = Pivot(page, url, "risk").open(rows=["desk"], values=["pnl"])
    cells = dict(pivot.rows)
    assert [cells[desk] for desk in VECTORS] == ["1,000 values", "1,000 values", "501 missing 1,000 values", ""]
    line = pivot.table.get_by_role("img", name="From -900 to 100").locator("path").get_attribute("d")
    assert "L59.3 16.0" in str(line)
    gaps = pivot.table.get_by_role("img", name="From 1 to 2").locator("path")
    expect(gaps).to_have_attribute("d", re.compile(r"^M[^M]+M[^M]+$"))
    assert dict(pivot.export_csv())["calm"].count("5") == 1000


def test_beside_its_elements_a_vector_is_a_number(page: Page, url: str) -> None:
    where = {"scenario": [1, 618], "desk": ["calm", "crash"]}
    pivot = Pivot(page, url, "risk").open(rows=["desk"], columns=["scenario"], values=["pnl"], where=where)
    assert [[*row] for row in pivot.rows] == [["Total", "5", "-895"], ["calm", "5", "5"], ["crash", "0", "-900"]]


def test_no_note_is_covered_in_a_window_of_any_size(page: Page, url: str) -> None:
    Pivot(page, url).open(rows=["date_by_week"], values=["amount"], period={"compare": "previous"})
    expect(page.get_by_test_id("incomplete")).to_contain_text("Incomplete:")
    notices = page.locator(".result > .notice")
    for width, height in [(1440, 900), (1000, 520), (800, 360), (360, 640), (640, 320), SIZE.values()]:
        page.set_viewport_size({"width": width, "height": height})
        assert notices.or_(page.get_by_test_id("incomplete")).evaluate_all(FIND_COVERED) == [], (width, height)
        assert page.get_by_test_id("sheet").evaluate("sheet => sheet.clientHeight") > 100
