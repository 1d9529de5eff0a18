"""Messages between two nodes when one uses the other's store.

A record has the length of a JSON head, the head, and the bytes of a value if the head announces some. A request is one
record. A response is one record or a stream of them.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from app_framework.cluster.errors import (
    ConflictError,
    EntryExistsError,
    NoAnswerError,
    NoQuorumError,
    NotSentError,
    StoreMovedError,
    StoreWriteError,
    UnknownOutcomeError,
)
from app_framework.cluster.store.interface import Entry
from app_framework.messaging.errors import (
    DeadlineExceededError,
    DisconnectedError,
    MessengerError,
    NoRespondersError,
    RemoteError,
    StreamBrokenError,
)
from app_framework.messaging.messenger import Messenger

HEAD_BYTES_MAX = 1 << 20

_LENGTH = struct.Struct(">I")


@dataclass(frozen=True, slots=True)
class Record:
    """One record of a message."""

    head: Mapping[str, Any]  # the fields of the record
    value: bytes | None = None  # the value of an entry; None if there is none

    def encoded(self) -> bytes:
        """Return the record as it is sent."""
        head = dict(self.head) if self.value is None else {**self.head, "bytes": len(self.value)}
        text = json.dumps(head).encode()
        return _LENGTH.pack(len(text)) + text + (self.value or b"")


def records(arrived: bytearray) -> Iterator[Record]:
    """Remove the complete records from the received bytes, and yield them.

    >>> arrived = bytearray(Record({"revision": 7}, b"value").encoded() + Record({}).encoded()[:3])
    >>> list(records(arrived)), len(arrived)
    ([Record(head={'revision': 7, 'bytes': 5}, value=b'value')], 3)
    """
    while len(arrived) >= _LENGTH.size:
        head_ends = _LENGTH.size + _LENGTH.unpack_from(arrived)[0]
        if head_ends > HEAD_BYTES_MAX:
            raise NoAnswerError("the answer is damaged")
        if len(arrived) < head_ends:
            return
        head = json.loads(arrived[_LENGTH.size : head_ends])
        ends = head_ends + head.get("bytes", 0)
        if len(arrived) < ends:
            return
        value = bytes(arrived[head_ends:ends]) if "bytes" in head else None
        del arrived[:ends]
        yield Record(head, value)


def record_of(entry: Entry | None) -> Record:
    """Return the record for an entry, or for a missing one."""
    return Record({}) if entry is None else Record({"key": entry.key, "revision": entry.revision}, entry.value)


def entry_of(record: Record) -> Entry | None:
    """Return the entry of a record; None for a missing one."""
    return None if record.value is None else Entry(record.head["key"], record.value, record.head["revision"])


REPORTED_ERRORS = (ConflictError, NoQuorumError, StoreMovedError, StoreWriteError, UnknownOutcomeError)
"""Errors that are sent to the caller. Any other error is a fault of the holder."""


def refusal(
    error: ConflictError | NoQuorumError | StoreMovedError | StoreWriteError | UnknownOutcomeError,
) -> Record:
    """Return the record for an error. `checked` raises it on the other node."""
    match error:
        case ConflictError():
            return Record({"error": error.code, "key": error.key, "expected": error.expected, "found": error.found})
        case NoQuorumError():
            return Record({"error": error.code, "reason": error.reason})
        case StoreWriteError():
            return Record({"error": error.code, "path": error.path, "reason": error.reason})
        case UnknownOutcomeError():
            return Record({"error": error.code, "key": error.key})
        case _:
            return Record({"error": error.code})


def checked(record: Record) -> Record:
    """Return a response, or raise the error that it contains."""
    head = record.head
    match head.get("error"):
        case None:
            return record
        case EntryExistsError.code:
            raise EntryExistsError(head["key"], head["found"])
        case ConflictError.code:
            raise ConflictError(head["key"], head["expected"], head["found"])
        case StoreMovedError.code:
            raise StoreMovedError
        case NoQuorumError.code:
            raise NoQuorumError(head["reason"])
        case StoreWriteError.code:
            raise StoreWriteError(head["path"], head["reason"])
        case _:
            raise NoAnswerError("the holder does not know the result")


@contextmanager
def reaching(messenger: Messenger, node_id: str) -> Iterator[None]:
    """Distinguish requests that no node received from those without a response."""
    if not messenger.connected:
        raise NotSentError("this node has no connection to the others")
    try:
        yield
    except NoRespondersError as error:
        raise NotSentError(f"node {node_id!r}, which holds the decisions, cannot be reached") from error
    except RemoteError as error:
        if error.code == "OVERLOADED":
            raise NotSentError(f"node {node_id!r}, which holds the decisions, is overloaded") from error
        raise NoAnswerError(str(error)) from error
    except (DeadlineExceededError, DisconnectedError, StreamBrokenError) as error:
        raise NoAnswerError(str(error)) from error
    except MessengerError as error:
        raise NotSentError(str(error)) from error
