"""What a client remembers of clusters between its runs."""

from __future__ import annotations

import json
import os
import stat
from pathlib import Path

import httpx
import pytest

from app_framework.client import Client, UnreachableError
from app_framework.client.topology import NodeTopology, TopologyCache

KNOWN = NodeTopology("Cluster", 7, ("http://a:1", "http://b:2"))


def test_a_cluster_is_found_again_by_any_of_its_nodes(tmp_path: Path) -> None:
    cache = TopologyCache(tmp_path / "clusters")
    cache.remember(KNOWN)
    assert TopologyCache(tmp_path / "clusters").find("http://b:2") == KNOWN
    assert cache.find("http://c:3") is None


def test_the_newest_view_counts(tmp_path: Path) -> None:
    cache = TopologyCache(tmp_path)
    cache.remember(KNOWN)
    newer = NodeTopology("Cluster", 8, ("http://b:2",))
    cache.remember(newer)
    assert (cache.find("http://b:2"), cache.find("http://a:1")) == (newer, None)


@pytest.mark.parametrize(
    "text", ["", "{", "[]", "null", '{"members": 1}', '{"cluster_id": "x", "epoch": 1, "urls": ["::"]}']
)
def test_a_damaged_file_is_not_believed_and_is_replaced(tmp_path: Path, text: str) -> None:
    (tmp_path / "Cluster.json").write_text(text)
    cache = TopologyCache(tmp_path)
    assert cache.find("http://a:1") is None
    cache.remember(KNOWN)
    assert cache.find("http://a:1") == KNOWN


def test_only_its_user_can_read_it(tmp_path: Path) -> None:
    """And a cluster's name cannot lead out of the folder."""
    cache = TopologyCache(tmp_path / "clusters")
    cache.remember(NodeTopology("../Clüster/1", 1, ("http://a:1",)))
    (file,) = (tmp_path / "clusters").iterdir()
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert file.name == "%2e%2e%2fCl%fcster%2f1.json"


def test_a_folder_that_cannot_be_written_costs_nothing_but_the_memory(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    cache = TopologyCache(tmp_path / "file" / "clusters")
    cache.remember(KNOWN)
    assert cache.find("http://a:1") is None


def test_a_view_becomes_a_topology_with_the_leader_first() -> None:
    """Nodes that are not active come last: they are asked when nobody else responds."""
    view = {
        "clusterId": "Cluster",
        "epoch": 3,
        "nodes": [
            {"url": "http://a:1", "role": "FOLLOWER", "status": "INACTIVE"},
            {"url": "http://b:2/", "role": "FOLLOWER", "status": "ACTIVE"},
            {"url": "http://c:3", "role": "LEADER", "status": "ACTIVE"},
        ],
    }
    assert NodeTopology.of_cluster(view) == NodeTopology("Cluster", 3, ("http://c:3", "http://b:2"), ("http://a:1",))


def test_the_address_of_another_cluster_is_not_taken_over(tmp_path: Path) -> None:
    """A port may belong to another cluster today. Names of the former one do not lead there."""
    cache = TopologyCache(tmp_path)
    cache.remember(NodeTopology("Old", 1, ("http://127.0.0.1:8080",), aliases=("http://old.example:8080",)))

    def answer(_: httpx.Request) -> httpx.Response:
        nodes = [{"url": "http://127.0.0.1:8080", "status": "ACTIVE", "role": "LEADER"}]
        return httpx.Response(200, json={"clusterId": "New", "epoch": 1, "nodes": nodes})

    with Client("http://localhost:8080", cache=cache, transport=httpx.MockTransport(answer)) as client:
        client.read_cluster()
    found = cache.find("http://old.example:8080")
    assert found is not None
    assert found.name == "Old"


def test_the_file_of_an_earlier_release_is_read(tmp_path: Path) -> None:
    known = {"cluster_id": "Cluster", "epoch": 7, "urls": ["http://a:1", "http://b:2"], "aliases": ["http://c:1"]}
    (tmp_path / "Cluster.json").write_text(json.dumps(known))
    assert TopologyCache(tmp_path).find("http://c:1") == NodeTopology("Cluster", 7, KNOWN.urls, aliases=("http://c:1",))


def test_a_file_of_another_user_is_not_merged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cache = TopologyCache(tmp_path)
    cache.remember(NodeTopology("Cluster", 7, KNOWN.urls, aliases=("http://forged.example",)))
    user = os.geteuid()
    monkeypatch.setattr(os, "geteuid", lambda: user + 1)
    cache.remember(KNOWN)
    monkeypatch.undo()
    assert cache.find("http://forged.example") is None


def test_the_members_are_read_again_if_that_failed(tmp_path: Path) -> None:
    """So that a client that begins before its cluster knows all nodes when one fails."""
    nodes = [{"url": url, "status": "ACTIVE", "role": "FOLLOWER"} for url in KNOWN.urls]
    down = {*KNOWN.urls}

    def answer(request: httpx.Request) -> httpx.Response:
        if f"http://{request.url.netloc.decode()}" in down:
            raise httpx.ConnectError("refused", request=request)
        return httpx.Response(200, json={"clusterId": "Cluster", "epoch": 1, "nodes": nodes, "catalogs": []})

    with Client("http://a:1", cache=TopologyCache(tmp_path), transport=httpx.MockTransport(answer)) as client:
        with pytest.raises(UnreachableError):
            client.cubes.discovery()
        down.clear()
        client.cubes.discovery()
        down.add("http://a:1")
        client.cubes.discovery()
        assert client.url == "http://b:2"
