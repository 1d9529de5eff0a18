"""A write to a query cube reaches the nodes with its rows."""

from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import pytest

from app_framework.database import InvalidRowsError, UnknownTableError
from app_framework.distribution import NoOwnerError, PartlyWrittenError
from app_framework.errors import ServiceUnavailableError, UserError
from app_framework.olap import QueryError
from app_framework.testing.nodes.distribution_oracle import rows_of
from tests.distribution.shop import REGIONS, open_shop, rate, sale


@pytest.fixture
def shop(distribution):
    a, b = (
        open_shop(distribution, "a", sale(1, "north")),
        open_shop(distribution, "b", sale(2, "south", Decimal("0.5"))),
    )
    return a, b, distribution.query_node("world", REGIONS)


@pytest.mark.slow
def test_facts_reach_their_owner_and_corrections_every_holder(shop):
    a, b, world = shop
    done = world.add("sales", [sale(3, "south", Decimal("2.5")), sale(4, "north", 10), sale(5, None, 100)], node=a)
    assert (done.rows, done.versions) == (3, {"a": a.version, "b": b.version})
    assert [each.query(["amount"]).value for each in shop] == [111, 3, 114]
    assert world.add("rates", rate(3)).rows == 1
    assert world.delete("sales", {"id": [1, 3]}).rows == 2
    assert (world.query(["euros"]).value, world.query(["euros"]).partial) == (Decimal("331.5"), False)
    assert world.add("sales", []).versions == {}


@pytest.mark.slow
def test_a_refused_write_changes_no_node(distribution, shop):
    a, b, world = shop
    before = a.version, b.version
    for error, words, write in [
        (NoOwnerError, "region 'east'", lambda: world.add("sales", [sale(3, "north"), sale(4, "east")])),
        (InvalidRowsError, "row 2", lambda: world.add("sales", [sale(3, "south"), sale(4, "north", 1.5)])),
        (UnknownTableError, "sales", lambda: world.add("sale", [])),
        (UserError, "not on a node 'c'", lambda: world.add("sales", [], node="c")),
        (UserError, "Leave out `node`", lambda: world.add("rates", rate(3), node="a")),
        (UserError, "trial", lambda: world.add("rates", rate(3), branch="trial")),
        (QueryError, "regio", lambda: world.delete("sales", {"regio": "north"})),
        (
            ServiceUnavailableError,
            "'b'.*Nothing was written",
            lambda: (distribution.kill(b), world.add("rates", rate(3))),
        ),
    ]:
        with pytest.raises(error, match=words):
            write()
    assert (a.version, b.version) == before
    assert world.add("sales", [sale(3, "north")]).rows == 1


def test_a_write_that_succeeds_in_part_says_where(distribution, shop):
    a, b, world = shop
    before = a.version
    distribution.delay("b", 0.2)
    writing = world._node.living.begin(world.cube.insert("rates", rate(3)))
    while a.version == before:
        distribution.advance(0.05)
    distribution.kill(b)
    with pytest.raises(PartlyWrittenError) as raised:
        distribution.wait(writing)
    assert (raised.value.written, [*raised.value.failed, *raised.value.unknown]) == (["a"], ["b"])


def test_rows_without_a_key_go_to_one_node_at_a_time(distribution):
    for name in "ab":
        open_shop(distribution, name, sale(1, name), keys={"rates": ["currency", "since"]}, local_tables=["rates"])
    world = distribution.query_node("world", REGIONS)
    with pytest.raises(UserError, match="has no key"):
        world.add("sales", [sale(2, "a"), sale(3, "b")])
    with pytest.raises(NoOwnerError, match="local table"):
        world.add("rates", rate(3))
    world.add("sales", [sale(3, "b")])
    world.add("rates", rate(3), node="b")
    assert world.query(["euros"], ["region"]).table == {"a": 2, "b": 6}


@pytest.mark.slow
def test_the_owner_follows_from_a_split_joined_table_and_all_types_arrive(distribution):
    values = {
        "day": date(2025, 1, 2),
        "at": datetime(2025, 1, 2, 3, tzinfo=UTC),
        "token": UUID(int=7),
        "curve": [0.1, 2.0],
    }
    model = {"keys": {"sales": ["id"], "shops": ["id"]}, "references": ["sales.shop -> shops.id"], "derive": False}
    model |= {"dimensions": {"R": {"levels": {"region": "upper(shops.town)"}}}, "measures": {"sold": {"count": "*"}}}
    nodes = [
        distribution.data_node(
            name, {"sales": [{"id": i, "shop": i, **values}], "shops": [{"id": i, "town": name}]}, **model
        )
        for i, name in enumerate("ab")
    ]
    rows = [{"id": i, "shop": i % 2, **values} for i in range(5_000)]  # more than one message takes
    distribution.query_node("world", REGIONS).add("sales", rows)
    assert [[*rows_of(each.database, "sales", "master")] for each in nodes] == [rows[::2], rows[1::2]]


@pytest.mark.slow
def test_a_query_waits_for_the_commits_of_its_node_and_those_that_it_names(distribution, shop):
    a, _, world = shop
    own = distribution.query_node("a", REGIONS, cube="world")
    distribution.delay("world", 0.4)
    version = a.add("sales", [sale(3, "east")], wait=False).version
    assert own.query(["sold"]).value == 3
    assert world.query(["sold"], min_version={"a": version}).value == 3
    assert isinstance(world.error(["sold"], min_version={"a": version + 1}), ServiceUnavailableError)
