"""The documents about keyed tables that remote clients and components receive."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from app_framework.tables.keyed_tables import KeyedTables
from app_framework.tables.operations import show_entry
from app_framework.tables.record import TableRecord


def describe_table(record: TableRecord) -> dict[str, Any]:
    """Return a table with its settings. Those that only some tables have are left out for others."""
    settings = record.settings
    found: dict[str, Any] = {
        "name": record.name,
        "copies": settings.copies,
        "partitions": settings.partitions,
        "storage": settings.storage,
        "ack": settings.ack,
        "onSplit": settings.on_split,
        "policy": settings.policy,
    }
    found |= {"columns": settings.columns} if settings.columns else {}
    return found | ({"conflicts": settings.conflicts} if settings.on_split == "available" else {})


async def list_keys(tables: KeyedTables, table: str, prefix: str, tag: str, limit: int, scope: str) -> dict[str, Any]:
    """Return keys with their versions, and the reasons why there may be more."""
    found, missing = await tables.keys(table, prefix=prefix, tag=tag, limit=limit + 1, everywhere=scope == "cluster")
    document: dict[str, Any] = {
        "table": table,
        "scope": scope,
        "entries": [{"key": key, "version": version} for key, version in found[:limit]],
        "partial": bool(missing),
    }
    return document | ({"missing": missing} if missing else {}) | ({"truncated": True} if len(found) > limit else {})


def describe_conflicts(conflicts: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return conflicts with parsed entries and times."""
    return [
        {
            "key": conflict["key"],
            "versions": [
                {
                    "node": version["node"],
                    "lastModified": datetime.fromtimestamp(version["lastModified"] / 1000, UTC),
                    "entry": show_entry(version["entry"]),
                }
                for version in conflict["versions"]
            ],
        }
        for conflict in conflicts
    ]


def describe_restored(report: Mapping[str, Any]) -> dict[str, Any]:
    """Return the report of resolved conflicts with parsed entries."""
    replaced = [
        {
            "key": replacement["key"],
            "entry": show_entry(replacement["entry"]),
            "lost": [{"node": by, "entry": show_entry(text)} for by, text in replacement["lost"]],
        }
        for replacement in report["replaced"]
    ]
    return {**report, "replaced": replaced}
