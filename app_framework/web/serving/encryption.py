"""Keeps passwords, tokens and session cookies off unencrypted connections to other machines."""

from __future__ import annotations

import logging
from functools import lru_cache
from ipaddress import ip_address
from typing import TYPE_CHECKING

from app_framework._internal.loopback import is_loopback
from app_framework.boot import Environment
from app_framework.web.errors import PlainLoginError
from app_framework.web.properties import ManagementServerProperties, ServerProperties
from app_framework.web.serving.server import MANAGEMENT_SECTION

if TYPE_CHECKING:
    from starlette.types import Scope

_logger = logging.getLogger("app_framework.web.server")  # the name that users configure

_DANGER = "so the passwords and tokens of this node could be read on the network."
_EXCEPTION = (
    "Only if a proxy in front ends TLS, or the port of a container is published on loopback, write "
    "server.ssl.enabled: false."
)


def check_encryption(environment: Environment) -> None:
    """Check the addresses on which the server of a node with logins would listen.

    Raises:
        PlainLoginError: one is beyond loopback, and the configuration neither has a certificate nor turns TLS off.
    """
    server = environment.bind(ServerProperties)
    if server.ssl.is_on or not server.ssl.enabled:
        return
    addresses = {"server": server.address}
    if management := environment.bind(ManagementServerProperties).beside(server):
        addresses[MANAGEMENT_SECTION] = management[0]
    for section, address in addresses.items():
        if not is_loopback(address):
            key = f"{section}.address"
            raise PlainLoginError(
                f"{key} is {address} ({environment.origin(key)}) and the server has no certificate, {_DANGER}",
                f"Set server.ssl.certificate, or listen on 127.0.0.1. {_EXCEPTION}",
            )


class EncryptionGuard:
    """Makes the same decision for each request under another ASGI server, whose address is unknown at the start.

    Probes are refused too, so that a deployment stops as it does after a failed start.
    """

    def __init__(self) -> None:
        self._has_logged = False

    def find_refusal(self, scope: Scope) -> PlainLoginError | None:
        """Return the error for a request that has crossed the network without encryption, and None for any other."""
        server = scope.get("server")
        if scope.get("scheme") in ("https", "wss") or not server or _is_local(server[0]):
            return None
        client = scope.get("client")
        is_unspecified = not server[0].strip("[]0.:")  # Granian reports the address on which it listens
        if is_unspecified and client and is_loopback(client[0].removeprefix("::ffff:")):
            return None
        error = PlainLoginError(
            f"The request has arrived on {server[0]} over plain HTTP, {_DANGER}",
            f"Give the ASGI server a certificate, or let it listen on 127.0.0.1. {_EXCEPTION}",
        )
        if not self._has_logged:
            self._has_logged = True
            _logger.error("a request was refused. %s", error)
        return error


@lru_cache(maxsize=64)  # parsing addresses is slow
def _is_local(address: str) -> bool:
    try:
        return ip_address(address.strip("[]").removeprefix("::ffff:")).is_loopback
    except ValueError:  # the path of a Unix socket, or the host name of a test client
        return True
