"""The health of the database, for ``/actuator/health``."""

from __future__ import annotations

from collections.abc import Sequence

from app_framework.boot import Health, HealthIndicator
from app_framework.database.database import Database
from app_framework.database.feeding.table_feed import TableFeed


class DatabaseHealth(HealthIndicator):
    """UP while the engine answers, and UNKNOWN while a table cannot follow its source."""

    def __init__(self, database: Database, lakes: Sequence[TableFeed] = ()) -> None:
        self._lakes = lakes
        self._database = database

    def health(self) -> Health:
        """Run an empty query, and return some facts about the database."""
        self._database.ping()
        running, capacity = self._database.load
        details = {
            "engine": f"DuckDB {self._database.engine_version}",
            "path": self._database.path,
            "tables": len(self._database.tables),
            "version": self._database.version,
            "queries": f"{running} of {capacity}",
        }
        if self._lakes:
            details["lakes"] = {feed.table: feed.report() for feed in self._lakes}
        if behind := self._database.behind:
            return Health.unknown(reason=f"behind their source: {', '.join(behind)}", behind=behind, **details)
        return Health.up(**details)
