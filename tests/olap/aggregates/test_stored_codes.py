"""Aggregates store their texts as codes, however they were made, and give the same results as the rows."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterator
from typing import Any

import pyarrow as pa
import pytest

from app_framework.database import Condition, Database, Delete, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Rewrites
from app_framework.security.cube_rules import ReadablePart

pytestmark = pytest.mark.slow

COLUMNS = {"id": "integer", "channel": "text", "size": "text", "n": "integer", "curve": "integer[]"}
MEASURES = {
    "lines": {"count": "*"},
    "most": {"max": "n"},
    "channels": {"count_distinct": "channel"},
    "last_channel": {"max": "channel"},
    "part": {"share": "lines", "hierarchy": "Channel"},
    "in_store": {"filter": "lines", "where": {"channel": ["store", "unknown"]}},
    "curve": {"sum": "curve"},
}
DIMENSIONS = {
    "Channel": ["channel"],
    "Size": {"levels": {"size": {"column": "size", "order": ["small", "large"]}}},
    "Loud": {"levels": {"loud": "upper(channel)"}},
    "Same": {"levels": {"same": "channel"}},
    "Band": {"levels": {"band": "case when n > 2 then 'high' else 'low' end"}},
    "Id": ["id"],
}
LEVELS = ["channel", "size", "loud", "same", "band"]
TEXTS = ["web", "store", "Store", "it's", "", "é", None]
FILTERS = [
    {},
    {"channel": "unknown"},
    {"channel": {"not": ["unknown"]}},
    {"channel": {"from": "T", "below": "t"}},
    {"channel": [f"unknown {n}" for n in range(30)] + ["web", "phone"]},
]


def sell(number: int, channel: str | None) -> dict[str, object]:
    size = ["large", "small", "other"][number % 3]
    return {"id": number, "channel": channel, "size": size, "n": number % 5, "curve": [number, 1]}


@pytest.fixture
def database() -> Iterator[Database]:
    with Database.open(tables=[Table("sales", columns=COLUMNS)]) as opened:
        opened.commit([Insert("sales", [sell(n, TEXTS[n % len(TEXTS)]) for n in range(30)])])
        yield opened


def open_cube(database: Database, codes: Any, *aggregates: list[str], measures: Any = MEASURES) -> Cube:
    model = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=measures, aggregates=[["size"]])
    cube = Cube.of(model, database, rewrites=Rewrites({"member-codes": codes}))
    cube.aggregates.settle()
    cube.aggregates.drop().result()
    cube.aggregates.build(*map(cube.aggregates.shape, aggregates)).result()
    return cube


def list_coded(cube: Cube, *levels: str) -> list[str]:
    """Return the levels by whose codes a query groups an aggregate."""
    sql = str(asyncio.run(cube.explain(CubeQuery(["lines"], levels)))["sql"])
    assert "#scratch" in sql
    return re.findall(r'CAST\(kept\."\w+\.\w+\.(\w+)" AS VARCHAR\) AS "\1"', sql)


def compare(cube: Cube, plain: Cube) -> None:
    for position, where in enumerate(FILTERS):
        levels = [LEVELS[position], LEVELS[position - 2]]
        query = CubeQuery([*MEASURES], levels, where=where, totals="all")
        assert cube.query_sync(query).rows == plain.query_sync(query).rows


def test_codes_stay_after_rows_have_come_and_gone(database: Database) -> None:
    cube = open_cube(database, "always", LEVELS)
    plain = open_cube(database, "never")
    assert list_coded(cube, *LEVELS) == LEVELS
    compare(cube, plain)
    for change in (Insert("sales", [sell(40, "phone")]), Delete("sales", Condition("channel = 'Store'"))):
        database.commit([change])
        compare(cube, plain)
        cube.aggregates.advance().result()
        assert list_coded(cube, *LEVELS) == LEVELS
        compare(cube, plain)
    rule = ReadablePart(rows=({"channel": ["phone", "unknown"]},))
    compare(cube.readable(rule), plain.readable(rule))


def test_an_aggregate_from_a_finer_one_has_codes(database: Database) -> None:
    cube = open_cube(database, "always", LEVELS, ["loud", "size"])
    assert list_coded(cube, "loud", "size") == ["loud", "size"]


@pytest.mark.parametrize("texts", [["two\nlines"], [f"channel {n}" for n in range(256)]], ids=["unprintable", "many"])
def test_a_level_whose_new_texts_cannot_have_codes_keeps_its_members(database: Database, texts: list[str]) -> None:
    cube = open_cube(database, "always", ["channel", "size"])
    database.commit([Insert("sales", [sell(n, text) for n, text in enumerate(texts, 40)])])
    cube.aggregates.advance().result()
    assert list_coded(cube, "channel", "size") == ["size"]
    assert {row[0] for row in cube.query_sync(CubeQuery(["lines"], ["channel"])).rows} == {*TEXTS, *texts}


@pytest.mark.parametrize(("codes", "coded"), [("auto", ["channel", "loud"]), ("never", [])])
def test_a_large_aggregate_gets_codes_by_itself(database: Database, codes: str, coded: list[str]) -> None:
    database.commit([Insert("sales", pa.table({"id": range(100, 6_100), "channel": ["web", "store"] * 3_000}))])
    cube = open_cube(database, codes, ["channel", "loud", "id"], measures={"lines": MEASURES["lines"]})
    assert list_coded(cube, "channel", "loud") == coded
