"""Check that a server has the history of the stream's leader, before a node reads from it.

JetStream places a consumer on any server with a copy. After most voters have returned from old snapshots, a server that
kept its disk has other messages under the same revisions, and no server notices. But it lacks the entries with which
the returned nodes recorded their starts. If it was the leader, it still responds as one for a moment, so the majority
confirms which starts there are.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from app_framework.cluster.store.jetstream_api import Stored

ReadMessages = Callable[[Sequence[str]], Awaitable[Sequence[Stored | None]]]
"""Returns the last messages of some subjects."""


@dataclass(frozen=True, slots=True)
class RecordedStarts:
    """The starts of nodes that the leader has."""

    subjects: tuple[str, ...] = ()  # the subjects of their entries
    servers: set[str] = field(default_factory=set)  # the servers that are known to have them all


class ReplicaCheck:
    """Remembers the checked servers until another node starts.

    Args:
        subject: the subject of the list of starts.
        read: reads from a server that believes it is the leader.
        read_confirmed: reads through the majority, with a write for each subject.
    """

    def __init__(self, subject: str, read: ReadMessages, read_confirmed: ReadMessages) -> None:
        self._subject = subject
        self._read = read
        self._read_confirmed = read_confirmed
        self._listed = b""
        self._starts = RecordedStarts()

    async def read_starts(self) -> RecordedStarts:
        """Return the starts that a server must have now."""
        (stored,) = await self._read_confirmed([self._subject])
        listed = stored.data if stored else b""
        if listed != self._listed:
            subjects = [f"{self._subject}.{id_}" for id_ in json.loads(listed or b"{}")]
            present = _list_present(await self._read(subjects))
            # A store that was recovered from a node's copy may list a start without having its entry.
            missing = [subject for subject in subjects if subject not in present]
            present += _list_present(await self._read_confirmed(missing))
            self._listed = listed
            self._starts = RecordedStarts(present)
        return self._starts


def _list_present(messages: Sequence[Stored | None]) -> tuple[str, ...]:
    """Return the subjects of the entries that exist."""
    return tuple(message.subject for message in messages if message and not message.is_deletion)
