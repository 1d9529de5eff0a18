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


def compare_records(records: Collection[NodeRecord], branch: str) -> Iterator[tuple[str, list[str]]]:
    """Yield each table that differs in a branch, with the nodes whose copies are in doubt."""
    copies: dict[tuple[str, str], dict[str, str]] = {}
    for record in records:
        for table, parts in record.find_digests(branch).items():
            for part, digest in parts.items():
                copies.setdefault((table, part), {})[record.node] = digest
    written = {table for record in records for table in record.written}
    is_private = branch != MASTER and sum(branch in record.branches for record in records) == 1 < len(records)
    for (table, _), digests in sorted(copies.items()):
        if is_private or (len({*digests.values()}) > 1 and (branch != MASTER or table in written)):
            yield table, sorted(digests)
