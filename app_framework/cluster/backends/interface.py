"""Cluster backend: the servers that a node runs, its connection to them, and the store of the voters.

There are three: servers that the node runs itself (`EmbeddedBackend`), external servers (`ExternalBackend`), and the
memory of one process (`MemoryBackend`). The rest of the package works the same with each.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Protocol

from app_framework.cluster.store.interface import ConsensusStore
from app_framework.messaging.server_errors import list_server_errors

if TYPE_CHECKING:
    from app_framework.cluster.identity import NodeIdentity, OwnServer, StoreKind
    from app_framework.cluster.state.voters import Observation
    from app_framework.cluster.store.snapshot import Snapshot
    from app_framework.messaging.messenger import Messenger


class QuorumStore(ConsensusStore, Protocol):
    """A consensus store on a group of voting servers."""

    async def create_stream(self, replicas: int, first_revision: int) -> None:
        """Create the store, with this revision for its first write. Does nothing if it exists."""


class ClusterBackend(ABC):
    """The servers, the connection and the store of a cluster on one node.

    One that does not manage servers need not run, reach, scale, move or remove them.

    Attributes:
        quorum_place: the place of the metadata once there are voters.
        starts_with_quorum: whether the cluster metadata is there from the founding on.
        manages_servers: whether the nodes run the voting servers themselves.
    """

    quorum_place: StoreKind
    starts_with_quorum: bool = False
    manages_servers: bool = True
    _messenger: Messenger | None = None

    @property
    def route(self) -> str:
        """Address ``host:port`` under which the servers of other nodes reach this node's; empty if it has none."""
        return ""

    @property
    def messenger(self) -> Messenger:
        """The connection of the membership service."""
        assert self._messenger is not None, "the cluster backend was not entered"
        return self._messenger

    def list_server_errors(self) -> list[str]:
        """Return the errors that NATS servers have recently sent to this connection."""
        return [] if self._messenger is None else list_server_errors(self._messenger.bus)

    @abstractmethod
    async def enter(self, identity: NodeIdentity, routes: Sequence[str]) -> NodeIdentity:
        """Connect the node to the identity's cluster, and return the identity with the ports in use.

        Args:
            identity: the identity of the node, with its cluster.
            routes: ``host:port`` of the other members' servers.
        """

    async def check_stores(self, identity: NodeIdentity, known: Snapshot) -> Snapshot:
        """Compare the stores of the voting servers with the node's copy before they start, and bring it up to date."""
        return known

    async def run_server(self, identity: NodeIdentity, server: OwnServer) -> tuple[NodeIdentity, str]:
        """Run a voting server, unless it runs already. Returns the identity with its ports, and its route."""
        raise NotImplementedError

    async def mend_servers(self, names: Collection[str]) -> str:
        """Restart the voting servers of this node that a failed write has stopped, and stop damaged ones.

        Returns:
            Why the cluster cannot count on one of them, with its disk; empty if there is nothing to report.
        """
        return ""

    def prune_routes(self, listed: Collection[str]) -> None:  # noqa: B027 - not every backend has some
        """Stop dialling removed servers. Call it regularly with the routes that the registry lists."""

    async def stop_voting(self) -> None:  # noqa: B027 - not every backend has some
        """Stop the voting servers of this node, and keep their stores."""

    async def drop_servers(self, keep: Sequence[str]) -> None:  # noqa: B027 - not every backend has some
        """Stop every voting server except these, and delete the folders of the stopped ones."""

    @abstractmethod
    def quorum_store(self, identity: NodeIdentity) -> QuorumStore:
        """Return the store of the voters."""

    async def found(self, identity: NodeIdentity) -> QuorumStore:
        """Create the store of a new cluster whose metadata is on the voters from the founding on."""
        return self.quorum_store(identity)

    @abstractmethod
    async def observe(self, servers: Collection[str]) -> Observation:
        """Return the state that the voting servers report.

        Args:
            servers: the names of the servers in the registry.

        Raises:
            NoQuorumError: they do not respond.
        """

    async def scale(self, replicas: int) -> None:
        """Change the number of copies of the voters' store.

        Raises:
            UnstableError: the servers are not ready for it. Try again later.
        """
        raise NotImplementedError

    async def move_leader(self, server: str) -> None:
        """Let a server lead the group of the voters' store, if its copy is current."""
        raise NotImplementedError

    async def evacuate(self, server: str) -> None:
        """Move the store's copy away from a server."""
        raise NotImplementedError

    async def remove(self, server: str) -> None:
        """Remove a server from the group of voters for good."""
        raise NotImplementedError

    async def reaches(self, route: str) -> bool:
        """Return whether a node's server responds at its route."""
        return False

    @abstractmethod
    async def close(self) -> None:
        """Stop the servers and close the connection."""
