"""The common part of simulated and real clusters of an application."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework.testing.clusters.node import ApplicationNode, NodeHost
from app_framework.testing.clusters.status import NodeStatus, unsettled

if TYPE_CHECKING:
    from app_framework.cluster.store.interface import Change
    from app_framework.testing.clusters.node_rows import NodeRows
    from app_framework.testing.nodes.distribution_oracle import CubeRows

REQUEST_TIMEOUT_S = 60.0
"""The timeout of the test's clients. It is longer than those of the framework, so that tests see their errors."""


@dataclass(frozen=True, slots=True)
class DiskSnapshot:
    """A copy of the disk of a node."""

    node: str
    folder: Path  # the copy of its data folder
    # The content of its simulated voting servers, by the id of their cluster.
    decisions: Mapping[str, Sequence[Change]] = field(default_factory=dict, repr=False)


class ApplicationCluster(NodeHost):
    """The nodes that run one application.

    Attributes:
        nodes: the nodes by name.
    """

    nodes: Mapping[str, ApplicationNode]

    def leader(self) -> ApplicationNode | None:
        """Return the node that leads. After a split, the former leader may not know yet that there is a new one."""
        terms = [(status.term, name) for name in self.nodes if (status := self.status_of(name)) and status.term]
        return self.nodes[max(terms)[1]] if terms else None

    def unsettled(self) -> list[str]:
        """Return a sentence for everything that a cluster without faults has yet to do; none for one with faults."""
        if not all(process.alive for process in self.processes.values()) or not self.is_connected():
            return []
        statuses = {name: self.status_of(name) for name in self.nodes}
        return [] if any(status and status.has_diverged for status in statuses.values()) else list(unsettled(statuses))

    def distrusts_links(self) -> bool:
        """Return whether the leader waits to see if a repaired link lasts, before partitions move back."""
        return any(status.term and status.distrusts_links for name in self.nodes if (status := self.status_of(name)))

    def read_rows(self, name: str, branch: str) -> CubeRows:
        """Return the rows that the running nodes have of an application or a cube."""
        from app_framework.testing.clusters.node_rows import unite_node_rows

        return unite_node_rows(
            [self.read_node(node, branch) for node in self.nodes if self.processes[node].alive], name
        )

    def caveats(self) -> list[str]:
        """Return a sentence for each kind of thing in which this run differs from a replayable or a real one."""
        return []

    @abstractmethod
    def read_node(self, name: str, branch: str) -> NodeRows:
        """Return the cubes of a running node with their rows."""

    @abstractmethod
    def start(self, names: Sequence[str]) -> None:
        """Start nodes at the same time, and wait until they are ready.

        Raises:
            NodeStartError: if one does not start.
        """

    @abstractmethod
    def stop(self, names: Sequence[str]) -> None:
        """Stop running nodes normally and at the same time, and wait until they have ended."""

    @abstractmethod
    def snapshot(self, name: str) -> DiskSnapshot:
        """Copy the disk of a node as of one moment."""

    @abstractmethod
    def restore(self, snapshot: DiskSnapshot) -> None:
        """Replace the disk of a node that is down."""

    @abstractmethod
    def replace_store(self, name: str) -> None:
        """Run `af cluster replace` on the disk of a node that is down."""

    @abstractmethod
    def wipe(self, name: str) -> None:
        """Empty the disk of a node that is down."""

    @abstractmethod
    def status_of(self, name: str) -> NodeStatus | None:
        """Return the status of a node; None if it is not running and ready."""

    @abstractmethod
    def is_connected(self) -> bool:
        """Return whether all nodes can reach each other."""

    @abstractmethod
    def run_together[T](self, functions: Sequence[Callable[[], T]]) -> list[T]:
        """Call functions of the test at the same time, and return their results."""

    @abstractmethod
    def note(self, text: str) -> None:
        """Record an event for the report."""

    @abstractmethod
    def report(self) -> str:
        """Return the events of the test."""

    @abstractmethod
    def close(self) -> None:
        """End all nodes, and release what they have."""
