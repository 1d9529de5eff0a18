"""Rows move from one data cube to another. Totals contain them at every moment, or are refused."""

from __future__ import annotations

import pytest

from app_framework.database.engine.engine_pool import EnginePool
from app_framework.distribution.limits import DistributionLimits
from app_framework.errors import ServiceUnavailableError
from app_framework.olap.errors import QueryError
from app_framework.olap.query import Unavailable
from app_framework.testing import DataNode, DistributionTestHelper, QueryNode

REGIONS = {"app": ["region"]}


def rows(**revenues: int) -> list[dict[str, object]]:
    """One row for each region, with an item that only this region has."""
    return [{"region": region, "item": f"of {region}", "revenue": n} for region, n in revenues.items()]


@pytest.fixture
def a(distribution: DistributionTestHelper) -> DataNode:
    return distribution.data_node("a", {"sales": rows(Oslo=1)})


@pytest.fixture
def b(distribution: DistributionTestHelper) -> DataNode:
    return distribution.data_node("b", {"sales": rows(Bari=2, Rome=4, Pisa=8)})


@pytest.fixture
def world(distribution: DistributionTestHelper, a: DataNode, b: DataNode) -> QueryNode:
    return distribution.query_node("world", REGIONS)


def add(distribution: DistributionTestHelper, node: DataNode, **revenues: int) -> None:
    """Commit rows that a query node may refuse, and wait until it has."""
    node.add("sales", rows(**revenues), wait=False)
    distribution.advance(0.3)


def total(world: QueryNode, unavailable: Unavailable = "fail") -> object:
    """The revenue of everything."""
    return world.query(["revenue.sum"], unavailable=unavailable).value


def refusal(world: QueryNode, **where: str) -> str:
    """The reason why a total is refused."""
    error = world.error(["revenue.sum"], where=where)
    assert isinstance(error, ServiceUnavailableError)
    return str(error)


@pytest.mark.slow
def test_rows_are_copied_then_masked(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """The node that has them too takes over in the moment in which the other one gives them up."""
    add(distribution, a, Rome=4)
    assert "'Rome'" in str(a.refusal)
    assert total(world) == 15
    assert b.mask("region", ["Rome"]).acknowledged == ("world@world",)
    assert world.query(["revenue.sum"], where={"region": "Rome"}).versions == {"a": a.version}
    assert (total(world), a.refusal) == (15, None)
    distribution.restart(b)
    assert total(world) == 15
    b.delete("sales", {"region": "Rome"})
    b.unmask("region", ["Rome"])
    assert total(world) == 15


@pytest.mark.slow
def test_rows_are_masked_then_copied(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """Rows that are masked do not keep others out, before and after a restart of each node."""
    b.mask("region", ["Rome"])
    a.add("sales", rows(Rome=4))
    assert total(world) == 15
    for node in (b, a, world):
        distribution.restart(node)
        assert total(world) == 15


@pytest.mark.slow
def test_no_moment_without_the_rows_when_the_commit_is_not_known_yet(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """The query node looks for masked members on the other nodes, also when their announcements were lost."""
    distribution.drop("a", 1.0)
    a.add("sales", rows(Rome=4), wait=False)
    distribution.run_ready()
    distribution.heal()
    masking = b._node.living.begin(b.distributed.mask("region", ["Rome"]))
    while not masking.done():
        assert total(world) == 15
        distribution.step()
    assert masking.result().complete
    assert total(world) == 15


def test_one_mask_after_the_other(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """While one member keeps the new rows out, the earlier ones serve all of them, and the mask says why."""
    add(distribution, a, Rome=4, Pisa=8)
    report = b.mask("region", ["Rome"])
    assert not report.complete
    assert "gives up member 'Rome'" in report.failures["world@world"]
    assert "member 'Pisa'" in report.failures["world@world"]
    assert total(world) == 15
    assert b.mask("region", ["Pisa"]).complete
    assert total(world) == 15
    assert world.plan(["count"]).members("a") == {"region": ("Oslo", "Pisa", "Rome")}


@pytest.mark.slow
def test_one_commit_after_the_other(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """Deleted rows are treated as masked ones."""
    add(distribution, a, Rome=4, Pisa=8)
    for region in ("Rome", "Pisa"):
        b.delete("sales", {"region": region}, wait=False)
        distribution.advance(0.3)
        assert total(world) == 15
    assert world.query(["revenue.sum"]).versions == {"a": a.version, "b": b.version}


@pytest.mark.slow
def test_a_masked_member_is_taken_over_while_another_one_is_copied(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """The commit with both is refused, and still counts for the one that has no other owner."""
    b.mask("region", ["Rome"])
    add(distribution, a, Rome=4, Pisa=8)
    assert "member 'Pisa'" in str(a.refusal)
    answer = world.query(["revenue.sum"])
    assert (answer.value, answer.partial) == (15, False)
    b.mask("region", ["Pisa"])
    assert total(world) == 15


@pytest.mark.slow
def test_a_member_moves_back(distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode) -> None:
    """Its rows are still there. They count again when the other node masks its own."""
    add(distribution, a, Rome=4)
    b.mask("region", ["Rome"])
    report = b.unmask("region", ["Rome"])
    assert "on 'a/sales' already" in report.failures["world@world"]
    assert total(world) == 15
    assert a.mask("region", ["Rome"]).complete
    assert total(world) == 15
    assert world.query(["revenue.sum"], where={"region": "Rome"}).versions == {"b": b.version}


@pytest.mark.slow
def test_two_nodes_exchange_members_by_rolling_over(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """Each shows what the other one hides. The first one alone would count rows twice."""
    add(distribution, a, Rome=4, Pisa=8)
    b.mask("region", ["Rome", "Pisa"])
    b.roll_over("region", unmask=["Rome"], mask=["Bari"])
    add(distribution, a, Bari=2)
    assert total(world) == 15
    assert a.roll_over("region", mask=["Rome"], unmask=["Bari"]).complete
    assert world.plan(["count"]).members("b") == {"region": ("Rome",)}
    assert total(world) == 15


@pytest.mark.slow
def test_rows_are_divided_by_two_levels(distribution: DistributionTestHelper, a: DataNode, b: DataNode) -> None:
    """They have moved when the members of both are masked."""
    world = distribution.query_node("world", {"app": ["region", "item"]})
    add(distribution, a, Rome=4)
    assert not b.mask("region", ["Rome"]).complete
    assert total(world) == 15
    assert b.mask("item", ["of Rome"]).complete
    assert (total(world), a.refusal) == (15, None)


@pytest.mark.slow
def test_a_masked_country_gives_up_its_cities(distribution: DistributionTestHelper) -> None:
    """Both levels divide the rows, and one mask is enough."""
    geo = {"geo": {"levels": {"country": "country", "city": "city"}}}
    italy = [{"country": "Italy", "city": city} for city in ("Rome", "Pisa")]
    a = distribution.data_node("a", {"sales": [{"country": "Norway", "city": "Oslo"}]}, dimensions=geo)
    b = distribution.data_node("b", {"sales": [*italy, {"country": "Malta", "city": "Gozo"}]}, dimensions=geo)
    world = distribution.query_node("world", {"app": ["geo.country", "geo.city"]})
    a.add("sales", italy, wait=False)
    distribution.advance(0.3)
    assert b.mask("geo.country", ["Italy"]).complete
    assert world.query(["count"]).value == 4
    assert world.query(["count"], where={"geo.city": "Rome"}).value == 1


@pytest.mark.slow
def test_the_new_node_restarts_during_the_move(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """Its earlier rows are not known any more, so totals are refused with the member that is on both."""
    add(distribution, a, Rome=4)
    distribution.restart(a, check=False)
    assert "node 'a'" in refusal(world)
    assert "member 'Rome'" in refusal(world)
    b.mask("region", ["Rome"])
    assert total(world) == 15


@pytest.mark.slow
def test_rows_move_to_a_node_that_has_never_been_admitted(
    distribution: DistributionTestHelper, b: DataNode, world: QueryNode
) -> None:
    """Its members are taken over like those of others."""
    distribution.data_node("c", {"sales": rows(Rome=4, Pisa=8)}, check=False)
    for members in (["Rome"], ["Pisa"]):
        b.mask("region", members)
        assert total(world) == 15
    assert world.query(["revenue.sum"]).versions.keys() == {"a", "b", "c"}


@pytest.mark.slow
def test_a_refused_node_does_not_keep_others_from_deleting(
    distribution: DistributionTestHelper, a: DataNode, world: QueryNode
) -> None:
    """It was never a part of the total, so deleted rows have not moved there."""
    a.add("sales", rows(Faro=16))
    distribution.data_node("c", {"sales": rows(Oslo=1, Faro=16)}, check=False)
    a.delete("sales", {"region": "Faro"})
    assert total(world, "partial") == 15


@pytest.mark.slow
def test_a_query_node_that_starts_during_the_move(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """It cannot know whose rows count, so it needs both nodes; the others keep answering."""
    add(distribution, a, Rome=4)
    late = distribution.query_node("late", REGIONS, start=False)
    late._node.start()
    late.open()
    distribution.advance(1)
    assert "member 'Rome'" in refusal(late)
    assert total(world) == 15
    b.mask("region", ["Rome"])
    assert (total(late), total(world)) == (15, 15)


@pytest.mark.slow
def test_a_refused_node_does_not_take_the_place_of_a_required_one(
    distribution: DistributionTestHelper, a: DataNode, world: QueryNode
) -> None:
    """After a restart of the query node, it may be heard first."""
    distribution.data_node("c", {"sales": rows(Oslo=100)}, check=False)
    distribution.kill(world)
    distribution.hold(a)
    world._node.start()
    world.open()
    distribution.advance(1)
    assert "'a/sales'" in str(world.nodes["c"].refused)
    distribution.release(a)
    distribution.advance(3)
    assert total(world, "partial") == 15


@pytest.mark.slow
def test_masked_members_of_a_dead_node_are_not_needed(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """Also after a restart of the query node, which then knows the dead one from records only."""
    add(distribution, a, Rome=4)
    b.mask("region", ["Rome"])
    distribution.kill(b)
    distribution.restart(world)
    assert world.query(["revenue.sum"], where={"region": "Rome"}).value == 4
    assert "node 'b' for region Bari, Pisa," in refusal(world)


@pytest.mark.promise
def test_versions_and_branches_from_before_the_move_are_refused(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """There, the rows are only where they are masked now."""
    before = a.version
    a.create_branch("plan")
    add(distribution, a, Rome=4)
    b.mask("region", ["Rome"])
    for query in ({"version": {"a": before}}, {"branch": "plan"}):
        with pytest.raises(QueryError, match="only data cube 'b/sales' holds 'Rome' of 'region', and masks it"):
            world.query(["revenue.sum"], **query)
    assert world.query(["revenue.sum"], version={"a": a.version}).value == 15


@pytest.mark.slow
@pytest.mark.parametrize("is_complete", [False, True])
def test_a_branch_from_the_middle_of_a_move_is_marked_if_the_copy_lacks_rows(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode, is_complete: bool
) -> None:
    b.add("sales", rows(Rome=16))
    add(distribution, a, Rome=4)
    if is_complete:
        add(distribution, a, Rome=16)
    for node in (a, b):
        node.create_branch("plan")
    if not is_complete:
        add(distribution, a, Rome=16)
    b.mask("region", ["Rome"])
    assert total(world) == 31
    answer = world.query(["revenue.sum"], branch="plan", unavailable="fail" if is_complete else "partial")
    mark = {"node": "b", "members": {"region": ["Rome"]}, "reason": "misplaced"}
    assert (answer.value, [*answer.missing]) == ((31, []) if is_complete else (15, [mark]))
    assert not world.query(["revenue.sum"], branch="plan", where={"region": "Bari"}).partial


@pytest.mark.slow
def test_continuous_queries_hear_of_masks(b: DataNode, world: QueryNode) -> None:
    """No commit causes these changes."""
    with world.cube.listen() as listener:
        b.mask("region", ["Rome"])
        assert [each.branch for each in listener.take()] == ["master"]
        b.unmask("region", ["Rome"])
        assert [each.branch for each in listener.take()] == ["master"]


@pytest.mark.slow
def test_the_newest_masks_are_confirmed_only_when_they_are_used(spare_engines: EnginePool) -> None:
    """A commit that does not fit keeps them out, so the query node still requests the rows."""
    with DistributionTestHelper(engines=spare_engines, limits=DistributionLimits(mask_s=3)) as distribution:
        a = distribution.data_node("a", {"sales": rows(Oslo=1)})
        b = distribution.data_node("b", {"sales": rows(Bari=2, Rome=4)})
        world = distribution.query_node("world", REGIONS)
        add(distribution, b, Oslo=100)
        report = b.mask("region", ["Rome"])
        assert "member 'Oslo'" in report.failures["world@world"]
        assert total(world, "partial") == 7
        a.delete("sales", {"region": "Oslo"}, wait=False)
        distribution.advance(1)
        assert total(world) == 102


@pytest.mark.slow
def test_masked_members_may_be_among_those_that_cannot_be_read(spare_engines: EnginePool) -> None:
    """Then the earlier masks stay in use, until the members of the other node are known."""
    with DistributionTestHelper(engines=spare_engines, limits=DistributionLimits(members_max=3)) as distribution:
        a = distribution.data_node("a", {"sales": rows(Oslo=1, Faro=2, Nice=4)})
        b = distribution.data_node("b", {"sales": rows(Bari=8, Rome=16)})
        world = distribution.query_node("world", REGIONS)
        add(distribution, a, Rome=16)
        report = b.mask("region", ["Rome"])
        assert "may be on 'a/sales'" in report.failures["world@world"]
        assert "concealed-hierarchies" in report.failures["world@world"]
        assert total(world, "partial") == 31
        a.delete("sales", {"region": "Faro"}, wait=False)
        distribution.advance(2)
        assert total(world) == 29


@pytest.mark.promise
def test_masked_rows_are_missing_while_a_node_is_down_that_may_have_received_them(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    b.mask("region", ["Rome"])
    distribution.kill(a)
    distribution.advance(distribution.limits.suspect_s * 1.5)
    assert "node 'a' for region Rome" in refusal(world, region="Rome")
