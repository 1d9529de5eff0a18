"""A reference or a lookup between columns of two types finds one row at most: that with the same number."""

from __future__ import annotations

import asyncio
from collections import Counter
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st

from app_framework.database import Database, Insert, Table
from app_framework.olap import Cube, CubeDefinition, CubeQuery, Drillthrough
from tests.examples import examples

NEAR = [2**53, 2**53 + 1, 2**53 + 2, 1234567890123456768, 1234567890123456789, 1234567890123456790, 0, 1, -7, 2**62]
INTEGERS = st.sampled_from(NEAR)
DOUBLES = st.sampled_from([float(number) for number in NEAR] + [0.1, 0.3, 0.125, 1.5, 1e300])
DECIMALS = st.sampled_from([Decimal(text) for text in ("0.1", "0.3", "0.125", "1", "-7", "123456789012345.678")])
WIDE = st.sampled_from([Decimal(text) for text in ("0.1", "1", "-7", "123456789012345678.12345678901234567890")])
TYPES: dict[str, st.SearchStrategy[Any]] = {
    "bigint": INTEGERS,
    "hugeint": INTEGERS,
    "double": DOUBLES,
    "decimal(19,0)": INTEGERS.map(Decimal),
    "decimal(18,3)": DECIMALS,
    "decimal(38,20)": WIDE,
}


def same(a: Any, b: Any) -> bool:
    """Return whether two keys are one number; a double has the decimal places that it is written with."""
    if isinstance(a, float) != isinstance(b, float):
        number, other = (a, b) if isinstance(a, float) else (b, a)
        return bool(other == number if other == int(other) else other == Decimal(repr(number)))
    return bool(a == b)


def cube_of(database: Database) -> Cube:
    definition = CubeDefinition.of(
        "orders",
        base="orders",
        dimensions={"Customer": {"levels": {"name": "customers.name"}}, "Key": {"levels": {"key": "orders.customer"}}},
        measures={
            "orders": {"count": "*"},
            "amount": {"sum": "amount"},
            "named": {"lookup": "customers.name", "by": {"key": "id"}},
        },
        aggregates="none",
    )
    return Cube.of(definition, database)


@pytest.mark.slow
@settings(max_examples=examples(20), deadline=None)
@given(st.data(), st.sampled_from(sorted(TYPES)), st.sampled_from(sorted(TYPES)))
def test_no_row_is_counted_twice_and_none_finds_another_number(data: st.DataObject, source: str, target: str) -> None:
    keys = data.draw(st.lists(st.none() | TYPES[source], max_size=6))
    ids = data.draw(st.lists(TYPES[target], unique=True, max_size=6))
    names = [next((f"c{i}" for i, one in enumerate(ids) if key is not None and same(key, one)), None) for key in keys]
    tables = [
        Table("orders", columns={"customer": source, "amount": "bigint"}),
        Table("customers", columns={"id": target, "name": "varchar"}, key="id"),
    ]
    with Database.open(tables=tables, references=["orders.customer -> customers.id"]) as database:
        database.commit([
            Insert("customers", [{"id": one, "name": f"c{i}"} for i, one in enumerate(ids)]),
            Insert("orders", [{"customer": key, "amount": 1 << i} for i, key in enumerate(keys)]),
        ])  # fmt: skip
        cube = cube_of(database)
        answer = cube.query_sync(CubeQuery(measures=["orders"], levels=["name"]))
        assert dict(answer.rows) == Counter(names)
        total = cube.query_sync(CubeQuery(measures=["orders", "amount"], where={"name": {"not": ["?"]}}))
        assert total.rows == [(len(keys), (1 << len(keys)) - 1 if keys else None)]
        found = cube.query_sync(CubeQuery(measures=["named"], levels=["key"]))
        assert Counter(name for _, name in found.rows) == Counter(dict(zip(keys, names, strict=True)).values())


@pytest.fixture
def unlike() -> Any:
    """Three orders whose customer was written as a double, and three customers that are equal as doubles."""
    tables = [
        Table("orders", columns={"customer": "double", "amount": "bigint"}),
        Table("customers", columns={"id": "bigint", "name": "varchar"}, key="id"),
    ]
    with Database.open(tables=tables, references=["orders.customer -> customers.id"]) as database:
        ids = {1234567890123456789: "Ann", 1234567890123456790: "Bob", 1234567890123456799: "Cid", 5: "Dan"}
        database.commit([
            Insert("customers", [{"id": number, "name": name} for number, name in ids.items()]),
            Insert("orders", [{"customer": key, "amount": 50} for key in (1.2345678901234568e18, 5.0, None)]),
        ])  # fmt: skip
        yield database


def test_groups_members_and_the_rows_of_a_cell_agree(unlike: Database) -> None:
    cube = cube_of(unlike)
    by_name = CubeQuery(measures=["orders", "amount"], levels=["name"], totals="grand")
    expected = [("Dan", 1, 50), (None, 2, 100), (None, 3, 150)]
    assert cube.query_sync(by_name).rows == expected
    cube.aggregates.build(cube.aggregates.shape(["name"])).result()
    assert cube.query_sync(by_name).rows == expected
    assert asyncio.run(cube.members("name")) == ("Dan", None)
    with cube.drillthrough_sync(Drillthrough({"name": None}, columns=["amount"])) as rows:
        assert len(list(rows)) == 2
