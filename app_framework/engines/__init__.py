"""Cubes over tables of engines that keep their rows, such as PostgreSQL and ClickHouse.

class Warehouse(CellEngine):
    def run(self, query: EngineQuery, timeout_s: float, time_zone: str) -> pa.Table: ...
"""
