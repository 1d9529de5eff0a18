"""Calculated measures that read the same cell share one join, and each has the values that it has alone."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery

pytestmark = pytest.mark.slow

COUNT = 3
OVER_A_MEASURE: Mapping[str, Mapping[str, object]] = {
    "share": {"share": "m{}", "hierarchy": "Kind"},
    "parent": {"parent_value": "m{}", "hierarchy": "Date"},
    "node": {"parent_share": "m{}", "hierarchy": "Unit"},
    "ignoring": {"total": "m{}", "hierarchy": "Kind", "ignore": ["shop"]},
    "at": {"at": "m{}", "members": {"kind": "k1"}},
    "filter": {"filter": "share{}", "where": {"shop": "s1"}},
    "last_year": {"date_shift": "m{}", "level": "month", "by": "P1Y"},
    "last_year_by_day": {"date_shift": "m{}", "level": "date", "by": "P1Y"},
    "strict": {"shift": "m{}", "level": "month", "strict": True},
    "per": {"per": ["shop"], "of": "m{}", "aggregate": "max"},
    "best": {"max_member": "m{}", "level": "shop"},
    "per_last_year": {"per": ["shop"], "of": "last_year{}", "aggregate": "max"},
    "closing": {"closing": "m{}", "level": "date"},
    "to_date": {"cumulative": "m{}", "level": "date", "partition": "year"},
    "rank": {"rank": "last_year{}", "hierarchy": "Kind"},
}


def define_measures(number: int) -> dict[str, object]:
    measures: dict[str, object] = {
        f"{name}{number}": {key: e.format(number) if isinstance(e, str) else e for key, e in measure.items()}
        for name, measure in OVER_A_MEASURE.items()
    }
    return measures | {
        f"m{number}": {"sum": f"v % {number + 5}"},
        f"lookup{number}": {"lookup": f"rates.r{number}", "by": {"kind": "kind"}, "where": {"since": "2023-01-01"}},
        f"latest{number}": {"lookup": f"rates.r{number}", "by": {"kind": "kind", "date": "latest(since)"}},
        f"at_end{number}": {"cumulative": "m0", "level": "date", "window": [-number, 0], "aggregate": "sum"},
    }


@pytest.fixture(scope="module")
def cube() -> Iterator[Cube]:
    rates = {f"r{number}": "int" for number in range(COUNT)}
    tables = [
        Table("sales", columns={"kind": "text", "shop": "text", "unit": "text", "day": "date", "v": "int"}),
        Table("rates", columns={"kind": "text", "since": "date", **rates}, key=["kind", "since"]),
        Table("units", columns={"id": "text", "parent": "text"}, key="id"),
    ]
    days = [f"{2023 + i // 12 % 2}-{i % 12 + 1:02}-{i % 5 + 1:02}" for i in range(100)]
    sales = [
        {"kind": f"k{i % 13 % 3}", "shop": f"s{i % 7}", "unit": "abc"[i % 11 % 3], "day": day, "v": i}
        for i, day in enumerate(days)
    ]
    rows = [
        {"kind": f"k{kind}", "since": f"{year}-01-01", **{name: year + 10 * i + kind for i, name in enumerate(rates)}}
        for kind in range(2)
        for year in (2023, 2024)
    ]
    units = [{"id": "a", "parent": None}, {"id": "b", "parent": "a"}, {"id": "c", "parent": "a"}]
    definition = CubeDefinition.of(
        "sales",
        base="sales",
        dimensions={
            "Kind": ["kind"],
            "Shop": ["shop"],
            "Date": {"date": "day", "levels": ["year", "month", "date"]},
            "Unit": {"tree": "units", "parent": "parent", "levels": ["top", "below"]},
        },
        measures={name: each for number in range(COUNT) for name, each in define_measures(number).items()},
    )
    with Database.open(tables=tables, references=["sales.unit -> units.id"]) as database:
        database.commit([Insert("units", units), Insert("sales", sales), Insert("rates", rows)])
        yield Cube.of(definition, database)


def ask(kind: str, *measures: str) -> CubeQuery:
    levels = ["top", "below"] if kind == "node" else ["kind", "year", "month"]
    return CubeQuery(measures, levels, where={"shop": ["s1", "s2", "s3"]}, totals="all")


def count_joins(cube: Cube, query: CubeQuery) -> int:
    return str(asyncio.run(cube.explain(query))["sql"]).count("JOIN ")


KINDS = [*OVER_A_MEASURE, "lookup", "latest", "at_end"]


@pytest.mark.parametrize("kind", KINDS)
def test_more_measures_of_a_kind_need_no_more_joins(cube: Cube, kind: str) -> None:
    names = [f"{kind}{number}" for number in range(COUNT)]
    assert count_joins(cube, ask(kind, *names)) == count_joins(cube, ask(kind, names[0])) > 0


@pytest.mark.parametrize("kind", KINDS)
def test_a_measure_has_the_same_values_beside_others_as_alone(cube: Cube, kind: str) -> None:
    names = [f"{kind}{number}" for number in range(COUNT)]
    together = cube.query_sync(ask(kind, "m0", *names)).rows
    columns = [[row[i - COUNT] for row in together] for i in range(COUNT)]
    assert columns == [[row[-1] for row in cube.query_sync(ask(kind, "m0", name)).rows] for name in names]
    assert columns[0] != columns[1] != columns[2]
