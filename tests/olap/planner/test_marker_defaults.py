"""`default: {max: closed.as_of}` reads the last closed day, and `keep` counts values back from it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from datetime import date
from pathlib import Path
from typing import Any

import pytest

from app_framework.boot import ApplicationContext
from app_framework.client import AsyncCubes, Cubes, ProblemError
from app_framework.database import Database, Insert, ModelError, Table
from app_framework.database.autoconfigure import DatabaseAutoConfiguration
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Manager
from app_framework.olap.autoconfigure import OlapAutoConfiguration
from app_framework.testing import ContextRunner, verify
from app_framework.testing.virtual_time import until

AS_OF = {"levels": ["as_of"], "slicing": True, "default": {"max": "closed.as_of"}}
MEASURES = {
    "loss": {"sum": "amount"},
    "before": {"shift": "loss", "level": "as_of"},
    "change": {"formula": "loss - before"},
}
TRADES = {"as_of": "date", "id": "int", "amount": "int"}


def create_node(keep: str = "", as_of: object = AS_OF) -> ContextRunner:
    trades = {"key": ["as_of", "id"], "columns": TRADES, "keep": {"as_of": keep} if keep else {}}
    size = {"levels": {"size": {"of": "loss", "per": ["id"]}}}
    cube = {"dimensions": {"AsOf": as_of, "Trade": ["id"], "Size": size}, "measures": MEASURES}
    return ContextRunner(auto=[DatabaseAutoConfiguration, OlapAutoConfiguration]).properties(
        {
            "database.tables": {"trades": trades, "closed": {"key": "as_of", "columns": {"as_of": "date"}}},
            "schemas.Risk": {"base": "trades", "cubes": {"risk": cube}},
        }
    )


def book(context: ApplicationContext, *days: int, **more: Any) -> int:
    rows = [{"as_of": date(2025, 3, day), "id": 1, "amount": 10 * day} for day in days]
    return context[Database].commit([Insert("trades", rows)], **more).version


def close(context: ApplicationContext, day: int, **more: Any) -> int:
    return context[Database].commit([Insert("closed", [{"as_of": date(2025, 3, day)}])], **more).version


def list_days(context: ApplicationContext) -> list[int]:
    return [day for (day,) in context[Database].query("SELECT DISTINCT day(as_of) FROM trades ORDER BY 1")]  # type: ignore[misc]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[ApplicationContext]:
    with create_node().directory(tmp_path).run() as context:
        yield context


def test_the_rows_of_a_day_count_once_it_is_closed(node: ApplicationContext) -> None:
    """In every way to read, and each version and branch has its own marker."""
    risk = node[Cubes]["risk"]
    book(node, 3, 4, 7)
    with pytest.raises(ProblemError, match=r"closed\.as_of has no value") as refused:
        risk.query("loss")
    assert refused.value.status == 503
    assert risk.query("loss", where={"as_of": "2025-03-07"}).rows == ((70,),)
    version = close(node, 4)
    assert risk.query(["loss", "change"]).rows == ((40, 10),)
    assert risk.query("loss", "size").rows == ((40, 40),)
    assert [*risk.drillthrough(columns=["amount"]).rows] == [(40,)]
    batch = node[Cubes].query_all([{"cube": "risk", "measures": ["loss"], "levels": by} for by in ([], ["id"])])
    assert [answer.rows for answer in batch] == [((40,),), ((1, 40),)]  # type: ignore[union-attr]
    node[Database].create_branch("early")
    close(node, 7, branch="early")
    assert [risk.query("loss", branch=name).rows for name in ("master", "early")] == [((40,),), ((70,),)]
    close(node, 7)
    assert risk.query(["loss", "change"]).rows == ((70, 30),)
    assert risk.query("loss", version=version).rows == ((40,),)
    close(node, 8)  # a holiday
    assert risk.query("loss").rows == ((None,),)
    assert node[Manager].describe("risk")["dimensions"][0]["hierarchies"][0]["default"] == AS_OF["default"]  # type: ignore[index]


@pytest.mark.slow
def test_a_follower_gets_the_first_marker_and_the_next_one(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with create_node().directory(tmp_path).start() as context:
            await asyncio.to_thread(book, context, 3, 4)
            news = context[AsyncCubes]["risk"].follow("loss").with_failures()
            assert isinstance(await anext(news), ProblemError)
            for day in (3, 4):
                await asyncio.to_thread(close, context, day)
                assert (await asyncio.wait_for(anext(news), 30)).rows == ((10 * day,),)  # type: ignore[union-attr]

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("default", "problem"),
    [
        ({"max": "closed"}, "is a member, or"),
        ({"min": "closed.as_of"}, "is a member, or"),
        ({"max": "close.as_of"}, "no table 'close'"),
        ({"max": "closed.day"}, "no column 'day'"),
        ({"max": "trades.id"}, "and level 'as_of' is date"),
    ],
)
def test_a_wrong_default_is_refused(default: object, problem: str) -> None:
    tables = [Table("trades", columns=TRADES), Table("closed", columns={"as_of": "date"})]
    dimensions = {"AsOf": {**AS_OF, "default": default}}
    with Database.open(tables=tables) as database, pytest.raises(ModelError, match=problem):
        Cube.of(CubeDefinition.of("risk", base="trades", dimensions=dimensions, measures=MEASURES), database)


@pytest.mark.promise
def test_keep_counts_back_from_the_marker_and_keeps_later_days(tmp_path: Path) -> None:
    """Without a marker it deletes nothing, also at a start. A late row of a dropped day goes again."""
    runner = create_node("last 2 values").directory(tmp_path).properties({"database.path": "risk.duckdb"})

    async def scenario() -> None:
        async with runner.start() as context:
            await asyncio.to_thread(book, context, 1, 3, 4, 7, 8, 9)
        async with runner.start() as context:
            assert list_days(context) == [1, 3, 4, 7, 8, 9]
            await asyncio.to_thread(close, context, 7)
            await until(lambda: list_days(context) == [4, 7, 8, 9])
            assert (await context[Manager].query("risk", CubeQuery(["change"]))).rows == [(30,)]
            await asyncio.to_thread(book, context, 2)
            await until(lambda: list_days(context) == [4, 7, 8, 9])

    asyncio.run(scenario())


@pytest.mark.slow
@pytest.mark.parametrize(("default", "left"), [({}, [7, 8]), ({"default": "2025-03-04"}, [3, 4, 7, 8])])
def test_without_markers_keep_counts_back_from_the_newest_or_a_fixed_day(
    tmp_path: Path, default: dict[str, str], left: list[int]
) -> None:
    async def scenario() -> None:
        runner = create_node("last 2 values", {"levels": ["as_of"], "slicing": True, **default})
        async with runner.directory(tmp_path).start() as context:
            await asyncio.to_thread(book, context, 1, 3, 4, 7, 8)
            await until(lambda: list_days(context) == left)

    asyncio.run(scenario())


@pytest.mark.slow
def test_verify_and_aggregates_read_the_closed_day(node: ApplicationContext) -> None:
    book(node, 3, 4, 7)
    close(node, 4)
    cube = node[Manager].cube("risk")
    assert isinstance(cube, Cube)
    cube.aggregates.build(cube.aggregates.shape(["as_of"])).result()
    assert cube.query_sync(CubeQuery(["loss", "change"])).rows == [(40, 10)]
    assert verify(cube, questions_max=12).answers >= 12
