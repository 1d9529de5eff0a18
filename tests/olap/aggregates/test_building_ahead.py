"""After a query has read rows, a cube builds an aggregate for it and the likely next ones, within its bounds."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import combinations
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from app_framework.database import Database, DatabaseLimits, Delete, Insert, Source, Table
from app_framework.database.engine.duckdb import Cursor
from app_framework.database.model.changes import Condition
from app_framework.olap import AggregateLimits, Cube, CubeDefinition, CubeQuery, Rewrites
from app_framework.olap.aggregates import build_queue, materialized
from app_framework.testing.virtual_time import until
from tests.olap.aggregates.live_shop import DIMENSIONS, MEASURES, REFERENCES, TABLES as LIVE_TABLES, LiveShop
from tests.olap.aggregates.sales import SALES, TABLES, sale, scan

pytestmark = pytest.mark.slow

WIDE = AggregateLimits(rows_min=0, share_max=1)
NARROW = AggregateLimits(rows_min=0, share_max=1, floor_rows=1)
FLAGS = [f"f{bit}" for bit in range(6)]
PAIRS = [*combinations(FLAGS, 2)]
COUNTED = {"lines": {"count": "*"}}


def open_sales(**more: Any) -> Database:
    database = Database.open(tables=TABLES, references=["sales.shop -> shop.id"], **more)
    shops = [{"id": i, "city": f"city {i % 2}"} for i in range(5)]
    database.commit([Insert("shop", shops), Insert("sales", [sale(i) for i in range(128)])])
    return database


@pytest.fixture
def sales() -> Iterator[Database]:
    with open_sales() as database:
        yield database


@pytest.fixture
def inline() -> Iterator[Database]:
    """The sales in a database that builds within the query that read rows."""
    with open_sales(inline=True) as database:
        yield database


def define(measures: Any = COUNTED, **levels: str) -> CubeDefinition:
    dimensions = {name.upper(): {"levels": {name: sql}} for name, sql in levels.items()}
    return CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures=measures)


def define_flags() -> CubeDefinition:
    return define(**{name: f"(id // {2**bit}) % 2" for bit, name in enumerate(FLAGS)})


def ask(cube: Cube, *levels: str, measure: str = "lines", **more: Any) -> list[str]:
    """Run a query, and return the levels of all aggregates afterwards."""
    cube.query_sync(CubeQuery([measure], levels, **more))
    return list_shapes(cube)


def list_shapes(cube: Cube) -> list[str]:
    return sorted(str(aggregate.shape) for aggregate in cube.aggregates)


@contextmanager
def keep_busy(submit: Callable[..., Any]) -> Iterator[None]:
    released = threading.Event()
    pending = submit(lambda _: released.wait())
    try:
        yield
    finally:
        released.set()
        pending.result()


def test_with_default_settings_the_second_query_reads_an_aggregate(tmp_path: Path) -> None:
    numbers = range(200_000)
    columns = {"item": [f"item {n % 30}" for n in numbers], "size": [n % 7 for n in numbers], "id": numbers}
    pq.write_table(pa.table(columns), tmp_path / "sales.parquet")
    with Database.open(tables=[Table("sales", Source.of(parquet=tmp_path / "sales.parquet"))]) as database:
        cube = Cube.of(define(item="item", size="size", id="id"), database)
        assert scan(cube, "lines", levels=["item"]) == "Scan sales"
        cube.aggregates.settle()
        assert scan(cube, "lines", levels=["size"], where={"item": "item 3"}) == "Scan aggregate item x size, 210 rows"
        ask(cube, "id", limit=1)
        cube.aggregates.settle()
        assert (list_shapes(cube), cube.aggregates.describe()["building"]) == (["item x size"], False)


def test_the_cheapest_levels_fill_an_aggregate(inline: Database) -> None:
    definition = define(two="id % 2", three="id % 3", five="id % 5", eleven="id % 11")
    cube = Cube.of(definition, inline, limits=AggregateLimits(rows_min=0, share_max=1, floor_rows=20))
    assert ask(cube, "five") == ["two x three x five"]
    assert ask(cube) == ask(cube, "two", "three") == ["two x three x five"]


def test_a_level_that_queries_use_is_preferred_to_a_cheaper_one(inline: Database) -> None:
    cube = Cube.of(define(two="id % 2", three="id % 3", five="id % 5"), inline, limits=replace(WIDE, floor_rows=9))
    for _ in range(5):
        assert ask(cube, "three") == ["two x three"]
    assert ask(cube, "five") == ["three x five", "two x three"]


def test_a_distinct_count_gets_the_level_that_it_counts_and_a_median_nothing(inline: Database) -> None:
    cube = Cube.of(SALES, inline, limits=NARROW)
    assert ask(cube, "big", measure="middle") == []
    assert ask(cube, "big", measure="items") == ["item x big"]


def test_levels_that_depend_on_each_other_are_counted_together(inline: Database) -> None:
    limits = AggregateLimits(rows_min=0, share_max=0.25)
    cube = Cube.of(define(origin="id % 16", target="id % 16 + 1", other="id % 15"), inline, limits=limits)
    assert ask(cube, "origin", "other") == []
    assert ask(cube, "origin", "target") == ["origin x target"]


@pytest.mark.parametrize("has_deletions", [False, True])
def test_members_that_a_sample_of_sorted_rows_misses_are_estimated(tmp_path: Path, *, has_deletions: bool) -> None:
    numbers = range(1_000_000)
    columns = {"day": [n // 2_000 for n in numbers], "size": [n % 199 for n in numbers]}
    pq.write_table(pa.table(columns), tmp_path / "sales.parquet")
    with Database.open(tables=[Table("sales", Source.of(parquet=tmp_path / "sales.parquet"))], inline=True) as database:
        if has_deletions:
            database.commit([Delete("sales", Condition("size = 0"))])
        cube = Cube.of(define(day="day", size="size"), database)
        assert (ask(cube, "day"), cube.aggregates.refused) == (["day"], {})


def test_a_level_that_cannot_be_computed_is_left_out(inline: Database) -> None:
    cube = Cube.of(define(item="item", number="CAST(item AS INTEGER)", odd="id % 2"), inline, limits=WIDE)
    assert ask(cube, "item") == ["item x odd"]


def test_a_cube_with_many_measures_stores_those_that_are_used(inline: Database) -> None:
    cube = Cube.of(define({f"m{n}": {"sum": f"n + {n}"} for n in range(50)}, item="item"), inline, limits=WIDE)
    ask(cube, "item", measure="m48")
    assert "aggregate" in scan(cube, "m0", "m48")
    assert scan(cube, "m49") == "Scan sales"
    assert "aggregate" in scan(cube, "m0", "m48", "m49")


def test_after_eight_builds_each_further_one_waits_for_some_queries(inline: Database) -> None:
    cube = Cube.of(define_flags(), inline, limits=NARROW)
    assert [len(ask(cube, *pair)) for pair in PAIRS] == [*range(1, 9), *[8] * 7]
    assert [len(ask(cube, *PAIRS[0])) for _ in range(50)][30::10] == [8, 9]


def test_a_query_that_keeps_reading_rows_does_not_wait_that_long(inline: Database) -> None:
    cube = Cube.of(define_flags(), inline, limits=NARROW)
    for pair in PAIRS[:8]:
        ask(cube, *pair)
    assert [len(ask(cube, *PAIRS[8])) for _ in range(10)] == [*[8] * 9, 9]


def test_a_query_that_skips_most_rows_causes_a_build_only_when_it_is_repeated(inline: Database) -> None:
    cube = Cube.of(define(item="item", week="id // 16"), inline, limits=NARROW)
    assert [len(ask(cube, "item", where={"week": week % 8})) for week in range(10)] == [*[0] * 9, 1]


@pytest.mark.parametrize("where", [{"week": [0, 1, 2, 3]}, {"week": {"from": 1}}, {"name": "1"}])
def test_a_query_that_may_read_many_rows_causes_a_build_at_once(inline: Database, where: dict[str, Any]) -> None:
    cube = Cube.of(define(week="id // 16", name="CAST(id % 8 AS TEXT)"), inline, limits=NARROW)
    assert ask(cube, where={"week": 1}) == []
    assert len(ask(cube, where=where)) == 1


def test_the_aggregate_that_was_unused_for_the_longest_time_makes_place(inline: Database) -> None:
    cube = Cube.of(define_flags(), inline, limits=AggregateLimits(rows_min=0, share_max=1, rows_max=12, floor_rows=1))
    cube.aggregates.build(cube.aggregates.shape(["f4", "f5"])).result()
    for pair in (PAIRS[0], PAIRS[1], PAIRS[0], PAIRS[2]):
        ask(cube, *pair)
    assert list_shapes(cube) == ["f0 x f1", "f0 x f3", "f4 x f5"]
    assert inline.query("SELECT count(*) FROM duckdb_tables() WHERE database_name = '#scratch'") == [(3,)]


def test_all_cubes_of_a_database_share_a_part_of_its_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(materialized, "MEMORY_SHARE", 400_000)  # 1,000 bytes, of which each aggregate takes 240
    with open_sales(inline=True, limits=DatabaseLimits(memory_limit=400_000_000)) as database:
        cubes = [Cube.of(define_flags(), database, limits=NARROW) for _ in range(6)]
        for cube in cubes:
            ask(cube, *PAIRS[0])
            ask(cubes[0], "f0")
        assert [len(cube.aggregates) for cube in cubes] == [1, 0, 0, 1, 1, 1]


@pytest.mark.parametrize("branch", ["master", "draft"])
def test_a_changing_table_does_not_hinder_the_queries_that_do_not_read_it(inline: Database, branch: str) -> None:
    cube = Cube.of(define(item="item", city="shop.city"), inline, limits=WIDE)
    assert ask(cube, "item") == ["item x city"]
    inline.create_branch("draft").result()
    for city in ("Graz", "Linz"):
        inline.commit([Insert("shop", [{"id": 1, "city": city}])], branch=branch)
        read = scan(cube, "lines", levels=["item"], branch=branch)
    assert read == "Scan aggregate item, 3 rows"


def test_a_busy_node_builds_only_after_enough_queries_have_read_rows(sales: Database) -> None:
    cube = Cube.of(SALES, sales, limits=AggregateLimits(rows_min=0, share_max=1, questions=5))
    with keep_busy(sales.submit_job):
        for _ in range(4):
            ask(cube, "item")
        for _ in range(2):  # the cube has a turn before each of them
            sales.submit_background(lambda _: None).result()
        assert (list_shapes(cube), cube.aggregates.describe()["building"]) == ([], True)
        ask(cube, "item")
        cube.aggregates.settle()
        assert "aggregate" in scan(cube, "lines", levels=["item"])


def test_a_node_that_never_stops_committing_builds_in_the_end(sales: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(build_queue, "IDLE_TIMEOUT_S", 0.3)
    cube = Cube.of(SALES, sales, limits=WIDE)
    with keep_busy(sales.submit_commit_job):
        ask(cube, "item")
        asyncio.run(until(lambda: len(cube.aggregates)))


@pytest.fixture
def endless_build(monkeypatch: pytest.MonkeyPatch) -> threading.Event:
    """Make the first build endless. The event is set when it begins."""
    begun, count = threading.Event(), Cursor.count

    def replace_first(cursor: Cursor, sql: str, *more: Any) -> int:
        if sql.startswith('CREATE TABLE "#scratch"') and not begun.is_set():
            begun.set()
            sql = "SELECT count(*) FROM range(10000000000000) WHERE hash(range) = 0"
        return count(cursor, sql, *more)

    monkeypatch.setattr(Cursor, "count", replace_first)
    return begun


def test_queries_and_commits_neither_wait_for_a_build_nor_cancel_it(
    sales: Database, endless_build: threading.Event
) -> None:
    cube = Cube.of(SALES, sales, limits=WIDE)
    ask(cube, "item")
    assert endless_build.wait(30)
    after_build = sales.submit_background(lambda _: None).future
    with keep_busy(sales.submit_job):
        sales.commit([Insert("sales", [sale(128)])])
        assert cube.query_sync(CubeQuery(["lines"])).rows == [(129,)]
        with pytest.raises(TimeoutError):
            after_build.result(0.3)


def test_closing_the_database_ends_a_build(sales: Database, endless_build: threading.Event) -> None:
    cube = Cube.of(SALES, sales, limits=WIDE)
    ask(cube, "item")
    assert endless_build.wait(30)
    sales.close()
    assert not cube.aggregates.describe()["building"]


@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 60))])
def test_results_equal_sql_while_rows_change_and_aggregates_are_built(seed: int) -> None:
    shop = LiveShop(seed)
    definition = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=MEASURES)
    with Database.open(tables=LIVE_TABLES, references=REFERENCES, inline=seed % 2 == 0) as database:
        shop.record(database.commit(shop.fill()).version)
        limits = AggregateLimits(rows_min=0, share_max=1, rows_max=40, questions=3)
        cube, hits = Cube.of(definition, database, limits=limits, rewrites=Rewrites(default="always")), 0
        for step in range(20):
            for query in (shop.make_query(), shop.make_query()):
                shop.check(query, database.version, cube.query_sync(CubeQuery.parse(query)).rows)
            if step % 5 == 0:
                cube.aggregates.settle()
            hits += sum(each["hits"] for each in cube.aggregates.describe()["aggregates"])
            shop.record(database.commit([shop.change()]).version)
        assert hits
