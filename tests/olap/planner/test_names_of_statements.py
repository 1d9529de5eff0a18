"""Levels and measures may have the names that the statements of a cube use for their own tables and columns."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, timedelta

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery

NAMES = [
    "answer", "begins", "best", "c", "calendar", "calculated", "cells", "change", "day", "ends", "first", "kept",
    "last", "last_day", "members", "merged", "numbers", "paths", "place", "r", "span", "step", "t", "up", "value",
]  # fmt: skip
WORDS: dict[str, dict[str, object]] = {
    "so_far": {"cumulative": "n", "level": "at"},
    "users": {"cumulative": "who", "level": "at", "window": "P3D"},
    "earlier": {"date_shift": "n", "level": "at", "by": "P2D"},
    "stock": {"closing": "n", "level": "at"},
    "previous": {"shift": "n", "level": "at"},
    "rank": {"rank": "n"},
    "each": {"per": ["at"], "aggregate": "max", "of": "n"},
}


@pytest.fixture(scope="module")
def database() -> Iterator[Database]:
    columns = {"at": "date", "delivered": "date", "n": "integer", "who": "integer"}
    days = [date(2024, 1, 1) + timedelta(days=i * i % 9) for i in range(12)]
    rows = [{"at": day, "delivered": date(2024, 1, 8 + i % 3), "n": 2**i, "who": i % 5} for i, day in enumerate(days)]
    with Database.open(tables=[Table("sales", columns=columns)]) as database:
        database.commit([Insert("sales", rows)])
        yield database


def answers(database: Database, levels: list[str]) -> list[list[tuple[object, ...]]]:
    """Return results by the days of delivery, which are levels under each of the names, without and with other days."""
    measures = {"n": {"sum": "n"}, "who": {"count_distinct": "who"}, **WORDS}
    dimensions = {"Order": ["at"], **{f"Delivery {name}": {"levels": {name: "delivered"}} for name in levels}}
    cube = Cube.of(CubeDefinition.of("c", base="sales", dimensions=dimensions, measures=measures), database)
    return [
        cube.query_sync(CubeQuery(measures=list(measures), levels=[*levels, *more], totals="grand")).rows
        for more in ([], ["at"])
    ]


@pytest.mark.slow
def test_names_change_no_result(database: Database) -> None:
    """A level `day` was once taken for the days to which `date_shift` moves rows."""
    plain = answers(database, [f"{name} of delivery" for name in NAMES])
    assert all(any(value is not None for value in column) for column in zip(*plain[1], strict=True))
    assert answers(database, NAMES) == plain
