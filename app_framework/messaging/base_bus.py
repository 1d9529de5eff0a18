"""Base classes of buses and their subscriptions. A new bus adds only the connection to its server."""

from __future__ import annotations

import asyncio
import itertools
import logging
import secrets
import threading
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from app_framework._internal.concurrency.context_variables import keep_context
from app_framework.messaging import defaults
from app_framework.messaging.bus import Bus, BusEvent, EventKind, Handler, Message, Subscription
from app_framework.messaging.errors import DeadlineExceededError, DisconnectedError, PayloadTooLargeError
from app_framework.messaging.subject import check_pattern, check_queue, check_subject, headers_size

NO_RESPONDERS: Mapping[str, str] = {"Status": "503"}
LAST_FLUSH_S = 1.0
"""The time limit in seconds for a server to send the last messages, or to receive those of a connection."""
PENDING_BYTES_MAX = 256 << 20
"""The maximum size of waiting messages per subscription. Further ones are dropped with a `slow-consumer` event."""


class BaseBus[S: Subscription](Bus):
    """Checks, inboxes, events and draining of a bus. A subclass keeps `_subscriptions` and `_closed` current."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._closed = False
        self.subscriptions: set[S] = set()
        self._listeners: list[tuple[Callable[[BusEvent], None], asyncio.AbstractEventLoop | None]] = []
        self._inbox_prefix = f"_INBOX.{secrets.token_hex(8)}"
        self._inboxes = itertools.count(1)

    def new_inbox(self) -> str:
        """Return a unique subject for responses."""
        return f"{self._inbox_prefix}.{next(self._inboxes)}"

    def listen(self, listener: Callable[[BusEvent], None]) -> None:
        """Call `listener` with every event of the connection, on the event loop that is running now, if any."""
        self._listeners.append((keep_context(listener), running_loop()))

    async def drain(self, timeout_s: float = defaults.DRAIN_TIMEOUT_S) -> None:
        """End all subscriptions, handle waiting messages within the time limit, and close; see `Bus.drain`."""
        ends = [asyncio.ensure_future(subscription.unsubscribe()) for subscription in tuple(self.subscriptions)]
        try:
            if ends and (await asyncio.wait(ends, timeout=timeout_s))[1]:
                raise DeadlineExceededError("drain", timeout_s)
            with suppress(DisconnectedError, DeadlineExceededError):
                await self.flush(min(timeout_s, LAST_FLUSH_S))
        finally:
            await self.close()

    def _check_message(self, subject: str, data: bytes, reply: str, headers: Mapping[str, str]) -> int:
        """Return the size of a message, or raise the error of `publish`. `clean_headers` checks names of headers."""
        check_subject(subject)
        if reply:
            check_subject(reply)
        self._check_open()
        if (size := len(data) + headers_size(headers)) > self.message_bytes_max:
            raise PayloadTooLargeError(size, self.message_bytes_max)
        return size

    def _check_subscription(self, subject: str, queue: str) -> None:
        check_pattern(subject)
        check_queue(queue)
        self._check_open()

    def _check_open(self) -> None:
        if self._closed:
            raise DisconnectedError(self.name, "it is closed")

    async def handle(self, subject: str, handler: Handler, message: Message) -> None:
        """Call the handler of a subscription. Its errors become events, even a cancellation of what it awaits."""
        try:
            await handler(message)
        except asyncio.CancelledError:
            if (task := asyncio.current_task()) is None or task.cancelling():
                raise
            self.emit("error", f"the handler of {subject!r} awaited something that was cancelled")
        except Exception as error:
            self.emit("error", f"{type(error).__name__}: {error}")

    def emit(self, kind: EventKind, detail: str = "") -> None:
        """Notify the listeners of the bus, each on its own event loop."""
        event = BusEvent(kind, detail)
        for listener, loop in tuple(self._listeners):
            if loop is not None and loop is not running_loop():
                _call_on(loop, partial(listener, event))
                continue
            try:
                listener(event)
            except Exception:  # it would end the task that reconnects
                logging.getLogger(__name__).exception("a listener of messenger %s failed", self.name)


class QueuedSubscription(ABC):
    """A subscription whose handler runs in a task of its own, one message at a time. The bus calls `offer`."""

    def __init__(self, bus: BaseBus[Any], subject: str, handler: Handler, queue: str, pending_max: int) -> None:
        self.bus = bus
        self.subject = subject
        self.queue = queue
        self._handler = handler
        self._pending_max = pending_max
        self._loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self._pending: deque[Message] = deque()
        self._pending_bytes = 0
        self._wake: asyncio.Future[None] | None = None
        self._ended = False
        self._task = self._loop.create_task(self._run(), name=f"{bus.name} reads {subject}")

    def offer(self, message: Message) -> None:
        """Add a message, from any thread. It is dropped if too many are waiting."""
        if threading.get_ident() == self._thread:
            self._put(message)
        else:
            _call_on(self._loop, partial(self._put, message))

    async def unsubscribe(self) -> None:
        """End the subscription, and return when the waiting messages have been handled.

        If its own handler calls this, it returns at once. If it is cancelled, the waiting messages are dropped.
        """
        try:
            await self._leave()
            self._ended = True
            self._wake_up()
            if asyncio.current_task() is not self._task:
                await asyncio.wait({self._task})
        except asyncio.CancelledError:
            self.stop()
            raise

    def stop(self) -> None:
        """End the subscription at once, from any thread, and cancel the handler."""
        self._ended = True
        if threading.get_ident() == self._thread:
            self._task.cancel()
        else:
            _call_on(self._loop, self._task.cancel)

    def __repr__(self) -> str:
        queue = f" in {self.queue!r}" if self.queue else ""
        return f"<{type(self).__name__} {self.bus.name!r} to {self.subject!r}{queue}, {len(self._pending)} wait>"

    @abstractmethod
    async def _leave(self) -> None:
        """End the subscription on the server. Messages that are offered until this returns are still handled."""

    def _put(self, message: Message) -> None:
        if self._ended:
            return
        if len(self._pending) >= self._pending_max or self._pending_bytes >= PENDING_BYTES_MAX:
            self.bus.emit("slow-consumer", self.subject)
            return
        self._pending.append(message)
        self._pending_bytes += len(message.data)
        self._wake_up()

    def _wake_up(self) -> None:
        if self._wake is not None and not self._wake.done():
            self._wake.set_result(None)

    async def _run(self) -> None:
        try:
            while True:
                while self._pending:
                    self._pending_bytes -= len(self._pending[0].data)
                    await self.bus.handle(self.subject, self._handler, self._pending.popleft())
                if self._ended:
                    return
                self._wake = self._loop.create_future()
                await self._wake
        finally:
            self.bus.subscriptions.discard(self)


def running_loop() -> asyncio.AbstractEventLoop | None:
    """Return the running event loop, or None."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def _call_on(loop: asyncio.AbstractEventLoop, call: Callable[[], object]) -> None:
    """Call a function on the event loop of another thread. Nothing happens if that loop is closed."""
    with suppress(RuntimeError):
        loop.call_soon_threadsafe(call)
