"""A NATS server as a company runs it, whose user `shop` has the permissions of the manual."""

from __future__ import annotations

import json
import re
import signal
import subprocess
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from app_framework.boot import ApplicationContext
from app_framework.messaging.server import free_port
from app_framework.messaging.server_binary import find_binary
from app_framework.testing import Client
from tests.certificates import Certificates

MANUAL = Path(__file__).parents[2] / "docs/how-to/use-the-messenger.md"
OWN_SUBJECTS = ("orders.>", "log.>")


def read_permissions(without: Collection[str] = ()) -> dict[str, list[str]]:
    """Return the permissions in the manual's table and those of the tests' own subjects, except for some."""
    rows = re.findall(r"^\| (publish|subscribe) \| (.*) \|$", MANUAL.read_text(), re.MULTILINE)
    assert len(rows) == 2
    return {
        kind: [each for each in (*re.findall("`(.*?)`", row), *OWN_SUBJECTS) if each not in without]
        for kind, row in rows
    }


class CompanyServer:
    """The server. Its user `admin` may do everything.

    Args:
        folder: for its files.
        limits: those of the account's JetStream.
        more: further lines of its configuration.
    """

    def __init__(self, folder: Path, limits: str, more: str) -> None:
        self.port = free_port()
        self.file = folder / "nats.conf"
        self.process: subprocess.Popen[bytes] | None = None
        self._limits, self._more = limits, more
        self.settings = {
            "messaging.type": "nats",
            "nats.servers": [f"nats://127.0.0.1:{self.port}"],
            "nats.user": "shop",
            "nats.password": "secret",
            "management.endpoint.health.show-details": "always",
        }

    def permit(self, without: Collection[str] = ()) -> None:
        """Give `shop` all permissions but some, also while the server runs."""
        self.file.write_text(f"""
            listen: "127.0.0.1:{self.port}"
            jetstream {{ store_dir: {json.dumps(str(self.file.parent / "streams"))}, domain: hub }}
            accounts {{ SHOP {{ jetstream: {self._limits}, users: [
              {{user: admin, password: secret}}
              {{user: shop, password: secret, permissions: {json.dumps(read_permissions(without))}}}
            ] }} }}
            {self._more}
            """)
        if self.process is not None:
            self.process.send_signal(signal.SIGHUP)


@contextmanager
def company_server(
    folder: Path, *, without: Collection[str] = (), limits: str = "enabled", more: str = ""
) -> Iterator[CompanyServer]:
    """Run a server that has a JetStream domain."""
    server = CompanyServer(folder, limits, more)
    server.permit(without)
    with run_server(server.file) as server.process:
        yield server


@contextmanager
def run_server(file: Path, until: bytes = b"Server is ready") -> Iterator[subprocess.Popen[bytes]]:
    """Run a server with a configuration, from the time at which its log has a text."""
    with subprocess.Popen([find_binary(), "-c", file], stderr=subprocess.PIPE) as process:
        try:
            assert any(until in line for line in process.stderr or ())
            yield process
        finally:
            process.kill()


def write_tls(certificates: Certificates, *, is_first: bool) -> str:
    """Return the section of a server's configuration for TLS."""
    certificate, key = (json.dumps(str(certificates.folder / f"node.{kind}")) for kind in ("crt", "key"))
    return f"tls {{ cert_file: {certificate}, key_file: {key}, handshake_first: {json.dumps(is_first)} }}"


def read_health(context: ApplicationContext) -> dict[str, Any]:
    """Return the health of a node."""
    with Client(context) as client:
        return dict(client.get("/actuator/health").json())
