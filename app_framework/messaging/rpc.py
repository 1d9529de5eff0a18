"""The client side of requests over any bus: an inbox for responses, deadlines, typed errors, cancellation."""

from __future__ import annotations

import asyncio
import itertools
import logging
import math
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import KW_ONLY, dataclass, field
from typing import Protocol

from app_framework._internal.trace import TRACEPARENT, TRACESTATE, current_traceparent, current_tracestate
from app_framework.messaging import defaults
from app_framework.messaging.bus import NO_HEADERS, Bus, Message
from app_framework.messaging.errors import (
    DeadlineExceededError,
    DisconnectedError,
    MessengerError,
    NoRespondersError,
)
from app_framework.messaging.wire import (
    CANCEL_HEADER,
    CANCEL_PREFIX,
    TIMEOUT_HEADER,
    is_error,
    is_no_responders,
    read_error,
    write_timeout,
)

logger = logging.getLogger(__name__)

OutgoingHeaders = Callable[[], Mapping[str, str]]
HeaderListener = Callable[[Mapping[str, str]], None]

STOPPING = "the node stopped before it was handled (messaging.drain-timeout)"
LOSS_LOG_INTERVAL_S = 10.0
"""The time in which further losses of one subject with the same reason are only counted."""
LOSS_KINDS_MAX = 256

_deadline: ContextVar[Deadline | None] = ContextVar("deadline", default=None)


class HeaderExchange(Protocol):
    """A component that adds headers to all messages of its node, and reads the headers of all received messages.

    The epoch of a cluster is sent this way. Both methods are called for every message, so they must be fast and not
    block.
    """

    def stamp(self) -> Mapping[str, str]:
        """Return the headers for an outgoing message."""

    def heard(self, headers: Mapping[str, str]) -> None:
        """Read the headers of a received message."""


@dataclass(eq=False)
class TooManyRequestsError(MessengerError):
    """Raised when a messenger waits for the maximum number of responses."""

    code = "OVERLOADED"
    messenger: str  # the name of the messenger
    limit_name: str  # the name of the limit, `requests_open_max` or `streams_open_max`
    limit: int  # the maximum number

    def __str__(self) -> str:
        setting = "messaging.max-streams" if self.limit_name == "streams_open_max" else "messaging.max-requests"
        return f"messenger {self.messenger!r} waits for {self.limit:,} answers already (`{setting}`); try again"


@dataclass(frozen=True, slots=True)
class Reply:
    """The response to a request.

    Args:
        data: the payload.
        headers: the headers that the responding node adds to all its messages.
    """

    data: bytes
    headers: Mapping[str, str] = field(default_factory=lambda: NO_HEADERS)


@dataclass(slots=True)
class Traffic:
    """The number and size of all messages of a messenger since it was created. Only the messenger changes them."""

    messages_sent: int = 0
    messages_received: int = 0
    bytes_sent: int = 0
    bytes_received: int = 0
    errors: int = 0


@dataclass(frozen=True, slots=True)
class MessengerLimits:
    """The limits of a messenger.

    Args:
        requests_open_max: the maximum number of requests that wait for responses.
        streams_open_max: the maximum number of streamed responses that are read at the same time.
        concurrency_max: the default maximum number of calls of one service that run at the same time.
        waiting_max: the default maximum number of its waiting calls. Further ones are refused with OVERLOADED.
        pending_max: the maximum number of waiting messages of a subscription. Further ones are dropped.
        window_bytes: the maximum number of bytes that a producer may send ahead of the reader.
        frame_bytes_max: the maximum size of a frame in a stream.
        idle_s: the time without any frame after which a stream counts as broken.
        beat_s: the interval at which a producer without data reports that it is alive.
        serve_timeout_s: the time limit of a call without a deadline.
        error_chars_max: the maximum length of an error message.
        tickets_max: the maximum number of payloads that wait for their download over the bus.
        ticket_lifetime_s: the time within which such a download must begin.
    """

    requests_open_max: int = 100_000
    streams_open_max: int = 1_024
    concurrency_max: int = 16
    waiting_max: int = 1_024
    pending_max: int = defaults.PENDING_MAX
    window_bytes: int = 2 << 20
    frame_bytes_max: int = 256 << 10
    idle_s: float = 5.0
    beat_s: float = 1.0
    serve_timeout_s: float = 30.0
    error_chars_max: int = 2_000
    tickets_max: int = defaults.TICKETS_MAX
    ticket_lifetime_s: float = defaults.TICKET_LIFETIME_S


class Receiver(Protocol):
    """A receiver of messages to one subject of the inbox."""

    def receive(self, message: Message) -> None:
        """Receive a message. This is called on the messenger's event loop and must not block."""

    def fail(self, error: Exception) -> None:
        """Stop waiting, because no more messages will arrive."""


@dataclass(eq=False, repr=False)
class Rpc:
    """The inbox of one messenger, with everything that waits for responses."""

    bus: Bus  # the connection that transports the messages
    _: KW_ONLY
    limits: MessengerLimits  # the limits
    stamp: OutgoingHeaders | None = None  # returns headers for every outgoing message
    heard: HeaderListener | None = None  # called with the headers of every received message that has some
    traffic: Traffic = field(default_factory=Traffic, init=False)
    open: dict[str, Receiver] = field(default_factory=dict, init=False)
    streams_open: int = field(default=0, init=False)
    _tokens: itertools.count[int] = field(default_factory=lambda: itertools.count(1), init=False)
    _losses_logged_s: dict[tuple[str, str], float] = field(default_factory=dict, init=False)
    _inbox: str = field(default="", init=False)
    _inbox_at: int = field(default=0, init=False)
    _inbox_lock: asyncio.Lock = field(default_factory=asyncio.Lock, init=False)

    def __post_init__(self) -> None:
        self.frame_bytes_max = max(1, min(self.limits.frame_bytes_max, self.bus.message_bytes_max - 4096))

    async def request(self, subject: str, data: bytes, timeout_s: float, headers: Mapping[str, str]) -> Reply:
        """Send a request, and return its response. An error of the other node is raised here."""
        message = await self._exchange(subject, data, timeout_s, headers, ours=True)
        self.report_headers(message.headers)
        if message.headers:
            if is_error(message):
                self.traffic.errors += 1
                raise read_error(subject, message)
            if is_no_responders(message):
                raise NoRespondersError(subject)
        return Reply(message.data, message.headers)

    async def ask(self, subject: str, data: bytes, timeout_s: float, headers: Mapping[str, str]) -> Message:
        """Send a request to a server that does not use this protocol, and return its message unread."""
        message = await self._exchange(subject, data, timeout_s, headers, ours=False)
        if is_no_responders(message):
            raise NoRespondersError(subject)
        return message

    def new_token(self, receiver: Receiver) -> tuple[str, str]:
        """Add a receiver to the inbox. Return its token and its subject."""
        token = str(next(self._tokens))
        self.open[token] = receiver
        return token, self._inbox + token

    def outgoing(self, headers: Mapping[str, str] = NO_HEADERS) -> dict[str, str]:
        """Return headers together with those that this node adds to every message."""
        sent = dict(headers)
        if self.stamp is not None:
            sent.update(self.stamp())
        trace = current_traceparent()
        if trace and TRACEPARENT not in sent:
            sent[TRACEPARENT] = trace
            if state := current_tracestate():
                sent[TRACESTATE] = state
        return sent

    def report_headers(self, headers: Mapping[str, str]) -> None:
        """Pass received headers to the listener. An error of the listener is logged and does not affect the message."""
        if self.heard is not None and headers:
            try:
                self.heard(headers)
            except Exception:
                logger.exception("the listener for headers of messenger %s failed", self.bus.name)

    def count_received(self, message: Message) -> None:
        """Count a received message."""
        self.traffic.messages_received += 1
        self.traffic.bytes_received += len(message.data)

    def count_loss(self, subject: str, reason: str) -> None:
        """Count and log a message that is not handled. A burst does not flood the log."""
        self.traffic.errors += 1
        logged_s = self._losses_logged_s
        now_s = time.monotonic()
        if now_s - logged_s.get((subject, reason), -math.inf) >= LOSS_LOG_INTERVAL_S:
            if len(logged_s) >= LOSS_KINDS_MAX:
                logged_s.clear()
            logged_s[subject, reason] = now_s
            text = "a message on %s was dropped: %s. The metric messaging.errors counts all of them"
            logger.warning(text, subject, reason.rstrip("."))

    async def send(
        self, subject: str, data: bytes = b"", *, reply: str = "", headers: Mapping[str, str] = NO_HEADERS
    ) -> None:
        """Publish a message and count it."""
        await self.bus.publish(subject, data, reply=reply, headers=headers)
        self.traffic.messages_sent += 1
        self.traffic.bytes_sent += len(data)

    async def open_inbox(self) -> None:
        """Subscribe to the subject of all responses, once for the messenger."""
        if self._inbox:
            return
        async with self._inbox_lock:
            if not self._inbox:
                inbox = self.bus.new_inbox() + "."
                self._inbox_at = len(inbox)
                await self.bus.subscribe(f"{inbox}*", self._arrive, pending_max=4 * self.limits.pending_max)
                self._inbox = inbox

    def close(self) -> None:
        """Fail everything that waits for messages."""
        for receiver in tuple(self.open.values()):
            receiver.fail(DisconnectedError(self.bus.name, "it was closed while an answer was awaited"))

    async def _arrive(self, message: Message) -> None:
        self.count_received(message)
        receiver = self.open.get(message.subject[self._inbox_at :])
        if receiver is not None:
            receiver.receive(message)

    async def _exchange(
        self, subject: str, data: bytes, timeout_s: float, headers: Mapping[str, str], *, ours: bool
    ) -> Message:
        """Send one message and return its response. This most frequent operation avoids a task of its own."""
        timeout_s = self.limit_timeout(subject, timeout_s)
        if len(self.open) >= self.limits.requests_open_max:
            raise TooManyRequestsError(self.bus.name, "requests_open_max", self.limits.requests_open_max)
        if not self._inbox:
            await self.open_inbox()
        loop = asyncio.get_running_loop()
        pending = PendingRequest(loop)
        token, reply = self.new_token(pending)
        timer = loop.call_later(timeout_s, pending.expire, subject, timeout_s)
        try:
            if ours:
                headers = self.outgoing(headers)
                headers[TIMEOUT_HEADER] = write_timeout(timeout_s)
            await self.send(subject, data, reply=reply, headers=headers)
            return await pending.future
        except asyncio.CancelledError:
            if ours:
                await self.cancel(subject, reply)
            raise
        finally:
            timer.cancel()
            del self.open[token]

    def limit_timeout(self, subject: str, timeout_s: float) -> float:
        """Return the time limit of a request. If it cannot succeed any more, raise an error instead of sending it."""
        timeout_s = remaining_s(timeout_s)
        if timeout_s <= 0:
            raise DeadlineExceededError(subject, max(0.0, timeout_s))
        if not self.bus.connected:
            raise DisconnectedError(self.bus.name)
        return timeout_s

    async def cancel(self, subject: str, reply: str) -> None:
        """Send a cancellation to all services of the subject, because any one of a queue group may have the request."""
        with suppress(MessengerError):
            await self.send(CANCEL_PREFIX + subject, headers={CANCEL_HEADER: reply})


class PendingRequest:
    """A request that waits for its response in the inbox."""

    __slots__ = ("future",)

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.future: asyncio.Future[Message] = loop.create_future()

    def receive(self, message: Message) -> None:
        """Set the response. Further ones are ignored."""
        if not self.future.done():
            self.future.set_result(message)

    def fail(self, error: Exception) -> None:
        """Stop waiting with an error."""
        if not self.future.done():
            self.future.set_exception(error)

    def expire(self, subject: str, timeout_s: float) -> None:
        """Stop waiting because the time is over."""
        self.fail(DeadlineExceededError(subject, timeout_s))


@dataclass(slots=True)
class Deadline:
    """The deadline of a call. Tasks that its handler starts share it until the call has ended."""

    at_s: float  # on the clock of the event loop

    def lift(self) -> None:
        """Let those tasks go on with their own time limits."""
        self.at_s = math.inf


def remaining_s(timeout_s: float = float("inf")) -> float:
    """Return the time limit for a call: the given one, or what is left for the current call, if that is shorter."""
    deadline = _deadline.get()
    if deadline is None:
        return timeout_s
    return min(timeout_s, deadline.at_s - asyncio.get_running_loop().time())


def enter_deadline(deadline_s: float) -> Deadline:
    """Set the deadline for all calls that the current task makes from now on, as a time of its event loop."""
    _deadline.set(deadline := Deadline(deadline_s))
    return deadline
