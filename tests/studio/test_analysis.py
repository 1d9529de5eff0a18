"""What analysts do on the pivot page, in a real Chromium: follow-up questions, periods, and fields of their own."""

from __future__ import annotations

import csv
import json
import random
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any
from zipfile import ZipFile

import httpx
import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from app_framework.client import connect
from tests.chromium import SIZE, needs_chromium, window
from tests.examples import sample
from tests.studio.actions.accessibility import complaints
from tests.studio.actions.views import save
from tests.studio.orders import MEASURES, ORDERS, Order, between, run_shop
from tests.studio.pivot_page import Pivot

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_shop(tmp_path_factory.mktemp("orders")) as context:
        yield context.addresses["http"]


@pytest.fixture(scope="module")
def shared_page(url: str, shared_page: Page) -> Iterator[Page]:
    """It leaves the node before the node ends, because it would try to connect again."""
    yield shared_page
    shared_page.goto("about:blank")


@pytest.fixture
def pivot(page: Page, url: str) -> Pivot:
    return Pivot(page, url, "orders")


# ---- every follow-up reproduces its number -------------------------------------------------------------------------

LAYOUTS: list[dict[str, Any]] = [
    {"rows": ["cohort"], "columns": ["year"], "values": ["customers"], "where": {"channel": ["web", "shop"]}},
    {"rows": ["year", "month"], "columns": ["region"], "values": ["amount"], "zone": "America/Los_Angeles"},
    {"rows": ["region"], "columns": ["year"], "values": ["orders"], "having": {"orders": {"from": 195}}},
    {"rows": ["shipped_by_month"], "columns": ["channel"], "values": ["amount"], "period": {"range": "last 90 days"}},
    {"rows": ["channel", "month"], "values": ["largest"], "where": {"month": {"relative": "last 45 days"}}},
    {"rows": ["size"], "columns": ["year"], "values": ["cost"], "define": {"size": {"ranges": "amount", "width": 25}}},
]
"""Layouts whose follow-ups were wrong. Further ones are made of their parts."""
LEVELS = ["cohort", "year", "month", "region", "channel", "weekday", "shipped_by_quarter", "date_by_month"]


def make_layout(seed: int) -> dict[str, Any]:
    """Return a layout of the list, or a random one."""
    if seed < len(LAYOUTS):
        return LAYOUTS[seed]
    choice = random.Random(seed)
    levels = choice.sample(LEVELS, choice.randint(2, 3))
    cut = choice.randint(1, len(levels))
    extras = [(name, each[name]) for each in LAYOUTS for name in ("where", "zone", "period") if name in each]
    layout = {"rows": levels[:cut], "columns": levels[cut:], "values": [choice.choice([*MEASURES])]}
    return {name: part for name, part in layout.items() if part} | dict(choice.sample(extras, choice.randint(0, 2)))


class ClickedCell:
    """A cell with a number and a member of every level, in a table that is opened again for each follow-up."""

    def __init__(self, pivot: Pivot, layout: dict[str, Any], seed: int) -> None:
        self.pivot, self.layout = pivot.open(**layout), layout
        depth = len(layout["rows"])
        cells = pivot.table.locator(f"tr:has(th.depth-{depth}) td:not(.total, :empty)")
        self.place = cells.nth(random.Random(seed).randrange(cells.count()))
        self.text = self.place.inner_text()
        self.number = int(self.text.replace(",", ""))

    def choose(self, *choices: str, of: Locator | None = None) -> None:
        """Open the table again, and choose from the menu of the cell."""
        self.pivot.back_to(**self.layout)
        (of or self.place).click()
        self.pivot.choose(*choices)


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(len(LAYOUTS), range(40)))
def test_every_follow_up_reproduces_the_number_of_its_cell(pivot: Pivot, seed: int) -> None:
    layout, page = make_layout(seed), pivot.page
    cell, (measure,) = ClickedCell(pivot, layout, seed), layout["values"]
    levels = [*layout["rows"], *layout.get("columns", ())]

    with page.expect_request("**/drillthrough") as request:
        cell.choose("Show rows")
    asked: Any = request.value.post_data_json
    expect(page.get_by_test_id("rows").locator("tbody tr").first).to_be_visible()
    page.keyboard.press("Escape")
    rows = httpx.post(request.value.url, json=asked | {"limit": len(ORDERS)}, timeout=60).json()["rows"]
    assert MEASURES[measure]([Order(*row) for row in rows]) == cell.number

    members = ["N/A" if member is None else str(member) for member in asked["coordinates"].values()]
    linked = [*csv.DictReader(httpx.get(pivot.copy_data_link(), timeout=60).text.splitlines())]
    assert [row[measure] for row in linked if [row[level] or "N/A" for level in levels] == members] == [
        str(cell.number)
    ]
    shown = pivot.table.locator(f"tr:has(th.depth-{len(layout['rows'])}) td:not(.total, :empty)").all_text_contents()
    assert sorted(row[measure] for row in linked) == sorted(text.replace(",", "") for text in shown)
    head, *lines = pivot.export_csv()
    if "define" in layout:  # ranges are exported by their names
        members[0] = f"{members[0]} \N{EN DASH} {int(members[0]) + 24}".replace("-", "'-", members[0].startswith("-"))
    (line,) = (each for each in lines if each[: len(layout["rows"])] == members[: len(layout["rows"])])
    assert line[head.index(" / ".join(members[len(layout["rows"]) :]) or measure)] == str(cell.number)

    if "cohort" not in levels:  # a proof refuses levels from measures
        with page.expect_download() as download:
            cell.choose("Verify this number")
        with ZipFile(download.value.path()) as proof:
            assert proof.read("number.sql").decode().splitlines()[0].endswith(f": {cell.number}")

    cell.choose()
    if page.get_by_role("menuitem", name="Why did it change").count():
        pivot.choose("Why did it change")
        earlier = page.get_by_role("menuitem").first.locator("small").inner_text().strip()
        pivot.choose("")
        told = page.get_by_test_id("change").locator("strong")
        expect(told.last).to_have_text(cell.text)
        if not page.get_by_text("The later period has only").count():  # else it meets a part of the earlier cell
            expect(told.first).to_have_text(earlier or re.compile("none|0"))
    page.keyboard.press("Escape")

    for choices in (["Keep only"], ["Split by", "customer"]):
        with pivot.changing():
            cell.choose(*choices)
        assert pivot.rows[0][:2] == ["Total", cell.text], choices

    cell.pivot.back_to(**layout)
    row = cell.place.locator("xpath=..")
    name, total = row.locator("th").inner_text(), row.locator("td").first.inner_text()
    cell.choose("Compare with", of=row.locator("th"))
    expect(page.get_by_role("menu", name="Compare").or_(page.get_by_text("no other member"))).to_be_visible()
    if page.get_by_role("menuitem", name=re.compile("^(?!The previous)")).count():
        with pivot.changing():
            page.get_by_role("menuitem", name=re.compile("^(?!The previous)")).first.click()
        assert [name, total] in [each[:2] for each in pivot.rows]
    page.keyboard.press("Escape")


# ---- periods -------------------------------------------------------------------------------------------------------


def compared(measure: str, now: list[Order], before: list[Order]) -> list[str]:
    """Return a sum or a count, the earlier one, their difference, and the same in percent, as the table has them."""
    new, old = (MEASURES[measure](orders) for orders in (now, before))
    percent = f"{(new - old) / abs(old) * (1 + 1e-12):.1%}" if old else ""
    return [f"{new:,}" * bool(now), f"{old:,}" * bool(before), f"{new - old:,}", percent]


@pytest.mark.parametrize("cube", sample(1, ["orders", "columns", "parts"]))
def test_a_month_is_compared_with_the_same_days_of_an_earlier_one(page: Page, url: str, cube: str) -> None:
    """Across the end of a year, however the cube has its dates. The orders end on 4 February."""
    pivot, grain = Pivot(page, url, cube), "date" if cube == "orders" else "day"
    january, december = ("2026-01-01", "2026-01-31"), ("2025-12-01", "2025-12-31")
    pivot.open(rows=["channel"], values=["amount"], period={"range": "last month", "compare": "previous"}).shows(
        ["Total", *compared("amount", between(*january), between(*december))],
        *(
            [name, *compared("amount", between(*january, channel=name), between(*december, channel=name))]
            for name in ("fair", "shop", "web")
        ),
    )
    pivot.open(rows=["year", "month"], values=["amount"], period={"range": "this month", "compare": "year"})
    february = compared("amount", between("2026-02-01", "2026-02-28"), between("2025-02-01", "2025-02-04"))
    pivot.shows(["Total", *february], ["2026", *february], ["February", *february])
    # February lacks the last days of January, which count in the total only.
    pivot.open(rows=[f"{grain}_by_day"], values=["orders"], period={"range": "12 months ago", "compare": "previous"})
    assert pivot.rows[0][2] == str(len(between("2025-01-01", "2025-01-31")))
    assert [row[2] for row in pivot.rows[1:]] == [
        str(len(between(day, day))) for day in (f"2025-01-{number:02}" for number in range(1, 29))
    ]


def test_without_a_range_each_month_is_compared_with_the_one_before(pivot: Pivot) -> None:
    pivot.open(rows=["date_by_month"], values=["customers"], period={"compare": "previous"})
    total, first, *_, january, _ = pivot.rows
    assert (total[2:], first[0], first[2]) == (["", "", ""], "December 2024", "")
    expected = compared("customers", between("2026-01-01", "2026-01-31"), between("2025-12-01", "2025-12-31"))
    assert january == ["January 2026", *expected]


def test_the_earlier_number_has_its_own_rows_and_others(pivot: Pivot) -> None:
    period = {"range": {"from": "2026-01-05", "to": "2026-01-14"}, "compare": "previous"}
    sort = {"by": "orders", "at": [], "descending": True}
    page = pivot.open(rows=["region"], values=["orders"], period=period, top=1, sort=sort).page
    now, before = between("2026-01-05", "2026-01-14"), between("2025-12-26", "2026-01-04")
    _, (best, *_), others = pivot.rows
    rest = ([each for each in orders if (each.region or "N/A") != best] for orders in (now, before))
    assert others == ["Others", *compared("orders", *rest)]
    pivot.table.locator("td").nth(1).click()
    pivot.choose("Show rows")
    expect(page.get_by_test_id("rows").get_by_role("status")).to_have_text(f"{len(before)} rows")
    page.keyboard.press("Escape")
    pivot.table.locator("td").first.click()
    pivot.choose("Why did it change", "The previous period")
    expect(page.get_by_test_id("change").locator("strong")).to_have_text([str(len(before)), str(len(now))])
    page.keyboard.press("Escape")


def test_a_running_total_runs_along_the_date_of_the_table(pivot: Pivot) -> None:
    pivot.open(rows=["shipped_by_quarter"], values=["orders"])
    with pivot.changing():
        pivot.choose_for_value("orders", "Add running total")
    counts = [[int(text) for text in row[1:]] for row in pivot.rows[1:]]
    assert [total for _, total in counts] == [sum(each for each, _ in counts[: at + 1]) for at in range(len(counts))]
    assert pivot.heads[-1] == "running total (shipped)"


def test_a_loss_that_shrinks_is_a_rise(pivot: Pivot) -> None:
    amounts = {day: MEASURES["amount"](between(day, day)) for day in sorted({str(each.sold.date()) for each in ORDERS})}
    loss, gain = min(amounts, key=amounts.__getitem__), max(amounts, key=amounts.__getitem__)
    change = f"amount~change:{json.dumps({'date': loss})}"
    pivot.open(rows=["date"], values=["amount", change], where={"date": [loss, gain]})
    expected = compared("amount", between(gain, gain), between(loss, loss))
    assert amounts[loss] < 0
    assert [expected[0], expected[3]] in [row[1:] for row in pivot.rows]


# ---- four tasks ----------------------------------------------------------------------------------------------------


def test_a_monday_report_for_last_week(pivot: Pivot) -> None:
    """The view keeps its period in words. The orders end on Wednesday, and so does the earlier week."""
    page = pivot.open(rows=["channel"], values=["amount"]).page
    page.get_by_label("Period", exact=True).select_option("Last week")
    page.get_by_label("Compare with").select_option("vs. previous period")
    week, before = ("2026-02-02", "2026-02-08"), ("2026-01-26", "2026-01-28")
    rows = [
        [name, *compared("amount", between(*week, **members), between(*before, **members))]
        for name, members in [("Total", {}), ("shop", {"channel": "shop"}), ("web", {"channel": "web"})]
    ]
    pivot.shows(*rows)
    save(pivot, "Monday report")
    pivot.open(values=["orders"])
    page.get_by_role("button", name="Views").click()
    pivot.choose("Monday report")
    pivot.shows(*rows)
    expect(page.get_by_test_id("answered")).to_contain_text("last week: 2026-02-02 to 2026-02-08")
    with pivot.changing():
        page.get_by_label("Time grain").select_option("By day")
    assert pivot.rows[1] == [
        "02/02/2026",
        *compared("amount", between(week[0], week[0]), between(before[0], before[0])),
    ]


def test_a_margin_is_typed_as_a_formula(pivot: Pivot) -> None:
    """With completion and the node's messages. The link keeps it, and its total is not a sum of ratios."""
    page = pivot.open(rows=["channel"], values=["amount"]).page
    page.get_by_role("button", name="New measure").click()
    dialog = page.get_by_role("dialog", name="New measure")
    dialog.get_by_label("Name").fill("Margin, net")
    formula = dialog.get_by_label("Formula")
    formula.fill("amont / 2")
    expect(dialog.get_by_role("status")).to_contain_text(re.compile("amont.*amount"))
    formula.fill("=(SUM(Amount) - cos")
    formula.press("Enter")
    formula.press_sequentially(") / [amount]")
    dialog.get_by_label("Format").select_option("Percent")

    def margin(**members: str) -> str:
        orders = between("2000", "2100", **members)
        return f"{1 - MEASURES['cost'](orders) / MEASURES['amount'](orders):.1%}"

    expect(dialog.get_by_role("status")).to_have_text(f"Total: {margin()}")
    assert complaints(page) == {}
    with pivot.changing():
        dialog.get_by_role("button", name="Add").click()
    page.reload()
    expect(pivot.table.locator("tbody td:last-child")).to_have_text(
        [margin(), *(margin(channel=name) for name in ("fair", "shop", "web"))]
    )
    assert httpx.get(pivot.copy_data_link(), timeout=60).text.startswith('channel,amount,"Margin, net"')
    pivot.choose_for_value("Margin, net")
    expect(page.get_by_role("menuitem", name="% of")).to_have_count(0)
    pivot.choose("Edit")
    page.get_by_role("dialog").get_by_label("Name").fill("Profit")
    page.get_by_role("dialog").get_by_label("Formula").fill("amount - cost")
    page.get_by_role("dialog").get_by_role("button", name="Save").click()
    pivot.choose_for_value("Profit", "Add % of total")
    expect(pivot.table.locator("tbody td:last-child").first).to_have_text("100.0%")


def test_this_january_against_last_january(pivot: Pivot) -> None:
    """And against the December before it, although a filter keeps only this year."""
    january = between("2026-01-01", "2026-01-31")
    for name, days in [("January 2025", ("2025-01-01", "2025-01-31")), ("December 2025", ("2025-12-01", "2025-12-31"))]:
        pivot.open(rows=["year", "month"], values=["amount"], where={"year": 2026})
        pivot.head("January").click()
        with pivot.changing():
            pivot.choose("Compare with", name)
        now, before, *change = compared("amount", january, between(*days))
        assert [row[:2] for row in pivot.rows[1:]] == [
            *(["2025", before], [name.split()[0], before]),
            *(["2026", now], ["January", now]),
        ]
        assert (pivot.rows[-1][2:], pivot.heads[-1]) == (change, f"% change from {name}")
    head, _, last = csv.reader(httpx.get(pivot.copy_data_link(), timeout=60).text.splitlines())
    assert (head[3], last[3]) == ("amount (difference from December 2025)", change[0].replace(",", ""))


def test_a_cohort_table_with_retention_in_percent(pivot: Pivot) -> None:
    page = pivot.open(rows=["cohort"], columns=["year"], values=["customers"]).page
    pivot.choose_for_value("customers", "Add retention")
    pivot.place("Values").get_by_role("button", name="Remove customers from").click()
    pivot.choose_for_value("customers, % of row total", "Show color scale")
    years = {year: {each.customer for each in ORDERS if each.year == year} for year in (2024, 2025, 2026)}
    cohort = years[2025] - years[2024]
    line = pivot.table.locator("tbody tr").filter(has_text=re.compile("^2025"))
    expect(line.locator("td")).to_have_text(["100.0%", "", "100.0%", f"{len(cohort & years[2026]) / len(cohort):.1%}"])
    page.reload()
    colors = line.locator("td.scale").evaluate_all  # the totals have none
    expect(line.locator("td.scale")).to_have_count(2)
    assert len({*colors("cells => cells.map((cell) => getComputedStyle(cell).backgroundColor)")}) == 2
    assert complaints(page) == {}


# ---- more questions without a change of the model ------------------------------------------------------------------


def test_the_values_of_a_measure_are_grouped_into_ranges(pivot: Pivot) -> None:
    page = pivot.open(values=["orders"]).page
    page.get_by_role("button", name="New ranges").click()
    pivot.choose("amount")
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_label("Size of each range")).to_have_value("10")
    dialog.get_by_label("Custom ranges").check()
    dialog.get_by_label("Ranges start at").fill("50, 0")
    assert complaints(page) == {}
    dialog.get_by_role("button", name="Add").click()
    counts = Counter((each.amount >= 0) + (each.amount >= 50) for each in ORDERS)
    names = ["< 0", "0 \N{EN DASH} 49", "\N{GREATER-THAN OR EQUAL TO} 50"]
    pivot.shows(("Total", str(len(ORDERS))), *((name, str(counts[at])) for at, name in enumerate(names)))


def test_only_measures_that_add_up_have_shares(pivot: Pivot) -> None:
    formulas = {"2 * (amount - cost) / 3": 1, "-coalesce(cost, 0) + amount": 1, "amount + 1": 0, "1 / amount": 0}
    formulas |= {"amount * cost": 0, "amount - largest": 0, "abs(amount)": 0}
    define = {f"f{at}": {"formula": formula} for at, formula in enumerate(formulas)}
    page = pivot.open(rows=["channel"], values=[*define, "customers"], define=define).page
    for name, count in zip([*define, "customers"], [*formulas.values(), 0], strict=True):
        pivot.choose_for_value(name)
        assert page.get_by_role("menuitem", name="Add % of total").count() == count, define.get(name)
        page.keyboard.press("Escape")


def test_every_search_asks_the_cube_and_a_list_can_be_pasted(page: Page, url: str) -> None:
    pivot = Pivot(page, url, "many").open(values=["rows"])
    page.get_by_role("button", name="Add a filter").click()
    pivot.choose("code")
    search = page.get_by_label("Search members")
    for typed in ("C2500", "2900"):
        search.fill(typed)
        expect(page.get_by_role("list", name="Members")).to_have_text(f"C{typed[-4:]}")
    page.evaluate("navigator.clipboard.writeText('c0001\\r\\nC2999\\r\\nO\\'Neil\\r\\n')")
    search.press("Control+V")
    expect(page.get_by_role("dialog").get_by_role("status")).to_have_text("2 selected. Not found: O'Neil.")
    page.get_by_role("button", name="Apply").click()
    pivot.shows(("Total", "2"))


def test_a_branch_is_chosen_and_kept_in_the_link(pivot: Pivot, url: str) -> None:
    httpx.post(f"{url}/database/branches", json={"name": "no-fairs"}, timeout=60).raise_for_status()
    deletion = {"where": {"channel": "fair"}}
    httpx.post(f"{url}/database/tables/orders/delete?branch=no-fairs", json=deletion, timeout=60).raise_for_status()
    left, page = str(sum(each.channel != "fair" for each in ORDERS)), pivot.page
    page.goto(f"{pivot.url}?branch=no-fairs#values=orders")
    pivot.shows(("Total", left))
    assert page.url == f"{pivot.url}#values=orders&branch=no-fairs"
    expect(page.get_by_label("Branch", exact=True)).to_have_value("no-fairs")
    pivot.table.locator("td").click()
    pivot.choose("Show rows")
    expect(page.get_by_test_id("rows").get_by_role("status")).to_contain_text(f"of {left} rows")
    page.keyboard.press("Escape")
    page.get_by_label("Branch", exact=True).select_option("Branch: master")
    pivot.shows(("Total", str(len(ORDERS))))


def test_branches_stand_side_by_side_with_their_difference_from_master(pivot: Pivot, url: str) -> None:
    counts, page = Counter(each.channel for each in ORDERS), pivot.page

    def list_rows(*closed: str) -> list[tuple[str, ...]]:
        lines = [("Total", len(ORDERS), sum(counts[each] for each in closed))]
        lines += [(name, count, count * (name in closed)) for name, count in sorted(counts.items())]
        return [(name, str(count), str(count - lost or ""), str(-lost)) for name, count, lost in lines]

    with connect(url) as client:
        cube = client.cubes["orders"]
        cube.create_branch("closing", follow=True)
        cube.delete("orders", {"channel": "fair"}, branch="closing")
        page.goto("about:blank")
        pivot.open(rows=["channel"], columns=["@branch"], values=["orders"], where={"@branch": {"not": ["no-fairs"]}})
        pivot.choose_for_value("orders")
        pivot.choose("Add difference from master")
        pivot.shows(*list_rows("fair"))
        cube.delete("orders", {"channel": "web"}, branch="closing")
        pivot.shows(*list_rows("fair", "web"))
        pivot.table.locator("td").nth(1).click()
        pivot.choose("Show rows")
        expect(page.get_by_test_id("rows").get_by_role("status")).to_contain_text(f"{counts['shop']} rows")
        page.keyboard.press("Escape")
        cube.delete_branch("closing")
        pivot.shows(*(row[:2] for row in list_rows()))


def test_every_cell_is_printed_within_the_width_of_the_paper(pivot: Pivot) -> None:
    page = pivot.open(rows=["customer"], columns=["date_by_month"], values=["amount", "orders"]).page
    page.set_viewport_size({"width": 700, "height": 800})
    page.emulate_media(media="print")
    try:
        printed = page.get_by_test_id("printed")
        expect(printed.locator("td")).to_have_count((MEASURES["customers"](ORDERS) + 1) * 16 * 2)
        assert printed.locator("table").count() > 1
        assert page.evaluate("document.documentElement.scrollWidth") <= 700
        expect(page.get_by_role("button")).to_have_count(0)
    finally:
        page.emulate_media(media="screen")
        page.set_viewport_size(SIZE)  # type: ignore[arg-type]


def test_month_and_weekday_names_are_in_the_language_of_the_reader(chromium: Browser, url: str) -> None:
    with window(chromium, locale="de-DE") as page:
        where = {"date": "2025-03-03"}
        pivot = Pivot(page, url, "orders").open(rows=["month", "weekday"], values=["orders"], where=where)
        assert [row[0] for row in pivot.rows] == ["Total", "März", "Montag"]
