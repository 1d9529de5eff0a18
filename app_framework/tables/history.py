"""The fate of changes that a follower has and its owner lacks.

After a failover, such changes were never acknowledged, because the new owner would have them. That holds only if its
disk has not gone back in time, and a disk can do so only while its node is down. So a log lists the places at which an
owner went on from its own disk, without having followed another owner since its start.

>>> restarts = [Restart(20, is_older=False)]
>>> [fate_after(same, [(1, 0), (2, 10), (3, 20)], restarts, acknowledged=10) for same in (10, 20, 9)]
['drop', 'save', 'merge']
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Literal, NamedTuple

ReplicaId = tuple[str, str]
"""The node of a replica, and the id of its file. A lost, restored or copied file gets another id."""
Epochs = Sequence[Sequence[int]]
"""The epochs of a log, each with the number after which it began."""
Fate = Literal["drop", "save", "merge"]


class Restart(NamedTuple):
    """A place of a log after which acknowledged changes may be missing."""

    after: int  # the number of the last change that the owner's disk had
    is_older: bool  # whether that disk is known to be an older copy
    id: int = 0  # a random number, because several restarts can have the same place


def restarts_after(known: int, restarts: Sequence[Restart]) -> Sequence[Restart]:
    """Return the restarts after the last one that a follower knows. It has made its own changes since that one."""
    ids = [restart.id for restart in restarts]
    return restarts[ids.index(known) + 1 :] if known and known in ids else restarts


def fate_after(same: int, epochs: Epochs, restarts: Iterable[Restart], acknowledged: int) -> Fate:
    """Return what becomes of a follower's changes that its owner lacks.

    They are dropped if they cannot have been acknowledged, and merged if the owner is known to have lost changes.
    Otherwise they are saved for people: a write that a client has seen to be absent must not appear later.

    Args:
        same: the last number up to which both logs are the same.
        epochs: the epochs of the owner.
        restarts: the restarts in its log that the follower does not know.
        acknowledged: the number up to which the follower knows that its changes were acknowledged.
    """
    fork = min((start for _, start in epochs if start >= same), default=same)
    there = [restart for restart in restarts if restart.after == fork]
    if acknowledged > same or any(restart.is_older for restart in there):
        return "merge"
    return "save" if there else "drop"
