"""Recognises names and addresses that only mean this machine."""

from __future__ import annotations

from ipaddress import ip_address


def is_loopback(host: str | None) -> bool:
    """Return whether a name or address can only mean this machine.

    >>> [is_loopback(name) for name in ("localhost", "127.0.0.2", "[::1]", "studio.localhost", "10.0.0.1", None)]
    [True, True, True, True, False, False]
    """
    if host is None or host == "localhost" or host.endswith(".localhost"):
        return host is not None
    try:
        return ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return False
