"""Listening sockets. With `af run --reload` they belong to the reloader, so that they stay open during a restart."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Protocol

ALL_ADDRESSES = "::"
"""Every address of this machine, of IPv6 and IPv4."""


class SocketOwner(Protocol):
    """Another process that lends its listening sockets to this one, and later to its successor."""

    is_restart: bool  # whether this process has a predecessor
    before_stop: set[Callable[[], object]]  # called in a thread before the application begins to stop

    def borrow(self, address: str, port: int, section: str) -> socket.socket | None:
        """Return the socket for a section of the configuration, or None if the owner cannot listen there."""


owner: SocketOwner | None = None


def listen(address: str, port: int, section: str) -> socket.socket:
    """Return a listening socket for a section of the configuration."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    listener = owner.borrow(address, port, section) if owner is not None else None
    if listener is None:
        listener = socket.create_server((address, port), family=family, dualstack_ipv6=address == ALL_ADDRESSES)
    # asyncio turns off Nagle's algorithm (delays of 40 ms) only if the socket has the protocol TCP.
    return socket.socket(listener.family, socket.SOCK_STREAM, socket.IPPROTO_TCP, fileno=listener.detach())
