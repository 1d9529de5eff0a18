"""The balance of a count ends on the last day with rows, also if data cubes publish no count of their rows."""

from datetime import date

import pytest

from app_framework.olap import CubeQuery
from app_framework.testing import DistributionTestHelper

pytestmark = pytest.mark.promise
STOCK = {
    "north": [(5, "plan", "pen"), (8, "actual", "pen"), (8, "actual", "ink")],
    "south": [(5, "plan", "cup"), (6, "plan", None), (9, "actual", None)],
}
DIMENSIONS = {
    "Time": {"date": "day", "levels": ["year", "month", "date"]},
    "Version": {"levels": ["version"], "slicing": True, "default": "actual"},
    "Shop": ["shop"],
}
DEFINE = {
    "last": {"closing": "items", "level": "date"},
    "_planned": {"at": "items", "members": {"version": "plan"}},
    "inside": {"closing": "_planned", "level": "date"},
    "outside": {"at": "last", "members": {"version": "plan"}},
    "_early": {"filter": "items", "where": {"date": {"to": "2025-01-08"}}},
    "early": {"closing": "_early", "level": "date"},
    "_late": {"filter": "items", "where": {"date": {"from": "2025-01-08"}}},
    "late": {"closing": "_late", "level": "date"},
}


@pytest.mark.parametrize("kind", ["count", "count_distinct"])
def test_a_last_day_without_values_has_the_count_zero(kind):
    with DistributionTestHelper() as nodes:
        for shop, stock in STOCK.items():
            rows = [
                {"day": date(2025, 1, day), "version": version, "item": item, "shop": shop}
                for day, version, item in stock
            ]
            measures = {"items": {kind: "item"}}
            nodes.data_node(
                shop, {"stock": rows}, application="stock", dimensions=DIMENSIONS, measures=measures, derive=False
            )
        world = nodes.query_node("world", {"stock": ["shop"]})
        for name, expected in {"last": 0, "inside": 0, "outside": 0, "early": 2, "late": 0}.items():
            assert world.ask(CubeQuery([name], define=DEFINE)).cells.rows == [(expected,)], name
        assert world.ask(CubeQuery(["inside", "late"], ["month"], define=DEFINE)).cells.rows == [(1, 0, 0)]
