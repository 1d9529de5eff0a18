"""Dashboards in Chromium. `test_views.py` has those that are made of saved views."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Browser, Page, expect

from tests.chromium import needs_chromium, window
from tests.studio.actions.dashboards import card, choose, open_dashboard
from tests.studio.store import SALES, run_node, run_store

pytestmark = [pytest.mark.browser, needs_chromium]


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_store(tmp_path_factory.mktemp("store")) as url:
        view = {"Name": "By item, 2025/I", "Cube": "sales", "Layout": '#rows=item&values=amount&where={"year":2025}'}
        httpx.post(f"{url}/studio/views", timeout=60).raise_for_status()
        document = {**view, "@metadata": {"@collection": "Views"}}
        httpx.put(f"{url}/databases/Studio/docs/views/sales/old", json=document, timeout=60).raise_for_status()
        yield url


@pytest.fixture(scope="module")
def page(chromium: Browser, url: str) -> Iterator[Page]:
    with window(chromium) as page:
        yield page


@pytest.mark.slow
def test_a_dashboard_is_built_named_found_again_and_deleted(page: Page, url: str) -> None:
    name = "Monday <b>& more/less"
    page.goto(f"{url}/studio/dashboards")
    choose(page, "Add a view", "By item, 2025/I (sales)")
    page.get_by_role("button", name="Add a key figure").click()
    page.get_by_label("Measure").select_option("profit")
    page.get_by_role("button", name="Add", exact=True).click()
    choose(page, "Options of By item", "Show as chart")
    choose(page, "Add a filter", "channel")
    page.get_by_role("checkbox", name="web").check()
    page.get_by_role("button", name="Apply").click()
    page.get_by_role("button", name="Save", exact=True).click()
    page.get_by_role("dialog").get_by_role("textbox").fill(name)
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", level=1)).to_have_text(name)

    page.goto("about:blank")
    page.goto(f"{url}/studio/dashboards")
    page.get_by_role("link", name=name).click()
    profit = sum(sale.profit for sale in SALES if sale.channel == "web")
    expect(card(page, "profit").get_by_test_id("number")).to_have_text(f"{profit:,}")
    expect(page.get_by_role("article").get_by_role("heading")).to_have_text(["profit", "By item, 2025/I"])
    expect(card(page, "By item, 2025/I").locator(".point")).to_have_count(4)
    expect(card(page, "By item, 2025/I")).to_contain_text("year: 2025")
    expect(page.get_by_role("button", name="Save", exact=True)).to_be_disabled()
    choose(page, "Options of profit", "Move right")
    expect(page.get_by_role("button", name="Save", exact=True)).to_be_enabled()
    choose(page, "More", "Delete this dashboard")
    expect(page.get_by_test_id("told")).to_contain_text("deleted")
    expect(page.get_by_role("link", name=name)).to_have_count(0)


def test_a_reload_shows_the_changes_of_a_colleague(page: Page, chromium: Browser, url: str) -> None:
    def change(person: Page, choice: str) -> None:
        choose(person, "Options of A", choice)
        person.get_by_role("button", name="Save", exact=True).click()

    open_dashboard(page, url, cards=[{"cube": "timeless", "title": "A", "layout": "#values=lines"}])
    page.get_by_role("button", name="Save", exact=True).click()
    page.get_by_label("Enter its name").fill("Shared")
    page.keyboard.press("Enter")
    expect(page.get_by_test_id("told")).to_contain_text("Saved")
    with window(chromium) as theirs:
        open_dashboard(theirs, url, name="Shared")
        change(theirs, "Make wider")
        expect(theirs.get_by_test_id("told")).to_contain_text("Saved")
        page.reload()
        expect(card(page, "A")).to_have_attribute("data-wide", "true")
        change(page, "Show as key figure")
        expect(page.get_by_test_id("told")).to_contain_text("Saved")
        choose(theirs, "Options of A", "Make narrower")
        theirs.reload()
        theirs.get_by_role("button", name="Save", exact=True).click()
        expect(theirs.get_by_role("button", name="Replace it")).to_be_visible()


def test_a_missing_view_leaves_the_other_cards_alone(page: Page, url: str) -> None:
    cards = [{"cube": "sales", "view": name} for name in ("By item, 2025/I", "Gone")]
    open_dashboard(page, url, cards=cards, where={"year": 2024})
    total = sum(sale.amount for sale in SALES if sale.day.year == 2024)
    expect(card(page, "By item, 2025/I").locator("tbody tr").first).to_contain_text(f"Total{total:,}")
    expect(card(page, "Gone")).to_contain_text("has been deleted")


def test_a_card_says_which_shared_filters_its_cube_lacks(page: Page, url: str) -> None:
    cards = [
        {"cube": cube, "title": measure, "layout": f"#values={measure}", "as": "figure"}
        for cube, measure in (("sales", "amount"), ("timeless", "lines"))
    ]
    period = {"range": "last month as of latest data"}
    open_dashboard(page, url, cards=cards, where={"item": "cup", "channel": "web"}, period=period)
    cups = [sale for sale in SALES if sale.item == "cup"]
    total = sum(sale.amount for sale in cups if sale.channel == "web" and f"{sale.day:%Y-%m}" == "2025-12")
    expect(page.get_by_test_id("number")).to_have_text([f"{total:,}", f"{len(cups):,}"])
    expect(card(page, "lines")).to_contain_text("Not filtered by channel or the period")


@pytest.mark.slow
def test_cards_with_different_periods_each_name_their_own(page: Page, tmp_path: Path) -> None:
    (tmp_path / "orders.csv").write_text("day\n2025-01-01\n2025-02-10\n2025-03-10\n2025-03-11\n2025-04-10\n")
    (tmp_path / "returns.csv").write_text("day\n2025-01-01\n2025-02-10\n2025-03-10\n")
    names = ("orders", "returns")
    model = {"dimensions": {"Time": ["day"]}, "measures": {"lines": {"count": "*"}}}
    settings = {
        "database": {"tables": {name: {"source": {"csv": f"{name}.csv"}} for name in names}},
        "schemas": {name: {"base": name, "cubes": {name: model}} for name in names},
    }
    (tmp_path / "application.yml").write_text(json.dumps(settings))
    cards = [{"cube": name, "title": name, "layout": "#values=lines", "as": "figure"} for name in names]
    with run_node(tmp_path) as url:
        open_dashboard(page, url, cards=cards, period={"range": "last month as of latest data", "compare": "previous"})
        expect(page.get_by_test_id("number")).to_have_text(["2", "1"])
        expect(page.get_by_test_id("days")).to_have_text([re.compile("^Mar.* vs. Feb"), re.compile("^Feb.* vs. Jan")])
        expect(page.get_by_test_id("dates")).to_have_text("The dates differ between cards.")
        choose(page, "Options of orders", "Remove")
        expect(page.get_by_test_id("dates")).to_have_text(re.compile("^Feb[^;]* vs. Jan[^;]*$"))
        expect(page.get_by_test_id("days")).to_be_hidden()
        page.goto("about:blank")


@pytest.mark.slow
def test_an_overview_becomes_a_dashboard(page: Page, url: str) -> None:
    page.goto(f"{url}/studio/cubes/sales/overview")
    page.get_by_role("button", name="pot").click()
    choose(page, "More", "Turn into a dashboard")
    total = sum(sale.amount for sale in SALES if sale.item == "pot")
    expect(card(page, "amount").get_by_test_id("number")).to_have_text(f"{total:,}")
    expect(page.get_by_role("article")).to_have_count(7)


def test_a_printed_dashboard_has_every_row_and_no_buttons(page: Page, url: str) -> None:
    cards = [{"cube": "sales", "title": "Customers", "layout": "#rows=customer&values=amount", "as": "both"}]
    open_dashboard(page, url, cards=cards)
    expect(card(page, "Customers").locator(".point")).to_have_count(40)
    page.emulate_media(media="print")
    try:
        expect(page.get_by_role("button")).to_have_count(0)
        hidden = "place => place.scrollHeight - place.clientHeight"
        assert card(page, "Customers").evaluate(hidden) <= 1
        expect(card(page, "Customers").locator("tbody tr:visible")).to_have_count(41)
    finally:
        page.emulate_media(media="screen")


def test_cards_with_the_same_filters_follow_new_rows_through_one_connection(page: Page, url: str) -> None:
    sockets: list[str] = []
    page.goto("about:blank")
    page.on("websocket", lambda socket: sockets.append(socket.url))
    cards = [{"cube": "timeless", "title": title, "layout": "#values=lines", "as": "figure"} for title in "ABC"]
    open_dashboard(page, url, cards=cards)
    expect(page.get_by_test_id("number")).to_have_text([f"{len(SALES):,}"] * 3)
    row = {**SALES[0]._asdict(), "day": "2024-01-10", "item": "pot", "amount": 0, "profit": 0}  # it changes no sum
    assert page.request.post(f"{url}/database/tables/sales/rows", data=[row]).ok
    expect(page.get_by_test_id("number")).to_have_text([f"{len(SALES) + 1:,}"] * 3)
    assert len(sockets) == 1


@pytest.mark.parametrize("display", ["figure", "table"])
def test_a_compared_card_names_a_measure_that_its_cube_lacks(page: Page, url: str, display: str) -> None:
    period = {"range": {"from": "2025-04-01", "to": "2025-06-30"}, "compare": "previous"}
    layout = f"#values=amuont&period={json.dumps(period)}"
    open_dashboard(page, url, cards=[{"cube": "sales", "title": display, "layout": layout, "as": display}])
    expect(card(page, display)).to_contain_text("has no measure 'amuont'")


def test_a_key_figure_says_that_a_filter_by_month_moves_with_the_period(page: Page, url: str) -> None:
    filters = {"May": {"month": [5]}, "Web": {"channel": ["web"]}}
    cards = [
        {"cube": "sales", "title": title, "layout": f"#values=amount&where={json.dumps(where)}", "as": "figure"}
        for title, where in filters.items()
    ]
    period = {"range": {"from": "2025-04-01", "to": "2025-06-30"}, "compare": "previous"}
    open_dashboard(page, url, cards=cards, period=period)
    february = sum(sale.amount for sale in SALES if f"{sale.day:%Y-%m}" == "2025-02")
    expect(card(page, "May").get_by_test_id("change")).to_contain_text(f"vs. {february:,}")
    expect(card(page, "May")).to_contain_text("The filter by month moves with the period")
    expect(card(page, "Web").get_by_test_id("change")).to_contain_text("vs.")
    expect(card(page, "Web")).not_to_contain_text("moves")
    open_dashboard(page, url, cards=cards, period=period | {"compare": "year"})
    may = sum(sale.amount for sale in SALES if f"{sale.day:%Y-%m}" == "2024-05")
    expect(card(page, "May").get_by_test_id("change")).to_contain_text(f"vs. {may:,}")
    expect(card(page, "May")).not_to_contain_text("moves")


def test_a_card_names_a_comparison_that_is_not_that_of_the_dashboard(page: Page, url: str) -> None:
    february = {"range": {"from": "2025-02-01", "to": "2025-02-28"}}
    periods = {"Own": february | {"compare": "year"}, "Same": february | {"compare": "previous"}, "None": february}
    cards = [
        {"cube": "sales", "title": title, "as": "figure", "layout": f"#values=amount&period={json.dumps(period)}"}
        for title, period in periods.items()
    ]
    open_dashboard(page, url, cards=cards, period={"compare": "previous"})
    expect(page.get_by_test_id("change")).to_contain_text(["vs."] * 3)
    marked = page.get_by_role("article").filter(has_text="vs. previous")
    expect(marked.get_by_role("heading")).to_have_text(["Own"])
    expect(marked).to_contain_text("vs. previous year")
    open_dashboard(page, url, cards=cards[:1], period={"range": "2025-03-01 to 2025-03-31", "compare": "previous"})
    expect(page.get_by_test_id("dates")).to_have_text(re.compile(r"^Mar 1\s.\s31, 2025$"))


def test_a_card_says_when_it_shows_only_a_default_member(page: Page, url: str) -> None:
    layouts = {
        "Figure": ("figure", "#values=amount"),
        "Figure of rows": ("figure", "#values=amount&rows=channel"),
        "Table": ("table", "#values=amount"),
        "Rows": ("table", "#values=amount&rows=channel"),
        "Filtered": ("figure", '#values=amount&where={"channel":"shop"}'),
    }
    cards = [{"cube": "sliced", "title": title, "as": as_, "layout": each} for title, (as_, each) in layouts.items()]
    open_dashboard(page, url, cards=cards)
    for title in layouts:
        expect(card(page, title)).to_have_attribute("aria-busy", "false")
    marked = page.get_by_role("article").filter(has_text="Channel: default member")
    expect(marked.get_by_role("heading")).to_have_text(["Figure", "Figure of rows", "Table"])


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ({"where": {"year": 2025}}, "Card 1 has “where”, but may only have: cube, title, layout, as, wide."),
        ({"view": "By item, 2025/I"}, "Card 1 has “title”"),
        ({"as": "kpi"}, "Card 1 needs one of these for “as”: figure,"),
        ({"cube": None}, "Card 1 needs a “cube”."),
        ({"layout": "values=amount"}, "A layout must begin with #."),
        ({"layout": "#values=amount&were={}"}, "The layout cannot be read at “were={}”."),
        ({"layout": "#where={year}&values=amount"}, "The layout cannot be read at “where={year}”."),
    ],
)
def test_a_wrong_card_names_its_fault(page: Page, url: str, fault: dict[str, object], message: str) -> None:
    open_dashboard(page, url, cards=[{"cube": "sales", "title": "Amount", "layout": "#values=amount"} | fault])
    expect(page.get_by_text(message)).to_be_visible()
