"""A query cube reads the rows that a query requests: fresh ones, those of a write or a branch, and of its lookups."""

import pytest

from app_framework import Application, background_task, component, on_profile
from app_framework.client import Answer, AsyncCubes
from tests.distribution.shop import REGIONS, open_shop, sale

pytestmark = pytest.mark.promise


@pytest.fixture
def north(distribution):
    return open_shop(distribution, "a", sale(1, "north", 1))


@pytest.fixture
def world(distribution, north):
    open_shop(distribution, "b", sale(2, "south", 10))
    return distribution.query_node("world", REGIONS)


def test_a_fresh_query_has_the_commit_that_was_not_announced_yet(north, world):
    north.insert("sales", [sale(3, "north", 100)], wait=False)
    assert world.query(["amount"], fresh=True).value == 111


def test_the_versions_of_a_write_to_one_node_exclude_no_other_node(world):
    written = world.insert("sales", [sale(3, "north", 100)])
    assert world.query(["amount"], min_version=written.versions).value == 111


def test_members_are_those_of_the_requested_branch(north, world):
    north.create_branch("plan")
    north.insert("sales", [sale(3, "north", day=4)], branch="plan")
    north.insert("sales", [sale(4, "north", day=5)])
    assert list(world.members("day", branch="plan")) == [3, 4]


@component(on_profile("office"))
class Monitor:
    def __init__(self, cubes: AsyncCubes) -> None:
        self.cubes = cubes
        self.rows: list[object] = []

    @background_task
    async def watch(self) -> None:
        async for news in self.cubes["world"].follow(["sold", "vat"], "item").with_failures():
            self.rows = list(news.rows) if isinstance(news, Answer) else []


def test_results_and_followers_see_a_change_of_a_table_that_only_the_query_cube_looks_up(distribution):
    cube = {"dimensions": {"Item": ["item"]}, "measures": {"sold": {"count": "*"}}}
    shop = {
        "database.tables.sales.columns": {"item": "text"},
        "schemas.Shop": {"base": "sales", "cubes": {"sales": cube}},
        "distribution.data-cubes.sales.application": "shop",
    }
    vat = {"lookup": "taxes.vat", "by": {"item": "item"}}
    office = {
        "app.profiles.active": "office",
        "database.tables.taxes": {"columns": {"item": "text", "vat": "int"}, "key": "item"},
        "distribution.query-cubes.world": {"applications": {"shop": {}}, "measures": {"vat": vat}},
    }
    seller, node = distribution.cluster(Application("shop", sources=[Monitor]), nodes={"a": shop, "q": office})
    seller.client.post("/database/tables/sales/rows", json=[{"item": "tea"}]).raise_for_status()
    for rate in (7, 19):
        node.client.post("/database/tables/taxes/rows", json=[{"item": "tea", "vat": rate}]).raise_for_status()
        distribution.advance(0.5)
        assert node[Monitor].rows == [("tea", 1, rate)]
        result = node.client.post("/cubes/world/query", json={"measures": ["sold", "vat"], "levels": ["item"]})
        assert result.json()["rows"] == [["tea", 1, rate]]
