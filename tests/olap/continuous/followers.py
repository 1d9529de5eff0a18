"""Followers of continuous queries over a small cube of sales."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import pytest

from app_framework.database import Database, DatabaseLimits, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Manager
from app_framework.olap.continuous.service import AnswerMessage, ContinuousQueries, FailureMessage, Follow, FollowLimits
from app_framework.olap.modeler import build_catalogs

PATIENCE_S = 30.0
TABLES = [
    Table("sales", columns={"id": "int", "item": "text", "shop": "int", "size": "double", "n": "int"}),
    Table("shop", columns={"id": "int", "city": "text"}, key="id"),
    Table("other", columns={"x": "int"}),
]
SALES = CubeDefinition.of(
    "sales",
    base="sales",
    dimensions={"Item": ["item"], "Shop": [{"city": "shop.city"}], "Size": ["size"]},
    measures={
        "lines": {"count": "*"},
        "total": {"sum": "n"},
        "middle": {"avg": "n"},
        "share": {"share": "lines", "hierarchy": "Item"},
    },
)


@pytest.fixture
def database() -> Iterator[Database]:
    limits = DatabaseLimits(versions_kept=3)
    with Database.open(tables=TABLES, references=["sales.shop -> shop.id"], limits=limits) as database:
        yield database


@pytest.fixture
def cube(database: Database) -> Cube:
    return Cube.of(SALES, database)


class Reader:
    """Somebody who follows a query with nothing but lists."""

    def __init__(self) -> None:
        self.follow: Follow
        self.rows: list[tuple[object, ...]] = []
        self.version = 0
        self.views = self.changes = self.seen = 0
        self.troubles: list[Exception] = []
        self.holds = False
        self._arrived = asyncio.Event()

    def take(self, message: AnswerMessage | FailureMessage) -> None:
        if isinstance(message, FailureMessage):
            self.troubles.append(message.error)
        else:
            self._read(message)
        self._arrived.set()
        if not self.holds:
            asyncio.get_running_loop().call_soon(self.follow.delivered)

    def _read(self, told: AnswerMessage) -> None:
        self.version = told.version
        if told.fresh:
            self.views += 1
            self.rows = [(*row, bits) for row, bits in zip(told.cells.rows, told.cells.grouping, strict=True)]
        elif told.changes is None:
            self.seen += 1
        else:
            self.changes += 1
            self.rows = applied(self.rows, told)

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(PATIENCE_S):
            while not condition():
                self._arrived.clear()
                await self._arrived.wait()


def applied(rows: list[tuple[object, ...]], told: AnswerMessage) -> list[tuple[object, ...]]:
    """Do what the reference says."""
    assert told.changes is not None
    gone = set(told.changes.removed)
    rows = [row for place, row in enumerate(rows) if place not in gone]
    for place, row, bits in zip(told.changes.at, told.changes.rows, told.changes.grouping, strict=True):
        rows.insert(place, (*row, bits))
    return rows


class Desk:
    """A cube whose queries are followed, without a node."""

    def __init__(self, cube: Cube, limits: FollowLimits | None = None) -> None:
        self.cube = cube
        manager = Manager(build_catalogs([], [cube]))
        self.queries = ContinuousQueries(manager, limits or FollowLimits(pace_s=0.0))

    def follow(self, **query: Any) -> Reader:
        reader = Reader()
        reader.follow = self.queries.follow("sales", CubeQuery(**query), reader.take)
        return reader


def following(cube: Cube, story: Callable[[Desk], Any], limits: FollowLimits | None = None) -> None:
    async def told() -> None:
        desk = Desk(cube, limits)
        try:
            await story(desk)
        finally:
            await desk.queries.close()

    asyncio.run(told())


def asked(cube: Cube, query: Mapping[str, Any]) -> list[tuple[object, ...]]:
    cells = cube.query_sync(CubeQuery(**query))
    return [(*row, bits) for row, bits in zip(cells.rows, cells.grouping, strict=True)]


def same(a: list[tuple[object, ...]], b: list[tuple[object, ...]]) -> bool:
    return len(a) == len(b) and all(map(_same, a, b))


def _same(a: tuple[object, ...], b: tuple[object, ...]) -> bool:
    return all(
        x == y or (isinstance(x, float) and isinstance(y, float) and (math.isnan(x) and math.isnan(y)))
        for x, y in zip(a, b, strict=True)
    )
