"""The messages and the limits of one simulated stream."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from app_framework.messaging.jetstream.client import NANOSECONDS
from app_framework.messaging.jetstream.reader import StreamMessage

DUPLICATE_WINDOW_NS = 120 * NANOSECONDS
DEFAULTS = {"retention": "limits", "discard": "old", "max_bytes": -1, "max_age": 0, "max_msgs_per_subject": -1}
_RECORD_BYTES = 30


class ApiError(Exception):
    """Raised for a request that JetStream refuses, with its error number and description."""


@dataclass(slots=True)
class StoredStream:
    """A stream on the disk of the simulated server."""

    config: dict[str, Any]
    created_ns: int
    last: int = 0
    size: int = 0
    messages: dict[int, StreamMessage] = field(default_factory=dict)  # by sequence, in order
    ids: dict[str, tuple[int, int]] = field(default_factory=dict)  # the sequence and the time of each message id

    def append(self, subject: str, data: bytes, headers: Mapping[str, str], now_ns: int) -> dict[str, object]:
        """Store a message, and return the acknowledgement."""
        name = self.config["name"]
        if headers.get("Nats-Expected-Stream", name) != name:
            raise ApiError(10060, "expected stream does not match")
        earlier = self.ids.get(headers.get("Nats-Msg-Id", ""))
        if earlier and now_ns - earlier[1] < DUPLICATE_WINDOW_NS:
            return {"stream": name, "seq": earlier[0], "duplicate": True}
        message = StreamMessage(self.last + 1, now_ns, subject, data, dict(headers))
        while 0 < self.config["max_bytes"] < self.size + _measure(message):
            if self.config["discard"] == "new" or not self.messages:
                raise ApiError(10077, "maximum bytes exceeded")
            self.remove(next(iter(self.messages)))
        self.last = message.sequence
        self.messages[self.last] = message
        self.size += _measure(message)
        if id_ := headers.get("Nats-Msg-Id"):
            self.ids[id_] = (self.last, now_ns)
        return {"stream": name, "seq": self.last}

    def remove(self, sequence: int) -> None:
        """Remove a message."""
        if sequence not in self.messages:
            raise ApiError(10057, "no message found")
        self.size -= _measure(self.messages.pop(sequence))

    def expire(self, now_ns: int) -> None:
        """Remove the messages that are older than the stream allows."""
        while self.config["max_age"] and (oldest := next(iter(self.messages.values()), None)):
            if now_ns - oldest.time_ns < self.config["max_age"]:
                return
            self.remove(oldest.sequence)

    def find_next(self, sequence: int) -> StreamMessage | None:
        """Return the first message from a number on."""
        return next((self.messages[found] for found in range(sequence, self.last + 1) if found in self.messages), None)

    def describe(self) -> dict[str, object]:
        """Return the response to ``STREAM.INFO``."""
        state = {"messages": len(self.messages), "bytes": self.size, "last_seq": self.last}
        return {"config": self.config, "created": write_time(self.created_ns), "state": state}


def write_time(time_ns: int) -> str:
    """Return a time as JetStream writes it.

    >>> write_time(1_000_000_250)
    '1970-01-01T00:00:01.000000250Z'
    """
    seconds, fraction = divmod(time_ns, NANOSECONDS)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{fraction:09d}Z"


def _measure(message: StreamMessage) -> int:
    return _RECORD_BYTES + len(message.subject) + len(message.data)
