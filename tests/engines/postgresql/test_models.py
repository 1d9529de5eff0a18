"""Bridge tables, cube rules and `parts` over PostgreSQL."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any

import duckdb
import pytest
import yaml

from app_framework.boot import ApplicationContext
from app_framework.distribution.autoconfigure import DistributionAutoConfiguration
from app_framework.engines.comparison import are_equal
from app_framework.messaging.autoconfigure import MessagingAutoConfiguration
from app_framework.olap import CubeQuery, Drillthrough, Manager, QueryError
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import ContextRunner
from tests.engines.postgresql.databases import ForeignDatabase
from tests.engines.sample import AUTO
from tests.examples import sample
from tests.olap.builder import films

pytestmark = pytest.mark.slow

TAGS = ["big", "Cheap", "old", "Old"]
TABLES = {
    "sales": "SELECT i AS id, 'c' || i % 13 AS customer, ['N', 'S', NULL][1 + i % 3] AS region,"
    " CAST(i * i % 17 / 4 AS DECIMAL(8,2)) AS amount, DATE '2024-01-20' + CAST(i AS INT) AS day FROM range(90) r(i)",
    "customers": "SELECT 'c' || i AS id, ['gold', 'basic'][1 + i % 2] AS tier FROM range(12) r(i)",
    "tags": f"SELECT i AS id, 'c' || i * i % 11 AS customer, {[*TAGS, 'x']}[i % 5] AS tag FROM range(24) r(i)",
}
TYPES = {"tags": {"tag": "tag", "customer": 'text COLLATE "sv-x-icu"'}, "customers": {"id": "citext"}}
REFERENCES = ["sales.customer -> customers.id", "tags.customer -> customers.id"]
CUBE = """
dimensions:
  Tag: {through: tags, levels: [tag]}
  Region: [region]
  Tier: [customers.tier]
  Time: {date: day, levels: [year, month]}
measures:
  n: {count: "*"}
  total: {sum: amount}
  buyers: {count_distinct: customer}
  middle: {median: amount}
  running: {cumulative: total, level: month}
"""


def configure(schema: object, kind: str, place: str, **more: object) -> ContextRunner:
    tables = {name: {"source": {kind: place.format(name)}, "key": "id"} for name in TABLES}
    settings = {"database": {"tables": tables, "references": REFERENCES}, "schemas": {"S": schema}, **more}
    auto = [*AUTO, DistributionAutoConfiguration, MessagingAutoConfiguration]
    return ContextRunner(auto).yaml(yaml.safe_dump(settings, sort_keys=False))


@pytest.fixture(scope="module")
def both(database: ForeignDatabase, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ApplicationContext]]:
    folder = tmp_path_factory.mktemp("models")
    database.execute(f"CREATE EXTENSION citext; CREATE TYPE tag AS ENUM {(*TAGS,)}")
    for name, rows in TABLES.items():
        with duckdb.connect() as connection:
            connection.sql(rows).write_parquet(f"{folder}/{name}.parquet")
        database.load(name, folder / f"{name}.parquet", **TYPES.get(name, {}))
    schema = {"base": "sales", "cubes": {"c": yaml.safe_load(CUBE)}}
    with (
        configure(schema, "parquet", f"{folder}/{{}}.parquet").run() as here,
        configure(schema, "engine", "w/{}", engines={"w": {"url": database.address}}).run() as there,
    ):
        yield [here, there]


def draw_filters(draw: Random) -> dict[str, object]:
    some = draw.sample([*TAGS, None, "unknown"], draw.randint(1, 3))
    tags = [some, {"not": some}, {"from": "a"}, {"all": some[:2]}, {"none": some}, [*some, *map(str, range(25))]]
    filters = {"tag": draw.choice(tags), "region": draw.choice(["N", {"not": ["S"]}]), "tier": "gold", "month": [2, 3]}
    return {name: value for name, value in filters.items() if draw.random() < (0.7 if name == "tag" else 0.2)}


def read(cube: Any, question: dict[str, Any]) -> object:
    try:
        cells = [*cube.query_sync(CubeQuery.parse(question)).rows]
        with cube.drillthrough_sync(Drillthrough(columns=["id"], where=question["where"])) as rows:
            return cells, rows.count, sorted(rows)
    except QueryError as error:
        return error.problems[0].detail


@pytest.mark.parametrize("seed", sample(1, range(5)))
def test_generated_queries_through_a_bridge_are_equal(both: list[ApplicationContext], seed: int) -> None:
    draw = Random(seed)
    answered = 0
    for _ in range(30):
        question = {
            "measures": draw.sample(["n", "total", "buyers", "middle", "running"], 2),
            "levels": draw.sample(["tag", "region", "tier", "month"], draw.randint(0, 3)),
            "where": draw_filters(draw),
            "totals": draw.choice(["none", "grand", "all"]),
        }
        cubes: list[Any] = [context[Manager].cube("c") for context in both]
        if rule := draw.choice([None, {"region": "N"}, {"tier": ["gold", None]}]):
            cubes = [cube.readable(ReadablePart((rule,))) for cube in cubes]
        expected, found = (read(cube, question) for cube in cubes)
        assert are_equal(expected, found), (question, rule, expected, found)
        answered += not isinstance(expected, str)
    assert answered > 20


@pytest.mark.parametrize("seed", sample(1, range(5)))
def test_levels_behind_a_bridge_and_filters_on_all_members_equal_a_plain_model(
    database: ForeignDatabase, seed: int
) -> None:
    model = films.Films(seed)
    with database.connect() as connection:
        connection.execute(f"CREATE SCHEMA films{seed}; SET search_path = films{seed}")
        for name, columns in films.COLUMNS.items():
            connection.execute(f"CREATE TABLE {name} ({', '.join(map(' '.join, columns.items()))})")
            insert = f"INSERT INTO {name} VALUES ({', '.join(f'%({column})s' for column in columns)})"
            connection.cursor().executemany(insert, model.rows[name])
    tables = {
        name: {"source": {"engine": f"w/films{seed}.{name}"}, "key": films.KEYS.get(name, [])} for name in films.COLUMNS
    }
    settings = {
        "engines": {"w": {"url": database.address}},
        "database": {"tables": tables, "references": films.REFERENCES},
        "schemas": {
            "S": {"base": "film", "cubes": {"c": {"dimensions": films.DIMENSIONS, "measures": films.MEASURES}}}
        },
    }
    draw = Random(seed)
    with ContextRunner(AUTO).yaml(yaml.safe_dump(settings, sort_keys=False)).run() as context:
        cube = context[Manager].cube("c")
        for _ in range(20):
            query = model.draw_query(draw)
            cells = cube.query_sync(CubeQuery.parse(query))
            assert model.read_cells(query, cells.rows, cells.grouping) == model.compute(query), query
            with cube.drillthrough_sync(Drillthrough(columns=["film_id"], where=query["where"])) as rows:
                assert sorted(row[0] for row in rows) == sorted(model.list_passing(query["where"])), query
        assert ("Silent", 0) in cube.query_sync(CubeQuery(["films"], ["name"], all_members=["name"])).rows


def test_the_members_of_a_bridge_are_listed(both: list[ApplicationContext]) -> None:
    expected, found = ([*context.call(context[Manager].cube("c").members("tag"))] for context in both)
    assert found == expected != []


@pytest.mark.usefixtures("both")
def test_parts_are_refused_with_the_cause(database: ForeignDatabase) -> None:
    parts = {name: {"base": name, "measures": {name: {"count": "*"}}} for name in ("sales", "tags")}
    schema = {"cubes": {"c": {"dimensions": {"Tier": ["customers.tier"]}, "parts": parts}}}
    failure = configure(schema, "engine", "w/{}", engines={"w": {"url": database.address}}).fails()
    text = " ".join(str(failure.analysis).split())
    assert "cube 'c' has `parts`, and table 'sales' is in engine 'w'. Parts are merged from partial results" in text
