"""The health of the database, and its meters."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from app_framework._internal.files.damage import find_loss
from app_framework.boot import Health, HealthIndicator, Metrics
from app_framework.database.database import Database
from app_framework.database.feeding.table_feed import TableFeed
from app_framework.database.properties import TableProperties
from app_framework.database.retention import BaseRetention
from app_framework.database.usage import DatabaseUsage


class DatabaseHealth(HealthIndicator):
    """UP while the engine responds, UNKNOWN while a table lacks rows of its source, DOWN while `keep` is held up."""

    def __init__(
        self, database: Database, lakes: Sequence[TableFeed] = (), retentions: Sequence[BaseRetention] = ()
    ) -> None:
        self._retentions = retentions
        self._lakes = lakes
        self._database = database

    def health(self) -> Health:
        """Run an empty query, and return some facts about the database."""
        if damage := self._database.engine.damage:
            return Health.down(str(damage))
        if self._database.file_id and (loss := find_loss(Path(self._database.path))):
            return Health.down(f"the open file {self._database.path} {loss}. Run 'af backup' before the node stops")
        self._database.ping()
        running, capacity = self._database.load
        details = {
            "engine": f"DuckDB {self._database.engine_version}",
            "path": self._database.path,
            "tables": len(self._database.tables),
            "version": self._database.version,
            "queries": f"{running} of {capacity}",
        }
        parts = {name: str(placed) for name, table in self._database.tables.items() if (placed := table.placement)}
        if parts:
            details["parts"] = parts
        if self._lakes:
            details["lakes"] = {feed.table: feed.report() for feed in self._lakes}
        reasons = []
        if behind := self._database.behind:
            details["behind"] = behind
            reasons.append(f"behind their source: {', '.join(behind)}")
        if left_out := self._database.sources.list_left_out(self._database.tables):
            details["leftOut"] = {gap.table: gap.count for gap in left_out}
            reasons.append(f"rows are left out of: {', '.join(gap.table for gap in left_out)}")
        if problems := [retention.problem for retention in self._retentions if retention.problem]:
            return Health.down("; ".join(problems), **details)
        return Health.unknown(reason="; ".join(reasons), **details) if reasons else Health.up(**details)


def add_metrics(metrics: Metrics, database: Database, tables: Mapping[str, TableProperties]) -> None:
    """Add the meters that show how a database grows, and whether its tables follow their sources."""
    sources = {name: table.source for name, table in tables.items() if table.source is not None}
    local = [name for name in database.tables if not (name in sources and sources[name].engine)]
    usage = DatabaseUsage(database, local)
    metrics.before_reading("database.", partial(asyncio.to_thread, usage.measure))
    database.time_commits(metrics.timer("database.commit", "Duration of transactions, without waiting.").record)
    for name, about in (
        ("memory.used", "Memory of the engine, including cached parts of the file."),
        ("memory.max", "Memory limit of the engine."),
        ("file.size", "Size of the database file."),
        ("log.size", "Size of the write-ahead log."),
    ):
        metrics.gauge(f"database.{name}", partial(usage.sizes.get, name), about, unit="bytes")

    statuses = database.sources

    def read_age_s(table: str) -> float | None:
        return statuses.read_age_s(statuses.get(table))

    def read_behind(table: str) -> float | None:
        return None if read_age_s(table) is None else float(table in database.behind)

    def count_left_out(table: str) -> float | None:
        return None if read_age_s(table) is None else sum(gap.count for gap in statuses.list_left_out({table}))

    def read_interval_s(table: str) -> float | None:
        if read_age_s(table) is None:
            return None
        return source.every_s if (source := sources.get(table)) and not source.followed_by else 0.0

    for name in local:
        gauge = partial(metrics.gauge, labels={"table": name})
        gauge("database.table.rows", partial(usage.rows.get, name), "Rows in the newest version of master.")
        if name not in sources or sources[name].is_mirrored:  # a task can fill a table without a source
            gauge("database.source.age", partial(read_age_s, name), "Time since the last success.", unit="seconds")
            gauge("database.source.behind", partial(read_behind, name), "1 while answers are marked as behind.")
            gauge("database.source.left.out", partial(count_left_out, name), "Documents or entries that are left out.")
            gauge("database.source.interval", partial(read_interval_s, name), "Polling interval.", unit="seconds")
