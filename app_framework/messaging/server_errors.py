"""The errors that NATS servers send to a connection with `-ERR`, in their own words."""

from __future__ import annotations

import time

RETAINED_S = 60.0
"""The time for which an error is shown after its last occurrence."""
RETAINED_MAX = 8


def read_server_error(line: bytes | bytearray) -> str:
    r"""Return the text of the error with which some data begin; empty if they begin with something else.

    >>> read_server_error(b"-ERR 'Stale Connection'\r\nPING\r\n"), read_server_error(b"PONG\r\n")
    ('Stale Connection', '')
    """
    if not line.startswith(b"-ERR"):
        return ""
    return line.partition(b"\r\n")[0][4:].decode(errors="replace").strip().removeprefix("'").removesuffix("'")


def list_server_errors(bus: object) -> list[str]:
    """Return the recent errors that servers have sent to a bus. Only some kinds of bus have servers."""
    errors = getattr(bus, "server_errors", None)
    return errors.list_recent() if isinstance(errors, ServerErrors) else []


class ServerErrors:
    """The recent errors of one connection."""

    def __init__(self) -> None:
        self._received_s: dict[str, float] = {}

    def add(self, text: str) -> bool:
        """Record an error that has just arrived, and return whether it is not among the recent ones."""
        is_new = text not in self.list_recent()
        self._received_s.pop(text, None)
        self._received_s[text] = time.monotonic()
        if len(self._received_s) > RETAINED_MAX:
            del self._received_s[next(iter(self._received_s))]
        return is_new

    def list_recent(self) -> list[str]:
        """Return the recent errors, the newest last."""
        since_s = time.monotonic() - RETAINED_S
        return [text for text, at_s in self._received_s.items() if at_s > since_s]
