"""A required data node that does not respond causes an error with its name, never a wrong number."""

from __future__ import annotations

import asyncio
import gc
from dataclasses import replace
from typing import Any
from unittest import mock

import pytest

from app_framework.database.engine.engine_pool import EnginePool
from app_framework.database.errors import OverloadedError, QueryTimeoutError
from app_framework.distribution.discovery.required_data_cubes import node_left
from app_framework.distribution.errors import DataNodeUnavailableError, OtherIncarnationError, PartTooLargeError
from app_framework.distribution.limits import DistributionLimits
from app_framework.distribution.protocol.contribution import DataCubeId
from app_framework.distribution.protocol.data_cube_client import DataCubeClient
from app_framework.distribution.protocol.subjects import SubjectNames
from app_framework.distribution.serving.data_cube_service import DataCubeService
from app_framework.messaging import Call
from app_framework.olap import Drillthrough
from app_framework.olap.errors import QueryError
from app_framework.olap.partial.query import PartialAnswer, PartialQuery, PartialQueryError
from app_framework.testing import DataNode, DistributionTestHelper, QueryNode

pytestmark = pytest.mark.slow

OSLO: list[dict[str, object]] = [{"region": "Oslo", "revenue": 3}, {"region": "Turku", "revenue": 5}]
BARI: list[dict[str, object]] = [{"region": "Bari", "revenue": 7}]
REGIONS = {"app": ["region"]}


@pytest.fixture
def a(distribution: DistributionTestHelper) -> DataNode:
    return distribution.data_node("a", {"sales": OSLO})


@pytest.fixture
def b(distribution: DistributionTestHelper) -> DataNode:
    return distribution.data_node("b", {"sales": BARI})


@pytest.fixture
def world(distribution: DistributionTestHelper, a: DataNode, b: DataNode) -> QueryNode:
    return distribution.query_node("world", REGIONS)


def refusal(world: QueryNode, **more: Any) -> DataNodeUnavailableError:
    """Return why a query for everything is refused."""
    error = world.error(["revenue.sum"], **more)
    assert isinstance(error, DataNodeUnavailableError)
    return error


def test_a_node_that_dies_during_a_query_is_named(
    distribution: DistributionTestHelper, a: DataNode, world: QueryNode
) -> None:
    """With its members, within the time in which it is noticed; also by every later query that needs it."""
    distribution.hold(a)
    running = world.begin(["revenue.sum"])
    began = distribution.now
    distribution.kill(a)
    error = running.error()
    assert isinstance(error, DataNodeUnavailableError)
    assert distribution.now - began <= distribution.limits.suspect_s + 1
    assert (error.node, error.members, error.retryable) == ("a", {"region": ["Oslo", "Turku"]}, True)
    again = refusal(world, where={"region": ["Turku", "Bari"]})
    assert again.missing == ({"node": "a", "members": {"region": ["Turku"]}},)
    assert world.query(["revenue.sum"], where={"region": "Bari"}).value == 7


def test_the_first_rows_of_a_node_that_dies_with_them_are_missed(
    distribution: DistributionTestHelper, b: DataNode, world: QueryNode
) -> None:
    """It died before it announced them, so its data cube is known as one without rows."""
    b.delete("sales", {"region": "Bari"})
    assert world.query(["revenue.sum"]).value == 8
    b.add("sales", BARI, wait=False)
    distribution.kill(b)
    assert refusal(world).node == "b"
    distribution.restart(world)
    assert refusal(world).node == "b"
    assert world.query(["revenue.sum"], where={"region": "Oslo"}).value == 3


def test_a_restarted_query_node_names_whom_it_never_heard(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """From what stands written, members and all; a query that does not need it is answered."""
    distribution.kill(a)
    distribution.restart(world)
    error = refusal(world)
    assert (error.node, error.members) == ("a", {"region": ["Oslo", "Turku"]})
    assert world.query(["revenue.sum"], where={"region": "Bari"}).value == 7
    assert world.query(["revenue.sum"], unavailable="partial").value == 7
    with pytest.raises(DataNodeUnavailableError, match="'a'"):
        world.members("region")
    distribution.kill(b)
    distribution.restart(world)
    assert {missing["node"] for missing in refusal(world).missing} == {"a", "b"}


def test_it_answers_again_when_it_is_back(distribution: DistributionTestHelper, a: DataNode, world: QueryNode) -> None:
    """As another incarnation, which is discovered first."""
    distribution.kill(a)
    refusal(world)
    distribution.restart(a)
    assert world.query(["revenue.sum"]).value == 15


def test_removal_from_the_cluster_is_a_leave(
    distribution: DistributionTestHelper, a: DataNode, world: QueryNode
) -> None:
    """`stop` and `deregister`; a node that is taken in again joins by itself."""
    distribution.kill(a)
    refusal(world)
    left = world._node.living.wait(node_left(distribution.store, SubjectNames("Cluster"), "a"))
    distribution.run_ready()
    assert left == ("a/sales",)
    assert world.query(["revenue.sum"]).value == 7
    distribution.restart(a)
    assert world.query(["revenue.sum"]).value == 15


def test_a_node_that_is_registered_again_is_needed_again(
    distribution: DistributionTestHelper, a: DataNode, world: QueryNode
) -> None:
    """Its process ran on meanwhile; nothing smaller is answered between its return and its being known."""
    for _ in range(2):
        world._node.living.wait(node_left(distribution.store, SubjectNames("Cluster"), "a"))
        distribution.advance(2)
        assert world.query(["revenue.sum"]).value == 7
        distribution.hold("a", "world")
        a._node.living.wait(a.distributed.rejoin())
        distribution.run_ready()
        assert refusal(world).node == "a"
        distribution.release("a", "world")
        distribution.settle()
        assert world.query(["revenue.sum"]).value == 15


def test_who_returns_and_does_not_fit_is_not_needed(
    distribution: DistributionTestHelper, a: DataNode, b: DataNode, world: QueryNode
) -> None:
    """It left on purpose, and those that are there go on answering."""
    a.stop_distribution()
    a.add("sales", [{"region": "Bari", "revenue": 1}])
    a.start_distribution()
    assert "Bari" in str(a.refusal)
    assert world.query(["revenue.sum"], unavailable="partial").value == 7
    assert not world.nodes["a"].required


def test_a_silent_node_is_not_waited_for(distribution: DistributionTestHelper, a: DataNode, world: QueryNode) -> None:
    """It hangs, as under SIGSTOP; what it had begun to answer is not waited for either."""
    distribution.hold(a)
    running = world.begin(["revenue.sum"])
    distribution.advance(distribution.limits.suspect_s * 1.5)
    assert isinstance(running.error(), DataNodeUnavailableError)
    assert world.nodes["a"].state == "suspect"
    began = distribution.now
    refusal(world)
    assert distribution.now == began
    distribution.release(a)
    distribution.settle()
    assert world.query(["revenue.sum"]).value == 15


def test_two_query_nodes_stand_by_the_same_record(distribution: DistributionTestHelper, a: DataNode) -> None:
    """What one of them let in the other one needs, though it never heard of it."""
    first = distribution.query_node("first", REGIONS, cube="world")
    assert first.query(["count"]).value == 2
    distribution.kill(a)
    second = distribution.query_node("second", REGIONS, cube="world")
    assert refusal(second).node == "a"


def test_nothing_stays_under_way_when_the_caller_goes(
    distribution: DistributionTestHelper, a: DataNode, world: QueryNode
) -> None:
    """The data nodes are notified, and stop."""
    distribution.hold("a", "world", one_way=True)
    running = world.begin(["revenue.sum"])
    assert world._node.living.messenger.requests_open == 1
    running._task.cancel()
    distribution.run_ready()
    assert world._node.living.messenger.requests_open == 0
    assert a._node.living.messenger.calls_open == 0
    assert world.cube._registry is not None
    assert world.cube._registry.client.loads == {}


def test_a_deadline_holds(distribution: DistributionTestHelper, world: QueryNode) -> None:
    """For all of it, waiting for others included."""
    distribution.delay("a", 0.4)
    assert isinstance(world.error(["revenue.sum"], timeout=0.5), QueryTimeoutError)
    assert world.query(["revenue.sum"], timeout=2).value == 15


def test_a_deadline_also_holds_for_what_is_fetched_before_the_query(distribution: DistributionTestHelper) -> None:
    """The default members of a branch, and the members of a requested version."""
    slicing = {"Day": {"levels": ["day"], "slicing": True}}
    a = distribution.data_node("a", {"sales": [{**row, "day": 1} for row in OSLO]}, dimensions=slicing)
    before = a.version
    a.add("sales", [{"region": "Narvik", "day": 1, "revenue": 1}])
    a.create_branch("trial")
    a.add("sales", [{"region": "Narvik", "day": 2, "revenue": 1}], branch="trial")
    world = distribution.query_node("world", REGIONS)
    distribution.delay("a", 0.9)
    began = distribution.now
    assert isinstance(world.error(["revenue.sum"], branch="trial", timeout=0.5), QueryTimeoutError)
    assert distribution.now - began < 0.6
    rows = Drillthrough({"region": "Oslo"}, ["revenue"], version={"a": before}, timeout=0.5)
    began = distribution.now
    with pytest.raises(QueryTimeoutError):
        world._node.living.wait(world.cube.drillthrough(rows))
    assert distribution.now - began < 0.6


def test_a_node_that_was_replaced_is_not_the_reason_of_a_refusal(
    distribution: DistributionTestHelper, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is overloaded, and a replica answers for it. The missing node is another one."""
    for name, rows, priority in (("a", OSLO, 1), ("b", OSLO, 2), ("c", BARI, None)):
        distribution.data_node(name, {"sales": rows}, priority=priority)
    world = distribution.query_node("world", REGIONS, data_overlap=True)
    answer = DataCubeService._handle_query

    async def part(service: DataCubeService, call: Call) -> PartialAnswer:
        if service._id.node == "a":
            raise OverloadedError(1)
        if service._id.node == "c":
            await asyncio.sleep(0.1)
            raise OtherIncarnationError("c/sales")
        return await answer(service, call)

    monkeypatch.setattr(DataCubeService, "_handle_query", part)
    assert refusal(world).missing == ({"node": "c", "members": {"region": ["Bari"]}},)


def test_a_closed_query_cube_discovers_nobody(distribution: DistributionTestHelper, a: DataNode) -> None:
    """An announcement may arrive while it closes."""
    world = distribution.query_node("world", REGIONS)
    registry = world.cube._registry
    assert registry is not None
    announcement = replace(registry.announced["a/sales"], state="changed")

    async def close() -> None:
        await world._node.living.messenger.publish(registry.context.subjects.announcements, announcement.to_bytes())
        await world.cube.close()

    distribution.delay("a", 0.3)
    world._node.living.wait(close())
    assert not registry._tasks


def test_what_is_too_much_is_refused_by_who_would_send_it(spare_engines: EnginePool) -> None:
    """And by who would merge it, each under its name."""
    with DistributionTestHelper(engines=spare_engines, limits=DistributionLimits(rows_max=3)) as distribution:
        distribution.data_node("a", {"sales": [{"region": f"a{i}", "revenue": i} for i in range(3)]})
        b = distribution.data_node("b", {"sales": [{"region": f"b{i}", "revenue": i} for i in range(2)]})
        world = distribution.query_node("world", REGIONS)
        assert len(world.query(["count"], ["region"], {"region": {"prefix": "a"}})) == 3
        assert "more than 3 rows" in str(world.error(["count"], ["region"]))
        b.add("sales", [{"region": f"b{i}", "revenue": i} for i in range(2, 5)])
        error = world.error(["count"], ["region"])
        assert isinstance(error, PartTooLargeError)
        assert "'b'" in str(error)
        assert isinstance(world.error(["count"], ["region"], unavailable="partial"), PartTooLargeError)


def test_a_query_node_that_stood_still_itself_loses_nobody(
    distribution: DistributionTestHelper, a: DataNode, world: QueryNode
) -> None:
    """Under SIGSTOP, or while its loop was busy, it heard nothing; that says nothing of others."""
    distribution.hold(a)
    running = world.begin(["revenue.sum"])
    distribution._loop.jump(distribution.limits.suspect_s * 3)
    distribution.run_ready()
    distribution.release(a)
    assert running.result().value == 15
    assert {node.state for node in world.nodes.values()} == {"active"}


def test_another_application_is_a_leave_of_the_one_before(distribution: DistributionTestHelper, a: DataNode) -> None:
    """A node that comes back as a part of something else is not waited for."""
    distribution.data_node("b", {"sales": BARI})
    world = distribution.query_node("world", {"app": ["region"], "other": ["region"]})
    assert world.query(["count"]).value == 3
    distribution.kill(a)
    a.setting = replace(a.setting, application="elsewhere")
    distribution.restart(a)
    assert world.query(["count"]).value == 1
    assert sorted(world.nodes) == ["b"]


def test_what_is_too_large_to_travel_is_refused_before_it_has(spare_engines: EnginePool) -> None:
    """By the one who asked, whatever the data node sends."""
    with DistributionTestHelper(engines=spare_engines, limits=DistributionLimits(bytes_max=300_000)) as distribution:
        rows = [{"region": "Oslo", "revenue": number} for number in range(40_000)]
        distribution.data_node("a", {"sales": rows}, measures={"middle": {"median": "revenue"}})
        world = distribution.query_node("world", REGIONS)
        assert world.query(["count"]).value == 40_000
        error = world.error(["middle"])
        assert isinstance(error, PartTooLargeError)
        assert "300,000 bytes" in str(error)


def test_nodes_of_a_release_that_cannot_read_a_request_are_named_with_it(
    world: QueryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(data: bytes) -> None:
        raise PartialQueryError("filter on 'region': unknown operator")

    monkeypatch.setattr(PartialQuery, "parse", refuse)
    client = world.cube._registry.client
    client.context = replace(client.context, find_other_release=lambda node: "0.10.0")
    error = world.error(["revenue.sum"])
    assert isinstance(error, QueryError)
    assert "(release 0.10.0) cannot read this request" in str(error)
    assert "unknown operator" in str(error)


@pytest.mark.promise
def test_a_request_that_fails_while_its_caller_is_cancelled_leaves_no_error_in_the_log(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def cancel_and_fail() -> None:
        async def fail(*_: object) -> None:
            caller.cancel()
            raise ValueError("refused")

        client = DataCubeClient(mock.Mock(), lambda _: None)
        client._fetch = fail
        caller = asyncio.create_task(client.send(DataCubeId("a", "sales"), "partial", b"", 1))
        await asyncio.wait([caller])

    asyncio.run(cancel_and_fail())
    gc.collect()
    assert "never retrieved" not in caplog.text
