"""The backups of a simulated node with documents and keyed tables."""

from app_framework.backup.node import NodeBackups
from app_framework.tables.backup.source import DocumentBackupsWithTables, TableBackups
from tests.tables.hive import Hive


def backups_of(nodes: Hive, node: str) -> NodeBackups:
    stores = nodes.databases[node], nodes.nodes[node]
    return NodeBackups(
        node, nodes.folder / f"{node}-backups", [DocumentBackupsWithTables(*stores), TableBackups(*stores)]
    )
