"""Rows that are valid from a day on: an order has the segment that its customer had then, and the rate of that day."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st

from app_framework.database import Database, DatabaseLimits, Insert, InvalidRowsError, ModelError, Table
from app_framework.database.model.changes import Condition, Delete
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough
from tests.examples import examples

pytestmark = pytest.mark.slow

COLUMNS = {
    "orders": {"customer": "varchar", "day": "date", "amount": "integer"},
    "customers": {"customer": "varchar", "since": "date", "segment": "varchar", "region": "integer"},
    "regions": {"id": "integer", "name": "varchar"},
}
REFERENCES = ("orders.(customer, day) -> customers.(customer, latest(since))", "customers.region -> regions.id")
DEFINITION = CubeDefinition.of(
    "orders",
    base="orders",
    dimensions={"Segment": ["segment"], "Region": [{"region": "regions.name"}], "Time": ["day"]},
    measures={
        "orders": {"count": "*"},
        "amount": {"sum": "amount"},
        "gold": {"filter": "amount", "where": {"segment": "gold"}},
    },
)


def opened() -> Database:
    tables = [Table(name, columns=columns) for name, columns in COLUMNS.items()]
    return Database.open(tables=tables, references=REFERENCES, limits=DatabaseLimits(versions_kept=5))


@pytest.fixture(scope="module")
def scratch() -> Iterator[Database]:
    """A database whose rows every example replaces."""
    with opened() as database:
        yield database


Rows = Sequence[Mapping[str, Any]]


def valid(rows: Rows, column: str, day: Any, **same: Any) -> Mapping[str, Any]:
    """Return the row with the latest value that is not later than a day, or an empty one."""
    found = [row for row in rows if all(v is not None and row[name] == v for name, v in same.items())]
    found = [row for row in found if None not in (day, row[column]) and row[column] <= day]
    return max(found, key=lambda row: row[column], default={})


NAMES = st.sampled_from(["ann", "bob", None])
DAYS = st.integers(1, 9).map(lambda day: date(2024, 1, day)) | st.none()
ORDERS = st.lists(st.fixed_dictionaries({"customer": NAMES, "day": DAYS, "amount": st.integers(0, 9)}), max_size=12)
CUSTOMERS = st.lists(
    st.fixed_dictionaries({
        "customer": NAMES, "since": DAYS,
        "segment": st.sampled_from(["gold", "new", None]), "region": st.integers(1, 3),
    }),
    unique_by=lambda row: (row["customer"], row["since"]),
    max_size=8,
)  # fmt: skip
REGIONS = [{"id": 1, "name": "North"}, {"id": 2, "name": "South"}]


def by_segment(orders: Rows, customers: Rows, segments: Sequence[str | None]) -> dict[Any, list[Any]]:
    """Return the number and the amount of the orders by segment and region, in plain Python."""
    names, cells = {region["id"]: region["name"] for region in REGIONS}, defaultdict(list)
    for order in orders:
        customer = valid(customers, "since", order["day"], customer=order["customer"])
        if customer.get("segment") in segments:
            cells[customer.get("segment"), names.get(customer.get("region"))].append(order["amount"])
    return {cell: [len(amounts), sum(amounts)] for cell, amounts in cells.items()}


@settings(max_examples=examples(20))
@given(ORDERS, CUSTOMERS, ORDERS, CUSTOMERS, st.sampled_from([["gold", "new", None], ["gold"], [None, "new"]]))
def test_each_order_has_the_attributes_of_its_day(
    scratch: Database, orders: Any, customers: Any, later: Any, changed: Any, segments: list[str | None]
) -> None:
    """From rows and from aggregates; after more orders, and after customers changed; in a drillthrough, too."""
    cube = Cube.of(DEFINITION, scratch)
    query = CubeQuery(measures=["orders", "amount"], levels=["segment", "region"], where={"segment": segments})
    cleared = [Delete(table, Condition("true")) for table in COLUMNS]
    scratch.commit([*cleared, *(Insert(*each) for each in (("orders", orders), ("customers", customers)))])
    scratch.commit([Insert("regions", REGIONS)])

    def answered() -> dict[Any, list[Any]]:
        return {tuple(row[:2]): list(row[2:]) for row in cube.query_sync(query).rows}

    assert answered() == by_segment(orders, customers, segments)
    cube.aggregates.build(cube.aggregates.shape(["segment", "region"])).result()
    assert answered() == by_segment(orders, customers, segments)
    scratch.commit([Insert("orders", later)])
    assert answered() == by_segment([*orders, *later], customers, segments)
    scratch.commit([Delete("customers", Condition("true")), Insert("customers", changed)])
    assert answered() == by_segment([*orders, *later], changed, segments)
    cube.aggregates.advance().result()
    assert answered() == by_segment([*orders, *later], changed, segments)
    scratch.commit([Delete("orders", Condition("amount < 5"))])
    left = [order for order in [*orders, *later] if order["amount"] >= 5]
    assert answered() == by_segment(left, changed, segments)
    cube.aggregates.advance().result()
    assert answered() == by_segment(left, changed, segments)
    for (segment, region), (count, _) in answered().items():
        with cube.drillthrough_sync(Drillthrough({"segment": segment, "region": region}, columns=["since"])) as rows:
            assert len([*rows]) == count
    cube.aggregates.close()


def test_a_new_period_changes_only_the_orders_after_it() -> None:
    """A result by segment is computed again, one by day is not. A second row for the same day is refused."""
    with opened() as database:
        database.commit([
            Insert("orders", [{"customer": "ann", "day": f"2024-01-0{day}", "amount": day} for day in (1, 2, 3)]),
            Insert("customers", [{"customer": "ann", "since": "2024-01-02", "segment": "new"}]),
        ])  # fmt: skip
        cube = Cube.of(DEFINITION, database)
        by_segment = CubeQuery(measures=["amount", "gold"], levels=["segment"])
        assert cube.query_sync(by_segment).rows == [("new", 5, None), (None, 1, None)]
        before = database.version
        database.commit([Insert("customers", [{"customer": "ann", "since": "2024-01-03", "segment": "gold"}])])
        assert cube.query_sync(by_segment).rows == [("gold", 3, 3), ("new", 2, None), (None, 1, None)]
        changed = frozenset({"customers"})
        assert asyncio.run(cube.untouched(CubeQuery(measures=["orders"]), before, changed)) == database.version
        assert asyncio.run(cube.untouched(by_segment, before, changed)) is None
        with pytest.raises(InvalidRowsError, match=r"latest\(since\)\)` needs at most one row"):
            database.commit([Insert("customers", [{"customer": "ann", "since": "2024-01-03", "segment": "old"}])])


NOON = datetime(2024, 1, 5, 12, tzinfo=UTC)


@pytest.mark.parametrize(
    ("kind", "since_kind", "same_day", "day_before"),
    [
        ("date", "timestamp", NOON.replace(tzinfo=None), date(2024, 1, 4)),
        ("timestamp", "date", date(2024, 1, 5), date(2024, 1, 4)),
        ("timestamptz", "date", date(2024, 1, 5), date(2024, 1, 4)),
        ("date", "timestamptz", NOON, NOON - timedelta(days=1)),
        ("integer", "bigint", 5, 4),
    ],
)
def test_a_day_contains_its_times(kind: str, since_kind: str, same_day: Any, day_before: Any) -> None:
    """What begins within a day is valid on that day; what begins on the next one is not."""
    day = {"date": date(2024, 1, 5), "integer": 5}.get(kind, datetime(2024, 1, 5, tzinfo=UTC))
    one = 1 if kind == "integer" else timedelta(days=1)
    tables = [Table("sales", columns={"at": kind}), Table("prices", columns={"since": since_kind, "price": "integer"})]
    measures = {"price": {"max": "price"}, "found": {"lookup": "prices.price", "by": {"at": "latest(since)"}}}
    definition = CubeDefinition.of("c", base="sales", dimensions={"At": ["at"]}, measures=measures)
    with Database.open(tables=tables, references=["sales.at -> prices.latest(since)"]) as database:
        sold = day.replace(tzinfo=None) if kind == "timestamp" else day
        prices = [
            {"since": day_before, "price": 1},
            {"since": same_day, "price": 2},
            {"since": same_day + one, "price": 3},
        ]
        database.commit([Insert("sales", [{"at": sold}]), Insert("prices", prices)])
        cube = Cube.of(definition, database)
        assert [row[1:] for row in cube.query_sync(CubeQuery(measures=["price", "found"], levels=["at"])).rows] == [
            (2, 2)
        ]


def test_a_day_begins_in_the_time_zone_of_the_query() -> None:
    """At half past eleven in the evening, the next day has begun in Vienna."""
    tables = [
        Table("sales", columns={"at": "timestamptz"}),
        Table("prices", columns={"since": "date", "price": "integer"}),
    ]
    definition = CubeDefinition.of("c", base="sales", dimensions={"At": ["at"]}, measures={"price": {"max": "price"}})
    with Database.open(tables=tables, references=["sales.at -> prices.latest(since)"]) as database:
        prices = [{"since": "2024-01-04", "price": 1}, {"since": "2024-01-05", "price": 2}]
        database.commit([Insert("sales", [{"at": "2024-01-04T23:30:00Z"}]), Insert("prices", prices)])
        cube = Cube.of(definition, database)
        assert cube.query_sync(CubeQuery(measures=["price"])).rows == [(1,)]
        assert cube.query_sync(CubeQuery(measures=["price"], time_zone="Europe/Vienna")).rows == [(2,)]


def test_only_one_column_can_be_latest() -> None:
    tables = [Table("sales", columns={"a": "date", "b": "date"}), Table("rates", columns={"a": "date", "b": "date"})]
    measures = {"x": {"lookup": "rates.a", "by": {"a": "latest(a)", "b": "latest(b)"}}}
    with (
        Database.open(tables=tables) as database,
        pytest.raises(ModelError, match="only one column of a lookup can be"),
    ):
        Cube.of(CubeDefinition.of("c", base="sales", dimensions={"A": ["a"], "B": ["b"]}, measures=measures), database)
