"""The choice of an engine by its address."""

from __future__ import annotations

from app_framework.engines.engine import CellEngine, EngineSettings


def open_engine(settings: EngineSettings) -> CellEngine:
    """Return an engine, which connects when it is first used."""
    if settings.url.startswith("postgres"):
        from app_framework.engines.postgresql.server import PostgreSQL

        return PostgreSQL(settings)
    if settings.url.startswith("spark:"):
        from app_framework.engines.spark import Spark

        return Spark(settings)
    from app_framework.engines.clickhouse import ClickHouse

    return ClickHouse(settings)
