"""The pivot page in Chromium, as tests use it."""

from __future__ import annotations

import csv
import json
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from urllib.parse import quote

from playwright.sync_api import Locator, Page, expect

CELLS = """table => [...table.querySelectorAll("tbody tr[data-line]")].map(
  line => [...line.querySelectorAll("th, td")].map(cell => cell.textContent))"""

FOLLOW = """([url, hash]) => {
  const page = document.querySelector("[data-pivot][data-ready]");
  const left = "dialog[open], [popover]:popover-open, .open-fields, [data-testid=view]:not([hidden])";
  const isSearched = [...document.querySelectorAll("input[type=search]")].some((each) => each.value);
  if (!page || location.origin + location.pathname !== url || isSearched || document.querySelector(left)) return false;
  const before = location.href;
  delete page.dataset.ready;
  location.hash = hash;
  return location.href !== before;
}"""
"""Follows a link within an open page, unless something of an earlier test is open there."""
CHANGED = """(before) => location.href !== before && !document.querySelector("[data-testid=sheet][aria-busy=true]")"""


def address_of(**layout: object) -> str:
    """Return the part of an address after the cube that holds a layout."""
    parts = [
        f"{name}={','.join(quote(each, safe='') for each in value)}"
        if isinstance(value, list | tuple)
        else f"{name}={quote(json.dumps(value) if isinstance(value, dict) else str(value), safe='')}"
        for name, value in layout.items()
    ]
    return "#" + "&".join(parts)


class Pivot:
    """The page of one cube.

    Args:
        page: the window.
        url: the URL of the node.
        cube: the name of the cube.
    """

    def __init__(self, page: Page, url: str, cube: str = "sales") -> None:
        self.page = page
        self.url = f"{url}/studio/cubes/{cube}"

    def open(self, **layout: object) -> Pivot:
        """Open the page as a link with a layout does; without one, the first layout.

        An open page follows the link without being loaded again, which takes half a second of processor time.
        """
        address = address_of(**layout) if layout else ""
        if not self.page.evaluate(FOLLOW, [self.url, address]):
            self.page.goto("about:blank")
            self.page.goto(self.url + address)
        expect(self.page.locator("[data-pivot][data-ready]")).to_have_count(1, timeout=60_000)
        return self

    def back_to(self, **layout: object) -> None:
        """Open a layout unless the page has it already."""
        if not self.page.url.endswith(address_of(**layout)):
            self.open(**layout)

    @contextmanager
    def changing(self) -> Iterator[None]:
        """Wait after the block until the page shows the table that the block has asked for."""
        before = self.page.url
        yield
        self.page.wait_for_function(CHANGED, arg=before)

    def choose(self, *choices: str) -> None:
        """Click the first choice with a text in each menu that opens."""
        for choice in choices:
            self.page.get_by_role("menuitem", name=choice).first.click()

    def choose_for_value(self, value: str, *choices: str) -> None:
        """Choose from the menu of a value."""
        self.place("Values").get_by_role("button", name=value, exact=True).click()
        self.choose(*choices)

    def copy_data_link(self) -> str:
        """Return the data link of the table."""
        self.page.get_by_role("button", name="Export").click()
        self.choose("Copy a data link")
        expect(self.page.get_by_test_id("told")).to_contain_text("Data link copied")
        return str(self.page.evaluate("navigator.clipboard.readText()"))

    def export_csv(self) -> list[list[str]]:
        """Return the lines of the table as CSV."""
        self.page.get_by_role("button", name="Export").click()
        with self.page.expect_download() as download:
            self.choose("Table as CSV")
        return [*csv.reader(download.value.path().read_text("utf-8-sig").splitlines())]

    @property
    def table(self) -> Locator:
        """The table with the numbers."""
        return self.page.get_by_test_id("sheet").locator("table")

    @property
    def rows(self) -> list[list[str]]:
        """The texts of all rows: the heading, then the numbers."""
        cells: list[list[str]] = self.table.evaluate(CELLS)
        return [[cells_[0].lstrip("\u25b8\u25be"), *cells_[1:]] for cells_ in cells]

    @property
    def heads(self) -> list[str]:
        """The texts of all headings of columns, line by line."""
        return self.table.locator("thead th").all_inner_texts()

    def shows(self, *rows: Sequence[str]) -> None:
        """Wait until the table has these rows."""
        texts = [re.compile(rf"^[\u25b8\u25be]?{''.join(map(re.escape, row))}$") for row in rows]
        expect(self.table.locator("tbody tr[data-line]")).to_have_text(texts)
        assert self.rows == [list(row) for row in rows]

    def head(self, name: str) -> Locator:
        """The heading of a row or column that a click acts on."""
        return self.table.locator("th[data-c], tbody th").filter(
            has_text=re.compile(rf"^[\u25b8\u25be]?{re.escape(name)}$")
        )

    def place(self, name: str) -> Locator:
        """One of the places Rows, Columns, Values and Filters."""
        return self.page.get_by_role("region", name=name, exact=True)

    def field(self, name: str) -> Locator:
        """A field in the tree."""
        return self.page.get_by_test_id("fields").get_by_role("button", name=name, exact=True)

    def says(self, text: str | re.Pattern[str]) -> None:
        """Wait until the page says what is wrong."""
        expect(self.page.get_by_test_id("problem")).to_contain_text(text)
