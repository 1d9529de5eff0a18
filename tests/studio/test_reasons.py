"""The levels and the days with which a change is explained."""

from __future__ import annotations

from collections.abc import Iterator

import httpx
import pytest

from tests.studio.branched_sales import run_sales

pytestmark = pytest.mark.slow

MONTHS = {"by_month": {"expression": "CAST(date_trunc('month', sold) AS DATE)"}}
REASONS = {"shop", "item", "channel", "weekday"}


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx.Client]:
    with run_sales(tmp_path_factory.mktemp("sales")) as url, httpx.Client(base_url=url, timeout=60) as client:
        yield client


@pytest.mark.parametrize(
    ("before", "after", "times"),
    [
        ({"by_month": "2026-03-01"}, {"by_month": "2026-04-01"}, set()),
        ({"year": 2026, "month": 3}, {"year": 2026, "month": 4}, set()),
        ({"sold": {"relative": "2026-02-15 to 2026-03-14"}}, {"sold": {"relative": "2026-03-15 to 2026-04-11"}}, set()),
        ({"year": 2025}, {"year": 2026}, {"month_name", "quarter"}),
    ],
)
def test_only_shorter_periods_than_the_compared_ones_are_reasons(
    client: httpx.Client, before: object, after: object, times: set[str]
) -> None:
    question = {"measure": "amount", "from": before, "to": after, "define": MONTHS}
    explanation = client.post("/cubes/sales/explain-change", json=question).raise_for_status().json()
    assert {level["level"] for level in explanation["levels"]} == REASONS | times
    assert explanation["left_out"] == []


@pytest.mark.parametrize(
    ("grain", "period", "member", "since", "days"),
    [
        ("month", None, "2026-07-01", "2026-02-01", ["2026-02-01", "2026-02-09"]),
        ("week", None, "2026-07-06", "2026-06-22", ["2026-06-22", "2026-06-25"]),
        ("quarter", None, "2026-07-01", "2025-07-01", ["2025-07-01", "2025-07-09"]),
        ("year", None, "2026-01-01", "2025-01-01", ["2025-01-01", "2025-07-09"]),
        ("month", "2026-01-01 to 2026-03-30", "2026-03-01", "2026-02-01", ["2026-02-01", "2026-02-28"]),
        ("month", None, "2026-06-01", "2026-05-01", None),
        ("month", None, "2026-06-01", "2026-07-01", None),
    ],
)
def test_a_begun_member_meets_the_same_days_of_an_earlier_one(
    client: httpx.Client, grain: str, period: str | None, member: str, since: str, days: list[str] | None
) -> None:
    levels = [{"name": "time", "grain": grain}]
    wanted = {"range": period, "levels": levels, "members": {"time": member}, "since": {"time": since}}
    same = client.post("/studio/cubes/sales/period", json=wanted).raise_for_status().json()["sameDays"]
    assert (same and [same["earlierDays"]["from"], same["earlierDays"]["to"]]) == days


def test_a_month_of_several_years_is_not_cut(client: httpx.Client) -> None:
    wanted = {"levels": [{"name": "month"}], "members": {"month": 7}, "since": {"month": 6}}
    assert client.post("/studio/cubes/sales/period", json=wanted).raise_for_status().json()["sameDays"] is None
