"""Members of a slicing hierarchy are never added up, whichever way a result is computed and whatever names it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from app_framework.testing import CubeTester, DistributionTestHelper, QueryNode

ROWS = [
    {"scenario": scenario, "version": version, "region": region, "amount": 10**place}
    for place, (scenario, version, region) in enumerate([
        ("actual", "v1", "North"), ("plan", "v1", "North"), ("plan", "v2", "South"), ("budget", "v2", "South"),
        ("budget", "v3", "North"), (None, "v1", "South"),
    ])
]  # fmt: skip
COLUMNS = {"scenario": "varchar", "version": "varchar", "region": "varchar", "amount": "bigint"}
MEASURES: dict[str, object] = {
    "amount": {"sum": "amount"},
    "planned": {"filter": "amount", "where": {"scenario": "plan"}},
    "guessed": {"filter": "amount", "where": {"scenario": ["plan", "budget"]}},
    "first": {"filter": "amount", "where": {"version": "v1"}},
    "second": {"at": "amount", "members": {"version": "v2"}},
}
ONE_MEMBER: list[tuple[Sequence[str], Mapping[str, Any], str | None]] = [
    ([], {}, "default"),
    (["region"], {}, "default"),
    (["version"], {}, "default"),
    ([], {"version": "v1"}, "default"),
    (["region"], {"version": {"not": ["v1"]}}, "default"),
    ([], {"scenario": "budget"}, "budget"),
    (["version"], {"scenario": {"from": "budget", "to": "budget"}}, "budget"),
    ([], {"scenario": None}, None),
    ([], {"S": {"path": [["plan", "v1"], ["plan", "v2"]]}}, "plan"),
]
SEVERAL_MEMBERS: list[Mapping[str, Any]] = [
    {"scenario": ["plan", "budget"]},
    {"scenario": {"not": ["actual"]}},
    {"scenario": {"from": "budget"}},
    {"scenario": {"prefix": ""}},
    {"S": {"path": [["plan"], ["budget", "v2"]]}},
]


def definition(default: str | None) -> CubeDefinition:
    told = {} if default is None else {"default": default}
    dimensions = {"S": {"levels": ["scenario", "version"], "slicing": True, **told}, "Region": ["region"]}
    return CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=MEASURES)


@pytest.fixture(scope="module")
def sales() -> Iterator[Database]:
    with Database.open(tables=[Table("sales", columns=COLUMNS)]) as database:
        database.commit([Insert("sales", ROWS)])
        yield database


def of_rows(_: Cube, __: Database) -> None:
    """Answer from the rows."""


def of_aggregate(cube: Cube, _: Database) -> None:
    """Answer from a materialized aggregate."""
    cube.aggregates.build(cube.aggregates.shape(["scenario", "version", "region"])).result()


def kept(row: Mapping[str, Any], where: Mapping[str, Any]) -> bool:
    """Return whether a row passes the filters on versions above."""
    version = where.get("version", row["version"])
    return bool(row["version"] != "v1" if isinstance(version, Mapping) else row["version"] == version)


def added_up(levels: Sequence[str], where: Mapping[str, Any], scenario: str | None) -> list[tuple[Any, ...]]:
    """Add up the rows of one scenario in plain Python."""
    found: dict[tuple[Any, ...], int | None] = {} if levels else {(): None}
    for row in ROWS:
        if row["scenario"] == scenario and kept(row, where):
            cell = tuple(row[level] for level in levels)
            found[cell] = (found.get(cell) or 0) + int(str(row["amount"]))
    return [(*cell, amount) for cell, amount in sorted(found.items())]


@pytest.mark.slow
@pytest.mark.parametrize("way", [of_rows, of_aggregate])
@pytest.mark.parametrize("default", ["plan", None])
def test_a_query_reads_one_member(sales: Database, way: Callable[[Cube, Database], None], default: str | None) -> None:
    """It is the default, also where only a lower level is named, or the one that a filter leaves."""
    cube = Cube.of(definition(default), sales)
    way(cube, sales)
    for levels, where, member in ONE_MEMBER:
        read = (default or "actual") if member == "default" else member
        answer = cube.query_sync(CubeQuery(measures=["amount"], levels=levels, where=where))
        assert answer.rows == added_up(levels, where, read), (levels, where)
        if not levels:
            found = asyncio.run(cube.drillthrough(Drillthrough(columns=["amount"], where=where)))
            assert sum(int(str(row[0])) for row in found) == (answer.rows[0][0] or 0), where


@pytest.mark.slow
@pytest.mark.parametrize("where", SEVERAL_MEMBERS, ids=str)
def test_a_filter_that_may_leave_several_is_refused_unless_each_has_its_row(
    sales: Database, where: Mapping[str, Any]
) -> None:
    """The refusal says at the filter what helps."""
    cube = Cube.of(definition("plan"), sales)
    (name,) = where
    with pytest.raises(QueryError, match=rf"where\.{name}: several members of level 'scenario' may pass"):
        cube.query_sync(CubeQuery(measures=["amount"], levels=["version"], where=where))
    with pytest.raises(QueryError, match="Name 'scenario' in `levels`, or filter one member of it"):
        asyncio.run(cube.drillthrough(Drillthrough(columns=["amount"], where=where)))
    rows = cube.query_sync(CubeQuery(measures=["amount"], levels=["scenario"], where=where)).rows
    assert ("budget", 1_000 if name == "S" else 11_000) in rows


@pytest.mark.slow
def test_an_aggregate_reads_the_same_member(sales: Database) -> None:
    cube = Cube.of(definition(None), sales)
    cube.aggregates.build(cube.aggregates.shape(["scenario", "version", "region"])).result()
    for levels, where, member in ONE_MEMBER:
        answer = cube.query_sync(CubeQuery(measures=["amount"], levels=levels, where=where))
        assert answer.rows == added_up(levels, where, "actual" if member == "default" else member)


@pytest.mark.parametrize("default", ["plan", None])
def test_measures_that_choose_members_do_not_add_them_up_either(sales: Database, default: str | None) -> None:
    """With a filter on a lower level they stay at the default; several members need the level in the query."""
    cube = Cube.of(definition(default), sales)
    read = default or "actual"
    first, second = (added_up([], {"version": version}, read)[0][0] for version in ("v1", "v2"))
    assert cube.query_sync(CubeQuery(measures=["planned", "first", "second"])).rows == [(110, first, second)]
    with pytest.raises(QueryError, match=r"measures\[1\]: measure 'guessed': several members of level 'scenario'"):
        cube.query_sync(CubeQuery(measures=["amount", "guessed"]))
    by_scenario = cube.query_sync(CubeQuery(measures=["guessed"], levels=["scenario"])).rows
    with pytest.raises(QueryError, match=r"measures\[0\]: measure 'second' reads a member below level 'scenario'"):
        cube.query_sync(CubeQuery(measures=["second"], levels=["scenario"]))
    assert by_scenario == [("actual", None), ("budget", 11_000), ("plan", 110), (None, None)]


WALKS: dict[str, object] = {
    "amount": {"sum": "amount"},
    "planned": {"at": "amount", "members": {"scenario": "plan"}},
    "running": {"cumulative": "amount", "level": "scenario"},
    "nearby": {"siblings": "amount", "hierarchy": "S", "aggregate": "max"},
    "so_far": {"cumulative": "amount", "level": "day"},
    "two_days": {"cumulative": "amount", "level": "day", "window": "P2D"},
    "around": {"siblings": "amount", "hierarchy": "S", "aggregate": "sum", "window": "P2D"},
    "yesterday": {"date_shift": "amount", "level": "day", "by": "P1D"},
    "place": {"rank": "amount", "hierarchy": "Region"},
    "mean": {"per": ["region"], "aggregate": "avg", "of": "lines"},
    "lines": {"count": "*"},
}


@pytest.fixture
def days(distribution: DistributionTestHelper) -> tuple[Any, QueryNode]:
    """One cube, and a query cube over two nodes, whose slicing hierarchy has days below its scenarios."""
    rows = [
        {"scenario": scenario, "day": f"2024-05-0{day}", "region": region, "amount": amount}
        for scenario, day, region, amount in [
            ("actual", 1, "North", 1), ("actual", 2, "South", 2), ("plan", 1, "North", 10), ("plan", 2, "North", 20),
            ("plan", 2, "West", 40), ("budget", 2, "North", 100),
        ]
    ]  # fmt: skip
    model: dict[str, Any] = {
        "dimensions": {
            "S": {"levels": ["scenario", "day"], "slicing": True, "default": "actual"},
            "Region": ["region"],
        },
        "measures": WALKS,
        "columns": {"sales": {"day": "date"}},
        "derive": False,
    }
    for region in ("North", "South", "West"):
        distribution.data_node(region, {"sales": [row for row in rows if row["region"] == region]}, **model)
    return CubeTester.of(rows={"sales": rows}, **model), distribution.query_node("world", {"app": ["region"]})


@pytest.mark.slow
def test_measures_over_other_cells_stay_within_one_member(days: tuple[Any, QueryNode]) -> None:
    """Where a query names the first level, each of its members has results of its own, or the measure is refused."""
    for cube in days:
        with pytest.raises(QueryError, match=r"'nearby' would combine members of level 'scenario'.*Leave 'scen"):
            cube.query(["nearby"], ["scenario"])
        assert cube.query(["nearby"]).rows == [(3,)]
        for levels in ([], ["scenario"]):
            with pytest.raises(QueryError, match="'scenario' is slicing and is no date"):
                cube.query(["running"], levels)
        found = cube.query(["so_far", "two_days", "around", "yesterday"], ["scenario", "day"])
        assert [row[2:] for row in found.rows] == [
            (1, 1, 1, None), (3, 3, 3, 1), (100, 100, 100, None), (10, 10, 10, None), (70, 70, 70, 10),
        ]  # fmt: skip


@pytest.mark.slow
def test_numbers_do_not_depend_on_the_members_that_other_measures_read(days: tuple[Any, QueryNode]) -> None:
    """A cell that only another measure has is not among those that are ranked, counted or combined."""
    for cube in days:
        assert cube.query(["place", "mean"], ["region"]).rows == [("North", 2, 1.0), ("South", 1, 1.0)]
        both = cube.query(["place", "mean", "planned"], ["region"]).rows
        assert both == [("North", 2, 1.0, 30), ("South", 1, 1.0, None), ("West", None, None, 40)]
        assert cube.query(["mean", "planned"]).rows == [(1.0, 70)]


@pytest.mark.slow
@pytest.mark.parametrize("default", ["plan", None])
def test_a_query_cube_reads_one_member_of_all_its_nodes(
    distribution: DistributionTestHelper, default: str | None
) -> None:
    """The first one is that of all nodes, not of each."""
    told = {} if default is None else {"default": default}
    dimensions = {"S": {"levels": ["scenario", "version"], "slicing": True, **told}, "Region": ["region"]}
    for region in ("North", "South"):
        rows = [row for row in ROWS if row["region"] == region]
        distribution.data_node(region, {"sales": rows}, dimensions=dimensions, measures=MEASURES, derive=False)
    world = distribution.query_node("world", {"app": ["region"]})
    for levels, where, member in ONE_MEMBER:
        read = (default or "actual") if member == "default" else member
        assert world.query(["amount"], levels, where).rows == added_up(levels, where, read), (levels, where)
    for where in SEVERAL_MEMBERS:
        assert "several members of level 'scenario' may pass" in str(world.error(["amount"], where=where))
    assert world.query(["planned", "second"]).rows == [(110, 100 if default else None)]


@pytest.mark.slow
def test_defaults_stay_within_measures_that_read_others() -> None:
    """A ranking inside of another measure has the default members of both hierarchies."""
    rows = [
        {"item": item, "scenario": scenario, "market": market, "units": units}
        for item, scenario, market, units in [
            ("tea", "actual", "home", 3), ("cup", "actual", "home", 5), ("tea", "plan", "home", 100),
            ("cup", "actual", "abroad", 1000), ("new", "actual", "abroad", 7), ("new", "plan", "home", 9),
        ]
    ]  # fmt: skip
    dimensions: dict[str, Any] = {
        "Item": ["item"],
        "Scenario": {"levels": ["scenario"], "slicing": True, "default": "actual"},
        "Market": {"levels": ["market"], "slicing": True, "default": "home"},
    }
    measures: dict[str, object] = {
        "units": {"sum": "units"},
        "place": {"rank": "units"},
        "planned": {"at": "units", "members": {"scenario": "plan"}},
        "sold_abroad": {"at": "units", "members": {"market": "abroad"}},
        "both": {"formula": "coalesce(place, 0) + coalesce(planned, 0)"},
        "most": {"per": ["item"], "aggregate": "max", "of": "both"},
    }
    with CubeTester.of({"sales": rows}, dimensions=dimensions, measures=measures, derive=False) as cube:
        assert cube.query(["most"], ["item"]).rows == [("cup", 1), ("new", 9), ("tea", 102)]
        both = cube.query(["most", "sold_abroad"], ["item"]).rows
        assert both == [("cup", 1, 1000), ("new", 9, 7), ("tea", 102, None)]


@pytest.mark.slow
def test_each_scenario_has_a_last_day_of_its_own(distribution: DistributionTestHelper) -> None:
    """The plan ends in December, and the actual balances in June."""
    columns = {"t": {"scenario": "varchar", "day": "date", "item": "varchar", "v": "bigint"}}
    rows = [
        {"scenario": scenario, "day": day, "item": item, "v": v}
        for scenario, day, item, v in [
            ("actual", "2024-05-30", "a", 5), ("actual", "2024-05-30", "b", 3), ("actual", "2024-06-30", "a", 10),
            ("plan", "2024-06-30", "a", 20), ("plan", "2024-12-31", "a", 40),
        ]
    ]  # fmt: skip
    measures: dict[str, object] = {
        "v": {"sum": "v"},
        "stock": {"closing": "v", "level": "date"},
        "of_each": {"closing": "v", "level": "date", "per": ["item"]},
        "days": {"cumulative": "v", "level": "date", "window": "P31D"},
        "before": {"date_shift": "v", "level": "date", "by": "P1M"},
        "planned": {"at": "stock", "members": {"scenario": "plan"}},
    }
    dimensions: dict[str, object] = {
        "Scenario": {"levels": ["scenario"], "slicing": True, "default": "actual"},
        "Item": ["item"],
        "Time": {"date": "day", "levels": ["year", "date"]},
    }
    for item in "ab":
        part = [row for row in rows if row["item"] == item]
        distribution.data_node(
            item, {"t": part}, dimensions=dimensions, measures=measures, derive=False, columns=columns
        )
    world = distribution.query_node("world", {"app": ["item"]})
    actual, plan = (10, 13, 10, 8), (40, 40, 40, 20)
    with Database.open(tables=[Table("t", columns=columns["t"])]) as database:
        database.commit([Insert("t", rows)])
        cube = Cube.of(CubeDefinition.of("t", base="t", dimensions=dimensions, measures=measures), database)
        asked: list[tuple[dict[str, Any], list[tuple[Any, ...]]]] = [
            ({}, [(*actual, 40)]),
            ({"where": {"scenario": "actual"}}, [(*actual, 40)]),
            ({"where": {"scenario": "plan"}}, [(*plan, 40)]),
            ({"levels": ["scenario"]}, [("actual", *actual, 40), ("plan", *plan, 40)]),
            ({"levels": ["scenario", "year"]}, [("actual", 2024, *actual, 40), ("plan", 2024, *plan, 40)]),
        ]
        for question, expected in asked:
            query = CubeQuery(measures=[name for name in measures if name != "v"], **question)
            assert cube.query_sync(query).rows == expected
            assert world.ask(query).cells.rows == expected
