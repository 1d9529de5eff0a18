"""Measures, alternatives and conditions on measures that a query has for itself."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, date, datetime
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from app_framework.testing import DistributionTestHelper

COLUMNS = {"sales": {"day": "date", "shop": "varchar", "item": "varchar", "units": "bigint", "price": "decimal(8,2)"}}
ROWS = [
    {"day": date(2024, month, 1), "shop": shop, "item": item, "units": units, "price": 2}
    for month, shop, item, units in [
        (1, "N", "tea", 5), (1, "N", "cup", 1), (1, "S", "tea", 2), (2, "N", "tea", 4), (2, "S", "cup", 3),
        (2, "S", None, 1),
    ]
]  # fmt: skip
DIMENSIONS: dict[str, object] = {"Time": {"levels": {"month": "month(day)"}}, "Shop": ["shop"], "Item": ["item"]}
MEASURES: dict[str, object] = {"units": {"sum": "units"}, "rows": {"count": "*"}, "each": {"formula": "units / rows"}}


@pytest.fixture(scope="module")
def cube() -> Iterator[Cube]:
    with Database.open(tables=[Table("sales", columns=COLUMNS["sales"])]) as database:
        database.commit([Insert("sales", ROWS)])
        yield Cube.of(CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES), database)


def rows(cube: Cube, **query: Any) -> list[tuple[Any, ...]]:
    return [*cube.query_sync(CubeQuery(**query)).rows]


def problems(cube: Cube, **query: Any) -> dict[str, str]:
    with pytest.raises(QueryError) as caught:
        cube.query_sync(CubeQuery(**query))
    return {problem.field: problem.detail for problem in caught.value.problems}


def test_a_query_defines_measures_over_those_of_the_cube_and_over_each_other(cube: Cube) -> None:
    define = {
        "part": {"share": "units"},
        "of_month": {"parent_share": "units"},
        "place": {"rank": "units"},
        "double": {"formula": "2 * each"},
        "dearest": {"max": "price * units"},
        "both": {"formula": "part + double"},
    }
    found = rows(cube, measures=[*define], levels=["month", "shop"], totals="all", define=define)
    assert found == [
        (1, "N", 6 / 16, 6 / 8, 1, 6.0, 10, 6 / 16 + 6),
        (1, "S", 2 / 16, 2 / 8, 4, 4.0, 4, 2 / 16 + 4),
        (2, "N", 4 / 16, 4 / 8, 2, 8.0, 8, 4 / 16 + 8),
        (2, "S", 4 / 16, 4 / 8, 2, 4.0, 6, 4 / 16 + 4),
        (1, None, 8 / 16, 8 / 16, 1, 16 / 3, 10, 8 / 16 + 16 / 3),
        (2, None, 8 / 16, 8 / 16, 1, 16 / 3, 8, 8 / 16 + 16 / 3),
        (None, None, 1.0, 1.0, 1, 16 / 3, 10, 1 + 16 / 3),
    ]


def test_equal_names_in_two_queries_are_different_measures(cube: Cube) -> None:
    """Whatever is cached of one query says nothing about the next."""
    for column, expected in (("shop", 2), ("item", 2), ("day", 2), ("units", 5)):
        assert rows(cube, measures=["m"], define={"m": {"count_distinct": column}}) == [(expected,)]
    assert "m" not in cube.model.measures


@pytest.mark.parametrize(
    ("measure", "field", "words"),
    [
        ({"python": "os:getcwd", "of": ["units"], "type": "double"}, "define.m.python", "runs Python code"),
        ({"lookup": "sales.price", "by": {"item": "item"}}, "define.m.lookup", "reads a table beside the cube"),
        ({"max": "lpad(shop, 1000000000, 'x')"}, "define.m.max", "only the model of a cube may use lpad"),
        ({"max": "bin(bin(bin(bin(shop))))"}, "define.m.max", "only the model of a cube may use bin"),
        ({"formula": "unit * 2"}, "define.m.formula", "there is no measure 'unit'"),
        ({"shift": "units", "level": "mont"}, "define.m.level", "no level 'mont'"),
        ({"sum": "units), (price"}, "define.m.sum", "more than one expression"),
        ({"sum": "(select 1)"}, "define.m.sum", "a subquery"),
        ({"share": "m"}, "define.m.share", "circle"),
        ({"sahre": "units"}, "define.m.sahre", "no aggregation 'sahre'"),
        ({}, "define.m", "does not say what it computes"),
    ],
)
def test_an_error_in_a_definition_is_reported_once_with_its_place(
    cube: Cube, measure: Mapping[str, object], field: str, words: str
) -> None:
    found = problems(cube, measures=["units", "m"], define={"m": measure})
    assert [*found] == [field]
    assert words in found[field]


def test_definitions_have_bounds_and_names_of_their_own(cube: Cube) -> None:
    assert (
        "sales' has 'units' already"
        in problems(cube, measures=["UNITS"], define={"UNITS": {"sum": "units"}})["define.UNITS"]
    )
    many = {f"m{i}": {"sum": "units"} for i in range(51)}
    assert problems(cube, measures=["m0"], define=many)["define"] == "`define` has at most 50 measures."
    long = {"m": {"filter": "units", "where": {"item": ["x" * 100] * 600}}}
    assert problems(cube, measures=["m"], define=long)["define"] == "`define` has at most 50,000 characters."
    assert [*problems(cube, measures=["m"], define={"m": "units"})] == ["define.m"]
    assert "grouping" in problems(cube, measures=["grouping"], define={"grouping": {"sum": "units"}})["define.grouping"]


def test_rows_match_one_of_several_alternatives(cube: Cube) -> None:
    """Beside `where`, which always holds; one alternative alone is more of `where`."""
    either = [{"month": 1, "shop": "N"}, {"item": [None, "cup"]}]
    assert rows(cube, measures=["units"], levels=["month", "shop"], any=either) == [(1, "N", 6), (2, "S", 4)]
    assert rows(cube, measures=["units"], any=either, where={"month": 2}) == [(4,)]
    assert rows(cube, measures=["units"], any=[{"month": 1}]) == rows(cube, measures=["units"], where={"month": 1})
    assert [*problems(cube, measures=["units"], any=[{}])] == ["any[0]"]
    assert [*problems(cube, measures=["units"], any=[{"month": 1}, {"moth": 1}])] == ["any[1].moth"]
    assert problems(cube, measures=["units"], any=[{"month": 1}] * 101)["any"] == "`any` has at most 100 alternatives."
    cell = Drillthrough({"month": 1}, ["units"], any=either)
    assert sorted(cube.drillthrough_sync(cell)) == [(1,), (5,)]
    assert Drillthrough(**cell.to_dict()) == cell  # type: ignore[arg-type]


def test_conditions_on_measures_leave_out_detail_rows_and_keep_totals(cube: Cube) -> None:
    """A subtotal goes with its last row; what is counted in totals stays the same."""
    query: dict[str, Any] = {"measures": ["units"], "levels": ["shop", "item"], "totals": "all"}
    assert rows(cube, **query, having={"units": {"above": 4.5}}) == [("N", "tea", 9), ("N", None, 10), (None, None, 16)]
    assert rows(cube, **query, having={"rows": {"below": 0}}) == [(None, None, 16)]
    assert rows(cube, measures=["units"], levels=["shop"], having={"each": {"from": 2, "to": 3}}) == [("S", 6)]
    assert rows(cube, measures=["units"], having={"units": 1}) == [(16,)], "the only row is the grand total"
    plan = repr(cube.plan(CubeQuery(**query, having={"each": {"to": 2}})))
    assert 'Keep each: {"to": 2.0}' in plan
    top = {"count": 1, "per": ["shop"]}
    first = rows(cube, measures=["units"], levels=["shop", "item"], having={"units": {"below": 3}}, top=top)
    assert first == [("N", "cup", 1), ("S", "tea", 2)], "conditions come before `top` and `limit`"
    assert [*problems(cube, measures=["units"], having={"unit": 1, "units": "many"})] == ["having.unit", "having.units"]


SHOP: dict[str, Any] = {
    "dimensions": {
        "Time": {"date": "day", "levels": ["year", "month"]},
        "Product": {"levels": {"kind": "products.kind", "name": "products.name"}},
        "Shop": ["shop"],
    },
    "measures": {**MEASURES, "balance": {"cumulative": "units", "level": "month"}},
}


@pytest.mark.slow
def test_members_without_rows_are_shown_on_request() -> None:
    """Products that were never sold, months between two others, and combinations that did not happen."""
    tables = [
        Table("sales", columns={"day": "date", "shop": "varchar", "product": "integer", "units": "bigint"}),
        Table("products", columns={"id": "integer", "name": "varchar", "kind": "varchar"}, key=["id"]),
    ]
    products = [(1, "tea", "hot"), (2, "cup", "ware"), (3, "pot", "ware")]
    sold = [("2024-01-05", "N", 1, 1), ("2024-02-05", "N", 2, 2), ("2024-04-05", "S", 1, 4)]
    with Database.open(tables=tables, references=["sales.product -> products.id"]) as database:
        database.commit(
            [
                Insert("products", [dict(zip(("id", "name", "kind"), each, strict=True)) for each in products]),
                Insert("sales", [dict(zip(("day", "shop", "product", "units"), each, strict=True)) for each in sold]),
            ]
        )
        cube = Cube.of(CubeDefinition.of("sales", base="sales", **SHOP), database)
        by_name: dict[str, Any] = {"measures": ["units", "rows"], "levels": ["name"], "all_members": ["name"]}
        assert rows(cube, **by_name) == [("cup", 2, 1), ("pot", None, 0), ("tea", 5, 2)]
        assert rows(cube, **by_name, where={"kind": "ware", "shop": "S"}) == [("cup", None, 0), ("pot", None, 0)]
        months: dict[str, Any] = {"levels": ["shop", "year", "month"], "all_members": ["year", "month"]}
        assert rows(cube, measures=["units", "balance"], **months, where={"month": {"to": 3}}) == [
            ("N", 2024, 1, 1, 1),
            ("N", 2024, 2, 2, 3),
            ("N", 2024, 3, None, 3),
        ], "March has no rows, but is part of the calendar"
        assert rows(cube, measures=["units", "balance"], **months) == [
            *(
                ("N", 2024, month, units, balance)
                for month, units, balance in [(1, 1, 1), (2, 2, 3), (3, None, 3), (4, None, 3)]
            ),
            *(("S", 2024, month, units, units) for month, units in [(1, None), (2, None), (3, None), (4, 4)]),
        ]
        both = {"levels": ["kind", "name"], "all_members": ["kind"]}
        assert "name 'name' here too" in problems(cube, measures=["rows"], **both)["all-members"]
        assert [*problems(cube, measures=["rows"], all_members=["name"])] == ["all-members[0]"]


@pytest.mark.slow
@pytest.mark.parametrize("complete", [["a", "b"], ["a"]])
def test_too_many_members_are_refused(complete: list[str]) -> None:
    """The members of other levels count too, because each of them is shown with all of these."""
    with Database.open(tables=[Table("t", columns={"a": "bigint", "b": "bigint"})]) as database:
        database.commit([Insert("t", [{"a": i, "b": -i} for i in range(1001)])])
        dimensions: dict[str, object] = {"A": ["a"], "B": ["b"]}
        definition = CubeDefinition.of("c", base="t", dimensions=dimensions, measures={"n": {"count": "*"}})
        query: dict[str, Any] = {"measures": ["n"], "levels": ["a", "b"], "all_members": complete, "limit": 1}
        found = problems(Cube.of(definition, database), **query)
        assert found == {"all-members": "it would show more than 1,000,000 combinations of members; filter them."}


@pytest.mark.slow
def test_a_query_cube_answers_them_like_one_cube(distribution: DistributionTestHelper) -> None:
    for shop in ("N", "S"):
        part = {"sales": [row for row in ROWS if row["shop"] == shop]}
        distribution.data_node(shop, part, dimensions=DIMENSIONS, measures=MEASURES, derive=False, columns=COLUMNS)
    world = distribution.query_node("world", {"app": ["shop"]})
    query: dict[str, Any] = {
        "levels": ["item", "month"],
        "totals": "all",
        "any": [{"shop": "N", "item": "tea"}, {"month": 2}],
        "having": {"part": {"above": 0.1}},
        "define": {"part": {"share": "units"}, "best": {"max_member": "units", "level": "shop"}},
    }
    shown: dict[str, Any] = {"levels": ["month", "item"], "all_members": ["item"], "where": {"shop": "S"}}
    assert world.query(["units"], **shown).rows == distribution.oracle().query(["units"], **shown).rows
    assert len(world.query(["units"], **shown).rows) == 6
    found = world.query(["units", "part", "best"], **query)
    assert found.rows == distribution.oracle().query(["units", "part", "best"], **query).rows
    assert found.rows[:2] == [("cup", 2, 3, 3 / 13, "S"), ("tea", 1, 5, 5 / 13, "N")]
    define: dict[str, Any] = {
        "dearest": {"max": "price * units"},
        "kinds": {"count_distinct": "item"},
        "lines": {"count": "*"},
        "typical": {"quantile": "units", "q": 0.5},
        "place": {"rank": "dearest", "hierarchy": "Item"},
        "of_tea": {"filter": "lines", "where": {"item": "tea"}},
    }
    query = {"levels": ["item"], "totals": "grand", "define": define}
    assert world.query([*define], **query).rows == distribution.oracle().query([*define], **query).rows
    assert world.query(["dearest"], define=define).value == 10


MOMENTS = [
    datetime(2023, 12, 31, 22, 30, tzinfo=UTC),
    datetime(2023, 12, 31, 23, 30, tzinfo=UTC),
    datetime(2024, 3, 31, 0, 30, tzinfo=UTC),
    datetime(2024, 3, 31, 1, 30, tzinfo=UTC),
    datetime(2024, 10, 27, 0, 30, tzinfo=UTC),
    datetime(2024, 10, 27, 1, 30, tzinfo=UTC),
]
CLOCK: dict[str, Any] = {
    "dimensions": {"Time": {"levels": {"year": "year(ts)", "hour": "hour(ts)", "ts": "ts"}}, "Shop": ["shop"]},
    "measures": {"v": {"sum": "v"}, "last": {"max": "ts"}},
    "columns": {"calls": {"ts": "timestamptz", "shop": "varchar", "v": "bigint"}},
}


def in_utc(rows: Sequence[Sequence[Any]]) -> list[tuple[Any, ...]]:
    """Return rows with times in UTC: Python never calls an hour that happens twice equal to one of another zone."""
    return [tuple(each.astimezone(UTC) if isinstance(each, datetime) else each for each in row) for row in rows]


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["Europe/Vienna", "America/New_York", "Asia/Kolkata", "UTC"])
def test_times_are_grouped_filtered_and_shown_in_a_time_zone(distribution: DistributionTestHelper, zone: str) -> None:
    """Through changes to and from summer time; without a zone, the same cursors use UTC again."""
    calls = [{"ts": moment, "shop": "NS"[i % 2], "v": 2**i} for i, moment in enumerate(MOMENTS)]
    for shop in ("N", "S"):
        rows = [row for row in calls if row["shop"] == shop]
        distribution.data_node(shop, {"calls": rows}, derive=False, **CLOCK)
    world, oracle = distribution.query_node("world", {"app": ["shop"]}), distribution.oracle()

    def expected(name: str) -> list[tuple[Any, ...]]:
        found: dict[tuple[int, int], list[int]] = {}
        for i, moment in enumerate(MOMENTS):
            shown = moment.astimezone(ZoneInfo(name))
            found.setdefault((shown.year, shown.hour), []).append(i)
        return [(*key, sum(2**i for i in found[key]), MOMENTS[found[key][-1]]) for key in sorted(found)]

    for cube in (oracle, world):
        query: dict[str, Any] = {"levels": ["year", "hour"], "time_zone": zone}
        assert in_utc(cube.query(["v", "last"], **query).rows) == expected(zone)
        assert cube.query(["v", "last"], levels=["year", "hour"]).rows == expected("UTC")
        since = cube.query(["v"], levels=["ts"], where={"ts": {"from": "2024-01-01T00:00"}}, time_zone=zone).rows
        midnight = datetime(2024, 1, 1, tzinfo=ZoneInfo(zone))
        own = {"own": {"filter": "v", "where": {"ts": {"from": "2024-01-01T00:00"}}}}
        new = sum(2**i for i, moment in enumerate(MOMENTS) if moment >= midnight)
        assert cube.query(["own"], define=own, time_zone=zone).rows == [(new,)]
        assert in_utc(since) == [(moment, 2**i) for i, moment in enumerate(MOMENTS) if moment >= midnight]
        assert {moment.utcoffset() for moment, _ in since} == {  # type: ignore[attr-defined]
            moment.astimezone(ZoneInfo(zone)).utcoffset() for moment in MOMENTS if moment >= midnight
        }


@pytest.mark.slow
def test_a_time_that_python_has_only_in_utc_is_shown_in_utc() -> None:
    """`9999-12-31` often stands for no end. Where clocks are ahead of UTC, its last hours belong to the year 10000."""
    last = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
    with Database.open(tables=[Table("calls", columns=CLOCK["columns"]["calls"])]) as database:
        database.commit([Insert("calls", [{"ts": last, "shop": "N", "v": 1}])])
        shape = {name: CLOCK[name] for name in ("dimensions", "measures")}
        cube = Cube.of(CubeDefinition.of("calls", base="calls", **shape), database)
        query = CubeQuery(measures=["last"], levels=["ts"], time_zone="Europe/Vienna")
        assert cube.query_sync(query).rows == [(last, last)]
        assert asyncio.run(cube.query_arrow(query)).rows == [(last, last)]


@pytest.mark.slow
def test_rows_in_a_time_zone_have_the_same_csv_notation_as_cells() -> None:
    with Database.open(tables=[Table("calls", columns=CLOCK["columns"]["calls"])]) as database:
        database.commit([Insert("calls", [{"ts": "2024-01-31T23:59:59Z", "shop": "N", "v": 1}])])
        shape = {name: CLOCK[name] for name in ("dimensions", "measures")}
        cube = Cube.of(CubeDefinition.of("calls", base="calls", **shape), database)
        with cube.drillthrough_sync(Drillthrough(columns=["ts"], time_zone="Europe/Vienna")) as found:
            assert "".join(found.csv_pieces()) == "ts\r\n2024-02-01T00:59:59+01:00\r\n"


@pytest.mark.slow
def test_a_cell_in_a_time_zone_has_the_rows_that_it_counts() -> None:
    with Database.open(tables=[Table("calls", columns=CLOCK["columns"]["calls"])]) as database:
        database.commit([Insert("calls", [{"ts": moment, "shop": "N", "v": i} for i, moment in enumerate(MOMENTS)])])
        shape = {name: CLOCK[name] for name in ("dimensions", "measures")}
        cube = Cube.of(CubeDefinition.of("calls", base="calls", **shape), database)
        query: dict[str, Any] = {"levels": ["year"], "time_zone": "Europe/Vienna"}
        assert rows(cube, measures=["v"], **query) == [(2023, 0), (2024, 15)]
        cell = Drillthrough({"year": 2023}, ["ts", "v"], time_zone="Europe/Vienna")
        assert [*cube.drillthrough_sync(cell)] == [(MOMENTS[0], 0)]
        assert Drillthrough(**{k.replace("-", "_"): v for k, v in cell.to_dict().items()}) == cell  # type: ignore[arg-type]
        stream = asyncio.run(cube.query_arrow(CubeQuery(measures=["last"], time_zone="Europe/Vienna")))
        assert in_utc(stream.rows) == [(MOMENTS[-1],)]
        assert stream.columns[0].type == "timestamp[Europe/Vienna]"
        wrong = problems(cube, measures=["v"], time_zone="Europe/Wien")["time-zone"]
        assert wrong.startswith("there is no time zone 'Europe/Wien'")
