"""Ongoing tasks of a database: what the cluster does with its documents all the time, or at fixed times.

A component that has such tasks extends `TaskSource`. Then they are in `GET /databases/{database}/tasks`, in the Studio
and in the metrics, with those of all other components.

class Backups(TaskSource):
    async def tasks_of(self, database: str) -> list[OngoingTask]:
        return [OngoingTask("nightly", "backup", "idle", node="node-b", next_run=midnight)]
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal

from app_framework.cluster.store.interface import ConsensusStore
from app_framework.errors import ServiceUnavailableError

DECISION_S = 2.0
"""The time in which a cluster with a majority surely decides."""

Kind = Literal["subscription", "replication", "etl", "backup"]
State = Literal["running", "idle", "waiting"]


@dataclass(frozen=True, slots=True)
class OngoingTask:
    """A task as people see it.

    Args:
        name: its name. No other task of the same kind and database has it.
        kind: the kind of the task.
        state: ``running`` while it has work, ``idle`` until there is some, and ``waiting`` while it cannot work.
        reason: why it waits, or what went wrong in its last run; empty if there is nothing to say.
        node: the node that works, or will work next; None if every node of the database can.
        pinned_node: the only node that may work; None if the cluster chooses one.
        last_run: the time when it last did something; None if it has not yet.
        next_run: the time when it is due again; None if it follows the changes.
        lag: the number of documents that wait for it; None if that is not known now.
    """

    name: str
    kind: Kind
    state: State
    reason: str = ""
    node: str | None = None
    pinned_node: str | None = None
    last_run: datetime | None = None
    next_run: datetime | None = None
    lag: int | None = None

    def as_answer(self) -> dict[str, object]:
        """Return the task as clients receive it."""
        return {
            "name": self.name,
            "kind": self.kind,
            "state": self.state,
            "reason": self.reason or None,
            "node": self.node,
            "pinnedNode": self.pinned_node,
            "lastRun": _format_time(self.last_run),
            "nextRun": _format_time(self.next_run),
            "lag": self.lag,
        }

    @classmethod
    def of(cls, answer: Mapping[str, Any]) -> OngoingTask:
        """Return the task that `as_answer` has returned."""
        last_run, next_run = (
            datetime.fromisoformat(answer[key]) if answer[key] else None for key in ("lastRun", "nextRun")
        )
        return cls(
            answer["name"],
            answer["kind"],
            answer["state"],
            reason=answer["reason"] or "",
            node=answer["node"],
            pinned_node=answer["pinnedNode"],
            last_run=last_run,
            next_run=next_run,
            lag=answer["lag"],
        )


class TaskSource(ABC):
    """A component that has ongoing tasks."""

    @abstractmethod
    async def tasks_of(self, database: str) -> Sequence[OngoingTask]:
        """Return the tasks of a database. It is called on a node that has the documents.

        Raises:
            ServiceUnavailableError: they cannot be read now.
        """


class OngoingTasks:
    """The ongoing tasks of all components.

    Args:
        sources: the components.
    """

    def __init__(self, sources: Sequence[TaskSource]) -> None:
        self._sources = tuple(sources)

    async def of(self, database: str) -> list[OngoingTask]:
        """Return the tasks of a database by kind and name."""
        found = await asyncio.gather(*(source.tasks_of(database) for source in self._sources))
        return sorted((task for tasks in found for task in tasks), key=lambda task: (task.kind, task.name))


async def pause_reason(store: ConsensusStore) -> str:
    """Return why tasks pause because the cluster cannot decide now; empty if it can."""
    try:
        async with asyncio.timeout(DECISION_S):
            await store.barrier()
    except (ServiceUnavailableError, TimeoutError) as error:
        return f"it pauses until the cluster can decide: {str(error) or 'the majority of the nodes does not respond'}"
    return ""


def _format_time(time: datetime | None) -> str | None:
    """Return a time in UTC as ISO 8601.

    >>> _format_time(datetime(2026, 5, 1, 12, tzinfo=UTC))
    '2026-05-01T12:00:00Z'
    """
    return time.astimezone(UTC).isoformat(timespec="seconds").replace("+00:00", "Z") if time is not None else None
