"""Certificates of a node for HTTPS, from files in PEM format.

files = TlsFiles(Path("node.crt"), Path("node.key"), authorities=Path("ca.crt"))
files.server_context()      # for the server of this node
files.client_context()      # for calls to other nodes
"""

from __future__ import annotations

import contextlib
import logging
import math
import re
import ssl
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal

from app_framework._internal.system.authorities import create_system_context
from app_framework.security.errors import TlsFileError

_logger = logging.getLogger(__name__)

ClientAuth = Literal["none", "want", "need"]

RETRY_S = 60.0
"""The time in seconds after which a refused certificate is read again, because it may have become valid."""

CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)
_VALIDITY = re.compile(rb"\x30[\x1e\x20\x22](?:\x17\x0d|\x18\x0f)(\d{12,14})Z(?:\x17\x0d|\x18\x0f)(\d{12,14})Z")
"""The two times of a certificate in DER format: a sequence of UTCTime (0x17) or GeneralizedTime (0x18)."""


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """The files with which a node identifies itself and recognises others."""

    # The certificate of the node, followed by those between it and the authority. None if the node has none and only
    # calls others.
    certificate: Path | None
    private_key: Path | None = None  # the key of the certificate; None if it is in the same file
    key_password: str | None = field(default=None, repr=False)  # the password of an encrypted key
    # The certificates of authorities that sign those of other nodes and of clients. None for those that the operating
    # system trusts.
    authorities: Path | None = None
    client_auth: ClientAuth = "none"  # whether clients can (``want``) or must (``need``) have a certificate
    section: str = "server.ssl"  # the section of the configuration that names them
    checks_names: bool = True  # whether the certificate of a server must be for the name that was called

    def server_context(self) -> ssl.SSLContext:
        """Return the context of a server.

        Raises:
            TlsFileError: if a file cannot be used.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        with self._naming_section():
            self._load_certificate(context)
            if self.client_auth != "none":
                if self.authorities is None:
                    reason = "client certificates can only be checked with the certificate of their authority"
                    raise TlsFileError("client-auth", None, reason, "Name its file in server.ssl.trust-certificate.")
                self._load_authorities(context)
                context.verify_mode = ssl.CERT_REQUIRED if self.client_auth == "need" else ssl.CERT_OPTIONAL
        return context

    def client_context(self) -> ssl.SSLContext:
        """Return the context of a client, which checks the certificate and the name of each server.

        Raises:
            TlsFileError: if a file cannot be used.
        """
        context = create_system_context() if self.authorities is None else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = self.checks_names
        with self._naming_section():
            if self.authorities is not None:
                self._load_authorities(context)
            if self.certificate is not None:
                self._load_certificate(context)
        return context

    def state(self) -> tuple[object, ...]:
        """Return a value that changes when a file changes."""
        found: list[object] = []
        for file in (self.certificate, self.private_key, self.authorities):
            with contextlib.suppress(OSError):
                stat = file.stat() if file is not None else None
                found.append((stat.st_ino, stat.st_mtime_ns, stat.st_size) if stat is not None else None)
        return tuple(found)

    @contextlib.contextmanager
    def _naming_section(self) -> Iterator[None]:
        try:
            yield
        except TlsFileError as error:
            raise error.within(self.section) from error.__cause__

    def _load_certificate(self, context: ssl.SSLContext) -> None:
        assert self.certificate is not None
        check_validity(self.certificate)
        key = self.private_key or self.certificate
        password = self.key_password or ""
        if self.private_key is not None:
            _read("certificate-private-key", key)
        try:
            context.load_cert_chain(self.certificate, key, lambda: password)  # without a function, OpenSSL would ask
        except (ssl.SSLError, ValueError) as error:
            raise _build_key_error(key, self.certificate, str(error), has_password=bool(password)) from None

    def _load_authorities(self, context: ssl.SSLContext) -> None:
        assert self.authorities is not None
        _read("trust-certificate", self.authorities)
        try:
            context.load_verify_locations(self.authorities)
        except ssl.SSLError:
            advice = "Name the file that contains the certificate of the authority."
            raise TlsFileError("trust-certificate", self.authorities, _NO_CERTIFICATE, advice) from None


class RenewedCertificate:
    """The certificate of a server, which is read again when its files change. Connections that are open keep theirs.

    Raises:
        TlsFileError: if a file cannot be used.
    """

    def __init__(self, files: TlsFiles) -> None:
        self._files = files
        self._state = files.state()
        self._retry_at_s = math.inf
        self._newest = self.context = files.server_context()
        self.context.sni_callback = self._choose  # called for every connection, with or without a server name

    def _choose(self, connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        """Use the newest certificate for a new connection."""
        state = self._files.state()
        if state != self._state or time.monotonic() >= self._retry_at_s:
            self._state = state
            self._retry_at_s = math.inf
            try:
                self._newest = self._files.server_context()
                _logger.info("uses the new certificate in %s", self._files.certificate)
            except TlsFileError as error:
                self._retry_at_s = time.monotonic() + RETRY_S
                _logger.warning("the new certificate is not used, keeping the previous one: %s", error)
        connection.context = self._newest


_NO_CERTIFICATE = "contains no certificate in PEM format (-----BEGIN CERTIFICATE-----)"


def check_validity(file: Path) -> datetime:
    """Return the time at which the first certificate of a file expires.

    Raises:
        TlsFileError: if the file has no certificate, or one that is not valid now.
    """
    found = CERTIFICATE.search(_read("certificate", file))
    times = _VALIDITY.search(ssl.PEM_cert_to_DER_cert(found[0].decode("ascii", "replace"))) if found else None
    if times is None:
        advice = "Convert it: openssl x509 -in FILE -inform der, or openssl pkcs12 -in FILE -nodes."
        raise TlsFileError("certificate", file, _NO_CERTIFICATE, advice)
    begins, ends = (_time(text.decode()) for text in times.groups())
    now = datetime.now(UTC)
    if now > ends:
        raise TlsFileError("certificate", file, f"expired on {ends:%Y-%m-%d %H:%M} UTC", "Renew it, then restart.")
    if now < begins:
        advice = "Check the clock of this machine, or wait."
        raise TlsFileError("certificate", file, f"is not valid before {begins:%Y-%m-%d %H:%M} UTC", advice)
    return ends


def _time(text: str) -> datetime:
    """Return a time in the form of a certificate. Two digits stand for the years 1950 to 2049 (RFC 5280)."""
    if len(text) == 12:
        text = ("19" if text >= "50" else "20") + text
    return datetime.strptime(text, "%Y%m%d%H%M%S").replace(tzinfo=UTC)


def _read(setting: str, file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError as error:
        advice = "Correct the path. A relative one starts at the folder of the file in which it is written."
        if isinstance(error, PermissionError):
            advice = "Make it readable by the user that runs this process."
        raise TlsFileError(setting, file, f"cannot be read: {error.strerror}", advice) from None


def _build_key_error(key: Path, certificate: Path, reason: str, *, has_password: bool) -> TlsFileError:
    setting = "certificate-private-key"
    if "KEY_VALUES_MISMATCH" in reason:
        return TlsFileError(
            setting, key, f"does not belong to the certificate {certificate}", "Name the file with its key."
        )
    if b"ENCRYPTED" in key.read_bytes():
        text = "is encrypted, and server.ssl.key-password is wrong" if has_password else "is encrypted"
        return TlsFileError(setting, key, text, "Set server.ssl.key-password to its password.")
    return TlsFileError(
        setting, key, "contains no private key in PEM format", "Name the file of the certificate's key."
    )
