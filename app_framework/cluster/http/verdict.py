"""A summary of the state of a cluster, one word for scripts and one sentence for people, used by all endpoints.

>>> verdict(alone("node1")).summary
'node1 is the only node in the cluster.'
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal, NoReturn

from app_framework.cluster.service import ClusterService
from app_framework.cluster.state.links import describe_links
from app_framework.cluster.state.view import DIVERGED, STOPPED_VOTER, ClusterView, Decision, NodeDocument
from app_framework.web.errors import NoClusterError

Level = Literal["healthy", "degraded", "no-quorum", "none"]

NAMES_SHOWN_MAX = 5


@dataclass(frozen=True, slots=True)
class Verdict:
    """The summary of a cluster's state."""

    # `healthy`; `degraded` if something is missing but decisions are possible; `no-quorum` if no decisions are
    # possible; `none` without a cluster
    level: Level
    summary: str  # the sentence for people

    def as_json(self) -> dict[str, object]:
        """Return the fields that endpoints add to a `ClusterView`."""
        return {"health": self.level, "summary": self.summary}


def verdict(view: ClusterView, lost_copies: Sequence[str] = ()) -> Verdict:
    """Return the summary of a view. It contains only what this node knows."""
    if not view.enabled:
        return Verdict("none", f"{view.node_id} runs without a cluster.")
    if view.reason.startswith(DIVERGED):
        return Verdict("no-quorum", f"{view.storage_error}.")
    if view.state == "PASSIVE":
        why = f": {view.reason}." if view.reason else ". Register its URL at one of the members to add it."
        return Verdict("degraded", f"{view.node_id} is not a member of a cluster{why}")
    obstacles = _describe_obstacles(view) + "".join(f"{copy} " for copy in lost_copies)
    if not view.has_quorum and view.broken_links and view.quorum.holds and not view.reason:
        return Verdict("degraded", f"{obstacles}{view.node_id} reaches no leader, so send changes to another node.")
    if view.is_electing and not view.reason:
        return Verdict(
            "degraded", f"{obstacles}A leader election is in progress; cluster changes wait until it completes."
        )
    if not view.has_quorum:
        return Verdict("no-quorum", _explain_missing_leader(obstacles, view))
    if any(node.id == view.node_id and node.status != "ACTIVE" for node in view.nodes):
        others = tuple(link for link in view.broken_links if link != (view.node_id, view.leader_id))
        obstacles = _describe_obstacles(replace(view, broken_links=others))  # the last sentence names that link
        return Verdict("degraded", f"{obstacles}{_describe_leader(view)} {_explain_unheard_node(view)}")
    if obstacles:
        return Verdict("degraded", f"{obstacles}{_describe_leader(view)} {_describe_tolerance(view)}")
    if len(view.nodes) == 1:
        return Verdict("healthy", f"{view.leader_id} is the only node in the cluster.")
    everyone = "Both nodes" if len(view.nodes) == 2 else f"All {len(view.nodes)} nodes"
    return Verdict("healthy", f"{everyone} are active. {_describe_leader(view)} {_describe_tolerance(view)}")


def list_lost_copies(service: ClusterService) -> Sequence[str]:
    """Return a sentence for each placed table with parts that have lost a copy."""
    return getattr(service, "list_lost_copies", tuple)()


def list_warnings(service: ClusterService) -> list[str]:
    """Return the reasons why nodes may give different responses. Rolling changes must go on, so these are no faults."""
    return [text for source in getattr(service, "warning_sources", ()) for text in source()]


def describe_cluster(view: ClusterView, service: ClusterService) -> dict[str, object]:
    """Return a view as endpoints show it, with its summary and how far this node is behind the leader."""
    summary = verdict(view, list_lost_copies(service)).as_json()
    warnings = list_warnings(service)
    described = {**view.as_json(), **summary, "lag": view.lag, "elections": view.elections}
    return {**described, "warnings": warnings} if warnings else described


def alone(node: str) -> ClusterView:
    """Return the view of a node that has just created its cluster."""
    document = NodeDocument(node, "http://127.0.0.1:8080", "LEADER", "ACTIVE", "A", "voter", 1)
    return ClusterView(
        enabled=True,
        cluster_id="Cluster",
        node_id=node,
        state="LEADER",
        leader_id=node,
        leader_url=document.url,
        term=1,
        epoch=1,
        tolerates=0,
        nodes=(document,),
    )


def _describe_obstacles(view: ClusterView) -> str:
    """Return the nodes that do not take part as sentences, each with a space after it; empty if all do."""
    running = {view.node_id, *(sender for sender, _ in view.broken_links)}
    absent = ""
    others = [node.id for node in view.nodes if node.status != "ACTIVE" and node.id not in running]
    if others and (view.has_quorum or view.is_electing):
        absent = f"{_are(others, 'not active')}. "
    elif others and not view.quorum.is_lost:
        absent = f"{view.node_id} cannot reach {_joined(others)}. "
    if view.broken_links:
        absent += f"{describe_links(view.broken_links)} "
    if clocks := view.clocks.describe():
        absent += f"{clocks} "
    is_full = not all(why.startswith(STOPPED_VOTER) for why in view.storage_errors.values())
    advice = "Free up disk space there, and it recovers automatically. " if is_full else ""
    return absent + (f"{view.storage_error}. {advice}" if view.storage_errors else "")


def _explain_missing_leader(obstacles: str, view: ClusterView) -> str:
    if view.reason and view.quorum.holds:
        return (
            f"This node should be the leader but cannot take over, so changes fail with NO_QUORUM: {view.reason}. "
            "It recovers automatically after that."
        )
    outlook = "It recovers automatically once a majority of the voting nodes is reachable again."
    parts = (view.advice, "" if view.quorum.is_lost else outlook)
    return (
        "The cluster has no leader: nodes cannot join or leave, and changes fail with NO_QUORUM. "
        f"{obstacles}{' '.join(part for part in parts if part)}"
    )


def _explain_unheard_node(view: ClusterView) -> str:
    """Return what a node knows that runs, and is INACTIVE for the leader."""
    return (
        f"It has received no recent heartbeat from {view.node_id}. If this persists, check the network from "
        f"{view.node_id} to {view.leader_id}."
    )


def _describe_leader(view: ClusterView) -> str:
    return f"{view.leader_id} leads in term {view.term}."


def _describe_tolerance(view: ClusterView) -> str:
    if view.tolerates == 0:
        return "The cluster cannot tolerate a voting node failure."
    failures = "one node failure" if view.tolerates == 1 else f"{view.tolerates} node failures"
    return f"The cluster tolerates {failures}."


def _are(names: Sequence[str], what: str) -> str:
    """Return for example ``node2 is not active``. Several nodes are counted."""
    return f"{_joined(names)} {'is' if len(names) == 1 else 'are'} {what}"


def _joined(names: Sequence[str]) -> str:
    if len(names) > NAMES_SHOWN_MAX:
        return f"{len(names)} nodes"
    return names[0] if len(names) == 1 else f"{', '.join(names[:-1])} and {names[-1]}"


class NoCluster(ClusterService):
    """A `ClusterService` without members, so that endpoints need not check whether there is a cluster.

    It refuses every change of the members with a `NoClusterError`.

    >>> NoCluster("corner").view().state
    'PASSIVE'

    Args:
        node: the name of this node.
    """

    def __init__(self, node: str) -> None:
        self._node = node
        self._view = ClusterView(
            enabled=False,
            cluster_id="",
            node_id=node,
            state="PASSIVE",
            leader_id=None,
            leader_url=None,
            term=0,
            epoch=0,
            tolerates=0,
            nodes=(),
            place="none",
        )

    def view(self) -> ClusterView:
        """Return a view without members."""
        return self._view

    def decisions(self) -> tuple[Decision, ...]:
        """Return no decisions."""
        return ()

    def listen(self, listener: Callable[[ClusterView], None]) -> Callable[[], None]:
        """Do nothing, because this view never changes."""
        return lambda: None

    async def _refuse(self, *_: object, **__: object) -> NoReturn:
        raise NoClusterError(self._node)

    register = deregister = stop_node = peer_call = _refuse

    def status(self) -> Mapping[str, Any]:
        """Return the same facts in the form of a node's status."""
        return {"enabled": False, "nodeId": self._node, "state": "PASSIVE", "term": 0, "leaderId": None}
