"""What an overview shows before anybody chooses: its fields, and the grain and the complete periods of its trends."""

from __future__ import annotations

from datetime import date, timedelta
from pathlib import Path

import httpx
import pytest

from app_framework.olap.model import cube_description
from app_framework.studio.periods.coverage import Coverage
from app_framework.testing import ContextRunner
from tests.studio.shop import AUTO

pytestmark = pytest.mark.slow

MODEL = """
server: {port: 0}
database: {tables: {orders: {source: {csv: orders.csv}}}}
schemas:
  Shop:
    base: orders
    cubes:
      orders:
        dimensions:
          Order: [order_id]
          Time: {levels: {year: year, month: month}}
          Place: [country, city]
          Item: [item]
        measures:
          first_item: {min: item}
          hidden: {sum: amount, visible: false}
          part: {share: amount}
          before: {shift: amount, level: month}
          amount: {sum: amount}
          lines: {count: "*"}
"""
ROWS = """order_id,year,month,country,city,item,amount
1,2024,12,AT,Linz,tea,3
2,2025,1,AT,Graz,cup,4
3,9999,12,IT,Rome,tea,5
"""
START, TODAY = date(2024, 1, 1), date(2040, 1, 1)


@pytest.fixture
def runner(tmp_path: Path) -> ContextRunner:
    (tmp_path / "orders.csv").write_text(ROWS)
    (tmp_path / "application.yml").write_text(MODEL)
    return ContextRunner(AUTO).directory(tmp_path)


def test_an_overview_has_numbers_that_have_a_total_and_levels_that_are_not_identifiers(runner: ContextRunner) -> None:
    with runner.run() as context:
        page = httpx.get(f"{context.addresses['http']}/studio/cubes/orders/overview?format=json", timeout=60).json()
    assert page["overview"] == {"measures": ["amount", "lines"], "levels": ["country", "item", "city"]}
    assert (page["spans"]["month"]["from"], page["spans"]["month"]["to"]) == ("2024-12-01", "2025-01-31")


def test_lists_of_cubes_do_not_describe_each_cube(runner: ContextRunner, monkeypatch: pytest.MonkeyPatch) -> None:
    """With 50 cubes of 300 measures, that takes more than a second."""
    with runner.run() as context, httpx.Client(base_url=context.addresses["http"], timeout=60) as client:
        monkeypatch.delattr(cube_description, "describe_model")
        assert "4 dimensions \u00b7 6 measures" in client.get("/studio").text
        assert client.get("/studio/cubes").headers["location"] == "/studio/cubes/orders/overview"


def test_browsers_on_other_machines_get_the_chart_library_compressed(runner: ContextRunner) -> None:
    with runner.properties({"server.allowed-hosts": ["shop.example"]}).run() as context:
        address = f"{context.addresses['http']}/assets/plotly.min.js"
        near, far = httpx.get(address, timeout=60), httpx.get(address, headers={"Host": "shop.example"}, timeout=60)
    assert near.content == far.content
    assert far.num_bytes_downloaded < near.num_bytes_downloaded / 3


@pytest.mark.parametrize(
    ("days", "grain"),
    [
        (range(1), "day"),
        (range(60), "day"),
        ([day for day in range(60) if day % 7 < 5], "day"),
        (range(0, 140, 7), "week"),
        (range(150), "week"),
        ([4, 18, 32, 41, 54, 62], "month"),
        (range(365), "month"),
        (range(3_650), "quarter"),
        (range(0, 3_660, 366), "year"),
        ([0, 20], "week"),
    ],
)
def test_the_grain_suits_the_days_with_data(days: list[int], grain: str) -> None:
    assert Coverage.of([START + timedelta(each) for each in days], "day", TODAY).grain == grain


def test_today_is_not_complete() -> None:
    days = [START + timedelta(each) for each in range(31)]
    assert Coverage.of(days, "day", days[-1]).describe()["complete"] == {"from": "2024-01-01", "to": "2024-01-30"}
