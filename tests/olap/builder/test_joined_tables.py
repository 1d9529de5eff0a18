"""Rows of joined tables count once with `each`, and a bridge table refuses whatever would count a fact twice."""

import re

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.errors import ModelError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from app_framework.security.cube_rules import ReadablePart

COLUMNS = {
    "accounts": {"account": "int", "seats": "int"},
    "tags": {"account": "int", "tag": "varchar"},
    "events": {"account": "int", "day": "date", "n": "int"},
    "notes": {"text": "varchar"},
}
ROWS = {
    "accounts": [(1, 10), (2, 5), (3, 7), (4, 100)],
    "tags": [(1, "sso"), (1, "vip"), (1, "vip"), (2, "vip"), (4, "idle")],
    "events": [(1, "2025-01-01", 1), (1, "2025-02-01", 2), (2, "2025-02-01", 4), (3, "2025-02-01", 8)],
}
TAG = {"through": "tags", "levels": ["tag"]}
DIMENSIONS = {"Account": ["account"], "Tag": TAG, "Time": {"date": "day", "levels": ["year", "month"]}}


@pytest.fixture(scope="module")
def build():
    tables = [Table(name, columns=own, key=["account"] * (name == "accounts")) for name, own in COLUMNS.items()]
    references = [f"{name}.account -> accounts.account" for name in ("tags", "events")]
    with Database.open(tables=tables, references=references) as database:
        database.commit(
            [Insert(name, [dict(zip(COLUMNS[name], row, strict=True)) for row in rows]) for name, rows in ROWS.items()]
        )

        def build(x=None, dimensions=DIMENSIONS, others=None, **more):
            measures = {"total": {"sum": "n"}, **(others or {}), **({"x": x} if x else {})}
            return Cube.of(
                CubeDefinition.of("usage", base="events", dimensions=dimensions, measures=measures, **more), database
            )

        yield build


@pytest.mark.parametrize(
    ("measure", "value"),
    [
        ({"sum": "accounts.seats", "each": "events"}, 32),
        ({"sum": "accounts.seats", "each": "accounts"}, 22),
        ({"quantile": "accounts.seats", "q": 0.5, "each": "accounts"}, 7),
        ({"count": "*", "each": "accounts"}, 3),
        ({"max": "accounts.seats"}, 10),
        ({"sum": "n * accounts.seats"}, 106),
    ],
)
def test_each_says_how_often_a_joined_row_counts_in_models_and_queries(build, measure, value):
    assert build(measure).query_sync(CubeQuery(["x"])).rows == [(value,)]
    assert build().query_sync(CubeQuery(["x"], define={"x": measure})).rows == [(value,)]


@pytest.mark.promise
@pytest.mark.parametrize("kind", ["sum", "avg", "count"])
def test_an_aggregation_of_only_a_joined_table_is_refused_with_both_spellings(build, kind):
    measure = {kind: "accounts.seats"}
    with pytest.raises(ModelError, match=r"(?s)`each: accounts`.*`each: events`"):
        build(measure)
    with pytest.raises(QueryError, match=r"define\.x.*`each: accounts`.*`each: events`"):
        build().query_sync(CubeQuery(["x"], define={"x": measure}))


def test_the_spellings_that_a_refused_formula_names_work(build):
    def compute(call):
        return build().query_sync(CubeQuery(["x"], define={"x": {"formula": f"1 + {call}"}})).rows[0][0]

    with pytest.raises(QueryError) as refusal:
        compute("sum(2 * seats)")
    assert [*map(compute, re.findall(r"`(sum\(.*?)`", str(refusal.value)))] == [45, 65]


def test_a_running_total_in_a_query_counts_each_joined_row_once(build):
    define = {"seats": {"sum": "accounts.seats", "each": "accounts"}, "x": {"cumulative": "seats", "level": "month"}}
    assert [row[-1] for row in build().query_sync(CubeQuery(["x"], ["year", "month"], define=define)).rows] == [10, 22]


def test_each_in_a_query_reads_no_hidden_column_and_obeys_a_rule(build):
    cube = build({"max": "accounts.seats", "visible": False})
    query = CubeQuery(["y"], define={"y": {"formula": "sum(accounts.seats each accounts)"}})
    with pytest.raises(QueryError, match="belongs to a hidden field"):
        cube.query_sync(query)
    cube = build({"max": "accounts.seats"})
    with pytest.raises(QueryError, match="seats"):
        cube.readable(ReadablePart(hide=frozenset({"x"}))).query_sync(query)
    assert cube.readable(ReadablePart(({"account": [1, 2]},))).query_sync(query).rows == [(15,)]


NOT_ADDING_UP = {
    "per": {"per": ["account"], "of": "total", "aggregate": "count"},
    "rank": {"rank": "total", "hierarchy": "Account"},
    "share": {"share": "total", "hierarchy": "Account"},
    "distinct": {"at": "accounts", "members": {"account": 1}},
}


@pytest.mark.promise
@pytest.mark.parametrize("inner", NOT_ADDING_UP.values(), ids=NOT_ADDING_UP)
def test_a_running_total_of_values_that_do_not_add_up_needs_aggregate(build, inner):
    running = {"cumulative": "twice", "level": "month"}
    measures = {"accounts": {"count_distinct": "account"}, "inner": inner, "twice": {"formula": '2 * "inner"'}}
    with pytest.raises(ModelError, match=r"(?s)take `cumulative` of.*`aggregate: sum`"):
        build(running, others=measures)
    cube = build(running | {"aggregate": "sum"}, others=measures)
    with pytest.raises(QueryError, match=r"define\.y.*`aggregate: sum`"):
        cube.query_sync(CubeQuery(["y"], define={"y": running}))
    (*_, first, _), (*_, second, both) = cube.query_sync(
        CubeQuery(["twice", "x"], ["year", "month"], {"account": 1})
    ).rows
    assert both == first + second


def test_shares_of_one_whole_and_a_per_along_its_own_level_still_add_up(build):
    others = {"part": {"share": "total", "hierarchy": "Account"}, "n": NOT_ADDING_UP["per"]}
    for of, last in [("part", 1), ("n", 3)]:
        cube = build({"cumulative": of, "level": "account"}, others=others)
        assert cube.query_sync(CubeQuery(["x"], ["account"])).rows[-1] == (3, pytest.approx(last))


def test_a_fact_counts_once_in_each_cell_and_in_the_total(build):
    cube = build({"share": "total", "hierarchy": "Tag"})
    rows = cube.query_sync(CubeQuery(["total", "x"], ["tag"], totals="grand")).rows
    assert rows == [("sso", 3, 3 / 15), ("vip", 7, 7 / 15), (None, 8, 8 / 15), (None, 15, 1)]
    assert cube.query_sync(CubeQuery(["total"], where={"tag": {"not": ["vip"]}})).rows == [(11,)]
    assert len(list(cube.drillthrough_sync(Drillthrough(where={"tag": ["sso", "vip"]})))) == 3


def test_measures_along_time_read_the_rows_of_a_tag(build):
    cube = build({"cumulative": "total", "level": "month", "partition": "year"})
    query = CubeQuery(
        ["x"], ["year", "month", "tag"], where={"year": 2025, "month": 2, "tag": ["sso", "vip"]}, totals="all"
    )
    assert cube.query_sync(query).rows[:3] == [(2025, 2, "sso", 3), (2025, 2, "vip", 7), (2025, 2, None, 7)]


@pytest.mark.parametrize(
    ("model", "message"),
    [
        ({"x": {"sum": "accounts.seats", "each": "acounts"}}, "Did you mean.*accounts"),
        ({"x": {"sum": "n * accounts.seats", "each": "accounts"}}, "no single value"),
        ({"x": {"first": "accounts.seats", "by": "day", "each": "accounts"}}, "does not work with `first`"),
        ({"x": {"sum": "accounts.seats", "each": "accounts"}, "dimensions": {}}, "Add the level `account`"),
        ({"x": {"filter": "total", "where": {"tag": "vip"}}}, "only `where` of a query"),
        ({"x": {"cumulative": "total", "level": "tag"}}, "count it several times"),
        ({"x": {"closing": "total", "level": "month", "per": ["tag"]}}, "do not add up"),
        ({"aggregates": [["tag"]]}, "no aggregate can have it"),
        ({"dimensions": {"Tag": TAG | {"slicing": True}}}, "slicing"),
        ({"dimensions": {"Note": {"through": "notes", "levels": ["text"]}}}, "refers to no table"),
    ],
)
def test_the_model_is_refused(build, model, message):
    with pytest.raises(ModelError, match=f"(?s){message}"):
        build(**model)


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ({"any": [{"tag": "vip"}, {"account": 3}]}, "only `where` can"),
        ({"levels": ["x"], "define": {"x": {"expression": "upper(tag)"}}}, "no level can be computed"),
        ({"define": {"x": {"sum": "n", "each": "accounts"}}}, "no single value"),
    ],
)
def test_the_query_is_refused(build, query, message):
    with pytest.raises(QueryError, match=message):
        build().query_sync(CubeQuery(["total"], **query))
