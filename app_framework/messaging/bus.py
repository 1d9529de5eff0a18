"""The protocol `Bus`: the basic operations of a connection to other nodes, such as one in memory or on NATS.

Messages are delivered asynchronously and at most once, in the order of each publisher. They are not stored. Deadlines,
responses, streams and back-pressure are implemented once for all buses, in `Rpc`. Subscriptions survive a reconnect.
"""

from __future__ import annotations

import itertools
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Literal, Protocol

from app_framework.messaging import defaults

NO_HEADERS: Mapping[str, str] = MappingProxyType({})
ARRIVALS = itertools.count()

EventKind = Literal["disconnected", "reconnected", "slow-consumer", "lame-duck", "closed", "error"]


@dataclass(frozen=True, slots=True)
class Message:
    """A received message.

    Args:
        subject: the subject to which it was sent.
        data: the payload.
        headers: the headers by name.
        reply: the subject on which the sender expects a response; empty if it expects none.
        arrival: a number that orders the messages of a publisher across the subscriptions of one process.
    """

    subject: str
    data: bytes = b""
    headers: Mapping[str, str] = field(default_factory=lambda: NO_HEADERS)
    reply: str = ""
    arrival: int = field(default_factory=ARRIVALS.__next__, compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class BusEvent:
    """An event of a connection.

    Args:
        kind: the kind of event.
        detail: the subject of a slow consumer, or the message of an error.
    """

    kind: EventKind
    detail: str = ""


Handler = Callable[[Message], Awaitable[None]]


class Subscription(Protocol):
    """A subscription to a subject."""

    async def unsubscribe(self) -> None:
        """End the subscription, also from its handler. The handler still gets the messages that have arrived."""


class Bus(Protocol):
    """The connection of a node to others.

    Attributes:
        name: the name of the connection, for logs and servers.
        message_bytes_max: the maximum size of a message, including headers.
    """

    name: str

    @property
    def message_bytes_max(self) -> int:
        """The maximum size of a message, including headers."""

    @property
    def connected(self) -> bool:
        """True while messages can be sent."""

    async def publish(
        self, subject: str, data: bytes = b"", *, reply: str = "", headers: Mapping[str, str] = NO_HEADERS
    ) -> None:
        """Send a message, without waiting for its delivery.

        If a reply subject is given and the subject has no subscriber, a response with the header ``Status: 503`` is
        received.

        Raises:
            InvalidSubjectError: when the subject has wildcards, spaces or empty words.
            PayloadTooLargeError: when payload and headers exceed the limit.
            DisconnectedError: when the connection is closed, or its buffer is full during an interruption.
        """

    async def subscribe(
        self, subject: str, handler: Handler, *, queue: str = "", pending_max: int = defaults.PENDING_MAX
    ) -> Subscription:
        """Call a handler with every message on a subject, one after the other. This begins before the next `publish`.

        Args:
            subject: the subject. ``*`` stands for one word, ``>`` at the end for one or more words.
            handler: the function to call. Its exceptions become ``error`` events.
            queue: a queue group. Each message goes to only one subscription of the group, whatever their subjects are.
            pending_max: the maximum number of waiting messages. Further ones are dropped with a ``slow-consumer``
                event.

        Raises:
            InvalidSubjectError: when the subject is invalid.
            DisconnectedError: when the connection is closed.
        """

    async def flush(self, timeout_s: float = 5.0) -> None:
        """Wait until the server has received everything that was sent. Other servers may receive it later.

        Raises:
            DisconnectedError: when there is no connection.
            DeadlineExceededError: when the server does not respond in time.
        """

    def new_inbox(self) -> str:
        """Return a unique subject for responses."""

    def listen(self, listener: Callable[[BusEvent], None]) -> None:
        """Call `listener` with every event of the connection."""

    async def drain(self, timeout_s: float = defaults.DRAIN_TIMEOUT_S) -> None:
        """End all subscriptions, handle the waiting messages, send what is buffered, and close.

        Raises:
            DeadlineExceededError: that takes longer than `timeout_s`.
        """

    async def close(self) -> None:
        """Close the connection at once."""
