"""A cube whose levels have orders of their own."""

from __future__ import annotations

from collections.abc import Mapping

from app_framework.database import Database
from app_framework.olap import Cube, CubeDefinition


def cube(database: Database, *levels: Mapping[str, object], slicing: bool = False) -> Cube:
    """Return a cube with one hierarchy of these levels."""
    hierarchy = {"levels": list(levels), "slicing": slicing}
    measures = {"rows": {"count": "*"}, "amount": {"sum": "amount"}}
    return Cube.of(CubeDefinition.of("c", base="orders", dimensions={"Month": hierarchy}, measures=measures), database)


def month(order: object) -> Mapping[str, object]:
    return {"month": {"column": "name", "order": order}}


CHOICES: list[tuple[object, list[str | None]]] = [
    (["Mar", "Feb", "Apr"], ["Mar", "Apr", "Dec", "Jan", None]),
    ({"by": "number"}, ["Jan", "Mar", "Apr", "Dec", None]),
    ({"by": "-number"}, ["Dec", "Apr", "Mar", "Jan", None]),
    ({"by": "number % 4", "descending": True}, ["Mar", "Jan", "Apr", "Dec", None]),
    ({"by": "quarter"}, ["Jan", "Mar", "Apr", "Dec", None]),
    ({"descending": True}, ["Mar", "Jan", "Dec", "Apr", None]),
    ([], ["Apr", "Dec", "Jan", "Mar", None]),
    ({}, ["Apr", "Dec", "Jan", "Mar", None]),
]
