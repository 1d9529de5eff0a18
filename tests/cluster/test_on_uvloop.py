"""Nodes on uvloop form a cluster, also with nodes on asyncio."""

import sys
from pathlib import Path

import pytest

from tests.acceptance.cluster import cluster, until

pytestmark = [pytest.mark.processes, pytest.mark.skipif(sys.platform == "win32", reason="it has no uvloop")]

ENCRYPTED = ("--cluster.secret=a secret of these nodes",)


def test_an_encrypted_cluster_outlives_the_stop_of_its_first_node(tmp_path: Path) -> None:
    with cluster(tmp_path) as nodes:
        first = nodes.start("a", *ENCRYPTED, "--app.event-loop=uvloop").ready()
        second = nodes.start("b", *ENCRYPTED, "--app.event-loop=uvloop", "--peer", first.url)
        third = nodes.start("c", *ENCRYPTED, "--peer", first.url).ready()
        second.ready()
        nodes.until_tolerates(1)
        assert second.post("/databases", {"name": "Spade", "replicationFactor": 3}).status_code == 201
        until(lambda: first.put("/databases/Spade/docs/a", {"text": "from a"}).is_success, "a writes")
        until(lambda: second.get("/databases/Spade/docs/a").is_success, "b has the document")

        assert first.stop() == 0
        nodes.until_agreed(2)
        assert third.put("/databases/Spade/docs/c", {"text": "from c"}).status_code == 201
        until(lambda: second.get("/databases/Spade/docs/c").is_success, "b has the later document")
        for node in (first, second):
            assert "with uvloop" in node.log()
            assert "Traceback" not in node.log()
