"""The status of a node, from which a test knows the leader and whether the cluster has settled."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from app_framework.boot import ApplicationContext
from app_framework.cluster.node import ClusterNode
from app_framework.cluster.properties import ClusterProperties
from app_framework.distribution.querying.cube_state import list_known_versions


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The facts about one node. Real nodes write them to a file as JSON."""

    term: int  # the term in which it leads; 0 if it does not
    members: Sequence[str]  # the active members that it knows
    waiting: Sequence[str]  # the things that it has yet to do, as the ends of sentences
    data_cubes: Sequence[Sequence[Any]]  # name, cluster, application, and the newest version
    query_cubes: Sequence[Sequence[Any]]  # name, cluster, applications, and the version of each known data cube
    distrusts_links: bool  # whether a link has been broken lately
    has_diverged: bool  # whether it has stopped deciding, because the majority has another history
    streams: Mapping[str, int | None] = field(default_factory=dict)  # see `StreamTables.list_positions`


def read_status(context: ApplicationContext) -> NodeStatus:
    """Return the status of a running application, on its event loop."""
    node = context[ClusterNode]
    data_cubes = []
    query_cubes = []
    if (distribution := find_component(context, "distribution")) is not None:
        joined = [
            (name, data_cube) for name, data_cube in distribution.data_cubes.items() if data_cube.state != "stopped"
        ]
        data_cubes = [(name, cube.cluster, cube.application, cube.find_newest_version()) for name, cube in joined]
        for name, query_cube in distribution.query_cubes.items():
            known = list_known_versions(query_cube.registry) if query_cube.registry else {}
            query_cubes += (
                [(name, query_cube.cluster, [*query_cube.applications], known)] if query_cube.state == "started" else []
            )
    members = [member.id for member in node.view().nodes if member.status == "ACTIVE"]
    waiting = [
        *_list_membership_work(context, node),
        *_list_table_work(context),
        *_list_document_work(context),
        *_list_placement_work(context, members),
    ]
    has_diverged = node.agent.folder.diverged_path.exists()
    tables = find_component(context, "stream_tables")
    streams = tables.list_positions() if tables else {}
    return NodeStatus(
        node.led_term(), members, waiting, data_cubes, query_cubes, bool(node.links().unreliable), has_diverged, streams
    )


def unsettled(statuses: Mapping[str, NodeStatus | None]) -> Iterator[str]:
    """Yield a sentence for everything that running and connected nodes have yet to do."""
    ready = {name: status for name, status in statuses.items() if status is not None}
    yield from (f"{name} is starting" for name in statuses if name not in ready)
    for name, status in ready.items():
        yield from (f"{name} {work}" for work in status.waiting)
        for other, theirs in ready.items():
            if other not in status.members and other in theirs.members:  # otherwise, it was removed
                yield f"{name} does not see {other} as active"
            for cube, cluster, applications, known in status.query_cubes:
                for data_cube, its_cluster, application, version in theirs.data_cubes:
                    id_ = f"{other}/{data_cube}"
                    if its_cluster != cluster or application not in applications:
                        continue
                    if id_ not in known:
                        yield f"query cube {cube!r} of {name} has not discovered {data_cube!r} of {other}"
                    elif known[id_] is not None and known[id_] < version:
                        yield f"query cube {cube!r} of {name} sees {id_} at version {known[id_]} of {version}"


def find_component(context: ApplicationContext, name: str) -> Any:
    """Return a component by its name, because the starter with its type may not be installed."""
    return context.store.get(name) if context.store.has(name) else None


def _list_membership_work(context: ApplicationContext, node: ClusterNode) -> Iterator[str]:
    view = node.view()
    session = node.agent.session
    if (reason := node.ready_reason()) or session is None or session.registry is None:
        yield f"is not active: {reason}"
    elif view.leader_id is None:
        yield "knows no leader"
    elif view.broken_links or "tables" in context.availability.readiness.reasons:
        yield "has not noticed that the network is repaired"
    else:
        possible = sum(member.wants != "watcher" for member in session.registry.members)
        tolerates = (min(possible, context.environment.bind(ClusterProperties).voters_max) - 1) // 2
        if view.tolerates < tolerates:
            yield "waits for further nodes to vote"


def _list_table_work(context: ApplicationContext) -> Iterator[str]:
    if (tables := find_component(context, "keyed_tables")) is None:
        return
    yield from (f"waits for table {name!r}" for name in tables.declared if name not in tables.records)
    nodes = tables.nodes.possible()
    for name, record in tables.records.items():
        if not record.partitions:
            continue
        is_placed = all(partition.owner[0] == partition.nodes[0] for partition in record.partitions)
        if record.moving or not is_placed or record.placed(nodes) != record or not tables.owned.is_serving(record):
            yield f"waits for the copies of table {name!r}"


def _list_placement_work(context: ApplicationContext, members: Sequence[str]) -> Iterator[str]:
    if (distribution := find_component(context, "distribution")) is None:
        return
    from app_framework.distribution.placement.copies import ABSENT, LOADING, UNKNOWN

    placement = distribution.placement
    for copies in (cube.copies for cube in placement.placed.values() if cube.state != "stopped"):
        for node in (node for node in members if copies.faults.get(node) in (ABSENT, LOADING, UNKNOWN)):
            yield f"waits for the parts of table {copies.table!r} on {node}"
    for name, whole in placement.copied.items():
        stuck = {node for node, table, _ in placement.list_obstacles() if table in whole.copied}
        for node in (
            node for node in members if node not in stuck and whole.find_faults().get(node) in (ABSENT, LOADING)
        ):
            yield f"waits for the copy of cube {name!r} on {node}"


def _list_document_work(context: ApplicationContext) -> Iterator[str]:
    if (databases := find_component(context, "document_databases")) is None:
        return
    from app_framework.documents.properties import DocumentsProperties

    declared = context.environment.bind(DocumentsProperties).databases
    yield from (f"waits for database {name!r}" for name in declared if name not in databases.records)
    for name, record in databases.records.items():
        if not all(member.exists and member.state == "member" for member in record.members):
            yield f"waits for the copies of database {name!r}"
