"""The supervisor of document databases decides from records and reports alone."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import pytest

from app_framework.documents.model.change_vector import ChangeVector
from app_framework.documents.placement.record import DatabaseRecord, DatabaseReplica
from app_framework.documents.placement.reports import NodeReport, ReplicaReport
from app_framework.documents.placement.supervisor import ReplicaProposal, supervise

NOW_S = 1_000.0


def record_of(*members: str, copies: int = 0, dynamic: bool = False, name: str = "Spade") -> DatabaseRecord:
    """Return a record of members, written as ``a`` or ``a:rehab``."""
    found = []
    for each in members:
        node, _, state = each.partition(":")
        found.append(DatabaseReplica(node, f"{node.upper()}-1", exists=True, state=state or "member"))  # type: ignore[arg-type]
    record = DatabaseRecord(name, name, tuple(found), replication_factor=copies or len(found))
    return replace(record, is_dynamic=dynamic)


def report(
    node: str, known: str = "A:1-1", *, silent_s: float = 0.5, name: str = "Spade", **state: object
) -> NodeReport:
    """Return the report of a node that has a replica."""
    replica = ReplicaReport(f"{node.upper()}-1", ChangeVector.parse(known), **state)  # type: ignore[arg-type]
    return NodeReport(NOW_S - silent_s, {name: replica})


def decide(
    record: DatabaseRecord, reports: Mapping[str, NodeReport], *, nodes: str = "abcd", since_s: float = 0.0
) -> ReplicaProposal | None:
    """Return what the supervisor proposes for one database."""
    found = supervise([record], reports, reports, list(nodes), watching_since_s=since_s, now_s=NOW_S)
    return found[0] if found else None


def layout(record: DatabaseRecord) -> list[str]:
    """Return the members as `record_of` takes them."""
    return [each.node if each.state == "member" else f"{each.node}:{each.state}" for each in record.members]


def all_reports(*nodes: str) -> dict[str, NodeReport]:
    """Return equal reports of some nodes."""
    return {node: report(node) for node in nodes}


def test_nothing_changes_while_all_replicas_respond() -> None:
    assert decide(record_of("a", "b", "c"), all_reports("a", "b", "c")) is None


def test_a_preferred_node_that_does_not_respond_for_five_seconds_moves_to_the_end() -> None:
    reports = {**all_reports("b", "c"), "a": report("a", silent_s=6)}
    proposal = decide(record_of("a", "b", "c"), reports)
    assert proposal is not None
    assert layout(proposal.record) == ["b", "c", "a"]
    assert "has not responded for 6 s" in str(proposal)
    assert decide(record_of("b", "a", "c"), reports) is None


def test_a_new_leader_waits_as_long_as_the_first_one() -> None:
    """Silence before it began to listen does not count."""
    assert decide(record_of("a", "b"), all_reports("b"), since_s=NOW_S - 4) is None
    assert decide(record_of("a", "b"), all_reports("b"), since_s=NOW_S - 6) is not None


def test_a_member_that_is_gone_for_a_minute_is_in_rehab_and_returns_as_the_last_member() -> None:
    reports = {**all_reports("a", "b"), "c": report("c", silent_s=61)}
    proposal = decide(record_of("a", "c", "b"), reports)
    assert proposal is not None
    assert layout(proposal.record) == ["a", "b", "c:rehab"]
    reports["c"] = report("c", "A:0-1")
    assert decide(proposal.record, reports) is None, "it lacks a change"
    reports["c"] = report("c")
    back = decide(proposal.record, reports)
    assert back is not None
    assert layout(back.record) == ["a", "b", "c"]


def test_a_replica_is_promoted_with_all_documents_and_complete_indexes() -> None:
    record, reports = record_of("a", "b:promotable"), all_reports("a", "b")
    assert decide(record, {**reports, "b": report("b", is_indexed=False)}) is None
    assert decide(record, {**reports, "b": report("b", "")}) is None
    assert decide(record, {**reports, "b": report("b", silent_s=4)}) is None
    proposal = decide(record, reports)
    assert proposal is not None
    assert (proposal.command, layout(proposal.record)) == ("promote", ["a", "b"])


def test_a_follower_of_a_busy_member_is_compared_with_its_former_report() -> None:
    """Else it would never have everything at the moment of the comparison."""
    former = {"a": report("a", "A:5-1"), "b": report("b", "A:3-1")}
    now = {"a": report("a", "A:9-1"), "b": report("b", "A:6-1")}
    (proposal,) = supervise([record_of("a", "b:promotable")], now, former, "ab", watching_since_s=0.0, now_s=NOW_S)
    assert proposal.command == "promote"


def test_another_node_creates_the_first_copy_when_the_first_node_is_gone() -> None:
    """A database is not stuck because a node died at its creation."""
    record = record_of("a", "b")
    record = record.change("a", exists=False).change("b", exists=False)
    proposal = decide(record, {"b": NodeReport(NOW_S - 0.5, {})})
    assert proposal is not None
    assert layout(proposal.record) == ["b", "a"]
    assert decide(proposal.record, {"b": NodeReport(NOW_S - 0.5, {})}) is None


def test_a_full_disk_demotes_with_its_reason() -> None:
    full = report("a", failure="database or disk is full", failing_s=6.0)
    proposal = decide(record_of("a", "b"), {**all_reports("b"), "a": full})
    assert proposal is not None
    assert layout(proposal.record) == ["b", "a:rehab"]
    assert proposal.record.members[1].reason == "it accepts no changes: database or disk is full"
    assert decide(proposal.record, {**all_reports("b"), "a": full}) is None
    assert decide(record_of("a"), {"a": full}) is None, "the only replica stays"


def test_a_replacement_is_placed_on_the_least_loaded_node_after_a_quarter_of_an_hour() -> None:
    """Only with dynamic distribution, and the surplus replica is removed."""
    gone = {**all_reports("a", "d", "e"), "b": report("b", silent_s=901)}
    busy = record_of("d", name="Other")
    record = record_of("a", "b:rehab", dynamic=True)
    proposals = supervise([busy, record], gone, gone, "abde", watching_since_s=0.0, now_s=NOW_S)
    assert [layout(each.record) for each in proposals] == [["a", "b:rehab", "e:promotable"]]
    assert decide(replace(record, is_dynamic=False), gone) is None
    replaced = record_of("a", "b:rehab", "e", copies=2, dynamic=True)
    proposal = decide(replaced, gone, nodes="abde")
    assert proposal is not None
    assert (proposal.command, layout(proposal.record)) == ("remove", ["a", "e"])


def test_the_most_up_to_date_replica_is_promoted_when_all_members_are_gone() -> None:
    """A database is not left without any member."""
    record = record_of("a", "b:rehab", "c:promotable")
    reports = {"a": report("a", silent_s=61), "b": report("b", "A:1-1"), "c": report("c", "A:2-1")}
    proposal = decide(record, reports)
    assert proposal is not None
    assert layout(proposal.record) == ["a", "b:rehab", "c"]
    assert decide(record, {**reports, "a": report("a", silent_s=59)}) is None


@pytest.mark.parametrize("dynamic", [False, True])
def test_a_replica_leaves_with_its_node(dynamic: bool) -> None:
    """A node that was deregistered is not waited for. Another one gets its copy, such as a new node of that name."""
    reports = all_reports("a", "b")
    first = decide(record_of("a", "b", dynamic=dynamic), reports, nodes="a")
    assert first is not None
    assert layout(first.record) == ["a", "b:rehab"]
    second = decide(first.record, reports, nodes="a")
    assert second is not None
    assert layout(second.record) == ["a"]
    third = decide(second.record, all_reports("a", "c"), nodes="ac")
    assert third is not None
    assert layout(third.record) == ["a", "c:promotable"]
