"""Summary of a keyed table: which node has which partition, for the API and for people."""

from __future__ import annotations

from collections import Counter
from typing import Any

from app_framework.tables.keyed_tables import KeyedTables


async def summary_of(tables: KeyedTables, name: str) -> dict[str, Any]:
    """Return the owner and the copies of each partition, how much each node has, and how many partitions still move."""
    record = await tables.find(name)
    if not record.settings.is_owned:
        return await _summarize_copies(tables, name)
    owners = Counter(partition.owner[0] for partition in record.partitions)
    copies = Counter(node for partition in record.partitions for node, _ in partition.active)
    return {
        "table": record.name,
        "state": "unstable" if record.moving else "stable",
        "moving": record.moving,
        "conflicts": 0,
        "nodes": {
            node: {"owned": owners[node], "copies": copies[node], "entries": size[0], "bytes": size[1]}
            for node in sorted(copies)
            for size in (tables.sizes.get(node, {}).get(name, (None, None)),)
        },
        "partitions": [
            {
                "partition": number,
                "owner": partition.owner[0],
                "copies": [node for node, _ in partition.active],
                "epoch": partition.epoch,
            }
            for number, partition in enumerate(record.partitions)
        ],
    }


async def _summarize_copies(tables: KeyedTables, name: str) -> dict[str, Any]:
    """Return the summary of a table whose partitions have no owner, but nodes that are preferred."""
    settings = tables.record(name).settings
    preferred = [tables.preferred_nodes(name, number) for number in range(settings.partitions)]
    owned = Counter(nodes[0] for nodes in preferred if nodes)
    conflicts = len(await tables.conflicts(name)) if settings.on_split == "available" else 0
    nodes = sorted({node for nodes in preferred for node in nodes})
    state = "MULTI_MASTER" if conflicts else "stable"
    return {
        "table": name,
        "state": state,
        "moving": 0,
        "conflicts": conflicts,
        "nodes": {
            node: {"owned": owned[node], "copies": settings.partitions, "entries": None, "bytes": None}
            for node in nodes
        },
        "partitions": [
            {"partition": number, "owner": nodes[0] if nodes else None, "copies": nodes, "epoch": 0}
            for number, nodes in enumerate(preferred)
            if nodes
        ],
    }
