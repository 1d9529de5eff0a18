"""The requests to JetStream about one stream, over any messenger."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from app_framework.errors import ServiceUnavailableError
from app_framework.messaging.errors import (
    DeadlineExceededError,
    MessengerError,
    NoRespondersError,
    PayloadTooLargeError,
)
from app_framework.messaging.messenger import Messenger

REQUEST_TIMEOUT_S = 2.0
WRITE_TIMEOUT_S = 10.0
NANOSECONDS = 1_000_000_000

NO_MESSAGE = 10037
STREAM_NOT_FOUND = 10059
NO_JETSTREAM = (
    "no NATS server with JetStream responds. The nodes' own servers have it for the streams of `nats.streams`, and in a"
    " cluster only from the third vote on (`af witness`)"
)


class StreamError(ServiceUnavailableError):
    """Raised when a stream cannot be read or written now.

    Attributes:
        number: the error number of JetStream; 0 if it has not responded.
    """

    def __init__(self, message: str, number: int = 0) -> None:
        super().__init__(message)
        self.number = number


@dataclass(frozen=True, slots=True)
class StreamState:
    """A stream as its leader describes it."""

    config: Mapping[str, Any]
    created: str
    count: int  # the number of messages that it has
    last: int  # the number of the last message that it has stored


class StreamClient:
    """Each method makes one attempt, and raises `StreamError` if that fails."""

    def __init__(self, messenger: Messenger, stream: str) -> None:
        self.messenger = messenger
        self.stream = stream

    async def describe(self) -> StreamState:
        """Return the configuration and the state."""
        found = await self.request("STREAM.INFO")
        return StreamState(found["config"], found["created"], found["state"]["messages"], found["state"]["last_seq"])

    async def find_next(self, sequence: int) -> tuple[int, int] | None:
        """Return the number and the time of the first message from a number on; None if there is none."""
        try:
            found = await self.request("STREAM.MSG.GET", {"seq": sequence, "next_by_subj": ">"})
        except StreamError as error:
            if error.number == NO_MESSAGE:
                return None
            raise
        return found["message"]["seq"], parse_time_ns(found["message"]["time"])

    async def publish(self, subject: str, data: bytes, headers: Mapping[str, str]) -> int:
        """Store a message, and return its number. After an error without a number, it may have been stored.

        Raises:
            PayloadTooLargeError: the servers take no message of this size.
        """
        expected = {"Nats-Expected-Stream": self.stream, **headers}
        return int((await self._ask(subject, data, expected, WRITE_TIMEOUT_S))["seq"])

    async def request(self, operation: str, body: Mapping[str, object] | None = None, consumer: str = "") -> Any:
        """Return the response of the API to an operation such as ``STREAM.INFO``."""
        data = b"" if body is None else json.dumps(body).encode()
        return await self._ask(self.name_subject(operation, consumer), data, {}, REQUEST_TIMEOUT_S)

    def name_subject(self, operation: str, consumer: str = "") -> str:
        """Return the subject of an operation of the API."""
        return f"$JS.API.{operation}.{self.stream}" + (f".{consumer}" if consumer else "")

    async def _ask(self, subject: str, data: bytes, headers: Mapping[str, str], timeout_s: float) -> Any:
        if not self.messenger.connected:
            raise StreamError("this node has no connection to NATS")
        try:
            response = json.loads((await self.messenger.ask(subject, data, timeout_s=timeout_s, headers=headers)).data)
        except PayloadTooLargeError:
            raise
        except NoRespondersError:
            absent = f"stream {self.stream} does not take {subject!r} now. It may not exist yet, or have no leader"
            raise StreamError(NO_JETSTREAM if subject.startswith("$JS.") else absent) from None
        except DeadlineExceededError:
            raise StreamError(f"JetStream has not responded for stream {self.stream} within {timeout_s:g} s") from None
        except (MessengerError, ValueError) as error:
            raise StreamError(f"JetStream has not responded for stream {self.stream}: {error}") from None
        if failure := response.get("error"):
            number = int(failure.get("err_code", 0))
            if number == STREAM_NOT_FOUND:
                raise StreamError(f"there is no stream {self.stream}. Create it, or list it in `nats.streams`", number)
            raise StreamError(f"JetStream says {failure.get('description')!r} about stream {self.stream}", number)
        return response


def parse_time_ns(text: str) -> int:
    """Return a time of JetStream in nanoseconds. `datetime` would round it.

    >>> parse_time_ns("1970-01-01T00:00:01.00000025Z"), parse_time_ns("1970-01-01T01:00:02+01:00")
    (1000000250, 2000000000)
    """
    fraction = re.search(r"\.(\d+)", text)
    seconds = int(datetime.fromisoformat(re.sub(r"\.\d+", "", text)).timestamp())
    return seconds * NANOSECONDS + (int(fraction[1].ljust(9, "0")) if fraction else 0)
