"""Every calculated measure equals plain Python, in every pair of a word with something else.

This is each kind of filter and total, several nodes, aggregates, and every other word inside it.
"""

from __future__ import annotations

import math
import random
import statistics
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from itertools import product
from typing import Any

import pyarrow
import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.engine.engine_pool import EnginePool
from app_framework.olap import Cube, CubeDefinition, CubeQuery
from app_framework.olap.model.language import FORMS
from app_framework.testing import DistributionTestHelper
from tests.examples import sample
from tests.olap import oracle_along_time as oracle
from tests.olap.oracle import element_wise, mean, quantile, total, within
from tests.olap.oracle_along_time import TIME, Measure, Oracle, Period, Row

pytestmark = pytest.mark.xdist_group("measure_pairs")  # so that one process starts the nodes, once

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


PNL = {"sum": "pnl"}, oracle.aggregation(lambda arrays: element_wise(total, arrays), "pnl")


def largest(found: list[Any]) -> Any:
    return max(found, default=None)


def deviation(found: list[Any]) -> float | None:
    return statistics.stdev(found) if len(found) > 1 else None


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
        Measure(lambda _, cell: {row["of_shop"]: row["target"] for row in TARGETS}.get(cell.members.get("shop"))),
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
OVER_ARRAYS: dict[str, Word] = {
    "array_sum": lambda of: ({"array_sum": of}, oracle.formula(lambda array: within(total, array), of)),
    "array_stddev": lambda of: ({"array_stddev": of}, oracle.formula(lambda array: within(deviation, array), of)),
    "array_avg": lambda of: ({"array_avg": of}, oracle.formula(lambda array: within(mean, array), of)),
    "array_min": lambda of: (
        {"array_min": of},
        oracle.formula(lambda array: within(lambda found: min(found, default=None), array), of),
    ),
    "array_max": lambda of: ({"array_max": of}, oracle.formula(lambda array: within(largest, array), of)),
    "array_length": lambda of: ({"array_length": of}, oracle.formula(lambda array: array and len(array), of)),
    "array_element": lambda of: (
        {"array_element": of, "position": -2},
        oracle.formula(lambda array: array and array[-2], of),
    ),
    "array_quantile": lambda of: (
        {"array_quantile": of, "q": 0.25},
        oracle.formula(lambda array: within(lambda found: quantile(found, 0.25), array), of),
    ),
    "array_lowest": lambda of: (
        {"array_lowest": of, "n": 1},
        oracle.formula(lambda array: within(sorted, array) and within(sorted, array)[:1], of),
    ),
    "array_scale": lambda of: (
        {"array_scale": of, "by": "lines"},
        oracle.formula(lambda array, by: array and [each and each * by for each in array], of, "lines"),
    ),
}
OF_ARRAYS = [
    word
    for word in WORDS
    if word.startswith(("filter", "at", "total", "parent_value", "shift", "date_shift", "closing"))
]
"""The words whose value is an array if the measure inside is one."""


def same(mine: Any, theirs: Any) -> bool:
    numbers = isinstance(mine, float | int) and isinstance(theirs, float | int)
    return math.isclose(mine, theirs, rel_tol=1e-9, abs_tol=1e-9) if numbers else mine == theirs


@dataclass(frozen=True)
class Question:
    """A question to a cube."""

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
    """Return a question with some of these filters and totals."""
    time, other = chance.choice(TIMES), chance.choice([[], ["item"], ["shop"], SHOP])
    levels = [*time, *other] if chance.random() < 0.5 else [*other, *time]
    return Question(levels, {**chance.choice(times), **chance.choice(others)}, chance.choice(totals))


SITUATIONS: dict[str, Callable[[random.Random], Question]] = {
    "filter on time": lambda chance: draw(chance, times=FILTERS_ON_TIME),
    "filter elsewhere": lambda chance: draw(chance, others=OTHER_FILTERS),
    "subtotal": lambda chance: draw(chance, totals=["all"]),
    "grand total": lambda chance: draw(chance, totals=["grand"]),
    "two nodes": draw,
    "aggregates": draw,
}
OF_ONE_NODE = ("lookup", "python")
"""The words that query cubes do not have."""
INSIDE = [
    "formula", "python", "lookup", "filter", "at", "at a time", "total", "share", "parent_value", "parent_share",
    "rank", "siblings", "per", "max_member", "min_member", "shift", "strict shift", "cumulative",
    "cumulative with aggregate", "cumulative of days", "date_shift", "closing", "closing with per", "opening",
]  # fmt: skip
"""The words that stand inside all others: one for each calculation, and for each of its meanings along time."""
PAIRS = {
    word: [
        *(situation for situation in SITUATIONS if situation != "two nodes" or word not in OF_ONE_NODE),
        *(f"{inner} inside" for inner in (INSIDE if word in WORDS else OF_ARRAYS) if word != "lookup"),
    ]
    for word in (*WORDS, *OVER_ARRAYS)
}
"""Everything that each word is tested with."""


class Cubes:
    """The same rows in one cube, in one with aggregates, over two nodes, and in plain Python."""

    def __init__(self, database: Database, distribution: DistributionTestHelper) -> None:
        known = {**AGGREGATIONS, "pnl": PNL}
        for word, build in WORDS.items():
            known |= {f"{word} of {of}": build(of) for of in AGGREGATIONS}
            known |= {f"{word} of pnl": build("pnl")} if word in OF_ARRAYS else {}
            known |= {f"python of {word} of units": WORDS["python"](f"{word} of units")}  # not for `define`
        known |= {f"{word} of pnl": build("pnl") for word, build in OVER_ARRAYS.items()}
        rows, measures = sales(1), {name: definition for name, (definition, _) in known.items()}
        self.oracle = Oracle(rows, LEVELS, {name: measure for name, (_, measure) in known.items()})
        database.commit([Insert("sales", rows), Insert("targets", TARGETS)])
        definition = CubeDefinition.of(
            "sales", base="sales", dimensions=DIMENSIONS, measures=measures, aggregates="none"
        )
        self.aggregated = Cube.of(definition, database)
        self.cube = Cube(self.aggregated.model, database, bitmaps_from=0)  # large tables are counted in bitmaps
        store = self.aggregated.aggregates
        store.build(store.shape(LEVELS)).result()
        distributed = {name: measures[name] for name in measures if not name.startswith(OF_ONE_NODE)}
        for node in ("north", "others"):
            part = [row for row in rows if (row["region"] == "N") == (node == "north")]
            tables = {"sales": part, "targets": TARGETS}
            distribution.data_node(
                node, tables, dimensions=DIMENSIONS, measures=distributed, derive=False, columns=COLUMNS
            )
        self.world = distribution.query_node("world", {"app": ["region"]})

    def differences(
        self, situation: str, question: Question, measures: Mapping[str, Mapping[str, object]]
    ) -> list[str]:
        """Return where an answer is not that of the oracle. `measures` has the definition of those that are new."""
        levels, totals = question.levels, question.totals
        asked = CubeQuery(
            measures=[*measures],
            levels=levels,
            where=question.where,
            totals=totals,  # type: ignore[arg-type]
            define={name: definition for name, definition in measures.items() if definition},
        )
        if situation == "two nodes":
            answer = self.world.ask(asked).cells
        else:
            answer = (self.aggregated if situation == "aggregates" else self.cube).query_sync(asked)
        expected = self.oracle.answer([*measures], levels, question.where, totals)
        found = {}
        for row, grouping in zip(answer.rows, answer.grouping, strict=True):
            shown = len(levels) - grouping.bit_count()
            found[shown, *row[:shown]] = row[len(levels) :]
        assert found.keys() == expected.keys(), question
        return [
            f"{name} at {cell}: {found[cell][i]} instead of {expected[cell][i]}, {question}"
            for cell in expected
            for i, name in enumerate(measures)
            if not same(found[cell][i], expected[cell][i])
        ]


@pytest.fixture(scope="module")
def cubes(_spare_engines: EnginePool) -> Iterator[Cubes]:
    tables = [Table(name, columns=columns) for name, columns in COLUMNS.items()]
    with Database.open(tables=tables) as database, DistributionTestHelper(engines=_spare_engines) as distribution:
        yield Cubes(database, distribution)


def test_every_word_of_the_language_has_its_pairs() -> None:
    """A new calculation needs a line in `WORDS`."""
    written = {word: build("units")[0] for word, build in (WORDS | OVER_ARRAYS).items()}
    assert {*FORMS} <= {key for definition in written.values() for key in definition}
    assert {next(iter(written[word])) for word in WORDS} == {next(iter(written[word])) for word in INSIDE}


@pytest.mark.slow
@pytest.mark.parametrize("asked", sample(1, ["some", "all"]))
@pytest.mark.parametrize("word", PAIRS)
def test_a_word_equals_plain_python_in_every_pair(cubes: Cubes, word: str, asked: str) -> None:
    """If only some are asked, each situation has the word over two aggregations, which take turns.

    Words over arrays, and other meanings of a word, such as "cumulative of months", then have every third word inside.
    """
    chance, differences, tested = random.Random(word), list[str](), list[str]()
    build, of = (WORDS[word], [*AGGREGATIONS]) if word in WORDS else (OVER_ARRAYS[word], ["pnl"])
    pairs, count = PAIRS[word], 2 if asked == "some" else len(of)
    if asked == "some" and (word in OVER_ARRAYS or word not in FORMS):
        pairs = [pair for i, pair in enumerate(pairs) if pair in SITUATIONS or (i + [*PAIRS].index(word)) % 3 == 0]
    for turn, situation in enumerate(SITUATIONS):
        question = SITUATIONS[situation](chance)
        if situation in pairs:
            over = [of[(turn * count + i) % len(of)] for i in range(count)]
            differences += cubes.differences(situation, question, {f"{word} of {one}": {} for one in over})
            tested.append(situation)
    inside = [pair.removesuffix(" inside") for pair in pairs if pair.endswith(" inside")]
    for i in range(0, len(inside), 4):
        new = {}
        for inner in inside[i : i + 4]:
            name = f"{word} of {inner} of {of[0]}"
            definition, cubes.oracle.measures[name] = build(f"{inner} of {of[0]}")
            new[name] = {} if word == "python" else definition
            tested.append(f"{inner} inside")
        # At a fixed month, measures along time may look past a filter that hides this month from all others.
        fixed = "at a time" in (word, *inside[i : i + 4])
        differences += cubes.differences("inside", draw(chance, NO_FILTER) if fixed else draw(chance), new)
    assert not differences, "\n".join(differences)
    assert tested == pairs
