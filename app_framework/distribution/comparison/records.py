"""The record of the tables and branches of a node, and the comparison of such records. It is pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field

from app_framework.database.versions.branches import MASTER
from app_framework.distribution.protocol.json_documents import Text, Whole

Digests = Mapping[str, Mapping[str, str]]
"""The digests of tables by part. The only part of an undivided table is 0."""


@dataclass(frozen=True, slots=True)
class BranchRecord:
    """A branch on one node."""

    version: Whole  # that of its last own change
    digests: Digests
    is_lost: bool = False  # whether the node once had a later version, so that this one is from an old disk
    # The other fields concern a logged branch. Its version and its digests cover only the tables without a log.
    id: str = ""
    written: tuple[str, ...] = ()  # the tables to which it has written
    is_rebuilt: bool = False  # whether the node has got it late, or with other rows than it once had
    shrunk: tuple[str, ...] = ()  # the written tables that had other rows before a start of the node
    foreign: tuple[str, ...] = ()  # the tables that it has rebuilt from other files; see `BranchOrigins`

    def shows_loss(self, version: int) -> bool:
        """Return whether the same node lacks changes of the branch if it has some version later."""
        return version < self.version or (self.is_lost and version == self.version)


@dataclass(frozen=True, slots=True)
class NodeRecord:
    """The rows of one node. The consensus store keeps the record, so they still count while the node is down."""

    node: Text
    tables: Digests = field(default_factory=dict)  # those of master that accept writes
    written: tuple[str, ...] = ()  # those with commits. The others have only their files, which may change node by node
    branches: Mapping[str, BranchRecord] = field(default_factory=dict)

    def find_digests(self, branch: str) -> Digests:
        """Return the digests of master or a branch. There are none if the node lacks the branch or some of it."""
        if branch == MASTER:
            return self.tables
        return found.digests if (found := self.branches.get(branch)) and not found.is_lost else {}


def list_lost_tables(records: Collection[NodeRecord], branch: str, own: BranchRecord) -> set[str]:
    """Return the tables without a log in which a node that has rebuilt a logged branch lacks rows of it."""
    if not own.is_rebuilt:
        return set()
    found = (record.branches.get(branch) for record in records)
    others = [other for other in found if other is not None and other is not own and other.id == own.id]
    lost = set()
    for table, parts in own.digests.items():
        is_written_elsewhere = table not in own.written and any(table in other.written for other in others)
        for part, digest in parts.items():
            copies = [other for other in others if part in other.digests.get(table, ())]
            if trusted := {other.digests[table][part] for other in copies if not other.is_rebuilt}:
                is_lost = digest not in trusted
            else:
                is_shared = any(other.digests[table][part] == digest and table in other.written for other in copies)
                is_lost = table in own.foreign or ((table in own.shrunk or is_written_elsewhere) and not is_shared)
            if is_lost:
                lost.add(table)
    return lost


def compare_records(records: Collection[NodeRecord], branch: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each table that differs in a branch, with the nodes whose copies are in doubt."""
    copies: dict[tuple[str, str, str], dict[str, str]] = {}
    for record in records:
        own = record.branches.get(branch)
        lost = list_lost_tables(records, branch, own) if own else ()
        for table, parts in record.find_digests(branch).items():
            if table in lost:
                continue
            for part, digest in parts.items():
                copies.setdefault((table, part, own.id if own else ""), {})[record.node] = digest
    written = {table for record in records for table in record.written}
    holders = sum(branch in record.branches and not record.branches[branch].id for record in records)
    for (table, _, id_), digests in sorted(copies.items()):
        is_private = not id_ and holders == 1 < len(records)
        if is_private or (len({*digests.values()}) > 1 and (branch != MASTER or table in written)):
            yield table, sorted(digests)
