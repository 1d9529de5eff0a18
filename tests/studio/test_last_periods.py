"""The two periods that a key figure of all time compares."""

from __future__ import annotations

from datetime import date, timedelta
from pathlib import Path

import pytest
import time_machine
from playwright.sync_api import Browser, expect

from app_framework.testing import Client, ContextRunner
from tests.chromium import needs_chromium, window
from tests.studio.actions.overview import open_overview, tile
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

MODEL = """
server: {port: 0}
database: {tables: {sales: {source: {csv: sales.csv}}}}
schemas:
  Shop:
    base: sales
    cubes:
      sales:
        dimensions: {Time: {levels: {month: "month(sold)", sold: sold}}}
        measures: {lines: {count: "*"}, customers: {count_distinct: customer}}
"""


def prepare_shop(folder: Path, days: int) -> ContextRunner:
    """Return a node with a sale at noon of the first days of 2014. Month N has N customers."""
    sold = [date(2014, 1, 1) + timedelta(number) for number in range(days)]
    (folder / "sales.csv").write_text(
        "sold,customer\n" + "".join(f"{day} 12:00:00,{day.day % day.month}\n" for day in sold)
    )
    return ContextRunner(AUTO).directory(folder).yaml(MODEL)


@pytest.mark.parametrize(
    ("days", "options", "expected"),
    [
        (90, {}, ("month", "2014-03-01", "2014-02-01")),
        (80, {}, ("month", "2014-02-01", "2014-01-01")),
        (151, {}, ("month", "2014-05-01", "2014-04-01")),
        (31, {}, ("week", "2014-01-20", "2014-01-13")),
        (6, {}, ("day", "2014-01-05", "2014-01-04")),  # the last day may have ended at noon
        (1, {}, None),
        (90, {"trend": "week"}, ("week", "2014-03-24", "2014-03-17")),
        (90, {"compare": "year"}, None),
        (90, {"compare": None}, None),
        (365, {"scope": {"where": {"month": [4, 5]}}}, ("month", "2014-05-01", "2014-04-01")),
        (365, {"scope": {"where": {"month": [3, 5]}}}, None),
    ],
)
def test_the_longest_complete_periods_up_to_months_are_compared(
    tmp_path: Path, days: int, options: dict[str, object], expected: tuple[str, ...] | None
) -> None:
    with prepare_shop(tmp_path, days).run() as context, Client(context) as client:
        plan = client.post("/studio/cubes/sales/period", json={"trend": "auto", "compare": "previous", **options})
    periods = plan.raise_for_status().json()["lastPeriods"]
    assert (periods and (periods["grain"], periods["now"]["from"], periods["before"]["from"])) == expected


@pytest.mark.parametrize("days_ahead", [1, 70, 400])
@pytest.mark.parametrize("days_back", [0, 45])
def test_an_advance_order_does_not_change_the_compared_months(tmp_path: Path, days_back: int, days_ahead: int) -> None:
    today = date(2014, 6, 1) + timedelta(days_back)
    runner = prepare_shop(tmp_path, 152)  # until 1 June
    with (tmp_path / "sales.csv").open("a") as file:
        file.write(f"{today + timedelta(days_ahead)} 12:00:00,1\n")
    with time_machine.travel(f"{today} 13:00:00+00:00"), runner.run() as context, Client(context) as client:
        plan = client.post("/studio/cubes/sales/period", json={"trend": "month", "compare": "previous"})
    assert plan.raise_for_status().json()["lastPeriods"]["now"] == {"from": "2014-05-01", "to": "2014-05-31"}


@pytest.mark.browser
@needs_chromium
def test_three_months_compare_march_with_february_beside_a_trend_of_days(tmp_path: Path, chromium: Browser) -> None:
    with prepare_shop(tmp_path, 90).run() as context, window(chromium) as page:
        open_overview(page, context.addresses["http"])
        changes = ["Mar 2014: 31 +10.7% vs. 28 (Feb 2014) Why?", "Mar 2014: 3 +50.0% vs. 2 (Feb 2014) Why?"]
        expect(page.get_by_test_id("latest")).to_have_text(changes)
        expect(tile(page, "lines")).to_contain_text("90Overall")
        expect(tile(page, "lines").get_by_role("img")).to_contain_text("Jan 24")
