"""Certificates for tests, made by the program `openssl`."""

from __future__ import annotations

import shutil
import socketserver
import ssl
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from app_framework._internal.system import authorities


@dataclass(frozen=True, slots=True)
class Certificates:
    """An authority, and a certificate for this machine that it signed."""

    folder: Path

    @classmethod
    def made(cls, folder: Path) -> Certificates:
        """Return new certificates in a folder."""
        if shutil.which("openssl") is None:
            pytest.skip("needs openssl: apt-get install openssl")
        made = cls(folder)
        made._request("ca", "-subj", "/CN=test authority", "-addext", "keyUsage=keyCertSign")
        made.sign("node")
        return made

    @property
    def authority(self) -> Path:
        return self.folder / "ca.crt"

    @property
    def settings(self) -> dict[str, object]:
        """The settings of a node with the certificate."""
        return {
            "server.ssl.certificate": str(self.folder / "node.crt"),
            "server.ssl.certificate-private-key": str(self.folder / "node.key"),
            "server.ssl.trust-certificate": str(self.authority),
        }

    def install(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """Let this process take the authority for one that is installed in Linux."""
        monkeypatch.setattr(authorities, "BUNDLES", (self.authority,))
        for variable in ("SSL_CERT_FILE", "SSL_CERT_DIR", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
            monkeypatch.delenv(variable, raising=False)

    def encrypt(self, server: socketserver.TCPServer) -> None:
        """Let a server that has not started yet speak TLS with the certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.folder / "node.crt", self.folder / "node.key")
        server.socket = context.wrap_socket(server.socket, server_side=True)

    def sign(self, name: str, hosts: str = "DNS:localhost,IP:127.0.0.1,IP:::1") -> None:
        """Make `NAME.crt` and `NAME.key` for some hosts, or replace them."""
        names = f"subjectAltName={hosts}"
        by = ("-CA", str(self.authority), "-CAkey", str(self.folder / "ca.key"))
        self._request(name, *by, "-subj", f"/CN={name}", "-addext", names, "-addext", "basicConstraints=CA:FALSE")

    def _request(self, name: str, *more: str) -> None:
        curve = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1")
        files = ("-keyout", str(self.folder / f"{name}.key"), "-out", str(self.folder / f"{name}.crt"))
        command = ["openssl", "req", "-x509", "-nodes", "-days", "2", *curve, *files, *more]
        subprocess.run(command, check=True, capture_output=True)
