"""Certificate with which a node identifies itself to the other nodes of its cluster.

Every node makes its own from the cluster's secret, which gives all of them the same authority. Or it uses the files of
a company. In both cases, the NATS servers of the node read the files that are written here, and read them again when
they change.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
import ssl
import time
from collections.abc import Callable, Collection
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit

from app_framework._internal.files.disk import replace_file
from app_framework.security.errors import TlsFileError
from app_framework.security.secret import ClusterSecret
from app_framework.security.tls import CERTIFICATE, TlsFiles

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

_logger = logging.getLogger(__name__)

SECTION = "cluster.ssl"
VALID = timedelta(days=30)
RENEWED_AFTER_S = timedelta(days=10).total_seconds()
CLOCK_BACK_S = 3600.0
"""The time by which the clock can be set back until a new certificate is made, because the old one begins later."""
CHECK_S = 10.0
"""The time between two looks at the files of a company."""

_CLOCKS_DIFFER = timedelta(days=1)
_AUTHORITY_FROM = datetime(2020, 1, 1, tzinfo=UTC)
_AUTHORITY_TO = datetime(2120, 1, 1, tzinfo=UTC)
_KEY = re.compile(rb"-----BEGIN ([A-Z ]*PRIVATE KEY)-----.+?-----END \1-----", re.DOTALL)


class _Identity(NamedTuple):
    """The content of the written files in PEM format."""

    node: bytes  # the certificate of the node, those between it and the authority, and its key
    authorities: bytes


class NodeCertificate:
    """The certificate of a node for connections between the nodes of a cluster, which is renewed while the node runs.

    Args:
        folder: the folder for the files.
        hosts: the names and addresses of this node. The first is the one that other nodes use.
        secret: the secret of the cluster.
        company: the files of a company; None for a certificate that is made from the secret.

    Attributes:
        files: the written files.

    Raises:
        TlsFileError: if other nodes would refuse the files of the company.
    """

    def __init__(
        self, folder: Path, hosts: Collection[str], secret: ClusterSecret, company: TlsFiles | None = None
    ) -> None:
        self._hosts = tuple(dict.fromkeys(host for host in hosts if host.isascii()))
        self._secret = secret
        self._company = company
        self._renewed: list[Callable[[], None]] = []
        # Every node with the secret can make a certificate for every name, so names prove nothing more.
        self.files = TlsFiles(
            folder / "node.pem",
            authorities=folder / "authorities.pem",
            client_auth="need",
            section=SECTION,
            checks_names=company is not None,
        )
        self._folder = folder
        self._write()

    def on_renewed(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever the files have changed."""
        self._renewed.append(listener)

    async def keep_valid(self) -> None:
        """Renew the certificate until cancelled."""
        while True:
            await asyncio.sleep(CHECK_S)
            self.renew()

    def renew(self) -> None:
        """Write the files again if their source has changed, or the certificate is ten days old."""
        if self._company is None:
            if -CLOCK_BACK_S < time.time() - self._written_s < RENEWED_AFTER_S:
                return
        elif self._company.state() == self._source:
            return
        try:
            self._write()
        except TlsFileError as error:
            _logger.warning("the new certificate for other nodes is not used, keeping the previous one: %s", error)
            return
        _logger.info("other nodes get a new certificate")
        for listener in self._renewed:
            listener()

    def client_of(self, url: str) -> tuple[str, TlsFiles]:
        """Return the encrypted address of a node whose web server speaks HTTP, and the files for it."""
        parts = urlsplit(url)
        authority = parts.netloc if parts.port else f"{parts.netloc}:80"
        return parts._replace(scheme="https", netloc=authority).geturl(), self.files

    def _write(self) -> None:
        self._written_s = time.time()
        self._source = self._company.state() if self._company is not None else ()
        found = (
            _create_identity(self._secret, self._hosts)
            if self._company is None
            else _read(self._company, self._hosts[0])
        )
        self._folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        for file, content in (("authorities.pem", found.authorities), ("node.pem", found.node)):
            replace_file(self._folder / file, content, is_durable=False)

    def __repr__(self) -> str:
        return f"<NodeCertificate {'from the secret' if self._company is None else self._company.certificate}>"


def check_company_files(files: TlsFiles, host: str) -> None:
    """Check that other nodes would accept a certificate, by an encrypted connection of this node with itself.

    Args:
        files: the files of the company.
        host: the name or address under which other nodes reach this one.

    Raises:
        TlsFileError: if they would refuse it.
    """
    server = files.server_context()
    client = files.client_context()
    to_server = ssl.MemoryBIO()
    to_client = ssl.MemoryBIO()
    sides = (
        client.wrap_bio(to_client, to_server, server_hostname=host),
        server.wrap_bio(to_server, to_client, server_side=True),
    )
    try:
        for _ in range(3):  # round trips: greetings, certificates, confirmation
            for side in sides:
                with contextlib.suppress(ssl.SSLWantReadError):
                    side.do_handshake()
    except ssl.SSLCertVerificationError as error:
        raise TlsFileError(
            "certificate",
            files.certificate,
            f"would be refused by other nodes: {error.verify_message.rstrip('.')}",
            f"It must be for servers and clients, for the name {host} (cluster.advertise), and signed by an authority "
            f"in {files.section}.trust-certificate.",
            files.section,
        ) from None


def _read(files: TlsFiles, host: str) -> _Identity:
    """Return the files of a company, with a key that the NATS servers can read."""
    from cryptography.hazmat.primitives import serialization

    check_company_files(files, host)
    assert files.certificate is not None
    assert files.authorities is not None
    certificates = files.certificate.read_bytes()
    found = _KEY.search(files.private_key.read_bytes() if files.private_key is not None else certificates)
    assert found is not None, "OpenSSL has just read it"
    is_encrypted = b"ENCRYPTED" in found[0]
    password = files.key_password.encode() if files.key_password and is_encrypted else None
    key = serialization.load_pem_private_key(found[0], password)
    return _Identity(b"\n".join([*CERTIFICATE.findall(certificates), _encode_pem(key)]), files.authorities.read_bytes())


def _create_identity(secret: ClusterSecret, hosts: Collection[str]) -> _Identity:
    """Return a new certificate, signed by the authority that every node makes from the secret."""
    from cryptography import x509
    from cryptography.hazmat.primitives import serialization
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

    def named(text: str) -> x509.Name:
        return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])

    authority = ed25519.Ed25519PrivateKey.from_private_bytes(secret.derive("tls/authority"))
    issuer = named("app-framework cluster")
    signer = authority.public_key()
    root = (
        x509.CertificateBuilder(issuer, issuer, signer, 1, _AUTHORITY_FROM, _AUTHORITY_TO)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(signer), critical=False)
        .sign(authority, None)
    )
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.now(UTC)
    node = (
        x509.CertificateBuilder(issuer, named("node"), key.public_key(), x509.random_serial_number())
        .not_valid_before(now - _CLOCKS_DIFFER)
        .not_valid_after(now + VALID)
        .add_extension(x509.SubjectAlternativeName([_build_alternative_name(host) for host in hosts]), critical=False)
        .add_extension(
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False
        )
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer), critical=False)
        .sign(authority, None)
    )
    pem = serialization.Encoding.PEM
    return _Identity(node.public_bytes(pem) + _encode_pem(key), root.public_bytes(pem))


def _encode_pem(key: PrivateKeyTypes) -> bytes:
    from cryptography.hazmat.primitives import serialization as to

    return key.private_bytes(to.Encoding.PEM, to.PrivateFormat.PKCS8, to.NoEncryption())


def _build_alternative_name(host: str) -> x509.GeneralName:
    from cryptography import x509

    try:
        return x509.IPAddress(ip_address(host.partition("%")[0]))  # an IPv6 address can name its interface
    except ValueError:
        return x509.DNSName(host)
