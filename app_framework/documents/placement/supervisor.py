"""Supervisor of the document databases: a pure function from records and reports to changes, each with its reason.

>>> members = (DatabaseReplica("a", "A-1", exists=True), DatabaseReplica("b", "B-1", exists=True))
>>> record = DatabaseRecord("Spade", "d1", members, replication_factor=2)
>>> b = NodeReport(99.0, {"d1": ReplicaReport("B-1", ChangeVector.parse("A:7-1"))})
>>> (proposal,) = supervise([record], {"b": b}, {}, ["a", "b"], watching_since_s=0.0, now_s=100.0)
>>> str(proposal), [member.node for member in proposal.record.members]
("database 'Spade': a is no longer the preferred node, because it has not responded for 100 s", ['b', 'a'])
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from app_framework.documents import defaults
from app_framework.documents.limits import DocumentLimits
from app_framework.documents.model.change_vector import EMPTY, ChangeVector
from app_framework.documents.placement.record import DatabaseRecord, DatabaseReplica, loads
from app_framework.documents.placement.reports import NodeReport, ReplicaReport

NEW_LOG = ""
"""The log id of a proposed replica. The supervisor of the leader replaces it by a new one."""


@dataclass(frozen=True, slots=True)
class ReplicaRules:
    """Times after which the replicas of a database change."""

    report_s: float = defaults.REPORT_INTERVAL_S  # the time between two reports of a node
    preferred_s: float = defaults.PREFERRED_AFTER_S  # the silence after which the preferred node moves to the end
    rehab_s: float = defaults.REHAB_AFTER_S  # the silence after which a replica is no longer a member
    replace_s: float = defaults.REPLACE_AFTER_S  # the silence after which another node gets a replica instead

    @property
    def fresh_s(self) -> float:
        """The largest age of a report from which a replica may become a member."""
        return 3 * self.report_s


@dataclass(frozen=True, slots=True)
class ReplicaProposal:
    """A proposed change of one database."""

    before: DatabaseRecord  # the record from which it was decided. The change is refused if there is a newer one.
    record: DatabaseRecord  # the changed record
    node: str  # the node that it concerns
    command: str  # ``promote``, ``demote``, ``prefer``, ``place`` or ``remove``
    change: str  # the new state of the node, as a sentence without its subject
    reason: str

    def __str__(self) -> str:
        """Return the change as a sentence for people."""
        return f"database {self.before.name!r}: {self.node} {self.change}, because {self.reason}"


def supervise(
    records: Iterable[DatabaseRecord],
    reports: Mapping[str, NodeReport],
    former: Mapping[str, NodeReport],
    nodes: Collection[str],
    *,
    watching_since_s: float,
    now_s: float,
    rules: ReplicaRules = ReplicaRules(),
    databases_max: int = DocumentLimits().databases_max,
) -> list[ReplicaProposal]:
    """Return the changes that databases need, at most one for each.

    Args:
        records: the present records.
        reports: the last report of each node.
        former: the report of each node before that.
        nodes: the nodes of the cluster that can have databases.
        watching_since_s: when the supervisor began to request reports. Earlier silence is ignored.
        now_s: the present time on the same clock.
        rules: the times after which something changes.
        databases_max: the number of databases from which a node gets no further replica.
    """
    records = [record for record in records if not record.is_deleted]
    load = loads(records, nodes)
    proposals = []
    for record in records:
        view = _View(record, reports, former, load, watching_since_s, now_s, rules)
        proposal = view.decide(databases_max)
        if proposal is not None:
            proposals.append(proposal)
            for member in proposal.record.members:  # the next database sees what this one gets
                if record.member(member.node) is None:
                    load[member.node] += 1
    return proposals


class _View:
    """One database, as the supervisor sees it now."""

    def __init__(
        self,
        record: DatabaseRecord,
        reports: Mapping[str, NodeReport],
        former: Mapping[str, NodeReport],
        load: Mapping[str, int],
        watching_since_s: float,
        now_s: float,
        rules: ReplicaRules,
    ) -> None:
        self._record = record
        self._reports = reports
        self._former = former
        self._load = load
        self._since_s = watching_since_s
        self._now_s = now_s
        self._rules = rules
        self._members = [member for member in record.members if member.state == "member"]
        self._others = [member for member in record.members if member.state != "member"]
        self._healthy = [member for member in self._members if self._accepts(member)]

    def decide(self, databases_max: int) -> ReplicaProposal | None:
        """Return the most urgent change; None if there is none."""
        if not self._record.is_founded:
            return self._found()
        if not self._healthy:
            return self._rescue()
        return (
            self._rotate() or self._demote() or self._remove_surplus() or self._promote() or self._place(databases_max)
        )

    # -- facts ---------------------------------------------------------------------------------------------------------

    def _silent_s(self, node: str) -> float:
        report = self._reports.get(node)
        return self._now_s - max(report.received_s if report else self._since_s, self._since_s)

    def _is_here(self, member: DatabaseReplica) -> bool:
        return member.node in self._load

    def _report(self, member: DatabaseReplica) -> ReplicaReport | None:
        """Return the last report of a replica; None if it is old, or about another file."""
        report = self._reports.get(member.node)
        if report is None or not self._is_here(member) or self._now_s - report.received_s > self._rules.fresh_s:
            return None
        found = report.replicas.get(self._record.id)
        return found if found is not None and found.log == member.log else None

    def _accepts(self, member: DatabaseReplica) -> bool:
        report = self._report(member)
        return report is not None and not report.failure

    def _is_gone(self, member: DatabaseReplica, seconds: float) -> bool:
        return not self._is_here(member) or self._silent_s(member.node) >= seconds

    def _silence(self, member: DatabaseReplica) -> str:
        if not self._is_here(member):
            return "it is no longer in the cluster"
        return f"it has not responded for {self._silent_s(member.node):.0f} s"

    # -- changes -------------------------------------------------------------------------------------------------------

    def _found(self) -> ReplicaProposal | None:
        """Let another node create the first file when the one that should do it does not respond."""
        first = self._record.members[0]
        others = [member for member in self._record.members[1:] if not self._is_gone(member, self._rules.preferred_s)]
        if not others or not self._is_gone(first, self._rules.preferred_s):
            return None
        changed = self._record.move_last(first.node)
        return self._proposal(changed, first, "prefer", "does not create the first copy", self._silence(first))

    def _rescue(self) -> ReplicaProposal | None:
        """Promote the best remaining replica when all members are gone."""
        if not all(self._is_gone(member, self._rules.rehab_s) for member in self._members):
            return None
        left = {member: report for member in self._others if (report := self._report(member)) and not report.failure}
        if not left:
            return None
        best = max(
            left, key=lambda member: (_count_covered(left[member], left.values()), left[member].known.distance(EMPTY))
        )
        changed = self._record.move_last(best.node, state="member", reason="")
        reason = "all members are gone, and it has the newest changes of those that answer"
        return self._proposal(changed, best, "promote", "is a member", reason)

    def _rotate(self) -> ReplicaProposal | None:
        """Move the preferred node to the end when it does not respond."""
        first = self._members[0]
        if first in self._healthy or not self._is_gone(first, self._rules.preferred_s):
            return None
        changed = self._record.move_last(first.node)
        return self._proposal(changed, first, "prefer", "is no longer the preferred node", self._silence(first))

    def _demote(self) -> ReplicaProposal | None:
        """Take a replica out of service when its node does not respond, or its disk is full."""
        for member in self._members:
            report = self._report(member)
            if self._is_gone(member, self._rules.rehab_s):
                reason = self._silence(member)
            elif report is not None and report.failure and report.failing_s >= self._rules.preferred_s:
                reason = f"it accepts no changes: {report.failure}"
            else:
                continue
            changed = self._record.move_last(member.node, state="rehab", reason=reason)
            return self._proposal(changed, member, "demote", "is no longer a member", reason)
        return None

    def _remove_surplus(self) -> ReplicaProposal | None:
        """Remove a replica that others have replaced, or whose node has left the cluster."""
        is_full = self._record.is_dynamic and len(self._healthy) >= self._record.replication_factor
        surplus = [other for other in self._record.members if other not in self._healthy] if is_full else []
        if is_full and not surplus and len(self._healthy) > self._record.replication_factor:
            surplus = self._healthy[-1:]
        left = [member for member in self._others if not self._is_here(member)]
        if not (surplus or left):
            return None
        member = (left or surplus)[-1]
        reason = self._silence(member) if left else "there are enough others"
        changed = replace(self._record, members=tuple(other for other in self._record.members if other != member))
        return self._proposal(changed, member, "remove", "no longer has a copy", reason)

    def _promote(self) -> ReplicaProposal | None:
        """Make a replica a member when it has all changes that the members had at their last but one report."""
        for member in self._others:
            report = self._report(member)
            if report is None or report.failure or not report.is_indexed:
                continue
            if all(report.known.covers(self._former_changes(other)) for other in self._healthy):
                changed = self._record.move_last(member.node, state="member", reason="")
                reason = "it has all documents, and its indexes are complete"
                return self._proposal(changed, member, "promote", "is a member", reason)
        return None

    def _former_changes(self, member: DatabaseReplica) -> ChangeVector:
        """Return the changes that a member had at its last but one report. The latest may not be copied yet."""
        former = self._former.get(member.node)
        replica = former.replicas.get(self._record.id) if former else None
        return (replica or self._reports[member.node].replicas[self._record.id]).known

    def _place(self, databases_max: int) -> ReplicaProposal | None:
        """Place a replica on another node when the database has too few, or one is gone for long."""
        record = self._record
        rules = self._rules
        staying = [member for member in record.members if not self._is_gone(member, rules.replace_s)]
        has_left = len(record.members) < record.replication_factor
        if len(staying) >= record.replication_factor or not (record.is_dynamic or has_left):
            return None
        free = [
            node
            for node in self._load
            if record.member(node) is None
            and self._load[node] < databases_max
            and (report := self._reports.get(node)) is not None
            and self._now_s - report.received_s <= rules.fresh_s
        ]
        if not free:
            return None
        node = min(free, key=lambda node: self._load[node])
        gone = next((member for member in record.members if member not in staying), None)
        reason = f"{gone.node} is gone: {self._silence(gone)}" if gone else "the database has too few copies"
        member = DatabaseReplica(node, NEW_LOG, state="promotable", reason="it copies the documents")
        return self._proposal(record.add(member), member, "place", "gets a copy", reason)

    def _proposal(
        self, changed: DatabaseRecord, member: DatabaseReplica, command: str, change: str, reason: str
    ) -> ReplicaProposal:
        return ReplicaProposal(self._record, changed, member.node, command, change, reason)


def _count_covered(report: ReplicaReport, reports: Iterable[ReplicaReport]) -> int:
    """Return how many replicas know nothing that this one does not know."""
    return sum(report.known.covers(other.known) for other in reports)
