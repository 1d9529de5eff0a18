"""The subscriptions that `Messenger.subscribe` returns. Each message is handled, or counted and logged."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from app_framework._internal.error_monitors import report_error
from app_framework._internal.trace import TRACEPARENT, TRACESTATE, with_traceparent
from app_framework.messaging.bus import Handler, Message
from app_framework.messaging.rpc import STOPPING, Rpc

_logger = logging.getLogger(__name__)


class Subscriber:
    """A handler that receives the messages on a subject, one after the other."""

    def __init__(self, rpc: Rpc, subject: str, handler: Handler, on_end: Callable[[Subscriber], object]) -> None:
        self.subject = subject
        self._rpc = rpc
        self._handler = handler
        self._on_end = on_end
        self._handling: asyncio.Task[object] | None = None
        self._is_stopped = False

    async def open(self, queue: str, pending_max: int) -> None:
        """Subscribe to the subject."""
        self._subscription = await self._rpc.bus.subscribe(
            self.subject, self._receive, queue=queue, pending_max=pending_max
        )

    async def unsubscribe(self) -> None:
        """End the subscription, also from its handler. The handler still gets the messages that have arrived."""
        try:
            await self._subscription.unsubscribe()
        finally:
            self._on_end(self)

    async def stop(self) -> None:
        """Cancel the handler, and count its message and all further ones as lost."""
        if not self._is_stopped and self._handling is not None:
            self._handling.cancel()
        self._is_stopped = True

    def __repr__(self) -> str:
        return repr(self._subscription)

    @property
    def is_busy(self) -> bool:
        """Whether a message is being handled."""
        return self._handling is not None

    async def _receive(self, message: Message) -> None:
        self._rpc.count_received(message)
        self._rpc.report_headers(message.headers)
        if self._is_stopped:
            self._rpc.count_loss(self.subject, STOPPING)
            return
        task = self._handling = asyncio.current_task()
        try:
            if TRACEPARENT in message.headers:
                with with_traceparent(message.headers[TRACEPARENT], message.headers.get(TRACESTATE)):
                    await self._handler(message)
            else:
                await self._handler(message)
        except asyncio.CancelledError:
            is_stopped = bool(self._is_stopped)  # it may have changed meanwhile
            self._rpc.count_loss(self.subject, STOPPING if is_stopped else "its handler was cancelled")
            if not is_stopped or task is None or task.uncancel():  # after `stop`, the task goes on to count the rest
                raise
        except Exception as error:
            report_error(error)
            self._rpc.traffic.errors += 1
            _logger.exception("the subscriber of %s failed", self.subject)
            raise  # for the `error` event of the bus
        finally:
            self._handling = None
