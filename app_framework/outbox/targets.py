"""The two kinds of targets: durable listeners of this application, and receivers that the messenger reaches."""

from __future__ import annotations

import json
import random
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from typing import TypeAlias

from typing_extensions import override

from app_framework._internal.error_codes import CODES
from app_framework._internal.trace import TRACEPARENT
from app_framework.boot import ApplicationContext
from app_framework.boot.deferred_calls import CURRENT_WORK
from app_framework.errors import FrameworkError
from app_framework.messaging.errors import MessengerError, PayloadTooLargeError, RemoteError
from app_framework.messaging.messenger import Messenger
from app_framework.messaging.typed.declarations import ATTEMPTS, BACKOFF_S, Delivery
from app_framework.messaging.typed.headers import ID_HEADER, REPEATED_HEADER, TYPE_HEADER
from app_framework.messaging.typed.listeners import Listener
from app_framework.messaging.typed.message_type import InvalidMessageError
from app_framework.outbox.queue import Claim
from app_framework.sql.errors import TransactionError
from app_framework.sql.transactions import rollback_only, transaction

Completion: TypeAlias = Callable[[], Awaitable[None]]
"""Deletes the delivery in the current transaction, or in a new one."""

PAUSE_S_MAX = 600.0
ABSENT_PAUSE_S_MAX = 10.0


class UndeliverableError(FrameworkError):
    """Raised when further attempts cannot help."""


class Target(ABC):
    """The destination of some deliveries."""

    name: str

    @abstractmethod
    async def deliver(self, claim: Claim, complete: Completion) -> None:
        """Make one attempt, and return when the completion is committed."""

    @abstractmethod
    def choose_pause(self, claim: Claim, error: Exception) -> float | None:
        """Return the seconds before the next attempt, or None to give up."""

    def is_absent(self, error: Exception) -> bool:
        """Return whether an error would also meet all other deliveries now."""
        return False


class ListenerTarget(Target):
    """The methods with one `durable` name."""

    def __init__(self, name: str, listeners: Iterable[Listener], context: ApplicationContext) -> None:
        self.name = name
        self._listeners = {each.kind.subject: each for each in listeners if each.options.durable == name}
        self._context = context
        self._delivery = context.definition_of(Delivery).name

    @override
    async def deliver(self, claim: Claim, complete: Completion) -> None:
        if (listener := self._listeners.get(claim.type)) is None:  # during an upgrade, another node may have one
            raise FrameworkError(f"{self.name!r} has no method for {claim.type!r} in this version of the application")
        # The first claim that expired proves nothing, because other events were running in the same process.
        if claim.takeovers > 1 and claim.attempts > listener.options.attempts:
            raise UndeliverableError("the process ended or stood still during the last attempts")
        with listener.begin_span({TRACEPARENT: claim.traceparent}):
            try:
                message = listener.kind.decode(claim.body)
            except InvalidMessageError as error:
                raise UndeliverableError(str(error)) from None
            commits: list[bool] = []
            async with self._context.unit() as scope:
                scope.give(self._delivery, Delivery(claim.event, claim.attempts))
                async with transaction():  # in a block, `commit()` of the listener is only a savepoint
                    await listener.call(message, scope)
                try:
                    await complete()
                except BaseException:
                    rollback_only()  # a request-scoped component may call `commit()` while it is closed
                    raise
                if (work := CURRENT_WORK.get()()) is not None:
                    work.defer(lambda: commits.append(True))
            if not commits:
                raise TransactionError("a request-scoped component has rolled back the listener's transaction")

    @override
    def choose_pause(self, claim: Claim, error: Exception) -> float | None:
        options = self._listeners[claim.type].options if claim.type in self._listeners else None
        if isinstance(error, UndeliverableError) or claim.attempts >= (options.attempts if options else ATTEMPTS):
            return None
        return _back_off(options.backoff_s if options else BACKOFF_S, claim.attempts, PAUSE_S_MAX)


class ReceiverTarget(Target):
    """Anything that answers a request after it has stored the event: a service, a JetStream stream or a feed."""

    def __init__(self, name: str, subject: str, messenger: Messenger, timeout_s: float) -> None:
        self.name = name
        self._subject, self._messenger, self._timeout_s = subject, messenger, timeout_s

    @override
    async def deliver(self, claim: Claim, complete: Completion) -> None:
        headers = {ID_HEADER: claim.event, TYPE_HEADER: claim.type}
        if claim.attempts > 1 or claim.error:
            headers[REPEATED_HEADER] = "true"
        reply = await self._messenger.request(self._subject, claim.body, headers=headers, timeout_s=self._timeout_s)
        raise_jetstream_error(self._subject, reply.data)
        await complete()

    @override
    def choose_pause(self, claim: Claim, error: Exception) -> float | None:
        status = _read_status(error)
        if status >= 500 or status in (408, 429):
            return _back_off(
                BACKOFF_S / 4, claim.attempts, ABSENT_PAUSE_S_MAX if self.is_absent(error) else PAUSE_S_MAX
            )
        if status in (400, 413, 422) or claim.attempts >= ATTEMPTS:
            return None
        return _back_off(BACKOFF_S, claim.attempts, PAUSE_S_MAX)

    @override
    def is_absent(self, error: Exception) -> bool:
        return _read_status(error) in (429, 503, 504)


def raise_jetstream_error(subject: str, answer: bytes) -> None:
    """Raise the error in an answer of JetStream, which has no error headers."""
    try:
        document = json.loads(answer)
    except ValueError:
        return
    match document:
        case {"error": {"code": int(code), "description": str(description)}}:
            raise RemoteError(subject, str(code), description)
        case {"error": error} if error:
            raise RemoteError(subject, "INTERNAL", str(error))


def _read_status(error: Exception) -> int:
    if isinstance(error, RemoteError | PayloadTooLargeError):
        return (
            int(error.code) if error.code.isdecimal() and len(error.code) == 3 else CODES.get(error.code, (500, ""))[0]
        )
    return 503 if isinstance(error, MessengerError | TimeoutError) else 500


def _back_off(first_s: float, attempts: int, most_s: float) -> float:
    doubled_s = first_s * 2.0 ** min(attempts - 1, 40)
    return min(doubled_s, max(most_s, first_s)) * random.uniform(1, 1.2)  # noqa: S311 - retries do not come at once
