"""Record of a document database in the consensus store: its replicas, in the order of preference, and its settings.

This module does no I/O. Every change returns a new record, which is written by compare-and-set.

>>> record = DatabaseRecord("Spade", "d1", (DatabaseReplica("node-a", "A-x1"),), replication_factor=1)
>>> [member.node for member in record.add(DatabaseReplica("node-b", "B-k9", state="promotable")).members]
['node-a', 'node-b']
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Literal

from app_framework.cluster.state.view import Decision
from app_framework.documents.errors import NotAReplicaError
from app_framework.storage.errors import DatabaseChangeError

FORMAT = 1
PREFIX = "documents.databases"
"""The prefix of the keys of all records."""

DECISIONS_MAX = 20
"""The number of decisions of the supervisor that a record keeps."""

MemberState = Literal["member", "promotable", "rehab"]


@dataclass(frozen=True, slots=True)
class DatabaseReplica:
    """One replica of a database.

    Args:
        node: the node that has it.
        log: the log id of its file. It is chosen before the file exists, so that other replicas wait for it.
        exists: whether the file was made. If it is missing from then on, it is lost, and its log id is not used again.
        state: ``member`` serves clients, ``promotable`` copies the database for the first time, and ``rehab`` catches
            up after a failure.
        reason: why it is not a member.
    """

    node: str
    log: str
    exists: bool = False
    state: MemberState = "member"
    reason: str = ""


@dataclass(frozen=True, slots=True)
class DatabaseRecord:
    """A database in the cluster.

    Args:
        name: its name.
        id: an id that is created with it. A database of the same name that is created later has another one.
        members: its replicas. Clients use the first one that is a member. In a new database, it creates the first file.
        replication_factor: the number of replicas that the supervisor maintains.
        is_dynamic: whether the supervisor places a new replica on another node when one is gone for long.
        settings: the settings that all replicas share: ``conflicts``, ``revisions`` and ``indexes``.
        is_deleted: whether the database was deleted. The record stays until every node has seen that and has deleted
            its file.
        unaware: the nodes that have not seen the deletion yet.
        decisions: the last decisions of the supervisor, the newest last.
        revision: the revision of the record in the consensus store; 0 if it was not written.
    """

    name: str
    id: str
    members: tuple[DatabaseReplica, ...]
    replication_factor: int
    settings: Mapping[str, Any] = field(default_factory=dict)
    is_deleted: bool = False
    is_dynamic: bool = False
    decisions: tuple[Decision, ...] = ()
    unaware: tuple[str, ...] = ()
    revision: int = 0

    @property
    def key(self) -> str:
        """The key in the consensus store."""
        return f"{PREFIX}.{self.name}"

    @property
    def folder(self) -> str:
        """The name of the folder for the files of this database."""
        return f"{self.name}-{self.id}"

    @property
    def is_founded(self) -> bool:
        """Whether the first file was made. Every later one is a copy."""
        return any(member.exists for member in self.members)

    @property
    def logs(self) -> dict[str, str]:
        """The log id of each replica by node."""
        return {member.node: member.log for member in self.members}

    def member(self, node: str) -> DatabaseReplica | None:
        """Return the replica of a node; None if it has none."""
        return next((member for member in self.members if member.node == node), None)

    def add(self, member: DatabaseReplica) -> DatabaseRecord:
        """Return the record with one more replica, at the end.

        Raises:
            DatabaseChangeError: the node has a replica already.
        """
        if self.member(member.node) is not None:
            raise DatabaseChangeError(f"node {member.node!r} has database {self.name!r} already")
        return replace(self, members=(*self.members, member))

    def remove(self, node: str, *, inactive: Collection[str] = ()) -> DatabaseRecord:
        """Return the record without the replica of a node.

        Args:
            node: the node.
            inactive: the nodes that do not respond now.

        Raises:
            NotAReplicaError: the node has none.
            DatabaseChangeError: no other replica is complete, or none of those responds.
        """
        if self.member(node) is None:
            raise NotAReplicaError(self.name, node, tuple(member.node for member in self.members))
        others = tuple(member for member in self.members if member.node != node)
        complete = [member.node for member in others if member.exists and member.state != "promotable"]
        if not complete:
            raise DatabaseChangeError(
                f"node {node!r} has the only complete copy of database {self.name!r}; add another node first, and wait "
                "until it is a member"
            )
        if all(other in inactive for other in complete):
            raise DatabaseChangeError(
                f"no other node with a complete copy of database {self.name!r} answers now; wait for "
                f"{' or '.join(complete)}, or add another node first"
            )
        return replace(self, members=others)

    def change(self, node: str, **changes: Any) -> DatabaseRecord:
        """Return the record with changes of one replica, which keeps its place."""
        members = tuple(replace(member, **changes) if member.node == node else member for member in self.members)
        return replace(self, members=members)

    def move_last(self, node: str, **changes: Any) -> DatabaseRecord:
        """Return the record with a replica at the end, and with changes of it."""
        changed = self.change(node, **changes)
        others = tuple(member for member in changed.members if member.node != node)
        return replace(changed, members=(*others, *(member for member in changed.members if member.node == node)))

    def deleted(self, nodes: Iterable[str]) -> DatabaseRecord:
        """Return the record after the deletion of the database, which these nodes have to see."""
        unaware = sorted({*nodes, *(member.node for member in self.members)})
        return replace(self, is_deleted=True, members=(), unaware=tuple(unaware))

    def decided(self, decision: Decision) -> DatabaseRecord:
        """Return the record with one more decision."""
        return replace(self, decisions=(*self.decisions, decision)[-DECISIONS_MAX:])

    def made(self, node: str, log: str, *, is_copy: bool) -> DatabaseRecord:
        """Return the record after a node has made its file.

        Nothing changes if the record does not name the file, or if another node has made the first one. Then this one
        has to be a copy.
        """
        member = self.member(node)
        if member is None or member.log != log or (self.is_founded and not is_copy):
            return self
        return self.change(node, exists=True)

    def is_made(self, node: str, log: str) -> bool:
        """Return whether the record has a file of a node."""
        member = self.member(node)
        return member is not None and member.log == log and member.exists

    def copy_again(self, node: str, former: str, log: str, reason: str) -> DatabaseRecord:
        """Return the record with a new file for a replica, which is a copy of another one.

        Nothing changes if the record does not name the former file any more, or no other replica is complete.
        """
        member = self.member(node)
        if (
            member is None
            or member.log != former
            or not any(other.exists and other != member for other in self.members)
        ):
            return self
        return self.change(node, log=log, exists=False, state="promotable", reason=reason)

    def rename_file(self, node: str, former: str, log: str, reason: str) -> DatabaseRecord:
        """Return the record with a new log id for the file of a replica, which has been made from the former one.

        Nothing changes if the record does not name the former file any more.
        """
        member = self.member(node)
        if member is None or member.log != former:
            return self
        if not any(other.exists and other != member for other in self.members):
            return self.change(node, log=log)
        return self.change(node, log=log, state="rehab", reason=reason)

    def as_topology(self, urls: Mapping[str, str], tags: Mapping[str, str]) -> dict[str, object]:
        """Return the record as clients receive it.

        Args:
            urls: the URL of each node.
            tags: the tag of each node.
        """
        return {
            "name": self.name,
            "id": self.id,
            "replicationFactor": self.replication_factor,
            "dynamicDistribution": self.is_dynamic,
            "etag": self.revision,
            "nodes": [
                {
                    "node": member.node,
                    "tag": tags.get(member.node, "?"),
                    "url": urls.get(member.node),
                    "state": member.state,
                    **({"reason": member.reason} if member.reason else {}),
                }
                for member in self.members
            ],
        }

    def to_bytes(self) -> bytes:
        """Return the value for the consensus store."""
        document = asdict(self) | {"format": FORMAT}
        del document["revision"]
        return json.dumps(document, separators=(",", ":")).encode()

    @classmethod
    def from_bytes(cls, value: bytes, revision: int) -> DatabaseRecord:
        """Return the record of a value in the consensus store.

        Raises:
            DatabaseChangeError: a newer version of this program wrote it.
        """
        document = json.loads(value)
        if document.pop("format") > FORMAT:
            raise DatabaseChangeError(
                f"database {document.get('name')!r} was changed by a newer version of app-framework; update this node"
            )
        members = tuple(DatabaseReplica(**member) for member in document.pop("members"))
        decisions = tuple(Decision(**decision) for decision in document.pop("decisions", ()))
        unaware = tuple(document.pop("unaware", ()))
        return cls(**document, members=members, decisions=decisions, unaware=unaware, revision=revision)


def loads(records: Iterable[DatabaseRecord], nodes: Iterable[str]) -> dict[str, int]:
    """Return the number of databases on each node."""
    found = Counter(member.node for record in records for member in record.members)
    return {node: found[node] for node in nodes}
