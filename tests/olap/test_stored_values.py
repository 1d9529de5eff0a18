"""A stored value finds and deletes exactly its rows, for every type and however it is written."""

from __future__ import annotations

import math
from collections.abc import Iterator
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any
from uuid import UUID

import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from app_framework._internal.tabular.datatype import _KNOWN, DataType
from app_framework.database import Database, Insert, Source, Table
from app_framework.database.errors import InvalidRowsError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, delete_where
from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.olap.planner.cells import LIST_LONG
from app_framework.security.cube_rules import ReadablePart
from tests.examples import sample

TYPES = [*_KNOWN, "decimal(5,2)", "decimal(38,9)", "decimal(38,38)", "enum('a', 'c')"]
STEPS_NS = {"TIMESTAMP_S": 10**9, "TIMESTAMP_MS": 10**6, "TIMESTAMP_NS": 1}
Point = tuple[bool, list[Any]]
"""Whether a type can hold a value, and the ways to write it."""


def draw_points(kind: DataType, draw: Random) -> list[Point]:
    """Return ascending values: the ends of a type, close neighbours, and some that it cannot hold."""
    if kind.family in ("timestamp", "zoned"):
        return draw_timestamps(kind, draw)
    if kind.numeric:
        return draw_numbers(kind, draw)
    if kind.members:
        return [(each != "b", [each]) for each in "abc"]
    ids = [UUID(int=each) for each in (0, draw.getrandbits(127), 2**127, 2**128 - 1)]
    days = [date.min, date(1969, 12, 31), date(2999, 12, 31), date.max]
    spellings: dict[str, list[list[Any]]] = {
        "text": [[each] for each in sorted(["", " ", "007", "7", "NULL", "a\\", "it's ?", "A", "a", "😀"])],
        "boolean": [[False], [True]],
        "date": [[each, each.isoformat()] for each in days],
        "time": [[each, f"{each:%T.%f}", f"{each:%T.%f}000"] for each in (time.min, time(0, 0, 0, 1), time.max)],
        "uuid": [[each, each.hex, str(each), str(each).upper()] for each in ids],
    }
    return [(True, each) for each in spellings[kind.family]]


def draw_numbers(kind: DataType, draw: Random) -> list[Point]:
    if kind.family == "float":
        texts = ["1e-40", "0.1", "0.7", f"{draw.uniform(1, 99):.2f}", "16777217"]
        held = [[-math.inf], [-0.0, 0.0, 0], *([float(each), Decimal(each)] for each in texts), [2**53]]
        last = [(False, [2**53 + 1]), (True, [1e23, 10**23]), (kind.sql == "DOUBLE", [1e39]), (True, [math.inf])]
        return [*((True, each) for each in held), *last, (True, [math.nan, -math.nan])]
    low, high = kind.integer_range if kind.family == "integer" else (1 - 10**kind.width, 10**kind.width - 1)
    units = sorted({low - 1, low, low + 1, 0, 1, draw.randint(low, high), high - 1, high, high + 1})
    if kind.family == "integer":
        return [(low <= n <= high, [n, Decimal(n), *([-0.0] if n == 0 else [])]) for n in units]
    tenths = {n: Decimal(f"{n}e-{kind.scale + 1}") for n in sorted([-5, 5, *(10 * n for n in units)])}
    return [
        (n % 10 == 0 and low <= n // 10 <= high, [each, f"{each:f}", *([float(each) or -0.0] if abs(n) < 1e9 else [])])
        for n, each in tenths.items()
    ]


def draw_timestamps(kind: DataType, draw: Random) -> list[Point]:
    step = STEPS_NS.get(kind.sql, 1_000)
    second = datetime.fromisoformat("1960-01-01") + timedelta(seconds=draw.randrange(2 * 10**9))
    points: list[Point] = [(step > 1, spell_midnight("1500-01-01")), (True, spell_midnight("1677-09-22"))]
    for nanoseconds in (0, 1, 1_000, 1_500, 1_000_000, 999_999_999):
        text = f"{second.isoformat()}.{nanoseconds:09}"
        zoned = [pd.Timestamp(text, tz=UTC).tz_convert("Asia/Tokyo"), f"{text}Z"] if kind.family == "zoned" else []
        points.append((nanoseconds % step == 0, [text, pd.Timestamp(text), *zoned]))
    return [*points, (step > 1, spell_midnight("2999-12-31"))]


def spell_midnight(day: str) -> list[Any]:
    return [f"{day}T00:00", datetime.fromisoformat(day)]


def draw_filters(points: list[Point], draw: Random) -> Iterator[tuple[Any, set[int]]]:
    """Yield filters, each with the places of the points that pass it."""
    places = range(len(points))
    for at, (_, spellings) in enumerate(points):
        other = draw.choice(places)
        both = spellings + points[other][1]
        yield draw.choice(spellings), {at}
        yield both * draw.choice([1, LIST_LONG]), {at, other}
        yield {"not": both * draw.choice([1, LIST_LONG])}, {*places} - {at, other}
        bounds = {"from": places[at:], "above": places[at + 1 :], "to": places[: at + 1], "below": places[:at]}
        for key in draw.sample([*bounds], 2):
            yield {key: draw.choice(spellings)}, {*bounds[key]}


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(1, range(6)))
@pytest.mark.parametrize("name", TYPES)
def test_a_stored_value_finds_and_deletes_exactly_its_rows(name: str, seed: int) -> None:
    draw = Random(f"{name} {seed}")
    points = draw_points(DataType.parse(name), draw)
    stored = {at for at, (fits, _) in enumerate(points) if fits}

    def insert(*places: int) -> Insert:
        rows = [{"x": draw.choice(points[at][1]), "bit": 1 << at} for at in places]
        return Insert("items", rows if draw.random() < 0.7 else iter(rows))  # short lists are checked in Python

    with Database.open(tables=[Table("items", columns={"x": name, "bit": "int"}, key="x")]) as database:
        database.commit([insert(*stored)])
        for at in range(len(points)):
            with pytest.raises(InvalidRowsError):
                database.commit([insert(at, at) if at in stored else insert(at)])
        database.commit([insert(*stored)])
        definition = CubeDefinition.of("c", base="items", dimensions={"X": ["x"]}, measures={"bits": {"sum": "bit"}})
        cube = Cube.of(definition, database)
        for filter_, passing in draw_filters(points, draw):
            where, found = {"x": filter_}, passing & stored
            expected = [(sum(1 << at for at in found) or None,)]
            assert cube.query_sync(CubeQuery(["bits"], where=where)).rows == expected, where
            ruled = ReadableCube(cube, ReadablePart((where,), frozenset()))
            assert ruled.query_sync(CubeQuery(["bits"])).rows == expected, where
            if not isinstance(filter_, dict | list) or draw.random() < 0.2:
                assert database.commit([delete_where(database.tables["items"], where)]).rows == (len(found),), where
                assert {*database.query("SELECT bit FROM items")} == {(1 << at,) for at in stored - found}, where
                database.commit([insert(*found)])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sent", "name"), [("double", "decimal(38,18)"), ("float", "decimal(18,9)"), ("double", "float")]
)
def test_floats_of_files_and_frames_are_the_keys_that_rows_and_filters_name(
    sent: str, name: str, tmp_path: Path
) -> None:
    values = [-0.0, 1e-7, *(cents / 100 for cents in Random(1).sample(range(1, 10**6), 200))]
    frame = pa.table({"x": pa.array(values, sent)})
    pq.write_table(frame, tmp_path / "items.parquet")
    table = Table("items", Source.of(parquet=str(tmp_path / "items.parquet")), columns={"x": name}, key="x")
    with Database.open(tables=[table]) as database:
        database.commit([Insert("items", frame), Insert("items", [{"x": each} for each in values])])
        assert database.commit([delete_where(database.tables["items"], {"x": values})]).rows == (len(values),)
        assert database.query("FROM items") == []
