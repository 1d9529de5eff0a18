"""Aggregations that a user has defined, and cubes with them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from app_framework.database import Database, Insert, Table
from app_framework.olap import (
    AGGREGATIONS,
    Aggregation,
    Argument,
    Cube,
    PartialState,
    StatePart,
    build_cubes,
    read_model,
)


def _norm(arguments: Sequence[Argument], _: Sequence[float]) -> str:
    return f"sqrt(sum(CAST({arguments[0].sql} AS DOUBLE) ** 2))"


def _squares(arguments: Sequence[Argument], _: Sequence[float]) -> PartialState:
    squares = f"sum(CAST({arguments[0].sql} AS DOUBLE) ** 2)"
    return PartialState((StatePart("squares", squares, "sum({0}){where}"),), "sqrt({0})")


NORM = Aggregation(
    "norm",
    "mergeable",
    ("squares",),
    "numbers",
    AGGREGATIONS["avg"].result,
    _norm,
    state=_squares,
    in_row_formulas=True,
)
MODE = Aggregation("mode", "detail-shipping", (), "anything", lambda kind: kind, lambda a, _: f"mode({a[0].sql})")
SCHEMAS: dict[str, Any] = {
    "Sales": {
        "base": "sales",
        "cubes": {
            "sales": {
                "dimensions": {"Shop": ["shop"], "Item": ["item"]},
                "measures": {
                    "size": {"norm": "amount"},
                    "usual": {"mode": "amount"},
                    "of_a": {"filter": "size", "where": {"item": "a"}},
                },
            }
        },
    }
}


def cube_of(database: Database) -> Cube:
    known = AGGREGATIONS.plus(NORM, MODE)
    return build_cubes(read_model(SCHEMAS, {}, known).cubes, database, aggregations=known)[0]


def opened(rows: Sequence[dict[str, Any]]) -> Database:
    database = Database.open(tables=[Table("sales", columns={"shop": "int", "item": "varchar", "amount": "int"})])
    if rows:
        database.commit([Insert("sales", rows)])
    return database
