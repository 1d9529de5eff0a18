"""A tree in the pivot table, in a real Chromium."""

from __future__ import annotations

import re
from collections.abc import Iterator
from zipfile import ZipFile

import httpx
import pytest
from playwright.sync_api import Page, expect

from app_framework.database import Database, Insert
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium
from tests.olap.books import ACCOUNTS, LEVELS, MODEL, POSTINGS, accounts, postings
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO

pytestmark = [pytest.mark.browser, pytest.mark.slow, needs_chromium]

EXPENSES = [
    ("Expenses", "485.00"), ("Goods", "370.00"), ("Purchases", "400.00"), ("Rebates", "30.00"), ("Rent", "100.00"),
    ("Other (69)", "10.00"), ("Expenses (own)", "5.00"),
]  # fmt: skip
REVENUE = [("Revenue", "970.00"), ("Sales", "1,000.00"), ("Returns", "50.00"), ("Other (49)", "20.00")]
TOP = [("Total", "400.00"), ("Profit", "400.00")]


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder = tmp_path_factory.mktemp("books")
    (folder / "application.yml").write_text(f"{MODEL}server: {{port: 0}}\n")
    with ContextRunner(AUTO).directory(folder).run() as context:
        context[Database].commit([Insert("accounts", accounts(*ACCOUNTS)), Insert("postings", postings(*POSTINGS))])
        yield context.addresses["http"]


def test_a_tree_expands_without_repeated_members(url: str, page: Page) -> None:
    pivot = Pivot(page, url, "books").open(values=["result"])
    pivot.field("Account").click()
    pivot.shows(*TOP, *REVENUE, *EXPENSES, ("Tax", "85.00"))
    expect(pivot.head("Tax")).not_to_have_attribute("aria-expanded", re.compile(".*"))
    pivot.head("Expenses").locator(".toggle").click()
    pivot.shows(*TOP, *REVENUE, EXPENSES[0], ("Tax", "85.00"))

    pivot.open(rows=[*LEVELS, "company"], values=["result"], where={"Account": "Tax"})
    pivot.shows(("Total", "85.00"), ("Profit", "-85.00"), ("Tax", "85.00"), ("b", "85.00"))
    pivot.open(columns=LEVELS[1:3], values=["result"], where={"Account": ["Tax", "Revenue"]})
    pivot.shows(("Total", "885.00", "970.00", "1,000.00", "50.00", "20.00", "85.00"))
    assert pivot.heads.count("Tax") == 1


def test_the_filter_searches_all_depths(url: str, page: Page) -> None:
    pivot = Pivot(page, url, "books").open(rows=LEVELS, values=["result"])
    pivot.place("Filters").get_by_role("button", name="Add a filter").click()
    pivot.choose("Account")
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("searchbox").fill("re")
    expect(dialog.get_by_role("checkbox")).to_have_count(4)
    dialog.get_by_role("checkbox", name="Rebates").check()
    dialog.get_by_role("searchbox").fill("")
    dialog.get_by_role("checkbox", name="Expenses").check()
    expect(dialog.get_by_role("checkbox", name="Travel")).to_be_checked()
    dialog.get_by_role("button", name="Apply").click()
    pivot.shows(("Total", "485.00"), ("Profit", "-485.00"), *EXPENSES)
    expect(pivot.place("Filters")).to_contain_text("Account: Expenses")


def test_exports_keep_the_outline(url: str, page: Page) -> None:
    pivot = Pivot(page, url, "books").open(rows=LEVELS[1:], values=["result"], where={"Account": "Expenses"})
    assert pivot.export_csv()[2:] == [
        ["Expenses", "Total", "", "485"], ["Expenses", "Goods", "Total", "370"],
        ["Expenses", "Goods", "Purchases", "400"], ["Expenses", "Goods", "Rebates", "30"],
        ["Expenses", "Rent", "", "100"], ["Expenses", "Other (69)", "", "10"],
        ["Expenses", "Expenses (own)", "", "5"],
    ]  # fmt: skip
    page.get_by_role("button", name="Export").click()
    with page.expect_download() as download:
        pivot.choose("Excel")
    sheet = ZipFile(download.value.path()).read("xl/worksheets/sheet1.xml").decode()
    assert re.findall(r'<row [^>]*outlineLevel="(\d)"', sheet) == [*"1233222"]
    assert 'summaryBelow="0"' in sheet


def test_an_address_filters_by_a_key_at_any_depth(url: str) -> None:
    assert httpx.get(f"{url}/cubes/books/query?measures=result&where.Number=61").json()["rows"] == [[370]]
