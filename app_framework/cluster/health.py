"""Health indicator of the cluster."""

from __future__ import annotations

from app_framework.boot import Health, HealthIndicator
from app_framework.cluster.backends.interface import ClusterBackend
from app_framework.cluster.node import ClusterNode
from app_framework.cluster.state.links import describe_links
from app_framework.cluster.state.view import STOPPED_VOTER


class ClusterHealth(HealthIndicator):
    """UP while the node is ACTIVE, knows a leader, and no stopped voter, broken link, wrong clock or lost change.

    DOWN means that the cluster cannot decide. The probes do not include it: a restart would not help, and the node
    still serves what it can alone. The detail `start` names the nodes that would restore the majority, and `advice`
    says what to do.
    """

    def __init__(self, node: ClusterNode, backend: ClusterBackend | None = None) -> None:
        self._node = node
        self._backend = backend

    def health(self) -> Health:
        """Return the present health."""
        view = self._node.view()
        details = {
            "cluster": view.cluster_id,
            "state": view.state,
            "leader": view.leader_id or "",
            "term": view.term,
            "epoch": view.epoch,
            "tolerates": view.tolerates,
            "nodes": len(view.nodes),
            "active": sum(node.status == "ACTIVE" for node in view.nodes),
            "store": view.place,
            "lag": view.lag,
        }
        if view.storage_error:
            details["trouble"] = view.storage_error
        if links := describe_links(view.broken_links):
            details["links"] = links
        if clocks := view.clocks.describe():
            details["clocks"] = clocks
        if self._backend is not None and (errors := self._backend.list_server_errors()):
            details["serverErrors"] = errors
        reason = self._node.ready_reason()
        if reason is None:
            warning = (
                view.storage_error if STOPPED_VOTER in view.storage_error else self._node.conflicts() or links or clocks
            )
            return Health.unknown(reason=warning, **details) if warning else Health.up(**details)
        if view.state == "PASSIVE" or view.has_quorum or view.is_electing:
            return Health.unknown(reason=reason, **details)
        if start := view.nodes_to_start():
            details["start"] = start
        if view.advice:
            details["advice"] = view.advice
        return Health.down(reason, **details)
