"""Starts of nodes that find each other, or themselves, by their peers."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.acceptance.cluster import cluster, until
from tests.acceptance.trouble import free_ports, refusal_of
from tests.running_folder import copy_running_folder

acceptance = pytest.mark.acceptance

ONE_OF_TWO = [(False, True), (True, False)]
"""Of two nodes one is ready, and the other one has ended before it was."""


@acceptance
def test_three_fresh_nodes_with_the_same_configuration_form_one_cluster(tmp_path: Path) -> None:
    """As a StatefulSet starts them; the members and the configuration survive a power cut."""
    ports = free_ports(3)
    peers = ",".join(f"localhost:{port}" for port in ports)
    same = ("--cluster.bootstrap-expect=3", f"--cluster.peers={peers}")
    with cluster(tmp_path) as nodes:
        for number, port in enumerate(ports):
            nodes.start(f"store-{number}", *same, port=port)
        for node in nodes.alive:
            node.ready()
        nodes.until_agreed(3, members=3)
        assert nodes["store-0"].view()["nodes"][0]["_id"] == "store-0"


@acceptance
def test_a_copy_of_a_data_folder_does_not_run_as_a_second_node(tmp_path: Path) -> None:
    """It is refused like a name that is taken, and the cluster does not notice it."""
    with cluster(tmp_path) as nodes:
        first = nodes.start("a").ready()
        second = nodes.start("b", "--peer", first.url).ready()
        nodes.until_agreed(2)
        before = first.view()["nodes"]
        copy_running_folder(second.folder / "data", tmp_path / "copied" / "b" / "data")
        with cluster(tmp_path / "copied") as others:
            copy = others.start("b")
            refusal = refusal_of(copy)
            assert refusal.description == (
                f"Node 'b' cannot join: it is already running at {second.url}, and this data folder is a "
                "copy of its own "
                "(cluster.node.name: command line)."
            )
            assert refusal.action == (
                "Choose another cluster.node.name and an empty folder (app.data-dir), or stop the other process."
            )
            assert first.view()["nodes"] == before
            second.kill_machine()
            both = copy.start(), second.start()  # as after a power cut
            until(lambda: sorted((node.ended, node.ready_file.exists()) for node in both) == ONE_OF_TWO, "one runs")
            nodes.until_agreed(2)
