"""Rows of joined tables count once with `each`, and a bridge table refuses whatever would count a fact twice."""

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.errors import ModelError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from app_framework.olap.builder.advice import list_warnings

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

        def build(x=None, dimensions=DIMENSIONS, **more):
            measures = {"total": {"sum": "n"}, **({"x": x} if x else {})}
            return Cube.of(
                CubeDefinition.of("usage", base="events", dimensions=dimensions, measures=measures, **more), database
            )

        yield build


@pytest.mark.parametrize(
    ("measure", "value", "is_warned"),
    [
        ({"sum": "accounts.seats"}, 32, True),
        ({"sum": "accounts.seats", "each": "events"}, 32, False),
        ({"sum": "accounts.seats", "each": "accounts"}, 22, False),
        ({"quantile": "accounts.seats", "q": 0.5, "each": "accounts"}, 7, False),
        ({"count": "*", "each": "accounts"}, 3, False),
        ({"max": "accounts.seats"}, 10, False),
        ({"sum": "n * accounts.seats"}, 106, False),
    ],
)
def test_a_joined_row_counts_once_or_the_model_warns(build, measure, value, is_warned):
    cube = build(measure)
    assert cube.query_sync(CubeQuery(["x"])).rows == [(value,)]
    assert ["add `each: accounts`" in warning for warning in list_warnings(cube.model)] == [True] * is_warned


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
        ({"define": {"x": {"sum": "accounts.seats", "each": "accounts"}}}, "only the model"),
    ],
)
def test_the_query_is_refused(build, query, message):
    with pytest.raises(QueryError, match=message):
        build().query_sync(CubeQuery(["total"], **query))
