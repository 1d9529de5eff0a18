"""A result of a query cube is exact, is refused or has a warning."""

from functools import partial

import pytest

from app_framework.distribution import DistributionLimits
from app_framework.distribution.checks import digests, uncounted_rows
from app_framework.errors import ServiceUnavailableError
from app_framework.testing import DistributionTestHelper
from tests.distribution.shop import REGIONS, open_shop, query_as, rate, sale

MARK = {"on_incomplete": "mark"}


@pytest.fixture
def shop(distribution):
    a = open_shop(distribution, "a", sale(1, "north", 1), sale(2, "north", 2, "CHF"))
    return a, open_shop(distribution, "b", sale(3, "south", 10)), distribution.query_node("world", REGIONS, **MARK)


def reasons(answer):
    return {(each["node"], each["reason"]) for each in answer.missing}


@pytest.mark.slow
def test_a_misplaced_row_adds_a_warning_only_to_the_results_that_need_it(distribution, shop):
    a, _, world = shop
    a.add("sales", [sale(4, "south", 100), sale(5, "east", 1000)])
    for answer in (world.query(["amount"]), world.drillthrough(), world.members("day")):
        assert reasons(answer) == {("a", "misplaced")}
    assert world.query(["amount"]).value == 1013
    assert not world.query(["amount"], where={"region": ["north", "east"]}).partial
    assert not query_as(world, {"currency": "CHF"}, ["amount"]).partial
    assert query_as(world, {"currency": "USD"}, ["amount"]).missing == (
        {"node": "a", "members": {}, "reason": "misplaced"},
    )


@pytest.mark.promise
def test_a_result_that_lacks_rows_is_refused_unless_it_is_requested(distribution):
    a, _ = open_shop(distribution, "a", sale(1, "north", 1)), open_shop(distribution, "b", sale(3, "south", 10))
    world = distribution.query_node("world", REGIONS)
    a.add("sales", [sale(4, "south", 100)])
    for read in (partial(world.query, ["amount"]), world.drillthrough, partial(world.members, "day")):
        with pytest.raises(ServiceUnavailableError, match=r'misplaced rows for region south.*"unavailable": "partial"'):
            read()
        assert reasons(read(unavailable="partial")) == {("a", "misplaced")}
    assert world.query(["amount"], where={"region": "north"}).value == 1


@pytest.mark.slow
def test_the_rows_of_a_refused_node_are_not_left_out_by_default(distribution, shop):
    strict = distribution.query_node("strict", REGIONS)
    open_shop(distribution, "c", sale(4, "west"), measures={"amount": {"max": "amount"}}, check=False)
    with pytest.raises(ServiceUnavailableError, match="node c is refused, so its rows for region west are not counted"):
        strict.query(["amount"])
    assert reasons(strict.query(["amount"], unavailable="partial")) == {("c", "refused")}
    assert strict.query(["amount"], where={"region": "south"}).value == 10


@pytest.mark.slow
def test_masking_reports_a_row_that_came_after_the_copy(shop):
    a, b, world = shop
    a.add("sales", [sale(3, "south", 10)])
    assert not world.query(["amount"]).partial
    b.add("sales", [sale(4, "south", 100)])
    assert [each.get("moving") for each in world.query(["amount"]).missing] == [True]
    assert b.mask("region", ["south"]).differing == ("south",)


@pytest.mark.slow
def test_one_new_row_in_a_large_unfinished_copy_is_not_left_out(monkeypatch):
    for module in (digests, uncounted_rows):
        monkeypatch.setattr(module, "SAMPLE_ROWS", 2)
    rows = [sale(number, "south") for number in range(300)]
    with DistributionTestHelper(limits=DistributionLimits(rows_max=200)) as distribution:
        a = open_shop(distribution, "a", sale(1000, "north"))
        open_shop(distribution, "b", *rows)
        world = distribution.query_node("world", REGIONS)
        a.add("sales", rows[:250])
        halfway = world.query(["sold"])
        assert (halfway.value, [warning.get("moving") for warning in halfway.missing]) == (301, [True])
        with monkeypatch.context() as patched:
            patched.setattr(uncounted_rows, "MOVING_ROWS_MAX", 299)
            assert "which are not counted" in str(world.error(["sold"]))
        a.add("sales", [sale(500, "south")])
        with pytest.raises(ServiceUnavailableError, match="misplaced rows for region south, which are not counted"):
            world.query(["sold"])


@pytest.mark.slow
def test_a_correction_on_one_node_is_refused_also_if_filters_leave_that_node_out(shop):
    a, b, world = shop
    a.add("rates", rate(3))
    with pytest.raises(ServiceUnavailableError, match="Table 'rates' differs between nodes 'a' and 'b'"):
        world.query(["euros"], where={"region": "south"})
    with pytest.raises(ServiceUnavailableError, match="A table differs"):
        query_as(world, {"currency": "USD"}, ["euros"])
    assert not query_as(world, {"currency": "CHF"}, ["euros"]).partial
    assert not world.query(["amount"]).partial
    b.add("rates", rate(3))
    assert (world.query(["euros"]).value, world.query(["euros"]).partial) == (43, False)


@pytest.mark.slow
def test_a_newer_rate_on_one_node_is_marked_once_another_one_needs_it(shop):
    a, b, world = shop
    a.add("rates", rate(3, since=5))
    assert not world.query(["euros"]).partial
    b.add("sales", [sale(4, "south", day=5)])
    assert reasons(world.query(["euros"])) == {("a", "differs"), ("b", "differs")}


def test_a_row_that_only_another_node_needs_is_not_deleted_silently(shop):
    _, b, world = shop
    b.delete("rates", {"currency": "CHF"})
    assert reasons(world.query(["euros"])) == {("a", "differs"), ("b", "differs")}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("order", "local", "limit", "is_marked"),
    [(2, [], 9, False), (1, [], 9, True), (1, ["orders"], 9, False), (1, [], 0, False)],
)
def test_shops_with_their_own_orders_keep_their_results(order, local, limit, is_marked):
    model = {"references": ["lines.order_id -> orders.id"], "keys": {"orders": ["id"]}, "local_tables": local}
    with DistributionTestHelper(limits=DistributionLimits(compared_rows_max=limit)) as helper:
        for name, number in (("a", 1), ("b", order)):
            rows = {"lines": [{"region": name, "order_id": number}], "orders": [{"id": number, "buyer": name * 2}]}
            helper.data_node(name, rows, dimensions={"Who": {"levels": {"who": "orders.buyer"}}}, **model)
        world = helper.query_node("world", REGIONS, **MARK)
        answer = world.query(["count"], ["who"])
        assert (answer.table, answer.partial) == ({"aa": 1, "bb": 1}, is_marked)
        assert world.discovery().get("unchecked_tables") == (None if limit else ["orders"])


@pytest.mark.promise
def test_bridge_rows_that_only_another_node_has_are_not_left_out(distribution):
    model = {
        "base": "sales",
        "derive": False,
        "keys": {"items": ["item"], "tags": ["item", "tag"], "labels": ["tag"]},
        "references": ["sales.item -> items.item", "tags.item -> items.item", "tags.tag -> labels.tag"],
        "dimensions": {"Region": ["region"], "Tag": {"through": "tags", "levels": ["labels.family", "tag"]}},
        "measures": {"sold": {"count": "*"}},
    }
    nodes = []
    for name, item in (("a", "tea"), ("b", "cup")):
        rows = {"sales": [{"region": name, "item": item}], "items": [{"item": item}]}
        rows |= {"tags": [{"item": item, "tag": "new"}], "labels": [{"tag": "new", "family": "age"}]}
        nodes.append(distribution.data_node(name, rows, **model))
    a, b = nodes
    world = distribution.query_node("world", REGIONS)
    assert world.query(["sold"], ["tag"]).table == {"new": 2}

    b.add("tags", [{"item": "tea", "tag": "hot"}])
    for query in ({"levels": ["tag"]}, {"where": {"tag": {"none": ["hot"]}}}):
        with pytest.raises(ServiceUnavailableError, match=r"tags.* differs"):
            world.query(["sold"], **query)
    assert world.query(["sold"]).value == 2
    world.insert("tags", [{"item": "tea", "tag": "hot"}, {"item": "tea", "tag": "new"}])
    assert world.query(["sold"], ["tag"]).table == {"hot": 1, "new": 2}

    b.add("labels", [{"tag": "hot", "family": "heat"}])
    assert "labels" in str(world.error(["sold"], ["family"]))
    a.add("labels", [{"tag": "hot", "family": "heat"}])
    assert world.query(["sold"], ["family"]).table == {"age": 2, "heat": 1}
    a.delete("tags", {"item": "tea"})
    assert "tags" in str(world.error(["sold"], ["tag"]))


@pytest.mark.slow
def test_a_commit_with_too_many_members_is_not_hidden():
    with DistributionTestHelper(limits=DistributionLimits(members_max=2)) as helper:
        a, world = open_shop(helper, "a", sale(1, "north")), helper.query_node("world", REGIONS, **MARK)
        a.add("sales", [sale(2, "north", day=4), sale(3, "north", day=5)], wait=False)
        helper.advance(1)
        assert reasons(world.query(["amount"])) == {("a", "refused")}


def test_members_and_defaults_respect_masks(distribution):
    dimensions = {"Region": ["region"], "Day": {"slicing": True, "levels": ["day"]}}
    a = open_shop(distribution, "a", sale(1, "north", 1, day=1), sale(2, "east", 2, day=2), dimensions=dimensions)
    world = distribution.query_node("world", REGIONS)
    a.mask("region", ["north"])
    assert (world.members("region"), world.members("day"), world.query(["amount"]).value) == (("east",), (2,), 2)


@pytest.mark.slow
def test_only_the_replicas_with_a_version_or_a_branch_serve_it(distribution):
    a, _ = (open_shop(distribution, name, sale(1, "north"), sale(2, "south")) for name in "ab")
    world, before = distribution.query_node("world", REGIONS, data_overlap=True), {"a": a.version}
    a.create_branch("trial")
    a.delete("sales", {"region": "south"}, branch="trial")
    world.add("sales", [sale(3, "north", 10)])
    assert {world.query(["amount"], version=before).value for _ in range(2)} == {2}
    assert {world.query(["amount"], branch="trial").value for _ in range(2)} == {1}
    assert world.members("region", branch="trial") == ("north",)
    distribution.kill(a)
    assert isinstance(world.error(["amount"], branch="trial"), ServiceUnavailableError)
    assert query_as(world, {"region": "north"}, ["amount"]).value == 11


@pytest.mark.slow
def test_the_tables_of_a_node_that_is_refused_since_its_restart_are_compared(distribution, shop):
    a, _, world = shop
    open_shop(distribution, "c", sale(4, "west"))
    a.add("sales", [sale(5, "south")])
    a.add("rates", rate(3, since=2))
    distribution.kill("a")
    distribution.restart("a", check=False)
    late = distribution.query_node("late", REGIONS, cube="world", check=False, **MARK)
    for each in (world, late):
        assert each.nodes["a"].state == "refused"
        assert ("a", "differs") in reasons(each.query(["euros"], where={"region": "west"}))
        assert not each.query(["amount"], where={"region": "west"}).partial


@pytest.mark.slow
def test_a_partial_result_also_names_the_new_members_of_a_node_that_it_leaves_out(distribution, shop):
    a, _, world = shop
    a.add("sales", [sale(3, "south", 10), sale(5, "east")])
    distribution.kill("a")
    distribution.restart("a", check=False)
    answer = world.query(["amount"], ["region"], unavailable="partial")
    assert answer.table == {"south": 10}
    assert {region for each in answer.missing for region in each["members"]["region"]} == {"north", "east"}
