"""The streams that an application declares. Its nodes create them, and publish to them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import TYPE_CHECKING

from app_framework._internal.backoff import backoff
from app_framework._internal.concurrency.background import BackgroundTasks
from app_framework._internal.text.row_json import list_rows, write_values
from app_framework.errors import NoSuchNameError, UserError, near_matches
from app_framework.messaging.jetstream.client import NANOSECONDS, STREAM_NOT_FOUND, StreamClient, StreamError
from app_framework.messaging.subject import check_subject, matches

if TYPE_CHECKING:
    from app_framework.messaging.messenger import Messenger
    from app_framework.messaging.properties import StreamProperties

_logger = logging.getLogger(__name__)

BACKOFF_S = (0.1, 2.0)
_STORE_FAILED = 10077
_NOT_CLUSTERED = 10074


class UnknownStreamError(NoSuchNameError):
    """Raised when a node does not know a stream."""

    code = "NOT_FOUND"
    kind = "stream"


class Streams:
    """Publishes to the streams of `nats.streams`."""

    def __init__(self, messenger: Messenger, declared: Mapping[str, StreamProperties]) -> None:
        self._declared = declared
        self._clients = {name: StreamClient(messenger, name) for name in declared}
        self._tasks = BackgroundTasks("the streams")
        self.problems: dict[str, str] = {}
        """Why streams could not be created yet, by their names."""

    async def publish(self, subject: str, message: object, *, message_id: str = "", stream: str = "") -> int:
        """Store a message in the stream of its subject, and return its sequence number.

        Args:
            subject: the subject, without wildcards.
            message: bytes, or a value that is sent as JSON: one change, or a list of changes that share a commit.
            message_id: lets the message count once if it is published again within two minutes.
            stream: the stream that must have the subject. By default, it is any declared one.

        Raises:
            UserError: no such stream has the subject, or the message is too large.
            ServiceUnavailableError: the stream is full, or does not respond. Then it may have the message.
        """
        name = self._find_stream(check_subject(subject), stream)
        data = write_message(message)
        try:
            return await self._clients[name].publish(subject, data, {"Nats-Msg-Id": message_id} if message_id else {})
        except StreamError as error:
            if error.number == _STORE_FAILED and "maximum bytes" in str(error):
                hint = f"Raise `nats.streams.{name}.max-size`, or set its `max-age`"
                raise StreamError(f"stream {name} is full. {hint}", error.number) from None
            if name in self.problems:
                raise StreamError(f"stream {name} could not be created yet: {self.problems[name]}") from None
            raise

    async def open(self) -> None:
        """Create the streams. A new cluster has no place for them before its third vote, so this goes on trying."""
        for name in self._declared:
            if not await self._try_creation(name):
                self._tasks.start(self._retry_creation(name), name)

    async def close(self) -> None:
        """Stop trying."""
        await self._tasks.stop()

    def _find_stream(self, subject: str, stream: str) -> str:
        if stream and stream not in self._declared:
            raise UnknownStreamError(stream, near_matches(stream, self._declared))
        subjects = {name: found.subjects for name, found in self._declared.items() if stream in ("", name)}
        for name, patterns in subjects.items():
            if any(matches(pattern, subject) for pattern in patterns):
                return name
        listed = "; ".join(f"{name} has {', '.join(patterns)}" for name, patterns in subjects.items())
        raise UserError(f"The subject {subject!r} is not in a stream of `nats.streams`: {listed}.")

    async def _retry_creation(self, name: str) -> None:
        for delay_s in backoff(*BACKOFF_S):
            await asyncio.sleep(delay_s)
            if await self._try_creation(name):
                return

    async def _try_creation(self, name: str) -> bool:
        try:
            await self._create(self._clients[name], self._declared[name])
        except StreamError as error:
            if error.number and self.problems.get(name) != str(error):  # a cluster that is starting does not respond
                _logger.warning("stream %s cannot be created or changed now: %s", name, error)
            self.problems[name] = str(error)
            return False
        self.problems.pop(name, None)
        return True

    async def _create(self, client: StreamClient, declared: StreamProperties) -> None:
        """Create a stream, or give the existing one the declared subjects and limits."""
        age_ns = int(declared.max_age.total_seconds() * NANOSECONDS) if declared.max_age else 0
        wanted = {"subjects": sorted(declared.subjects), "max_bytes": int(declared.max_size), "max_age": age_ns}
        try:
            config = (await client.describe()).config
        except StreamError as error:
            if error.number != STREAM_NOT_FOUND:
                raise
        else:
            if any(config.get(key) != value for key, value in wanted.items()):
                await client.request("STREAM.UPDATE", {**config, **wanted, "discard": "new"})
            return
        # A full stream refuses publishers. Otherwise it would drop messages that a table may not have read.
        config = {"name": client.stream, **wanted, "retention": "limits", "discard": "new", "storage": "file"}
        try:
            await client.request("STREAM.CREATE", {**config, "num_replicas": 3})
        except StreamError as error:
            if error.number != _NOT_CLUSTERED:
                raise
            await client.request("STREAM.CREATE", {**config, "num_replicas": 1})

    def __repr__(self) -> str:
        return f"<Streams {', '.join(self._declared)}>"


def write_message(message: object) -> bytes:
    """Return bytes as they are, and a change or a list of changes as JSON.

    >>> write_message({"id": 7}), write_message([{"id": 7}])
    (b'{"id":7}', b'[{"id":7}]')
    """
    if isinstance(message, bytes):
        return message
    rows = list_rows(message)
    return write_values(rows[0] if len(rows) == 1 and not isinstance(message, list) else rows).encode()
