"""Generated sales, and queries with one calculation over another."""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from itertools import product
from typing import Any

import pyarrow

from tests.olap import oracle_along_time as oracle
from tests.olap.oracle import mean, total
from tests.olap.oracle_along_time import TIME, Measure, Period, Row

COLUMNS = {
    "sales": {
        "day": "date", "region": "varchar", "shop": "bigint", "item": "varchar", "who": "varchar", "n": "bigint",
        "pnl": "double[]",
    },
    "targets": {"of_shop": "bigint", "target": "bigint"},
}  # fmt: skip
TARGETS = [{"of_shop": 1, "target": 10}, {"of_shop": 2, "target": 20}, {"of_shop": 4, "target": None}]
SHOP, ITEM = ["region", "shop"], ["item"]
DIMENSIONS: dict[str, object] = {"Time": {"date": "day", "levels": [*TIME]}, "Shop": SHOP, "Item": ITEM}
LEVELS: dict[str, Callable[[Row], Any]] = {
    **TIME,
    **{name: lambda row, name=name: row[name] for name in (*SHOP, *ITEM)},
}  # type: ignore[misc]


def sales(seed: int) -> list[dict[str, Any]]:
    """Return rows with gaps: no shop sells in March, cups and shop 2 vanish, shop 4 counts on days of its own."""
    draw, rows = random.Random(seed), list[dict[str, Any]]()
    months = [(2023, 11), (2023, 12), (2024, 1), (2024, 2), (2024, 4), (2024, 5)]
    for shop, region, days in [(1, "N", [1, 15, 28]), (2, "N", [1, 15, 28]), (3, "S", [3, 17, 28]), (4, None, [9])]:
        for month, day, item in product(months, days, ["tea", "cup", None]):
            gone = (item == "cup" and month > (2024, 1)) or (shop == 2 and month > (2024, 2))
            if not gone and draw.random() < 0.55:
                n = draw.choice([None, 1, 2, 3, 5, -2, 8])
                rows.append({
                    "day": date(*month, day), "region": region, "shop": shop, "item": item,
                    "who": draw.choice(["ann", "bob", "cid", None]), "n": n, "pnl": [1.0, float(n or 0), None],
                })  # fmt: skip
    some = {"region": "N", "shop": 1, "item": "tea", "pnl": None}
    without_date = {**some, "day": None, "who": "ann", "n": 100}
    without_value = {**some, "day": date(2024, 5, 30), "who": None, "n": None}  # nobody has a value on this day
    return [*rows, without_date, without_value]


AGGREGATIONS: dict[str, tuple[Mapping[str, object], Measure]] = {
    "units": ({"sum": "n"}, oracle.aggregation(total, "n")),
    "lines": ({"count": "n"}, oracle.aggregation(len, "n", counts=True)),
    "users": ({"count_distinct": "who"}, oracle.aggregation(lambda seen: len({*seen}), "who", counts=True)),
    "middle": ({"avg": "n"}, oracle.aggregation(mean, "n")),
    "each": (
        {"formula": "units / users"},
        oracle.formula(lambda n, users: n / users if n is not None and users else None, "units", "users"),
    ),
}


def largest(found: list[Any]) -> Any:
    return max(found, default=None)


def last_days(count: int) -> Callable[[date, date], bool]:
    return lambda mine, other: mine - timedelta(count) < other <= mine


def last_months(count: int) -> Callable[[date, date], bool]:
    return lambda mine, other: Period(count).before(mine) < other <= mine


def doubled(numbers: pyarrow.Array) -> list[float | None]:
    return [None if number is None else float(number) * 2 for number in numbers.to_pylist()]


Word = Callable[[str], tuple[Mapping[str, object], Measure]]
"""A calculated measure over another one: how a model writes it, and what it is in plain Python."""
WORDS: dict[str, Word] = {
    "formula": lambda of: (
        {"formula": f'coalesce("{of}", 0) + 1'},
        oracle.formula(lambda value: (value or 0) + 1, of),
    ),
    "python": lambda of: (
        {"python": doubled, "of": [of], "type": "double"},
        oracle.function(lambda value: None if value is None else value * 2.0, of),
    ),
    "lookup": lambda _: (
        {"lookup": "targets.target", "by": {"shop": "of_shop"}},
        Measure(
            lambda _, cell: {row["of_shop"]: row["target"] for row in TARGETS}.get(cell.members.get("shop")),
            found_by=("shop",),
        ),
    ),
    "filter": lambda of: (
        {"filter": of, "where": {"item": ["tea", "cup"]}},
        oracle.filtered(of, {"item": ["tea", "cup"]}),
    ),
    "filter on time": lambda of: (
        {"filter": of, "where": {"year": 2024}},
        oracle.filtered(of, {"year": 2024}),
    ),
    "at": lambda of: ({"at": of, "members": {"item": "tea"}}, oracle.at(of, {"item": "tea"}, ["item"])),
    "at a time": lambda of: (
        {"at": of, "members": {"year": 2024, "month": 1}},
        oracle.at(of, {"year": 2024, "month": 1}, TIME),
    ),
    "total": lambda of: ({"total": of, "hierarchy": "Shop"}, oracle.ancestor(of, SHOP)),
    "total of time": lambda of: ({"total": of, "hierarchy": "Time"}, oracle.ancestor(of, [*TIME])),
    "share": lambda of: ({"share": of, "hierarchy": "Item"}, oracle.ancestor(of, ["item"], share=True)),
    "parent_value": lambda of: (
        {"parent_value": of, "hierarchy": "Shop"},
        oracle.ancestor(of, SHOP, parent=True),
    ),
    "parent_share": lambda of: (
        {"parent_share": of, "hierarchy": "Shop"},
        oracle.ancestor(of, SHOP, parent=True, share=True),
    ),
    "rank": lambda of: ({"rank": of, "hierarchy": "Shop"}, oracle.rank(of, SHOP)),
    "siblings": lambda of: (
        {"siblings": of, "hierarchy": "Item", "aggregate": "max"},
        oracle.siblings(of, ["item"], largest),
    ),
    "per": lambda of: ({"per": ["shop"], "aggregate": "sum", "of": of}, oracle.per(of, ["shop"], total)),
    "max_member": lambda of: ({"max_member": of, "level": "shop"}, oracle.extreme_member(of, "shop", largest=True)),
    "min_member": lambda of: ({"min_member": of, "level": "shop"}, oracle.extreme_member(of, "shop", largest=False)),
    "shift": lambda of: ({"shift": of, "level": "month"}, oracle.shift(of, "month")),
    "shift to the next date": lambda of: (
        {"shift": of, "level": "date", "offset": -1},
        oracle.shift(of, "date", -1),
    ),
    "strict shift": lambda of: (
        {"shift": of, "level": "month", "strict": True},
        oracle.shift(of, "month", strict=True),
    ),
    "shift with hierarchy": lambda of: ({"shift": of, "hierarchy": "Time"}, oracle.shift(of, None)),
    "cumulative": lambda of: ({"cumulative": of, "level": "date"}, oracle.cumulative(of, "date")),
    "cumulative of a year": lambda of: (
        {"cumulative": of, "level": "month", "partition": "year"},
        oracle.cumulative(of, "month", partition="year"),
    ),
    "cumulative with aggregate": lambda of: (
        {"cumulative": of, "level": "date", "aggregate": "max"},
        oracle.cumulative(of, "date", aggregate=largest),
    ),
    "cumulative of members": lambda of: (
        {"cumulative": of, "level": "month", "aggregate": "avg", "window": [-1, 0]},
        oracle.cumulative(of, "month", (-1, 0), mean),
    ),
    "cumulative of days": lambda of: (
        {"cumulative": of, "level": "date", "window": "P7D"},
        oracle.cumulative(of, "date", last_days(7)),
    ),
    "cumulative of days with aggregate": lambda of: (
        {"cumulative": of, "level": "date", "window": "P1M", "aggregate": "avg"},
        oracle.cumulative(of, "date", last_months(1), mean),
    ),
    "cumulative of months": lambda of: (
        {"cumulative": of, "level": "month", "window": "P2M"},
        oracle.cumulative(of, "month", last_months(2)),
    ),
    "date_shift": lambda of: (
        {"date_shift": of, "level": "date", "by": "P1M"},
        oracle.date_shift(of, "date", Period(1)),
    ),
    "date_shift by days": lambda of: (
        {"date_shift": of, "level": "date", "by": "-P7D"},
        oracle.date_shift(of, "date", Period(days=-7)),
    ),
    "date_shift of months": lambda of: (
        {"date_shift": of, "level": "month", "by": "P1M"},
        oracle.date_shift(of, "month", Period(1)),
    ),
    "closing": lambda of: ({"closing": of, "level": "date"}, oracle.closing(of, "date")),
    "opening": lambda of: ({"opening": of, "level": "date"}, oracle.closing(of, "date", before=True)),
    "closing of months": lambda of: ({"closing": of, "level": "month"}, oracle.closing(of, "month")),
    "closing with per": lambda of: (
        {"closing": of, "level": "date", "per": ["shop"]},
        oracle.closing(of, "date", ["shop"]),
    ),
}


def same(mine: Any, theirs: Any) -> bool:
    numbers = isinstance(mine, float | int) and isinstance(theirs, float | int)
    return math.isclose(mine, theirs, rel_tol=1e-9, abs_tol=1e-9) if numbers else mine == theirs


@dataclass(frozen=True)
class Question:
    """A query to a cube."""

    levels: list[str]
    where: Mapping[str, Any]
    totals: str


TIMES: list[list[str]] = [["year"], ["year", "month"], ["year", "quarter", "month"], ["year", "month", "date"], []]
FILTERS_ON_TIME: list[Mapping[str, Any]] = [
    {"year": 2024},
    {"year": 2023},
    {"quarter": 2},
    {"year": 2024, "month": [2, 4]},
    {"date": {"from": "2023-12-10", "to": "2024-04-20"}},
    {"date": {"from": "2024-01-16"}},
    {"date": {"to": "2024-04-16"}},
]
OTHER_FILTERS: list[Mapping[str, Any]] = [
    {"region": "N"},
    {"shop": [1, 4]},
    {"item": {"not": ["tea"]}},
    {"region": "N", "item": ["cup", "tea"]},
]
NO_FILTER: list[Mapping[str, Any]] = [{}]


def draw(
    chance: random.Random,
    times: Sequence[Mapping[str, Any]] = (*NO_FILTER, *FILTERS_ON_TIME),
    others: Sequence[Mapping[str, Any]] = (*NO_FILTER, *OTHER_FILTERS),
    totals: Sequence[str] = ("none", "grand", "all"),
) -> Question:
    """Return a query with some of these filters and totals."""
    time, other = chance.choice(TIMES), chance.choice([[], ["item"], ["shop"], SHOP])
    levels = [*time, *other] if chance.random() < 0.5 else [*other, *time]
    return Question(levels, {**chance.choice(times), **chance.choice(others)}, chance.choice(totals))


OF_ONE_NODE = ("lookup", "python")
"""The words that query cubes do not have."""
