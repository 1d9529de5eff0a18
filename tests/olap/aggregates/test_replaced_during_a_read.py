"""A query that needs several statements does not read an aggregate that was made after the first one."""

from __future__ import annotations

from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.versions import snapshot
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.olap.execution.calendar_cache import CalendarReader


def test_an_aggregate_is_updated_between_the_calendar_and_the_cells(monkeypatch: pytest.MonkeyPatch) -> None:
    measures = {"sold": {"sum": "units"}, "so_far": {"cumulative": "sold", "level": "day"}}
    definition = CubeDefinition.of("sales", base="sales", dimensions={"Time": ["day"]}, measures=measures)
    read_days = CalendarReader._read_days

    def read_and_update(*arguments: Any) -> Any:
        days = read_days(*arguments)
        cube.aggregates.advance().result()
        return days

    monkeypatch.setattr(snapshot, "QUIET_S", float("inf"))  # as just after a commit, the query has one transaction
    monkeypatch.setattr(CalendarReader, "_read_days", read_and_update)
    with Database.open(tables=[Table("sales", columns={"day": "date", "units": "int"})]) as database:
        database.commit([Insert("sales", [{"day": "2025-01-01", "units": 1}])])
        cube = Cube.of(definition, database)
        cube.aggregates.build(cube.aggregates.shape(["day"])).result()
        database.commit([Insert("sales", [{"day": "2025-01-02", "units": 2}])])
        monkeypatch.setattr(cube.aggregates, "_advance_soon", lambda: None)
        assert cube.query_sync(CubeQuery(["so_far"])).rows == [(3,)]
