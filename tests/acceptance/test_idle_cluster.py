"""An idle cluster does only what keeps its promises."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.acceptance.cluster import cluster, until

pytestmark = pytest.mark.acceptance


def test_the_founder_stops_dialling_its_removed_witness(tmp_path: Path) -> None:
    with cluster(tmp_path) as nodes:
        first = nodes.start("node1").ready()
        for name in ("node2", "node3"):
            nodes.start(name, "--peer", first.url).ready()
        nodes.until_tolerates(1)
        (log,) = tmp_path.glob("**/nats/node1-1/nats.log")

        def revision() -> int:
            return int(first.get("/raft/rpc/status").json()["log"]["revision"])

        def count_errors_after_renewals() -> int:
            before = revision()
            until(lambda: revision() >= before + 2, "the lease is renewed", nodes.describe)
            return log.read_text().count("Error trying to connect to route")

        until(lambda: "Reloaded: cluster routes" in log.read_text(), "the route is removed", nodes.describe)
        assert count_errors_after_renewals() == count_errors_after_renewals() > 0
        nodes["node3"].kill_machine()
        count_errors_after_renewals()  # which needs the vote of the reloaded server
