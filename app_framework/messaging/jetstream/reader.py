"""Reads a stream after a position, and refuses to go on if a message that it has not read is gone.

The reader receives all subjects, so each message must have the next number. That shows every loss, whether the network
or the server has caused it. The server keeps nothing that outlasts the reader.
"""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import NamedTuple, Self

from app_framework._internal.concurrency.background import wait_briefly
from app_framework.messaging.bus import Message, Subscription
from app_framework.messaging.errors import MessengerError
from app_framework.messaging.jetstream.client import NANOSECONDS, StreamClient, StreamError, StreamState

BATCH_MESSAGES = 2_048
BATCH_BYTES = 8 << 20
IDLE_S = 1.0
"""The time for which the server waits for the first message of a batch."""
SILENCE_S = 2.5
"""The time without any response after which the consumer counts as lost. It ends with its server, without a notice."""
CONSUMER_TIMEOUT_S = 60.0
"""The time for which the server keeps a consumer without requests."""
_AT_END = ("404", "408")
_FULL = ("MaxBytes", "Batch Completed")


class StreamGapError(StreamError):
    """Raised when a stream cannot continue a position, so that a retry does not help."""

    retryable = False


@dataclass(frozen=True, slots=True)
class StreamPosition:
    """The place after a message. The times tell the original stream from another one with its name."""

    sequence: int = 0
    time_ns: int = 0  # the time of that message; 0 if it was not read
    created: str = ""  # the time at which the stream was created


class StreamMessage(NamedTuple):
    """A message of a stream."""

    sequence: int
    time_ns: int
    subject: str
    data: bytes
    headers: Mapping[str, str]


class StreamReader:
    """One consumer, as a context manager. It is never replaced, because the stream may be another one by then.

    Attributes:
        position: the place after the last returned message.
        waiting: the number of later messages, as far as it is known.
        is_at_end: whether the last batch had all that the stream had when it was requested.
    """

    def __init__(self, client: StreamClient, position: StreamPosition) -> None:
        self.position = position
        self.waiting = 0
        self.is_at_end = False
        self._client = client
        self._bus = client.messenger.bus
        self._name = f"af-{secrets.token_hex(8)}"
        self._inbox = self._bus.new_inbox()
        self._subscription: Subscription | None = None
        self._end = 0  # the last message that the leader has reported
        self._next = position.sequence + 1
        self._requests = 0
        self._is_requested = False
        self._received: list[StreamMessage] = []
        self._is_full = False
        self._failure = ""
        self._ended = asyncio.Event()

    async def __aenter__(self) -> Self:
        config = {
            "name": self._name,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": self._next,
            "ack_policy": "none",
            "mem_storage": True,
            "num_replicas": 1,
            "inactive_threshold": int(CONSUMER_TIMEOUT_S * NANOSECONDS),
        }
        await check_position(self._client, self.position)  # no consumer is created while the stream is refused
        try:
            with _converting_errors():
                inboxes = f"{self._inbox}.*"
                self._subscription = await self._bus.subscribe(inboxes, self._receive, pending_max=4 * BATCH_MESSAGES)
            body = {"stream_name": self._client.stream, "config": config}
            await self._client.request("CONSUMER.CREATE", body, self._name)
            await self._check()  # again, because the consumer ends with the stream that is checked now
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        with suppress(MessengerError):
            if self._subscription is not None:
                await self._subscription.unsubscribe()
            if self._bus.connected:
                await self._bus.publish(self._client.name_subject("CONSUMER.DELETE", self._name))

    async def read(self) -> Sequence[StreamMessage]:
        """Return the next messages, at most one batch. Without any, this waits for `IDLE_S`.

        Raises:
            StreamError: the consumer is lost. Another reader may continue the position.
        """
        if not self._failure:
            await self._await_batch()
        batch, self._received = self._received, []
        if self._failure and not batch:
            raise StreamError(self._failure)
        self.is_at_end = not (self._is_full or self._failure)
        if batch:
            self.position = StreamPosition(batch[-1].sequence, batch[-1].time_ns, self.position.created)
            if not (self.is_at_end or self._failure):
                with suppress(StreamError):  # the next call tries it again
                    await self._request()  # the server sends the next batch while the caller handles this one
        elif self.position.sequence < self._end:  # as on a server that was cut off from the others
            raise StreamError(f"stream {self._client.stream} does not send message {self._next}")
        else:
            await self._check()
        self.is_at_end = self.is_at_end and self.position.sequence >= self._end
        return batch

    async def _check(self) -> None:
        state = await check_position(self._client, self.position)
        self.position = StreamPosition(self.position.sequence, self.position.time_ns, state.created)
        self._end = state.last
        self.waiting = state.last - self.position.sequence

    async def _request(self) -> None:
        self._requests += 1
        self._is_full = False
        self._ended.clear()
        request = {
            "batch": BATCH_MESSAGES,
            "max_bytes": max(BATCH_BYTES, 2 * self._bus.message_bytes_max),
            "expires": int(IDLE_S * NANOSECONDS),
            "no_wait": True,  # with `expires`, a batch that has a message ends at the end of the stream
        }
        subject = self._client.name_subject("CONSUMER.MSG.NEXT", self._name)
        with _converting_errors():
            await self._bus.publish(subject, json.dumps(request).encode(), reply=f"{self._inbox}.{self._requests}")
        self._is_requested = True

    async def _await_batch(self) -> None:
        if not self._is_requested:
            await self._request()
        self._is_requested = False
        while not self._ended.is_set():
            expected = self._next
            await wait_briefly(self._ended, SILENCE_S)
            if not self._ended.is_set() and self._next == expected:
                self._fail(f"stream {self._client.stream} has sent nothing for {SILENCE_S:g} s")

    async def _receive(self, message: Message) -> None:
        """Take a message, whose position is in its reply subject, or the status that ends a request."""
        if self._failure:
            return
        if not message.reply:
            self._receive_status(message)
            return
        # $JS.ACK.STREAM.CONSUMER.TRIES.SEQUENCE.NUMBER.TIME.WAITING, perhaps with domain and account before the stream
        words = message.reply.split(".")
        sequence, _, time_ns, waiting = map(int, words[5:9] if len(words) == 9 else words[7:11])
        if sequence > self._next:
            self._fail(f"message {self._next} of stream {self._client.stream} has not arrived")
        elif sequence == self._next:
            self._next += 1
            self.waiting = waiting
            self._received.append(StreamMessage(sequence, time_ns, message.subject, message.data, message.headers))
            if len(self._received) >= BATCH_MESSAGES:
                self._is_full = True
                self._ended.set()

    def _receive_status(self, message: Message) -> None:
        if message.subject != f"{self._inbox}.{self._requests}":
            return
        status = message.headers.get("Status", "")
        description = message.headers.get("Description", "")
        # A request also expires while a slow server is still sending.
        self._is_full |= any(text in description for text in _FULL) or (status == "408" and self.waiting > 0)
        if not self._is_full and status not in _AT_END:
            self._fail(f"the consumer of stream {self._client.stream} has ended: {status} {description}".strip())
        self._ended.set()

    def _fail(self, reason: str) -> None:
        self._failure = reason
        self._ended.set()


async def check_position(client: StreamClient, position: StreamPosition) -> StreamState:
    """Return the state of a stream that has the message after a position, or can still get it.

    Raises:
        StreamGapError: the message is gone, or the stream is not that of the position.
    """
    state = await client.describe()
    if state.config["retention"] != "limits" or state.config.get("max_msgs_per_subject", -1) > 0:
        raise StreamError(
            f"stream {client.stream} may remove messages before they are read. It needs the retention `limits`, and no"
            " limit for each subject"
        )
    if not await is_same_stream(client, state, position):
        raise StreamGapError(f"stream {client.stream} was created again, or restored from an earlier state")
    if (end := await _find_end_of_gap(client, state, position.sequence)) > position.sequence:
        first = position.sequence + 1
        gone = f"message {first} of stream {{}} is" if end == first else f"messages {first} to {end} of stream {{}} are"
        raise StreamGapError(f"{gone.format(client.stream)} gone")
    return state


async def skip_gap(client: StreamClient, position: StreamPosition) -> StreamPosition:
    """Return the position before the next message that exists. In another stream, that is its first one."""
    state = await client.describe()
    if not await is_same_stream(client, state, position):
        position = StreamPosition(created=state.created)
    end = await _find_end_of_gap(client, state, position.sequence)
    return position if end == position.sequence else StreamPosition(end, 0, state.created)


async def is_same_stream(client: StreamClient, state: StreamState, position: StreamPosition) -> bool:
    """Return whether the messages up to a position came from the stream that has the name now."""
    if not position.sequence:
        return True
    if state.last < position.sequence:
        return False
    if position.time_ns and (found := await client.find_next(position.sequence)) and found[0] == position.sequence:
        return found[1] == position.time_ns
    return position.created == state.created


async def _find_end_of_gap(client: StreamClient, state: StreamState, sequence: int) -> int:
    """Return the number of the last message that is missing after a number; that number if none is."""
    if state.last <= sequence:
        return sequence
    found = await client.find_next(sequence + 1)
    return state.last if found is None else found[0] - 1


@contextmanager
def _converting_errors() -> Iterator[None]:
    try:
        yield
    except MessengerError as error:
        raise StreamError(f"this node has no connection to NATS: {error}") from None
