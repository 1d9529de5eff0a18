"""The overview of a cube in Chromium. Every number is compared with a sum over the rows."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator
from datetime import date

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from tests.chromium import needs_chromium, window
from tests.studio.actions.overview import open_overview, tile
from tests.studio.pivot_page import Pivot
from tests.studio.store import MARKUP, SALES, Sale, run_store

pytestmark = [pytest.mark.browser, needs_chromium]
TIPS = """(trend, count) => Array.from({length: count}, (_, at) => {
  const {left, width} = trend.getBoundingClientRect();
  trend.dispatchEvent(new PointerEvent("pointermove", {clientX: left + width * at / (count - 1)}));
  return trend.querySelector(".tip").textContent;
})"""
"""Points at each period of a trend, and returns what it says there."""


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with run_store(tmp_path_factory.mktemp("store")) as url:
        yield url


@pytest.fixture(scope="module")
def page(chromium: Browser, url: str) -> Iterator[Page]:
    with window(chromium) as page:
        yield page


def amount(kept: Callable[[Sale], bool]) -> int:
    return sum(sale.amount for sale in SALES if kept(sale))


def in_month(year: int, month: int) -> Callable[[Sale], bool]:
    return lambda sale: (sale.day.year, sale.day.month) == (year, month)


def test_a_cube_begins_with_an_overview_from_one_request(page: Page, url: str) -> None:
    """January 2026 has only eight days, so the change is that of December."""
    sent: list[str] = []
    page.goto(f"{url}/studio")
    expect(page.locator("[data-item][aria-busy=false]")).to_have_count(3)
    page.on("request", lambda request: sent.append(request.url))
    page.get_by_role("link", name="sales", exact=True).click()
    expect(tile(page, "amount").get_by_test_id("number")).to_have_text(f"{amount(bool):,}")
    december = amount(in_month(2025, 12))
    november = amount(in_month(2025, 11))
    change = f"Dec 2025: {december:,} {december / november - 1:+.1%} vs. {november:,} (Nov 2025) Why?"
    expect(tile(page, "amount").get_by_test_id("latest")).to_have_text(change)
    expect(tile(page, "amount").get_by_test_id("change")).to_have_text("Overall")
    expect(tile(page, "customers").get_by_test_id("number")).to_have_text("40")
    expect(page.get_by_role("img", name="from January 2024 to January 2026")).to_have_count(4)
    trend = tile(page, "amount").locator(".trend > div").evaluate(TIPS, 25)
    months = [date(2024 + at // 12, at % 12 + 1, 1) for at in range(25)]
    names = [f"{month:%B %Y}{' (incomplete)' if month in (months[0], months[-1]) else ''}" for month in months]
    totals = [amount(in_month(month.year, month.month)) for month in months]
    assert trend == [f"{name}{total:,}" for name, total in zip(names, totals, strict=True)]
    items: Counter[str] = Counter()
    for sale in SALES:
        items[sale.item] += sale.amount
    bars = [f"{item} {value:,} {value / items.total():.0%}" for item, value in items.most_common()]
    expect(tile(page, "item").get_by_role("button")).to_have_text(bars)
    assert [each for each in sent if each.endswith(("/query", "plotly.min.js"))] == [f"{url}/cubes/query"]


def test_a_click_filters_everything_else_and_the_pivot_table_has_the_same_numbers(page: Page, url: str) -> None:
    open_overview(page, url)
    tile(page, "item").get_by_role("button", name=MARKUP).click()
    tile(page, "channel").get_by_role("button", name="N/A").click()
    tile(page, "channel").get_by_role("button", name="web").click()
    total = f"{amount(lambda sale: sale.item == MARKUP and sale.channel in (None, 'web')):,}"
    expect(tile(page, "amount").get_by_test_id("number")).to_have_text(total)
    shop = amount(lambda sale: sale.item == MARKUP and sale.channel == "shop")
    share = shop / amount(lambda sale: sale.item == MARKUP)
    expect(tile(page, "channel").get_by_role("button", pressed=False).filter(has_text="shop")).to_have_text(
        f"shop {shop:,} {share:.0%}"
    )
    page.get_by_role("link", name="Pivot table").click()
    expect(Pivot(page, url).table.locator("tbody tr").first).to_contain_text(f"Total{total}")
    expect(page.locator("[data-pivot][data-ready]")).to_have_count(1)
    page.get_by_role("link", name="Overview").click()
    expect(tile(page, "amount").get_by_test_id("number")).to_have_text(total)
    page.get_by_role("button", name="Clear all").click()
    expect(tile(page, "amount").get_by_test_id("number")).to_have_text(f"{amount(bool):,}")


def test_a_period_is_not_compared_with_days_before_the_data(page: Page, url: str) -> None:
    open_overview(page, url, period={"range": {"from": "2025-01-01", "to": "2025-01-15"}, "compare": "year"})
    expect(tile(page, "amount")).to_contain_text("Not compared. Data begins on Jan 10, 2024")


def test_a_first_month_that_begins_late_is_compared_with_a_note(page: Page, url: str) -> None:
    open_overview(page, url, period={"range": {"from": "2024-02-01", "to": "2024-02-29"}, "compare": "previous"})
    january = amount(in_month(2024, 1))
    change = f"{amount(in_month(2024, 2)) / january - 1:+.1%} vs. {january:,}"
    note = "The earlier period is incomplete. Data begins on Jan 10, 2024"
    expect(tile(page, "amount")).to_contain_text(f"{change} {note}")


@pytest.mark.parametrize(("compare", "month", "earlier"), [("previous", 1, 12), ("year", 3, 3)])
def test_a_period_is_compared_across_the_end_of_a_year(
    page: Page, url: str, compare: str, month: int, earlier: int
) -> None:
    days = {"from": f"2025-{month:02}-01", "to": f"2025-{month:02}-31"}
    open_overview(page, url, period={"range": days, "compare": compare})
    now, before = amount(in_month(2025, month)), amount(in_month(2024, earlier))
    expect(tile(page, "amount")).to_contain_text(f"{now:,}{now / before - 1:+.1%} vs. {before:,}")


def test_the_key_figures_of_a_slow_cube_do_not_wait_for_the_members(page: Page, url: str) -> None:
    def answer(route: Route) -> None:
        if not all("limit" in query for query in route.request.post_data_json or ()):  # the lists get no response yet
            route.fulfill(json=[{**each, "elapsed_ms": 1_000} for each in route.fetch().json()])

    page.goto("about:blank")
    page.route("**/cubes/query", answer)
    open_overview(page, url)
    with page.expect_request(lambda request: "pot" in (body := request.post_data or "") and "limit" in body):
        tile(page, "item").get_by_role("button", name="pot").click()
    expect(tile(page, "amount").get_by_test_id("number")).to_have_text(f"{amount(lambda sale: sale.item == 'pot'):,}")
    page.unroute_all(behavior="ignoreErrors")  # which lets the held request go on
    web = amount(lambda sale: sale.item == "pot" and sale.channel == "web")
    expect(tile(page, "channel")).to_contain_text(f"web {web:,}")


def test_a_loss_that_shrinks_is_a_rise(page: Page, url: str) -> None:
    losses = Counter[date]()
    for sale in SALES:
        losses[sale.day] += sale.profit if sale.item == "tea" else 0
    before, day = next(
        pair for pair in zip(losses, [*losses][1:], strict=False) if losses[pair[0]] < losses[pair[1]] < 0
    )
    days = {"from": day.isoformat(), "to": day.isoformat()}
    open_overview(page, url, where={"item": "tea"}, period={"range": days, "compare": "previous"})
    expect(tile(page, "profit")).to_contain_text(f"+{1 - losses[day] / losses[before]:.1%} vs. {losses[before]:,}")


def test_a_refused_query_leaves_no_old_numbers(page: Page, url: str) -> None:
    open_overview(page, url)
    expect(tile(page, "customers").get_by_test_id("number")).to_have_text("40")
    open_overview(page, url, where={"gone": 1})
    expect(page.get_by_role("alert")).to_contain_text("gone")
    assert not re.search(r"\d", page.get_by_test_id("rankings").inner_text())
    expect(page.get_by_test_id("number")).to_have_text(["\u2013"] * 4)
    page.get_by_role("button", name="Remove the filter by gone").click()
    expect(tile(page, "customers").get_by_test_id("number")).to_have_text("40")


def test_an_old_link_with_a_layout_still_opens_the_pivot_table(page: Page, url: str) -> None:
    page.goto(f"{url}/studio/cubes#values=customers")
    Pivot(page, url).shows(("Total", "40"))


def test_a_cube_without_dates_has_no_trends_and_follows_new_rows(page: Page, url: str) -> None:
    page.goto(f"{url}/studio/cubes/timeless/overview")
    expect(page.get_by_test_id("number")).to_have_text(f"{len(SALES):,}")
    expect(page.get_by_role("img", name="lines")).to_have_count(0)
    row = {**SALES[0]._asdict(), "day": "2024-01-10", "amount": 0, "profit": 0}  # it changes no sum of another test
    assert page.request.post(f"{url}/database/tables/sales/rows", data=[row]).ok
    expect(page.get_by_test_id("number")).to_have_text(f"{len(SALES) + 1:,}")
