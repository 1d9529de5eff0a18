"""How the cluster is wired: what a section switches on, what health and metrics show, which errors are reported."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from app_framework import __version__
from app_framework.boot import Metrics
from app_framework.cluster import ClusterService
from app_framework.cluster.autoconfigure import (
    ClusterAutoConfiguration,
    ClusterInfo,
    EpochExchange,
    MessengerFollowsCluster,
    reachable_host,
)
from app_framework.cluster.health import ClusterHealth
from app_framework.cluster.node import ClusterNode
from app_framework.messaging import MemoryNetwork, Messengers
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration, NatsAutoConfiguration
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.nats_bus import NatsBus
from app_framework.security.autoconfigure import SecurityAutoConfiguration
from app_framework.testing import ContextRunner
from tests.acceptance.trouble import nats_server
from tests.certificates import Certificates
from tests.docs.ports import ADDRESSES, has_address
from tests.messaging.conftest import start_server

ROOMS = (ClusterAutoConfiguration, MessagingAutoConfiguration, NatsAutoConfiguration, SecurityAutoConfiguration)


def runner(folder: Path, yaml: str) -> ContextRunner:
    """A node with the rooms that a cluster needs, in a folder of its own."""
    return (
        ContextRunner().auto(*ROOMS).directory(folder).yaml(f"{yaml}\napp: {{name: demo, data-dir: {folder}/data}}\n")
    )


IN_MEMORY = "cluster: {node: {name: node-a}}\nmessaging: {type: in-memory}"


def test_without_the_section_nothing_of_it_is_there(tmp_path: Path) -> None:
    """And the report says what would switch it on."""
    with runner(tmp_path, "messaging: {type: in-memory}").run() as context:
        assert context.all(ClusterNode) == []


@pytest.mark.slow
@pytest.mark.parametrize("has_cluster", [False, True])
def test_a_component_that_requires_the_service_runs_with_and_without_a_cluster(
    tmp_path: Path, has_cluster: bool
) -> None:
    class Maintenance:
        def __init__(self, required: ClusterService, optional: ClusterService | None) -> None:
            self.required, self.optional = required, optional

    with (
        runner(tmp_path, IN_MEMORY if has_cluster else "messaging: {type: in-memory}")
        .sources(Maintenance)
        .run() as context
    ):
        found = context[Maintenance]
        assert found.required.view().enabled is has_cluster
        assert found.optional is (found.required if has_cluster else None)


@pytest.mark.slow
@pytest.mark.parametrize("off", ["false", "off", "0"])
def test_a_section_that_is_switched_off_is_not_there_either(tmp_path: Path, off: str) -> None:
    """`cluster.enabled: false` keeps the rest for another day."""
    section = runner(tmp_path, f"cluster: {{enabled: {off}, id: X}}")
    with section.properties({"messaging.type": "in-memory"}).run() as context:
        assert context.all(ClusterNode) == []


def test_a_section_makes_a_cluster_of_one_that_leads_and_is_ready(tmp_path: Path) -> None:
    """Without a port, without a server: in memory."""
    with runner(tmp_path, IN_MEMORY).run() as context:
        view = context[ClusterNode].view()
        assert (view.state, view.term, view.node_id, view.cluster_id) == ("LEADER", 1, "node-a", "Cluster")
        assert context[ClusterNode].led_term() == 1
        assert context.node_name == "node-a"
        assert [type(each) for each in context.all(ClusterService)] == [ClusterNode]  # type: ignore[type-abstract]
        assert context.availability.readiness.reasons == {}


def test_health_and_metrics_report_state_term_leader_lag_and_elections(tmp_path: Path) -> None:
    """What an operator looks at first."""
    with runner(tmp_path, IN_MEMORY).run() as context:
        names = set(context[Metrics].names)
        wanted = {"term", "leader", "has.leader", "epoch", "lag", "elections", "tolerates", "nodes", "nodes.active"}
        assert {f"cluster.{each}" for each in wanted} <= names
        health = context[ClusterHealth].health()
        assert (health.status.name, health.details["leader"], health.details["store"]) == ("UP", "node-a", "sqlite")
        assert context[ClusterInfo].info() == {"cluster": {"versions": {"node-a": __version__}}}


def test_every_message_of_the_node_carries_the_routing_epoch(tmp_path: Path) -> None:
    with runner(tmp_path, IN_MEMORY).run() as context:
        exchange, node = context[EpochExchange], context[ClusterNode]
        assert exchange.stamp() == {"Epoch": str(node.epoch)}
        assert context[Messenger].protocol == "in-memory"


def test_a_cluster_talks_over_nats_unless_the_file_says_otherwise(tmp_path: Path) -> None:
    """A real nats-server of its own; its folder is in the data directory, its password in no text."""
    with runner(tmp_path, "cluster: {node: {name: node-a}}").run() as context:
        assert context[Messenger].protocol == "nats"
        assert context[ClusterNode].view().place == "sqlite"
        assert list((tmp_path / "data" / "cluster" / "nats").glob("*/nats.conf"))
        assert "password" not in repr(context[ClusterNode])


def test_a_cluster_uses_servers_of_a_company_that_ask_for_a_certificate(tmp_path: Path) -> None:
    Certificates.made(tmp_path)
    tls = ("--tlsverify", "--tlscert=node.crt", "--tlskey=node.key", "--tlscacert=ca.crt")
    options = [option.replace("=", f"={tmp_path}/") for option in tls]
    with nats_server("-js", "-sd", str(tmp_path / "stored"), *options) as server:
        ssl = "{trust-certificate: ca.crt, certificate: node.crt, certificate-private-key: node.key}"
        with runner(tmp_path, f"cluster: {{}}\nnats: {{servers: ['{server.url}'], ssl: {ssl}}}").run() as context:
            view = context[ClusterNode].view()
            assert (view.state, view.place) == ("LEADER", "jetstream")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("yaml", "address", "host"),
    [
        ("cluster: {address: 127.0.0.2}", "127.0.0.2", "127.0.0.2"),
        ("cluster: {address: 0.0.0.0, advertise: localhost, secret: 0123456789abcdef}", "0.0.0.0", "localhost"),
        ("cluster: {address: 0.0.0.0}", "127.0.0.1", "127.0.0.1"),
        ("cluster: {address: 127.0.0.2}\nmessaging: {direct: {address: 127.0.0.3}}", "127.0.0.3", "127.0.0.3"),
    ],
)
def test_other_machines_reach_the_downloads_of_a_node(tmp_path: Path, yaml: str, address: str, host: str) -> None:
    """Under the address of its NATS servers. Without a secret, other machines would reach them too."""
    if "127.0.0.2" in yaml and not all(map(has_address, ADDRESSES)):
        pytest.skip("needs 127.0.0.2 and 127.0.0.3, each with: sudo ifconfig lo0 alias ADDRESS")
    with runner(tmp_path, yaml).run() as context:
        direct = context[Messenger].direct
        assert direct is not None
        assert (direct.host, direct.advertise) == (address, host)


@pytest.mark.parametrize(
    ("yaml", "said"),
    [
        ("cluster: {node: {name: a b}}", "cluster.node.name"),
        ("cluster: {node: {type: boss}}", "cluster.node.type"),
        ("cluster: {secret: short}", "cluster.secret"),
        ("cluster: {voters-max: 4}", "cluster.voters-max"),
        ("cluster: {peer: [x]}", "Did you mean: peers"),
        ("cluster: {ssl: {enabled: true}}", "must have a secret for ssl"),
        ("cluster: {secret: a secret of nodes, ssl: {certificate: a.crt}}", "must have both certificate and trust"),
    ],
)
def test_errors_in_the_section_name_their_place(tmp_path: Path, yaml: str, said: str) -> None:
    """Before anything is started."""
    failure = runner(tmp_path, yaml).properties({"messaging.type": "in-memory"}).fails()
    assert said in f"{failure.description}\n{failure.action}"


@pytest.mark.slow
def test_a_folder_that_another_node_uses_is_named_with_its_setting(tmp_path: Path) -> None:
    """Description and Action, no traceback."""
    with runner(tmp_path, IN_MEMORY).run():
        failure = runner(tmp_path, IN_MEMORY.replace("node-a", "node-b")).fails()
    assert "it is in use by another node (process" in failure.description
    assert "give this one a folder of its own" in failure.action


def test_a_node_that_listens_everywhere_is_reached_under_a_name() -> None:
    """0.0.0.0 is nobody's address."""
    assert reachable_host("0.0.0.0", None) not in ("0.0.0.0", "")
    assert reachable_host("0.0.0.0", "node-a.example") == "node-a.example"


def test_the_messenger_nats_follows_the_cluster_although_another_one_is_the_default(tmp_path: Path) -> None:
    """Otherwise, it waits for the server that the node had alone, and the node is never healthy."""
    alone, together = start_server(tmp_path / "alone", "alone"), start_server(tmp_path / "together", "together")

    async def story() -> None:
        entered: list[Callable[[], Awaitable[None]]] = []
        node = SimpleNamespace(on_entered=entered.append)
        source = SimpleNamespace(connection=lambda: asyncio.sleep(0, together.connection()))
        bus = await NatsBus.connect(alone.connection(), name="a")
        async with Messenger(MemoryNetwork().bus("a")) as default, Messenger(bus) as nats:
            MessengerFollowsCluster(node, Messengers(default, nats), source)
            await entered[0]()
            assert (bus.connection, bus.connected) == (together.connection(), True)

    try:
        asyncio.run(story())
    finally:
        for server in (alone, together):
            asyncio.run(server.stop())
