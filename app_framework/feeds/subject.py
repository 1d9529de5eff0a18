"""A feed of messages: commits messages on a subject in batches, and replies to each sender after the commit.

Messages without a reply subject are committed at most once. Those that the node cannot accept are counted and lost.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import logging
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass

from app_framework._internal.recent import RecentValues
from app_framework.database.database import Database
from app_framework.database.errors import InvalidRowsError, TooManyCommitsError
from app_framework.database.incoming.row_formats import RowFormat
from app_framework.database.model.changes import Insert, OnError
from app_framework.database.model.schema import TableSchema
from app_framework.errors import FrameworkError, ServiceUnavailableError, UserError
from app_framework.feeds import defaults
from app_framework.feeds.batch import CommittedMessage, MessageResult, PendingMessage, decoded, inserts_of
from app_framework.feeds.declaration_checks import NEEDS_KEY
from app_framework.feeds.feed import FeedState
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.service import Call, Service
from app_framework.messaging.typed.headers import ID_HEADER, OPTIONAL_HEADER, TYPE_HEADER, read_event_id

_logger = logging.getLogger(__name__)

BEYOND = 1_000
"""The number of calls accepted beyond the limit of waiting messages, so that a refusal can name that limit."""

COLUMNS: tuple[RowFormat, ...] = ("arrow", "parquet")
"""The formats whose rows are read only while they are inserted, and only once."""

RETRY_S = 0.05
FIELDS_NAMED_MAX = 100
EVENTS_RETAINED = 50_000
"""The number of durable events whose repetition is recognized by its id."""


@dataclass(eq=False)
class FeedOverloadedError(UserError):
    """Raised when the maximum number or size of messages is waiting."""

    code = "OVERLOADED"
    retryable = True
    feed: str  # the name of the feed
    bound: str  # the property that sets the limit

    def __str__(self) -> str:
        return f"feed {self.feed!r} cannot take more messages now (`{self.bound}`). Try again later."


@dataclass(eq=False)
class MessageTooLargeError(UserError):
    """Raised when a single message is larger than all waiting messages together may be."""

    code = "TOO_LARGE"
    feed: str  # the name of the feed
    size: int  # the size of the message in bytes
    limit: int  # the property `max-bytes`

    def __str__(self) -> str:
        return f"feed {self.feed!r} takes messages of up to {self.limit:,} bytes (`max-bytes`), not {self.size:,}"


@dataclass(frozen=True, slots=True)
class SubjectRules:
    """The settings of a feed of messages."""

    format: RowFormat = "json"  # the format of all messages
    on_error: OnError = (
        defaults.ON_ERROR
    )  # whether an invalid row refuses the whole message, or is written to the rejected rows
    # The queue group. Each message goes to only one node whose feed has the same group. If it is empty, each node
    # receives all messages.
    queue_group: str = ""
    rows_max: int = defaults.ROWS_MAX  # the approximate maximum of rows in one commit. Messages are never split.
    delay_max_s: float = defaults.DELAY_MAX_S  # the maximum time that a message waits for others in the same commit
    messages_max: int = defaults.MESSAGES_MAX  # the maximum number of waiting messages
    bytes_max: int = defaults.BYTES_MAX  # the maximum total size of waiting messages
    commit_timeout_s: float = 120.0  # the time limit for a commit


class SubjectFeed:
    """Commits the messages on a subject to a table.

    Args:
        name: the name of the feed.
        table: the table that receives the rows.
        subject: the subject, which may have the wildcards ``*`` and ``>``.
        messenger: the messenger that receives the messages.
        database: the database with the table.
        rules: the settings.
    """

    def __init__(
        self,
        name: str,
        table: TableSchema,
        subject: str,
        messenger: Messenger,
        database: Database,
        rules: SubjectRules | None = None,
    ) -> None:
        self.name = name
        self.table = table.name
        self.subject = subject
        self.state = FeedState()
        self.schema = table
        self._messenger = messenger
        self._database = database
        self._rules = rules or SubjectRules()
        self._waiting: deque[PendingMessage] = deque()
        self._bytes = 0
        self._changed = asyncio.Event()
        self._hurried = False
        self._has_event = False  # whether a durable event waits, whose sender holds back the next ones
        self._events = RecentValues[bytes, asyncio.Future[MessageResult]](EVENTS_RETAINED)
        self._ended = False
        self._service: Service | None = None
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Subscribe to the subject.

        Raises:
            InvalidSubjectError: when the subject is invalid.
            DisconnectedError: when the messenger is closed.
        """
        self._service = await self._messenger.serve(
            self.subject,
            self._arrive,
            queue=self._rules.queue_group,
            concurrency_max=self._rules.messages_max + BEYOND,
            waiting_max=0,
        )
        self._service.on_skipped = self._count_skipped
        self._task = asyncio.create_task(self._run(), name=f"feed {self.name}")

    async def stop(self) -> None:
        """Accept no more messages, commit the waiting ones, and return."""
        self._hurried = True
        self._changed.set()
        try:
            if self._service is not None:
                await self._service.unsubscribe()
            self._ended = True
            self._changed.set()
            if self._task is not None:
                await self._task
        finally:
            if self._task is not None:
                self._task.cancel()

    def _count_skipped(self) -> None:
        self.state.dropped += 1

    async def _arrive(self, call: Call) -> bytes:
        """Return the response for the sender of a message after its commit."""
        if TYPE_HEADER not in call.headers or ID_HEADER not in call.headers:
            return await self._await_result(self._enqueue(call).outcome)
        if not self.schema.key:
            self.state.refused += 1
            self.state.last_refusal = f"table {self.table!r} {NEEDS_KEY}"
            raise UserError(self.state.last_refusal)
        # The key makes a repetition harmless, unless it arrives after a later event for the same row.
        event = hashlib.blake2b(
            repr((call.headers[TYPE_HEADER], read_event_id(call.headers))).encode(), digest_size=16
        ).digest()
        outcome = self._events.get(event)
        if outcome is None or (outcome.done() and isinstance(outcome.result(), Exception)):
            optional = _read_optional_fields(call)
            message = self._enqueue(call)
            message.optional = optional
            outcome = self._events.keep(event, message.outcome)
            self._has_event = True
        return await self._await_result(outcome)

    def _enqueue(self, call: Call) -> PendingMessage:
        rules = self._rules
        if len(call.data) > rules.bytes_max:
            self.state.dropped += 1
            raise MessageTooLargeError(self.name, len(call.data), rules.bytes_max)
        full = "max-messages" if len(self._waiting) >= rules.messages_max else ""
        if self._bytes + len(call.data) > rules.bytes_max:
            full = "max-bytes"
        if full:
            self.state.dropped += 1
            raise FeedOverloadedError(self.name, full)
        message = PendingMessage(call.data, time.monotonic())
        self._waiting.append(message)
        self._bytes += len(call.data)
        self._note_waiting()
        self._changed.set()
        return message

    async def _await_result(self, pending: asyncio.Future[MessageResult]) -> bytes:
        # The sender may cancel its request. The message is committed nevertheless.
        outcome = await asyncio.shield(pending)
        if isinstance(outcome, Exception):
            raise outcome
        response = {"table": self.table, "rows": outcome.rows, "version": outcome.version}
        if self._rules.on_error == "reject":
            response["rejected"] = outcome.rejected
        return json.dumps(response).encode()

    async def _run(self) -> None:
        """Commit the waiting messages in batches, until the feed has ended and none is left."""
        while self._waiting or not self._ended:
            if not self._waiting:
                await self._changed.wait()
                self._changed.clear()
                continue
            await self._gather()
            self._has_event = False
            batch = [message for message, _ in zip(self._waiting, range(self._rules.rows_max), strict=False)]
            try:
                taken = await self._commit_first(batch)
            except Exception as error:
                self._lose_unexpectedly(batch, error)
                taken = len(batch)
            for _ in range(taken):
                self._bytes -= len(self._waiting.popleft().data)
            self._note_waiting()

    async def _gather(self) -> None:
        """Wait until there are enough messages for a commit, or the first one has waited for the maximum time."""
        until_s = self._waiting[0].arrived_s + self._rules.delay_max_s
        while not (self._hurried or self._has_event) and len(self._waiting) < self._rules.rows_max:
            left_s = until_s - time.monotonic()
            if left_s <= 0:
                return
            with suppress(TimeoutError):
                await asyncio.wait_for(self._changed.wait(), left_s)
            self._changed.clear()

    async def _commit_first(self, messages: list[PendingMessage]) -> int:
        """Commit the first messages, until they have enough rows together. Return their number."""
        rules = self._rules
        good, bad = await asyncio.to_thread(decoded, messages, rules.format, self.schema, rules.rows_max)
        self.note_left_out({name for message in good for name in message.left_out})
        for message, error in bad:
            if isinstance(error, UserError):
                self._refuse(message, error)
            else:
                self._lose_unexpectedly([message], error)
        if rules.on_error == "reject" and rules.format in COLUMNS:  # only separate commits count rejects per message
            for message in good:
                await self._commit([message])
        else:
            await self._commit(good)
        return len(good) + len(bad)

    async def _commit(self, messages: list[PendingMessage]) -> None:
        """Commit messages together. If some rows are invalid, commit each half separately, down to single messages."""
        if not messages:
            return
        outcome = await self._made(messages)
        if outcome is None:
            return
        if not isinstance(outcome, InvalidRowsError):
            self._lose(messages, outcome)
        elif len(messages) == 1:
            self._refuse(messages[0], outcome)
        else:
            half = len(messages) // 2
            await self._commit(messages[:half])
            await self._commit(messages[half:])

    async def _made(self, messages: list[PendingMessage]) -> UserError | FrameworkError | None:
        """Make one commit of several messages. Return the error if it fails."""
        rules = self._rules
        inserts = await asyncio.to_thread(self._inserts, messages)
        while True:
            try:
                pending = self._database.submit_commit(
                    inserts, on_error=rules.on_error, timeout_s=rules.commit_timeout_s
                )
                commit = await pending.wait()
            except TooManyCommitsError:  # the database is busy; in the meantime, further messages can wait
                await asyncio.sleep(RETRY_S)
                continue
            except (UserError, FrameworkError) as error:
                return error
            break
        self.state.problem = None
        own = commit.rows if len(inserts) == len(messages) else [message.rows for message in messages]
        for message, rows in zip(messages, own, strict=True):
            rejected = commit.rejected if len(messages) == 1 else message.rows - rows
            message.settle(CommittedMessage(rows, commit.version, rejected))
        self.state.commits += any(commit.rows)
        self.state.rows += sum(commit.rows)
        self.state.rejected += commit.rejected
        return None

    def _inserts(self, messages: list[PendingMessage]) -> list[Insert]:
        """Return the changes of a commit. Rows that can be read only once are decoded again."""
        if self._rules.format in COLUMNS:
            for message in messages:
                message.decode(self._rules.format, self.schema)
        return inserts_of(messages, self.schema, self._rules.on_error)

    def _refuse(self, message: PendingMessage, error: UserError) -> None:
        self.state.refused += 1
        self.state.last_refusal = str(error)
        message.settle(error)

    def _lose(self, messages: list[PendingMessage], error: MessageResult) -> None:
        """Drop messages that cannot be committed, and respond to their senders with the error."""
        assert isinstance(error, UserError | FrameworkError)
        self.state.dropped += len(messages)
        self.state.problem = str(error)
        _logger.warning("feed %s: %d messages are lost: %s", self.name, len(messages), error)
        response_error = (
            error if getattr(error, "code", "INTERNAL") != "INTERNAL" else ServiceUnavailableError(str(error))
        )
        for message in messages:
            message.settle(response_error)

    def _lose_unexpectedly(self, messages: list[PendingMessage], error: Exception) -> None:
        """Drop messages because of an error that no message should cause. Only the log has the whole error."""
        _logger.error("feed %s failed", self.name, exc_info=error)
        self._lose(messages, ServiceUnavailableError(f"{type(error).__name__} in feed {self.name!r}"))

    def note_left_out(self, fields: set[str]) -> None:
        """Log the fields of events that have no column, each once."""
        if new := sorted(fields - self.state.left_out)[: FIELDS_NAMED_MAX - len(self.state.left_out)]:
            self.state.left_out = self.state.left_out.union(new)
            _logger.warning(
                "feed %s leaves out the optional field %s of its events. To keep the values, add a column to table %r",
                *(self.name, ", ".join(map(repr, new)), self.table),
            )

    def _note_waiting(self) -> None:
        self.state.waiting = len(self._waiting)
        self.state.waiting_since_s = self._waiting[0].arrived_s if self._waiting else None

    def __repr__(self) -> str:
        return f"<SubjectFeed {self.name!r}: {self.subject} into {self.table!r}>"


def _read_optional_fields(call: Call) -> frozenset[str]:
    with suppress(ValueError, RecursionError):
        names = json.loads(call.headers.get(OPTIONAL_HEADER, "[]"))
        if isinstance(names, list) and all(isinstance(name, str) for name in names):
            return frozenset(names)
    raise UserError(f"the header {OPTIONAL_HEADER} must be a JSON list of field names")
