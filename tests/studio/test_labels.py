"""Long labels can be told apart, and the first look at opened data shows no number that misleads."""

from __future__ import annotations

import csv
import zipfile
from collections.abc import Iterator
from datetime import date, timedelta
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Browser, Locator, expect

from app_framework.inference.autoconfigure import InferenceConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.actions.overview import tile
from tests.studio.scripts import run_scripts
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

STEM = "EXP - PURCHASE OF GOODS/SERVICES - "
TYPES = [STEM + end for end in ("PROFESSIONAL SERVICES - LEGAL", "PROFESSIONAL SERVICES - AUDIT", "RENT", "TRAVEL")]
ASKED = "How happy are you in your current position, all things considered, with the following aspect of it?"
QUESTIONS = [f"{ASKED} ({aspect})" for aspect in ("Coworkers", "Management")]
DAYS = [date(2021, 1, 4) + timedelta(days) for days in range(56)]
VISIBLE = """(label) => {
  const walker = document.createTreeWalker(label, NodeFilter.SHOW_TEXT);
  const range = new Range();
  let seen = "";
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    const edge = Math.min(...[label, node.parentElement].map((box) => box.getBoundingClientRect().right));
    for (let at = 0; at < node.length; at += 1) {
      range.setStart(node, at);
      range.setEnd(node, at + 1);
      if (range.getBoundingClientRect().right <= edge + 1) seen += node.data[at];
    }
  }
  return seen;
}"""
"""Returns the letters of a label that are not cut off."""


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("survey")
    rows = [
        (DAYS[row % 56], TYPES[row % 4], row % 50, 9 + row % 2 * 2, row % 7 + 0.5, row % 3 + 0.5) for row in range(112)
    ]
    with (folder / "sales.csv").open("w", newline="") as file:
        csv.writer(file).writerows([("day", "type", "buyer_id", "amount", *QUESTIONS), *rows])
    runner = ContextRunner(AUTO, [InferenceConfiguration]).directory(folder)
    with runner.properties({"server.port": 0, "database.tables.sales.source.csv": "sales.csv"}).run() as context:
        yield context.addresses["http"]


def read_visible(labels: Locator, count: int) -> list[str]:
    expect(labels).to_have_count(count)
    return [label.evaluate(VISIBLE) for label in labels.all()]


def test_captions_are_whole_and_no_count_of_ids_is_a_key_figure(url: str) -> None:
    page = httpx.get(f"{url}/studio/cubes/sales/overview?format=json", timeout=60).json()
    captions = {measure["name"]: measure["caption"] for measure in page["measures"]}
    assert "distinct_buyer_id" in captions
    averages = [f"Average {question}" for question in QUESTIONS]
    assert [captions[name] for name in page["overview"]["measures"]] == ["Amount", "Rows", *averages]


@pytest.mark.parametrize("letters", [20, 36])
def test_the_labels_of_a_chart_keep_what_differs(letters: int) -> None:
    years = [f"Annual report of the department for {year}" for year in (2023, 2024)]
    names = [*TYPES, *QUESTIONS, *years, f"{STEM}RENT AND RATES", "Tea", ""]
    with run_scripts("pivot/model/labels") as evaluate:
        short = evaluate("shortenAll(names, letters)", names=names, letters=letters)
    assert len({*short}) == len(names)
    assert max(map(len, short)) <= letters
    assert short[0].endswith("LEGAL")
    assert short[-2:] == ["Tea", ""]


@pytest.mark.browser
@needs_chromium
def test_pages_show_what_differs_and_the_workbook_has_everything(chromium: Browser, url: str, tmp_path: Path) -> None:
    with window(chromium) as page:
        page.goto(f"{url}/studio/cubes/sales/overview")
        bars = read_visible(tile(page, "Type").locator(".member"), 4)
        assert {text.split()[-1][-4:] for text in bars} == {"EGAL", "UDIT", "RENT", "AVEL"}
        headings = read_visible(page.get_by_test_id("figures").locator("h3"), 4)
        assert [text.partition("(")[2] for text in headings[2:]] == ["Coworkers)", "Management)"]

        page.get_by_label("Time grain").select_option("month")
        note = "The earlier period is incomplete. Data begins on Jan 4, 2021"
        expect(tile(page, "Amount")).to_contain_text(f"Feb 2021: 560 No change vs. 560 (Jan 2021) {note}")

        page.get_by_role("link", name="Pivot table").click()
        expect(page.locator("[data-pivot][data-ready]")).to_have_count(1)
        chips = read_visible(page.locator("[data-place=values] .chip .name"), 4)
        assert [text.partition("(")[2] for text in chips[2:]] == ["Coworkers)", "Management)"]
        page.get_by_role("button", name="Export").click()
        with page.expect_download() as download:
            page.get_by_role("menuitem", name="Table for Excel").click()
        download.value.save_as(tmp_path / "table.xlsx")
    with zipfile.ZipFile(tmp_path / "table.xlsx") as book:
        text = "".join(book.read(name).decode() for name in book.namelist())
    assert all(f">Average {question}<" in text for question in QUESTIONS)


@pytest.mark.browser
@needs_chromium
def test_a_refused_export_looks_like_an_error(chromium: Browser, url: str) -> None:
    with window(chromium) as page:
        page.goto(f"{url}/studio/cubes/sales")
        expect(page.locator("[data-pivot][data-ready]")).to_have_count(1)
        page.route("**/workbook", lambda route: route.fulfill(status=422, json={"detail": "It is too large."}))
        page.get_by_role("button", name="Export").click()
        page.get_by_role("menuitem", name="Table for Excel").click()
        expect(page.get_by_role("alert")).to_have_text("Nothing was exported. It is too large.")
        expect(page.get_by_role("alert")).to_have_class("notice")
        page.get_by_role("button", name="Export").click()
        page.get_by_role("menuitem", name="Copy the table").click()
        expect(page.get_by_test_id("told")).to_have_class("notice good")
