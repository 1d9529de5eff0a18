"""A cluster on the NATS servers of a company: with few permissions, limits, TLS first and a JetStream domain."""

from __future__ import annotations

import itertools
import json
import signal
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest
import yaml

from app_framework import Application
from app_framework.messaging import Messenger, connection
from app_framework.messaging.server import free_port
from app_framework.testing import ContextRunner
from tests.acceptance.cluster import cluster, until
from tests.certificates import Certificates
from tests.messaging.company_server import (
    OWN_SUBJECTS,
    CompanyServer,
    company_server,
    read_health,
    run_server,
    write_tls,
)

pytestmark = pytest.mark.slow

SHOP = """
database:
  path: cubes.duckdb
  tables: {sales: {source: {csv: ../sales.csv}, key: id}}
schemas: {Shop: {base: sales, cubes: {sales: {dimensions: {Sale: [id]}, measures: {amount: {sum: amount}}}}}}
distribution: {placement: {sales: {nodes: [a, b], by: id, copies: 1}}}
"""


def make_node(folder: Path, server: CompanyServer, **more: object) -> ContextRunner:
    settings = {"cluster.id": "Shop", "server.port": 0, "app.data-dir": str(folder / "data"), **server.settings}
    return ContextRunner.of(Application("shop")).properties(settings | {f"nats.{k}": v for k, v in more.items()})


@pytest.mark.parametrize(("is_first", "greeting_s"), [(True, connection.GREETING_S), (False, 30), (False, 0)])
def test_a_cluster_is_founded_with_tls_and_a_required_size(
    is_first: bool, greeting_s: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without time for a greeting, an ordinary server is taken for one that wants TLS first."""
    monkeypatch.setattr(connection, "GREETING_S", greeting_s)
    certificates = Certificates.made(tmp_path)
    certificates.install(monkeypatch)
    limits, tls = "{max_bytes_required: true, max_file: 100MB}", write_tls(certificates, is_first=is_first)
    with (
        company_server(tmp_path, without=["$JS.ACK.>"], limits=limits, more=tls) as server,
        make_node(tmp_path, server, servers=[f"tls://127.0.0.1:{server.port}"]).run() as node,
    ):
        until(lambda: read_health(node)["status"] == "UP", "the node is healthy")


@pytest.mark.acceptance
def test_documents_tables_and_cubes_work_with_the_permissions_of_the_manual(tmp_path: Path) -> None:
    with company_server(tmp_path, without=["$JS.ACK.>", *OWN_SUBJECTS]) as server, cluster(tmp_path) as nodes:
        (tmp_path / "sales.csv").write_text("id,amount\n" + "".join(f"{number},2\n" for number in range(50)))
        for name in "ab":
            (tmp_path / name).mkdir()
            (tmp_path / name / "application.yml").write_text(json.dumps(server.settings | yaml.safe_load(SHOP)))
        a = nodes.start("a").ready()
        b = nodes.start("b", "--peer", a.url).ready()
        nodes.until_agreed(2)
        for step in (
            lambda: a.post("/databases", {"name": "Shop", "replicationFactor": 2}),
            lambda: a.put("/databases/Shop/docs/orders/1", {"amount": 1}),
            lambda: b.get("/databases/Shop/docs/orders/1"),
            lambda: a.post("/tables", {"name": "carts", "copies": 2}),
            *(lambda key=key: a.put(f"/tables/carts/entries/{key}", {"value": 1}) for key in "wxyz"),
            *(lambda key=key: b.get(f"/tables/carts/entries/{key}") for key in "wxyz"),
        ):
            wait_for_success(step)
        until(lambda: b.get("/cubes/sales/query?measures=amount").json().get("rows") == [[100]], "b has the total")
        for node in (a, b):
            assert "Permissions Violation" not in node.log()


def wait_for_success(send: Callable[[], httpx.Response]) -> None:
    until(lambda: send().is_success, "a request succeeds", lambda: send().text)


def test_a_denial_on_the_connection_of_the_cluster_shows_in_health(tmp_path: Path) -> None:
    with company_server(tmp_path) as server, make_node(tmp_path, server).run() as node:
        server.permit(without=["$JS.API.>"])
        until(lambda: "publish to $JS.API." in str(read_health(node)["components"]["nats"]), "health names it")


def test_a_server_with_tls_first_is_refused_with_the_cause(tmp_path: Path) -> None:
    with company_server(tmp_path, more=write_tls(Certificates.made(tmp_path), is_first=True)) as server:
        plain = ContextRunner.of(Application("shop")).properties({**server.settings, "nats.connect-timeout": "2s"})
        assert "(handshake_first), begin its address with tls://" in plain.fails().description
        untrusted = make_node(tmp_path, server, servers=[f"tls://127.0.0.1:{server.port}"])
        assert "its certificate is not trusted" in untrusted.fails().description


@pytest.mark.parametrize("way", ["address", "settings"])
def test_a_node_that_wants_tls_sends_nothing_in_the_clear(
    way: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    certificates = Certificates.made(tmp_path)
    certificates.install(monkeypatch)

    def make_runner(server: CompanyServer) -> ContextRunner:
        if way == "address":
            return make_node(tmp_path, server, servers=[f"tls://127.0.0.1:{server.port}"])
        return make_node(tmp_path, server, **{"ssl.trust-certificate": str(certificates.authority)})

    with company_server(tmp_path) as server:
        assert "the server does not offer TLS" in make_runner(server).fails().description
    monitor = f"127.0.0.1:{free_port()}"
    optional = f'{write_tls(certificates, is_first=False)}\nallow_non_tls: true\nhttp: "{monitor}"'
    with company_server(tmp_path, more=optional) as server, make_runner(server).run():
        connections = httpx.get(f"http://{monitor}/connz?state=all&auth=1").json()["connections"]
    assert {"tls_version" in each for each in connections if each.get("authorized_user")} == {True}


def test_a_connection_with_tls_first_comes_back_after_a_restart(tmp_path: Path) -> None:
    certificates = Certificates.made(tmp_path)
    with company_server(tmp_path, more=write_tls(certificates, is_first=True)) as server:
        settings = {**server.settings, "nats.ssl.trust-certificate": str(certificates.authority), "server.port": 0}
        with ContextRunner.of(Application("shop")).properties(settings).run() as node:
            assert server.process is not None
            server.process.kill()
            server.process.wait()
            until(lambda: not node[Messenger].connected, "the connection is lost")
            with run_server(server.file):
                until(lambda: node[Messenger].connected, "it is back")


def test_an_account_without_room_is_refused_with_the_cause(tmp_path: Path) -> None:
    with company_server(tmp_path, limits="{max_bytes_required: true, max_file: 1MB}") as server:
        assert "max_bytes_required, and cannot reserve 16 MiB" in make_node(tmp_path, server).fails().description


def test_a_denied_api_is_refused_in_its_true_spelling(tmp_path: Path) -> None:
    with company_server(tmp_path, without=["$JS.API.>"]) as server:
        assert "permission to publish to $JS.API.INFO" in make_node(tmp_path, server).fails().description


def test_a_leaf_node_of_another_domain_is_refused_with_the_cause(tmp_path: Path) -> None:
    hub_port, port = free_port(), free_port()
    (tmp_path / "leaf.conf").write_text(f"""
        listen: "127.0.0.1:{port}"
        leafnodes {{ remotes: [{{url: "nats://admin:secret@127.0.0.1:{hub_port}"}}] }}
        """)
    with (
        company_server(tmp_path, more=f'leafnodes {{ listen: "127.0.0.1:{hub_port}" }}') as server,
        run_server(tmp_path / "leaf.conf", b"Leafnode connection created"),
    ):
        failure = make_node(tmp_path, server, servers=[f"nats://127.0.0.1:{port}"]).fails()
        assert "JetStream is in another domain" in failure.action


@pytest.mark.acceptance
@pytest.mark.skipif(sys.platform == "win32", reason="there, only a service can become a lame duck")
def test_no_request_fails_while_the_server_of_all_nodes_ends_as_a_lame_duck(tmp_path: Path) -> None:
    """The nodes have only its address, and learn those of the other two from it."""
    ports = [free_port() for _ in range(3)]
    routes = [f"127.0.0.1:{free_port()}" for _ in ports]
    with ExitStack() as running:
        servers = []
        for port, route in zip(ports, routes, strict=True):
            (tmp_path / f"{port}.conf").write_text(f"""
                server_name: s{port}
                listen: "127.0.0.1:{port}"
                lame_duck_grace_period: "5s"
                jetstream {{ store_dir: {json.dumps(str(tmp_path / str(port)))} }}
                cluster {{ name: company, listen: "{route}", routes: {json.dumps([f"nats://{to}" for to in routes])} }}
                """)
            ready = b"metadata leader" if port == ports[-1] else b"Server is ready"
            servers.append(running.enter_context(run_server(tmp_path / f"{port}.conf", ready)))
        nodes = running.enter_context(cluster(tmp_path))
        settings = (f"--nats.servers=nats://127.0.0.1:{ports[0]}", "--cluster.secret=a secret of these nodes")
        a = nodes.start("a", *settings).ready()
        b = nodes.start("b", *settings, "--peer", a.url).ready()
        nodes.until_agreed(2)
        wait_for_success(lambda: a.post("/tables", {"name": "carts", "copies": 2}))
        until(lambda: b.get("/tables/carts/partitions", timeout=30).json().get("state") == "stable", "carts has copies")

        servers[0].send_signal(signal.SIGUSR2)
        keys = itertools.count()

        def write_and_check_server() -> bool:
            address = f"/tables/carts/entries/{next(keys)}"
            a.put(address, {"value": 1}).raise_for_status()
            b.get(address).raise_for_status()
            return servers[0].poll() is not None

        until(write_and_check_server, "the server has ended")
        write_and_check_server()
        wait_for_success(lambda: b.post("/tables", {"name": "later"}))
        for node in (a, b):
            assert node.log().count("has left a NATS server that will stop") == 2  # the messenger and the cluster
            assert "the connection to NATS has ended" not in node.log()
