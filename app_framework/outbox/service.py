"""Runs the delivery of durable events in a node: dispatchers, the inbox, polling, and taking over expired claims."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable

from typing_extensions import override

from app_framework._internal.background import BackgroundTasks, wait_briefly
from app_framework.boot import ApplicationContext, Lifecycle
from app_framework.boot.events import Started
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.properties import MessagingProperties
from app_framework.messaging.typed.listeners import PHASE, bind_listeners
from app_framework.outbox.backlog import list_former_names
from app_framework.outbox.dispatcher import WINDOW_MAX, Dispatcher, describe_error
from app_framework.outbox.inbox import Inbox, name_inbox
from app_framework.outbox.publisher import FORWARD, Outbox
from app_framework.outbox.queue import Queue, forget_ids
from app_framework.outbox.targets import ListenerTarget, ReceiverTarget, Target

_logger = logging.getLogger(__name__)

FORGET_INTERVAL_S = 3600.0
COUNTED_PER_S = 5_000
"""The metrics of a large backlog are refreshed less often, so that counting it costs the same at any size."""


class DurableEvents(Lifecycle):
    """Delivers the events of an outbox. All workers and nodes do the same."""

    phase = PHASE + 1  # durable listeners stop first, so that the others hear what they publish

    def __init__(
        self, outbox: Outbox, context: ApplicationContext, messenger: Messenger, properties: MessagingProperties
    ) -> None:
        self.outbox = outbox
        self.dispatchers: dict[str, Dispatcher] = {}
        self._context, self._messenger, self._properties = context, messenger, properties
        self._sessions = outbox.sessions
        timeout_s = properties.durable.timeout.total_seconds()
        self._queue = Queue(outbox.application, timeout_s + max(timeout_s / 5, 1.0))
        self._poll_s = properties.durable.poll_interval.total_seconds()
        self.inbox = Inbox(outbox, messenger, properties)
        self._tasks = BackgroundTasks("durable events")
        self._loops: list[asyncio.Task[None]] = []
        self._recovery: asyncio.Task[None] | None = None
        self._stopping = asyncio.Event()

    @override
    async def start(self) -> None:
        properties, listeners = self._properties, bind_listeners(self.outbox.declarations, self._context)
        present = sorted({str(each.options.durable) for each in listeners})
        targets: list[Target] = [ListenerTarget(name, listeners, self._context) for name in present]
        timeout_s = properties.durable.timeout.total_seconds()
        for name in properties.forward:
            subject = properties.subjects.get(name) or name_inbox(name)
            targets.append(ReceiverTarget(FORWARD + name, subject, self._messenger, timeout_s))
        for target in targets:
            self.dispatchers[target.name] = Dispatcher(target, self._queue, self._sessions, properties.durable)
        self.outbox.on_commit = self.wake
        await self._warn_of_stranded_events()
        if listeners:
            await self.inbox.start()
        self._context.events.listen(Started, self._begin)  # listeners may need components of later phases

    @override
    async def stop(self) -> None:
        self._stopping.set()
        for each in self.dispatchers.values():
            each.request_stop()
        try:
            await self.inbox.stop()
            if self._recovery is not None:
                await asyncio.wait([self._recovery], timeout=self._properties.drain_timeout.total_seconds())
            await asyncio.gather(*self._loops)
        finally:
            await self._tasks.stop()
        for each in self.dispatchers.values():
            await each.release_claims()

    def wake(self, *names: str) -> None:
        """Let some targets look for ready deliveries."""
        for name in names:
            if name in self.dispatchers:
                self.dispatchers[name].wake()

    async def hurry(self) -> None:
        """Let listeners retry without their pauses, for tests. Within `rolled_back`, deliver in the calling task."""
        if any(each.error for each in self.outbox.backlogs.values()):
            await self._sessions.commit(self._queue.skip_pauses, self.outbox.listener_names)
        self.wake(*self.outbox.names)
        for name, dispatcher in self.dispatchers.items() if self._sessions.is_in_test else ():
            for claim in (await self._sessions.commit(self._queue.claim, name, WINDOW_MAX, WINDOW_MAX))[0]:
                await self._messenger._wait_until_idle()
                await dispatcher.attempt(claim)

    def _begin(self, _: Started) -> None:
        drain_timeout_s = self._properties.drain_timeout.total_seconds()
        loops = {name: each.run(drain_timeout_s) for name, each in self.dispatchers.items()}
        loops |= {step.__name__: self._repeat(step) for step in (self._poll, self._refresh_metrics, self._forget_ids)}
        self._loops = [self._tasks.start(loop, name) for name, loop in loops.items()]

    async def _repeat(self, step: Callable[[], Awaitable[float]]) -> None:
        """Run a step, which returns the pause before the next one, until the stop."""
        while not self._stopping.is_set():
            try:
                pause_s = self._poll_s if self._sessions.is_in_test else await step()
            except Exception as error:
                _logger.warning("durable events cannot be read now: %s", describe_error(error))
                pause_s = self._poll_s
            await wait_briefly(self._stopping, pause_s)

    async def _poll(self) -> float:
        ready, has_expired = await self._sessions.read(self._queue.find_work, list(self.dispatchers))
        self.wake(*ready)
        if has_expired and (self._recovery is None or self._recovery.done()):
            self._recovery = self._tasks.start(self._recover(), "recovery")
        return self._poll_s

    async def _recover(self) -> None:
        """Retry expired claims one at a time, so that an event which crashes the process takes no other with it."""
        while not self._stopping.is_set() and not self._sessions.is_in_test:
            running = [one for each in self.dispatchers.values() for one in each.running]
            if (claim := await self._sessions.commit(self._queue.take_over, list(self.dispatchers), running)) is None:
                return
            await self.dispatchers[claim.target].attempt(claim)
            self.wake(claim.target)

    async def _refresh_metrics(self) -> float:
        rows = sum(each.waiting + each.dead for each in (await self.outbox.count_backlogs()).values())
        return max(1.0, self._poll_s, rows / COUNTED_PER_S)

    async def _forget_ids(self) -> float:
        return self._poll_s if await self._sessions.commit(forget_ids) else FORGET_INTERVAL_S

    async def _warn_of_stranded_events(self) -> None:
        for name, backlog in (await self.outbox.count_backlogs()).items():
            if name not in self.outbox.names:
                _logger.warning(
                    "%d events wait for %r, which this application does not have. If it was renamed, restore the name "
                    "until they are delivered. To delete them: af messages discard %s",
                    *(backlog.waiting + backlog.dead, name, name),
                )
        for name in await self._sessions.read(list_former_names, self.outbox.application, self.outbox.names):
            text = (
                "events of the application %r are waiting. If app.name has changed, restore it until they are delivered"
            )
            _logger.warning(text, name)
