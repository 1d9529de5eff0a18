"""A drillthrough with `order` has the first rows of the whole cell, on one node and over several."""

from datetime import UTC, date, datetime, time
from decimal import Decimal
from math import inf, nan
from random import Random

import pyarrow as pa
import pytest

from app_framework.olap import Drillthrough, QueryError
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import DistributionTestHelper

ASCENDING = {
    "whole": [-(2**63), 0, 9, 10],
    "price": [Decimal("-1.50"), Decimal("9.00"), Decimal("10.00")],
    "weight": [-inf, 0.1, inf],
    "word": ["", "Z", "a", "É", "\uffff", "😀"],
    "flag": [False, True],
    "day": [date(1969, 12, 31), date(2999, 1, 1)],
    "clock": [time(9), time(10)],
    "moment": [datetime(2025, 10, 26, 0, 45, tzinfo=UTC), datetime(2025, 10, 26, 1, 15, tzinfo=UTC)],
    "Size.Size.size": ["S", "M", "L", "XL"],
    "Name.Name.name": ["three", "two", "one"],
    "Down.Down.down": [3, 2, 1],
}
MODEL = {
    "derive": False,
    "dimensions": {
        "Node": ["node"],
        "Size": {"levels": {"size": {"column": "size", "order": ["S", "M"]}}},
        "Name": {
            "levels": {"name": {"column": "name", "order": {"by": "length(name) + ascii(name)", "descending": True}}}
        },
        "Down": {"levels": {"down": {"column": "down", "order": {"descending": True}}}},
    },
    "measures": {"rows": {"count": "*"}},
}


def draw_row(number):
    draw = Random(number)
    row = {name.split(".")[-1]: draw.choice([*values, None]) for name, values in ASCENDING.items()}
    return row | {"id": number, "node": "ab"[number // 20], "array": [1.0]} | ({} if number % 7 else {"weight": nan})


ROWS = [*map(draw_row, range(40))]


@pytest.fixture(scope="module")
def nodes():
    table = pa.Table.from_pylist(ROWS)
    with DistributionTestHelper() as helper:
        a = helper.data_node("a", {"facts": table[:20]}, application="app", **MODEL)
        helper.data_node("b", {"facts": table[20:]}, application="app", **MODEL)
        yield a, helper.query_node("world", {"app": ["node"]})


@pytest.mark.slow
@pytest.mark.parametrize("name", ASCENDING)
def test_rows_are_sorted_before_the_limit_with_null_and_nan_last(nodes, name):
    for node, rows in zip(nodes, (ROWS[:20], ROWS), strict=True):
        for sign, values, limit in (("", ASCENDING[name], None), ("-", ASCENDING[name][::-1], 15)):
            places = {value: place for place, value in enumerate(values)}
            expected = sorted((places.get(row[name.split(".")[-1]], inf), -row["id"]) for row in rows)[:limit]
            found = node.drillthrough(columns="id", order=[sign + name, "-id"], limit=limit)
            assert (found.columns, found.count, found.rows) == (("id",), len(rows), [(-id_,) for _, id_ in expected])


@pytest.mark.parametrize(("name", "text"), [("prize", "price"), ("array", "cannot be sorted")])
def test_a_wrong_column_is_refused_also_for_a_cell_without_rows(nodes, name, text):
    for node in nodes:
        with pytest.raises(QueryError, match=text) as refused:
            node.drillthrough({"node": "nowhere"}, order=["id", name])
        assert "order[1].by" in str(refused.value)


def test_a_cell_that_no_data_cube_holds_has_its_columns(nodes):
    found = nodes[1].drillthrough({"node": "nowhere"}, ["id", "day"], order="price")
    assert (found.columns, found.count, found.rows) == (("id", "day"), 0, [])


@pytest.mark.parametrize("name", ["size", "Size.Size.size"])
def test_the_order_does_not_reveal_a_hidden_level(nodes, name):
    for node in nodes:
        cube = node.cube.readable(ReadablePart(hide=frozenset({"size"})))
        with pytest.raises(QueryError, match=r"order\[0\]\.by"):
            node.wait(cube.drillthrough(Drillthrough(columns=["node"], order=[{"by": name}])))
