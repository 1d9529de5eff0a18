"""One test of an application runs unchanged on simulated nodes and on real processes."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest

from app_framework._internal.system.processes import is_running
from app_framework.messaging.server import PORTS
from app_framework.testing import DistributionTestHelper, NotOnRealNodesError
from app_framework.testing.real_distribution import RealDistribution
from tests.testing.clusters import shop

REAL = [pytest.mark.distribution("nats"), pytest.mark.processes, pytest.mark.acceptance]


@pytest.mark.parametrize("nodes", [pytest.param("simulated", marks=pytest.mark.slow), pytest.param("real", marks=REAL)])
def test_a_cart_survives_failures(distribution: DistributionTestHelper, nodes: str) -> None:
    everyone = distribution.cluster(shop.app, nodes=3, properties=shop.PROPERTIES)
    if nodes == "real":  # an ephemeral port could be given to another process while its node is down
        assert all(each.client.base_url.port in PORTS for each in everyone)
    first = distribution.until(lambda: distribution.leader)
    first.client.put("/carts/1").raise_for_status()

    distribution.kill(first)
    with pytest.raises(httpx.ConnectError):
        first.client.get("/entries/cart1")
    second = distribution.until(lambda: distribution.leader)
    distribution.until(lambda: second.client.get("/entries/cart1").json() == "tea")

    distribution.restart(first)
    distribution.hold(second)
    distribution.until(lambda: distribution.leader not in (None, second))
    distribution.release(second)
    distribution.until(lambda: all(each.client.get("/entries/cart1").json() == "tea" for each in everyone))


@pytest.mark.distribution("nats")
def test_real_nodes_refuse_what_needs_a_simulation(distribution: DistributionTestHelper) -> None:
    with pytest.raises(NotOnRealNodesError, match="overrides"):
        distribution.cluster(shop.app, overrides={shop.World: shop.World()})
    for call in (distribution.chaos, lambda: distribution.skip("1h")):
        with pytest.raises(NotOnRealNodesError):
            call()


@pytest.mark.processes
@pytest.mark.acceptance
def test_no_server_writes_to_the_folder_after_the_end(tmp_path: Path) -> None:
    with RealDistribution(tmp_path) as distribution:
        distribution.cluster(shop.app, nodes=3, properties=shop.PROPERTIES)
        announcements = {file: int(file.stem.rpartition("_")[2]) for file in tmp_path.rglob("*.ports")}
    assert len(announcements) >= 3
    assert [file for file, pid in announcements.items() if file.exists() and is_running(pid)] == []
