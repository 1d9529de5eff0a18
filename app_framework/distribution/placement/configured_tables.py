"""What the configuration says about tables, and their schemas in the database do not."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from app_framework.distribution.placement.editions import FollowedSource

if TYPE_CHECKING:
    from app_framework.database.properties import SourceProperties, TableProperties


@dataclass(frozen=True, slots=True)
class ConfiguredTables:
    """The tables of a node, by the origin of their rows."""

    followed: Mapping[str, FollowedSource] = field(default_factory=dict)  # those that follow a source while it runs
    stores: Mapping[str, str] = field(default_factory=dict)  # the followed ones of the cluster, as `databases/Shop`
    unsourced: Collection[str] = ()  # those that have only written rows
    fed: Collection[str] = ()  # those of feeds
    placed: Collection[str] = ()  # those of `distribution.placement`
    local: Sequence[str] = ()  # those of `distribution.local-tables`

    @staticmethod
    def read(tables: Mapping[str, TableProperties], get_setting: Callable[[str], object]) -> ConfiguredTables:
        """Return the tables of `database.tables`, without what the section `distribution` says about them."""
        followed = {}
        stores = {}
        for name, table in tables.items():
            if (source := table.source) is None:
                continue
            if source.is_mirrored:
                followed[name] = FollowedSource(source, _name_database(source, get_setting))
            if source.documents:
                stores[name] = f"databases/{source.documents.partition('/')[0]}"
            elif source.table:
                stores[name] = f"tables/{source.table}"
        unsourced = {name for name, table in tables.items() if table.source is None}
        feeds = get_setting("feeds")
        fed = {str(feed.get("table")) for feed in feeds.values()} if isinstance(feeds, Mapping) else set()
        return ConfiguredTables(followed, stores, unsourced, fed)


def _name_database(source: SourceProperties, get_setting: Callable[[str], object]) -> str:
    """Return the name of the relational database that a source reads, without its host or folder."""
    if not source.sql:
        return ""
    section = f"sql.databases.{source.database}" if source.database else "sql"
    url = str(get_setting(f"{section}.url") or "")
    path = url.partition("://")[2].partition("?")[0].partition("/")[2]
    return path.replace("\\", "/").rpartition("/")[2]
