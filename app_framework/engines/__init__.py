"""Cubes over tables of engines that span machines, such as ClickHouse.

class Warehouse(CellEngine):
    def run(self, query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table: ...
"""

from __future__ import annotations

from app_framework._internal.lazy_exports import lazy_exports

with lazy_exports(globals()):
    from app_framework.engines.engine import CellEngine as CellEngine, EngineSettings as EngineSettings
