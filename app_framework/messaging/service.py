"""The server side of requests and streamed responses over any bus: the services that `Messenger.serve` returns."""

from __future__ import annotations

import asyncio
import json
import logging
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.error_monitors import report_error
from app_framework._internal.trace import TRACEPARENT, TRACESTATE, enter_traceparent
from app_framework.errors import FrameworkError, UserError
from app_framework.messaging.bus import Message, Subscription
from app_framework.messaging.errors import MessengerError, PayloadTooLargeError
from app_framework.messaging.rpc import STOPPING, Rpc, enter_deadline
from app_framework.messaging.stream import Producer
from app_framework.messaging.wire import (
    CANCEL_HEADER,
    CANCEL_PREFIX,
    FRAME_HEADER,
    TIMEOUT_HEADER,
    WINDOW_HEADER,
    describe_error,
    facts_of,
)

if TYPE_CHECKING:
    from app_framework.messaging.direct import DirectStreams

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Call:
    """A request, as its handler receives it.

    Args:
        subject: the subject of the request. With wildcards, it tells the handler which object is meant.
        data: the payload.
        headers: the headers of the caller and of its messenger.
        deadline_s: the time at which the caller stops waiting, on the clock of the running event loop.
    """

    subject: str
    data: bytes
    headers: Mapping[str, str]
    deadline_s: float

    @property
    def remaining_s(self) -> float:
        """The time that the caller still waits. Calls that the handler makes are limited to it automatically."""
        return max(0.0, self.deadline_s - asyncio.get_running_loop().time())


ServeHandler = Callable[[Call], Awaitable[bytes] | AsyncIterator[bytes]]


@dataclass(eq=False, slots=True)
class Job:
    """A call that is waiting or running."""

    message: Message
    call: Call
    window_bytes: int
    task: asyncio.Task[None] | None = None
    cancelled: bool = False
    closing: bool = False

    def cancel(self) -> None:
        """Cancel the call, or prevent it from starting."""
        self.cancelled = True
        if self.task is not None:
            self.task.cancel()


class Service:
    """A handler that handles requests. The numbers of running and waiting calls are limited, and so is their time.

    Args:
        rpc: the client side of the messenger, whose inbox it shares.
        subject: the subject, which may have wildcards.
        handler: returns the response, or yields it in chunks.
        concurrency_max: the maximum number of running calls.
        waiting_max: the maximum number of waiting calls.
        direct: sends large streamed responses outside of the bus; None to send them as frames.
        on_end: called when the service accepts no more calls and has finished the last one.
    """

    def __init__(
        self,
        rpc: Rpc,
        subject: str,
        handler: ServeHandler,
        *,
        concurrency_max: int,
        waiting_max: int,
        direct: DirectStreams | None = None,
        on_end: Callable[[Service], object],
    ) -> None:
        self.subject = subject
        self._on_end = on_end
        self._rpc = rpc
        self._handler = handler
        self._concurrency_max = concurrency_max
        self._waiting_max = waiting_max
        self._direct = direct
        self._waiting: deque[Job] = deque()
        self._running: set[Job] = set()
        self._jobs: dict[str, Job] = {}
        self._is_stopped = False
        self.on_skipped: Callable[[], object] = lambda: None  # for each message that never reaches the handler
        self.overflows = 0  # the messages that the bus has dropped
        self._idle = asyncio.Event()
        self._idle.set()
        self._subscriptions: list[Subscription] = []

    async def open(self, queue: str) -> None:
        """Subscribe to the subject."""
        await self._rpc.open_inbox()
        self._subscriptions.append(await self._rpc.bus.subscribe(CANCEL_PREFIX + self.subject, self._receive_cancel))
        self._subscriptions.append(
            await self._rpc.bus.subscribe(
                self.subject, self._arrive, queue=queue, pending_max=self._rpc.limits.pending_max
            )
        )

    @property
    def load(self) -> int:
        """The number of running and waiting calls."""
        return len(self._running) + len(self._waiting)

    async def unsubscribe(self) -> None:
        """Accept no more calls, and wait for the current ones. A handler that ends its own service does not wait."""
        subscriptions, self._subscriptions = self._subscriptions, []
        current = asyncio.current_task()
        for subscription in reversed(subscriptions):
            await subscription.unsubscribe()
            if not any(job.task is current for job in self._running):
                await self._idle.wait()
        self._on_end(self)

    async def stop(self) -> None:
        """End at once. The callers of all calls, also of later ones, receive an error that the node is closing."""
        self._is_stopped = True
        waiting, self._waiting = self._waiting, deque()
        for job in waiting:
            self.on_skipped()
            await self._refuse_closing(job.message)
        tasks = []
        for job in tuple(self._running):
            job.closing = True
            job.cancel()
            if job.task is not None and job.task is not asyncio.current_task():
                tasks.append(job.task)
        if tasks:
            await asyncio.wait(tasks, timeout=1.0)

    def __repr__(self) -> str:
        return f"<Service {self.subject!r}, {len(self._running)} run, {len(self._waiting)} wait>"

    @property
    def is_busy(self) -> bool:
        """True while calls are running. Streams do not count, because they can last as long as the node."""
        return any(not job.window_bytes for job in self._running)

    async def _arrive(self, message: Message) -> None:
        self._rpc.count_received(message)
        self._rpc.report_headers(message.headers)
        if self._is_stopped:
            self.on_skipped()
            await self._refuse_closing(message)
            return
        if len(self._running) >= self._concurrency_max and len(self._waiting) >= self._waiting_max:
            self.on_skipped()
            waiting = self._waiting_max or self._concurrency_max
            await self._refuse(message, "OVERLOADED", f"{waiting} calls wait already on {self.subject!r}")
            return
        job = self._job(message)
        self._idle.clear()
        if message.reply:
            self._jobs[message.reply] = job
        if len(self._running) < self._concurrency_max:
            self._start(job)
        else:
            self._waiting.append(job)

    def _job(self, message: Message) -> Job:
        timeout_s = _number(message.headers.get(TIMEOUT_HEADER), self._rpc.limits.serve_timeout_s * 1000) / 1000
        deadline_s = asyncio.get_running_loop().time() + timeout_s
        call = Call(message.subject, message.data, message.headers, deadline_s)
        return Job(message, call, int(_number(message.headers.get(WINDOW_HEADER), 0)))

    async def _receive_cancel(self, message: Message) -> None:
        job = self._jobs.get(message.headers.get(CANCEL_HEADER, ""))
        if job is not None:
            job.cancel()

    def _start(self, job: Job) -> None:
        self._running.add(job)
        job.task = asyncio.get_running_loop().create_task(self._run(job))
        job.task.add_done_callback(lambda _: self._finished(job))

    def _finished(self, job: Job) -> None:
        """Start the next waiting call whose caller has not given up."""
        self._running.discard(job)
        self._jobs.pop(job.message.reply, None)
        while self._waiting and len(self._running) < self._concurrency_max:
            following = self._waiting.popleft()
            if following.cancelled or following.call.remaining_s <= 0:
                self._jobs.pop(following.message.reply, None)
                self.on_skipped()
                self._count_timeout(following)
            else:
                self._start(following)
        if not self._running:
            self._idle.set()

    async def _run(self, job: Job) -> None:
        """Run the handler until its deadline or a cancellation by the caller. In both cases no response is sent."""
        deadline = enter_deadline(job.call.deadline_s)
        headers = job.message.headers
        if trace := headers.get(TRACEPARENT):
            enter_traceparent(trace, headers.get(TRACESTATE))
        try:
            async with asyncio.timeout_at(job.call.deadline_s):
                await self._run_handler(job)
        except TimeoutError:
            self._count_timeout(job)
        except asyncio.CancelledError:
            if job.closing:
                await self._refuse_closing(job.message)
            elif not job.cancelled:
                raise
        finally:
            deadline.lift()

    def _count_timeout(self, job: Job) -> None:
        if job.message.reply:  # the caller has the error
            logger.debug("%s: a call was ended at its deadline", self.subject)
        else:
            self._rpc.count_loss(self.subject, "it was not handled in time (messaging.request-timeout)")

    async def _run_handler(self, job: Job) -> None:
        try:
            result = self._handler(job.call)
            if not isinstance(result, Awaitable):
                async with aclosing(_wrap_in_generator(result)) as chunks:
                    await self._respond_with_chunks(job, chunks)
            elif job.window_bytes:
                await self._respond_with_chunks(job, _once(await result))
            else:
                await self._reply(job, await result)
        except asyncio.CancelledError:
            task = job.task
            if task is not None and task.cancelling():
                raise
            await self._fail(job, RuntimeError("the handler awaited something that was cancelled"))
        except Exception as error:
            await self._fail(job, error)

    async def _reply(self, job: Job, data: bytes) -> None:
        if job.message.reply:
            await self._rpc.send(job.message.reply, data, headers=self._rpc.outgoing())

    async def _respond_with_chunks(self, job: Job, chunks: AsyncIterator[bytes]) -> None:
        if not job.window_bytes:
            await self._reply(job, await _collect(chunks, self._rpc.bus.message_bytes_max))
        elif self._direct is not None:
            await self._respond_directly(job, chunks, self._direct)
        else:
            await Producer(self._rpc, job.message.reply, job.window_bytes, job.cancel).run(chunks)

    async def _respond_directly(self, job: Job, chunks: AsyncIterator[bytes], direct: DirectStreams) -> None:
        payload = await direct.open(chunks)
        try:
            headers = self._rpc.outgoing()
            headers[FRAME_HEADER] = "ticket"
            await self._rpc.send(job.message.reply, payload.ticket, headers=headers)
            await payload.done()
        finally:
            await payload.withdraw()

    async def _fail(self, job: Job, error: Exception) -> None:
        """Send an error: code and message of our own errors, only the class of all others."""
        if isinstance(error, UserError | FrameworkError):
            code = str(getattr(error, "code", "INTERNAL"))
            await self._refuse(job.message, code, str(error), facts_of(error))
            return
        report_error(error)
        logger.error("the handler of %s failed", self.subject, exc_info=error)
        await self._refuse(job.message, "INTERNAL", f"{type(error).__name__} in the handler of {self.subject!r}")

    async def _refuse_closing(self, message: Message) -> None:
        detail = f"node {self._rpc.bus.name!r} is closing" if message.reply else STOPPING
        await self._refuse(message, "UNAVAILABLE", detail)

    async def _refuse(self, message: Message, code: str, detail: str, facts: Mapping[str, str] | None = None) -> None:
        if not message.reply:
            self._rpc.count_loss(self.subject, detail[: self._rpc.limits.error_chars_max])
            return
        self._rpc.traffic.errors += 1
        body = {"detail": detail[: self._rpc.limits.error_chars_max], "facts": dict(facts or {})}
        headers = self._rpc.outgoing(describe_error(code, detail))
        with suppress(MessengerError):  # without a connection, the caller cannot be informed
            await self._rpc.send(message.reply, json.dumps(body).encode(), headers=headers)


async def _collect(chunks: AsyncIterator[bytes], limit_bytes: int) -> bytes:
    """Return a streamed response as a whole, for a caller that did not request a stream."""
    parts: list[bytes] = []
    size = 0
    async for chunk in chunks:
        size += len(chunk)
        if size > limit_bytes:
            raise PayloadTooLargeError(size, limit_bytes)
        parts.append(chunk)
    return b"".join(parts)


async def _wrap_in_generator(chunks: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
    """Return any iterator as a generator, which has `aclose`."""
    try:
        async for chunk in chunks:
            yield chunk
    finally:
        if (close := getattr(chunks, "aclose", None)) is not None:
            await close()


async def _once(data: bytes) -> AsyncIterator[bytes]:
    yield data


def _number(text: str | None, default: float) -> float:
    """Return a number that another program sent, or the default if it is missing or invalid."""
    return float(text) if text is not None and text.isdecimal() and len(text) < 16 else default
