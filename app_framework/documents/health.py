"""Reports on the document databases of a node: for ``/actuator/health`` and ``/actuator/documents``."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from app_framework.boot import Health
from app_framework.documents.errors import DifferentResolversError

if TYPE_CHECKING:
    from app_framework.database.feeding.table_feed import TableFeed
    from app_framework.documents.databases import DocumentDatabases
    from app_framework.storage.waiting import WaitingStorage


def health_of(databases: DocumentDatabases, others: Sequence[WaitingStorage] = ()) -> Health:
    """Return UP while every database of this node is complete, writes its changes, and follows its other replicas.

    The state is UNKNOWN, too, while files are retained for an operator, or while other storage waits.

    Args:
        databases: the databases of the node.
        others: its other storage, such as keyed tables.
    """
    losses = [f"database {name!r} is lost: {loss}" for name, loss in sorted(databases.local.lost.items())]
    if losses := losses + [loss for storage in others if (loss := storage.describe_loss())]:
        return Health.down("; ".join(losses), databases=len(databases))
    if broken := {name: database.storage_error for name, database in databases.items() if database.storage_error}:
        failures = "; ".join(f"{name}: {failure}" for name, failure in sorted(broken.items()))
        return Health.down(f"the disk does not accept changes of databases: {failures}", databases=len(databases))
    ours = [record.name for record in databases.records.values() if record.member(databases.node) is not None]
    incomplete = sorted(name for name in ours if name not in databases)
    silent = sorted(
        f"{name} from {node}"
        for name, links in databases.local.links.items()
        for node, link in links.items()
        if link.state.failure
    )
    retained = databases.registry.describe_retained()
    differences = [str(DifferentResolversError(*difference)) for difference in databases.versions.differences.items()]
    waiting = [storage.waiting_reason for storage in others if storage.waiting_reason]
    if incomplete or silent or retained or differences or waiting:
        reasons = [f"not complete yet: {', '.join(incomplete)}"] if incomplete else []
        reasons += [f"{name}: {databases.local.explain_absence(name)}" for name in incomplete]
        reasons += [f"no changes arrive: {', '.join(silent)}"] if silent else []
        reasons += retained
        reasons += [f"conflicts stay open: {difference}" for difference in differences]
        reasons += waiting
        return Health.unknown(reason="; ".join(reasons), databases=len(databases))
    return Health.up(databases=len(databases))


def report_of(databases: DocumentDatabases, feeds: Sequence[TableFeed] = ()) -> dict[str, object]:
    """Return the databases of this node with the lag of each link, and the tables that follow documents or entries."""
    shown: dict[str, object] = {
        name: {
            "documents": sum(database.file.counts().values()),
            "position": database.file.end,
            "log": database.file.log,
            "indexes": {
                "behind": database.indexes_behind,
                "bytes": database.indexes.size_bytes,
                "fields": [
                    {
                        "collection": index.collection or None,
                        "field": index.field,
                        "declared": index.is_declared,
                        "complete": index.is_complete,
                    }
                    for index in database.indexes.list()
                ],
            },
            "replicas": [member.node for member in database.record.members],
            "links": [
                {
                    "from": link.state.source,
                    "position": link.state.position,
                    "lag": link.state.lag,
                    "documents": link.state.documents,
                    "trouble": link.state.failure or None,
                }
                for link in databases.local.links.get(name, {}).values()
            ],
        }
        for name, database in databases.items()
    }
    tables = {feed.table: feed.report() for feed in feeds}
    return {"databases": shown, "tables": tables}
