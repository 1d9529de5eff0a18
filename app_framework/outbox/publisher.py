"""Stores events, with one row for each durable listener and each receiver. It also works outside of a node."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

import sqlalchemy as sa
from typing_extensions import override

from app_framework._internal.trace import TRACEPARENT, TRACESTATE
from app_framework.errors import UserError
from app_framework.messaging.properties import MessagingProperties
from app_framework.messaging.typed.declarations import Declaration
from app_framework.messaging.typed.headers import ID_CHARS_MAX
from app_framework.messaging.typed.message_type import InvalidMessageError, MessageType
from app_framework.messaging.typed.messages import Envelope, EventStore, read_trace
from app_framework.outbox.backlog import Backlog, count_backlogs, list_dead_letters
from app_framework.outbox.sessions import Sessions
from app_framework.outbox.tables import clean_text, deliveries, make_digest

FORWARD = "forward:"
"""The start of the name of a target that is a receiver elsewhere."""
KEY_CHARS_SHOWN = 200

_INSERT = deliveries.insert().inline()
_REMEMBER = sa.text("INSERT INTO af_received VALUES (:event, :expires) ON CONFLICT DO NOTHING RETURNING event")


@dataclass(eq=False)
class NoListenerError(UserError):
    """Raised when an event arrives that no durable listener takes."""

    code = "NOT_FOUND"
    application: str
    subject: str

    def __str__(self) -> str:
        return f"{self.application} has no durable listener for {self.subject!r}"


class Outbox(EventStore):
    """The durable events of one application.

    Attributes:
        names: the targets that this version of the application has.
        backlogs: the result of the latest count.
        on_commit: called with the name of each target that has a new event.
    """

    def __init__(
        self, application: str, sessions: Sessions, declarations: Iterable[Declaration], properties: MessagingProperties
    ) -> None:
        self.application, self.sessions = application, sessions
        self.declarations = [each for each in declarations if each.options.durable]
        self.listener_names = sorted({str(each.options.durable) for each in self.declarations})
        self.names = [*self.listener_names, *(FORWARD + name for name in properties.forward)]
        self.backlogs: dict[str, Backlog] = {}
        self.on_commit: Callable[[str], None] = lambda _: None
        self._loop = asyncio.get_running_loop()
        self._keep_ids_s = properties.durable.keep_ids.total_seconds()
        self._reads_streams = bool(properties.streams)
        self._listeners: dict[str, dict[str, MessageType]] = {}  # by subject and name
        self._receivers: dict[str, set[str]] = {}  # by subject
        self._broadcast = {
            subject for name, subject in properties.subjects.items() if subject in properties.forward[name]
        }
        for each in self.declarations:
            self._listeners.setdefault(each.kind.subject, {})[str(each.options.durable)] = each.kind
        for name, subjects in properties.forward.items():
            for subject in subjects:
                self._receivers.setdefault(subject, set()).add(FORWARD + name)

    @override
    def keeps(self, subject: str) -> bool:
        return subject in self._listeners or subject in self._receivers

    @override
    def broadcasts(self, subject: str) -> bool:
        return subject in self._broadcast

    @override
    async def add(self, envelope: Envelope) -> None:
        await self.sessions.join(self._insert, envelope)

    @override
    def add_in_thread(self, envelope: Envelope) -> None:
        if self.sessions.prefers_blocking(default=True):
            self.sessions.join_in_thread(partial(self._insert, envelope=envelope))
        else:
            asyncio.run_coroutine_threadsafe(self.add(envelope), self._loop).result()

    @override
    async def accept(self, event: str, subject: str, payload: bytes) -> None:
        if subject not in self._listeners:
            raise NoListenerError(self.application, subject)
        if not isinstance(event, str) or not 0 < len(event) <= ID_CHARS_MAX:
            raise InvalidMessageError(f"the id of an event must be a text of 1 to {ID_CHARS_MAX:,} characters")
        keys = {name: _read_key(kind, payload) for name, kind in self._listeners[subject].items()}
        rows = self._make_rows(keys, clean_text(event, ID_CHARS_MAX), subject, payload, read_trace())

        def insert(connection: sa.Connection) -> None:
            if self._remember(connection, event, subject):
                connection.execute(_INSERT, rows)

        await self.sessions.commit(insert)
        self.wake(subject)

    @override
    def wake(self, subject: str) -> None:
        for name in (*self._listeners.get(subject, ()), *sorted(self._receivers.get(subject, ()))):
            self.on_commit(name)

    async def count_backlogs(self) -> dict[str, Backlog]:
        """Return the current backlog of each target, also of those that no longer exist."""
        counted = await self.sessions.read(count_backlogs, self.application)
        self.backlogs = dict.fromkeys(self.names, Backlog()) | counted
        return self.backlogs

    async def list_dead_letters(self, *, after: int = 0, only: int | None = None) -> list[dict[str, Any]]:
        """Return the first dead letters after an id, or a single one."""
        return await self.sessions.read(list_dead_letters, self.application, after=after, only=only)

    def _insert(self, connection: sa.Connection, envelope: Envelope) -> None:
        subject, key = envelope.kind.subject, envelope.kind.read_key(envelope.message)
        listeners, receivers = self._listeners.get(subject, {}), sorted(self._receivers.get(subject, ()))
        keys: dict[str, str | None] = dict.fromkeys(receivers, key)
        for name, kind in listeners.items():
            keys[name] = key if kind is envelope.kind else _read_key(kind, envelope.payload)
        connection.execute(_INSERT, self._make_rows(keys, envelope.id, subject, envelope.payload, envelope.trace))
        if listeners and (receivers or self._reads_streams):  # it may come back
            self._remember(connection, envelope.id, subject)

    def _remember(self, connection: sa.Connection, event: str, subject: str) -> bool:
        """Record the id of an event, and return whether it is new."""
        values = {"event": make_digest(self.application, subject, event), "expires": time.time() + self._keep_ids_s}
        return connection.scalar(_REMEMBER, values) is not None

    def _make_rows(
        self, keys: Mapping[str, str | None], event: str, subject: str, payload: bytes, trace: Mapping[str, str]
    ) -> list[dict[str, Any]]:
        now_s = time.time()
        return [
            {
                "application": self.application,
                "target": target,
                "sequence": None if key is None else make_digest(self.application, target, key),
                "key": key and clean_text(key, KEY_CHARS_SHOWN),
                "created": now_s,
                "due": now_s,
                "event": event,
                "type": subject,
                "body": payload,
                **{name: clean_text(trace.get(name, ""), ID_CHARS_MAX) for name in (TRACEPARENT, TRACESTATE)},
            }
            for target, key in keys.items()
        ]


def _read_key(kind: MessageType, payload: bytes) -> str | None:
    try:
        return kind.read_key(kind.decode(payload)) if kind.key else None
    except Exception:  # the delivery fails in the same way, and becomes a dead letter that shows the error
        return None
