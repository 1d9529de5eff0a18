"""The health indicator of the tables that follow streams."""

from __future__ import annotations

from collections.abc import Sequence

from app_framework.boot import Health, HealthIndicator
from app_framework.database.feeding.table_feed import TableFeed


class StreamsHealth(HealthIndicator):
    """UP while all tables have all messages. A node with older rows still responds, so it is UNKNOWN and not DOWN."""

    reveals_data = True

    def __init__(self, feeds: Sequence[TableFeed]) -> None:
        self._feeds = feeds

    async def health(self) -> Health:
        """Return the position, the lag and the trouble of each table."""
        tables = {feed.table: feed.report() for feed in self._feeds}
        reasons = []
        if behind := [name for name, table in tables.items() if table["trouble"] or not table["complete"]]:
            reasons.append(f"behind their stream: {', '.join(behind)}")
        if lacking := [name for name, table in tables.items() if table["leftOut"]]:
            reasons.append(f"messages are left out of: {', '.join(lacking)}")
        return Health.unknown(reason="; ".join(reasons), tables=tables) if reasons else Health.up(tables=tables)
