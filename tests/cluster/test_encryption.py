"""Nodes that share a secret encrypt what they send each other, and never fall back to plain text."""

from __future__ import annotations

import asyncio
import json
import socket
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from app_framework import Application
from app_framework.cluster.autoconfigure import check_external_servers
from app_framework.cluster.backends.interface import ClusterBackend
from app_framework.cluster.errors import EncryptionDiffersError, PlainNodeError, UntrustedNodeError
from app_framework.cluster.membership.peers import HttpPeers
from app_framework.cluster.node import ClusterNode
from app_framework.cluster.properties import ClusterProperties
from app_framework.messaging import Messenger
from app_framework.messaging.errors import DisconnectedError, StreamBrokenError
from app_framework.messaging.messenger import Call
from app_framework.messaging.nats_bus import NatsBus
from app_framework.security.errors import TlsFileError
from app_framework.security.node_certificate import NodeCertificate
from app_framework.security.secret import ClusterSecret
from app_framework.testing import Client, ContextRunner
from app_framework.web.serving.server import WebServer
from app_framework.web.serving.uvicorn_server import TLS_RECORD, PlainOrEncrypted
from tests.acceptance.cluster import until
from tests.cluster.membership.scenario import run
from tests.cluster.nodes import World
from tests.messaging.company_server import company_server

SECRET = "the secret of this cluster"
IN_MEMORY = {"messaging.type": "in-memory"}
PLAIN = {"cluster.ssl.enabled": False}


def make_node(folder: Path, name: str, settings: Mapping[str, object]) -> ContextRunner:
    own = {"cluster.node.name": name, "server.enabled": True, "server.port": 0, "app.data-dir": str(folder / name)}
    return ContextRunner.of(Application("shop")).properties({"cluster.secret": SECRET, **own, **settings})


@pytest.mark.promise
@pytest.mark.parametrize(
    ("section", "is_encrypted"),
    [
        ({"secret": SECRET}, True),
        ({"secret": SECRET, "ssl": {"enabled": True}}, True),
        ({"secret": SECRET, "ssl": {"enabled": False}}, False),
        ({"secret": ""}, False),
        ({}, False),
    ],
)
def test_a_secret_switches_encryption_on(section: dict[str, object], is_encrypted: bool) -> None:
    assert ClusterProperties.model_validate(section).is_encrypted is is_encrypted


@pytest.mark.promise
@pytest.mark.parametrize("is_member", [False, True])
@pytest.mark.parametrize(
    ("cluster_encrypts", "advice"), [(True, "Set cluster.ssl.enabled: true"), (False, "Stop all nodes")]
)
def test_a_node_is_refused_if_only_it_or_its_cluster_encrypts(
    tmp_path: Path, is_member: bool, cluster_encrypts: bool, advice: str
) -> None:
    async def scenario(nodes: World) -> None:
        await nodes.start("a", secret=SECRET, is_encrypted=cluster_encrypts)
        if is_member:
            await nodes.start("b", "a", secret=SECRET, is_encrypted=cluster_encrypts)
            await nodes.stop("b")
        with pytest.raises(EncryptionDiffersError, match=advice):
            await nodes.start("b", "a", secret=SECRET, is_encrypted=not cluster_encrypts)

    run(tmp_path, scenario)


@asynccontextmanager
async def serve_in_plain(greeting: Mapping[str, object], paths: list[str]) -> AsyncIterator[str]:
    """Run a web server without TLS that records the paths of its requests, and yield its URL."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = await reader.read(65_536)
        if request.startswith(b"POST"):
            paths.append(request.split()[1].decode())
        while request.startswith(b"POST") and not request.endswith(b"}"):
            request += await reader.read(65_536)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n" + json.dumps(greeting).encode())
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


@pytest.mark.promise
def test_only_a_greeting_is_sent_to_a_node_without_tls(tmp_path: Path) -> None:
    peers = HttpPeers(certificate=NodeCertificate(tmp_path, ["localhost"], ClusterSecret(SECRET)))
    paths: list[str] = []

    async def call() -> None:
        async with serve_in_plain({"encrypted": False}, paths) as url:
            for operation in ("join", "invite"):
                with pytest.raises(PlainNodeError):
                    await peers.call(url, operation, {}, timeout_s=30)
            assert await peers.call(url, "hello", {}, timeout_s=30) == {"encrypted": False}
        async with serve_in_plain({"encrypted": True}, []) as url:
            with pytest.raises(UntrustedNodeError, match="a proxy or another web server in front of it"):
                await peers.call(url, "hello", {}, timeout_s=30)

    asyncio.run(call())
    assert paths == ["/api/cluster/peer/hello"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("founder", "joiner", "said"),
    [
        (PLAIN, {}, "it encrypts what it sends to other nodes, and the nodes of this cluster do not"),
        ({}, PLAIN, "the nodes of this cluster encrypt what they send each other, and it does not"),
        ({"cluster.secret": None}, {}, "it has a cluster.secret, and this cluster has none"),
        ({**PLAIN, "cluster.secret": "the secret of other people"}, {}, "it does not hold this cluster's secret"),
        ({"cluster.secret": "the secret of other people"}, {}, "it does not hold this cluster's secret"),
    ],
)
def test_a_start_over_http_fails_with_the_difference(tmp_path: Path, founder: dict, joiner: dict, said: str) -> None:
    with make_node(tmp_path, "a", IN_MEMORY | founder).run() as first:
        failure = make_node(tmp_path, "b", {**IN_MEMORY, **joiner, "cluster.peers": [first[WebServer].url]}).fails()
        assert said in failure.description
        assert len(first[ClusterNode].view().nodes) == 1


@pytest.mark.promise
@pytest.mark.parametrize(
    ("nats", "refused"),
    [
        ({"servers": ["nats.example"]}, "nats://nats.example:4222"),
        ({"servers": ["tls://a.example", "localhost", "nats://b.example:7"]}, "nats://b.example:7"),
        ({"servers": ["tls://a.example", "localhost", "127.0.0.2", "[::1]"]}, None),
        ({"servers": ["nats.example"], "ssl": {"trust-certificate": "ca.crt"}}, None),
    ],
)
def test_nats_servers_on_other_machines_need_tls(nats: dict[str, object], refused: str | None) -> None:
    class Settings:
        def bind(self, model):
            return model.model_validate(nats)

    if refused is None:
        check_external_servers(Settings())
    else:
        with pytest.raises(TlsFileError, match=f"but {refused} would be used without TLS"):
            check_external_servers(Settings())


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only there, 0.0.0.0 leads to a server of this machine")
def test_no_connection_to_a_remote_server_is_plain_unless_encryption_is_off(tmp_path: Path) -> None:
    """A local server can name remote ones, to which the node would turn after a failure."""
    with company_server(tmp_path) as server:
        remote = f"nats://0.0.0.0:{server.port}"
        settings = server.settings | {"nats.servers": [remote]}
        failure = make_node(tmp_path, "a", settings).fails()
        assert failure.description.startswith("nats.servers")
        assert failure.action == f"Enable TLS on these servers, and write tls://0.0.0.0:{server.port}."
        with make_node(tmp_path, "b", settings | PLAIN).run() as node:
            assert node[Messenger].connected
        with make_node(tmp_path, "c", server.settings).run() as node:
            connection = node[Messenger].bus.connection
            assert connection == node[ClusterBackend].connection()
        with pytest.raises(DisconnectedError, match="does not offer TLS"):
            asyncio.run(NatsBus.connect(replace(connection, servers=(remote,)), name="c"))


@pytest.mark.slow
def test_forwarded_requests_and_large_payloads_are_encrypted_beside_external_servers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first_bytes: list[bytes] = []
    read_first_byte = PlainOrEncrypted._first_byte

    async def record_first_byte(protocol: PlainOrEncrypted, connection: socket.socket) -> bytes:
        first_bytes.append(await read_first_byte(protocol, connection))
        return first_bytes[-1]

    async def send_payload(_: Call) -> AsyncIterator[bytes]:
        yield b"a payload"

    async def download(messenger: Messenger) -> bytes:
        return b"".join([chunk async for chunk in messenger.stream("orders.export", timeout_s=30)])

    async def download_without_tls(connection) -> bytes:
        async with Messenger(await NatsBus.connect(connection, name="plain")) as messenger:
            return await download(messenger)

    monkeypatch.setattr(PlainOrEncrypted, "_first_byte", record_first_byte)
    with (
        company_server(tmp_path) as server,
        make_node(tmp_path, "a", server.settings).run() as first,
        make_node(tmp_path, "b", server.settings | {"cluster.peers": [first[WebServer].url]}).run() as second,
        Client(first) as owner,
        Client(second) as other,
    ):
        assert owner.post("/databases", json={"name": "Shop", "members": ["a"]}).status_code == 201
        calls_to_join = len(first_bytes)
        until(lambda: other.put("/databases/Shop/docs/orders/1", json={"total": 1}).is_success, "b forwards a write")
        assert len(first_bytes) > calls_to_join
        assert set(first_bytes) == {TLS_RECORD}

        first.call(first[Messenger].serve("orders.export", send_payload, direct=True))
        first.call(first[Messenger].flush())
        assert second.call(download(second[Messenger])) == b"a payload"
        with pytest.raises(StreamBrokenError):
            asyncio.run(download_without_tls(first[Messenger].bus.connection))
