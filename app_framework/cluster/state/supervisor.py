"""Supervisor of the members: a pure function from heartbeats to commands of the leader, each with its reason.

>>> registry = Registry.founded("Cluster", "c", Member("a", "u1", "http://a", "")).led_by("a", "p")
>>> b = {"node": "b", "uid": "u2", "url": "http://b", "route": "", "wants": "voter"}
>>> registry = registry.after(Command("1", "cluster_register", b))
>>> proposals = supervise(registry, {"b": HeartbeatReport(received_s=99.8)}, watching_since_s=90.0, now_s=100.0)
>>> [proposal.reason for proposal in proposals]
['it sends heartbeats']
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from app_framework.cluster import defaults
from app_framework.cluster.state.registry import Command, CommandType, Member, Registry


@dataclass(frozen=True, slots=True)
class SupervisorRules:
    """Times after which the state of a node changes."""

    inactive_s: float = defaults.INACTIVE_S  # the time without a heartbeat after which a node is INACTIVE
    active_s: float = 1.5  # the largest age of a heartbeat that makes a node ACTIVE


@dataclass(frozen=True, slots=True)
class HeartbeatReport:
    """The last heartbeat of a node."""

    received_s: float  # its time, on the leader's monotonic clock
    url: str = ""  # the URL of the node
    route: str = ""  # the address on which its messenger server accepts other servers
    stopping: bool = False  # whether the node is about to stop


@dataclass(frozen=True, slots=True)
class Proposal:
    """A proposed command of the leader."""

    type: CommandType  # the operation
    node: str  # the node that it changes
    reason: str  # the reason, for people
    args: Mapping[str, Any] = field(default_factory=dict)  # the arguments

    def __str__(self) -> str:
        """Return the change as a sentence for people."""
        status = self.args.get("status")
        return f"{self.node} is {status}: {self.reason}" if status else f"{self.node}: {self.reason}"

    def command(self, op_id: str) -> Command:
        """Return the command."""
        return Command(op_id, self.type, {"node": self.node, **self.args}, self.reason)


def supervise(
    registry: Registry,
    reports: Mapping[str, HeartbeatReport],
    *,
    watching_since_s: float,
    now_s: float,
    voting: frozenset[str] | None = None,
    rules: SupervisorRules = SupervisorRules(),
) -> tuple[Proposal, ...]:
    """Return the changes that the registry needs.

    Args:
        registry: the present registry.
        reports: the last heartbeat of each node.
        watching_since_s: when this node began to listen as the leader. Earlier silence is ignored.
        now_s: the present time on the same clock.
        voting: the nodes with a voting server; None if they are not known.
        rules: the times after which the state of a node changes.
    """
    proposals = []
    for member in registry.members:
        changes, reasons = _decide_changes(registry, member, reports.get(member.id), watching_since_s, now_s, rules)
        if voting is not None and member.votes != (member.id in voting):
            changes["votes"] = member.id in voting
            reasons.append("it joined the quorum" if member.id in voting else "it left the quorum")
        if changes:
            proposals.append(Proposal("cluster_update_node", member.id, ", ".join(reasons), changes))
    return tuple(proposals)


def _decide_changes(
    registry: Registry,
    member: Member,
    report: HeartbeatReport | None,
    watching_since_s: float,
    now_s: float,
    rules: SupervisorRules,
) -> tuple[dict[str, Any], list[str]]:
    if member.id == registry.lease.node:
        # A stopped leader will end soon. When it is back, it joins like any other node.
        return ({}, []) if member.status == "ACTIVE" or member.stopped else ({"status": "ACTIVE"}, ["it leads"])
    received_s = max(report.received_s if report else watching_since_s, watching_since_s)
    silent_s = now_s - received_s
    if report is not None and report.stopping and member.status == "ACTIVE":
        return {"status": "INACTIVE"}, ["it is stopping"]
    if member.status == "ACTIVE" and silent_s >= rules.inactive_s:
        return {"status": "INACTIVE"}, [f"no heartbeat for {silent_s:.1f} s"]
    if report is None or report.stopping or member.stopped or now_s - report.received_s > rules.active_s:
        return {}, []
    changes: dict[str, Any] = {}
    reasons = []
    if member.status == "INACTIVE":
        changes["status"] = "ACTIVE"
        reasons.append("it sends heartbeats")
    if report.url and report.url != member.url:
        changes["url"] = report.url
        reasons.append(f"it is reached at {report.url} now")
    if report.route and report.route != member.route:
        changes["route"] = report.route
        reasons.append(f"its messenger is at {report.route} now")
    return changes, reasons
