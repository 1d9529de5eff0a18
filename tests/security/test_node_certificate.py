"""Nodes of one cluster accept each other's certificate, and nobody else's."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path

import pytest

from app_framework.cluster.errors import UntrustedNodeError
from app_framework.cluster.membership.peers import HttpPeers
from app_framework.messaging.direct import DirectStreams, download_directly
from app_framework.messaging.errors import StreamBrokenError
from app_framework.security.errors import TlsFileError
from app_framework.security.node_certificate import NodeCertificate, check_company_files
from app_framework.security.secret import ClusterSecret
from app_framework.security.tls import TlsFiles
from tests.certificates import Certificates

SECRET, OTHER = ClusterSecret("the secret of this cluster"), ClusterSecret("the secret of another one")
PAYLOAD = b"a large payload " * 10_000


async def payload() -> AsyncIterator[bytes]:
    yield PAYLOAD


async def sent(sender: TlsFiles | None, receiver: TlsFiles | None) -> bytes:
    """Send the payload between two nodes."""
    streams = DirectStreams(tls=sender)
    try:
        ticket = (await streams.open(payload())).ticket
        return b"".join([part async for part in download_directly(ticket, timeout_s=10, idle_s=5, tls=receiver)])
    finally:
        await streams.close()


@pytest.mark.slow
def test_large_payloads_reach_only_nodes_with_the_same_secret(tmp_path: Path) -> None:
    a = NodeCertificate(tmp_path / "a", ["a.example"], SECRET).files
    b = NodeCertificate(tmp_path / "b", ["fe80::1%eth0", "b_1"], SECRET).files
    stranger = NodeCertificate(tmp_path / "c", ["a.example"], OTHER).files
    assert asyncio.run(sent(a, b)) == PAYLOAD
    for sender, receiver in ((a, stranger), (stranger, a), (a, None), (None, a)):
        with pytest.raises(StreamBrokenError):
            asyncio.run(sent(sender, receiver))


def test_a_certificate_of_a_company_is_used_if_other_nodes_accept_it(tmp_path: Path) -> None:
    """They would refuse one with a wrong name or of an unknown authority, so this node refuses it at the start."""
    certificates = Certificates.made(tmp_path)
    node = TlsFiles(tmp_path / "node.crt", tmp_path / "node.key", None, certificates.authority, "need", "cluster.ssl")
    certificate = NodeCertificate(tmp_path / "tls", ["localhost"], SECRET, node)
    assert asyncio.run(sent(certificate.files, certificate.files)) == PAYLOAD
    before = (tmp_path / "tls" / "node.pem").read_bytes()
    certificates.sign("node")
    renewed: list[bool] = []
    certificate.on_renewed(lambda: renewed.append(True))
    certificate.renew()
    assert renewed == [True]
    assert (tmp_path / "tls" / "node.pem").read_bytes() != before
    with pytest.raises(TlsFileError, match=r"refused by other nodes.*node-a\.example"):
        check_company_files(node, "node-a.example")


def test_other_nodes_name_a_certificate_that_has_expired(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    me = NodeCertificate(tmp_path / "a", ["localhost"], SECRET)
    monkeypatch.setattr("app_framework.security.node_certificate.VALID", -timedelta(hours=1))
    expired = NodeCertificate(tmp_path / "b", ["localhost"], SECRET).files
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(str(expired.certificate))

    async def greet(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        writer.close()

    async def called(tls: ssl.SSLContext | None) -> str:
        server = await asyncio.start_server(greet, "127.0.0.1", 0, ssl=tls)
        async with server:
            url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            with pytest.raises(UntrustedNodeError) as refused:
                await HttpPeers(certificate=me).call(url, "join", {}, timeout_s=5)
        return str(refused.value)

    assert "its certificate is not trusted (certificate has expired)" in asyncio.run(called(context))
    assert "it does not encrypt what nodes send each other. Give all nodes" in asyncio.run(called(None))
