"""`required-nodes` names the nodes that must have joined before the first result; nothing smaller is answered."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pytest

from app_framework.distribution import DataNodeUnavailableError
from app_framework.olap.errors import QueryError
from app_framework.testing import DistributionTestHelper, QueryNode

OSLO: list[dict[str, object]] = [{"region": "Oslo", "revenue": 3}, {"region": "Turku", "revenue": 5}]
BARI: list[dict[str, object]] = [{"region": "Bari", "revenue": 7}]
REQUIRED = {"app": ["a", "b"]}


def world_of(
    distribution: DistributionTestHelper,
    required: Mapping[str, Sequence[str]] = REQUIRED,
    applications: Mapping[str, Sequence[str]] | None = None,
) -> QueryNode:
    """Start a query node that requires some nodes."""
    return distribution.query_node("world", applications or {"app": ["region"]}, required_nodes=required)


def refusal(world: QueryNode, *measures: str) -> DataNodeUnavailableError:
    """Return why a query is not answered."""
    error = world.error([*measures] or ["revenue.sum"])
    assert isinstance(error, DataNodeUnavailableError)
    assert error.retryable
    return error


@pytest.mark.slow
def test_nothing_is_answered_before_all_have_joined(distribution: DistributionTestHelper) -> None:
    """The refusal names those that are missing, and no measure is called unknown."""
    world = world_of(distribution)
    assert str(refusal(world)) == (
        "This needs nodes 'a' and 'b', which do not respond now (not joined yet; see `required-nodes`). "
        "Try again later, or request a partial answer."
    )
    assert world.cube.discovery()["measures"] == []
    distribution.data_node("a", {"sales": OSLO})
    assert [each["node"] for each in refusal(world).missing] == ["b"]
    part = world.query(["revenue.sum"], unavailable="partial")
    assert (part.value, part.partial, part.missing) == (8, True, ({"node": "b", "members": {}},))
    with pytest.raises(QueryError, match="no measure 'profit'"):
        world.query(["profit"])
    with pytest.raises(DataNodeUnavailableError, match="'b'"):
        world.members("region")
    distribution.data_node("b", {"sales": BARI})
    assert world.query(["revenue.sum"]).value == 15
    assert {(each.node, each.cube, each.state) for each in world.cube.nodes} == {
        ("a", "sales", "active"),
        ("b", "sales", "active"),
    }


@pytest.mark.slow
def test_a_node_that_does_not_fit_has_not_joined(distribution: DistributionTestHelper) -> None:
    """It runs, and the error says that it was refused."""
    world = world_of(distribution)
    distribution.data_node("a", {"sales": OSLO})
    b = distribution.data_node("b", {"sales": OSLO}, check=False)
    assert "it is refused in its present state" in str(refusal(world))
    b.delete("sales")
    b.add("sales", BARI)
    assert world.query(["revenue.sum"]).value == 15


@pytest.mark.slow
def test_a_node_that_was_stopped_on_purpose_is_not_waited_for(distribution: DistributionTestHelper) -> None:
    """Not after a restart of the query node either; once it takes part again it is needed."""
    world = world_of(distribution)
    distribution.data_node("a", {"sales": OSLO})
    b = distribution.data_node("b", {"sales": BARI})
    b.stop_distribution()
    assert world.query(["revenue.sum"]).value == 8
    distribution.restart(world)
    assert world.query(["revenue.sum"]).value == 8
    b.start_distribution()
    distribution.kill(b)
    distribution.restart(world)
    assert refusal(world).node == "b"


def test_each_application_has_nodes_of_its_own(distribution: DistributionTestHelper) -> None:
    """What another application answers alone does not wait; one node may be required for both."""
    both = {"app": ["region"], "money": ["region"]}
    world = world_of(distribution, {"app": ["a"], "money": ["a", "m"]}, both)
    assert sorted({str(each["node"]) for each in refusal(world).missing}) == ["a", "m"]
    distribution.data_node("a", {"sales": OSLO})
    distribution.data_node("m", {"costs": [{"region": "Oslo", "cost": 2}]}, application="money")
    assert world.query(["revenue.sum"]).value == 8
    assert refusal(world, "cost.sum").node == "a"
