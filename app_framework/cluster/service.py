"""Interface of the membership service for other packages."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Protocol

from app_framework.cluster.state.view import ClusterView, Decision, NodeDocument


class ClusterService(Protocol):
    """The state and the operations of a node's cluster. Every method may be called from any thread's event loop.

    On a node without a cluster, `view().enabled` is False, and changes of the members are refused.
    """

    if not TYPE_CHECKING:  # it is not part of the protocol
        _af_stand_in = "app_framework.cluster.http.autoconfigure:no_cluster"

    def view(self) -> ClusterView:
        """Return the state that this node knows now, without waiting."""

    def decisions(self) -> tuple[Decision, ...]:
        """Return the last decisions of the leaders, the newest first."""

    def listen(self, listener: Callable[[ClusterView], None]) -> Callable[[], None]:
        """Call a function on the caller's loop with every new view. Returns a function that ends this."""

    async def register(self, url: str, *, forward: bool = True) -> NodeDocument:
        """Make the node at a URL a member and return its document.

        If it is a member already, nothing changes.

        Raises:
            UnreachableNodeError: no node responds at the URL.
            NodeRefusedError: the node cannot become a member.
            NotLeaderError: this node does not lead, and `forward` is off or no leader is known.
            NoQuorumError: no majority can be reached.
        """

    async def deregister(self, node: str, *, forward: bool = True) -> NodeDocument:
        """Remove a member, given by URL or id, and return its last document.

        Raises:
            UnknownNodeError: there is no such member.
            NotLeaderError: as for `register`.
            NoQuorumError: no majority can be reached.
        """

    async def stop_node(self, node: str, *, forward: bool = True) -> NodeDocument:
        """Stop a member, given by URL or id, and mark it as INACTIVE.

        Raises:
            UnknownNodeError: there is no such member.
            NotLeaderError: as for `register`.
            NoQuorumError: no majority can be reached.
        """

    async def peer_call(self, endpoint: str, body: Mapping[str, Any], *, near: bool = True) -> Mapping[str, Any]:
        """Handle a call of another node to `POST /api/cluster/peer/{endpoint}`, which is not for users.

        Args:
            endpoint: ``join``, ``invite`` or ``hello``.
            body: the call.
            near: whether the call comes from this machine. Without a secret, calls of other machines are refused.

        Raises:
            UserError: the call is refused.
        """

    def status(self) -> Mapping[str, Any]:
        """Return the content of `GET /raft/rpc/status`: term, leader, state, log position, servers."""
