"""Streamed responses over a bus: numbered frames, flow control by bytes, and heartbeats of the producer.

Each frame has a reply subject of the producer. To it the reader sends the total number of bytes read, so that a lost
message does no harm, and its cancellation. If the reader has disappeared, the server responds to the producer instead.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping
from contextlib import aclosing, suppress
from dataclasses import dataclass, field

from app_framework.messaging.bus import Message
from app_framework.messaging.errors import (
    DeadlineExceededError,
    DisconnectedError,
    MessengerError,
    NoRespondersError,
    StreamBrokenError,
)
from app_framework.messaging.rpc import Rpc, TooManyRequestsError
from app_framework.messaging.wire import (
    CANCEL_FRAME,
    FRAME_HEADER,
    TIMEOUT_HEADER,
    WINDOW_HEADER,
    is_error,
    is_no_responders,
    read_error,
    write_timeout,
)

Download = Callable[[bytes, float], AsyncGenerator[bytes]]
"""A function that downloads the payload for a ticket within a number of seconds."""


async def request_stream(
    rpc: Rpc,
    subject: str,
    data: bytes,
    *,
    timeout_s: float,
    window_bytes: int,
    idle_s: float,
    headers: Mapping[str, str],
    download: Download,
) -> AsyncGenerator[bytes]:
    """Send a request, and yield its streamed response. Closing the generator stops the producer."""
    timeout_s = rpc.limit_timeout(subject, timeout_s)
    if rpc.streams_open >= rpc.limits.streams_open_max:
        raise TooManyRequestsError(rpc.bus.name, "streams_open_max", rpc.limits.streams_open_max)
    await rpc.open_inbox()
    reader = StreamReader(rpc, subject, timeout_s, window_bytes, idle_s)
    token, reply = rpc.new_token(reader)
    sent = rpc.outgoing(headers)
    sent[TIMEOUT_HEADER] = write_timeout(timeout_s)
    sent[WINDOW_HEADER] = str(window_bytes)
    rpc.streams_open += 1
    try:
        await rpc.send(subject, data, reply=reply, headers=sent)
        async for chunk in reader.chunks():
            yield chunk
        if reader.ticket is not None:
            left_s = reader.deadline_s - asyncio.get_running_loop().time()
            async with aclosing(download(reader.ticket, left_s)) as direct:
                async for chunk in direct:
                    yield chunk
    except StreamBrokenError as error:
        if asyncio.get_running_loop().time() < reader.deadline_s:
            raise
        raise DeadlineExceededError(subject, timeout_s) from error  # the producer hangs up at the deadline
    finally:
        del rpc.open[token]
        rpc.streams_open -= 1
        if not reader.ended:
            if reader.control:
                with suppress(MessengerError):
                    await rpc.send(reader.control, CANCEL_FRAME)
            else:
                await rpc.cancel(subject, reply)


class StreamReader:
    """Receives one streamed response.

    Attributes:
        control: the subject of the producer; known after the first frame.
        ticket: the ticket of the direct stream that replaces the frames, if the producer uses one.
        ended: whether the producer has finished.
    """

    def __init__(self, rpc: Rpc, subject: str, timeout_s: float, window_bytes: int, idle_s: float) -> None:
        self.deadline_s = asyncio.get_running_loop().time() + timeout_s
        self.control = ""
        self.ticket: bytes | None = None
        self.ended = False
        self._rpc = rpc
        self._subject = subject
        self._timeout_s = timeout_s
        self._window_bytes = window_bytes
        self._idle_s = idle_s
        self._frames: deque[Message] = deque()
        self._error: Exception | None = None
        self._wake: asyncio.Future[None] | None = None
        self._expected = self._read_bytes = self._reported_bytes = 0

    def receive(self, message: Message) -> None:
        """Receive a frame."""
        self._frames.append(message)
        self._wake_up()

    def fail(self, error: Exception) -> None:
        """Stop waiting with an error."""
        self._error = error
        self._wake_up()

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the bytes in order.

        Raises:
            StreamBrokenError: when a frame is missing, or none arrived for too long.
            RemoteError: when the producer failed.
        """
        while True:
            message = await self._next()
            kind = self._kind(message)
            if kind == "again":
                continue
            if kind == "beat":
                await self._send_progress()
            elif kind == "end":
                self.ended = True
                return
            elif kind == "ticket":
                self.ticket = message.data
                self.ended = True
                return
            else:
                yield message.data
                self._read_bytes += len(message.data) + FRAME_OVERHEAD_BYTES
                if self._read_bytes - self._reported_bytes >= self._window_bytes // 4:
                    await self._send_progress()

    def _kind(self, message: Message) -> str:
        """Return the kind of a frame, and check that its number is the next one."""
        self._rpc.report_headers(message.headers)
        if is_error(message):
            self.ended = True
            self._rpc.traffic.errors += 1
            raise read_error(self._subject, message)
        if is_no_responders(message):
            self.ended = True
            raise NoRespondersError(self._subject)
        self.control = message.reply or self.control
        kind, _, number = message.headers.get(FRAME_HEADER, "").rpartition(" ")
        if number == "ticket":
            return number
        if not number.isdecimal():
            raise StreamBrokenError(self._subject, "the answer is not a stream")
        if int(number) < self._expected and kind != "end":
            return "again"  # a duplicate, or delayed
        if int(number) != self._expected:
            raise StreamBrokenError(self._subject, f"frame {self._expected} is missing")
        if not kind:
            self._expected += 1
        return kind

    async def _next(self) -> Message:
        loop = asyncio.get_running_loop()
        while not self._frames:
            if self._error is not None:
                raise self._error
            idle_s = self._idle_s if self.control else max(self._idle_s, FIRST_FRAME_S)
            self._wake = loop.create_future()
            until_s = min(loop.time() + idle_s, self.deadline_s)
            try:
                async with asyncio.timeout_at(until_s):
                    await self._wake
            except TimeoutError as error:
                if (is_over := until_s == self.deadline_s) or not self.control:
                    raise DeadlineExceededError(self._subject, self._timeout_s if is_over else idle_s) from error
                raise StreamBrokenError(self._subject, f"nothing was received for {idle_s:g} s") from error
        return self._frames.popleft()

    async def _send_progress(self) -> None:
        """Send the total number of bytes read. If this message is lost, the next beat triggers another one."""
        self._reported_bytes = self._read_bytes
        with suppress(DisconnectedError):
            await self._rpc.send(self.control, str(self._read_bytes).encode())

    def _wake_up(self) -> None:
        if self._wake is not None and not self._wake.done():
            self._wake.set_result(None)


@dataclass(eq=False, repr=False)
class Producer:
    """Sends one streamed response in numbered frames, limited by the window of the reader."""

    rpc: Rpc  # the client side of the messenger, whose inbox receives the messages of the reader
    reply: str  # the subject of the reader
    window_bytes: int  # the maximum number of bytes ahead of the reader
    cancel: Callable[[], None]  # cancels the handler when the reader has gone
    _sent_bytes: int = field(default=0, init=False)
    _read_bytes: int = field(default=0, init=False)
    _number: int = field(default=0, init=False)
    _quiet: bool = field(default=True, init=False)
    _space: asyncio.Event = field(default_factory=asyncio.Event, init=False)

    def __post_init__(self) -> None:
        self._token, self._control = self.rpc.new_token(self)

    async def run(self, chunks: AsyncIterator[bytes]) -> None:
        """Send all chunks and the end, and beats while there is no data."""
        beats = asyncio.get_running_loop().create_task(self._beat())
        try:
            async for chunk in chunks:
                for part in _parts(chunk, self.rpc.frame_bytes_max):
                    await self._wait_for_space(len(part) + FRAME_OVERHEAD_BYTES)
                    self._number += 1  # first, so that a beat during the sending has the number of the next frame
                    await self._frame(str(self._number - 1), part)
            await self._frame(f"end {self._number}")
        finally:
            beats.cancel()
            self.rpc.open.pop(self._token, None)

    def receive(self, message: Message) -> None:
        """Receive the progress or cancellation of the reader, or the server's response that the reader has gone."""
        if message.data == CANCEL_FRAME or is_no_responders(message):
            self.cancel()
        elif message.data.isdigit():
            self._read_bytes = max(self._read_bytes, int(message.data))
            self._space.set()

    def fail(self, error: Exception) -> None:
        """Stop, because the messenger is closing."""
        self.cancel()

    async def _wait_for_space(self, size: int) -> None:
        """Wait until the window has space for a frame. A larger one is sent when all others have been read."""
        while (ahead := self._sent_bytes - self._read_bytes) and ahead + size > self.window_bytes:
            self._space.clear()
            await self._space.wait()
        self._sent_bytes += size

    async def _frame(self, name: str, data: bytes = b"") -> None:
        self._quiet = False
        headers = self.rpc.outgoing()
        headers[FRAME_HEADER] = name
        await self.rpc.send(self.reply, data, reply=self._control, headers=headers)

    async def _beat(self) -> None:
        """Regularly report that the producer is alive, with the number of the next frame."""
        while True:
            self._quiet = True
            await asyncio.sleep(self.rpc.limits.beat_s)
            if self._quiet:
                with suppress(MessengerError):
                    await self._frame(f"beat {self._number}")


def _parts(data: bytes, size_max: int) -> list[bytes]:
    """Return a chunk as frames. A small one is not copied, and an empty one gives none."""
    if len(data) <= size_max:
        return [data] if data else []
    view = memoryview(data)
    return [bytes(view[at : at + size_max]) for at in range(0, len(data), size_max)]


FIRST_FRAME_S = 60.0
"""The longest wait for the first frame. The request may wait in the queue of the service, or be lost."""
FRAME_OVERHEAD_BYTES = 256
"""The number of bytes added to the size of each frame, so that the window also limits many tiny frames."""
