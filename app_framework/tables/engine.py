"""Engines of keyed tables, which keep their entries. The settings of a table choose its engine.

| engine | its tables |
| --- | --- |
| `OwnedTables` | each partition has an owner, which alone reads and writes it, and copies on other nodes |
| `AvailableTables` | ``on-split: available``: every copy accepts changes, also while the network is split |
| `ConsensusTables` | ``policy: consensus``: the consensus store has the entries |
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Any

from app_framework.errors import ServiceUnavailableError
from app_framework.tables.changes import Changes
from app_framework.tables.errors import NoConflictsError, UnfinishedPurgeError
from app_framework.tables.nodes import TableNodes
from app_framework.tables.operations import PURGE
from app_framework.tables.partition import FeedPosition, Row
from app_framework.tables.record import TableRecord, TableSettings
from app_framework.tables.replicas import Outcome
from app_framework.tables.requests import TableRequest

EndCheck = Callable[[Mapping[int, FeedPosition]], bool]
"""Reports whether a feed with these positions has all changes up to some moment."""

PURGES_AT_ONCE = 8
"""The number of partitions that are purged at the same time."""
PURGE_TIMEOUT_S = 15.0
"""The time for the next entries of a partition. Another owner may have to take over."""

Keys = list[tuple[str, int]]
"""Keys with the versions of their entries, by key."""


class TableEngine:
    """Keeps the entries of the tables with certain settings.

    Args:
        nodes: the nodes with keyed tables.
    """

    def __init__(self, nodes: TableNodes) -> None:
        self.nodes = nodes

    # -- tables --------------------------------------------------------------------------------------------------------

    async def create(self, name: str, id_: str, settings: TableSettings) -> str:
        """Make what a new table needs before it has a record, and return the id of its file; empty without one."""
        return ""

    async def bring(self, former: TableRecord, name: str, *, is_back: bool) -> TableRecord | None:
        """Return the record with which a table of this node enters its cluster; None if it cannot.

        Args:
            former: the record that this node has.
            name: the name of the table in the cluster.
            is_back: whether the node was in this cluster before.
        """
        return former.brought(name, (self.nodes.name, ""), self.nodes.possible())

    def is_open(self, record: TableRecord) -> bool:
        """Return whether this node has opened its file of a table, if it needs one."""
        return True

    async def open(self, record: TableRecord) -> None:
        """Take over a new record of a table, and open the file of this node."""

    async def rename(self, record: TableRecord, name: str) -> None:
        """Close a table, and rename its file."""

    async def close(self, record: TableRecord) -> None:
        """Close the file of this node."""

    async def delete(self, record: TableRecord) -> None:
        """Delete entries in other places than files and the consensus store, on all nodes."""

    async def place(self, record: TableRecord) -> None:
        """Improve the placement of the copies. Call this on the node that leads."""

    # -- entries -------------------------------------------------------------------------------------------------------

    def order_of(self, record: TableRecord, number: int) -> list[str]:
        """Return the nodes that accept operations on a partition, the preferred one first; none if every node does."""
        return []

    async def run(self, record: TableRecord, request: TableRequest, timeout_s: float | None = None) -> Any:
        """Run operations on whatever nodes have the partition; see `KeyedTables.execute`."""
        raise NotImplementedError

    async def execute(self, record: TableRecord, request: TableRequest) -> Outcome:
        """Run operations on this node, which another one may have sent."""
        return "refused", None

    def read(self, record: TableRecord, key: str) -> Row | None:
        """Return a row at once.

        Raises:
            LookupError: this node may not do that without asking others. `run` does.
        """
        raise LookupError(key)

    async def read_copy(self, record: TableRecord, key: str) -> Any:
        """Return the result of ``get``, which may be outdated if nobody else can respond."""
        raise NotImplementedError

    async def keys(self, record: TableRecord, wanted: Mapping[str, Any], *, everywhere: bool) -> tuple[Keys, list[str]]:
        """Return keys and the nodes that did not respond. `wanted` has the ``prefix``, ``tag`` and ``limit``."""
        return await self.scan(record, **wanted), []

    async def scan(self, record: TableRecord, *, prefix: str, tag: str, limit: int) -> Any:
        """Return the keys that this node has."""
        raise NotImplementedError

    async def expired(self, record: TableRecord, limit: int) -> Sequence[tuple[int, str]]:
        """Return keys of expired entries that this node has to remove, each with its partition."""
        return ()

    async def purge(self, record: TableRecord) -> int:
        """Remove all entries, and return their number; see `KeyedTables.purge`."""
        free = asyncio.Semaphore(PURGES_AT_ONCE)

        async def purge_partition(number: int) -> int:
            removed = 0
            after: str | None = ""
            async with free:
                while after is not None:
                    request = TableRequest(record.name, number, [{"do": PURGE, "key": after}])
                    count, after = await self.run(record, request, PURGE_TIMEOUT_S)
                    removed += count
            return removed

        purges = [asyncio.create_task(purge_partition(number)) for number in range(record.settings.partitions)]
        try:
            return sum(await asyncio.gather(*purges))
        except ServiceUnavailableError:
            raise UnfinishedPurgeError(record.name) from None
        finally:
            for purge in purges:
                purge.cancel()

    async def conflicts(self, record: TableRecord) -> list[dict[str, Any]]:
        """Return the entries with several values; see `KeyedTables.conflicts`."""
        raise NoConflictsError(record.name)

    async def restore(self, record: TableRecord, node: str, strategy: object) -> dict[str, Any]:
        """Resolve all conflicts; see `KeyedTables.restore`."""
        raise NoConflictsError(record.name)

    # -- changes -------------------------------------------------------------------------------------------------------

    def follow(self, record: TableRecord, positions: Mapping[int, FeedPosition]) -> AsyncGenerator[Changes]:
        """Yield the changes of a table as they happen; see `TableChanges.follow`."""
        raise NotImplementedError

    def read_all(self, record: TableRecord, positions: Mapping[int, FeedPosition]) -> AsyncGenerator[Changes]:
        """Yield the changes of a table after some positions, up to now; see `TableChanges.read_all`."""
        raise NotImplementedError

    async def find_end(
        self, record: TableRecord, positions: Mapping[int, FeedPosition], *, needs_all: bool
    ) -> EndCheck:
        """Return the check for all changes that are acknowledged now.

        Args:
            record: the table.
            positions: the present positions of the feed.
            needs_all: whether every copy that accepts writes of its own must respond.
        """
        ends: dict[int, FeedPosition] = {}
        void: dict[int, FeedPosition | None] = {}  # the positions that their partitions do not know
        async with aclosing(self.read_all(record, positions)) as changes:
            async for found in changes:
                ends |= {
                    number: partition_changes.position
                    for number, partition_changes in found.items()
                    if partition_changes.rows
                }
                void |= {
                    number: positions.get(number)
                    for number, partition_changes in found.items()
                    if partition_changes.begins_again
                }
        return lambda now: (
            all(now.get(number) != position for number, position in void.items())
            and all(now.get(number, FeedPosition()).sequence >= end.sequence for number, end in ends.items())
        )

    def ends(self, record: TableRecord) -> Mapping[int, int]:
        """Return the number of the last change of each partition that this node owns."""
        return {}
