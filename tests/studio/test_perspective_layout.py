"""Layouts of Perspective, which links and programs of earlier versions hold, as queries."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date

import pytest

from app_framework.database import Database, Table
from app_framework.olap import Cube, CubeDefinition
from app_framework.studio.perspective_layout import LayoutError, read_queries

COLUMNS = {"item": "text", "size": "int", "day": "date", "at": "timestamp", "zoned": "timestamptz"}


@pytest.fixture(scope="module")
def cube() -> Mapping[str, object]:
    dimensions = {name: {"levels": {name: name}} for name in COLUMNS}
    definition = CubeDefinition.of("sales", base="sales", dimensions=dimensions, measures={"lines": {"count": "*"}})
    with Database.open(tables=[Table("sales", columns=COLUMNS)]) as database:
        return Cube.of(definition, database).discovery()


@pytest.mark.parametrize(
    ("filters", "where"),
    [
        ([["size", "==", "7"]], {"size": 7}),
        ([["size", ">=", "2"], ["size", "<=", "5"]], {"size": {"from": 2, "to": 5}}),
        ([["size", "in", ["1", "2", "3"]], ["size", "!=", "2"]], {"size": [1, 3]}),
        ([["item", "begins with", "c"]], {"item": {"prefix": "c"}}),
        ([["item", "is null"]], {"item": None}),
        ([["item", "is not null"]], {"item": {"not": [None]}}),
        ([["item", "==", None]], {}),
        ([["day", ">=", 1738368000000]], {"day": {"from": date(2025, 2, 1)}}),
        ([["at", "==", 1738369800000]], {"at": "2025-02-01T00:30:00"}),
        ([["zoned", "==", "2025-02-01T00:30:00"]], {"zoned": "2025-02-01T00:30:00Z"}),
    ],
)
def test_filters_have_members_of_the_type_of_their_level(
    cube: Mapping[str, object], filters: list[object], where: Mapping[str, object]
) -> None:
    (query,) = read_queries(cube, {"columns": ["lines"], "filter": filters})
    assert query.to_dict().get("where", {}) == where


@pytest.mark.parametrize(
    ("layout", "text"),
    [
        ({"columns": ["lins"]}, "Did you mean: lines"),
        ({"columns": ["lines"], "group_by": ["lines"]}, "is a measure"),
        ({"columns": ["lines"], "group_by": ["item"], "split_by": ["item"]}, "at once"),
        ({"columns": ["lines"], "filter": [["size", "==", "seven"]]}, "is not a number"),
        (
            {"columns": ["lines"], "filter": [["size", "==", "1"], ["item", "==", "a"]], "filter_op": "or"},
            "hold together",
        ),
        ({"columns": ["lines"], "expressions": {"a": "1"}}, "Formulas belong to the cube"),
        ({"columns": ["lines"], "sort": [["lines", "sideways"]]}, "A sort is"),
        ({"columns": ["lines"], "group_rollup_mode": "most"}, "rollup, flat or total"),
        ({"columns": 5}, "`columns` is a list, not 5"),
        ({"columns": ["lines"], "group_by": "item"}, "`group_by` is a list, not 'item'"),
        ({"columns": ["lines"], "sort": [["lines"]]}, "An entry of `sort` has the form"),
        ({"columns": ["lines"], "filter": [["item", 5, "a"]]}, "An entry of `filter` has the form"),
        ({"columns": ["lines"], "filter": [["day", ">=", 1e300]]}, "is not a time"),
        ({"columns": ["lines"], "filter": [["item", ">=", "a"], ["item", ">=", 5]]}, "do not go together"),
    ],
)
def test_a_layout_that_no_query_can_serve_is_refused(
    cube: Mapping[str, object], layout: Mapping[str, object], text: str
) -> None:
    with pytest.raises(LayoutError, match=text):
        read_queries(cube, layout)
