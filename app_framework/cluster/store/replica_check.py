"""Check that a server has the history of the stream's leader, before a node reads from it.

JetStream places a consumer on any server with a copy. After most voters have returned from old snapshots, a server that
kept its disk has other messages under the same revisions, and no server notices. But it lacks the entries with which
the returned nodes recorded their starts.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from app_framework.cluster.store.jetstream_api import Stored


@dataclass(frozen=True, slots=True)
class RecordedStarts:
    """The starts of nodes that the leader has."""

    subjects: tuple[str, ...] = ()  # the subjects of their entries
    servers: set[str] = field(default_factory=set)  # the servers that are known to have them all


class ReplicaCheck:
    """Remembers the checked servers until another node starts.

    Args:
        subject: the subject of the list of starts.
        read: returns the leader's last messages of some subjects.
    """

    def __init__(self, subject: str, read: Callable[[Sequence[str]], Awaitable[Sequence[Stored | None]]]) -> None:
        self._subject = subject
        self._read = read
        self._listed = b""
        self._starts = RecordedStarts()

    async def read_starts(self) -> RecordedStarts:
        """Return the starts that a server must have now."""
        (stored,) = await self._read([self._subject])
        listed = stored.data if stored else b""
        if listed != self._listed:
            # A store that was recovered from a node's copy may list a start without having its entry.
            found = await self._read([f"{self._subject}.{id_}" for id_ in json.loads(listed or b"{}")])
            subjects = tuple(message.subject for message in found if message and not message.is_deletion)
            self._listed = listed
            self._starts = RecordedStarts(subjects)
        return self._starts
