"""Nodes that reach each other over HTTPS only."""

from __future__ import annotations

from pathlib import Path

import pytest

from app_framework.client import connect
from app_framework.client.topology import TopologyCache
from tests.acceptance.cluster import cluster
from tests.acceptance.processes import af
from tests.certificates import Certificates


@pytest.mark.acceptance
def test_two_nodes_with_certificates_are_a_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each verifies the other by the configured authority, and so do the client and the commands."""
    folder = tmp_path / "certificates"
    folder.mkdir()
    certificates = Certificates.made(folder)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificates.authority))  # for the requests of this test
    settings = [f"--{key}={value}" for key, value in certificates.settings.items()]
    with cluster(tmp_path) as nodes:
        first = nodes.start("a", *settings).ready()
        assert first.url.startswith("https://")
        nodes.start("b", *settings, "--peer", f"127.0.0.1:{first.port}").ready()
        nodes.until_agreed(2, members=2)
        cache = TopologyCache(tmp_path / "cache")
        with connect(first.url, cache=cache, ca=certificates.authority) as client:
            assert client.nodes == (first.url, nodes["b"].url)
        monkeypatch.delenv("SSL_CERT_FILE")
        stranger = af(tmp_path, "cluster", "status", "--url", first.url)
        assert stranger.code == 3
        assert "--ca FILE" in stranger.err
        stop = ("cluster", "stop", f"127.0.0.1:{nodes['b'].port}", "--url", first.url)
        stopped = af(tmp_path, *stop, "--ca", str(certificates.authority))
        assert (stopped.code, nodes["b"].wait()) == (0, 0), stopped.err


@pytest.mark.acceptance
def test_a_running_cluster_encrypts_its_connections_after_a_stop_of_all_nodes(tmp_path: Path) -> None:
    """A single node that differs from the others does not start, and says why."""
    secret, plain = "--cluster.secret=a secret of these nodes", "--cluster.ssl.enabled=false"
    with cluster(tmp_path) as nodes:
        first = nodes.add("a", secret).start(plain).ready()
        second = nodes.add("b", secret, "--peer", first.url).start(plain).ready()
        nodes.until_agreed(2, members=2)
        assert first.post("/databases", {"name": "Spade"}).status_code == 201
        second.stop()
        assert second.start().wait() == 1
        assert "the nodes of this cluster do not" in " ".join(second.log().split())
        first.stop()
        for node in (first, second):
            node.start()
        for node in (first, second):
            node.ready()
        nodes.until_agreed(2, members=2)
        assert second.put("/databases/Spade/docs/a", {"text": "from b"}).status_code == 201
        assert first.get("/databases/Spade/docs/a").json()["text"] == "from b"
        second.stop()
        assert second.start(plain).wait() == 1
        assert "the nodes of this cluster encrypt what they send each other" in second.log()
