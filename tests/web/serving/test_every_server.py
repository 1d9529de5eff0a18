"""A node keeps its promises of security and lifecycle under `af run`, uvicorn and Hypercorn."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from app_framework.messaging.server import free_port
from app_framework.testing.virtual_time import until

pytestmark = [pytest.mark.processes, pytest.mark.skipif(sys.platform == "win32", reason="sends POSIX signals")]

COMMANDS = {
    "af run": "app_framework run main:app --server.address={host} --server.port={port}",
    "uvicorn": "uvicorn main:app --host={host} --port={port}",
    "hypercorn": "hypercorn main:app --bind={host}:{port}",
    "uvicorn without lifespan": "uvicorn main:app --host={host} --port={port} --lifespan=off",
    "uvicorn with a mount": "uvicorn main:outer --host={host} --port={port}",
    "hypercorn without supervisor": "hypercorn main:app --bind={host}:{port} --workers=0",
}
ON_UVLOOP = pytest.param(f"{COMMANDS['af run']} --app.event-loop=uvloop", id="af run on uvloop")
SERVERS = [*COMMANDS][:3]
VARIANTS = [pytest.param(name, marks=pytest.mark.acceptance) for name in [*COMMANDS][3:]]
LOSES_EXIT_CODES = "hypercorn"
"""Its supervisor exits with 0, whatever its workers do."""

EXIT_S = 20
"""The longest wait for the end of a server. Open requests would hold it for longer."""
TOKEN = "a-token-that-is-long-enough-for-a-node"


@dataclass
class Server:
    process: subprocess.Popen[bytes]
    folder: Path
    port: int
    client: httpx.Client

    @property
    def log(self) -> str:
        return (self.folder / "log.txt").read_text()

    @property
    def journal(self) -> list[str]:
        return (self.folder / "journal.txt").read_text().split()

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            assert self.process.poll() is None, self.log
            with contextlib.suppress(httpx.TransportError):
                return self.client.get("/actuator/health/readiness").is_success
            return False

        asyncio.run(until(is_ready, timeout_s=120))


Start = Callable[..., Server]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Return a function that starts a server with `served_shop`."""
    shutil.copy(Path(__file__).with_name("served_shop.py"), tmp_path / "main.py")

    def start_server(
        name: str, settings: str = "", *, host: str = "127.0.0.1", uds: str = "", **environ: str
    ) -> Server:
        (tmp_path / "application.yml").write_text(f"app.name: shop\n{settings}")
        port = free_port()
        process = subprocess.Popen(
            [sys.executable, "-m", *COMMANDS.get(name, name).format(host=host, port=port).split()],
            cwd=tmp_path,
            env=os.environ | environ,
            stdout=exits.enter_context((tmp_path / "log.txt").open("w")),
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        exits.callback(kill_with_workers, process)
        transport = httpx.HTTPTransport(uds=uds or None)
        client = httpx.Client(base_url=f"http://127.0.0.1:{port}", transport=transport, timeout=EXIT_S)
        return Server(process, tmp_path, port, exits.enter_context(client))

    with contextlib.ExitStack() as exits:
        yield start_server


def kill_with_workers(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


@pytest.fixture
def own_address() -> str:
    """An address of this machine that is not loopback."""
    if sys.platform == "linux":
        import fcntl

        get_address = 0x8915  # SIOCGIFADDR
        for _, name in socket.if_nameindex():
            with contextlib.suppress(OSError), socket.socket() as probe:
                address = socket.inet_ntoa(fcntl.ioctl(probe, get_address, struct.pack("256s", name.encode()))[20:24])
                if not address.startswith("127."):
                    return address
    pytest.skip("this machine has no known address beside loopback")


@pytest.mark.parametrize("name", [*SERVERS, *VARIANTS])
def test_without_users_other_machines_cannot_reach_the_data(start: Start, name: str, own_address: str) -> None:
    settings = "database.tables.sales.columns: {id: int}"
    server = start(name, settings, host="0.0.0.0", FORWARDED_ALLOW_IPS="*")
    server.wait_until_ready()
    client = server.client
    remote = f"{own_address}:{server.port}"
    assert client.post("/database/tables/sales/delete", json={"where": {}}).is_success
    client.headers.update({"X-Forwarded-For": "127.0.0.1", "Host": "localhost"})
    assert client.post("/database/tables/sales/delete", json={"where": {}}).status_code == 403
    if name == "af run":
        with pytest.raises(httpx.ConnectError):
            client.get(f"http://{remote}/actuator/health")
    else:
        assert client.post(f"http://{remote}/database/tables/sales/delete", json={"where": {}}).status_code == 403
        with pytest.raises(InvalidStatus, match="403"), connect(f"ws://{remote}/cubes/sales/stream", proxy=None):
            pass
        assert client.get(f"http://{remote}/actuator/health/readiness").is_success
        with connect(f"ws://{remote}/news", proxy=None):
            assert client.head(f"http://{remote}/events").is_success
    asyncio.run(until(lambda: "give it users (security.users) or tokens" in server.log))


@pytest.mark.acceptance
@pytest.mark.parametrize("name", SERVERS)
def test_with_a_token_other_machines_log_in(start: Start, name: str, own_address: str) -> None:
    settings = f"security.tokens.ops: {{token: {TOKEN}, roles: [admin]}}\nserver.ssl.enabled: false"
    server = start(name, settings, host="0.0.0.0")
    server.wait_until_ready()
    url = f"http://{own_address}:{server.port}/actuator"
    assert server.client.get(url).status_code == 401
    assert server.client.get(url, headers={"Authorization": f"Bearer {TOKEN}"}).status_code == 200


@pytest.mark.acceptance
@pytest.mark.parametrize("command", ["uvicorn main:app --uds=", "hypercorn main:app --bind=unix:"])
def test_a_unix_socket_needs_no_users(start: Start, command: str) -> None:
    with tempfile.TemporaryDirectory() as folder:  # the path of a socket is short
        server = start(f"{command}{folder}/shop", uds=f"{folder}/shop")
        asyncio.run(until(lambda: "running on" in server.log.lower(), timeout_s=120))
        assert server.client.get("/actuator").is_success
        assert server.client.get("/actuator", headers={"X-Forwarded-For": "192.0.2.7"}).status_code == 403


def stop_with_open_requests(server: Server, begin_stop: Callable[[], object]) -> int:
    """Check that streams end, and that a running request finishes before the components stop. Return the exit code."""
    server.wait_until_ready()
    with (
        server.client.stream("GET", "/events") as events,
        server.client.stream("GET", "/report") as report,
        connect(f"ws://127.0.0.1:{server.port}/news", proxy=None) as news,
    ):
        begin_stop()
        with pytest.raises(ConnectionClosed, match="1012"):
            news.recv(EXIT_S)
        (server.folder / "finish").touch()
        assert report.read() == b"begin\nend\n"
        code = server.process.wait(EXIT_S)
        events.read()  # it has a proper end
    assert server.journal == ["start", "report", "stop"]
    assert "shop has stopped" in server.log
    return code


@pytest.mark.parametrize("name", [*SERVERS, ON_UVLOOP, *VARIANTS])
def test_sigterm_ends_streams_and_lets_requests_finish(start: Start, name: str) -> None:
    server = start(name)
    code = stop_with_open_requests(server, server.process.terminate)
    assert code == (-signal.SIGTERM if name.startswith("uvicorn") else 0)  # uvicorn raises the signal again
    assert "Traceback" not in server.log


@pytest.mark.acceptance
@pytest.mark.parametrize("name", SERVERS)
def test_sigterm_for_all_processes_of_a_server_is_an_orderly_stop(start: Start, name: str) -> None:
    server = start(name)
    stop_with_open_requests(server, lambda: os.killpg(server.process.pid, signal.SIGTERM))


@pytest.mark.parametrize("name", [*SERVERS, *VARIANTS])
def test_a_node_that_fails_ends_its_server(start: Start, name: str) -> None:
    server = start(name)
    code = stop_with_open_requests(server, lambda: server.client.post("/fail"))
    assert code == 1 or name == LOSES_EXIT_CODES


@pytest.mark.acceptance
@pytest.mark.parametrize("name", COMMANDS)
def test_a_node_that_stops_by_itself_ends_its_server_without_a_failure(start: Start, name: str) -> None:
    server = start(name)
    assert stop_with_open_requests(server, lambda: server.client.post("/stop")) == 0
    assert "Traceback" not in server.log


@pytest.mark.acceptance
@pytest.mark.parametrize("name", [*SERVERS, ON_UVLOOP])
def test_requests_that_never_finish_hold_the_stop_only_for_the_grace_period(start: Start, name: str) -> None:
    server = start(name, "app.lifecycle.timeout-per-phase: 4s")
    server.wait_until_ready()
    with server.client.stream("GET", "/events?padding=20000000"), server.client.stream("GET", "/report"):  # not read
        server.process.terminate()
        server.process.wait(EXIT_S)
    assert server.journal == ["start", "stop"]


@pytest.mark.parametrize("name", SERVERS)
def test_an_exit_during_the_start_ends_the_server(start: Start, name: str) -> None:
    server = start(name, SHOP_EXITS="yes")
    assert server.process.wait(120) != 0 or name == LOSES_EXIT_CODES
    assert "no licence" in server.log
