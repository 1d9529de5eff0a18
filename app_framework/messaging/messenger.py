"""The `Messenger`, with which components communicate with other nodes, in memory or over NATS.

>>> async def talk() -> bytes:
...     network = MemoryNetwork()
...     async def shout(call: Call) -> bytes:
...         return call.data.upper()
...     async with Messenger(network.bus("b")) as b, Messenger(network.bus("a")) as a:
...         await b.serve("shout", shout)
...         return (await a.request("shout", b"hello", timeout_s=1)).data
>>> asyncio.run(talk())
b'HELLO'
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Mapping, Sequence
from typing import Self

from app_framework.messaging import defaults
from app_framework.messaging.bus import NO_HEADERS, Bus, BusEvent, Handler, Message, Subscription
from app_framework.messaging.direct import (
    BadTicketError,
    DirectStreams,
    PayloadTransfers,
    PendingPayload,
    download_directly,
)
from app_framework.messaging.errors import DeadlineExceededError, DisconnectedError
from app_framework.messaging.memory import MemoryNetwork
from app_framework.messaging.rpc import (
    HeaderListener,
    MessengerLimits,
    OutgoingHeaders,
    Reply,
    Rpc,
    Traffic,
    remaining_s,
)
from app_framework.messaging.service import Call, ServeHandler, Service
from app_framework.messaging.stream import request_stream
from app_framework.messaging.subscriber import Subscriber
from app_framework.security.tls import TlsFiles

__all__ = ["Call", "MemoryNetwork", "Messenger", "MessengerLimits", "Reply", "Traffic"]

DOWNLOAD_SUBJECT = "_AF.claim"
CHUNK_BYTES = 256 << 10
IDLE_POLL_S = 0.01
CANCELLED_WITHIN_S = 1.0

_logger = logging.getLogger(__name__)


class Messenger:
    """Sends messages, requests and streams to other nodes. It belongs to the event loop that first uses it.

    Args:
        bus: the connection that transports the messages.
        direct: sends large payloads outside of the bus. Without it, they are sent over the bus in frames.
        stamp: returns headers for every outgoing message, such as the cluster's epoch.
        heard: called with the headers of every received message that has some.
        limits: the limits.
        tls: the files for downloads from other nodes; None if these send large payloads in plain.
    """

    def __init__(
        self,
        bus: Bus,
        *,
        direct: DirectStreams | None = None,
        stamp: OutgoingHeaders | None = None,
        heard: HeaderListener | None = None,
        limits: MessengerLimits | None = None,
        tls: TlsFiles | None = None,
    ) -> None:
        self.bus = bus
        self.name = bus.name
        self.protocol: str = getattr(bus, "protocol", "in-memory")
        self.limits = limits or MessengerLimits()
        self.direct = direct
        self._tls = tls
        self.rpc = Rpc(bus, limits=self.limits, stamp=stamp, heard=heard)
        self._services: set[Service] = set()
        self._subscribers: dict[Subscriber, None] = {}
        self._payloads = PayloadTransfers(tickets_max=self.limits.tickets_max, ttl_s=self.limits.ticket_lifetime_s)
        self._download_subject = ""
        self._download_lock = asyncio.Lock()
        self._closed = False
        bus.listen(self._count_losses)

    @property
    def connected(self) -> bool:
        """True while messages can be sent."""
        return self.bus.connected

    @property
    def traffic(self) -> Traffic:
        """The number and size of all messages since the messenger was created."""
        return self.rpc.traffic

    @property
    def requests_open(self) -> int:
        """The number of requests and streams that wait for responses."""
        return len(self.rpc.open)

    @property
    def calls_open(self) -> int:
        """The number of calls that run or wait in the services of this messenger."""
        return sum(service.load for service in self._services)

    async def publish(self, subject: str, data: bytes = b"", *, headers: Mapping[str, str] = NO_HEADERS) -> None:
        """Send a message to all subscribers, without waiting for its delivery.

        Raises:
            InvalidSubjectError: when the subject has wildcards, spaces or empty words.
            PayloadTooLargeError: when payload and headers exceed `Bus.message_bytes_max`.
            DisconnectedError: when the connection is closed, or its buffer is full during an interruption.
        """
        await self.rpc.send(subject, data, headers=self.rpc.outgoing(headers))

    async def subscribe(
        self, subject: str, handler: Handler, *, queue: str = "", pending_max: int | None = None
    ) -> Subscription:
        """Call a handler with every message on a subject, one after the other, within the trace of each message.

        Args:
            subject: the subject. ``*`` stands for one word, ``>`` at the end for one or more words.
            handler: the function to call. Its exceptions are logged and counted, and become ``error`` events.
            queue: a queue group. Each message goes to only one subscription of the group.
            pending_max: the maximum number of waiting messages. Further ones are dropped with a ``slow-consumer``
                event.

        Raises:
            InvalidSubjectError: when the subject is invalid.
            DisconnectedError: when the connection is closed.
        """
        subscriber = Subscriber(self.rpc, subject, handler, lambda ended: self._subscribers.pop(ended, None))
        await subscriber.open(queue, self.limits.pending_max if pending_max is None else pending_max)
        self._subscribers[subscriber] = None
        return subscriber

    async def request(
        self, subject: str, data: bytes = b"", *, timeout_s: float, headers: Mapping[str, str] = NO_HEADERS
    ) -> Reply:
        """Send a request to the service of a subject, and return its response.

        Within a handler, the deadline of the current call also applies. Cancelling the task also cancels the remote
        handler.

        Raises:
            NoRespondersError: when the subject has no service. Nothing was done.
            RemoteError: when the handler refused or failed. It contains the error code.
            DeadlineExceededError: when there is no response in time. The service may have acted or not.
            DisconnectedError: when there is no connection. Nothing was sent.
            TooManyRequestsError: when `requests_open_max` requests are waiting already.
        """
        return await self.rpc.request(subject, data, timeout_s, headers)

    def stream(
        self,
        subject: str,
        data: bytes = b"",
        *,
        timeout_s: float,
        window_bytes: int | None = None,
        idle_s: float | None = None,
        headers: Mapping[str, str] = NO_HEADERS,
    ) -> AsyncGenerator[bytes]:
        """Send a request to the service of a subject, and yield its response while it is produced.

        The request is sent with the first iteration. To stop early, call ``aclose`` (or use `contextlib.aclosing`),
        which also stops the producer. After an error, the bytes read so far are incomplete.

        Args:
            subject: the subject of the service.
            data: the payload of the request.
            timeout_s: the time limit for the whole response.
            window_bytes: the maximum number of bytes that the producer may send ahead of the reader.
            idle_s: the time without any frame after which the stream counts as broken. The first has at least 60 s.
            headers: the headers of the request.

        Raises:
            StreamBrokenError: when a frame is missing, or none arrived for `idle_s`.
            NoRespondersError: see `request`, also for its other errors.
        """
        idle_s = self.limits.idle_s if idle_s is None else idle_s

        def download(ticket: bytes, left_s: float) -> AsyncGenerator[bytes]:
            return self.claim(ticket, timeout_s=left_s, idle_s=idle_s)

        return request_stream(
            self.rpc,
            subject,
            data,
            timeout_s=timeout_s,
            window_bytes=self.limits.window_bytes if window_bytes is None else window_bytes,
            idle_s=idle_s,
            headers=headers,
            download=download,
        )

    async def serve(
        self,
        subject: str,
        handler: ServeHandler,
        *,
        queue: str = "",
        concurrency_max: int | None = None,
        waiting_max: int | None = None,
        direct: bool = False,
    ) -> Service:
        """Handle the requests to a subject.

        The handler returns bytes, or is an asynchronous generator of bytes. `request` receives the joined chunks,
        `stream` receives them one by one. The handler is cancelled at the caller's deadline, and when the caller is
        cancelled. A `UserError` or `FrameworkError` is sent to the caller with code, message and facts. Of other
        errors, only the class is sent.

        Args:
            subject: the subject. ``*`` stands for one word, ``>`` at the end for one or more words.
            handler: called with each `Call`, several at the same time.
            queue: a queue group. Each call goes to only one service of the group.
            concurrency_max: the maximum number of calls that run at the same time.
            waiting_max: the maximum number of waiting calls. Further ones are refused with OVERLOADED.
            direct: whether streamed responses use direct connections, if this messenger supports them.
        """
        service = Service(
            self.rpc,
            subject,
            handler,
            concurrency_max=self.limits.concurrency_max if concurrency_max is None else concurrency_max,
            waiting_max=self.limits.waiting_max if waiting_max is None else waiting_max,
            direct=self.direct if direct else None,
            on_end=self._services.discard,
        )
        self._services.add(service)
        try:
            await service.open(queue)
        except BaseException:
            await service.unsubscribe()
            raise
        return service

    async def ask(
        self, subject: str, data: bytes = b"", *, timeout_s: float, headers: Mapping[str, str] = NO_HEADERS
    ) -> Message:
        """Send a request without our headers, to a server that uses another protocol, such as the API of JetStream.

        Raises:
            NoRespondersError: when the subject has no subscriber.
            DeadlineExceededError: when there is no response in time.
            DisconnectedError: when there is no connection. Nothing was sent.
        """
        return await self.rpc.ask(subject, data, timeout_s, headers)

    async def offer(self, source: bytes | AsyncIterable[bytes]) -> bytes:
        """Return a ticket with which any node can download large bytes once, within the lifetime of a ticket.

        The download uses a direct connection if this messenger supports them, otherwise frames over the bus.

        Raises:
            TooManyTicketsError: when too many tickets are open.
        """
        chunks = _chunks(source) if isinstance(source, bytes) else source
        if self.direct is not None:
            return (await self.direct.open(chunks)).ticket
        await self._serve_downloads()
        payload, secret = self._payloads.add(chunks)
        return json.dumps({"subject": self._download_subject, "id": payload.id.hex(), "token": secret.hex()}).encode()

    async def claim(
        self, ticket: bytes, *, timeout_s: float = 60.0, idle_s: float | None = None
    ) -> AsyncGenerator[bytes]:
        """Download the bytes that belong to a ticket.

        Raises:
            BadTicketError: when the ticket is invalid.
            StreamBrokenError: when the ticket was used or has expired, or the other node cannot be reached.
            RemoteError: when the producer failed.
            DeadlineExceededError: when the download takes too long.
        """
        idle_s = self.limits.idle_s if idle_s is None else idle_s
        timeout_s = remaining_s(timeout_s)
        subject = _read_subject(ticket)
        if subject:
            source = self.stream(subject, ticket, timeout_s=timeout_s, idle_s=idle_s)
        else:
            source = download_directly(ticket, timeout_s=timeout_s, idle_s=idle_s, tls=self._tls)
        try:
            async for chunk in source:
                yield chunk
        finally:
            await source.aclose()

    async def flush(self, timeout_s: float = 5.0) -> None:
        """Wait until the server has received everything that was sent. Other servers may receive it later.

        Raises:
            DisconnectedError: when there is no connection.
            DeadlineExceededError: when the server does not respond in time.
        """
        await self.bus.flush(timeout_s)

    def listen(self, listener: Callable[[BusEvent], None]) -> None:
        """Call `listener` with every event of the connection."""
        self.bus.listen(listener)

    async def drain(self, timeout_s: float = defaults.DRAIN_TIMEOUT_S) -> None:
        """Accept no more calls and messages, finish the current ones and the running downloads, and close.

        Raises:
            DeadlineExceededError: when some did not finish in time and were cancelled.
        """
        loop = asyncio.get_running_loop()
        until_s = loop.time() + timeout_s
        is_handled = await self.end_handlers(timeout_s, tuple(self._services))
        is_finished = self.direct is None or await self.direct.finish(max(0.0, until_s - loop.time()))
        is_handled &= await self.end_handlers(max(0.1, until_s - loop.time()), tuple(self._subscribers))
        await self._stop()
        await self.bus.drain(max(0.1, until_s - loop.time()))
        if not (is_handled and is_finished):
            raise DeadlineExceededError("drain", timeout_s)

    async def close(self) -> None:
        """Close at once. Handlers are cancelled, their callers receive an error, and waiting requests fail."""
        if not self._closed:
            await self._stop()
            await self.bus.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        state = "connected" if self.connected else "not connected"
        return f"<Messenger {self.name!r} {self.protocol}, {state}, {len(self._services)} services>"

    def _count_losses(self, event: BusEvent) -> None:
        if event.kind == "slow-consumer":
            self.rpc.count_loss(event.detail, "too many were waiting for their handler (messaging.max-pending)")
            # The event names only the subject. Services that share it get the same messages, and overflow in turn.
            if services := [candidate for candidate in self._services if candidate.subject == event.detail]:
                service = min(services, key=lambda candidate: candidate.overflows)
                service.overflows += 1
                service.on_skipped()
        elif event.kind == "error" and event.detail.lower().startswith("nats: permissions violation"):
            self.traffic.errors += 1
            _logger.error("%s. Give the user of this node the permission on the NATS servers", event.detail)

    async def wait_until_idle(self) -> None:
        """Wait until the messages and calls that have arrived are handled."""
        while True:
            await asyncio.sleep(0)  # a handler whose message has just arrived begins now
            if not any(handler.is_busy for handler in self._list_handlers()):
                return
            await asyncio.sleep(IDLE_POLL_S)

    async def end_handlers(self, timeout_s: float, handlers: Sequence[Service | Subscriber] | None = None) -> bool:
        """End some or all subscriptions and services, and return whether they have finished in time.

        The others are cancelled. The messenger can still send.
        """
        ending = self._list_handlers() if handlers is None else handlers
        ends = {asyncio.ensure_future(handler.unsubscribe()): handler for handler in ending}
        try:
            busy = (await asyncio.wait(ends, timeout=timeout_s))[1] if ends else set()
            for end in busy:
                await ends[end].stop()
            if busy:
                await asyncio.wait(busy, timeout=CANCELLED_WITHIN_S)
            return not busy
        finally:
            for end in ends:
                end.cancel()

    def _list_handlers(self) -> list[Service | Subscriber]:
        return [*self._services, *self._subscribers]

    async def _stop(self) -> None:
        self._closed = True
        for service in tuple(self._services):
            await service.stop()
        self._services.clear()
        self._subscribers.clear()
        self.rpc.close()
        self._payloads.clear()
        if self.direct is not None:
            await self.direct.close()

    async def _serve_downloads(self) -> None:
        """Start the service that sends payloads in frames over the bus. It starts with the first payload."""
        if self._closed:
            raise DisconnectedError(self.name, "it is closed")
        async with self._download_lock:
            if not self._download_subject:
                subject = f"{DOWNLOAD_SUBJECT}.{self.bus.new_inbox()}"
                await self.serve(subject, self._send_payload)
                self._download_subject = subject

    async def _send_payload(self, call: Call) -> AsyncIterator[bytes]:
        payload = self._take_payload(call.data)
        try:
            async for chunk in payload.chunks:
                yield chunk
        finally:
            await payload.withdraw()

    def _take_payload(self, ticket: bytes) -> PendingPayload:
        try:
            body = json.loads(ticket)
            payload = self._payloads.take(bytes.fromhex(body["id"]), bytes.fromhex(body["token"]))
        except (ValueError, KeyError, TypeError) as error:
            raise BadTicketError("it does not name an id and a token") from error
        if payload is None:
            raise BadTicketError("it was used already, or is too old")
        return payload


def _read_subject(ticket: bytes) -> str:
    """Return the subject in a ticket for a download over the bus, or an empty string for a direct connection."""
    try:
        body = json.loads(ticket)
    except ValueError as error:
        raise BadTicketError("it is not JSON") from error
    subject = body.get("subject", "") if isinstance(body, dict) else ""
    return subject if isinstance(subject, str) else ""


async def _chunks(data: bytes) -> AsyncIterator[bytes]:
    view = memoryview(data)
    for at in range(0, len(data), CHUNK_BYTES):
        yield bytes(view[at : at + CHUNK_BYTES])
