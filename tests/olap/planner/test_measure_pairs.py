"""Every calculated measure equals plain Python, in every pair of a word with something else.

This is each kind of filter and total, several nodes, aggregates, and every other word inside it.
"""

from __future__ import annotations

import random
import statistics
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from typing import Any

import pytest

from app_framework.database import Database, Insert, Table
from app_framework.database.engine.engine_pool import EnginePool
from app_framework.distribution.query_cube import ReadableQueryCube
from app_framework.olap import CellSet, Cube, CubeDefinition, CubeQuery
from app_framework.olap.access.restricted_cube import ReadableCube
from app_framework.olap.model.language import FORMS
from app_framework.security.cube_rules import ReadablePart
from app_framework.testing import DistributionTestHelper
from app_framework.testing.nodes.distribution_nodes import RunningQuestion
from tests.examples import sample
from tests.olap import oracle_along_time as oracle
from tests.olap.oracle import element_wise, mean, quantile, total, within
from tests.olap.oracle_along_time import Oracle
from tests.olap.planner.measure_pairs import (
    AGGREGATIONS,
    COLUMNS,
    DIMENSIONS,
    FILTERS_ON_TIME,
    LEVELS,
    NO_FILTER,
    OF_ONE_NODE,
    OTHER_FILTERS,
    TARGETS,
    WORDS,
    Question,
    Word,
    draw,
    largest,
    sales,
    same,
)

pytestmark = pytest.mark.xdist_group("measure_pairs")  # so that one process starts the nodes, once


PNL = {"sum": "pnl"}, oracle.aggregation(lambda arrays: element_wise(total, arrays), "pnl")


def deviation(found: list[Any]) -> float | None:
    return statistics.stdev(found) if len(found) > 1 else None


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


SITUATIONS: dict[str, Callable[[random.Random], Question]] = {
    "filter on time": lambda chance: draw(chance, times=FILTERS_ON_TIME),
    "filter elsewhere": lambda chance: draw(chance, others=OTHER_FILTERS),
    "subtotal": lambda chance: draw(chance, totals=["all"]),
    "grand total": lambda chance: draw(chance, totals=["grand"]),
    "two nodes": draw,
    "aggregates": draw,
}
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


RULED_SHOPS = [2, 3]
RULE = ReadablePart(({"shop": RULED_SHOPS},))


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
        self._distribution = distribution
        self.ruled = ReadableCube(self.aggregated, RULE)
        self.ruled_oracle = Oracle([row for row in rows if row["shop"] in RULED_SHOPS], LEVELS, self.oracle.measures)

    def ask(self, situation: str, query: CubeQuery) -> CellSet:
        """Return the result of the cube that a situation names."""
        if situation == "two nodes":
            return self.world.ask(query).cells
        if situation == "rule over two nodes":
            ruled = ReadableQueryCube(self.world.cube, RULE).query(query)
            return RunningQuestion(self._distribution, self.world._node.living.begin(ruled)).result().cells
        return {"aggregates": self.aggregated, "rule": self.ruled}.get(situation, self.cube).query_sync(query)

    def differences(
        self, situation: str, question: Question, measures: Mapping[str, Mapping[str, object]]
    ) -> list[str]:
        """Return where a result is not that of the oracle. `measures` has the definition of those that are new."""
        levels, totals = question.levels, question.totals
        asked = CubeQuery(
            measures=[*measures],
            levels=levels,
            where=question.where,
            totals=totals,  # type: ignore[arg-type]
            define={name: definition for name, definition in measures.items() if definition},
        )
        answer = self.ask(situation, asked)
        reference = self.ruled_oracle if situation.startswith("rule") else self.oracle
        expected = reference.answer([*measures], levels, question.where, totals)
        found = {}
        for row, grouping in zip(answer.rows, answer.grouping, strict=True):
            shown = len(levels) - grouping.bit_count()
            found[shown, *row[:shown]] = row[len(levels) :]
        if (cells := found.keys() ^ expected.keys()) or len(found) != len(answer.rows):
            return [f"{[*measures]} lack {cells - found.keys()} and add {cells - expected.keys()}, {question}"]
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
        found = Cubes(database, distribution)
        with closing(found.ruled):
            yield found


def test_every_word_of_the_language_has_its_pairs() -> None:
    """A new calculation needs a line in `WORDS`."""
    written = {word: build("units")[0] for word, build in (WORDS | OVER_ARRAYS).items()}
    assert {*FORMS} <= {key for definition in written.values() for key in definition}
    assert {next(iter(written[word])) for word in WORDS} == {next(iter(written[word])) for word in INSIDE}


@pytest.mark.slow
def test_a_shift_of_a_fixed_period_has_a_value_in_months_without_rows(cubes: Cubes) -> None:
    definition, cubes.oracle.measures["before"] = WORDS["shift"]("at a time of units")
    question = Question(levels=["item", "year", "quarter", "month"], where={"shop": [1, 4]}, totals="grand")
    assert not cubes.differences("inside", question, {"before": definition})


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
            if "cumulative" in definition and inner in ("share", "parent_share", "rank", "per"):
                definition = {"aggregate": "sum", **definition}  # their values do not add up
            new[name] = {} if word == "python" else definition
            tested.append(f"{inner} inside")
        # At a fixed month, measures along time may look past a filter that hides this month from all others.
        fixed = "at a time" in (word, *inside[i : i + 4])
        differences += cubes.differences("inside", draw(chance, NO_FILTER) if fixed else draw(chance), new)
    assert not differences, "\n".join(differences)
    assert tested == pairs


CELLS_OF_OTHER_TIMES = [
    "closing with per", "opening", "cumulative", "cumulative of days", "date_shift", "strict shift", "shift",
    "cumulative of members",
]  # fmt: skip
AT_A_MEMBER = [
    ("at", "share"),
    ("at", "siblings"),
    ("at a time", "cumulative"),
    ("at a time", "shift"),
    ("at", "filter"),
]
"""The pairs in which `at` moves the cell, or replaces a filter."""


@pytest.mark.slow
@pytest.mark.parametrize("seed", sample(1, range(6)))
@pytest.mark.parametrize("situation", ["rows", "rule", "rule over two nodes"])
def test_rows_and_fixed_members_equal_plain_python_under_filters(cubes: Cubes, situation: str, seed: int) -> None:
    """Counts have a value of 0, members without rows have balances, and filters exclude the members of `at`."""
    chance = random.Random(f"{situation} {seed}")
    differences = []
    for word in CELLS_OF_OTHER_TIMES:
        name = f"{word} of {chance.choice(['lines', 'units'])}"
        differences += cubes.differences(situation, draw(chance), {name: {}})
    for word, inner in AT_A_MEMBER:
        name = f"{word} of {inner} of units"
        definition, cubes.oracle.measures[name] = WORDS[word](f"{inner} of units")
        question = draw(chance, [{"year": 2023}, {"year": 2024, "month": [2, 4]}], OTHER_FILTERS[2:])
        differences += cubes.differences(situation, question, {name: definition})
    assert not differences, "\n".join(differences)
