"""The subjects that NATS servers deny to a connection. They report it later, so the operation seems to succeed."""

from __future__ import annotations

import re
import time
from dataclasses import dataclass

PUBLISH_RETAINED_S = 60.0
"""The time for which a denied message counts. No server reports that it would accept the next one."""
SHOWN_MAX = 8
"""The number of denials that a text names, and of denied messages that are retained."""

_VIOLATION = re.compile(r'Permissions Violation for (Publish|Subscription)\b[^"]*"((?:[^"\\]|\\.)*)"')


@dataclass(frozen=True, slots=True)
class Denial:
    """A missing permission."""

    is_subscription: bool
    subject: str

    @classmethod
    def parse(cls, error: str) -> Denial | None:
        """Return the denial in an error of a server; None for another error.

        >>> print(Denial.parse('nats: Permissions Violation for Subscription to "_AF.x" using queue "q"'))
        subscribe to _AF.x
        """
        found = _VIOLATION.search(error)
        return cls(found[1] == "Subscription", re.sub(r'\\(["\\])', r"\1", found[2])) if found else None

    def __str__(self) -> str:
        return f"{'subscribe' if self.is_subscription else 'publish'} to {self.subject}"


def describe_denials(bus: object) -> str:
    """Return the permissions that a bus lacks, or an empty string. Only some kinds of bus have permissions."""
    return str(getattr(bus, "denials", ""))


class Denials:
    """The current denials of one connection."""

    def __init__(self) -> None:
        self.subscriptions: dict[Denial, int] = {}
        """The denied subscriptions, each with the number of its denials."""
        self._published_s: dict[Denial, float] = {}

    def add(self, denial: Denial) -> None:
        """Record a denial that has just arrived."""
        if denial.is_subscription:
            self.subscriptions[denial] = self.subscriptions.get(denial, 0) + 1
            return
        self._published_s.pop(denial, None)
        self._published_s[denial] = time.monotonic()
        if len(self._published_s) > SHOWN_MAX:
            del self._published_s[next(iter(self._published_s))]

    def describe(self) -> str:
        """Return the missing permissions, or an empty string."""
        since_s = time.monotonic() - PUBLISH_RETAINED_S
        found = [*self.subscriptions, *(denied for denied, at_s in self._published_s.items() if at_s > since_s)]
        more = f", and {len(found) - SHOWN_MAX} more" if len(found) > SHOWN_MAX else ""
        return f"NATS denies this user permission to {', '.join(map(str, found[:SHOWN_MAX]))}{more}" if found else ""
