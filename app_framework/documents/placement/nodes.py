"""The nodes of the cluster, and the choice of those for the replicas of a new database."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence

from app_framework.documents.placement.record import DatabaseRecord, loads
from app_framework.documents.storage.database_file import new_log_id
from app_framework.storage.errors import DatabaseChangeError


class DatabaseNodes:
    """The nodes on which databases can be placed.

    Args:
        name: the name of this node.
        members: returns the nodes of the cluster, this one among them; None without a cluster.
        inactive: returns the nodes that do not respond now.
        lacking: returns the nodes that cannot have databases, because of their release or their starters.
        tag: returns the tag of a node, which change vectors show.
        databases_max: the number of databases that a node may have.
    """

    def __init__(
        self,
        name: str,
        members: Callable[[], Sequence[str]] | None,
        inactive: Callable[[], Collection[str]],
        lacking: Callable[[], Collection[str]],
        tag: Callable[[str], str],
        databases_max: int,
    ) -> None:
        self.name = name
        self.is_in_cluster = members is not None
        self.members = members or (lambda: [name])
        self.inactive = inactive
        self.databases_max = databases_max
        self._lacking = lacking
        self._tag = tag

    def new_log(self, node: str) -> str:
        """Return a new log id for a file of a node."""
        return new_log_id(self._tag(node))

    def possible(self) -> list[str]:
        """Return the nodes that can have databases."""
        lacking = self._lacking()
        return [node for node in self.members() if node not in lacking]

    def others(self) -> list[str]:
        """Return the other nodes that respond."""
        silent = self.inactive()
        return [node for node in self.members() if node != self.name and node not in silent]

    def responding(self) -> list[str]:
        """Return the other nodes that respond and can have databases."""
        lacking = self._lacking()
        return [node for node in self.others() if node not in lacking]

    def place_available(self, copies_max: int, records: Collection[DatabaseRecord]) -> list[str]:
        """Return the nodes that can take a replica of a new database now, those with the fewest databases first.

        Raises:
            DatabaseChangeError: there is none.
        """
        inactive = self.inactive()
        load = loads(records, self.possible())
        available = [node for node, count in load.items() if node not in inactive and count < self.databases_max]
        return self.place(max(1, min(copies_max, len(available))), (), records)

    def place(self, replication_factor: int, nodes: Sequence[str], records: Collection[DatabaseRecord]) -> list[str]:
        """Return the nodes for the replicas of a new database.

        Args:
            replication_factor: the number of replicas.
            nodes: the nodes that the user has chosen. Without any, those with the fewest databases get it.
            records: the present databases.

        Raises:
            DatabaseChangeError: there are too few nodes, or a chosen one is refused by `check`.
        """
        if nodes:
            return [self.check(node, records) for node in dict.fromkeys(nodes)]
        known = self.possible()
        if not 1 <= replication_factor <= len(known):
            lacking = [node for node in self.members() if node not in known]
            raise DatabaseChangeError(
                f"{replication_factor} copies need as many nodes, and the cluster has {len(known)}"
                + (f" that can have databases. {_explain_lacking(lacking)}" if lacking else "")
            )
        load = loads(records, known)
        inactive = self.inactive()
        ordered = sorted(known, key=lambda node: (node in inactive, load[node], node != self.name, known.index(node)))
        return [self.check(node, records) for node in ordered[:replication_factor]]

    def check(self, node: str, records: Iterable[DatabaseRecord]) -> str:
        """Return a node that may get one more database.

        Raises:
            DatabaseChangeError: there is no such node, it cannot have databases, or it has too many.
        """
        known = self.members()
        if node not in known:
            raise DatabaseChangeError(f"there is no node {node!r}; the cluster has {', '.join(known)}")
        if node in self._lacking():
            raise DatabaseChangeError(_explain_lacking([node]))
        count = loads(records, [node])[node]
        limit = self.databases_max
        if count >= limit:
            raise DatabaseChangeError(
                f"node {node!r} has {count:,} databases, and may have {limit:,} (documents.limits.databases); delete "
                "some, or add a node to the cluster"
            )
        return node


def _explain_lacking(nodes: Sequence[str]) -> str:
    """Return what to do about nodes that cannot have databases.

    >>> _explain_lacking(["node-a"])
    "Node 'node-a' cannot have databases: install the starter `documents` there"
    """
    names = " and ".join(map(repr, nodes))
    start = "Node" if len(nodes) == 1 else "Nodes"
    return f"{start} {names} cannot have databases: install the starter `documents` there"
