"""Whatever type the members of a distributing level have, those that are asked for are found where they are."""

from __future__ import annotations

from collections import Counter
from datetime import UTC, datetime, time, timedelta, timezone
from decimal import Decimal
from math import inf, nan
from pathlib import Path
from typing import Any

import duckdb
import pytest

from app_framework.testing import DistributionTestHelper, JoinRefusedError
from tests.examples import sample

pytestmark = pytest.mark.slow

MOMENT = datetime(2024, 6, 1, 12, tzinfo=timezone(timedelta(hours=5)))
FIRST = datetime(2024, 1, 1, tzinfo=UTC)
NAIVE = FIRST.replace(tzinfo=None)
COUNT = {"count": {"count": "*"}}
MEMBERS: dict[str, tuple[list[object], list[object]]] = {
    "double": ([nan, 0.1], [inf, None]),
    "timestamptz": ([FIRST], [MOMENT, None]),
    "hugeint": ([2**100], [-(2**100), None]),
    "ENUM('x', 'b')": (["x"], ["b", None]),
}


@pytest.mark.parametrize("kind", MEMBERS)
def test_each_member_is_asked_of_who_holds_it(distribution: DistributionTestHelper, kind: str) -> None:
    """Also not-a-number, which is no value that it is compared with, and a moment written in another zone."""
    for node, members in zip("ab", MEMBERS[kind], strict=True):
        rows = {"facts": [{"key": member, "amount": 1} for member in members]}
        columns = {"facts": {"key": kind, "amount": "integer"}}
        distribution.data_node(node, rows, columns=columns, dimensions={"key": ["key"]}, measures=COUNT, derive=False)
    world, oracle = distribution.query_node("world", applications={"app": ["key"]}), distribution.oracle()
    assert world.query(measures=["count"], levels=["key"]) == oracle.query(measures=["count"], levels=["key"])
    for member in (*MEMBERS[kind][0], *MEMBERS[kind][1]):
        for kept in (member, [member], {"not": [member]}, {"path": [[member]]}):
            where = {"key.key" if isinstance(kept, dict) and "path" in kept else "key": kept}
            assert world.query(measures=["count"], where=where) == oracle.query(measures=["count"], where=where)


@pytest.mark.parametrize("distributing", ["node", "clock"])
def test_the_end_of_the_day_is_a_member_and_not_midnight(
    distribution: DistributionTestHelper, tmp_path: Path, distributing: str
) -> None:
    """DuckDB and PostgreSQL have the time 24:00:00. Python lacks it, and Arrow calls it invalid."""
    for node, clocks in (("a", "'24:00', '10:00'"), ("b", "'00:00', NULL")):
        file = tmp_path / f"{node}.parquet"
        with duckdb.connect() as connection:
            rows = f"SELECT '{node}' AS node, unnest([{clocks}])::TIME AS clock, range AS id FROM range(1100)"
            connection.execute(f"COPY ({rows}) TO '{file}'")
        model = f"""
            database.tables.facts.source.parquet: {file}
            schemas.Shop:
              base: facts
              cubes:
                facts:
                  dimensions: {{Node: [node], Clock: [clock], Id: [id]}}
                  measures: {{count: {{count: "*"}}, last: {{max: clock}}}}
        """
        distribution.data_node(node, yaml=model, cube="facts", application="app")
    world = distribution.query_node("world", applications={"app": [distributing]})
    clocks = [time(0), time(10), "24:00:00", None]
    assert [*world.query(["count", "last"], ["clock"]).rows] == [(clock, 1100, clock) for clock in clocks]
    assert Counter(row[0] for row in world.query(["count"], ["clock", "id"]).rows) == dict.fromkeys(clocks, 1100)
    assert Counter(row[0] for row in world.drillthrough(columns=["clock"]).rows) == dict.fromkeys(clocks, 1100)
    for kept, count in (("00:00", 1), ({"from": "10:00"}, 2), ({"to": "23:59:59.999999"}, 2), ({"not": ["00:00"]}, 3)):
        assert world.query(["count"], where={"clock": kept}).value == count * 1100


def test_a_member_that_is_not_a_number_is_counted_once(distribution: DistributionTestHelper) -> None:
    """Two replicas hold it, one is asked."""
    for node in "ab":
        distribution.data_node(node, {"facts": [{"key": nan, "amount": 1.0}]}, dimensions={"key": ["key"]})
    world = distribution.query_node("world", applications={"app": ["key"]}, data_overlap=True)
    assert world.query(measures=["count"]).value == 1


def test_decimals_travel_whole(distribution: DistributionTestHelper) -> None:
    """A filter compares on every node with what was written, also where a double would have fewer digits."""
    near = [Decimal(f"0.123456789012345678{digit}") for digit in range(4)]
    columns = {"facts": {"key": "decimal(20,19)", "fine": "decimal(20,19)"}}
    levels = {"key": ["key"], "fine": ["fine"]}
    for node, members in (("a", near[:2]), ("b", near[2:])):
        rows = {"facts": [{"key": member, "fine": member} for member in members]}
        distribution.data_node(node, rows, columns=columns, dimensions=levels, measures=COUNT, derive=False)
    world = distribution.query_node("world", applications={"app": ["key"]})
    between = Decimal("0.12345678901234567815")
    for level in levels:
        for kept, count in ((near[1], 1), (between, 0), ({"from": between}, 2), ({"to": between}, 2)):
            assert world.query(measures=["count"], where={level: kept}).value == count


WIDTHS: dict[tuple[str, str], tuple[list[Any], list[Any]]] = {
    ("int32", "int64"): ([1, 2], [1, 2**40]),
    ("uint8", "smallint"): ([1, 200], [1, -5]),
    ("uint64", "int64"): ([2**63 + 5, 1], [1, -2]),
    ("float", "double"): ([1.0, 2.5], [1.0, 1e300]),
    ("decimal(10,2)", "decimal(12,4)"): ([Decimal("1.25"), Decimal(2)], [Decimal("1.25"), Decimal("3.0001")]),
    ("timestamp_s", "timestamp"): ([NAIVE], [NAIVE, NAIVE + timedelta(microseconds=5)]),
}
"""Pairs of types whose values can be equal, with members of both."""


@pytest.mark.parametrize(
    ("pair", "applications"),
    sample(len(WIDTHS) + 2, [*((pair, "xy") for pair in WIDTHS), *((pair, "xx") for pair in WIDTHS)]),
)
def test_keys_of_different_width_are_the_same_members(
    distribution: DistributionTestHelper, pair: tuple[str, str], applications: str
) -> None:
    """Between two applications and between two nodes of one; also for the measures over them."""
    both = WIDTHS[pair]
    measures = {
        **COUNT,
        "most": {"max": "key"},
        "keys": {"count_distinct": "key"},
        "first": {"first": "key", "by": "key"},
    }
    for node, kind, members, application in zip("ab", pair, both, applications, strict=True):
        rows = {"facts": [{"key": member, "node": node} for member in members]}
        columns = {"facts": {"key": kind, "node": "varchar"}}
        distribution.data_node(
            node, rows, columns=columns, dimensions={"key": ["key"], "node": ["node"]}, measures=measures, derive=False,
            application=application,
        )  # fmt: skip
    world = distribution.query_node("world", {name: ["node"] for name in applications})
    found = Counter([*both[0], *both[1]])
    by_key = [(key, count, key, 1, key) for key, count in sorted(found.items())]
    total = (None, sum(found.values()), max(found), len(found), min(found))
    assert world.query([*measures], ["key"], totals="grand").rows == [*by_key, total]
    for key, count in found.items():
        assert world.query(["count"], where={"key": key}).value == count
        assert world.query(["count"], where={"key": {"above": key}}).value == sum(
            n for k, n in found.items() if k > key
        )


def test_dates_and_times_are_different_members(distribution: DistributionTestHelper) -> None:
    """A date is not the first moment of its day, so the refusal says how to make them equal."""
    for node, kind in (("a", "date"), ("b", "timestamp")):
        columns = {"facts": {"key": kind}}
        levels = {"key": ["key"]}
        distribution.data_node(
            node, {"facts": []}, columns=columns, dimensions=levels, measures=COUNT, derive=False, application=node
        )
    with pytest.raises(
        JoinRefusedError, match=r"key: timestamp(.|\n)*key: date(.|\n)*as `CAST\(sold_at AS DATE\)` does"
    ):
        distribution.query_node("world", {"a": [], "b": []})
