"""`per` aggregates the cells that a query for its cell shows by its levels, also those with only a value of `at`."""

import itertools
from collections import defaultdict

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery

COLUMNS = {"day": "date", "shop": "varchar", "item": "varchar", "kind": "varchar", "n": "bigint"}
ROWS = [
    ("2025-01-10", "a", "tea", "actual", 1),
    ("2025-01-11", "b", "cup", "actual", 10),
    ("2025-02-10", "a", "tea", "actual", 100),
    ("2025-02-11", "b", "jam", "actual", 1_000),
    ("2025-03-10", "a", "pot", "actual", 10_000),
    ("2025-02-10", "a", "pan", "plan", 100_000),
    ("2025-01-10", "b", "tea", "plan", 1_000_000),
]
DIMENSIONS = {
    "Time": {"date": "day", "levels": ["year", "month", "date"]},
    "Shop": ["shop"],
    "Item": ["item"],
    "Kind": {"levels": ["kind"], "slicing": True},
}
MEMBERS = [
    {"year": 2025, "month": 1},
    {"date": "2025-01-11"},
    {"shop": "b"},
    {"kind": "plan"},
    {"month": 1, "shop": "b"},
]
FILTERS = [
    {},
    {"month": 2},
    {"date": {"from": "2025-02-01"}},
    {"shop": "a"},
    {"shop": "a", "month": 2},
    {"kind": "actual"},
]
AS_FILTERS = {"kind": ["actual", "plan"], "shop": ["a", "b"]}
SHOWN = [[], ["year", "month"], ["shop"], ["kind"]]


@pytest.fixture(scope="module")
def ask():
    with Database.open(tables=[Table("facts", columns=COLUMNS)]) as database:
        database.commit([Insert("facts", [dict(zip(COLUMNS, row, strict=True)) for row in ROWS])])
        measures = {"units": {"sum": "n"}, "lines": {"count": "*"}}
        cube = Cube.of(CubeDefinition.of("facts", base="facts", dimensions=DIMENSIONS, measures=measures), database)
        yield lambda measure, levels, **query: [
            *map(tuple, cube.query_sync(CubeQuery([measure], levels, **query)).rows)
        ]


@pytest.mark.promise
def test_a_member_counts_that_has_rows_only_at_the_fixed_one(ask):
    def combine(aggregate, of, members, where):
        define = {
            "fixed": {"at": of, "members": members},
            "m": {"per": ["item"], "aggregate": aggregate, "of": "fixed"},
        }
        return ask("m", [], define=define, where=where)[0][0]

    assert combine("sum", "units", {"month": 1}, {"month": 3}) == 11
    assert combine("sum", "units", {"shop": "b"}, {"shop": "a"}) == 1_010
    assert combine("count", "lines", {"month": 1}, {"month": 3}) == 3  # pot has rows, and jam has none in either month


@pytest.mark.slow
@pytest.mark.parametrize("members", MEMBERS, ids=str)
@pytest.mark.parametrize(
    "formula",
    [
        "coalesce(units, 0) - coalesce(fixed, 0)",
        *(pytest.param(one, marks=pytest.mark.acceptance) for one in ("fixed", "units - fixed", "counted", "filtered")),
    ],
)
def test_per_agrees_with_the_finer_query(ask, members, formula):
    define = {
        "fixed": {"at": "units", "members": members},
        "counted": {"at": "lines", "members": members},
        "filtered": {"filter": "counted", "where": {"item": {"not": ["jam"]}}},
        "value": {"formula": formula},
    }
    for where, levels, finer in itertools.product(FILTERS, SHOWN, (["item"], ["date"])):
        values = defaultdict(list)
        filters = [{level: one} for level in levels if level not in where for one in AS_FILTERS.get(level, ())]
        for one in filters or [{}]:
            for *cell, value in ask("value", [*levels, *finer], define=define, where=where | one):
                values[*cell[: len(levels)]] += [value] * (value is not None)
        mean = {"m": {"per": finer, "aggregate": "avg", "of": "value"}}
        found = {(*cell,): one for *cell, one in ask("m", levels, define=define | mean, where=where) if one is not None}
        expected = {cell: sum(each) / len(each) for cell, each in values.items() if each}
        assert found == pytest.approx(expected), (where, levels, finer)


@pytest.mark.promise
@pytest.mark.parametrize("value", [{"at": "units", "members": {"month": 1}}, {"cumulative": "units", "level": "date"}])
def test_each_slice_has_its_own_days(ask, value):
    define = {"value": value, "m": {"per": ["date"], "aggregate": "count", "of": "value"}}
    alone = [(kind, *ask("m", [], define=define, where={"kind": kind})[0]) for kind in ("actual", "plan")]
    assert ask("m", ["kind"], define=define) == alone
