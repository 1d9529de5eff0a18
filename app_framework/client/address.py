"""The address of a node: a base URL or ``host:port``, with or without credentials.

>>> Address.of("localhost:8080").url
'http://localhost:8080'
"""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TypeAlias
from urllib.parse import unquote, urlsplit

from app_framework._internal.loopback import is_loopback
from app_framework.client.errors import AddressError

Credentials: TypeAlias = "str | Callable[[], str] | None"
"""The header ``Authorization``, or a function that returns the one for the next request."""

_PREFIX = re.compile(r"((/[A-Za-z0-9._~-]+)+/)?/*")


@dataclass(frozen=True, slots=True)
class Address:
    """The URL of a node, and the credentials in it."""

    url: str  # scheme, host, port and the path prefix of a proxy, without a slash at the end
    user: str | None = None  # from the text ``http://user:password@host``
    password: str | None = field(default=None, repr=False)  # the password from the same text

    @classmethod
    def of(cls, text: str) -> Address:
        """Parse an address. A path prefix ends with a slash, so that the address of a page is not taken for one.

        Raises:
            AddressError: if the text is not an address.
        """
        given = text.strip()
        try:
            parts = urlsplit(given if "://" in given else f"http://{given}")
            host = parts.hostname
            port = parts.port
        except ValueError:
            raise AddressError(_hide_password(text)) from None
        if (
            parts.scheme not in ("http", "https")
            or not host
            or not _PREFIX.fullmatch(parts.path)
            or parts.query
            or " " in given
        ):
            raise AddressError(_hide_password(text))
        name = f"[{host}]" if ":" in host else host
        url = f"{parts.scheme}://{name}" + (f":{port}" if port is not None else "") + parts.path.rstrip("/")
        password = unquote(parts.password) if parts.password is not None else None
        return cls(url, unquote(parts.username) if parts.username else None, password)


def authorization_of(auth: tuple[str, str] | None, token: str | Callable[[], str] | None) -> Credentials:
    """Return the header with a user and a password, or with a bearer token; None without credentials."""
    if auth is not None:
        return f"Basic {b64encode(':'.join(auth).encode()).decode()}"
    if callable(token):
        return lambda: f"Bearer {token()}"
    return f"Bearer {token}" if token is not None else None


def header_of(credentials: Credentials) -> str | None:
    """Return the header ``Authorization`` for the next request; None without credentials."""
    return credentials() if callable(credentials) else credentials


def may_follow(first: str, other: str) -> bool:
    """Return whether a client of one URL may continue at another.

    An encrypted connection must not continue unencrypted. A client of another machine must not continue at a loopback
    address, which means the client's own machine.
    """
    current = urlsplit(first)
    target = urlsplit(other)
    if current.scheme == "https" and target.scheme != "https":
        return False
    return is_loopback(current.hostname) or not is_loopback(target.hostname)


def is_same_node(one: str, other: str) -> bool:
    """Return whether two URLs mean the same node. People write localhost where nodes write 127.0.0.1 or [::1].

    >>> is_same_node("http://localhost:8080", "http://127.0.0.1:8080"), is_same_node("http://a:1", "http://a:2")
    (True, False)
    """
    first = urlsplit(one)
    second = urlsplit(other)
    hosts = {first.hostname, second.hostname}
    named_alike = len(hosts) == 1 or ("localhost" in hosts and hosts <= {"localhost", "127.0.0.1", "::1"})
    return named_alike and len({(parts.scheme, parts.port, parts.path.rstrip("/")) for parts in (first, second)}) == 1


def _hide_password(text: str) -> str:
    """Return an address for error messages, without the text before an @, which may contain a password."""
    return text if "@" not in text else f"…@{text.rpartition('@')[2]}"
