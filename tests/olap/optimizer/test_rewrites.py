"""Each rewrite of the planner shows in `explain`, and the result is the same with it and without it."""

from __future__ import annotations

import asyncio
import math
import random
from collections.abc import Iterator, Mapping
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from app_framework.database import Condition, Database, Delete, Insert, Source, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Rewrites
from app_framework.olap.optimizer import statistics
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.security.cube_rules import ReadablePart
from tests.examples import examples
from tests.olap.partial.splitting import SplitCube

ALWAYS, NEVER = Rewrites(default="always"), Rewrites(default="never")
TABLES = [
    Table("sales", columns={
        "id": "integer", "customer": "integer", "code": "varchar", "size": "tinyint", "day": "date",
        "booked": "timestamp", "paid": "timestamptz", "units": "smallint", "price": "decimal(9,2)", "note": "varchar",
    }),
    Table("customers", columns={"id": "bigint", "name": "varchar", "country": "varchar", "since": "date"}, key="id"),
    Table("countries", columns={"code": "varchar", "region": "varchar", "place": "integer"}, key="code"),
    Table("products", columns={"code": "varchar", "size": "integer", "brand": "varchar", "cost": "double"},
          key=["code", "size"]),
]  # fmt: skip
REFERENCES = [
    "sales.customer -> customers.id",
    "customers.country -> countries.code",
    "sales.(code, size) -> products.(code, size)",
]
SALES = CubeDefinition.of(
    "sales",
    base="sales",
    dimensions={
        "Customer": {"levels": {
            "region": {"column": "countries.region", "order": {"by": "countries.place"}},
            "country": "customers.country",
            "name": "customers.name",
        }},
        "Brand": {"levels": {"brand": "coalesce(products.brand, 'other')"}},
        "Mixed": {"levels": {"is_new": "customers.since > day"}},
        "Since": {"levels": {"since_year": "year(customers.since)"}},
        "Day": {"date": "day"},
        "Booked": {"levels": {"booked_year": "year(booked)", "booked_month": "month(booked)"}},
        "Paid": {"levels": {"paid_year": "year(paid)", "paid_month": "month(paid)"}},
        "Units": ["units"],
        "Size": ["size"],
        "Note": ["note"],
    },
    measures={
        "lines": {"count": "*"},
        "revenue": {"sum": "price * units"},
        "mean": {"avg": "price"},
        "spread": {"stddev": "units"},
        "middle": {"median": "units"},
        "last_note": {"last": "note", "by": "id"},
        "cost": {"sum": "units * products.cost"},
        "buyers": {"count_distinct": "customer"},
        "names": {"count_distinct": "customers.name"},
        "notes": {"count_distinct": "note"},
        "noted": {"sum": "CAST(note AS INTEGER)"},
        "each": {"formula": "revenue / lines"},
        "part": {"share": "revenue", "hierarchy": "Customer"},
        "northern": {"filter": "revenue", "where": {"region": "north", "units": [1, 2, 3]}},
        "year_before": {"date_shift": "revenue", "level": "month", "by": "P1Y"},
        "buyers_before": {"date_shift": "buyers", "level": "month", "by": "P1M"},
        "year_after": {"date_shift": "lines", "level": "year", "by": "-P1Y"},
        "running": {"cumulative": "revenue", "level": "month"},
    },
    aggregates="none",
)  # fmt: skip
REGIONS = {"no": ("north", 2), "se": ("north", 2), "it": ("south", 1), "xx": (None, None)}
FIRST_DAY = datetime(2021, 1, 1)  # noqa: DTZ001


def make_sale(draw: random.Random, number: int, *, has_match: bool) -> dict[str, Any]:
    # Many times lie close to the beginning of a month, where time zones matter.
    near = datetime(draw.randint(2021, 2024), draw.choice([1, 3, 4]), 1) + timedelta(hours=draw.randint(-14, 14))  # noqa: DTZ001
    time = draw.choice([near, FIRST_DAY + timedelta(hours=draw.randrange(35_000))])
    dated = draw.random() > 0.05
    return {
        "id": number,
        "customer": draw.choice([*range(12), *(() if has_match else (None, 99))]),
        "code": draw.choice(["a", "b", *(() if has_match else (None, "z"))]),
        "size": draw.choice([-1, 1]),
        "day": time.date() if dated else None,
        "booked": time if dated else None,
        "paid": time.replace(tzinfo=UTC) if dated else None,
        "units": draw.choice([None, *range(-9, 70)]),
        "price": draw.choice([None, "0.10", "19.99", "-3.50"]),
        "note": draw.choice([None, "1", "2"]),
    }


def make_customer(number: int, country: str | None) -> dict[str, Any]:
    return {"id": number, "name": f"c{number % 9}", "country": country, "since": date(2020 + number % 4, 6, 1)}


def fill(database: Database, numbers: range, *, has_match: bool) -> Database:
    countries = [*REGIONS, *(() if has_match else (None, "zz"))]
    database.commit([
        Insert("countries", [{"code": code, "region": each[0], "place": each[1]} for code, each in REGIONS.items()]),
        Insert("customers", [make_customer(i, countries[i % len(countries)]) for i in range(14)]),
        Insert("products", [{"code": code, "size": size, "brand": brand, "cost": size / 4}
                            for code, brand in (("a", "Acme"), ("b", None)) for size in (-1, 1)]),
        Insert("sales", [make_sale(random.Random(i), i, has_match=has_match) for i in numbers]),
    ])  # fmt: skip
    return database


def open_shop(numbers: range = range(400), *, has_match: bool = True) -> Database:
    return fill(Database.open(tables=TABLES, references=REFERENCES), numbers, has_match=has_match)


@pytest.fixture
def shop() -> Iterator[Database]:
    with open_shop() as database:
        yield database


@pytest.fixture(scope="module", params=[True, False], ids=["every key has a match", "some keys have none"])
def any_shop(request: pytest.FixtureRequest) -> Iterator[Database]:
    with open_shop(has_match=request.param) as database:
        yield database


def explain(cube: Cube, **document: Any) -> dict[str, Any]:
    return asyncio.run(cube.explain(CubeQuery.parse({"measures": ["revenue"], **document})))


def is_close(ours: object, plain: object) -> bool:
    if isinstance(ours, float) and isinstance(plain, float):
        return math.isclose(ours, plain, rel_tol=1e-9, abs_tol=1e-9)
    return ours == plain and type(ours) is type(plain)


def assert_same(rewritten: Cube | SplitCube, plain: Cube, document: Mapping[str, Any]) -> None:
    query = CubeQuery.parse({"measures": ["revenue", "lines"], **document})
    ours = rewritten.query(query) if isinstance(rewritten, SplitCube) else rewritten.query_sync(query)
    expected = plain.query_sync(query)
    assert (ours.columns, ours.grouping, len(ours)) == (expected.columns, expected.grouping, len(expected)), document
    for row, other in zip(ours.rows, expected.rows, strict=True):
        assert all(map(is_close, row, other)), (document, row, other)


def build_pair(database: Database) -> tuple[Cube, Cube]:
    return Cube.of(SALES, database, rewrites=ALWAYS), Cube.of(SALES, database, rewrites=NEVER)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "document", "step"),
    [
        ("inner-joins", {"levels": ["region"]}, "every row has a match in customers.countries"),
        ("date-ranges", {"where": {"year": 2023, "month": [3, 4]}}, "day from 2023-03-01 below 2023-05-01"),
        ("date-ranges", {"where": {"Day": {"path": [[2022, 4], [2023, 1]]}}}, "day from 2022-10-01 below 2023-04-01"),
        ("date-ranges", {"where": {"year": 2023, "month": 2, "day": 30}}, "day on no day"),
        ("date-ranges", {"where": {"paid_year": 2023}}, "paid from 2022-12-31 below 2024-01-02"),
        (
            "look-back-range",
            {"measures": ["year_before"], "levels": ["year", "month"], "where": {"year": 2023}},
            "day from 2022-01-01 below 2024-01-01",
        ),
        ("integer-lists", {"where": {"units": {"not": [-9, -2, 0, 7, 30, 54]}}}, "Units.Units.units"),
        ("join-after-grouping", {"levels": ["name", "brand"]}, "group by customer, code, size, then join"),
        ("totals-from-cells", {"levels": ["note"], "totals": "grand"}, "by Note.Note.note"),
        ("array-grouping", {"levels": ["units"]}, "up to"),
        ("member-codes", {"levels": ["note", "region", "brand"]}, "Note.Note.note, Customer.Customer.region\n"),
    ],
)
def test_a_rewrite_is_a_step_of_the_plan_and_changes_no_result(
    shop: Database, name: Any, document: dict[str, Any], step: str
) -> None:
    only, plain = Cube.of(SALES, shop, rewrites=Rewrites({name: "always"}, "never")), build_pair(shop)[1]
    explained = explain(only, **document)
    assert explained["rewrites"] == [name]
    assert f"Rewrite {name}: {step}" in explained["plan"]
    assert explain(plain, **document)["rewrites"] == []
    assert_same(only, plain, document)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["totals-from-cells", "join-after-grouping"])
def test_grouped_rows_join_a_table_that_only_the_order_needs(shop: Database, name: Any) -> None:
    buyer = {"column": "customer", "order": {"by": "customers.since"}}
    dimensions = {"Buyer": {"levels": {"buyer": buyer}}, "Brand": ["products.brand"]}
    sales = CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures={"sold": {"sum": "units"}})
    document = {"measures": ["sold"], "levels": ["buyer", "brand"], "totals": "grand"}
    rewritten = Cube.of(sales, shop, rewrites=Rewrites({name: "always"}, "never"))
    assert explain(rewritten, **document)["rewrites"] == [name]
    assert_same(rewritten, Cube.of(sales, shop, rewrites=NEVER), document)


def draw_query(draw: random.Random) -> dict[str, Any]:
    def pick(members: list[Any], most: int = 3) -> Any:
        some = draw.sample(members, draw.randint(1, most))
        return draw.choice([some, some, {"not": some}])

    years: Any = draw.choice([2022, [2021, 2023], [2023, 2024], {"from": 2022, "below": 2024}, [2023, None], [9999]])
    months = pick([None, 0, *range(1, 14)], 7)
    filters: list[dict[str, Any]] = [
        {"year": years},
        {"year": years, "month": months},
        {"year": years, "quarter": pick([1, 2, 3, 4]), "day": pick([1, 2, 28, 29, 31])},
        {"Day": {"path": [[2022], [2023, 1, 3], [2024, 2, 4, 1]]}},
        {"booked_year": years, "booked_month": months},
        {"paid_year": years, "paid_month": months},
        {"since_year": years},
        {"region": pick(["north", "south", None])},
        {"brand": pick(["Acme", "other", None])},
        {"name": pick([None, "c1", "c2", "c3"])},
        {"units": pick([None, *range(-12, 50), 70_000], 30)},
        {"size": pick([None, -1, 0, 1])},
    ]
    names = [measure.name for measure in SALES.measures]
    levels = ["region", "country", "name", "brand", "is_new", "since_year", "paid_month", "units", "note"]
    in_time = draw.random() < 0.3
    return {
        "measures": draw.sample(names if in_time else names[:-4], draw.randint(1, 3)),
        "levels": (["year", "month"] if in_time else []) + draw.sample(levels, draw.randint(0, 2)),
        "where": {name: each for some in draw.sample(filters, draw.randint(0, 2)) for name, each in some.items()},
        "totals": "none" if in_time else draw.choice(["none", "grand", "all"]),
        **draw.choice([{}, {}, {"time-zone": "Pacific/Kiritimati"}, {"time-zone": "America/Asuncion"}]),
    }


@pytest.mark.slow
@pytest.mark.parametrize("rule", [None, {"region": "north"}, {"units": [1, 2, 3, 5, 8, 13, 21, 34]}])
def test_generated_queries_have_the_same_results(any_shop: Database, rule: Any) -> None:
    rewritten, plain = build_pair(any_shop)
    if rule is not None:
        rewritten, plain = (cube.readable(ReadablePart(rows=(rule,))) for cube in (rewritten, plain))
    draw = random.Random(str(rule))
    for _ in range(examples(30)):
        assert_same(rewritten, plain, draw_query(draw))


@pytest.mark.slow
def test_query_cubes_have_the_same_results() -> None:
    with (
        open_shop(has_match=False) as whole,
        open_shop(range(0), has_match=False) as complete,
        open_shop(has_match=False) as other,
        Database.open(tables=[]) as merging,
    ):
        sales = [make_sale(random.Random(i), i, has_match=True) for i in range(400, 600)]
        for database in (whole, complete):
            database.commit([Insert("sales", sales)])
        nodes, plain = [Cube.of(SALES, each) for each in (complete, other)], build_pair(whole)[1]
        split = SplitCube(plain, nodes, [complete, other], merging, whole)
        split.answerers = [PartialExecutor(node.model, node.database, rewrites=ALWAYS) for node in nodes]
        draw = random.Random(1)
        for _ in range(examples(25)):
            document = draw_query(draw)
            # The split cube compares its Arrow results exactly.
            exact = [name for name in document["measures"] if name not in ("mean", "spread")]
            assert_same(split, plain, {**document, "measures": exact or ["lines"]})


@pytest.mark.slow
def test_a_reference_is_complete_only_in_the_versions_in_which_every_row_has_a_match(shop: Database) -> None:
    rewritten, plain = build_pair(shop)
    stranger = {**make_sale(random.Random(0), 1000, has_match=True), "customer": 50, "units": 1, "price": "1.00"}

    def is_inner(**more: Any) -> bool:
        assert_same(rewritten, plain, {"levels": ["name", "is_new"], **more})
        return "inner-joins" in explain(rewritten, levels=["name"], **more)["rewrites"]

    assert is_inner()
    shop.commit([Insert("sales", [{**stranger, "customer": 3}])])
    assert is_inner()
    with_stranger = shop.commit([Insert("sales", [stranger])]).version
    assert not is_inner()
    shop.commit([Insert("customers", [make_customer(50, "no")])])
    assert any(is_inner() for _ in range(statistics.STALE_USES_MAX))
    assert not is_inner(version=with_stranger)
    shop.create_branch("draft").result()
    shop.commit([Insert("sales", [{**stranger, "customer": None}])], branch="draft")
    assert not is_inner(branch="draft")
    shop.commit([Insert("customers", [make_customer(3, "it")])])
    assert is_inner()
    shop.commit([Delete("customers", Condition('"id" = 3'))])
    assert not is_inner()


@pytest.mark.slow
def test_rows_of_a_merged_branch_are_checked_for_a_match(shop: Database) -> None:
    rewritten, plain = build_pair(shop)
    assert_same(rewritten, plain, {"levels": ["name"]})
    shop.create_branch("draft").result()
    shop.commit([Insert("sales", [{"id": 1000, "customer": 50}])], branch="draft")
    assert_same(rewritten, plain, {"levels": ["name"]})
    shop.fast_forward("draft").result()
    assert_same(rewritten, plain, {"levels": ["name"]})


@pytest.mark.slow
def test_a_value_that_a_filter_leaves_out_causes_no_error(shop: Database) -> None:
    shop.commit([Insert("sales", [{"id": 1000, "customer": 2, "note": "none"}, {"id": 1001, "note": "7"}])])
    rewritten, plain = build_pair(shop)
    document = {"measures": ["noted"], "levels": ["country"], "where": {"region": {"not": ["south"]}}}
    assert_same(rewritten, plain, document)

    async def count_streamed() -> int:
        stream = await rewritten.query_stream(CubeQuery.parse(document))
        return sum(batch.num_rows for batch in stream)

    assert asyncio.run(count_streamed()) == len(plain.query_sync(CubeQuery.parse(document)))


@pytest.mark.slow
def test_a_level_of_a_joined_table_is_computed_before_an_inner_join(shop: Database) -> None:
    early = Cube.of(SALES, shop, rewrites=Rewrites({"inner-joins": "always", "levels-before-join": "always"}, "never"))
    document = {"levels": ["since_year", "brand", "is_new"], "totals": "all"}
    (line,) = (line for line in explain(early, **document)["plan"].splitlines() if "levels-before-join" in line)
    assert "Since.Since.since_year" in line
    assert_same(early, build_pair(shop)[1], document)


@pytest.mark.slow
def test_rewrites_apply_by_themselves_only_where_they_pay(shop: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    cube = Cube.of(SALES, shop, rewrites=Rewrites())
    assert explain(cube, levels=["country", "name"])["rewrites"] == []
    monkeypatch.setattr(statistics, "ROWS_MIN", 400)
    assert explain(cube, levels=["country", "name"])["rewrites"] == ["inner-joins", "join-after-grouping"]
    assert explain(cube, levels=["country", "name", "units"])["rewrites"] == ["inner-joins"]
    assert explain(cube, levels=["country", "name"], where={"units": 7})["rewrites"] == ["inner-joins"]
    assert explain(cube, levels=["name"])["rewrites"] == ["inner-joins"]
    with monkeypatch.context() as patch:
        patch.setattr("app_framework.olap.optimizer.optimizer.FEW_MEMBERS_MAX", 5)
        assert explain(cube, levels=["name"])["rewrites"] == ["inner-joins", "join-after-grouping"]
    shop.commit([Insert("sales", [{"id": 1000, "customer": 50}])])
    assert explain(cube, levels=["name"])["rewrites"] == ["join-after-grouping"]


@pytest.mark.slow
def test_larger_arrays_of_groups_end_with_their_query(shop: Database) -> None:
    assert "array-grouping" in explain(build_pair(shop)[0], levels=["units"])["rewrites"]
    settings = [shop.submit("SELECT current_setting('perfect_ht_threshold')") for _ in range(8)]
    assert {each.result()[0][0] for each in settings} == {12}


def test_an_unknown_rewrite_is_refused_with_a_near_one() -> None:
    with pytest.raises(ValueError, match="there is no rewrite 'date-range'; use date-ranges"):
        Rewrites({"date-range": "never"})


def test_a_time_in_the_last_nanoseconds_of_a_year_stays_in_the_year_that_its_level_has(tmp_path: Path) -> None:
    last = pa.array([1_672_531_199_999_999_900], pa.timestamp("ns"))
    pq.write_table(pa.table({"seen": last}), tmp_path / "events.parquet")
    events = CubeDefinition.of(
        "events", base="events", dimensions={"Time": {"date": "seen"}}, measures={"lines": {"count": "*"}}
    )
    with Database.open(tables=[Table("events", Source.of(parquet=tmp_path / "events.parquet"))]) as database:
        rewritten, plain = (Cube.of(events, database, rewrites=each) for each in (ALWAYS, NEVER))
        for year in (2022, 2023):
            assert_same(rewritten, plain, {"measures": ["lines"], "where": {"year": year}})
