"""Consensus store: entries with revisions, written by compare-and-set.

`LocalConsensusStore` keeps them in SQLite while there are one or two machines, `JetStreamConsensusStore` in a
replicated stream. One test suite checks both. Revisions are numbers for the whole store. They grow with every write,
never go back, and continue after the migration to the other store.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Protocol

from app_framework.cluster.errors import InvalidKeyError, ValueTooLargeError

KEY_CHARS_MAX = 512
RECOVERED = "folders.recovered"
"""The key of the time of the last `af cluster recover`, in microseconds since 1970."""
VALUE_BYTES_MAX = 768 * 1024
"""The largest value. It leaves space for headers and base64 in responses of at most 1 MiB: 768 KiB become 1 MiB."""

_KEY = re.compile(r"[A-Za-z0-9_=/-]+(\.[A-Za-z0-9_=/-]+)*\Z")


@dataclass(frozen=True, slots=True)
class Entry:
    """One entry of the store.

    Args:
        key: tokens joined by dots.
        value: its bytes.
        revision: the revision of its last write.
    """

    key: str
    value: bytes
    revision: int


@dataclass(frozen=True, slots=True)
class Change:
    """One write, as a watcher receives it.

    Args:
        key: the key of the entry.
        value: its new bytes; None when it was deleted.
        revision: the revision of the write.
    """

    key: str
    value: bytes | None
    revision: int


class ConsensusStore(Protocol):
    """A small, durable map with the same content for all members.

    A write is durable when its call has returned, as far as the implementation promises. After `ConflictError`,
    `NoQuorumError` or `StoreMovedError` nothing was written. After `UnknownOutcomeError` the entry may have been
    written. Repeating the same call with the same `op_id` within two minutes is safe and returns the result.
    """

    async def get(self, key: str) -> Entry | None:
        """Return an entry from the place of the metadata. It may be outdated until a write confirms it."""

    async def create(self, key: str, value: bytes, *, op_id: str = "") -> int:
        """Write an entry that must not exist yet, and return its revision.

        Raises:
            EntryExistsError: the entry exists.
        """
        return await self._write("create", key, check_value(key, value), 0, op_id)

    async def update(self, key: str, value: bytes, revision: int, *, op_id: str = "") -> int:
        """Write an entry that must still have the given revision, and return its new one.

        Raises:
            ConflictError: the entry has another revision or was deleted.
        """
        return await self._write("update", key, check_value(key, value), revision, op_id)

    async def delete(self, key: str, revision: int, *, op_id: str = "") -> int:
        """Delete an entry that must still have the given revision, and return the revision of the deletion.

        Raises:
            ConflictError: the entry has another revision or was deleted.
        """
        return await self._write("delete", key, None, revision, op_id)

    async def renew(self, key: str, value: bytes, revision: int) -> int:
        """Update an entry with a value that does no harm if it is written after the call has failed."""
        return await self.update(key, value, revision)

    async def _write(self, action: str, key: str, value: bytes | None, revision: int, op_id: str) -> int:
        """Write an entry for `create`, `update` or `delete`."""
        raise NotImplementedError

    async def entries(self, prefix: str = "") -> tuple[Entry, ...]:
        """Return all entries whose key is the prefix or begins with ``prefix.``, in the order of their keys."""

    def watch(self, prefix: str = "", *, after: int = 0) -> AsyncIterator[Change]:
        """Yield the newest write of every key that is newer than `after`, then every write as it happens.

        The watch continues after disconnections and elections. It may leave out writes that were replaced by later ones
        of the same key. Revisions only grow. It ends when the store or the iterator is closed.
        """

    async def barrier(self) -> int:
        """Write a sentinel through the majority and return its revision.

        Later reads are not older than the sentinel. This takes 2.6 ms.
        """

    async def read(self, keys: Sequence[str]) -> tuple[Entry | None, ...]:
        """Return entries as they were at one moment after the call began (linearizable).

        This is a barrier and a read.
        """

    async def close(self) -> None:
        """End all watches; further calls raise."""


class FollowedStore(ConsensusStore, Protocol):
    """A consensus store whose entries this node knows without asking anybody."""

    def known(self, prefix: str = "") -> Sequence[Entry]:
        """Return the entries of `entries` as this node last knew them, with all writes of its own."""


def check_key(key: str) -> str:
    """Return a valid key unchanged.

    >>> check_key("cmd.4f")
    'cmd.4f'

    Raises:
        InvalidKeyError: the key is invalid.
    """
    if len(key) > KEY_CHARS_MAX or not _KEY.match(key):
        raise InvalidKeyError(key)
    return key


def check_value(key: str, value: bytes) -> bytes:
    """Return a valid value unchanged.

    Raises:
        ValueTooLargeError: the value has too many bytes.
    """
    if len(value) > VALUE_BYTES_MAX:
        raise ValueTooLargeError(key, len(value), VALUE_BYTES_MAX)
    return value
