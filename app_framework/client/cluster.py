"""The members of a cluster, read and changed through any of its nodes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from app_framework.client.sender import Sender


class Cluster:
    """Reads and changes the members of a cluster.

    Args:
        client: sends the requests.
    """

    def __init__(self, client: Sender) -> None:
        self._client = client

    def status(self) -> dict[str, Any]:
        """Return the cluster as one node sees it: state, leader, term, epoch, nodes, health."""
        return self._client.read_cluster()

    def decisions(self) -> list[dict[str, Any]]:
        """Return the decisions of the leaders with their reasons, newest first."""
        found: list[dict[str, Any]] = self._client.get_json("/api/cluster/decisions")
        return found

    def register(self, url: str) -> dict[str, Any]:
        """Add the running node at a URL to the cluster, and return its document.

        Raises:
            ProblemError: if no node responds there, or it cannot become a member.
            UnavailableProblemError: if the cluster has no majority or no leader now.
        """
        return self._change("register", {"url": url}, replaces=True)  # a node that is already a member stays as it is

    def deregister(self, node: str) -> dict[str, Any]:
        """Remove a member, named by its URL or id, and return its last document.

        Raises:
            ProblemError: if there is no such member.
            UnavailableProblemError: if the cluster has no majority or no leader now.
            AnswerLostError: if the response was lost; the member may have been removed.
        """
        return self._change("deregister", {"url": node})

    def stop(self, node: str) -> dict[str, Any]:
        """Stop a member, named by its URL or id, and return its document.

        Raises:
            ProblemError: if there is no such member.
            UnavailableProblemError: if the cluster has no majority or no leader now.
            AnswerLostError: if the response was lost; the member may have been stopped.
        """
        return self._change("stop", {"node": node})

    def _change(self, what: str, body: Mapping[str, str], *, replaces: bool = False) -> dict[str, Any]:
        response = self._client.post_json(f"/api/cluster/{what}", body, replaces=replaces)
        document: dict[str, Any] = response["node"]
        self._client.forget_topology()
        return document

    def __repr__(self) -> str:
        return f"<Cluster through {self._client.url}>"
