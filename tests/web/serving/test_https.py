"""A node speaks HTTPS with the certificate in `server.ssl`, and refuses files that cannot be used."""

from __future__ import annotations

import asyncio
import socket
import ssl
import subprocess
import time
from pathlib import Path

import httpx
import pytest
from fastapi import APIRouter, FastAPI, WebSocket
from starlette.responses import PlainTextResponse, StreamingResponse
from starlette.types import Receive, Scope, Send
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

from app_framework._internal.system.event_loops import run_in_new_loop
from app_framework.boot import Events
from app_framework.security.node_certificate import NodeCertificate
from app_framework.security.secret import ClusterSecret
from app_framework.testing import ContextRunner
from app_framework.web.serving.server import WebServer
from app_framework.web.serving.uvicorn_server import TLS_END_S
from tests.certificates import Certificates

EXPIRED = """-----BEGIN CERTIFICATE-----
MIIBBjCBrAIBATAKBggqhkjOPQQDAjAPMQ0wCwYDVQQDDARub2RlMB4XDTIwMDEw
MTAwMDAwMFoXDTIwMDEwMjAwMDAwMFowDzENMAsGA1UEAwwEbm9kZTBZMBMGByqG
SM49AgEGCCqGSM49AwEHA0IABKm7ymXrHHwo4WwR8hyVd3fKstZX+56jV30lhi8N
UCk7+RaDlmf1KbMksRSMNQhpN/t7el9FHTm/0jlRxprj30MwCgYIKoZIzj0EAwID
SQAwRgIhAIWJgA99Hh7ymNH6wwbLf7FNtU/Gh435iSIIsHKLfBL3AiEAh00uMLVT
RrJD6uKLs4snpcUxgglCcD0bD15mXGQX3v0=
-----END CERTIFICATE-----
"""


@pytest.fixture
def certificates(tmp_path: Path) -> Certificates:
    return Certificates.made(tmp_path)


@pytest.fixture
def on_each_loop(listening: ContextRunner, loop_name: str) -> ContextRunner:
    return listening.properties({"app.event-loop": loop_name})


def name_of_server(url: str) -> str:
    """Return the name in the certificate that a server shows."""
    host, port = url.removeprefix("https://").split(":")
    pem = ssl.get_server_certificate((host, int(port)))
    shown = subprocess.run(
        ["openssl", "x509", "-noout", "-subject"], input=pem.encode(), check=True, capture_output=True
    )
    return shown.stdout.decode().rpartition("=")[2].strip()


@pytest.mark.slow
def test_requests_are_encrypted_and_links_say_so(
    on_each_loop: ContextRunner, certificates: Certificates, caplog: pytest.LogCaptureFixture
) -> None:
    context_of_client = ssl.create_default_context(cafile=certificates.authority)
    with on_each_loop.properties(certificates.settings).run() as context:
        url = context.addresses["http"]
        assert url.startswith("https://127.0.0.1:")
        with httpx.Client(verify=context_of_client, base_url=url) as client:
            assert client.get("/actuator").json()["_links"]["self"]["href"] == f"{url}/actuator"
            assert client.post("/nothing", headers={"Origin": url}).status_code == 404
        with pytest.raises(httpx.ConnectError):
            httpx.get(url)  # nobody else trusts this authority
        with pytest.raises(httpx.TransportError):
            httpx.get(url.replace("https", "http"))
    assert "Exception" not in caplog.text


@pytest.mark.slow
def test_a_new_certificate_needs_no_restart(
    on_each_loop: ContextRunner, certificates: Certificates, caplog: pytest.LogCaptureFixture
) -> None:
    with on_each_loop.properties(certificates.settings).run() as context:
        url = context.addresses["http"]
        assert name_of_server(url) == "node"
        certificates.sign("newer")
        for ending in ("key", "crt"):  # in between, the files do not belong together
            (certificates.folder / f"newer.{ending}").replace(certificates.folder / f"node.{ending}")
            assert name_of_server(url) == {"key": "node", "crt": "newer"}[ending]
    assert "does not belong to the certificate" in caplog.text


def test_the_health_warns_of_a_certificate_that_expires(listening: ContextRunner, certificates: Certificates) -> None:
    """That of the test is valid for two days. Clients and other nodes would refuse it afterwards."""
    shown = {"management.endpoint.health.show-details": "always"}
    with (
        listening.properties({**certificates.settings, **shown}).run() as context,
        httpx.Client(verify=False, base_url=context.addresses["http"]) as client,
    ):
        warned = client.get("/actuator/health/certificate").json()
        assert (warned["status"], "expires on 20" in warned["details"]["reason"]) == ("UNKNOWN", True)
        (certificates.folder / "node.crt").write_text(EXPIRED)
        assert client.get("/actuator/health/certificate").status_code == 503


@pytest.mark.slow
def test_clients_can_have_certificates(on_each_loop: ContextRunner, certificates: Certificates) -> None:
    certificates.sign("client")
    stranger = ssl.create_default_context(cafile=certificates.authority)
    known = ssl.create_default_context(cafile=certificates.authority)
    known.load_cert_chain(certificates.folder / "client.crt", certificates.folder / "client.key")
    for wanted, strangers_served in (("need", False), ("want", True)):
        with on_each_loop.properties({**certificates.settings, "server.ssl.client-auth": wanted}).run() as context:
            url = f"{context.addresses['http']}/actuator/health"
            assert httpx.get(url, verify=known).status_code == 200
            if strangers_served:
                assert httpx.get(url, verify=stranger).status_code == 200
            else:
                with pytest.raises(httpx.TransportError):
                    httpx.get(url, verify=stranger)


@pytest.mark.slow
def test_what_cannot_be_used_is_refused_at_the_start(listening: ContextRunner, certificates: Certificates) -> None:
    folder = certificates.folder
    (folder / "old.crt").write_text(EXPIRED)
    (folder / "text.crt").write_text("no certificate")
    encrypted = ["openssl", "pkcs8", "-topk8", "-in", folder / "node.key", "-out", folder / "secret.key"]
    subprocess.run([*encrypted, "-passout", "pass:the-password"], check=True)
    wrong = {
        "server.ssl.certificate": {
            "missing.crt": "missing.crt cannot be read: No such file or directory",
            "text.crt": "text.crt contains no certificate in PEM format",
            "old.crt": "old.crt expired on 2020-01-02 00:00 UTC",
        },
        "server.ssl.certificate-private-key": {
            "ca.key": "ca.key does not belong to the certificate",
            "secret.key": "secret.key is encrypted",
            "node.crt": "node.crt contains no private key",
        },
    }
    for key, files in wrong.items():
        for file, reason in files.items():
            failure = listening.properties({**certificates.settings, key: str(folder / file)}).fails()
            assert failure.description.startswith(key)
            assert reason in failure.description
            assert failure.action
    properties = certificates.settings | {
        "server.ssl.certificate-private-key": str(folder / "secret.key"),
        "server.ssl.key-password": "the-password",
    }
    with listening.properties(properties).run():
        pass
    without = {key: value for key, value in certificates.settings.items() if "trust" not in key}
    assert "client-auth" in listening.properties({**without, "server.ssl.client-auth": "need"}).fails().description


@pytest.mark.slow
@pytest.mark.parametrize("kind", [APIRouter, FastAPI])
def test_streams_and_idle_connections_do_not_hold_the_stop(
    on_each_loop: ContextRunner, certificates: Certificates, kind: type[APIRouter | FastAPI]
) -> None:
    router = kind()

    @router.get("/events")
    async def events() -> StreamingResponse:
        async def pieces():  # type: ignore[no-untyped-def]
            while True:
                yield "data: 1\n\n"
                await asyncio.sleep(0.05)

        return StreamingResponse(pieces(), media_type="text/event-stream")

    @router.websocket("/talk")
    async def talk(websocket: WebSocket) -> None:
        await websocket.accept()
        await websocket.receive_text()

    async def stop_while_connected() -> float:
        # The threaded client of websockets reads and writes a TLS socket at once, and so loses a request now and then.
        async with connect(url.replace("http", "ws") + "/talk", ssl=trusted) as talking:
            started_s = time.monotonic()
            context.request_stop()
            with pytest.raises(ConnectionClosed) as caught:
                await talking.recv()
        assert caught.value.rcvd is not None
        assert caught.value.rcvd.code == 1012
        return started_s

    trusted = ssl.create_default_context(cafile=certificates.authority)
    with (
        httpx.Client(verify=trusted) as client,
        on_each_loop.sources(router).properties(certificates.settings).run() as context,
    ):
        url = context.addresses["http"]
        client.get(f"{url}/actuator/health")  # leaves an idle connection
        with client.stream("GET", f"{url}/events") as stream:
            lines = stream.iter_lines()
            next(lines)
            started_s = asyncio.run(stop_while_connected())
            assert set(lines) <= {"", "data: 1"}  # to its end, without an error
    assert time.monotonic() - started_s < 5


@pytest.mark.slow
@pytest.mark.parametrize("connection", [b"close", b"keep-alive"])
def test_a_client_that_never_confirms_the_end_does_not_hold_the_stop(
    on_each_loop: ContextRunner, certificates: Certificates, connection: bytes
) -> None:
    trusted = ssl.create_default_context(cafile=certificates.authority)
    with trusted.wrap_socket(socket.socket(), server_hostname="localhost") as client:
        with on_each_loop.properties(certificates.settings).run() as context:
            client.connect(("127.0.0.1", context[WebServer].port))
            client.sendall(b"GET /actuator/health HTTP/1.1\r\nHost: localhost\r\nConnection: %b\r\n\r\n" % connection)
            assert client.recv(1000).startswith(b"HTTP/1.1 200")
            started_s = time.monotonic()
        assert time.monotonic() - started_s < 8


@pytest.mark.slow
def test_a_slow_client_receives_all_of_a_large_response(
    on_each_loop: ContextRunner, certificates: Certificates
) -> None:
    """The end of a TLS connection does not wait for the client, but its data does."""
    router, size = APIRouter(), 30_000_000
    router.get("/large")(lambda: PlainTextResponse("x" * size, headers={"Connection": "close"}))
    trusted = ssl.create_default_context(cafile=certificates.authority)
    with on_each_loop.sources(router).properties(certificates.settings).run() as context:
        port = int(context.addresses["http"].rpartition(":")[2])
        with (
            socket.create_connection(("127.0.0.1", port)) as plain,
            trusted.wrap_socket(plain, server_hostname="localhost") as client,
        ):
            client.sendall(b"GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n")
            received = len(client.recv(100))
            time.sleep(3 * TLS_END_S)
            while piece := client.recv(1_000_000):
                received += len(piece)
    assert received > size


def test_nodes_encrypt_their_calls_on_the_port_for_http(tmp_path: Path, loop_name: str) -> None:
    """Clients without encryption use the same port. Connections that send nothing do not delay the stop."""
    secret = ClusterSecret("the secret of this cluster")
    certificate = NodeCertificate(tmp_path / "a", ["localhost"], secret).files
    stranger = NodeCertificate(tmp_path / "b", ["localhost"], ClusterSecret("another secret of a cluster")).files

    async def answer(scope: Scope, _: Receive, send: Send) -> None:
        await PlainTextResponse(scope["scheme"])(scope, _, send)

    async def scenario() -> None:
        server = WebServer(lambda: answer, Events(), port=0, nodes=certificate, drain_s=20)
        await server.start()
        address = f"127.0.0.1:{server.port}"
        async with httpx.AsyncClient(verify=certificate.client_context()) as node, httpx.AsyncClient() as client:
            assert (await client.get(f"http://{address}")).text == "http"
            assert (await node.get(f"https://{address}")).text == "http"
        with socket.create_connection(("127.0.0.1", server.port), timeout=10) as early:
            early.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")  # before the server accepts the connection
            assert (await asyncio.to_thread(early.recv, 100)).startswith(b"HTTP/1.1 200")
        async with httpx.AsyncClient(verify=stranger.client_context()) as other:
            with pytest.raises(httpx.TransportError):
                await other.get(f"https://{address}")
        _, idle = await asyncio.open_connection("127.0.0.1", server.port)
        await asyncio.sleep(0)
        async with asyncio.timeout(10):
            await server.stop()
        idle.close()

    run_in_new_loop(scenario(), lambda: True, uses_uvloop=loop_name == "uvloop")
