"""Nodes of the sample application on real processes."""

from __future__ import annotations

from pathlib import Path

from tests.acceptance.cluster import Cluster, ClusterNode

ROOT = Path(__file__).resolve().parents[2]
SAMPLE = ("sample_app.main:app", "--profile", "three-nodes")


def start(nodes: Cluster, name: str, *arguments: str) -> ClusterNode:
    """Start a node of the sample in a folder of its own."""
    folder = nodes.folder / name
    folder.mkdir()
    (folder / "sample_app").symlink_to(ROOT / "sample_app")
    return nodes.start(name, *SAMPLE, *arguments, environ={"AIRPORT": name.upper()}).ready()
