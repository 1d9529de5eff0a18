"""What people do with a cube, by mouse, with the keyboard and on a phone.

`make test` does each task in one way, and leaves the mouse to `test_browser.py` and `test_views.py`. `make acceptance`
does it in the other ways.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from zipfile import ZipFile

import duckdb
import pytest
from playwright.sync_api import Browser, Locator, Page, expect
from python_calamine import load_workbook

from app_framework.documents.autoconfigure import DocumentsAutoConfiguration
from app_framework.testing import ContextRunner
from tests.chromium import needs_chromium, window
from tests.examples import sample
from tests.studio.pivot_page import Pivot
from tests.studio.shop import AUTO

pytestmark = [pytest.mark.browser, needs_chromium]
MODEL = """
database: {tables: {flights: {source: {csv: flights.csv}}}}
schemas:
  Ops:
    base: flights
    cubes:
      flights:
        dimensions: {Airline: [airline], Time: [month], Airport: [airport]}
        measures:
          flights: {count: "*"}
          delay: {avg: delay, format: "0.0"}
          planes: {count_distinct: plane}
"""
ROWS = [
    (f"Air {airline}", month, airport, 10 * month + airline, f"N{(airline + month) % 5}")
    for airline in range(1, 8)
    for month in (1, 2, 7)
    for airport in ("EWR", "JFK", "LGA")[: 1 + airline % 3]
]
PHONE = {"viewport": {"width": 390, "height": 844}, "has_touch": True, "is_mobile": True}


class Person:
    """Somebody who uses a page in one way.

    Args:
        page: the window.
        url: the URL of the node.
        way: mouse, keyboard or phone.
    """

    def __init__(self, page: Page, url: str, way: str) -> None:
        self.page = page
        self.pivot = Pivot(page, url, "flights")
        self.url = url
        self.way = way

    def use(self, place: Locator) -> None:
        """Click, tap or press Enter."""
        if self.way == "phone":
            place.tap()
        elif self.way == "keyboard":
            self._press(place)
        else:
            place.click()

    def _press(self, place: Locator) -> None:
        """Press Enter. The arrow keys lead to a cell of the table."""
        cell = place.evaluate("each => [Number(each.closest('[data-line]')?.dataset.line ?? -1), each.cellIndex]")
        if cell[0] < 0:
            expect(place).to_be_enabled()  # a click waits for that by itself
            place.press("Enter")
            return
        self.pivot.table.locator('[tabindex="0"]').focus()
        for key in ("Control+Home", *["ArrowDown"] * cell[0], *["ArrowRight"] * cell[1], "Enter"):
            self.page.keyboard.press(key)

    def button(self, name: str) -> None:
        """Use a button."""
        self.use(self.page.get_by_role("button", name=name, exact=True))

    def choose(self, *names: str) -> None:
        """Use a button, and then a choice of each menu that opens."""
        first, *others = names
        self.button(first)
        self.choice(*others)

    def choice(self, *names: str) -> None:
        """Use a choice of each menu."""
        for name in names:
            self.use(self.page.get_by_role("menuitem").filter(has=self.page.get_by_text(name, exact=True)))

    def fields(self) -> None:
        """Show the fields, which a phone hides."""
        if self.way == "phone":
            self.button("Fields")

    def options(self) -> None:
        """Show the controls that a phone folds."""
        if self.way == "phone" and self.page.get_by_test_id("top").is_hidden():
            self.button("Options")

    def save(self, name: str) -> None:
        """Save the table as a view."""
        self.choose("Views", "Save this view\N{HORIZONTAL ELLIPSIS}")
        self.page.get_by_label("Enter its name").fill(name)
        self.use(self.page.get_by_role("dialog").get_by_role("button", name="Save"))
        expect(self.page.get_by_test_id("told")).to_contain_text(name)


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    folder: Path = tmp_path_factory.mktemp("ops")
    lines = "".join(f"{','.join(map(str, row))}\n" for row in ROWS)
    (folder / "flights.csv").write_text(f"airline,month,airport,delay,plane\n{lines}")
    runner = ContextRunner([*AUTO, DocumentsAutoConfiguration]).directory(folder).yaml(MODEL)
    with runner.properties({"server.port": 0, "app.data-dir": folder / "data"}).run() as context:
        yield context.addresses["http"]


ON_A_PHONE = pytest.mark.parametrize("person", sample(1, ["phone", "keyboard", "mouse"]), indirect=True)
WITH_THE_KEYBOARD = pytest.mark.parametrize("person", sample(1, ["keyboard", "phone", "mouse"]), indirect=True)


@pytest.fixture(scope="module")
def person(request: pytest.FixtureRequest, chromium: Browser, url: str) -> Iterator[Person]:
    with window(chromium, **(PHONE if request.param == "phone" else {})) as page:
        yield Person(page, url, request.param)


def planes(**members: object) -> str:
    """Return the number of different planes of some rows."""
    names = ("airline", "month", "airport", "delay")
    kept = [row for row in ROWS if all(row[names.index(name)] == member for name, member in members.items())]
    return str(len({plane for *_, plane in kept}))


@ON_A_PHONE
def test_delays_by_airline_and_month(person: Person) -> None:
    person.pivot.open(values=["delay"])
    person.fields()
    person.use(person.pivot.field("airline"))
    person.choose("Where to put month", "Add to columns")
    # Air 1 was 11, 21 and 71 minutes late.
    expect(person.pivot.table.locator("tbody tr").nth(1)).to_have_text("Air 134.311.021.071.0")


@WITH_THE_KEYBOARD
def test_the_top_five_with_the_others(person: Person) -> None:
    """Planes of several airlines count once."""
    person.pivot.open(rows=["airline"], values=["planes", "flights"])
    person.options()
    person.page.get_by_test_id("top").select_option("Top 5")
    others = person.pivot.table.locator("tbody tr").last
    expect(others).to_contain_text("Others")
    shown = {row[0] for row in person.pivot.rows}
    left = {plane for airline, *_, plane in ROWS if airline not in shown}
    assert person.pivot.rows[-1][1] == str(len(left))


@WITH_THE_KEYBOARD
def test_the_share_of_each_airport(person: Person) -> None:
    person.pivot.open(rows=["airport"], values=["flights"])
    person.fields()
    person.use(person.pivot.place("Values").get_by_role("button", name="flights", exact=True))
    person.choice("Add % of total")
    share = sum(row[2] == "EWR" for row in ROWS) / len(ROWS)
    expect(person.pivot.table.locator("tbody tr").nth(1)).to_contain_text(f"{share:.1%}")


@WITH_THE_KEYBOARD
def test_two_months_are_compared(person: Person) -> None:
    person.pivot.open(rows=["month"], values=["planes"])
    person.use(person.pivot.head("July"))
    person.choice("Compare with\N{HORIZONTAL ELLIPSIS}", "January")
    expect(person.pivot.table.locator("tbody tr")).to_have_count(3)
    difference = int(planes(month=7)) - int(planes(month=1))
    assert person.pivot.rows[-1][:3] == ["July", planes(month=7), str(difference)]
    person.use(person.pivot.head("July"))
    person.choice("Keep only July")
    expect(person.pivot.table.locator("tbody tr")).to_have_count(2)
    assert person.pivot.rows[-1][:3] == ["July", planes(month=7), str(difference)]


@ON_A_PHONE
def test_one_month_is_left_out(person: Person) -> None:
    """A finger opens the menu of a heading, and the other ways have a right button or a key for it."""
    person.pivot.open(rows=["airline"], columns=["month"], values=["planes"])
    month = person.pivot.head("February")
    if person.way == "phone":
        month.tap()
        person.choice("Sort by this column")
        expect(month).to_have_attribute("aria-sort", "descending")
        month.tap()
    elif person.way == "keyboard":
        person.pivot.table.locator('[tabindex="0"]').focus()
        for key in ("Control+Home", "ArrowUp", "ArrowRight", "ArrowRight", "ArrowRight", "Shift+F10"):
            person.page.keyboard.press(key)
    else:
        month.click(button="right")
    person.choice("Exclude February")
    expect(month).to_have_count(0)
    assert person.pivot.heads[1:] == ["Total", "January", "July"]


@WITH_THE_KEYBOARD
def test_a_number_is_kept_and_proved(person: Person, tmp_path: Path) -> None:
    """Any DuckDB computes it from the saved rows."""
    person.pivot.open(rows=["airline"], columns=["month"], values=["planes"])
    number = person.pivot.table.locator("tbody tr").last.locator("td").last
    person.use(number)
    person.choice("Keep only Air 7, July")
    expect(person.pivot.table.locator("tbody tr")).to_have_count(2)
    assert person.pivot.rows[-1] == ["Air 7", planes(airline="Air 7", month=7), planes(airline="Air 7", month=7)]
    person.use(number)
    with person.page.expect_download() as download:
        person.choice("Verify this number")
    with ZipFile(download.value.path()) as proof:
        proof.extractall(tmp_path)
    with duckdb.connect(config={"file_search_path": str(tmp_path)}) as connection:
        found = connection.execute((tmp_path / "number.sql").read_text()).fetchall()
    assert [str(value) for (value,) in found] == [planes(airline="Air 7", month=7)]


@ON_A_PHONE
def test_why_a_number_is_high(person: Person) -> None:
    person.pivot.open(rows=["airport"], columns=["month"], values=["delay"])
    person.use(person.pivot.table.locator("tbody tr").first.locator("td").last)
    person.choice("Why did it change since\N{HORIZONTAL ELLIPSIS}", "January")
    expect(person.page.get_by_test_id("change").get_by_role("row", name=re.compile("EWR"))).to_be_visible()
    person.button("Close")
    person.use(person.pivot.table.locator("tbody tr").first.locator("td").last)
    person.choice("Split by\N{HORIZONTAL ELLIPSIS}", "airline")
    expect(person.pivot.table.locator("tbody tr").nth(1)).to_have_text("Air 777.0")


@ON_A_PHONE
def test_a_chart_for_a_slide(person: Person) -> None:
    person.pivot.open(rows=["airline"], values=["delay"])
    person.options()
    person.page.get_by_test_id("charts").select_option("Bars")
    expect(person.page.get_by_test_id("chart").get_by_role("img")).to_be_visible()
    with person.page.expect_download() as download:
        person.choose("Export", "Chart as PNG")
    assert download.value.path().stat().st_size > 5_000


@WITH_THE_KEYBOARD
def test_a_table_for_excel(person: Person) -> None:
    person.pivot.open(rows=["airline"], columns=["month"], values=["planes"])
    with person.page.expect_download() as download:
        person.choose("Export", "Table for Excel")
    lines = load_workbook(download.value.path()).get_sheet_by_index(0, load_merged_cells=False).to_python()
    assert [lines[0], lines[1][:2]] == [["airline", "Total", "1", "2", "7"], ["Total", int(planes())]]


@WITH_THE_KEYBOARD
def test_a_link(person: Person) -> None:
    page = person.pivot.open(rows=["airport"], values=["flights"]).page
    person.options()
    person.button("Copy link")
    expect(page.get_by_test_id("told")).to_contain_text("copied")
    assert page.evaluate("navigator.clipboard.readText()") == page.url


@ON_A_PHONE
def test_a_saved_view_with_a_filter(person: Person) -> None:
    """The start page leads to it."""
    person.pivot.open(rows=["airport"], values=["flights"])
    person.fields()
    person.choose("Add a filter", "month")
    person.page.get_by_role("checkbox", name="July").press("Space")
    person.button("Apply")
    person.save(f"July {person.way}")
    person.page.goto(f"{person.url}/studio")
    person.use(person.page.get_by_role("link", name=f"July {person.way}"))
    expect(person.pivot.place("Filters")).to_contain_text("month: July")
    expect(person.page.get_by_test_id("view")).to_contain_text(f"July {person.way}")


@WITH_THE_KEYBOARD
def test_several_views_with_one_filter(person: Person) -> None:
    names = [f"{level} {person.way}" for level in ("airline", "airport")]
    for name in names:
        person.pivot.open(rows=[name.split()[0]], values=["flights"])
        person.save(name)
    person.choose("Views", "Dashboards")
    for name in names:
        person.choose("Add a view", f"{name} (flights)")
    person.choose("Add a filter", "month")
    person.page.get_by_role("checkbox", name="July").check()
    person.button("Apply")
    count = str(sum(month == 7 for _, month, *_ in ROWS))
    for card in person.page.get_by_role("article").all():
        expect(card.locator("tbody tr").first).to_contain_text(f"Total{count}")
