"""A model gives the same results on one node and on many."""

from decimal import Decimal

import pyarrow.compute as pc
import pytest

from app_framework.olap import QueryError
from app_framework.testing import CubeTester
from tests.distribution.shop import MODEL, RATES, REGIONS, open_shop, rate, sale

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


@pytest.mark.slow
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


def of_best(values):
    return pc.divide(values, pc.max(values))


SALES = [sale(i, "abc"[i % 3], i * i % 7 or None, ("USD", "CHF", None)[i % 5 % 3], i % 4) for i in range(40)]
AFTER_MERGE = {
    "rate": {"lookup": "rates.rate", "by": {"currency": "currency", "day": "latest(since)"}},
    "converted": {"formula": "case when rate is not null then 1e0 * amount * rate end"},
    "total": {"per": ["currency", "day"], "aggregate": "sum", "of": "converted"},
    "of_best": {"python": f"{__name__}:of_best", "of": ["total"], "type": "double"},
}


@pytest.mark.promise
def test_a_query_cube_refuses_a_total_that_lacks_a_rate(distribution):
    measures = {"amount": {"sum": "amount"}, **AFTER_MERGE, "converted": {"formula": "1e0 * amount * rate"}}
    open_shop(distribution, "a", sale(1, "a"), references=[], measures=measures)
    open_shop(distribution, "b", sale(2, "b", currency="JPY"), references=[], measures=measures)
    world = distribution.query_node("a", REGIONS, cube="world")
    assert world.query(["total"], where={"region": "a"}).value == 2
    for measure in ("total", "of_best"):
        with pytest.raises(QueryError, match="rate is null for currency JPY, day 3"):
            world.query([measure])


@pytest.mark.slow
@pytest.mark.parametrize("is_own", [False, True])
def test_lookups_and_python_measures_follow_the_merge(distribution, is_own):
    plain = {"references": [], "measures": {"amount": {"sum": "amount"}}}
    whole = plain | {"measures": plain["measures"] | AFTER_MERGE}
    nodes = [
        open_shop(distribution, name, *SALES[i::3], **(plain if is_own else whole)) for i, name in enumerate("abc")
    ]
    world = distribution.query_node("a", REGIONS, cube="world", measures=AFTER_MERGE if is_own else {})
    with CubeTester.of({"sales": SALES, "rates": RATES}, **(MODEL | whole)) as one:
        query = {"measures": [*AFTER_MERGE], "levels": ["currency", "day"], "where": {"region": "b"}, "totals": "all"}
        before = world.query(**query)
        assert before == one.query(**query)
        for each in (world, one):
            each.add("rates", rate(7, since=2))
        assert (world.query(**query), world.query(**query).partial) == (one.query(**query), False)
        assert world.query(**query, version=before.versions) == before
        assert world.explain(**query)["sql"]
    if not is_own:
        nodes[2].add("rates", rate(9))
        assert "Table 'rates' differs between nodes 'a' and 'c'" in str(world.error(**query))
        assert "'rate' needs table 'rates' on the node" in str(distribution.query_node("far", REGIONS).error(**query))


@pytest.mark.slow
def test_a_lookup_that_any_node_conceals_stays_absent(distribution):
    for name, concealed in (("a", []), ("b", ["rate"])):
        open_shop(
            distribution, name, sale(1, name), measures=MODEL["measures"] | AFTER_MERGE, concealed_measures=concealed
        )
    world = distribution.query_node("a", REGIONS, cube="world")
    assert {each["name"] for each in world.discovery()["measures"]} == MODEL["measures"].keys()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("levels", "by", "is_sent"),
    [
        (["day", "currency"], "currency", True),
        (["day", "region"], "amount", True),
        (["region", "day"], "mean", True),
        (["day", "currency"], "amount", False),
    ],
)
def test_nodes_apply_a_limit_only_if_no_cell_is_lost(distribution, levels, by, is_sent):
    for i, name in enumerate("abc"):
        open_shop(distribution, name, *SALES[i::3], measures={"amount": {"sum": "amount"}, "mean": {"avg": "amount"}})
    world = distribution.query_node("world", REGIONS)
    for descending in (False, True):
        query = {"measures": ["amount", "mean"], "levels": levels, "order": [{"by": by, "descending": descending}]}
        assert world.query(**query, limit=2, offset=1).rows == world.query(**query).rows[1:3]
        assert all(each["rows"] <= 3 for each in world.plan(**query, limit=2, offset=1).nodes.values()) == is_sent
