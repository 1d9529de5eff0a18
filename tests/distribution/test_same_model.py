"""A model gives the same answers on one node and on many."""

from decimal import Decimal

import pytest

from app_framework.testing import CubeTester

KINDS = [
    "sum",
    "avg",
    "min",
    "max",
    "median",
    "variance",
    "count_distinct",
    "square_sum",
    "long",
    "single_value",
    "product",
]
AMOUNTS = {kind: {kind: "amount"} for kind in KINDS} | {
    "twice": {"formula": '"sum" * 2'},
    "latest": {"last": "amount", "by": "day"},
}


def as_floats(answer):
    return [None if value is None else float(value) for row in answer.rows for value in row]


@pytest.mark.parametrize("kinds", [(int, Decimal), (int, float), (float, Decimal)])
def test_whole_and_fractional_amounts_add_up(distribution, kinds):
    model = {"derive": False, "dimensions": {"R": ["region"]}, "measures": AMOUNTS}
    rows = []
    for region, (kind, amounts) in enumerate(zip(kinds, [("10", "-3", "4"), ("2.25", "10.00")], strict=True)):
        own = [{"region": region, "day": 5 * region + i, "amount": kind(each)} for i, each in enumerate(amounts)]
        distribution.data_node(f"n{region}", {"sales": own}, **model)
        rows += [{**row, "amount": float(row["amount"])} for row in own]
    world = distribution.query_node("world", {"app": ["region"]})
    with CubeTester.of({"sales": rows}, **model) as one:
        for where in ({}, {"region": 0}):
            query = {"levels": ["region"], "where": where, "totals": "grand", "define": {"own": {"sum": "amount"}}}
            found, expected = (as_floats(each.query([*AMOUNTS, "own"], **query)) for each in (world, one))
            assert found == pytest.approx(expected)


def test_a_measure_filters_a_level_from_a_measure(distribution):
    rows = [{"region": i % 2, "customer": i * i % 11, "day": i % 3, "amount": i % 7} for i in range(30)]
    model = {"derive": False, "measures": AMOUNTS | {"orders": {"count": "*"}}}
    plain = {"R": ["region"], "C": ["customer"], "D": ["day"]}
    visits = {"Frequency": {"levels": {"visits": {"per": ["customer"], "of": "orders"}}}}
    for region in (0, 1):
        distribution.data_node(f"n{region}", {"sales": rows[region::2]}, dimensions=plain, **model)
    world = distribution.query_node("world", {"app": ["region"]}, dimensions=visits)
    either = [{"day": 1, "visits": {"not": [5]}}, {"day": 2, "visits": 5}]
    define = {f"{name} of some": {"filter": name, "any": either} for name in [*KINDS, "orders"]}
    with CubeTester.of({"sales": rows}, dimensions=plain | visits, **model) as one:
        query = {"measures": ["avg", *define], "levels": ["region"], "define": define, "totals": "grand"}
        assert world.query(**query) == one.query(**query)
