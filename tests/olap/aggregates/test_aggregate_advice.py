"""What is worth keeping is chosen by what was asked, within bounds, and never for a small cube."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

import pytest

from app_framework.boot import EndpointRequest
from app_framework.database import Database, Insert, ModelError
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Manager, TooLargeError, UnknownCubeError
from app_framework.olap.aggregates.advisor import QueryLog
from app_framework.olap.aggregates.limits import AggregateLimits
from app_framework.olap.health import AggregatesEndpoint
from app_framework.testing.virtual_time import until
from tests.olap.aggregates.sales import SALES, TABLES, sale, scan
from tests.olap.configured_cube import RUNNER, SALES as YAML

A, B, C = map(frozenset, "ABC")
NEVER = 10**9
SMALL = AggregateLimits(rows_min=0, share_max=0.5, rows_max=100, questions=5, floor_rows=1)


@pytest.fixture
def sales() -> Iterator[Database]:
    with Database.open(tables=TABLES, references=["sales.shop -> shop.id"]) as opened:
        opened.commit([
            Insert("shop", [{"id": i, "city": f"city {i % 2}"} for i in range(4)]),
            Insert("sales", [sale(i) for i in range(60)]),
        ])  # fmt: skip
        yield opened


def wait(condition: Callable[[], object]) -> None:
    asyncio.run(until(condition))


def test_the_gain_is_reported_before_anything_is_built(sales: Database) -> None:
    cube = Cube.of(SALES, sales, limits=AggregateLimits(rows_min=NEVER, share_max=0.2, floor_rows=1))
    for levels in (["item"], ["item"], ["city", "item"], ["shop", "item"], ["big"]):
        cube.query_sync(CubeQuery(measures=["total"], levels=levels))
        cube.query_sync(CubeQuery(measures=["middle"], levels=levels))
    assert str(cube.advise()).splitlines() == [
        "sales: 80% of 5 queries, 60 rows",
        "  item x city: 9 rows, 3 queries, 7 times less to read",
        "  big: 2 rows, 1 queries, 30 times less to read",
    ]
    assert len(cube.aggregates) == 0


def test_the_log_forgets_what_was_not_asked_for_longest() -> None:
    log = QueryLog(kinds_max=2)
    for kind in (A, B, A, C):
        log.note(kind)
    log.decay()
    assert log.asked == {A: 1.0, C: 0.5}


def test_a_small_cube_is_read_as_it_is(sales: Database) -> None:
    """However often it is asked: the engine needs as long for ten groups as for ten thousand rows."""
    cube = Cube.of(SALES, sales, limits=AggregateLimits(questions=1))
    for _ in range(3):
        cube.query_sync(CubeQuery(measures=["total"], levels=["city"]))
    assert cube.aggregates.choose().result().choices == ()
    assert scan(cube, "total") == "Scan sales"


@pytest.mark.slow
def test_what_is_not_asked_any_more_makes_place(sales: Database) -> None:
    cube = Cube.of(SALES, sales, limits=AggregateLimits(rows_min=NEVER, share_max=0.5, rows_max=9, floor_rows=1))
    for _ in range(3):
        cube.query_sync(CubeQuery(measures=["total"], levels=["city"]))
    cube.aggregates.choose().result()
    for _ in range(90):
        cube.query_sync(CubeQuery(measures=["total"], levels=["item", "city"]))
    cube.aggregates.choose().result()
    assert [str(aggregate) for aggregate in cube.aggregates] == ["aggregate item x city, 9 rows"]


@pytest.mark.slow
def test_an_aggregate_that_was_built_by_name_is_never_dropped_by_a_choice(sales: Database) -> None:
    """Also if it had been chosen before."""
    cube = Cube.of(SALES, sales, limits=AggregateLimits(rows_min=NEVER, share_max=0.5, rows_max=4, floor_rows=1))
    cube.query_sync(CubeQuery(measures=["total"], levels=["city"]))
    cube.aggregates.choose().result()
    cube.aggregates.build(cube.aggregates.shape(["city"])).result()
    for _ in range(90):
        cube.query_sync(CubeQuery(measures=["total"], levels=["item"]))
    cube.aggregates.choose().result()
    assert [str(aggregate.shape) for aggregate in cube.aggregates] == ["city"]


@pytest.mark.slow
def test_what_the_model_names_is_materialized_and_nothing_else(sales: Database) -> None:
    declared = declaring([["city", "item"], ["city"]])
    cube = Cube.of(declared, sales, limits=SMALL)
    wait(lambda: len(cube.aggregates) == 2)
    for _ in range(9):
        cube.query_sync(CubeQuery(measures=["total"], levels=["shop"]))
    cube.aggregates.advance().result()
    assert [str(aggregate) for aggregate in cube.aggregates] == [
        "aggregate city, 3 rows",
        "aggregate city x item, 9 rows",
    ]


def declaring(aggregates: object) -> CubeDefinition:
    return CubeDefinition.of(
        "sales",
        base="sales",
        dimensions={"Item": ["item"], "Shop": [{"city": "shop.city"}, "shop"]},
        measures={"total": {"sum": "n"}},
        aggregates=aggregates,
    )


def test_one_that_has_too_many_groups_is_refused_and_the_reason_recorded(sales: Database) -> None:
    cube = Cube.of(declaring([["item", "shop"], ["city"]]), sales, limits=AggregateLimits(rows_max=10))
    wait(lambda: len(cube.aggregates) == 1 and bool(cube.aggregates.refused))
    (reason,) = cube.aggregates.refused.values()
    assert "10 rows" in reason
    with pytest.raises(TooLargeError):
        cube.aggregates.build(cube.aggregates.shape(["shop", "item"])).result()


def test_none_is_materialized_where_the_model_says_so(sales: Database) -> None:
    cube = Cube.of(declaring("none"), sales, limits=SMALL)
    for _ in range(9):
        cube.query_sync(CubeQuery(measures=["total"], levels=["city"]))
    assert cube.aggregates.choose().result().questions == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("aggregates", "told"),
    [
        ("all", "`aggregates` is `auto`, `none`, or a list of lists of levels: `[[month, shop], [item]]`."),
        ([["item"], "city"], "`aggregates` is `auto`, `none`, or a list of lists"),
        ([["item", "town"]], "cube 'sales' has no level 'town'."),
    ],
)
def test_an_error_in_it_is_reported(sales: Database, aggregates: object, told: str) -> None:
    with pytest.raises(ModelError) as caught:
        Cube.of(declaring(aggregates), sales)
    assert told in str(caught.value)


def test_the_actuator_shows_what_is_materialized() -> None:
    """How many groups, of which version, how often read; and by which advice."""
    runner = RUNNER.yaml(YAML.replace("dimensions:", "aggregates: [[flag]]\n        dimensions:"))
    with runner.run() as context:
        cube = context[Manager].cube("sales")
        assert isinstance(cube, Cube)
        wait(lambda: len(cube.aggregates) == 1)
        cube.query_sync(CubeQuery(measures=["lines"]))
        endpoint = context[AggregatesEndpoint]
        (shown,) = endpoint.read(EndpointRequest("sales")).body["aggregates"]
        assert (shown["levels"], shown["rows"], shown["hits"]) == (["Flag.Flag.flag"], 0, 1)
        assert endpoint.read(EndpointRequest()).body == {"cubes": {"sales": cube.aggregates.describe()}}
        with pytest.raises(UnknownCubeError, match="sale"):
            endpoint.read(EndpointRequest("sale"))
