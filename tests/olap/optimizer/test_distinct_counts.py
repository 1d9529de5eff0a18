"""Distinct counts and medians use codes, merged totals and the first cells of long lists, and stay exact."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from datetime import date
from pathlib import Path
from random import Random
from typing import Any

import duckdb
import pytest

from app_framework.database import Condition, Database, DatabaseLimits, Delete, Insert, Source, Table
from app_framework.database.engine.duckdb import Cursor
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough, Rewrites
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.olap.partial.query import PartialCell, PartialCuboid, PartialQuery
from app_framework.security.cube_rules import ReadablePart
from tests.examples import examples
from tests.olap.partial.splitting import SplitCube

pytestmark = pytest.mark.slow

ALWAYS = Rewrites(default="always")
NEVER = Rewrites(default="never")
COLUMNS = {"id": "integer", "item": "text", "channel": "text", "buyer": "integer", "day": "date", "units": "integer"}
TABLES = [
    Table("sales", columns=COLUMNS, key="id"),
    Table("customers", columns={"id": "integer", "name": "text", "city": "text", "#NUMBER 0": "text"}, key="id"),
]
REFERENCES = ["sales.buyer -> customers.id"]
PLAIN: dict[str, object] = {
    "lines": {"count": "*"},
    "sold": {"sum": "units"},
    "buyers": {"count_distinct": "buyer"},
    "names": {"count_distinct": "customers.name"},
    "items": {"count_distinct": "item"},
    "codes": {"count_distinct": "channel || item"},
    "days": {"count_distinct": "day"},
    "middle": {"median": "units"},
    "per_name": {"formula": "sold / names"},
    "doubled": {"formula": "2 * sold"},
}
CALCULATED: dict[str, object] = {
    "part": {"share": "names", "hierarchy": "Channel"},
    "online": {"filter": "items", "where": {"channel": "web"}},
    "local": {"filter": "buyers", "where": {"city": ["Graz", None]}},
    "so_far": {"cumulative": "names", "level": "units"},
    "best": {"per": ["city"], "aggregate": "max", "of": "buyers"},
}
DIMENSIONS = {
    "Item": ["item"],
    "Channel": ["channel"],
    "City": {"levels": {"city": {"column": "customers.city", "order": {"by": "length(customers.city)"}}}},
    "Units": ["units"],
    "Day": {"levels": {"sold_on": "day", "is_late": "day > date '2025-01-03'"}},
}
SALES = CubeDefinition.of("sales", base="sales", dimensions=DIMENSIONS, measures=PLAIN | CALCULATED, aggregates="none")
ITEMS = [None, "", "it's", "?", *(f"item {n}" for n in range(20))]


def sell(numbers: range, **fixed: object) -> Insert:
    rows = []
    for number in numbers:
        draw = Random(number)
        row = {
            "id": number,
            "item": ITEMS[int(len(ITEMS) * draw.random() ** 2)],
            "channel": draw.choice(["web", "store", None]),
            "buyer": draw.choice([None, *range(45)]),
            "day": draw.choice([None, *(date(2025, 1, day) for day in range(1, 9))]),
            "units": draw.choice([None, *range(6)]),
        }
        rows.append(row | fixed)
    return Insert("sales", rows)


def open_shop(numbers: range) -> Database:
    """Return a shop in which some customers share a name, have none, or are missing."""
    database = Database.open(tables=TABLES, references=REFERENCES)
    cities = ["Graz", "Innsbruck", "Vienna", None]
    customers = [{"id": n, "name": f"name {n % 31}" if n % 9 else None, "city": cities[n % 4]} for n in range(40)]
    database.commit([Insert("customers", customers), sell(numbers)])
    return database


@pytest.fixture
def shop() -> Iterator[Database]:
    with open_shop(range(300)) as database:
        yield database


def explain(cube: Cube, query: CubeQuery) -> dict[str, Any]:
    return asyncio.run(cube.explain(query))


def draw_query(draw: Random) -> CubeQuery:
    is_list = draw.random() < 0.6
    measures = draw.sample([*PLAIN] if is_list else [*PLAIN, *CALCULATED], draw.randint(1, 3))
    levels = draw.sample(["item", "channel", "city", "units", "sold_on", "is_late"], draw.choice([1, 1, 2, 3]))
    document = {
        "measures": measures,
        "levels": levels,
        "where": draw.choice([{}, {}, {"channel": "web"}, {"item": {"not": ["", None]}}, {"city": "Nowhere"}]),
        "totals": draw.choice(["none", "grand", "all"]),
    }
    if is_list:
        names = draw.sample([*measures, levels[0]], draw.choice([0, 1, 1, 1, 2]))
        order = [{"by": name, "descending": draw.random() < 0.8} for name in names]
        document |= {"order": order, "limit": draw.choice([0, 1, 2, 3, 5, 40]), "offset": draw.choice([0, 0, 2])}
    return CubeQuery.parse(document)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 30))])
def test_generated_queries_have_the_results_of_plain_statements(shop: Database, seed: int) -> None:
    draw = Random(seed)
    cubes = [Cube.of(SALES, shop, rewrites=rewrites) for rewrites in (ALWAYS, NEVER)]
    restricted = [cube.readable(ReadablePart(rows=({"city": ["Graz", "Vienna"]},))) for cube in cubes]
    shop.create_branch("plan").result()
    for step in range(examples(40)):
        if step % 5 == 4:
            new = sell(range(1000 + 10 * step, 1010 + 10 * step), item=f"new {step}", buyer=step + 30)
            renamed = Insert("customers", [{"id": step + 30, "name": f"new {step}", "city": "Graz"}])
            changes = draw.choice([[new], [new, renamed], [Delete("sales", Condition(f"id % 20 = {step % 20}"))]])
            shop.commit(changes, branch=draw.choice(["master", "plan"]))
        state = draw.choice([{}, {}, {"branch": "plan"}, {"version": shop.versions[-2]}])
        query = replace(draw_query(draw), **state)
        rewritten, plain = draw.choice([cubes, cubes, restricted])
        if not plain.check(query):
            ours = rewritten.query_sync(query)
            expected = plain.query_sync(query)
            assert (ours.rows, ours.grouping) == (expected.rows, expected.grouping), query


@pytest.mark.parametrize("measure", ["buyers", "names", "items", "codes", "days", "per_name", "part", "online"])
def test_totals_of_distinct_counts_are_merged_from_coded_cells(shop: Database, measure: str) -> None:
    rewrites = Rewrites({"totals-from-cells": "always", "member-codes": "always"}, "never")
    cube = Cube.of(SALES, shop, rewrites=rewrites)
    query = CubeQuery([measure], ["channel", "city"], totals="all")
    explained = explain(cube, query)
    assert "member-codes: Channel.Channel.channel, City.City.city" in explained["plan"]
    assert "bit_or(" in explained["sql"]
    assert cube.query_sync(query).rows == Cube.of(SALES, shop, rewrites=NEVER).query_sync(query).rows


def test_medians_are_grouped_by_codes(shop: Database) -> None:
    cube = Cube.of(SALES, shop, rewrites=Rewrites({"member-codes": "always"}, "never"))
    query = CubeQuery(["middle"], ["channel", "city"], totals="all")
    assert "ROLLUP (TRY_CAST(" in explain(cube, query)["sql"]
    assert cube.query_sync(query).rows == Cube.of(SALES, shop, rewrites=NEVER).query_sync(query).rows


@pytest.mark.parametrize("totals", ["none", "grand", "all"])
@pytest.mark.parametrize("by", ["buyers", "names", "doubled", "item"])
def test_only_the_first_cells_of_a_list_are_counted(shop: Database, by: str, totals: str) -> None:
    cube = Cube.of(SALES, shop, rewrites=Rewrites({"top-cells": "always"}, "never"))
    page = {"order": [{"by": by, "descending": True}], "limit": 2, "offset": 1, "totals": totals}
    query = CubeQuery.parse({"measures": ["buyers", "names", "doubled"], "levels": ["channel", "item"], **page})
    assert explain(cube, query)["rewrites"] == ["top-cells"]
    plain = Cube.of(SALES, shop, rewrites=NEVER)
    assert asyncio.run(cube.query_arrow(query)) == asyncio.run(plain.query_arrow(query))


@pytest.mark.parametrize("seed", range(3))
def test_the_first_cells_of_each_group_are_found_without_the_other_rows(shop: Database, seed: int) -> None:
    draw = Random(seed)
    cubes = [Cube.of(SALES, shop, rewrites=rewrites) for rewrites in (ALWAYS, NEVER)]
    restricted = [cube.readable(ReadablePart(rows=({"city": ["Graz", "Vienna"]},))) for cube in cubes]
    for _ in range(examples(8)):
        per = draw.sample(["item", "channel", "city"], draw.randint(1, 2))
        by, finer = draw.sample(["units", "sold_on"], 2)
        document = {
            "measures": draw.sample([*PLAIN], 2),
            "levels": [*per, by, *draw.choice([[], [finer]])],
            "where": draw.choice([{}, {"item": {"not": ["?"]}}, {"channel": ["web", None]}]),
            "order": [{"by": by, "descending": draw.random() < 0.5}],
            "top": {"count": draw.choice([1, 2, 3, 7]), "per": per},
            "totals": draw.choice(["none", "grand", "all"]),
        }
        query = CubeQuery.parse(document)
        assert "top-cells" in explain(cubes[0], query)["rewrites"]
        rewritten, plain = draw.choice([cubes, restricted])
        ours = rewritten.query_sync(query)
        expected = plain.query_sync(query)
        assert (ours.rows, ours.grouping) == (expected.rows, expected.grouping), query


@pytest.mark.parametrize("descending", [False, True])
@pytest.mark.parametrize("by", ["id", "item", "day", "customers.city"])
def test_a_page_of_sorted_rows_is_a_part_of_all_rows(shop: Database, by: str, *, descending: bool) -> None:
    cube = Cube.of(SALES, shop)

    def read(**page: Any) -> tuple[int, list[Any]]:
        order = [{"by": by, "descending": descending}, {"by": "id"}]
        where = {"channel": "web", "city": {"not": ["Graz"]}}
        with cube.drillthrough_sync(Drillthrough(columns=["id"], where=where, order=order, **page)) as rows:
            return rows.count, [*rows]

    count, every = read()
    for offset in (0, 20, count - 6, count - 2):
        assert read(limit=5, offset=offset) == (count, every[offset : offset + 5])


def test_an_item_with_few_sales_wins_by_its_buyers_and_a_tie_by_its_name() -> None:
    buyers = {"a": [1, 2, 3], "b": [1, 2, 3, 3], "c": [1] * 9, "d": [1] * 8, "e": [1], "f": [1, 2, 3, 3, 3, 3, 3]}
    pairs = [(item, buyer) for item, own in buyers.items() for buyer in own]
    with open_shop(range(0)) as shop:
        shop.commit([Insert("sales", [{"id": n, "item": pair[0], "buyer": pair[1]} for n, pair in enumerate(pairs)])])
        cube = Cube.of(SALES, shop, rewrites=Rewrites({"top-cells": "always"}, "never"))
        page = {"order": [{"by": "buyers", "descending": True}], "limit": 2}
        query = CubeQuery.parse({"measures": ["buyers"], "levels": ["item"], **page})
        assert "top-cells: 5 candidates" in explain(cube, query)["plan"]
        assert cube.query_sync(query).rows == [("a", 3), ("b", 3)]


def test_a_date_that_python_lacks_stays_in_the_list(tmp_path: Path) -> None:
    rows = "SELECT * FROM (VALUES (DATE '-infinity', 1), (DATE '2025-01-01', 1), (DATE '2025-01-02', 2)) t(day, buyer)"
    duckdb.connect().execute(f"COPY ({rows}) TO '{tmp_path / 'sales.parquet'}'").close()
    measures = {"buyers": PLAIN["buyers"]}
    model = CubeDefinition.of("sales", base="sales", dimensions={"Day": {"levels": {"d": "day"}}}, measures=measures)
    with Database.open(tables=[Table("sales", Source.of(parquet=tmp_path / "sales.parquet"))]) as database:
        query = CubeQuery(["buyers"], ["d"], limit=2)
        rewritten, plain = (Cube.of(model, database, rewrites=mode).query_sync(query) for mode in (ALWAYS, NEVER))
        assert rewritten.rows == plain.rows


def test_a_commit_between_the_statements_of_a_list_loses_no_cell(
    shop: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = {"order": [{"by": "buyers", "descending": True}], "limit": 2}
    query = CubeQuery.parse({"measures": ["buyers"], "levels": ["item"], **page})
    cube = Cube.of(SALES, shop, rewrites=Rewrites({"top-cells": "always"}, "never"))
    changes = [Insert("sales", [{"id": n, "item": "hit", "buyer": n} for n in range(300)])]
    read = Cursor.rows

    def commit_first(cursor: Cursor, sql: str, *more: Any, **limits: Any) -> Any:
        if "count(DISTINCT" in sql and changes:
            shop.commit([changes.pop()])
        return read(cursor, sql, *more, **limits)

    monkeypatch.setattr(Cursor, "rows", commit_first)
    result = cube.query_sync(query)
    assert not changes
    plain = Cube.of(SALES, shop, rewrites=NEVER)
    assert result.rows == plain.query_sync(replace(query, version=result.versions["local"])).rows


def test_data_cubes_group_by_codes_and_count_only_their_first_cells(shop: Database) -> None:
    with open_shop(range(100)) as first, open_shop(range(100, 300)) as second, Database.open(tables=[]) as merging:
        plain = Cube.of(SALES, shop, rewrites=NEVER)
        nodes = [Cube.of(SALES, database) for database in (first, second)]
        split = SplitCube(plain, nodes, [first, second], merging, shop)
        rewrites = Rewrites({"member-codes": "always", "top-cells": "always"}, "never")
        split.answerers = [
            PartialExecutor(node.model, node.database, rewrites=rewrites, bitmaps_from=0) for node in nodes
        ]
        query = CubeQuery(["buyers", "names", "middle", "part", "online"], ["channel", "city"], totals="all")
        assert split.query(query).rows == plain.query_sync(query).rows

        cells = (PartialCell("buyers"), PartialCell("middle"))
        top = PartialCuboid(("Item.Item.item",), cells=cells, order=(("buyers", True),), limit=3)
        executors = [split.answerers[1], PartialExecutor(plain.model, second, rewrites=NEVER, bitmaps_from=0)]
        ours, expected = (asyncio.run(executor.answer(PartialQuery((top,)))) for executor in executors)
        assert ours.rewrites == [["top-cells", "member-codes"]]
        assert ours.tables[0].columns[:2] == expected.tables[0].columns[:2]


@pytest.fixture(scope="module")
def large_file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("sales") / "sales.parquet"
    columns = "i % 3 AS channel, 'item ' || floor(2000 * pow(i % 997 / 997, 2)) AS item, i * 7919 % 800011 AS buyer"
    duckdb.connect().execute(f"COPY (SELECT {columns} FROM range(120000) t(i)) TO '{path}'").close()
    return path


LARGE = CubeDefinition.of(
    "sales",
    base="sales",
    dimensions={"Item": ["item"], "Channel": ["channel"]},
    measures={"buyers": {"count_distinct": "buyer"}},
    aggregates="none",
)


def test_large_cubes_choose_the_rewrites_by_themselves(large_file: Path) -> None:
    with Database.open(tables=[Table("sales", Source.of(parquet=large_file))]) as database:
        cube = Cube.of(LARGE, database, rewrites=Rewrites())
        page = {"order": [{"by": "buyers", "descending": True}], "limit": 5}
        top = CubeQuery.parse({"measures": ["buyers"], "levels": ["item"], **page})
        assert "top-cells" in explain(cube, top)["rewrites"]
        assert "totals-from-cells" in explain(cube, CubeQuery(["buyers"], ["channel"], totals="all"))["rewrites"]
        assert "bitstring_agg" not in explain(cube, CubeQuery(["buyers"], ["item"]))["sql"]


def test_a_list_is_counted_at_once_if_a_filter_excludes_most_rows(tmp_path: Path) -> None:
    path = tmp_path / "sales.parquet"
    columns = "if(i % 10 = 0, 'item ' || i % 997, '') AS item, i % 3 AS channel, i * 7919 % 800011 AS buyer"
    duckdb.connect().execute(f"COPY (SELECT {columns} FROM range(200000) t(i)) TO '{path}'").close()
    with Database.open(tables=[Table("sales", Source.of(parquet=path))]) as database:
        cube = Cube.of(LARGE, database, rewrites=Rewrites())
        for excluded, is_rewritten in (("", False), ("item 1", True)):
            query = CubeQuery(["buyers"], ["item"], where={"item": {"not": [excluded]}}, limit=5)
            assert ("top-cells" in explain(cube, query)["rewrites"]) == is_rewritten


@pytest.mark.parametrize("reader", ["rows", "stream", "data cube"])
def test_bitmaps_that_exhaust_the_memory_give_way_to_the_plain_statement(
    large_file: Path, monkeypatch: pytest.MonkeyPatch, reader: str
) -> None:
    """A commit adds 2,000 members to the three that were estimated. Their bitmaps would take 200 MB."""
    limits = DatabaseLimits(memory_limit=100_000_000, threads=1)
    with Database.open(tables=[Table("sales", Source.of(parquet=large_file))], limits=limits) as database:
        cube = Cube.of(LARGE, database, rewrites=Rewrites())
        executor = PartialExecutor(cube.model, database, rewrites=Rewrites())
        query = CubeQuery(["buyers"], ["channel"], totals="all")
        request = PartialQuery((PartialCuboid(("Channel.Channel.channel",), cells=(PartialCell("buyers"),)),))

        async def count() -> list[int]:
            if reader == "rows":
                return [row[1] for row in (await cube.query(query)).rows[:-1]]
            if reader == "stream":
                return (await cube.query_arrow(query)).column("buyers")[:-1]
            return sorted(map(len, (await executor.answer(request)).tables[0].column(1).to_pylist()), reverse=True)

        asyncio.run(count())
        database.commit([Insert("sales", [{"channel": n, "buyer": n} for n in range(3, 2003)])])
        statements = list[str]()
        monkeypatch.setattr(database.engine, "_notice", statements.append)
        assert asyncio.run(count()) == [40_000] * 3 + [1] * 2_000
        assert any("bitstring_agg" in sql for sql in statements)
        assert "DISTINCT" in [sql for sql in statements if '"buyer"' in sql][-1]
        statements.clear()
        asyncio.run(count())
        assert not any("bitstring_agg" in sql for sql in statements)
