"""Requests to JetStream, as far as a store needs them: plain requests and JSON over the node's messenger.

This does not use a client library, because the store has to know whether a failed request was executed, was not, or may
have been. Client libraries do not show that.
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from app_framework.cluster.errors import NoAnswerError, NotSentError, UnstableError
from app_framework.errors import FrameworkError
from app_framework.messaging.errors import DeadlineExceededError, DisconnectedError, MessengerError, NoRespondersError
from app_framework.messaging.messenger import Messenger

MESSAGE_ID = "Nats-Msg-Id"
EXPECTED = "Nats-Expected-Last-Subject-Sequence"
EXPECTED_SUBJECT = "Nats-Expected-Last-Subject-Sequence-Subject"
TTL = "Nats-TTL"
DELETION = "Af-Deleted"
MARKER = "Nats-Marker-Reason"
HISTORY = "Af-Before"
"""Header with the earlier writes of an entry. The stream keeps only the newest message of a subject and forgets the ids
of the others when a server starts. With this header, a retried call still finds its result."""
HISTORY_MAX = 48
"""The number of writes in that header. After more writes and a restart of all servers, a retried call gets a
conflict."""

WRONG_LAST_SEQUENCE = 10071
MAYBE_WRONG_LAST_SEQUENCE = 10164
"""Also sent while an earlier, confirmed write of the subject is still being removed."""
DUPLICATE_IN_PROCESS = 10158
NO_MESSAGE = 10037
STREAM_NOT_FOUND = 10059
STREAM_EXISTS = 10058
MAX_BYTES_REQUIRED = 10113
UNAVAILABLE = 503

_ID_DIGITS = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_ID_LENGTH = 8
NAMELESS = "#"
"""Prefix of the id of a server whose name is not known. Names never begin with it."""


class RefusedError(UnstableError):
    """Raised when JetStream refused a request. Nothing was done.

    Attributes:
        number: the error number of JetStream, such as 10005.
    """

    def __init__(self, number: int, description: str) -> None:
        self.number = number
        super().__init__(f"JetStream says {description!r} ({number})")


@dataclass(frozen=True, slots=True)
class Stored:
    """One message of the stream."""

    subject: str
    revision: int  # its sequence number in the stream
    headers: Mapping[str, str]  # the headers by name
    data: bytes  # its payload

    @property
    def is_deletion(self) -> bool:
        """True if the message marks a deleted entry."""
        return DELETION in self.headers or MARKER in self.headers

    @property
    def history(self) -> str:
        """The last writes of this entry, including this one, as ``id:revision``, the newest first."""
        itself = f"{self.headers.get(MESSAGE_ID, '')}:{self.revision}"
        return " ".join([itself, *self.headers.get(HISTORY, "").split()][:HISTORY_MAX])

    def revision_of(self, operation: str) -> int | None:
        """Return the revision that a call has written; None if it is not among the last writes of this entry."""
        for item in self.history.split():
            written_by, _, revision = item.partition(":")
            if written_by == operation:
                return int(revision)
        return None


@dataclass(frozen=True, slots=True)
class Ack:
    """Confirmation that a majority has stored a message."""

    revision: int  # the sequence number of the message in the stream
    duplicate: bool  # whether a message with the same id was there before


class JetStreamApi:
    """Requests of one node for one stream. Each method makes one attempt."""

    def __init__(self, messenger: Messenger, stream: str) -> None:
        self.messenger = messenger
        self.stream = stream

    async def publish(self, subject: str, data: bytes, headers: Mapping[str, str], *, timeout_s: float) -> Ack:
        """Write a message.

        Raises:
            NotSentError: nothing was written; the stream has no leader.
            RefusedError: nothing was written.
            NoAnswerError: it may have been written.
            PayloadTooLargeError: nothing was written.
        """
        response = await self._ask(subject, data, headers, timeout_s)
        return Ack(int(response["seq"]), bool(response.get("duplicate")))

    async def request(
        self, operation: str, body: Mapping[str, object] | None = None, *, timeout_s: float
    ) -> Mapping[str, Any]:
        """Send an administrative request, such as ``STREAM.INFO``.

        Raises:
            NotSentError: no server with JetStream can be reached.
            RefusedError: the request was refused.
            NoAnswerError: no leader responded in time.
        """
        data = json.dumps(body).encode() if body is not None else b""
        return await self._ask(f"$JS.API.{operation}", data, {}, timeout_s)

    async def last(self, subject: str, *, timeout_s: float) -> Stored | None:
        """Return the last message of a subject from the leader of the stream."""
        return await self._get({"last_by_subj": subject}, timeout_s)

    async def at(self, revision: int, *, timeout_s: float) -> Stored | None:
        """Return the message with a sequence number from the leader of the stream."""
        return await self._get({"seq": revision}, timeout_s)

    async def _get(self, which: Mapping[str, object], timeout_s: float) -> Stored | None:
        try:
            response = await self.request(f"STREAM.MSG.GET.{self.stream}", which, timeout_s=timeout_s)
        except RefusedError as error:
            if error.number == NO_MESSAGE:
                return None
            raise
        message = response["message"]
        return Stored(
            message["subject"],
            int(message["seq"]),
            _parse_headers(base64.b64decode(message.get("hdrs", ""))),
            base64.b64decode(message.get("data", "")),
        )

    async def _ask(self, subject: str, data: bytes, headers: Mapping[str, str], timeout_s: float) -> Mapping[str, Any]:
        if not self.messenger.connected:
            raise NotSentError("this node has no connection to the voting servers")
        try:
            response = await self.messenger.ask(subject, data, timeout_s=timeout_s, headers=headers)
            content: Mapping[str, Any] = json.loads(response.data)
        except NoRespondersError as error:
            raise NotSentError("the voting servers have no leader") from error
        except (DeadlineExceededError, DisconnectedError, ValueError) as error:
            # When the connection ends during the wait, the server may or may not have executed the request.
            raise NoAnswerError(str(error)) from error
        except MessengerError as error:
            raise NotSentError(str(error)) from error
        if failure := content.get("error"):
            raise _convert_failure(failure)
        return content


def peer_id(server: str) -> str:
    """Return the id that a server has in Raft groups: a hash of its name.

    >>> peer_id("n3-4"), peer_id("#hS1FUNMF")
    ('hS1FUNMF', 'hS1FUNMF')
    """
    if server.startswith(NAMELESS):
        return server.removeprefix(NAMELESS)
    return "".join(_ID_DIGITS[byte % len(_ID_DIGITS)] for byte in hashlib.sha256(server.encode()).digest()[:_ID_LENGTH])


def group_members(group: Mapping[str, Any], servers: Collection[str] = ()) -> Mapping[str, bool]:
    """Return the servers of a Raft group, each with whether it is up and current, as the leader lists them.

    After a restart, the leader knows servers that it has not met since then only by id. They still belong to the group.

    Args:
        group: the fields ``leader`` and ``replicas`` of a response.
        servers: names of possible members of the group. A server with another name may appear as ``#id``.

    >>> unmet = {"name": "Server name unknown at this time (peerID: hS1FUNMF)", "peer": "hS1FUNMF", "offline": True}
    >>> group_members({"leader": "n1-1", "replicas": [unmet]}, ["n1-1", "n3-4"])
    {'n1-1': True, 'n3-4': False}
    """
    names = {peer_id(server): server for server in servers}
    members = {str(group["leader"]): True}
    for replica in group.get("replicas") or ():
        known = str(replica.get("peer", ""))
        name = str(replica.get("name", ""))
        if known and known in name:
            name = f"{NAMELESS}{known}"
        members[names.get(known, name)] = bool(replica.get("current")) and not replica.get("offline")
    return members


def _convert_failure(failure: Mapping[str, Any]) -> FrameworkError:
    number = int(failure.get("err_code", 0))
    description = str(failure.get("description", "an error"))
    if number == STREAM_NOT_FOUND or failure.get("code") == UNAVAILABLE:
        return NotSentError(f"JetStream says {description!r}")
    return RefusedError(number, description)


def _parse_headers(block: bytes) -> Mapping[str, str]:
    r"""Return the headers from their stored form.

    >>> _parse_headers(b"NATS/1.0\r\nNats-Msg-Id: a1\r\n\r\n")
    {'Nats-Msg-Id': 'a1'}
    """
    lines = block.decode("utf-8", "replace").split("\r\n")[1:]
    return {name: value.strip() for name, found, value in (line.partition(":") for line in lines) if found}
