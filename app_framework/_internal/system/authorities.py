"""The authorities that outgoing TLS connections trust by default, and the text for a refused certificate."""

from __future__ import annotations

import os
import ssl
import sys
from collections.abc import Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any, Self, override

BUNDLES = (
    Path("/etc/ssl/certs/ca-certificates.crt"),  # Debian, Ubuntu, Alpine, Arch
    Path("/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"),  # Fedora, RHEL
    Path("/etc/ssl/ca-bundle.pem"),  # SUSE
)
"""The files in which distributions of Linux collect their authorities."""
CAUSES_MAX = 16


def create_system_context() -> ssl.SSLContext:
    """Return the context of a client that trusts the authorities of the operating system."""
    if sys.platform == "darwin":  # OpenSSL cannot read the keychain
        import truststore

        context: ssl.SSLContext = truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_default_certs()
    else:
        context = ssl.create_default_context()  # on Windows, it has the stores of the system
        # Python 3.13 would refuse many older authorities of companies, which the system's other programs accept.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        _load_distribution_bundle(context)
    return context


def create_web_context() -> ssl.SSLContext:
    """Return the context of a client that also trusts the public authorities of `certifi`, which comes with httpx.

    Small images have no authorities, and Windows fetches most of its own only when another program needs them.
    """
    context = create_system_context()
    with suppress(ImportError):
        import certifi

        context.load_verify_locations(certifi.where())
    return context


class LazyWebContext(ssl.SSLContext):
    """Stands for the result of `create_web_context` in httpx, and creates it for the first encrypted connection.

    Loading the authorities takes longer than a query, and a client learns only later whether its nodes use TLS.
    """

    def __new__(cls) -> Self:
        """Create a context that by itself trusts nobody."""
        return super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)

    @cached_property
    def _loaded(self) -> ssl.SSLContext:
        return create_web_context()

    @override
    def set_alpn_protocols(self, alpn_protocols: Iterable[str]) -> None:
        self._loaded.set_alpn_protocols(alpn_protocols)

    @override
    def wrap_socket(self, *args: Any, **kwargs: Any) -> ssl.SSLSocket:
        return self._loaded.wrap_socket(*args, **kwargs)

    @override
    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        return self._loaded.wrap_bio(*args, **kwargs)


def describe_certificate_error(error: BaseException) -> str:
    """Return why the certificate of a server was refused, or an empty string if an error has another cause.

    >>> describe_certificate_error(ssl.SSLCertVerificationError("certificate has expired"))
    'its certificate is not trusted: certificate has expired'
    """
    if (refusal := find_certificate_error(error)) is None:
        return ""
    reason = getattr(refusal, "verify_message", None) or " ".join(map(str, refusal.args))
    return f"its certificate is not trusted: {reason.rstrip('.')}"


def find_certificate_error(error: BaseException) -> ssl.SSLCertVerificationError | None:
    """Return the refusal of a certificate that has caused an error, if there is one."""
    cause: BaseException | None = error
    for _ in range(CAUSES_MAX):
        if cause is None or isinstance(cause, ssl.SSLCertVerificationError):
            return cause
        cause = cause.__cause__ or cause.__context__
    return None


def _load_distribution_bundle(context: ssl.SSLContext) -> None:
    """Add the authorities of Linux for a Python that brings its own OpenSSL and its own list, as that of conda does."""
    bundle = next((candidate for candidate in BUNDLES if candidate.is_file()), None)
    loaded = ssl.get_default_verify_paths().cafile
    if bundle is not None and not has_own_list() and not (loaded and bundle.samefile(loaded)):
        with suppress(OSError):  # it may be empty
            context.load_verify_locations(bundle)


def has_own_list() -> bool:
    """Return whether a variable of OpenSSL names the authorities."""
    return bool(os.environ.get("SSL_CERT_FILE") or os.environ.get("SSL_CERT_DIR"))
