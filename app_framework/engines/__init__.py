"""Cubes over tables of engines that keep their rows, such as PostgreSQL and ClickHouse.

class Warehouse(CellEngine):
    def run(self, query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table: ...
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from app_framework._internal.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from app_framework.engines.engine import CellEngine as CellEngine, EngineSettings as EngineSettings

lazy_exports(globals(), {"app_framework.engines.engine": ["CellEngine", "EngineSettings"]})
