"""Record of a keyed table in the consensus store: its settings, and which nodes have which partition.

>>> record = TableRecord.founded("entries", "t1", ("a", "f1"), TableSettings(copies=2, partitions=4), ["a", "b"])
>>> record.partitions[1].nodes, record.partition_of("some key")
(('b', 'a'), 2)
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Literal
from zlib import crc32

from app_framework.storage.errors import DatabaseChangeError
from app_framework.tables import defaults
from app_framework.tables.columns import TableColumns
from app_framework.tables.errors import TableSettingsError
from app_framework.tables.history import ReplicaId
from app_framework.tables.partition import PartitionRecord

FORMAT = 1
PREFIX = "documents.tables"


@dataclass(frozen=True, slots=True)
class TableSettings:
    """The settings of a keyed table."""

    copies: int = defaults.COPIES  # the number of nodes that have each entry, if the cluster has as many
    partitions: int = defaults.PARTITIONS  # the number of parts into which the keys are divided. It cannot be changed.
    # ``disk``, or ``memory`` for entries that are lost when all nodes with a copy have stopped
    storage: Literal["disk", "memory"] = defaults.STORAGE
    # The number of copies that must have a write before it is acknowledged, or ``all``.
    ack: int | Literal["all"] = defaults.ACK
    # ``consistent`` if only the side of a split network goes on that reaches the consensus store, ``available`` if both
    # sides do. Entries that both have changed are then in conflict.
    on_split: Literal["consistent", "available"] = defaults.ON_SPLIT
    # ``partitioned``, or ``consensus`` for a small table in the consensus store
    policy: Literal["partitioned", "consensus"] = defaults.POLICY
    # The type of each field, if all values are objects with the same fields.
    columns: Mapping[str, str] = field(default_factory=dict)
    conflicts: Any = defaults.CONFLICTS  # how conflicts of an ``available`` table are resolved; see document databases

    @property
    def engine(self) -> Literal["owned", "available", "consensus"]:
        """The name of the `TableEngine` that keeps the entries."""
        if self.policy == "consensus":
            return "consensus"
        return "owned" if self.on_split == "consistent" else "available"

    @property
    def is_owned(self) -> bool:
        """Whether each partition has an owner, which alone reads and writes."""
        return self.engine == "owned"

    @property
    def followed_partitions(self) -> int:
        """The number of partitions whose changes a feed receives. An ``available`` table has one log for all."""
        return 1 if self.on_split == "available" else self.partitions

    def check(self) -> None:
        """Check that the settings fit together.

        Raises:
            TableSettingsError: two settings exclude each other.
        """
        if self.ack != "all" and self.on_split == "consistent":
            raise TableSettingsError(
                "ack", "a table with on-split: consistent needs ack: all, or a split could lose acknowledged writes"
            )
        if self.ack != "all" and not 1 <= self.ack <= self.copies:
            raise TableSettingsError("ack", f"the table has {self.copies} copies; write all, or a number up to that")
        if self.policy == "consensus" and self.on_split == "available":
            raise TableSettingsError("policy", "a table with policy: consensus cannot have on-split: available")
        if self.storage == "memory" and not self.is_owned:
            raise TableSettingsError("storage", "only a table with on-split: consistent and owners can be in memory")
        if self.conflicts != "manual" and self.on_split == "consistent":
            raise TableSettingsError("conflicts", "only a table with on-split: available has conflicts")
        try:
            TableColumns(self.columns)
        except ValueError as error:
            raise TableSettingsError("columns", str(error)) from None


@dataclass(frozen=True, slots=True)
class TableRecord:
    """A keyed table in the cluster. Every change returns a new record, which is written by compare-and-set."""

    name: str
    id: str  # an id that is created with it
    settings: TableSettings
    partitions: tuple[PartitionRecord, ...]  # the record of each partition; none if the partitions have no owners
    revision: int = 0  # the revision in the consensus store; 0 if it was not written
    is_deleted: bool = False  # whether the table was deleted. The record stays until every node has deleted its file.
    unaware: tuple[str, ...] = ()  # the nodes that have not done so yet

    @classmethod
    def founded(
        cls, name: str, id_: str, founder: ReplicaId, settings: TableSettings, nodes: Sequence[str]
    ) -> TableRecord:
        """Return the record of a new table. The founder has all partitions, and the other nodes copy theirs from it."""
        if not settings.is_owned:
            return cls(name, id_, settings, ())
        first = PartitionRecord(1, 1, (founder,), (founder[0],))
        record = cls(name, id_, settings, (first,) * settings.partitions)
        return record.placed(nodes)

    def brought(self, name: str, founder: ReplicaId, nodes: Sequence[str]) -> TableRecord | None:
        """Return the record of a table that a node brings into its first cluster; None if others have parts of it.

        Args:
            name: its name there.
            founder: the node with its file, which has all entries.
            nodes: the nodes of the cluster.
        """
        if any([file for _, file in partition.active] != [founder[1]] for partition in self.partitions):
            return None
        alone = [
            partition.change(epoch=partition.epoch + 1, active=(founder,), nodes=(founder[0],))
            for partition in self.partitions
        ]
        return replace(self, name=name, partitions=tuple(alone), revision=0).placed(nodes)

    @property
    def key(self) -> str:
        """The key in the consensus store."""
        return f"{PREFIX}.{self.name}"

    @property
    def moving(self) -> int:
        """The number of partitions that are still being copied to the nodes that should have them."""
        return sum({node for node, _ in partition.active} != {*partition.nodes} for partition in self.partitions)

    def deleted(self, nodes: Iterable[str]) -> TableRecord:
        """Return the record after the deletion of the table, which these nodes have to see."""
        unaware = {*nodes, *(node for partition in self.partitions for node in partition.nodes)}
        return replace(self, is_deleted=True, partitions=(), unaware=tuple(sorted(unaware)))

    def partition_of(self, key: str) -> int:
        """Return the number of the partition that has a key. It is the same on every node and in every version."""
        return crc32(key.encode()) % self.settings.partitions

    def change(self, number: int, partition: PartitionRecord) -> TableRecord:
        """Return the table with a new record of one partition.

        The same table if the given record does not follow the present one.
        """
        if partition.revision != self.partitions[number].revision + 1:
            return self
        changed = (*self.partitions[:number], partition, *self.partitions[number + 1 :])
        return replace(self, partitions=changed)

    def placed(self, nodes: Sequence[str]) -> TableRecord:
        """Return the table with its partitions spread evenly over some nodes, with as few moves as possible.

        The first node of each partition should own it. Nodes own and have the same number of partitions, give or take
        one.
        """
        if not self.partitions:
            return self
        copies = min(self.settings.copies, len(nodes))
        holders = [[node for node in partition.nodes if node in nodes][:copies] for partition in self.partitions]
        load = Counter(dict.fromkeys(nodes, 0))
        load.update(node for partition_nodes in holders for node in partition_nodes)
        for partition_nodes in holders:
            while len(partition_nodes) < copies:
                node = min((node for node in nodes if node not in partition_nodes), key=lambda node: (load[node], node))
                partition_nodes.append(node)
                load[node] += 1
        _even_out(holders, load)
        _share_ownership(holders, nodes)
        changed = tuple(
            partition if partition.nodes == tuple(new) else partition.change(nodes=tuple(new))
            for partition, new in zip(self.partitions, holders, strict=True)
        )
        return replace(self, partitions=changed)

    def to_bytes(self) -> bytes:
        """Return the value for the consensus store."""
        document = {
            "format": FORMAT,
            "name": self.name,
            "id": self.id,
            "settings": asdict(self.settings),
            "partitions": [partition.as_json() for partition in self.partitions],
        }
        if self.is_deleted:
            document |= {"is_deleted": True, "unaware": self.unaware}
        return json.dumps(document, separators=(",", ":")).encode()

    @classmethod
    def from_bytes(cls, value: bytes, revision: int) -> TableRecord:
        """Return the record of a value in the consensus store.

        Raises:
            DatabaseChangeError: a newer version of this program wrote it.
        """
        document: Mapping[str, Any] = json.loads(value)
        if document["format"] > FORMAT:
            raise DatabaseChangeError(
                f"table {document.get('name')!r} was changed by a newer version of app-framework; update this node"
            )
        partitions = tuple(PartitionRecord.from_json(partition) for partition in document["partitions"])
        settings = TableSettings(**document["settings"])
        is_deleted = document.get("is_deleted", False)
        unaware = tuple(document.get("unaware", ()))
        return cls(document["name"], document["id"], settings, partitions, revision, is_deleted, unaware)


def _even_out(holders: list[list[str]], load: Counter[str]) -> None:
    """Move single copies from the fullest nodes to the emptiest ones until they differ by one at most."""
    for _ in range(len(holders) * len(load)):
        fullest = max(load, key=lambda node: (load[node], node))
        emptiest = min(load, key=lambda node: (load[node], node))
        if load[fullest] - load[emptiest] <= 1:
            return
        movable = [
            partition_nodes
            for partition_nodes in holders
            if fullest in partition_nodes and emptiest not in partition_nodes
        ]
        if not movable:
            return
        # A copy that is not the owner's is cheaper to move.
        chosen = max(movable, key=lambda partition_nodes: partition_nodes.index(fullest))
        chosen[chosen.index(fullest)] = emptiest
        load[fullest] -= 1
        load[emptiest] += 1


def _share_ownership(holders: list[list[str]], nodes: Sequence[str]) -> None:
    """Let each node be the first of about the same number of partitions."""
    owned = Counter(dict.fromkeys(nodes, 0))
    owned.update(partition_nodes[0] for partition_nodes in holders)
    for _ in range(len(holders)):
        moved = False
        for partition_nodes in holders:
            best = min(partition_nodes, key=lambda node: owned[node])
            if owned[partition_nodes[0]] - owned[best] > 1:
                owned[partition_nodes[0]] -= 1
                owned[best] += 1
                partition_nodes.remove(best)
                partition_nodes.insert(0, best)
                moved = True
        if not moved:
            return
