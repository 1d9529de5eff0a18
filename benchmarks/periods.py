"""Measures along time, by the cube against the plain measure at the same levels.

All queries run in the measuring process.
"""

from __future__ import annotations

import contextlib
import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence

from app_framework.olap import Cube, CubeDefinition, CubeQuery
from benchmarks.comparison import Case, Side, Target
from benchmarks.facts import Ground

CHANNELS = ("partner", "phone", "shop", "web")
PAYMENTS = ("card", "cash", "invoice", "transfer", "voucher", "wallet")
CELLS_MAX = 100_000
ASKED_BEFORE = 3

DIMENSIONS = {
    "Time": {"date": "day", "levels": ["year", "month", "date"]},
    "Product": ["product"],
    "Channel": ["channel"],
    "Payment": ["payment"],
}
MEASURES = {
    "quantity": {"sum": "quantity"},
    "revenue": {"sum": "revenue"},
    "customers": {"count_distinct": "customer"},
    "closing": {"closing": "quantity", "level": "date"},
    "active": {"cumulative": "customers", "level": "date", "window": "P30D"},
    "year_before": {"date_shift": "revenue", "level": "date", "by": "P1Y"},
}


@contextlib.contextmanager
def along_time(ground: Ground) -> Iterator[Sequence[Case]]:
    """Everything in this process. Each query has filters that were hardly asked before, so no cached result helps."""
    months = ["year", "month"]
    items = ["year", "month", "product"]
    days = ["date"]
    facts, covered = (
        Cube.of(
            CubeDefinition.of(name, base="sales", dimensions=DIMENSIONS, measures=MEASURES, aggregates=aggregates),
            ground.database,
        )
        for name, aggregates in (("by rows", "none"), ("by aggregates", "auto"))
    )
    sides = {
        "closing": (_side(facts, "closing", items), _side(facts, "quantity", items)),
        "active": (_side(facts, "active", days), _side(facts, "customers", days)),
        "active-months": (_side(facts, "active", months), _side(facts, "customers", months)),
        "earlier": (_side(facts, "year_before", months), _side(facts, "revenue", months)),
        "earlier-kept": (_side(covered, "year_before", months), _side(covered, "revenue", months)),
    }
    _let_choose(covered, *sides["earlier-kept"])
    for pair in sides.values():
        for side in pair:
            side()
    yield [
        _case("closing", "Closing stock by month and product", sides, "a plain sum", Target(1.5)),
        _case(
            "active", "Distinct customers of the last 30 days, by day", sides, "distinct customers by day", Target(1.5)
        ),
        _case("active-months", "… by month", sides, "distinct customers by month", Target(5.0)),
        _case("earlier", "Last year's revenue, by month", sides, "a plain sum", Target(4.0)),
        _case("earlier-kept", "… from an aggregate", sides, "a plain sum from the same aggregate", None),
    ]


def _case(name: str, title: str, sides: Mapping[str, tuple[Side, Side]], plain: str, target: Target | None) -> Case:
    ours, theirs = sides[name]
    return Case(name, title, ours, {plain: theirs}, target)


def _side(cube: Cube, measure: str, levels: Sequence[str]) -> Side:
    def asked_ms() -> float:
        query = CubeQuery(
            measures=[measure],
            levels=list(levels),
            where=_most_rows(),
            limit=CELLS_MAX,
        )
        started = time.perf_counter()
        cube.query_sync(query)
        return (time.perf_counter() - started) * 1000

    return asked_ms


def _most_rows() -> Mapping[str, object]:
    """Return filters that leave most facts, and are no filters on time."""
    return {"channel": random.sample(CHANNELS, 3), "payment": random.sample(PAYMENTS, 5)}


def _let_choose(cube: Cube, *sides: Callable[[], float]) -> None:
    """Ask a few times, and let the cube keep what it then finds worth it."""
    for _ in range(ASKED_BEFORE):
        for side in sides:
            side()
    cube.aggregates.choose().result()
