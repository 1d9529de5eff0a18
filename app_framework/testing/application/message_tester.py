"""`MessageTester`: shows what applications have published, and waits until it is delivered."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Coroutine
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from app_framework.boot import ApplicationContext
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.typed.listeners import Listeners
from app_framework.messaging.typed.messages import Messages, read_seconds

if TYPE_CHECKING:
    from app_framework.outbox.service import DurableEvents

POLL_S = 0.01
"""The first interval between two polls. It grows with the wait."""


class MessageTester:
    """Watches the typed messages of running applications from now on.

        messages = MessageTester(context)
        client.post("/orders", json=…)
        messages.wait_until_delivered()
        assert messages.published == [OrderPlaced(number=7)]

    Args:
        context: the application.
        others: further nodes or services that take part.

    Attributes:
        published: the messages whose transactions were committed, in that order.
    """

    def __init__(self, context: ApplicationContext, *others: ApplicationContext) -> None:
        self.published: list[Any] = []
        self._contexts = (context, *others)
        self._failures: list[Exception] = []
        for node_context in self._contexts:
            node_context[Messages].observers.append(self.published.append)
            for listeners in node_context.all(Listeners):
                listeners.observers.append(self._failures.append)

    def advance(self, by: float | timedelta) -> None:
        """Let a time, or some seconds, pass for the events that were published with `delay`. No clock changes."""
        self._contexts[0].call(self.advanced(by))

    async def advanced(self, by: float | timedelta) -> None:
        """Do the same in an async test."""
        seconds = read_seconds("by", by)
        outboxes = {  # the nodes of an application share theirs
            (context.application_name, events.outbox.sessions.database.settings.url): (context, events)
            for context in self._contexts
            if (events := _find_durable_events(context))
        }
        for context, found in outboxes.values():
            await _run_in(context, found.advance(seconds))

    def wait_until_delivered(self, *, timeout_s: float = 30.0, allow_failures: bool = False) -> None:
        """Wait until listeners have handled all messages, also those that they publish. Retries skip their backoff.

        Args:
            timeout_s: the time limit.
            allow_failures: whether dead letters, and errors of listeners that are not durable, are expected.

        Raises:
            AssertionError: when there is such a failure, or the time is over.
        """
        self._contexts[0].call(self.delivered(timeout_s=timeout_s, allow_failures=allow_failures))

    async def delivered(self, *, timeout_s: float = 30.0, allow_failures: bool = False) -> None:
        """Do the same in an async test. In a simulated cluster, write ``node.run(messages.delivered())``."""
        began_s = time.monotonic()
        before = None
        while True:
            waiting = [text for context in self._contexts for text in await _run_in(context, _list_waiting(context))]
            # A message may move to an application that was just found idle, so two rounds have to agree.
            if not waiting and before == len(self.published):
                break
            before = None if waiting else len(self.published)
            waited_s = time.monotonic() - began_s
            if waiting and waited_s > timeout_s:
                raise AssertionError(f"not delivered within {timeout_s:g} s: {'; '.join(waiting)}")
            await asyncio.sleep(min(POLL_S + waited_s / 5, 0.5) if waiting else POLL_S)
        failures = list(self._failures)
        self._failures[:] = []
        if allow_failures:
            return
        if failures:
            raise AssertionError(f"a listener has failed: {failures[0]!r}") from failures[0]
        if dead := [text for context in self._contexts for text in await _run_in(context, _list_dead(context))]:
            raise AssertionError(f"there are dead letters: {'; '.join(dict.fromkeys(dead))}")


async def _run_in[T](context: ApplicationContext, work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine on the event loop of an application, with its context variables, as simulated nodes need."""
    assert context.loop is not None
    return await asyncio.wrap_future(context.variables().run(asyncio.run_coroutine_threadsafe, work, context.loop))


async def _list_waiting(context: ApplicationContext) -> list[str]:
    messenger = context[Messenger]
    if not messenger.connected:
        return [f"the messenger of {context.node_name} is not connected"]
    await messenger.flush()
    await asyncio.sleep(0)
    waiting = [
        f"a listener of {subject} is running"
        for listeners in context.all(Listeners)
        for subject in listeners.list_busy()
    ]
    if waiting or (events := _find_durable_events(context)) is None:
        return waiting
    if unread := await events.inbox.count_unread():
        waiting.append(f"{unread} in streams")
    for name, backlog in (await events.outbox.count_backlogs()).items():
        if name in events.dispatchers and (
            backlog.active or events.dispatchers[name].running or await events.revive(name)
        ):
            waiting.append(f"{backlog.waiting} for {name}" + (f" ({backlog.error})" if backlog.error else ""))
    if waiting:
        await events.hurry()
    return waiting


async def _list_dead(context: ApplicationContext) -> list[str]:
    events = _find_durable_events(context)
    letters = await events.outbox.list_dead_letters() if events else []
    return [f"{letter['type']} for {letter['target']} ({letter['error']})" for letter in letters]


def _find_durable_events(context: ApplicationContext) -> DurableEvents | None:
    if context[Messages].store is None:
        return None
    from app_framework.outbox.service import DurableEvents  # it needs SQLAlchemy

    return context[DurableEvents]
