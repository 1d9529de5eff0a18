"""The timeouts and limits of `cluster` act when they are set in the configuration. The clock is simulated."""

import pytest

from app_framework import Application
from app_framework.cluster import ClusterService

pytestmark = pytest.mark.slow


@pytest.mark.acceptance
def test_only_so_many_nodes_vote(distribution):
    a, *_ = distribution.cluster(Application("shop"), 5, properties={"cluster.voters-max": 3})
    distribution.advance(10)
    assert a[ClusterService].view().tolerates == 1


def test_an_operation_and_a_start_without_a_majority_wait_only_so_long(distribution):
    settings = {"cluster.timings.command": "1s", "cluster.join-timeout": "17s"}
    nodes = distribution.cluster(Application("shop"), 3, properties=settings)
    leader = distribution.leader
    silent = next(node for node in nodes if node is not leader)
    distribution.hold(silent)
    began_s = distribution.now
    answer = leader.client.post("/api/cluster/stop", json={"url": silent.url})
    assert (answer.json()["status"], distribution.now - began_s) == ("stop_sent", pytest.approx(1, abs=0.2))

    distribution.kill(leader)
    distribution.split([leader])
    began_s = distribution.now
    distribution.restart(leader, check=False)
    distribution.until(lambda: leader.client.get("/actuator/health/liveness").is_success)
    assert distribution.now - began_s == pytest.approx(17, abs=3)


@pytest.mark.acceptance
def test_silent_nodes_are_given_up_after_their_times(distribution):
    timings = {"heartbeat": "200ms", "suspect": "1s", "inactive": "7s"}
    nodes = distribution.cluster(Application("shop"), 3, properties={"cluster.timings": timings})
    leader = distribution.leader
    silent, other = (node for node in nodes if node is not leader)

    def measure(condition):
        began_s = distribution.now
        distribution.until(condition)
        return distribution.now - began_s

    def list_inactive():
        return [each.id for each in leader[ClusterService].view().nodes if each.status == "INACTIVE"]

    distribution.hold(silent)
    assert measure(list_inactive) == pytest.approx(7, abs=0.5)
    distribution.heal()
    distribution.settle()
    distribution.kill(leader)
    assert 0.8 <= measure(lambda: distribution.leader in (silent, other)) < 2.5  # the default of `suspect`
