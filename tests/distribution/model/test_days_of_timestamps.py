"""A query cube reads a day among timestamps as its data cubes do."""

import random

import pytest

from tests.olap.whole_days import DAYS, MEASURES, TIMES, add_up, draw_filter

pytestmark = pytest.mark.slow
ZONE = "Europe/Vienna"


def test_a_day_is_the_whole_day_in_the_zone_of_the_query(distribution):
    rows = [{"zoned": at, "amount": 2**place} for place, at in enumerate([*TIMES, None])]
    columns = {"orders": {"shop": "varchar", "zoned": "timestamptz", "amount": "bigint"}}
    model = {"dimensions": {"Shop": ["shop", "zoned"]}, "measures": MEASURES, "derive": False, "columns": columns}
    for first, shop in enumerate(("a", "b")):
        distribution.data_node(shop, {"orders": [{"shop": shop, **row} for row in rows[first::2]]}, **model)
    world = distribution.query_node("world", {"app": ["shop"]})
    chance = random.Random(1)
    for _ in range(8):
        wanted = draw_filter(chance)
        assert world.query(["total"], where={"zoned": wanted}, time_zone=ZONE).total() == add_up("zoned", wanted, ZONE)
    paths = {"Shop": {"path": [["a", DAYS[2]], ["b", DAYS[2]]]}}
    assert world.query(["total"], where=paths, time_zone=ZONE).total() == add_up("zoned", DAYS[2], ZONE)
    assert world.query(["of_day"], time_zone=ZONE).total() == add_up("zoned", DAYS[2], ZONE)
    assert world.query(["other_days"], time_zone=ZONE).total() == add_up("zoned", {"not": [DAYS[2]]}, ZONE)
