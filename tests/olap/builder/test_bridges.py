"""A bridge with several levels and references, and the filters `all` and `none`, against a model in plain Python."""

import random
from itertools import product

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.errors import ModelError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, QueryError
from tests.olap.builder.films import COLUMNS, DIMENSIONS, KEYS, MEASURES, REFERENCES, Films


def open_database(rows):
    tables = [Table(name, columns=columns, key=KEYS.get(name, [])) for name, columns in COLUMNS.items()]
    database = Database.open(tables=tables, references=REFERENCES)
    database.commit([Insert(name, own) for name, own in rows.items()])
    return database


def build_cube(database, dimensions=DIMENSIONS):
    return Cube.of(CubeDefinition.of("films", base="film", dimensions=dimensions, measures=MEASURES), database)


@pytest.fixture(scope="module")
def films():
    return Films(1)


@pytest.fixture(scope="module")
def cube(films):
    with open_database(films.rows) as database:
        yield build_cube(database)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_queries_equal_the_model(cube, films, seed):
    chance = random.Random(seed)
    for _ in range(20):
        query = films.draw_query(chance)
        cells = cube.query_sync(CubeQuery.parse(query))
        assert films.read_cells(query, cells.rows, cells.grouping) == films.compute(query), query
        rows = cube.drillthrough_sync(Drillthrough(columns=["film_id"], where=query["where"]))
        assert sorted(row[0] for row in rows) == sorted(films.list_passing(query["where"])), query


def test_all_members_has_the_names_that_no_row_of_the_bridge_refers_to(cube):
    query = CubeQuery(["films"], ["name"], {"name": {"none": ["Drama"]}}, all_members=["name"])
    assert {("Silent", 0), ("Drama", 0)} <= {*cube.query_sync(query).rows}


def test_a_renamed_member_changes_the_result_and_not_its_earlier_version(films):
    with open_database(films.rows) as database:
        cube = build_cube(database)
        version = database.version
        before = cube.query_sync(CubeQuery(["films"], ["name"])).rows
        database.commit([Insert("category", [{"category_id": 1, "name": "Zany", "genre_id": 1}])])
        assert "Zany" in dict(cube.query_sync(CubeQuery(["films"], ["name"])).rows)
        assert cube.query_sync(CubeQuery(["films"], ["name"], version=version)).rows == before


@pytest.mark.parametrize(("key", "place"), [*product(["all", "none"], ["where", "having", "any", "define"])])
def test_all_and_none_need_a_level_with_through_in_where(cube, key, place):
    query = {
        "where": {"where": {"rating": {key: ["G"]}}},
        "having": {"levels": ["rating"], "having": {"films": {key: [1]}}},
        "any": {"any": [{"name": {key: ["Drama"]}}, {"rating": "G"}]},
        "define": {"define": {"x": {"filter": "films", "where": {"name": {key: ["Drama"]}}}}},
    }[place]
    with pytest.raises(QueryError, match=r"level with `through`|only `where`"):
        cube.query_sync(CubeQuery(["films"], **query))


def test_a_measure_cannot_read_a_table_behind_a_bridge(films):
    definition = CubeDefinition.of(
        "films", base="film", dimensions=DIMENSIONS, measures={"x": {"max": "category.name"}}
    )
    with open_database(films.rows) as database, pytest.raises(ModelError, match="only `through` reads"):
        Cube.of(definition, database)
