"""Checks of the address, ``Host`` and ``Origin`` against other machines and foreign web pages, and headers of proxies.

A browser lets any page send a POST to a loopback address (cross-site request forgery). A page can also read data from
this node if the owner of its domain points that domain at 127.0.0.1 (DNS rebinding). The first attack shows in
``Origin``, the second in ``Host``. So a node without logins checks ``Host`` for reads, too.

>>> guard = RequestGuard(["studio.example"])
>>> guard.check(host="localhost:8080", origin="http://127.0.0.1:8080", own_address="127.0.0.1")
"""

from __future__ import annotations

import contextlib
import logging
import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import TYPE_CHECKING

from app_framework._internal.loopback import is_loopback
from app_framework.web.application.paths import covers
from app_framework.web.errors import ForeignRequestError, ForwardedRequestError, LoopbackOnlyError

if TYPE_CHECKING:
    from starlette.types import Scope

    from app_framework.security.rule_owners import NodeRules
    from app_framework.web.serving.cors import CorsPolicy

_logger = logging.getLogger("app_framework.web.server")  # the name that users configure

SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})
_OF_PROXIES = (b"forwarded", b"x-real-ip")
_OF_PEERS = b"x-forwarded-by"
"""The header with which another node passes a request on. That node has checked where the request came from."""
_DEFAULT_PORTS = {"http": 80, "https": 443}


class RequestGuard:
    """Distinguishes requests of programs and of this node's own pages from those of foreign pages.

    Args:
        allowed_hosts: further names and addresses of this node, with or without a port, from server.allowed-hosts.
    """

    def __init__(self, allowed_hosts: Iterable[str] = ()) -> None:
        self._allowed = frozenset(split_host(name) for name in allowed_hosts)
        self._last_host: tuple[str | None, str | None] | None = None  # with the local address on which it was accepted

    def check(
        self,
        host: str | None,
        origin: str | None,
        own_address: str | None,
        *,
        has_credentials: bool = False,
        policies: Sequence[CorsPolicy] = (),
    ) -> None:
        """Refuse a request of a foreign page.

        Args:
            host: the ``Host`` header.
            origin: the ``Origin`` header. Programs send none, and reads do not need it.
            own_address: the local address of the connection.
            has_credentials: whether the request has credentials that a browser adds by itself.
            policies: those that may accept pages of other sites for this path.

        Raises:
            ForeignRequestError: if the host is unknown or the origin is foreign.
        """
        if origin is None and (host, own_address) == self._last_host:  # parsing addresses is slow
            return
        name, port = split_host(host or "")
        if not self._is_own(name, port, own_address):
            raise ForeignRequestError("Host", host or "")
        self._last_host = host, own_address
        if origin is None or self._is_own_origin(origin, port, own_address):
            return
        if not any(policy.accepts(origin, has_credentials=has_credentials) for policy in policies):
            raise ForeignRequestError("Origin", origin, is_allowed=any(policy.allows(origin) for policy in policies))

    def _is_own(self, name: str, port: int | None, own_address: str | None) -> bool:
        return (
            is_loopback(name)
            or (own_address is not None and name == split_host(own_address)[0])
            or self._is_allowed(name, port)
        )

    def _is_allowed(self, name: str, port: int | None) -> bool:
        """Return whether a name is allowed. A name that was configured without a port is allowed on every port."""
        return (name, None) in self._allowed or (name, port) in self._allowed

    def _is_own_origin(self, origin: str, host_port: int | None, own_address: str | None) -> bool:
        """Return whether an origin is this node with its port. Other local servers are foreign unless allowed."""
        scheme, separator, authority = origin.lower().partition("://")
        if not separator:
            return False
        name, port = split_host(authority)
        if self._is_allowed(name, port):
            return True
        same_port = _resolve_port(port, scheme) == _resolve_port(host_port, scheme)
        return same_port and self._is_own(name, port, own_address)


class LoopbackGuard:
    """Serves the endpoints of a node without logins only to direct requests from this machine, under any server.

    It goes by the local address of the connection, which the operating system reports. The address of the client can
    come from a header. Test clients have a name in that place, and Unix sockets have a path or nothing.

    Args:
        health_path: the path of the health endpoint, which every machine may read with the paths below it.
        probes: further paths of that endpoint.
        rules: those for anyone say which requests a proxy may pass on.
    """

    def __init__(self, health_path: str, probes: Iterable[str], rules: NodeRules) -> None:
        self._health_path = health_path
        self._probes = frozenset(probes)
        self._rules = rules
        self._logged: set[type[Exception]] = set()

    def is_health(self, path: str) -> bool:
        """Return whether a path belongs to the health endpoint."""
        return path in self._probes or covers([self._health_path], path)

    def check(self, own_address: str | None, proxy_sign: str | None, method: str, path: str) -> None:
        """Refuse a request for an endpoint of the node, unless it is a health probe.

        Args:
            own_address: the local address of the connection.
            proxy_sign: the result of `find_proxy_sign`.
            method: the method of the request.
            path: its path.

        Raises:
            LoopbackOnlyError: if it has arrived on another address than loopback.
            ForwardedRequestError: if a proxy has passed it on, and no access rule opens it.
        """
        error: Exception
        if own_address is not None and _is_network_address(own_address):
            error = LoopbackOnlyError(own_address)
        elif proxy_sign is not None and not self._rules.is_published(method, path):
            error = ForwardedRequestError(proxy_sign)
        else:
            return
        if method in ("GET", "HEAD") and self.is_health(path):
            return
        if type(error) not in self._logged:
            self._logged.add(type(error))
            _logger.warning("a request was refused: %s. The application's routes and health checks are served", error)
        raise error


def find_proxy_sign(headers: Iterable[tuple[bytes, bytes]], http_version: str | None) -> str | None:
    """Return what shows that a proxy has passed a request on, None for a direct request.

    >>> find_proxy_sign([(b"x-real-ip", b"192.0.2.7")], "1.1"), find_proxy_sign([], "1.0"), find_proxy_sign([], "2")
    ('the header x-real-ip', 'HTTP/1.0', None)
    """
    for name, _ in headers:
        if name in _OF_PROXIES or (name.startswith(HEADER) and name != _OF_PEERS):
            return f"the header {name.decode('latin-1')}"
    return "HTTP/1.0" if http_version == "1.0" else None  # nginx sends it by default, and adds no header


@lru_cache(maxsize=64)  # parsing addresses is slow
def _is_network_address(text: str) -> bool:
    """Return whether a text is an IP address that other machines may reach.

    >>> [_is_network_address(text) for text in ("10.0.0.5", "0.0.0.0", "::ffff:127.0.0.1", "testserver")]
    [True, True, False, False]
    """
    address = _parse_address(text.strip("[]"))
    return address is not None and not address.is_loopback


def split_host(authority: str) -> tuple[str, int | None]:
    """Return the name and the port of a ``Host`` header. An IPv6 address is returned in its shortest form.

    >>> split_host("[0::1]:8080"), split_host("Localhost"), split_host("a:b:c")
    (('::1', 8080), ('localhost', None), ('a:b:c', None))
    """
    name, separator, port = authority.strip().lower().rpartition(":")
    if not separator or not port.isdecimal() or (":" in name and not name.endswith("]")):
        name = authority.strip().lower()
        port = ""
    name = name.removeprefix("[").removesuffix("]").removesuffix(".")
    if ":" in name:
        with contextlib.suppress(ValueError):
            name = str(ip_address(name.partition("%")[0]))  # a socket adds its interface: fe80::1%eth0
    return name, int(port[:6]) if port else None


def _resolve_port(port: int | None, scheme: str) -> int | None:
    return port if port is not None else _DEFAULT_PORTS.get(scheme)


Address = IPv4Address | IPv6Address

HEADER = b"x-forwarded-"
PREFIX_HEADER = "x-page-prefix"
"""The header in which a node that forwards a request passes on the path prefix of its proxy."""
_PREFIX = re.compile(r"(/[A-Za-z0-9._~-]+)+")
_HOST = re.compile(r"[A-Za-z0-9._~:\[\]-]+")


class ForwardedHeaders:
    """Replaces what a proxy changed in requests by what the client sent: address, scheme, host and path prefix.

    A proxy sends them in `X-Forwarded-For`, `-Proto`, `-Host`, `-Port` and `-Prefix`. Every client can send them, so
    they are ignored unless the connection comes from a trusted address.

    Args:
        trusted: the networks of the proxies, such as ``10.0.0.0/8``.
    """

    def __init__(self, trusted: Iterable[str]) -> None:
        self._trusted = tuple(ip_network(network) for network in trusted)

    def apply(self, scope: Scope) -> None:
        """Change the ASGI scope of a request or WebSocket from a trusted proxy."""
        client = scope.get("client")
        if client is None or not self._is_trusted(_parse_address(client[0])):
            return
        sent: dict[bytes, list[str]] = {}
        for name, value in scope["headers"]:
            if name.startswith(HEADER):
                sent.setdefault(name[len(HEADER) :], []).extend(map(str.strip, value.decode("latin-1").split(",")))
        if not sent:
            return
        proxies = self._set_client(scope, sent.get(b"for", ()))
        scheme = _pick_value(proxies, sent.get(b"proto", ())).lower()
        if scheme in _DEFAULT_PORTS:
            scope["scheme"] = scheme if scope["type"] == "http" else scheme.replace("http", "ws")
        self._set_host(
            scope,
            _pick_value(proxies, sent.get(b"host", ())),
            _pick_value(proxies, sent.get(b"port", ())),
        )
        prefix = "".join(part.rstrip("/") for part in sent.get(b"prefix", ())[-proxies:])
        if _PREFIX.fullmatch(prefix):
            scope["root_path"] = prefix
            scope["path"] = prefix + scope["path"]
            scope["raw_path"] = prefix.encode() + scope.get("raw_path", b"")

    def _set_client(self, scope: Scope, forwarded: Sequence[str]) -> int:
        """Set the address of the client, and return the number of trusted proxies.

        Each proxy appends the address from which it received the request. So the last untrusted one is the client's,
        and whatever stands before it was written by the client. A client on this machine needs a proxy on it.
        """
        is_local = ip_address(scope["client"][0]).is_loopback
        proxies = 0
        for text in reversed(forwarded):
            address = _parse_address(split_host(text)[0])
            if address is None or (address.is_loopback and not is_local):
                break
            proxies += 1
            scope["client"] = (str(address), 0)
            if not self._is_trusted(address):
                break
        return max(proxies, 1)

    @staticmethod
    def _set_host(scope: Scope, host: str, port: str) -> None:
        headers = scope["headers"]
        if not _HOST.fullmatch(host):
            host = next((value.decode("latin-1") for name, value in headers if name == b"host"), "")
        default = str(_DEFAULT_PORTS[scope["scheme"].replace("ws", "http")])
        if port.isdecimal() and port != default and split_host(host)[1] is None:
            host = f"{host}:{port}"
        scope["headers"] = [(b"host", host.encode("latin-1")), *(header for header in headers if header[0] != b"host")]

    def _is_trusted(self, address: Address | None) -> bool:
        return address is not None and any(address in network for network in self._trusted)


def _pick_value(proxies: int, values: Sequence[str]) -> str:
    """Return the value that the proxy nearest to the client sent. Some proxies replace a header, others append to it.

    >>> _pick_value(2, ["forged", "https", "http"]), _pick_value(2, ["https"]), _pick_value(1, [])
    ('https', 'https', '')
    """
    return values[-min(proxies, len(values))] if values else ""


def _parse_address(text: str) -> Address | None:
    try:
        address = ip_address(text)
    except ValueError:
        return None
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return mapped or address
