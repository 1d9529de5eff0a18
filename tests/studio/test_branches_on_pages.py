"""Scenarios beside master in the pivot, the overview, dashboards and downloads, in a real Chromium."""

from __future__ import annotations

import json
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Download, Page, expect

from tests.chromium import needs_chromium
from tests.studio.actions.dashboards import card
from tests.studio.actions.overview import tile
from tests.studio.branched_sales import connect_to_copy, delete_rows, run_sales
from tests.studio.pivot_page import Pivot, address_of

pytestmark = [pytest.mark.browser, needs_chromium]

Amount = Callable[..., int]
DIFFERENCE = 'amount~from:{"@branch":"master"}'
BESIDE = {"rows": ["shop"], "columns": ["@branch"], "values": ["amount", DIFFERENCE]}
FAIR_TOP = {"rows": ["item"], "columns": ["channel"], "values": ["amount"], "top": 2}
FAIR_TOP["sort"] = {"by": "amount", "at": ["fair"], "descending": True}


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("sales")


@pytest.fixture(scope="module")
def url(folder: Path) -> Iterator[str]:
    with run_sales(folder) as url:
        yield url


@pytest.fixture(scope="module")
def shared_page(url: str, shared_page: Page) -> Iterator[Page]:
    """It leaves the node before the node ends, because it would try to connect again."""
    yield shared_page
    shared_page.goto("about:blank")


@pytest.fixture(scope="module")
def amount(url: str, folder: Path) -> Iterator[Amount]:
    """The sum of a branch with a condition, from SQL."""
    with connect_to_copy(folder) as copy:

        def add_up(branch: str, condition: str = "true") -> int:
            statement = f'SELECT coalesce(sum(amount), 0) FROM sales WHERE "@branch" = ? AND {condition}'
            return int(copy.execute(statement, [branch]).fetchall()[0][0])

        yield add_up


def write_cells(name: str, amount: Amount, condition: str = "true") -> list[str]:
    """Return a row with master, the branch `lean`, and their difference."""
    master = amount("master", condition)
    lean = amount("lean", condition)
    return [name, f"{master:,}", f"{lean:,}", f"{lean - master:,}"]


def download(pivot: Pivot, choice: str) -> Download:
    pivot.page.get_by_role("button", name="Export").click()
    with pivot.page.expect_download() as started:
        pivot.choose(choice)
    return started.value


def read_notes(workbook: Download) -> str:
    with zipfile.ZipFile(workbook.path()) as parts:
        return parts.read("xl/worksheets/sheet2.xml").decode()


def open_cards(page: Page, url: str, layouts: dict[str, tuple[str, dict[str, object]]], **state: str) -> None:
    cards = [
        {"cube": "sales", "title": title, "as": display, "layout": address_of(**layout)}
        for title, (display, layout) in layouts.items()
    ]
    page.goto(f"{url}/studio/dashboards#{urlencode({'cards': json.dumps(cards), **state})}")


def test_a_top_list_without_its_column_is_ranked_by_the_total_in_every_output(
    page: Page, url: str, amount: Amount
) -> None:
    items = [f"i{number:02}" for number in range(12)]
    best = sorted(items, key=lambda item: -amount("master", f"item = '{item}' AND year = 2026"))[:2]
    note = "Ranked by amount (Total), because there are no numbers for amount (fair)."
    layout = {**FAIR_TOP, "period": {"range": "this year"}}
    pivot = Pivot(page, url).open(**layout, chart="bar")
    assert [row[0] for row in pivot.rows] == ["Total", *best, "Others"]
    expect(page.get_by_test_id("incomplete")).to_contain_text(note)
    expect(pivot.head("Total").first).to_have_attribute("aria-sort", "descending")
    expect(page.get_by_test_id("chart")).to_contain_text("Top 2 by amount (Total).")
    assert [line[0] for line in pivot.export_csv()[1:]] == ["Total", *best, "Others", note]
    assert note in read_notes(download(pivot, "Table for Excel"))

    open_cards(page, url, {"Best": ("table", FAIR_TOP)}, period=json.dumps(layout["period"]))
    expect(card(page, "Best").locator(".sheet tbody th")).to_contain_text(["Total", *best, "Others"])
    expect(card(page, "Best")).to_contain_text(note)


def test_the_pivot_compares_its_branch_with_master_and_keeps_the_difference_in_follow_ups(
    page: Page, url: str, amount: Amount
) -> None:
    pivot = Pivot(page, url).open(rows=["shop"], values=["amount"], branch="lean")
    page.get_by_role("button", name="More").click()
    with pivot.changing():
        pivot.choose("Compare with master")
    assert pivot.rows[1] == write_cells("east", amount, "shop = 'east'")

    pivot.open(**BESIDE)
    pivot.table.locator("tbody tr").nth(1).locator("td").nth(1).click()
    pivot.choose("Keep only")
    pivot.shows(*(write_cells(name, amount, "shop = 'east'") for name in ("Total", "east")))

    pivot.open(**BESIDE)
    pivot.table.locator("tbody tr").nth(2).locator("td").nth(2).click()
    with pivot.changing():
        pivot.choose("Split by", "channel")
    assert write_cells("web", amount, "shop = 'north' AND channel = 'web'") in pivot.rows

    pivot.open(**BESIDE)
    pivot.table.locator("thead th", has_text="master").first.click(button="right")
    with pivot.changing():
        pivot.choose("Exclude master")
    assert pivot.rows[0] == ["Total", f"{amount('lean'):,}", f"{amount('online'):,}"]


def test_downloads_name_their_branch_and_their_filters(page: Page, url: str) -> None:
    pivot = Pivot(page, url).open(rows=["item"], values=["amount"], where={"shop": ["east", "west"]}, branch="lean")
    cells = download(pivot, "Cells for Excel")
    assert cells.suggested_filename == "sales (lean).xlsx"
    assert all(f">{text}<" in read_notes(cells) for text in ("branch", "lean", "filter: shop", "east, west"))
    assert download(pivot, "Table as CSV").suggested_filename == "sales (lean).csv"
    pivot.table.locator("td").nth(1).click()
    pivot.choose("Show rows")
    expect(page.get_by_test_id("rows").get_by_role("heading")).to_contain_text("(branch lean)")
    with page.expect_download() as rows:
        page.get_by_role("button", name="Save for Excel").click()
    assert rows.value.suggested_filename == "sales rows (lean).xlsx"
    assert all(f">{text}<" in read_notes(rows.value) for text in ("lean", "east, west", "cell: item"))
    page.keyboard.press("Escape")


def test_a_dashboard_shows_branches_side_by_side_or_moves_its_cards_to_one(
    page: Page, url: str, amount: Amount
) -> None:
    plain = {"rows": ["shop"], "values": ["amount"]}
    open_cards(page, url, {"Both": ("table", BESIDE), "Plain": ("table", plain), "Sum": ("figure", BESIDE)})
    expect(card(page, "Both").locator(".sheet tbody tr").first).to_contain_text("".join(write_cells("Total", amount)))
    expect(card(page, "Sum").get_by_test_id("number")).to_have_text(f"{amount('master'):,}")

    page.get_by_label("Branch", exact=True).select_option("lean")
    total = card(page, "Plain").locator(".sheet tbody tr").first
    expect(total).to_contain_text(f"Total{amount('lean'):,}")
    expect(card(page, "Plain")).to_contain_text("Branch: lean")
    expect(card(page, "Sum").get_by_test_id("number")).to_have_text(f"{amount('lean'):,}")
    expect(card(page, "Sum").get_by_test_id("versus-master")).to_contain_text(f"vs. {amount('master'):,} (master)")
    page.get_by_label("Charts and tables beside master").check()
    expect(total).to_contain_text("".join(write_cells("Total", amount)))


@pytest.mark.parametrize("branch", ["master", "lean"])
def test_a_begun_month_is_explained_against_the_same_days_and_never_by_its_name(
    page: Page, url: str, amount: Amount, branch: str
) -> None:
    layout = {"rows": ["sold_by_month"], "columns": ["@branch"], "values": ["amount"]}
    pivot = Pivot(page, url).open(**layout, period={"range": "this year"}, where={"@branch": ["master", "lean"]})
    pivot.table.locator("tbody tr").last.locator("td").nth(["master", "lean"].index(branch)).click()
    pivot.choose("Why did it change", "June 2026")
    reasons = page.get_by_test_id("change")
    months = ["sold BETWEEN '2026-06-01' AND '2026-06-09'", "sold >= '2026-07-01'"]
    expect(reasons.locator("strong")).to_have_text([f"{amount(branch, days):,}" for days in months])
    expect(reasons.get_by_test_id("change-days")).to_contain_text("so it is compared with Jun 1")
    levels = reasons.locator("thead th:first-child").all_inner_texts()
    assert sorted(levels) == ["channel", "item", "shop", "weekday"]
    page.keyboard.press("Escape")


@pytest.mark.parametrize(
    ("period", "before", "after"),
    [
        ({"range": "this month"}, "sold BETWEEN '2026-06-01' AND '2026-06-09'", "sold >= '2026-07-01'"),
        ({"range": "last 30 days"}, "sold BETWEEN '2026-05-11' AND '2026-06-09'", "sold >= '2026-06-10'"),
        ({"grain": "month"}, "year = 2026 AND month = 5", "year = 2026 AND month = 6"),
    ],
)
def test_the_overview_explains_the_change_that_it_shows(
    page: Page, url: str, amount: Amount, period: dict[str, str], before: str, after: str
) -> None:
    state = {"period": json.dumps({**period, "compare": "previous"}), "branch": "lean"}
    page.goto("about:blank")
    page.goto(f"{url}/studio/cubes/sales/overview#{urlencode(state)}")
    page.get_by_role("button", name="Why did amount change?").click()
    reasons = page.get_by_role("dialog", name="Why did amount change? (branch lean)")
    expect(reasons.locator("strong")).to_have_text([f"{amount('lean', days):,}" for days in (before, after)])
    assert sorted(reasons.locator("thead th:first-child").all_inner_texts()) == ["channel", "item", "shop", "weekday"]
    page.keyboard.press("Escape")


def test_the_overview_keeps_the_branch_and_follows_its_difference_from_master(
    page: Page, url: str, amount: Amount
) -> None:
    """It changes master, so it is the last test."""
    Pivot(page, url).open(values=["amount"], branch="lean")
    page.get_by_role("link", name="Overview").last.click()
    figure = tile(page, "amount")
    expect(figure.get_by_test_id("number")).to_have_text(f"{amount('lean'):,}")
    expect(page.get_by_label("Branch", exact=True)).to_have_value("lean")
    expect(figure.get_by_test_id("versus-master")).to_contain_text(f"vs. {amount('master'):,} (master)")
    name, _, own, difference = write_cells("east", amount, "shop = 'east'")
    expect(tile(page, "shop").get_by_role("button", name=name)).to_have_text(f"{name} {own} {difference}")
    assert "branch=lean" in str(page.get_by_test_id("to-pivot").get_attribute("href"))

    page.goto(f"{url}/studio/cubes/sales/overview?branch=online")
    expect(figure.get_by_test_id("number")).to_have_text(f"{amount('online'):,}")
    delete_rows(url, "master", {"shop": "west"})
    left = amount("master", "shop != 'west'")
    expect(figure.get_by_test_id("versus-master")).to_contain_text(f"vs. {left:,} (master)")
    page.get_by_label("Branch", exact=True).select_option("Branch: master")
    expect(figure.get_by_test_id("number")).to_have_text(f"{left:,}")
    expect(figure.get_by_test_id("versus-master")).to_be_hidden()
