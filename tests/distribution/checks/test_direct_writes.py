"""Direct writes are exact, refused or marked, also with replicas, maintenance and corrected members."""

import pytest

from app_framework.errors import ServiceUnavailableError, UserError
from tests.distribution.shop import MODEL, REGIONS, open_shop, query_as, sale

pytestmark = pytest.mark.slow


def total(world, **where):
    """Return the total with the reasons of its warnings. Replicas take turns, so it is requested twice."""
    answers = [world.query(["amount"], where=where) for _ in range(2)]
    (found,) = {(each.value, *sorted({mark["reason"] for mark in each.missing})) for each in answers}
    return found


@pytest.fixture
def replicas(distribution):
    nodes = [open_shop(distribution, name, sale(1, "north"), sale(2, "south", 10)) for name in "ab"]
    return *nodes, distribution.query_node("world", REGIONS, data_overlap=True, on_incomplete="mark")


@pytest.fixture
def divided(distribution):
    a, b = open_shop(distribution, "a", sale(1, "north")), open_shop(distribution, "b", sale(2, "south", 10))
    return a, b, distribution.query_node("world", REGIONS, on_incomplete="mark")


def test_only_the_members_that_differ_are_marked_until_they_agree(distribution, replicas):
    a, _, world = replicas
    a.add("sales", [sale(1, "north", day=4)])
    mark = {"members": {"region": ["north"]}, "reason": "differs", "table": "sales"}
    assert world.query(["amount"]).missing == ({"node": "a", **mark}, {"node": "b", **mark})
    assert total(world, region="south") == (10,)
    assert not query_as(world, {"region": "south"}, ["amount"]).partial
    world.add("sales", [sale(1, "north", 2)])
    assert total(world) == (12,)

    a.add("sales", [sale(1, "north", 3)])
    distribution.advance(30)
    distribution.kill(a)
    assert total(world) == (12, "differs")
    with pytest.raises(ServiceUnavailableError, match=r"distribution\.placement"):
        world.add("sales", [sale(1, "north")])


def test_digests_that_follow_the_commits_equal_those_of_all_rows(distribution, replicas):
    _, b, world = replicas
    for id_ in (1, 3, 4):
        assert len(total(world)) == 1
        world.add("sales", [sale(id_, "north", 100)])
    world.delete("sales", {"id": 3})
    distribution.restart(b)
    assert total(world) == (210,)


def test_a_write_on_its_way_is_no_difference(distribution, replicas):
    a, b, world = replicas
    a.add("sales", [sale(3, "north", 100)])
    running = world.begin(["amount"])
    distribution.advance(0.3)
    b.add("sales", [sale(3, "north", 100)])
    assert (running.result().value, running.result().partial) == (111, False)


def test_a_member_counts_on_its_old_node_while_it_is_copied(distribution):
    open_shop(distribution, "a", sale(1, None), sale(2, None, 10), sale(3, "south", 100))
    b = open_shop(distribution, "b", sale(4, "west", 0) | {"new_column": 1}, priority=1)
    world = distribution.query_node("world", REGIONS, data_overlap=True, on_incomplete="mark")
    b.add("sales", [sale(1, None)])
    assert total(world) == (111, "differs")
    b.add("sales", [sale(2, None, 10)])
    assert total(world) == (111,)


@pytest.mark.parametrize("shop", ["replicas", "divided"])
def test_a_missed_delete_of_a_whole_member_has_a_warning_until_it_is_retried(distribution, request, shop):
    _, b, world = request.getfixturevalue(shop)
    b.stop_distribution()
    world.delete("sales", {"region": "south"})
    distribution.restart(world)
    b.start_distribution()
    assert total(world) == (11, "missed")
    world.delete("sales", {"region": "south"})
    assert total(world) == (1,)


def test_a_replica_that_missed_a_write_is_marked_also_when_it_is_alone(replicas):
    a, b, world = replicas
    b.stop_distribution()
    world.add("sales", [sale(1, "north", 2)])
    a.stop_distribution()
    b.start_distribution()
    assert total(world) == (11, "missed")
    a.start_distribution()
    assert total(world, region="north") == (2, "differs")
    world.add("sales", [sale(1, "north", 2)])
    assert total(world) == (12,)


def test_writes_to_other_rows_leave_no_warning_after_maintenance(divided):
    _, b, world = divided
    b.stop_distribution()
    world.add("sales", [sale(3, "north", 100)])
    world.delete("sales", {"id": 1})
    b.start_distribution()
    assert total(world) == (110,)


@pytest.mark.parametrize("is_back", [False, True])
def test_a_key_that_has_moved_stays_marked_when_a_delete_removes_only_its_new_row(divided, is_back):
    _, b, world = divided
    b.stop_distribution()
    world.add("sales", [sale(2, "north", 100), sale(3, "north", 1000)])
    if is_back:
        b.start_distribution()
    world.delete("sales", {"amount": 100})
    if not is_back:
        b.start_distribution()
    assert total(world) == (1011, "missed")


def test_a_delete_that_finds_no_rows_leaves_no_warning_after_maintenance(divided):
    _, b, world = divided
    b.stop_distribution()
    world.add("sales", [sale(3, "north", 100)])
    world.delete("sales", {"amount": 5})
    b.start_distribution()
    assert total(world) == (111,)


def test_keys_that_are_too_many_to_compare_keep_the_warning(divided, monkeypatch):
    _, b, world = divided
    monkeypatch.setattr("app_framework.distribution.checks.missed_writes.BUCKETS_MAX", 0)
    b.stop_distribution()
    world.add("sales", [sale(3, "north", 100)])
    b.start_distribution()
    assert total(world) == (111, "missed")


def test_too_many_missed_deletes_need_a_decision(divided):
    _, b, world = divided
    b.stop_distribution()
    world.delete("sales", {"id": [*range(10_000, 14_000)]})
    with pytest.raises(UserError, match="no running data cube"):
        world.wait(world.cube.accept("b"))
    b.start_distribution()
    assert total(world) == (11, "missed")
    world.wait(world.cube.accept("b"))
    assert total(world) == (11,)


def test_a_key_has_one_place(distribution, divided):
    _, b, world = divided
    with pytest.raises(UserError, match=r"id 2 is on node 'b'.*Delete the row first"):
        world.add("sales", [sale(3, "south"), sale(4, "north"), sale(2, "north")])
    with pytest.raises(UserError):
        world.add("sales", [sale(3, "south"), sale(3, "north")])
    assert total(world) == (11,)

    distribution.kill(b)
    world.add("sales", [sale(2, "north", 10)])
    distribution.restart(b)
    assert total(world) == (21, "missed")
    world.delete("sales", {"id": 2}, node=b)
    assert total(world) == (11,)


def test_one_key_that_is_written_to_two_nodes_at_once_is_marked(distribution, divided):
    *_, world = divided
    writes = [world._node.living.begin(world.cube.insert("sales", [sale(3, each, 100)])) for each in ("north", "south")]
    for each in writes:
        distribution.wait(each)
    assert total(world) == (211, "missed")


def test_no_other_node_is_asked_if_the_key_determines_the_member(distribution):
    for name in "ab":
        open_shop(distribution, name, sale(1, name), keys=MODEL["keys"] | {"sales": ["id", "region"]})
    world = distribution.query_node("world", REGIONS, on_incomplete="mark")
    distribution.hold("b")
    writing = world._node.living.begin(world.cube.insert("sales", [sale(1, "a", 5)]))
    distribution.run_ready()
    assert writing.result().rows == 1
