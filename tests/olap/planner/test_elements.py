"""A level of elements takes the arrays of each cell apart, after all measures are computed."""

from asyncio import run
from contextlib import contextmanager
from random import Random

import numpy as np
import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.errors import ModelError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from app_framework.security.cube_rules import ReadablePart
from tests.olap.risk import COLUMNS, DIMENSIONS, MEASURES, compute_rows, draw_query, draw_trades, list_rows

TRADES = [
    {"id": 1, "desk": "a", "book": "x", "pnl": [1.0, -5.0, 3.0]},
    {"id": 2, "desk": "a", "book": "y", "pnl": [2.0, 1.0, None]},
    {"id": 3, "desk": "b", "book": "x", "pnl": [0.0, 2.0, -9.0]},
]


@contextmanager
def open_cube(trades=TRADES, dimensions=None, **measures):
    definition = CubeDefinition.of(
        "risk", base="trades", dimensions=DIMENSIONS | (dimensions or {}), measures=MEASURES | measures
    )
    with Database.open(tables=[Table("trades", columns=COLUMNS, key=["id"])]) as database:
        database.commit([Insert("trades", trades)])
        yield Cube.of(definition, database)


@pytest.fixture(scope="module")
def cube():
    with open_cube(dimensions={"Tail": {"elements": "worst"}}, worst={"array_lowest": "pnl", "n": 2}) as cube:
        yield cube


def read(cube, measures, levels=(), **more):
    return [*cube.query_sync(CubeQuery(measures, levels, **more)).rows]


def test_order_and_limit_find_the_worst_scenarios(cube):
    result = cube.query_sync(CubeQuery(["pnl", "trades"], ["scenario"], order=[{"by": "pnl"}], limit=2))
    assert [*result.rows] == [(3, -6.0, 3), (2, -2.0, 3)]
    assert [column.type for column in result.columns] == ["int64", "double", "int64"]


def test_a_filter_on_one_position_needs_no_level(cube):
    assert read(cube, ["pnl"], ["desk"], where={"scenario": 3}, totals="grand") == [("a", 3), ("b", -9), (None, -6)]
    for position in (0, -1, 4, None, []):
        assert read(cube, ["pnl"], where={"scenario": position}) == [(None,)]


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 80), marks=pytest.mark.slow)])
def test_generated_queries_equal_plain_python(seeds):
    trades = draw_trades(Random(seeds.start), 20)
    with open_cube(trades) as cube:
        for seed in seeds:
            if seed == 40:
                cube.aggregates.build(cube.aggregates.shape(["desk", "book"])).result()
            query = draw_query(Random(seed))
            assert list_rows(cube.query_sync(CubeQuery.parse(query))) == compute_rows(trades, query), query


def test_a_quantile_beside_the_level_reads_all_elements(cube):
    var = -np.quantile([3.0, -2.0, -6.0], 0.25)
    assert read(cube, ["var"], ["scenario"], where={"scenario": [1, 2]}) == [(1, var), (2, var)]


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ({"where": {"scenario": [1, 2]}}, "several members of 'scenario' are never added up"),
        ({"measures": ["var"], "where": {"scenario": 1}}, "no measure of the query is an array"),
        ({"levels": ["scenario", "tail"]}, "by one level, not by 'scenario' and 'tail'"),
        ({"levels": ["scenario"], "where": {"tail": 1}}, "by one level"),
        ({"measures": ["worst"], "levels": ["scenario"]}, "'scenario' has 3 positions, and measure 'worst' has 2"),
        ({"measures": ["worst"], "where": {"scenario": 1}}, "'scenario' has 3 positions"),
        ({"levels": ["scenario"], "any": [{"scenario": 1}, {"desk": "a"}]}, "has the positions in the arrays of 'pnl'"),
        ({"levels": ["scenario"], "all-members": ["scenario"]}, "has the positions"),
        ({"define": {"x": {"filter": "pnl", "where": {"scenario": 1}}}}, "has the positions"),
        ({"define": {"x": {"total": "pnl", "hierarchy": "Scenario"}}}, "has the positions"),
        ({"define": {"x": {"expression": "scenario // 2"}}}, "has the positions"),
        ({"define": {"scenario": {"formula": "1"}}}, "has 'scenario' already"),
        ({"levels": ["scenario"], "where": {"scenario": {"relative": "last 3 days"}}}, "'scenario' is not a date"),
        ({"levels": ["scenario"], "where": {"scenario": "worst"}}, "where.scenario"),
    ],
)
def test_what_would_mislead_is_refused_with_the_cause(cube, query, reason):
    with pytest.raises(QueryError, match=reason):
        cube.query_sync(CubeQuery.parse({"measures": ["pnl"], **query}))


@pytest.mark.parametrize(
    ("dimension", "reason"),
    [
        ({"Day": {"elements": "nothing"}}, "has no measure 'nothing'"),
        ({"Day": {"elements": "trades"}}, "needs an array; trades is int64"),
        ({"Day": {"elements": None}}, "names a measure that is an array"),
        ({"Day": {"elements": "pnl", "slicing": True}}, "slicing"),
        ({"Desk": {"elements": "pnl"}}, "would be called 'desk'"),
        ({"PnL": {"elements": "pnl"}}, "would be called 'pnl'"),
    ],
)
def test_a_wrong_declaration_is_refused(dimension, reason):
    with pytest.raises(ModelError, match=reason), open_cube(dimensions=dimension):
        pass


@pytest.mark.slow
@pytest.mark.parametrize(
    "walk", [{"cumulative": "x", "level": "desk"}, {"closing": "x", "level": "desk", "per": ["book"]}]
)
def test_statistics_of_arrays_are_not_added_up_in_silence(cube, walk):
    for formula in ("var", "array_sum(pnl) / trades", "array_length(pnl)"):
        with pytest.raises(QueryError, match="would add up the value of 'x' for each"):
            read(cube, ["y"], ["desk"], define={"x": {"formula": formula}, "y": walk})
    for formula in ("array_sum(pnl)", "-array_element(pnl, 1)"):
        assert read(cube, ["y"], ["desk"], define={"x": {"formula": formula}, "y": walk})


def test_members_rows_and_plans_know_the_level(cube):
    assert run(cube.members("scenario")) == (1, 2, 3)
    assert run(cube.members("scenario", limit=1)) == (1,)
    query = CubeQuery(["pnl"], ["scenario"], order=[{"by": "pnl"}], limit=2)
    assert [*run(cube.query_arrow(query)).rows] == [(3, -6.0), (2, -2.0)]
    assert "Unnest Scenario.Scenario.scenario = elements of pnl" in run(cube.explain(query))["plan"]
    with cube.drillthrough_sync(Drillthrough(coordinates={"scenario": 2, "desk": "a"}, columns=["id"])) as rows:
        assert sorted(rows) == [(1,), (2,)]


def test_a_rule_filters_the_arrays_and_can_hide_the_level(cube):
    own = cube.readable(ReadablePart(({"desk": "b"},)))
    assert read(own, ["pnl"], ["scenario"], where={"scenario": {"from": 2}}) == [(2, 2.0), (3, -9.0)]
    for hidden in ("scenario", "Scenario", "pnl"):
        part = cube.readable(ReadablePart(({},), frozenset({hidden})))
        assert "Scenario" not in str(part.discovery())
        with pytest.raises(QueryError, match="has no level 'scenario'"):
            read(part, ["trades"], ["scenario"])
    with pytest.raises(ModelError, match="has the positions"):
        cube.readable(ReadablePart(({"scenario": 1},)))
