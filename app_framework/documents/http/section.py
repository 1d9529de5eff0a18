"""The document databases on the Studio's start page."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from app_framework.errors import ServiceUnavailableError
from app_framework.web.studio.section import StudioItem, StudioPage, StudioSection

if TYPE_CHECKING:
    from app_framework.documents.databases import DocumentDatabases


class DatabasesSection(StudioSection):
    """The section about document databases on the start page."""

    title = "Documents and keyed tables"
    order = 102
    pages = (StudioPage("Databases", "/studio/databases"), StudioPage("Keyed tables", "/studio/tables"))

    def __init__(self, databases: Callable[[], DocumentDatabases | None]) -> None:
        self._databases = databases

    async def items(self, base_url: str) -> Sequence[StudioItem]:
        """Return the links to the pages, each with a summary."""
        known = self._databases()
        try:
            records = await known.registry.list_records() if known is not None else []
            without = "No databases yet"
        except ServiceUnavailableError:
            records = []
            without = "Unknown until this node has joined its cluster"
        count = len(records)
        here = sum(record.name in known for record in records) if known is not None else 0
        conflicts = (
            sum(len(database.file.conflicted(limit=1, is_open=True)) for database in known.values()) if known else 0
        )
        links = known.local.links.values() if known else ()
        failing = [link for database_links in links for link in database_links.values() if link.state.failure]
        databases = f"{count} database{'' if count == 1 else 's'}, {here} on this node" if count else without
        return [
            StudioItem("Databases", "/studio/databases", databases),
            StudioItem(
                "Conflicts", "/studio/conflicts", "Some need to be resolved" if conflicts else "None on this node"
            ),
            StudioItem("Replication", "/studio/replication", "Interrupted" if failing else "Between the nodes"),
            StudioItem("Keyed tables", "/studio/tables", "Which node has which entries"),
        ]
