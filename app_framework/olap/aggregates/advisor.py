"""The choice of aggregates, by a greedy algorithm over past queries and the estimated sizes.

Reading few groups takes as long as any statement, so smaller aggregates are counted with a minimal size. Thus a few
aggregates that cover many queries are chosen, instead of dozens of small ones that cover few.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations
from math import ceil, prod
from typing import TYPE_CHECKING

from app_framework.database.errors import EngineError
from app_framework.database.model.quoting import quote
from app_framework.olap.aggregates.aggregate import Aggregate, AggregateRequirement, list_stored_parts, member_level
from app_framework.olap.aggregates.array_sums import ArraySum
from app_framework.olap.aggregates.limits import AggregateLimits
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.planner.cells import BaseRows

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

CANDIDATES_MAX = 40
KINDS_LOOKED_AT = 16
KINDS_JOINED = 6
ARRAYS_SAMPLED = 1_000
SAME_SIZE = 1.25
"""A wider aggregate replaces a narrower one if it has at most this many times its groups."""

Levels = frozenset[str]


@dataclass(frozen=True, slots=True)
class Choice:
    """An aggregate that is useful to keep."""

    levels: tuple[str, ...]  # the full names of its levels
    rows: int  # the estimated number of its groups
    questions: float  # the number of past queries that it would answer
    gain: float  # the factor by which these queries would read fewer rows

    def __str__(self) -> str:
        names = " x ".join(name.rpartition(".")[2] for name in self.levels)
        return f"{names}: {self.rows:,} rows, {self.questions:g} queries, {self.gain:,.0f} times less to read"


_SHOWN = ("levels", "rows", "questions", "gain")


@dataclass(frozen=True, slots=True)
class Advice:
    """The aggregates that are useful to keep, most useful first."""

    cube: str  # the name of the cube
    base_rows: int  # the number of rows of its base table
    questions: float  # the number of recorded queries, of which older ones count less
    choices: tuple[Choice, ...] = field(default=())  # the aggregates

    @property
    def covered(self) -> float:
        """The share of the queries that aggregates would answer."""
        return sum(choice.questions for choice in self.choices) / self.questions if self.questions else 0.0

    def to_json(self) -> dict[str, object]:
        """Return the advice as JSON."""
        choices = [{name: getattr(choice, name) for name in _SHOWN} for choice in self.choices]
        return {"base_rows": self.base_rows, "questions": self.questions, "covered": self.covered, "choices": choices}

    def __str__(self) -> str:
        lines = [f"{self.cube}: {self.covered:.0%} of {self.questions:g} queries, {self.base_rows:,} rows"]
        return "\n".join([*lines, *(f"  {choice}" for choice in self.choices)])


def candidates(asked: Mapping[Levels, float], coarser: Mapping[str, Levels]) -> list[Levels]:
    """Return candidates for aggregates: the levels of queries, unions of them, and both with all coarser levels."""
    often = sorted((levels for levels in asked if levels), key=lambda levels: -asked[levels])[:KINDS_LOOKED_AT]
    joined = [one | other for one, other in combinations(often[:KINDS_JOINED], 2)]
    narrow = dict.fromkeys([*often, *joined])
    wide = [levels.union(*(coarser.get(name, frozenset()) for name in levels)) for levels in narrow]
    return list(dict.fromkeys([*narrow, *wide]))[:CANDIDATES_MAX]


def choose(
    asked: Mapping[Levels, float],
    sizes: Mapping[Levels, int],
    base_rows: int,
    *,
    each_max: float,
    all_max: int,
    floor: int,
) -> tuple[Choice, ...]:
    """Return the chosen aggregates among the candidates in `sizes`.

    Each step takes the candidate that saves most for its size, until none saves anything.

    Args:
        asked: the number of queries for each set of levels.
        sizes: the number of groups of each candidate.
        base_rows: the number of rows that a query reads without an aggregate.
        each_max: the largest size of an aggregate.
        all_max: the largest size of all chosen aggregates together.
        floor: the size with which smaller aggregates are counted.
    """
    left = {levels: size for levels, size in _widest(sizes) if size <= each_max}
    read: dict[Levels, tuple[int, Levels | None]] = dict.fromkeys(asked, (base_rows, None))
    taken: dict[Levels, int] = {}

    def spared(candidate: Levels) -> float:
        cost = max(left[candidate], floor)
        gains = (n * (max(read[q][0], floor) - cost) for q, n in asked.items() if candidate >= q)
        return sum(gain for gain in gains if gain > 0) / (left[candidate] + floor)

    while left:
        best = max(left, key=lambda levels: (spared(levels), len(levels)))
        if spared(best) <= 0:
            break
        size = left.pop(best)
        if size + sum(taken.values()) > all_max:
            continue
        taken[best] = size
        read |= {q: (size, best) for q in asked if best >= q and max(size, floor) < max(read[q][0], floor)}
    return tuple(_choice(levels, size, asked, read, base_rows, floor) for levels, size in taken.items())


def _widest(sizes: Mapping[Levels, int]) -> Iterable[tuple[Levels, int]]:
    """Leave out candidates that are covered by a wider one of about the same size."""
    for levels, size in sizes.items():
        if not any(other > levels and more <= size * SAME_SIZE for other, more in sizes.items()):
            yield levels, size


def _choice(
    levels: Levels,
    size: int,
    asked: Mapping[Levels, float],
    read: Mapping[Levels, tuple[int, Levels | None]],
    base_rows: int,
    floor: int,
) -> Choice:
    questions = sum(n for q, n in asked.items() if read[q][1] == levels)
    return Choice(tuple(sorted(levels)), size, questions, base_rows / max(size, min(floor, base_rows), 1))


KINDS_MAX = 500


class QueryLog:
    """The number of recent queries for each set of levels. If there are too many sets, the oldest one is dropped.

    >>> log = QueryLog()
    >>> log.note(frozenset({"month"}))
    >>> log.note(frozenset({"month"}))
    >>> log.asked
    {frozenset({'month'}): 2.0}
    """

    def __init__(self, kinds_max: int = KINDS_MAX) -> None:
        self._kinds_max = kinds_max
        self._asked: OrderedDict[frozenset[str], float] = OrderedDict()

    @property
    def asked(self) -> Mapping[frozenset[str], float]:
        """The number of queries for each set of levels."""
        return dict(self._asked)

    def note(self, levels: frozenset[str]) -> None:
        """Record a query."""
        self._asked[levels] = self._asked.get(levels, 0.0) + 1.0
        self._asked.move_to_end(levels)
        if len(self._asked) > self._kinds_max:
            self._asked.popitem(last=False)

    def decay(self) -> None:
        """Halve the weight of all recorded queries."""
        for levels in self._asked:
            self._asked[levels] /= 2

    def __len__(self) -> int:
        return len(self._asked)

    def __repr__(self) -> str:
        return f"<QueryLog {len(self)} kinds>"


@dataclass(eq=False, repr=False)
class Adviser:
    """Records the queries of a cube, and advises which aggregates would answer them."""

    model: CubeModel  # the model of the cube
    limits: AggregateLimits  # the limits on the cost of aggregates
    summed_arrays: frozenset[str] = field(default=frozenset(), init=False)  # the sums of arrays that queries have read
    _log: QueryLog = field(default_factory=QueryLog, init=False)

    def __post_init__(self) -> None:
        self._levels = {level.full_name: level for level in self.model.levels}
        self._required = {
            measure.name: _required_levels(self.model, measure)
            for measure in self.model.measures.values()
            if isinstance(measure, AggregateMeasure)
        }

    def note(self, need: AggregateRequirement) -> bool:
        """Record a query. Return False if no aggregate can answer it."""
        beside = [levels for measure in need.measures if (levels := self._required.get(measure.name)) is not None]
        if len(beside) < len(need.measures) or not need.levels <= self._levels.keys():
            return False
        self._log.note(need.levels.union(*beside))
        self.summed_arrays |= {measure.name for measure in need.measures if ArraySum.of(measure)}
        return True

    def asked(self, *, decays: bool) -> Mapping[Levels, float]:
        """Return the number of queries for each set of levels. `decays` halves their weight for later calls."""
        asked = self._log.asked
        if decays:
            self._log.decay()
        return asked

    def advise(
        self, cursor: Cursor, asked: Mapping[Levels, float], kept: Sequence[Aggregate], refused: Collection[Levels]
    ) -> Advice:
        """Return the aggregates that are useful in addition to those that are always kept."""
        missed = {q: n for q, n in asked.items() if not any(aggregate.shape.names >= q for aggregate in kept)}
        coarser = {
            level.full_name: frozenset(other.full_name for other in hierarchy.levels[: level.ordinal])
            for hierarchy in self.model.hierarchies
            for level in hierarchy.levels
        }
        wanted = [levels for levels in candidates(missed, coarser) if levels not in refused]
        base_rows = self.base_rows(cursor)
        each_max = self.limits.share_max * base_rows
        floor = ceil(self.limits.floor_rows / self.estimate_width(cursor))
        choices = choose(
            missed,
            self._sizes(cursor, wanted, min(each_max, floor)),
            base_rows,
            each_max=each_max,
            all_max=self.limits.rows_max - sum(aggregate.rows for aggregate in kept),
            floor=floor,
        )
        return Advice(self.model.name, base_rows, sum(missed.values()), choices)

    def base_rows(self, cursor: Cursor) -> int:
        """Return the number of rows of the base table."""
        return int(str(cursor.rows(f"SELECT count(*) FROM {quote(self.model.joins.base.name)}")[0][0]))

    def estimate_width(self, cursor: Cursor) -> int:
        """Return for how many rows a row counts, which is the length of the longest arrays that queries add up."""
        width = 1
        for measure in map(self.model.measures.__getitem__, self.summed_arrays):
            assert isinstance(measure, AggregateMeasure)
            rows = (
                f"SELECT len({measure.arguments[0].sql}) AS n FROM {BaseRows(self.model.joins).source(measure.joins)}"
            )
            sample = f"FROM ({rows}) WHERE n > 0 LIMIT {ARRAYS_SAMPLED}"
            try:
                width = max(width, int(str(cursor.rows(f"SELECT coalesce(max(n), 0) FROM ({sample})")[0][0])))
            except EngineError as error:  # queries report an array that cannot be computed
                if error.kind == "interrupted":
                    raise
        return width

    def _sizes(self, cursor: Cursor, wanted: Sequence[Levels], small: float) -> dict[Levels, int]:
        """Estimate the number of groups for each set of levels. Below `small`, an upper bound is enough."""
        single = self._count(cursor, [frozenset({name}) for name in sorted(frozenset().union(*wanted))])
        most = {names: prod(single[frozenset({name})] for name in names) for names in wanted}
        return most | self._count(cursor, [names for names, size in most.items() if size > small])

    def _count(self, cursor: Cursor, wanted: Sequence[Levels]) -> dict[Levels, int]:
        """Estimate the number of combinations of members for each set of levels, in one pass over the rows."""
        if not wanted:
            return {}
        levels = {name: self._levels[name] for name in sorted(frozenset().union(*wanted))}
        hashes = {name: f"h{i}" for i, name in enumerate(levels)}
        columns = ", ".join(f"hash({level.sql}) AS {hashes[name]}" for name, level in levels.items())
        source = BaseRows(self.model.joins).source(path for level in levels.values() for path in level.joins)
        counts = ", ".join(
            f"approx_count_distinct(hash({', '.join(hashes[name] for name in sorted(names))}))" for names in wanted
        )
        sizes = cursor.rows(f"SELECT {counts} FROM (SELECT {columns} FROM {source})")[0]
        return {names: int(str(size)) for names, size in zip(wanted, sizes, strict=True)}


def _required_levels(model: CubeModel, measure: AggregateMeasure) -> Levels | None:
    """Return the levels that an aggregate needs for a measure, None if the measure is always read from the rows."""
    if list_stored_parts(measure):
        return frozenset()
    level = member_level(model.levels, measure)
    return None if level is None else frozenset({level.full_name})
