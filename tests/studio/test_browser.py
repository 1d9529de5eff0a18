"""The pivot in a real Chromium: right numbers, by mouse and by keyboard, and what it says when there are none."""

from __future__ import annotations

import csv
import re
from calendar import month_name
from collections.abc import Iterator
from datetime import date
from pathlib import Path

import httpx
import pyarrow as pa
import pytest
from playwright.sync_api import Browser, Page, Route, expect
from python_calamine import load_workbook

from app_framework.messaging.server import free_port
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO, MODEL, ROWS

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> ContextRunner:
    folder: Path = tmp_path_factory.mktemp("shop")
    (folder / "sales.csv").write_text(ROWS)
    (folder / "application.yml").write_text(MODEL)
    own = {"server.port": 0, "studio.max-columns": 20, "database.path": ":memory:"}  # several nodes use the folder
    return ContextRunner(AUTO).directory(folder).properties(own)


@pytest.fixture(scope="module")
def url(shop: ContextRunner) -> Iterator[str]:
    with shop.run() as context:
        yield context.addresses["http"]


OTHERS = """
database:
  tables:
    numbers: {source: {csv: numbers.csv}, columns: {id: bigint, amount: "decimal(30,2)"}}
    shirts: {source: {csv: shirts.csv}, columns: {day: date, part: double}}
    times: {source: {csv: times.csv}, columns: {zoned: timestamptz}}
    formulas: {source: {csv: formulas.csv}}
    stock: {source: {csv: stock.csv}, columns: {results: "double[]"}}
    large: {source: {csv: large.csv}}
    budget: {source: {csv: budget.csv}}
schemas:
  Numbers: {base: numbers, cubes: {numbers: {dimensions: {Id: [id]}, measures: {most: {max: amount}}}}}
  Shirts:
    base: shirts
    cubes:
      shirts:
        caption: Shirts
        dimensions:
          Size: {levels: {size: {column: size, caption: Size, order: [S, M, XL]}}}
          Day: {levels: {day: {column: day, format: "%d.%m.%Y"}}}
        measures: {part: {sum: part, format: "0.0%", caption: Part}, cost: {sum: part, format: "$#,##0.00"}}
  Times: {base: times, cubes: {times: {dimensions: {Zoned: [zoned]}, measures: {lines: {count: "*"}}}}}
  Formulas: {base: formulas, cubes: {formulas: {dimensions: {Item: [item]}, measures: {amount: {sum: amount}}}}}
  Stock:
    base: stock
    cubes:
      stock:
        dimensions: {Time: {date: day, levels: [year, month, date]}}
        measures: {pieces: {sum: pieces}, results: {sum: results}}
  Large: {base: large, cubes: {large: {dimensions: {Row: [row], Part: [part]}, measures: {amount: {sum: amount}}}}}
  Budget:
    base: budget
    cubes:
      budget:
        dimensions: {Item: [item], Version: {levels: {version: version}, slicing: true}}
        measures: {amount: {sum: amount}}
"""
"""A cube for each test that needs its own rows."""
LARGE_ID = 2**60 + 1
FORMULAS = ["=1+1", "+cup", "-tea", "@pot", "a=b"]
FILES = {
    "numbers": f"id,amount\n{LARGE_ID},{LARGE_ID}\n{LARGE_ID + 1},{LARGE_ID + 1}\n{LARGE_ID + 2},3\n",
    "shirts": "size,day,part\nS,2025-02-01,0.125\nXL,2025-10-05,0.005\nM,,-0.5\n",
    "times": "id,zoned\n1,2025-02-01T00:30:00Z\n2,2025-10-05T23:00:00Z\n3,\n",
    "formulas": "item,amount\n" + "".join(f'"{item}",-5\n' for item in FORMULAS),
    "stock": 'day,item,pieces,results\n2024-01-02,tea,100,"[1, 9]"\n2024-01-30,tea,1,"[2, 4]"\n'
    '2024-02-01,cup,10,"[8, 7]"\n',
    "large": "row,part,amount\n"
    + "".join(f"{row},{column},{row * 1000 + column}\n" for row in range(400) for column in range(80)),
    "budget": ROWS,
}


@pytest.fixture(scope="module")
def others(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a node with other cubes."""
    folder = tmp_path_factory.mktemp("others")
    for name, rows in FILES.items():
        (folder / f"{name}.csv").write_text(rows)
    with ContextRunner(AUTO).directory(folder).yaml(OTHERS).properties({"server.port": 0}).run() as context:
        yield context.addresses["http"]


@pytest.fixture
def pivot(page: Page, url: str) -> Pivot:
    return Pivot(page, url)


def choose(page: Page, button: str, choice: str) -> None:
    """Click a choice in the menu of a button."""
    page.get_by_role("button", name=button, exact=True).click()
    page.get_by_role("menuitem", name=choice, exact=True).click()


# ---- numbers ---------------------------------------------------------------------------------------------------------


def test_totals_are_right_from_the_start(pivot: Pivot) -> None:
    """The total of distinct items is no sum. Money has its two digits, and a missing city is not a total."""
    pivot.open().shows(
        ("Total", "6", "3", "22", "90.68"),
        ("Oslo", "2", "2", "7", "13.50"),
        ("Rome", "2", "2", "6", "2.75"),
        ("a|b", "1", "1", "2", "4.50"),
        ("N/A", "1", "1", "7", "69.93"),
    )
    expect(pivot.page.get_by_test_id("answered")).to_contain_text("4 rows \N{MULTIPLICATION SIGN} 4 columns")


def test_rows_and_columns_have_all_their_totals(pivot: Pivot) -> None:
    pivot.open(rows=["version", "item"], columns=["month"], values=["items"]).shows(
        ("Total", "3", "1", "2", "1"),
        ("fact", "2", "", "2", ""),
        ("cup", "1", "", "1", ""),
        ("pot", "1", "", "1", ""),
        ("plan", "2", "1", "1", "1"),
        ("cup", "1", "", "1", ""),
        ("tea", "1", "1", "", "1"),
    )
    assert pivot.heads == ["items\nversion \u203a item", "Total", "January", "February", "October"]


def test_several_values_and_levels_of_columns_have_headings(pivot: Pivot) -> None:
    pivot.open(rows=["item"], columns=["version", "month"], values=["lines", "amount"])
    cells = pivot.table.locator("thead tr").evaluate_all(
        "lines => lines.map(line => [...line.cells].map(cell => [cell.textContent, cell.colSpan, cell.rowSpan]))"
    )
    assert cells[0] == [["item", 1, 3], ["Total", 2, 2], ["fact", 4, 1], ["plan", 8, 1]]
    assert cells[1] == [[name, 2, 1] for name in ("Total", "February", "Total", "January", "February", "October")]
    assert cells[2] == [["lines", 1, 1], ["amount", 1, 1]] * 7


def test_numbers_that_a_browser_would_round_are_exact(others: str, page: Page) -> None:
    """As values, in their order, as members and in filters."""
    pivot = Pivot(page, others, "numbers").open(rows=["id"], values=["most"], top=2)
    rows = [(str(LARGE_ID + 1), f"{LARGE_ID + 1:,}.00"), (str(LARGE_ID), f"{LARGE_ID:,}.00"), ("Others", "3.00")]
    pivot.shows(("Total", f"{LARGE_ID + 1:,}.00"), *rows)
    pivot.place("Rows").get_by_role("button", name="id", exact=True).click()
    page.get_by_role("menuitem", name="Filter").click()
    page.get_by_role("checkbox", name=str(LARGE_ID + 1)).check()
    page.get_by_role("button", name="Apply").click()
    pivot.shows(("Total", f"{LARGE_ID + 1:,}.00"), rows[0])


def test_formats_orders_and_captions_are_those_of_the_model(others: str, page: Page) -> None:
    """As a text table of Python writes them; the size of a shirt is no letter of the alphabet."""
    pivot = Pivot(page, others, "shirts").open(rows=["size"], values=["part", "cost"])
    pivot.shows(
        ("Total", "-37.0%", "-$0.37"), ("S", "12.5%", "$0.13"), ("M", "-50.0%", "-$0.50"), ("XL", "0.5%", "$0.01")
    )
    assert pivot.heads == ["Size", "Part", "cost"]
    pivot.open(rows=["day"], values=["part"])
    assert [row[0] for row in pivot.rows] == ["Total", "01.02.2025", "05.10.2025", "N/A"]


def test_times_are_those_of_the_cube_for_every_reader(chromium: Browser, others: str) -> None:
    with window(chromium, timezone_id="America/Los_Angeles", locale="de-DE") as page:
        pivot = Pivot(page, others, "times").open(rows=["zoned"], values=["lines"])
        pivot.shows(("Total", "3"), ("01.02.2025 00:30:00", "1"), ("05.10.2025 23:00:00", "1"), ("N/A", "1"))
        pivot.open(rows=["zoned"], values=["lines"], where={"zoned": {"from": "2025-10-05T23:00:00Z"}})
        pivot.shows(("Total", "1"), ("05.10.2025 23:00:00", "1"))
        page.get_by_label("Times in").select_option("America/Los_Angeles")
        pivot.shows(("Total", "1"), ("05.10.2025 16:00:00 -07:00", "1"))
        pivot.table.locator("td").last.click()
        page.get_by_role("menuitem", name="Show rows").click()
        expect(page.get_by_test_id("rows")).to_contain_text("05.10.2025 16:00:00 -07:00")


# ---- order, top N, open and closed -----------------------------------------------------------------------------------


def test_a_click_on_a_heading_sorts_by_this_column(pivot: Pivot) -> None:
    """By the value of one member of the columns too. Rows without a value are last, the total stays where it is."""
    pivot.open(rows=["item"], columns=["month"], values=["amount"])
    pivot.head("February").click()
    expect(pivot.head("February")).to_have_attribute("aria-sort", "descending")
    assert [row[0] for row in pivot.rows] == ["Total", "cup", "pot", "tea"]
    pivot.head("February").click()
    assert [row[0] for row in pivot.rows] == ["Total", "cup", "pot", "tea"]
    pivot.head("Total").first.click()
    assert [row[0] for row in pivot.rows] == ["Total", "tea", "cup", "pot"]
    pivot.table.locator(".corner").click()
    assert [row[0] for row in pivot.rows] == ["Total", "tea", "pot", "cup"]


def test_the_total_decides_the_order_when_its_column_is_left_out(pivot: Pivot) -> None:
    """Otherwise, the first rows would be any rows."""
    by_month_1 = {"by": "amount", "at": [1], "descending": False}
    page = pivot.open(rows=["item"], columns=["month"], values=["amount"], sort=by_month_1, top=1).page
    pivot.head("January").click(button="right")
    page.get_by_role("menuitem", name="Exclude January").click()
    expect(pivot.head("Total").first).to_have_attribute("aria-sort", "ascending")
    assert [row[:2] for row in pivot.rows] == [["Total", "19"], ["tea", "5"], ["Others", "14"]]


def test_each_group_shows_its_first_rows(pivot: Pivot) -> None:
    """The totals stay those of all rows. The cube computes the others, and a click shows them in their group."""
    pivot.open(rows=["version", "item"], values=["amount"])
    pivot.page.get_by_label("Rows of each group").select_option("Top 5")
    pivot.open(rows=["version", "item"], values=["amount"], top=1, sort={"by": "amount", "descending": True})
    pivot.shows(("Total", "22"), ("plan", "12"), ("tea", "8"), ("Others", "4"), ("Others", "10"))
    pivot.table.get_by_text("Others").first.click()
    pivot.shows(("Total", "22"), ("plan", "12"), ("tea", "8"), ("cup", "4"), ("Others", "10"))
    by_lines = {"by": "lines", "descending": True}
    pivot.open(rows=["city"], columns=["version"], values=["items", "lines~total"], top=2, sort=by_lines)
    pivot.shows(
        ("Total", "3", "100.0%", "2", "50.0%", "2", "50.0%"),
        ("Oslo", "2", "33.3%", "", "", "2", "33.3%"),
        ("Rome", "2", "33.3%", "1", "16.7%", "1", "16.7%"),
        ("Others", "2", "33.3%", "2", "33.3%", "", ""),
    )


def test_a_change_is_explained_since_a_time_of_several_levels(pivot: Pivot) -> None:
    """The time before the first day of a month is in another month."""
    page = pivot.open(rows=["city"], columns=["month", "day"], values=["items"]).page
    pivot.table.locator("tbody tr").nth(1).locator("td").nth(4).click()
    page.get_by_role("menuitem", name="Why did it change since").click()
    page.get_by_role("menuitem", name="01/03/2025").click()
    change = page.get_by_test_id("change")
    expect(change.get_by_role("status")).to_contain_text("02/01/2025: 1.")
    expect(change.get_by_role("row")).to_have_text([re.compile("item"), "cup01+1", "tea10-1"])


def test_a_group_can_be_closed_and_the_address_remembers_it(pivot: Pivot) -> None:
    pivot.open(rows=["version", "item"], values=["lines"])
    pivot.head("fact").locator(".toggle").click()
    closed = [("Total", "6"), ("fact", "3"), ("plan", "3"), ("cup", "1"), ("tea", "2")]
    pivot.shows(*closed)
    expect(pivot.head("fact")).to_have_attribute("aria-expanded", "false")
    pivot.page.reload()
    pivot.shows(*closed)
    for choice, rows in (("Collapse all groups", 3), ("Expand all groups", 7)):
        pivot.place("Rows").get_by_role("button", name="version", exact=True).click()
        pivot.page.get_by_role("menuitem", name=choice).click()
        expect(pivot.table.locator("tr[data-line]")).to_have_count(rows)


# ---- fields ----------------------------------------------------------------------------------------------------------


def test_a_field_is_added_and_removed_by_a_click(pivot: Pivot) -> None:
    pivot.open()
    pivot.field("item").click()
    expect(pivot.field("item")).to_have_attribute("aria-pressed", "true")
    expect(pivot.place("Rows").get_by_role("listitem")).to_have_count(2)
    pivot.field("item").click()
    pivot.page.get_by_role("button", name="Where to put version").click()
    pivot.page.get_by_role("menuitem", name="Add to columns").click()
    expect(pivot.place("Columns").get_by_role("listitem")).to_have_text(["version\u00d7"])
    pivot.page.get_by_role("button", name="Remove version from columns").click()
    expect(pivot.place("Columns")).to_contain_text("Drop a field")


def test_fields_are_dragged_to_their_place(pivot: Pivot) -> None:
    """Also in front of another one; a measure does not become a row."""
    pivot.open(rows=["city"], values=["lines"])
    pivot.field("item").drag_to(pivot.place("Columns"))
    expect(pivot.place("Columns")).to_contain_text("item")
    pivot.field("version").drag_to(pivot.place("Rows").get_by_text("city"), target_position={"x": 3, "y": 5})
    expect(pivot.place("Rows").get_by_role("listitem")).to_have_text(["version\u00d7", "city\u00d7"])
    pivot.field("amount").drag_to(pivot.place("Rows"))
    expect(pivot.place("Rows").get_by_role("listitem")).to_have_count(2)


def test_everything_works_with_the_keyboard(pivot: Pivot) -> None:
    """From the search to a number and out again: Tab never stays in the page."""
    page = pivot.open(rows=["city"], values=["lines"]).page
    search = page.get_by_role("searchbox", name="Search fields")
    search.fill("ver")
    page.keyboard.press("Tab")
    page.keyboard.press("ArrowDown")
    expect(pivot.field("version")).to_be_focused()
    page.keyboard.press("Enter")
    expect(pivot.place("Rows").get_by_role("listitem")).to_have_text(["city\u00d7", "version\u00d7"])
    pivot.place("Rows").get_by_role("button", name="version", exact=True).focus()
    page.keyboard.press("Alt+ArrowLeft")
    expect(pivot.place("Rows").get_by_role("listitem")).to_have_text(["version\u00d7", "city\u00d7"])
    expect(pivot.place("Rows").get_by_role("button", name="version", exact=True)).to_be_focused()
    page.keyboard.press("Delete")
    expect(pivot.place("Rows").get_by_role("listitem")).to_have_text(["city\u00d7"])
    pivot.table.locator('[tabindex="0"]').focus()
    page.keyboard.press("ArrowUp")
    page.keyboard.press("Enter")
    expect(pivot.head("lines")).to_have_attribute("aria-sort", "descending")
    expect(pivot.head("lines")).to_be_focused()
    for _ in range(10):
        page.keyboard.press("Tab")
        if page.evaluate("!document.activeElement || document.activeElement === document.body"):
            break
    else:
        pytest.fail("Tab stays in the page")


def test_a_filter_offers_the_members(pivot: Pivot) -> None:
    """One, some, all but some, and none again."""
    page = pivot.open(rows=["item"], values=["lines"]).page
    page.get_by_role("button", name="Where to put city").click()
    page.get_by_role("menuitem", name="Filter").click()
    page.get_by_role("searchbox", name="Search members").fill("ro")
    page.get_by_role("checkbox", name="Rome").check()
    page.get_by_role("button", name="Apply").click()
    pivot.shows(("Total", "2"), ("cup", "1"), ("tea", "1"))
    expect(pivot.place("Filters")).to_contain_text("city: Rome")
    pivot.place("Filters").get_by_role("button", name="city: Rome").click()
    page.get_by_role("checkbox", name="N/A").check()
    page.get_by_role("radio", name="Exclude").check()
    page.get_by_role("button", name="Apply").click()
    pivot.shows(("Total", "3"), ("cup", "2"), ("tea", "1"))
    pivot.place("Filters").get_by_role("button", name="Remove").click()
    pivot.shows(("Total", "6"), ("cup", "3"), ("pot", "1"), ("tea", "2"))


# ---- responses that do not come --------------------------------------------------------------------------------------


def test_a_refused_query_has_no_numbers_and_says_what_helps(pivot: Pivot) -> None:
    pivot.open(rows=["item"], columns=["month", "version"], values=["lines", "amount", "items", "revenue"])
    pivot.says("more than 20 columns (studio.max-columns)")
    expect(pivot.table).to_have_count(0)
    pivot.page.get_by_role("button", name="Remove version", exact=True).click()
    expect(pivot.table).to_be_visible()
    expect(pivot.page.get_by_test_id("problem")).to_be_hidden()
    pivot.open(rows=["itm"], values=["lines"]).says("no level 'itm'")
    pivot.page.get_by_role("button", name="Remove itm", exact=True).click()
    pivot.shows(("Total", "6"))


def test_nothing_is_said_to_be_nothing(pivot: Pivot) -> None:
    pivot.open(rows=["item"], values=["lines"], where={"city": "nowhere"})
    expect(pivot.page.get_by_test_id("answered")).to_contain_text("No rows match the filters.")
    pivot.page.get_by_role("button", name="Remove the filters").click()
    expect(pivot.table.locator("tr[data-line]")).to_have_count(4)


def test_old_numbers_are_dimmed_while_a_query_runs_and_it_can_be_cancelled(pivot: Pivot) -> None:
    """Then the table and its fields belong together again."""
    page = pivot.open(rows=["item"], values=["lines"]).page
    held: list[Route] = []
    page.route("**/cubes/sales/query", lambda route: held.append(route))
    pivot.field("city").click()
    expect(page.get_by_test_id("sheet")).to_have_attribute("aria-busy", "true")
    page.get_by_role("button", name="Cancel").click()
    expect(page.get_by_test_id("sheet")).to_have_attribute("aria-busy", "false")
    expect(pivot.place("Rows").get_by_role("listitem")).to_have_text(["item\u00d7"])
    pivot.shows(("Total", "6"), ("cup", "3"), ("pot", "1"), ("tea", "2"))
    assert len(held) == 1


def test_an_open_pivot_shows_new_data(shop: ContextRunner, chromium: Browser) -> None:
    """Without a reload, with its order and its closed groups."""
    with shop.run() as context, window(chromium) as page:
        url = context.addresses["http"]
        pivot = Pivot(page, url).open(rows=["city", "item"], values=["lines", "revenue"])
        pivot.head("Rome").locator(".toggle").click()
        rows = [{"city": city, "item": "urn", "amount": 1, "price": 100} for city in ("Oslo", "Rome")]
        answer = httpx.post(f"{url}/database/tables/sales/rows", json=rows, timeout=30).json()
        expect(page.get_by_test_id("answered")).to_have_attribute("title", re.compile(rf" {answer['version']}$"))
        assert pivot.rows[:6] == [
            ["Total", "8", "290.68"],
            ["Oslo", "3", "113.50"],
            ["cup", "1", "9.00"],
            ["tea", "1", "4.50"],
            ["urn", "1", "100.00"],
            ["Rome", "3", "102.75"],
        ]
        assert pivot.rows[6][0] == "a|b"
        httpx.post(f"{url}/database/tables/sales/delete", json={"where": {"item": ["urn"]}}, timeout=30)
        expect(pivot.table).not_to_contain_text("urn")


def test_a_node_that_restarts_is_waited_for(shop: ContextRunner, chromium: Browser) -> None:
    port = free_port()  # which no outgoing connection takes while the node is away
    node = shop.properties({"server.port": port})
    with chromium.new_context() as context:
        page = context.new_page()
        pivot = Pivot(page, f"http://127.0.0.1:{port}")
        with node.run():
            pivot.open(rows=["item"], values=["lines"])
        expect(page.get_by_test_id("away")).to_contain_text("The node cannot be reached. The table is from")
        pivot.field("city").click()
        pivot.says("The node cannot be reached.")
        expect(pivot.table).to_have_count(0)
        page.go_back()
        with node.run():
            expect(page.get_by_test_id("away")).to_be_hidden()
            pivot.shows(("Total", "6"), ("cup", "3"), ("pot", "1"), ("tea", "2"))
            page.goto("about:blank")


def test_on_a_secured_node_the_browser_says_who_it_is_once(shop: ContextRunner, chromium: Browser) -> None:
    users = {"security.users.ana.password": "ana-ana-ana-ana", "security.users.ana.roles": ["reader"]}
    credentials = {"username": "ana", "password": "ana-ana-ana-ana"}
    without_login_page = shop.properties({**users, "app.autoconfigure.exclude": ["login"]})
    with without_login_page.run() as context, window(chromium, http_credentials=credentials) as page:
        Pivot(page, context.addresses["http"]).open()
        choose(page, "More", "Show query")
        expect(page.get_by_test_id("explained")).to_contain_text("GROUP BY")


# ---- the address -----------------------------------------------------------------------------------------------------


def test_back_forward_and_a_link_show_their_table(pivot: Pivot) -> None:
    page = pivot.open(rows=["item"], values=["lines"]).page
    pivot.field("version").click()
    expect(pivot.table.locator("tbody tr[data-line]")).to_have_count(8)
    link = page.url
    page.go_back()
    expect(pivot.table.locator("tbody tr[data-line]")).to_have_count(4)
    page.go_forward()
    expect(pivot.table.locator("tbody tr[data-line]")).to_have_count(8)
    page.goto("about:blank")
    page.goto(link)
    expect(pivot.table.locator("tbody tr[data-line]")).to_have_count(8)


def test_a_link_that_cannot_be_read_shows_the_first_layout(pivot: Pivot) -> None:
    pivot.page.goto("about:blank")
    pivot.page.goto(f"{pivot.url}#layout=nonsense")
    pivot.says("cannot be read")
    expect(pivot.table).to_be_visible()


# ---- files -----------------------------------------------------------------------------------------------------------


def test_the_table_is_exported_exactly(pivot: Pivot) -> None:
    page = pivot.open(rows=["version", "item"], columns=["month"], values=["revenue"]).page
    page.get_by_role("button", name="Export").click()
    with page.expect_download() as download:
        page.get_by_role("menuitem", name="Table as CSV").click()
    assert download.value.suggested_filename == "sales.csv"
    head, total, fact, *_ = csv.reader(download.value.path().read_text("utf-8-sig").splitlines())
    assert head == ["version", "item", "Total", "1", "2", "10"]
    assert total == ["Total", "", "90.68", "4.5", "85.68", "0.5"]
    assert fact == ["fact", "Total", "76.68", "", "76.68", ""]
    page.get_by_role("button", name="Export").click()
    with page.expect_download() as download:
        page.get_by_role("menuitem", name="Cells as Arrow").click()
    table = pa.ipc.open_stream(download.value.path().read_bytes()).read_all()
    assert table.column_names == ["version", "item", "month", "revenue", "grouping"]


def test_the_workbook_is_the_table(pivot: Pivot) -> None:
    """Columns across, captions, order and top N; shares are numbers, and a second sheet says what is filtered."""
    page = pivot.open(
        rows=["item", "day"],
        columns=["version"],
        values=["amount", "amount~total"],
        where={"month": [2, 10]},
        sort={"by": "amount", "at": [], "descending": True},
        top=1,
    ).page
    with page.expect_download() as download:
        choose(page, "Export", "Table for Excel")
    book = load_workbook(download.value.path())
    lines = book.get_sheet_by_index(0, load_merged_cells=False).to_python()
    assert lines[0] == ["", "", "Total", "", "fact", "", "plan", ""]
    assert lines[1] == ["item", "day", *["amount", "amount, % of total"] * 3]
    assert lines[2][:4] == ["Total", "", 19, 1]
    assert lines[3][:4] == ["cup", "Total", 7, 7 / 19]
    assert lines[4][:2] == ["cup", date(2025, 2, 1)]
    assert [line[:3] for line in lines[5:]] == [["cup", "Others", 3], ["Others", "", 12]]
    about = dict(line[:2] for line in book.get_sheet_by_name("about", load_merged_cells=False).to_python())
    assert about["filter: month"] == "2, 10"
    assert about["link"].startswith(f"{pivot.url}#rows=item,day&columns=version&")
    choose(page, "More", "Hide totals")
    with page.expect_download() as download:
        choose(page, "Export", "Table for Excel")
    lines = load_workbook(download.value.path()).get_sheet_by_index(0, load_merged_cells=False).to_python()
    assert [lines[0], lines[2][:2]] == [["", "", "fact", "", "plan", ""], ["cup", date(2025, 2, 1)]]


@pytest.mark.parametrize(
    "layout",
    [
        {"rows": ["item"], "values": ["lines"], "top": 1},
        {"rows": ["version", "item"], "values": ["amount", "amount~total"], "top": 1},
        {"rows": ["item", "version"], "values": ["items"]},
        {"rows": ["item"], "columns": ["version"], "values": ["amount"], "top": 2},
        {"rows": ["city", "item"], "columns": ["version"], "values": ["amount"], "top": 1},
    ],
)
def test_a_data_link_has_the_rows_of_the_table(pivot: Pivot, layout: dict[str, object]) -> None:
    """In its order, with the numbers that it shows, and without totals."""
    (by, *_), rows = layout["values"], layout["rows"]  # type: ignore[misc]
    page = pivot.open(**layout, sort={"by": by, "at": [], "descending": True}, totals="no").page
    choose(page, "Export", "Copy a data link")
    expect(page.get_by_test_id("told")).to_contain_text("Data link copied")
    link = page.evaluate("navigator.clipboard.readText()")
    found = [*csv.DictReader(httpx.get(link, timeout=60).text.splitlines())]
    with page.expect_download() as download:
        choose(page, "Export", "Table as CSV")
    _, *shown = csv.reader(download.value.path().read_text("utf-8-sig").splitlines())
    shown = [row for row in shown if "Others" not in row]
    names = [[row[level] or "N/A" for level in rows] for row in found]  # type: ignore[attr-defined]
    assert [*dict.fromkeys(map(tuple, names))] == [tuple(row[: len(rows)]) for row in shown]  # type: ignore[arg-type]
    assert (
        [row[by] for row in found if row[by]]
        == [  # type: ignore[index]
            value
            for row in shown
            for value in row[len(rows) :][:: len(layout["values"])]
            if value  # type: ignore[arg-type]
        ]
    )


def test_selected_cells_are_copied_with_all_digits(chromium: Browser, url: str) -> None:
    """With the decimal point of the reader's language, which spreadsheets of this language expect."""
    kinds = ("text/plain", "text/html")
    keep = "kinds => addEventListener('copy', each => copied = kinds.map(kind => each.clipboardData.getData(kind)))"
    with window(chromium, locale="de-DE") as page:
        pivot = Pivot(page, url).open(rows=["item"], values=["amount", "revenue", "each"])
        cells = pivot.table.locator("tbody td")
        cells.nth(4).hover()
        page.mouse.down()
        cells.nth(8).hover()
        page.mouse.up()
        expect(pivot.table.locator("[aria-selected]")).to_have_count(4)
        page.evaluate(keep, kinds)
        page.keyboard.press("Control+c")
        text, html = page.evaluate("copied")
        assert text == "15,75\t2,25\n69,93\t9,99"
        assert 'sdval="15.75"' in html
        cells.nth(0).click()
        page.keyboard.press("Escape")
        cells.nth(0).focus()
        page.keyboard.press("Shift+ArrowDown")
        page.keyboard.press("Control+c")
        assert page.evaluate("copied[0]") == "22\n7"


def test_text_stays_text_in_a_spreadsheet(others: str, page: Page) -> None:
    """What begins like a formula gets an apostrophe; numbers stay."""
    Pivot(page, others, "formulas").open(rows=["item"], values=["amount"])
    page.get_by_role("button", name="Export").click()
    with page.expect_download() as download:
        page.get_by_role("menuitem", name="Table as CSV").click()
    _, total, *rows = csv.reader(download.value.path().read_text("utf-8-sig").splitlines())
    assert total == ["Total", "-25"]
    assert {row[0]: row[1] for row in rows} == {"a=b": "-5", **{f"'{item}": "-5" for item in FORMULAS[:-1]}}


def test_the_query_is_shown_with_plan_and_sql(pivot: Pivot) -> None:
    page = pivot.open(rows=["city"], columns=["month"], values=["items"]).page
    choose(page, "More", "Show query")
    told = page.get_by_test_id("explained")
    expect(told).to_contain_text("Query 1 of 2")
    for text in ('"levels": ["month","city"]', "count_distinct(item)", "GROUP BY", "curl http://127.0.0.1"):
        expect(told).to_contain_text(text)
    page.get_by_role("button", name="Close").click()
    expect(told).to_be_hidden()


def test_a_number_shows_its_rows(pivot: Pivot) -> None:
    """Those that the cell counts with its filters, of a total too; as a file with every digit."""
    page = pivot.open(rows=["item"], columns=["month"], values=["revenue"], where={"version": "fact"}).page
    pivot.table.locator("td", has_text="6.75").first.click()
    page.get_by_role("menuitem", name="Show rows").click()
    rows = page.get_by_test_id("rows")
    expect(rows).to_contain_text("revenue 6.75: cup")
    expect(rows.get_by_role("status")).to_have_text("2 rows")
    expect(rows.locator("tbody tr")).to_have_count(2)
    with page.expect_download() as download:
        rows.get_by_role("button", name="Save as CSV").click()
    head, *lines = csv.reader(download.value.path().read_text("utf-8-sig").splitlines())
    assert head == ["city", "month", "day", "version", "item", "amount", "price"]
    assert sorted(line[0] for line in lines) == ["Rome", "a|b"]
    rows.get_by_role("button", name="amount").click()
    expect(rows.locator("tbody tr").first).to_contain_text("Rome")
    rows.get_by_role("button", name="amount").click()
    expect(rows.locator("tbody tr").first).to_contain_text("a|b")
    with page.expect_download() as download:
        rows.get_by_role("button", name="Save for Excel").click()
    head, *lines = load_workbook(download.value.path()).get_sheet_by_index(0, load_merged_cells=False).to_python()
    assert (head[0], sorted(line[0] for line in lines)) == ("city", ["Rome", "a|b"])
    rows.get_by_role("button", name="Close").click()
    expect(rows).to_have_count(0)


# ---- what the cube computes for the page -----------------------------------------------------------------------------


def test_a_measure_is_shown_along_time(others: str, page: Page) -> None:
    """A month has the value of its last day. It needs no date among the rows."""
    pivot = Pivot(page, others, "stock").open(rows=["year", "month"], values=["pieces"])
    for choice in ("Add running total", "Add last 7 days", "Add on the last day"):
        pivot.place("Values").get_by_role("button", name="pieces", exact=True).click()
        page.get_by_role("menuitem", name=choice).click()
    pivot.shows(
        ("Total", "111", "10", "11", "111"),
        ("2024", "111", "10", "11", "111"),
        ("January", "101", "1", "1", "101"),
        ("February", "10", "10", "11", "111"),
    )
    # An array has no share, rank or running total.
    pivot.open(rows=["month"], values=["results"])
    pivot.place("Values").get_by_role("button", name="results", exact=True).click()
    expect(page.get_by_role("menuitem", name="Add on the last day")).to_be_visible()
    expect(page.get_by_role("menuitem", name="Add rank")).to_have_count(0)
    page.get_by_role("menuitem", name="Add mean of lowest 5%").click()
    pivot.shows(("Total", "2 values", "11"), ("January", "2 values", "3"), ("February", "2 values", "7"))
    for extremes in ("From 11 to 20", "From 3 to 13", "From 7 to 8"):
        expect(pivot.table.get_by_role("img", name=extremes)).to_be_visible()


def test_a_measure_is_shown_as_a_share_a_rank_and_a_change(pivot: Pivot) -> None:
    """Of the parent of each row, whatever its hierarchy is."""
    page = pivot.open(rows=["version", "month"], values=["amount"]).page
    for choice in ("Add rank", "Add % of parent", "Add % of total", "Add change since previous month"):
        pivot.place("Values").get_by_role("button", name="amount", exact=True).click()
        page.get_by_role("menuitem", name=choice).click()
    pivot.shows(
        ("Total", "22", "", "100.0%", "100.0%", "1"),
        ("fact", "10", "", "45.5%", "45.5%", "2"),
        ("February", "10", "", "45.5%", "100.0%", "1"),
        ("plan", "12", "", "54.5%", "54.5%", "1"),
        ("January", "3", "", "13.6%", "25.0%", "3"),
        ("February", "4", "1", "18.2%", "33.3%", "2"),
        ("October", "5", "1", "22.7%", "41.7%", "1"),
    )
    pivot.place("Rows").get_by_role("button", name="Remove month").click()
    pivot.shows(
        ("Total", "22", "100.0%", "100.0%", "1"),
        ("fact", "10", "45.5%", "45.5%", "2"),
        ("plan", "12", "54.5%", "54.5%", "1"),
    )


def test_two_months_are_compared(pivot: Pivot) -> None:
    """A change since the previous month is one since the month before it in the table."""
    page = pivot.open(rows=["version"], columns=["month"], values=["amount"]).page
    pivot.table.locator("thead th", has_text="October").click(button="right")
    page.get_by_role("menuitem", name="Compare with").click()
    page.get_by_role("menuitem", name="January").click()
    pivot.shows(("Total", "8", "3", "5", "2", "66.7%"), ("plan", "8", "3", "5", "2", "66.7%"))
    assert pivot.heads[-3:] == ["amount", "difference from January", "% change from January"]
    pivot.open(rows=["month"], values=["amount", "amount~previous:month"], where={"month": [1, 10]})
    pivot.shows(("Total", "8", ""), ("January", "3", ""), ("October", "5", "2"))


def test_the_menus_of_numbers_and_members_ask_on(pivot: Pivot) -> None:
    page = pivot.open(rows=["version"], columns=["month"], values=["amount"]).page
    pivot.table.locator("td", has_text="14").click()
    page.get_by_role("menuitem", name="Why did it change since").click()
    page.get_by_role("menuitem", name="January").click()
    reasons = page.get_by_test_id("change")
    expect(reasons).to_contain_text("January: 3")
    expect(reasons.get_by_role("row", name="pot 7 +7")).to_be_visible()
    page.keyboard.press("Escape")
    pivot.head("plan").click()
    page.get_by_role("menuitem", name="Exclude plan").click()
    pivot.shows(("Total", "10", "10"), ("fact", "10", "10"))
    pivot.table.locator("td").last.click()
    page.get_by_role("menuitem", name="Split by").click()
    page.get_by_role("menuitem", name="item", exact=True).click()
    pivot.shows(("Total", "10"), ("pot", "7"), ("cup", "3"))
    expect(pivot.place("Filters").get_by_role("listitem")).to_have_count(3)


def test_a_filter_has_members_or_a_range(pivot: Pivot) -> None:
    """An error stays in the dialog, and numbers are typed as the table has them."""
    page = pivot.open(rows=["month"], values=["lines"]).page
    page.get_by_role("button", name="Add a filter").click()
    page.get_by_role("menuitem", name="month", exact=True).click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Apply").click()
    expect(dialog.get_by_role("alert")).to_contain_text("Select a member")
    dialog.get_by_label("Search members").fill("1")
    dialog.get_by_role("button", name="Select all matches").click()
    dialog.get_by_role("button", name="Apply").click()
    pivot.shows(("Total", "2"), ("January", "1"), ("October", "1"))
    pivot.place("Filters").get_by_role("button", name="month: January, October").click()
    dialog.get_by_role("radio", name="Range").check()
    expect(dialog.get_by_label("Search members")).to_be_hidden()
    for typed, reason in (("abc", "is not a number"), ("1,5", "is not a number"), ("2.5", "whole numbers only")):
        dialog.get_by_role("textbox", name="From").fill(typed)
        dialog.get_by_role("button", name="Apply").click()
        expect(dialog.get_by_role("alert")).to_contain_text(reason)
    dialog.get_by_role("textbox", name="From").fill("2")
    dialog.get_by_role("textbox", name="to").fill("1,000")
    dialog.get_by_role("button", name="Apply").click()
    pivot.shows(("Total", "5"), ("February", "4"), ("October", "1"))


def test_rows_are_filtered_by_a_measure(pivot: Pivot) -> None:
    """By their value in all columns together; the totals stay."""
    page = pivot.open(rows=["item"], columns=["version"], values=["amount"]).page
    pivot.place("Values").get_by_role("button", name="amount", exact=True).click()
    page.get_by_role("menuitem", name="Filter").click()
    page.get_by_role("textbox", name="From").fill("8")
    page.get_by_role("button", name="Apply").click()
    pivot.shows(("Total", "22", "10", "12"), ("tea", "8", "", "8"))
    expect(pivot.place("Filters")).to_contain_text("amount: from 8")


@pytest.mark.parametrize("width", [390, 800, 1100])
def test_the_menus_show_their_whole_text_in_a_small_window(url: str, page: Page, width: int) -> None:
    page.set_viewport_size({"width": width, "height": 800})
    Pivot(page, url).open(rows=["item"], values=["amount"])
    if width == 390:
        page.get_by_role("button", name="Options").click()
    lacking = """menu => {
        const shown = menu.offsetWidth;
        Object.assign(menu.style, {fieldSizing: "content", maxWidth: "none"});
        return menu.offsetWidth - shown;
    }"""
    assert max(page.get_by_test_id(name).evaluate(lacking) for name in ("top", "charts")) <= 0


def test_a_large_table_has_the_part_that_is_looked_at(others: str, page: Page) -> None:
    """Every cell is where the arrow keys and the scroll bars lead, with its own number."""
    pivot = Pivot(page, others, "large").open(rows=["row"], columns=["part"], values=["amount"])
    expect(pivot.table).to_have_attribute("aria-rowcount", "402")
    assert pivot.table.locator("td").count() < 5_000
    pivot.table.locator('[tabindex="0"]').focus()
    page.keyboard.press("Control+End")
    focused = pivot.table.locator(":focus")
    expect(focused).to_have_text("399,079")
    page.keyboard.press("ArrowLeft")
    page.keyboard.press("ArrowUp")
    expect(focused).to_have_text("398,078")
    page.get_by_test_id("sheet").evaluate("sheet => sheet.scrollTo(0, sheet.scrollHeight / 2)")
    shown = pivot.table.locator("tr[data-line]")
    expect(shown.first).to_contain_text(re.compile(r"^1\d\d"))
    line = shown.nth(30)
    row = int(line.locator("th").inner_text())
    assert line.locator("td").nth(1).inner_text() == f"{row * 1000:,}"
    pivot.open(rows=["row"], values=["amount"])
    expect(pivot.table.locator("tr[data-line]")).to_have_count(401)
    assert pivot.rows[-1] == ["399", f"{399_000 * 80 + 79 * 40:,}"]


def test_members_that_cannot_be_added_up_have_no_total(others: str, page: Page) -> None:
    """Plan and facts of a budget: a table without this level shows the default member alone."""
    pivot = Pivot(page, others, "budget").open(rows=["item"], columns=["version"], values=["amount"])
    pivot.shows(("Total", "10", "12"), ("cup", "3", "4"), ("pot", "7", ""), ("tea", "", "8"))
    assert pivot.heads == ["amount\nitem", "fact", "plan"]
    pivot.open(rows=["version", "item"], values=["amount"])
    pivot.shows(("fact", "10"), ("cup", "3"), ("pot", "7"), ("plan", "12"), ("cup", "4"), ("tea", "8"))
    pivot.open(rows=["item", "version"], values=["amount"])
    assert pivot.rows == [
        ["cup", ""],
        ["fact", "3"],
        ["plan", "4"],
        ["pot", ""],
        ["fact", "7"],
        ["tea", ""],
        ["plan", "8"],
    ]
    pivot.open(rows=["item"], values=["amount"]).shows(("Total", "10"), ("cup", "3"), ("pot", "7"))


def test_members_without_rows_are_shown_on_request(pivot: Pivot) -> None:
    """In rows and in columns, also for months in which nothing at all was sold; a count of nothing is 0."""
    pivot.open(rows=["version", "month"], values=["lines"], where={"item": "cup"})
    pivot.shows(("Total", "3"), ("fact", "2"), ("February", "2"), ("plan", "1"), ("February", "1"))
    pivot.place("Rows").get_by_role("button", name="month", exact=True).click()
    pivot.page.get_by_role("menuitem", name="Show items with no data").click()
    months = [[(month_name[month], count if month == 2 else "0") for month in range(1, 11)] for count in "21"]
    pivot.shows(("Total", "3"), ("fact", "2"), *months[0], ("plan", "1"), *months[1])
    pivot.open(rows=["version"], columns=["month"], values=["lines"], where={"item": "cup"}, all=["month"])
    pivot.shows(*((name, n, "0", n, *"0" * 8) for name, n in (("Total", "3"), ("fact", "2"), ("plan", "1"))))
