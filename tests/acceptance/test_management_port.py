"""Nodes that reach each other on their management ports."""

from __future__ import annotations

import json
from pathlib import Path

import httpx
import pytest

from tests.acceptance.cluster import ClusterNode, cluster, until

SECOND_PORT = "--management.server.port=0"


def use_management_port(node: ClusterNode) -> str:
    """Let the test reach a node on its management port, and return the URL of the main one."""
    main = node.ready().url
    node.port = int(json.loads(node.ready_file.read_text())["management"].rpartition(":")[2])
    return main


@pytest.mark.acceptance
def test_a_cluster_moves_to_management_ports_one_node_after_the_other(tmp_path: Path) -> None:
    with cluster(tmp_path) as nodes:
        first = nodes.start("a", SECOND_PORT)
        main = use_management_port(first)
        second = nodes.start("b", "--peer", first.url).ready()
        nodes.until_agreed(2, members=2)
        second.stop()
        use_management_port(second.start(SECOND_PORT))
        urls = {first.url, second.url}
        until(lambda: {each["url"] for each in first.view()["nodes"]} == urls, "the registry has the new port")
        nodes.until_agreed(2, members=2)
        assert second.post("/databases", {"name": "Spade", "replicationFactor": 1}).status_code == 201
        for writer, reader in ((first, second), (second, first)):  # one of them has to forward
            assert writer.put(f"/databases/Spade/docs/{writer.name}", {"by": writer.name}).status_code == 201
            assert reader.get(f"/databases/Spade/docs/{writer.name}").json()["by"] == writer.name
        assert httpx.get(f"{main}/databases", trust_env=False).status_code == 404
        stranger = nodes.start("c", "--peer", main, "--cluster.join-timeout=1s")
        until(lambda: "management port" in stranger.log(), "c learns that it was given the wrong port")
