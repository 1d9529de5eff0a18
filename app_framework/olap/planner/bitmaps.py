"""Exact distinct counts with bitmaps: one bit per value between the smallest and the largest, instead of a hash table.

DuckDB sets bits several times as fast as it collects values. It needs the range of the values and
refuses a value outside it. If the range has become too narrow, the statement fails instead of returning a wrong answer,
and is repeated without bitmaps.
"""

# ruff: noqa: S608 - the expressions come from the model

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework._internal.system.machine import data_memory_bytes, processors
from app_framework.database import DatabaseLimits, EngineError, ResultTooLargeError
from app_framework.database.model.datatype import BIGINT
from app_framework.olap.model.aggregation import COUNTED_BITS, MERGED_BITS, Argument, PartialState, StatePart
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Level, Path, place_of
from app_framework.olap.planner.cuboids import Cuboid
from app_framework.olap.planner.plan import QueryPlan
from app_framework.olap.planner.requirements import CuboidNeeds

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor

BITMAPS_FROM = 100_000
"""The number of rows of the base table from which it is worth finding the range of the values."""

BYTES_MAX = 256 * 1024 * 1024
"""The memory for the bitmaps of one statement, which needs one per measure, cell and thread. If the database has little
memory, it is a quarter of that."""


@dataclass(frozen=True, slots=True)
class _Statistics:
    """Statistics of one version of the base table.

    Args:
        version: the version.
        rows: the number of rows.
        ranges: the smallest and the largest value of each argument.
        members: the number of combinations of members, by the SQL of the levels of a hierarchy.
    """

    version: int
    rows: int = 0
    ranges: Mapping[str, tuple[int, int] | None] = field(default_factory=dict)
    members: Mapping[str, int] = field(default_factory=dict)


class DistinctBitmaps:
    """Chooses the distinct counts of one cube that are computed with bitmaps.

    Args:
        rows_min: the smallest base table, in rows, for which bitmaps are used.
        limits: the limits of the database. Each of its threads has bitmaps of its own.
    """

    def __init__(self, rows_min: int, limits: DatabaseLimits) -> None:
        self._rows_min = rows_min
        self._bytes_max = min(BYTES_MAX, (limits.memory_limit or data_memory_bytes()) // 4)
        self._threads = limits.threads or processors()
        self._known = _Statistics(-1)

    def chosen(self, plan: QueryPlan, cursor: Cursor, version: int) -> QueryPlan:
        """Return the plan with bitmaps for its distinct counts, or the same plan if none of them can use bitmaps.

        The range of the values and the number of members of the levels are read once per version.
        """
        spans = self.spans(plan, cursor, version)
        merged = {name for needs in _cuboids(plan).values() for _, name in needs.merged} - spans.keys()
        if numbered := {m.name: _numbered(m, plan) for m in plan.aggregates if m.name in merged and _counts(m)}:
            spans = self.spans(plan.measuring(numbered), cursor, version) or spans
        measures = [numbered.get(measure.name, measure) for measure in plan.aggregates if measure.name in spans]
        return plan.measuring({m.name: _bitmap(m, *spans[m.name]) for m in measures}) if measures else plan

    def spans(self, plan: QueryPlan, cursor: Cursor, version: int, times: int = 1) -> Mapping[str, tuple[int, int]]:
        """Return the distinct counts of a plan that can use bitmaps, each with its smallest and largest value.

        Args:
            plan: the plan of the query.
            cursor: reads the ranges.
            version: the version of the data.
            times: the largest number of times that one is counted in a cell.
        """
        measures = [measure for measure in plan.aggregates if _dense(measure)]
        statistics = self._look(plan, measures, cursor, version) if measures else None
        if statistics is None or statistics.rows < self._rows_min:
            return {}
        spans = {m.name: span for m in measures if (span := statistics.ranges[m.arguments[0].sql])}
        return spans if spans and times * self._bytes(plan, statistics, spans) <= self._bytes_max else {}

    def _look(
        self, plan: QueryPlan, measures: Sequence[AggregateMeasure], cursor: Cursor, version: int
    ) -> _Statistics | None:
        """Return the statistics of a version, extended for these measures and levels; None if they cannot be read."""
        statistics = self._known if self._known.version == version else _Statistics(version)
        arguments = {m.arguments[0].sql: m.joins for m in measures if m.arguments[0].sql not in statistics.ranges}
        levels = {sql: joins for sql, joins in _members(plan).items() if sql not in statistics.members}
        if not arguments and (not levels or statistics.rows < self._rows_min):
            return statistics
        columns = ["count(*)"]
        columns += [f"{function}({sql})" for sql in arguments for function in ("min", "max")]
        columns += [f"approx_count_distinct(hash({sql}))" for sql in levels]
        paths = frozenset(path for joins in (*arguments.values(), *levels.values()) for path in joins)
        try:
            source = plan.tree.from_clause(plan.tree.needed(paths))
            rows, *values = (_int(value) for value in cursor.rows(f"SELECT {', '.join(columns)}\nFROM {source}")[0])
        except EngineError as error:
            if error.kind != "value":
                raise
            return None  # the statement itself reports what cannot be computed
        ranges = {sql: _range(values[2 * i], values[2 * i + 1]) for i, sql in enumerate(arguments)}
        members = dict(zip(levels, (value or 0 for value in values[2 * len(arguments) :]), strict=True))
        self._known = _Statistics(
            version, rows or 0, {**statistics.ranges, **ranges}, {**statistics.members, **members}
        )
        return self._known

    def _bytes(self, plan: QueryPlan, statistics: _Statistics, spans: Mapping[str, tuple[int, int]]) -> int:
        """Return the largest size of the bitmaps, as if every combination of members existed."""
        cells = 1
        for sql in _members(plan):
            cells *= statistics.members[sql] * 11 // 10 + 2  # an estimate with an error of a few percent
        cells = min(cells, statistics.rows) * (1 if plan.totals == "none" else 2)
        names = [name for needs in _cuboids(plan).values() for _, name in needs.aggregates] or [*spans]
        taken = sum((spans[name][1] - spans[name][0]) // 8 + 32 for name in names if name in spans)
        return cells * self._threads * taken

    def __repr__(self) -> str:
        return f"<DistinctBitmaps from {self._rows_min:,} rows, up to {self._bytes_max:,} bytes>"


def hindered_by(error: EngineError | ResultTooLargeError) -> bool:
    """Return whether bitmaps may have caused an error: a commit added values outside their range, or memory ran out."""
    return error.kind == "value" if isinstance(error, EngineError) else error.limit is None


def _counts(measure: AggregateMeasure) -> bool:
    return measure.aggregation.counts_distinct


def _dense(measure: AggregateMeasure) -> bool:
    return _counts(measure) and measure.arguments[0].type.family == "integer"


def _numbered(measure: AggregateMeasure, plan: QueryPlan) -> AggregateMeasure:
    """Return a distinct count over numbers of its values, such as those of texts.

    A window merges bitmaps several times as fast as lists, which is worth numbering the values in each statement.
    """
    value, source = measure.arguments[0].sql, plan.tree.from_clause(plan.tree.needed(measure.joins))
    values = f"SELECT DISTINCT {value} AS value FROM {source}"
    numbers = f"SELECT value, row_number() OVER (ORDER BY value) AS number FROM ({values})"
    number = f'(SELECT number FROM ({numbers}) AS "#numbers" WHERE "#numbers".value = {value})'
    return replace(measure, arguments=(Argument(number, BIGINT),))


def _members(plan: QueryPlan) -> Mapping[str, frozenset[Path]]:
    """Return the SQL of the levels by which the plan aggregates and the joins of this SQL, for each hierarchy.

    A day has one month and one year, so the levels of a hierarchy have fewer combinations than the product of theirs.
    """
    keys = (*plan.keys, *(key for cuboid in _cuboids(plan) for key in cuboid.keys))
    levels = {level.full_name: level for key in keys for level in key.level.of_rows}
    hierarchies: dict[tuple[str, str], list[Level]] = {}
    for _, level in sorted(levels.items()):
        hierarchies.setdefault(place_of(level), []).append(level)
    return {
        ", ".join(level.sql for level in path): frozenset(joined for level in path for joined in level.joins)
        for path in hierarchies.values()
    }


def _cuboids(plan: QueryPlan) -> Mapping[Cuboid, CuboidNeeds]:
    return plan.calculations.cuboids if plan.calculations else {}


def _bitmap(measure: AggregateMeasure, low: int, high: int) -> AggregateMeasure:
    def state(arguments: Sequence[Argument], _: Sequence[float]) -> PartialState:
        bits = f"bitstring_agg({arguments[0].sql}, {low}, {high})"
        return PartialState((StatePart("bitmap", bits, MERGED_BITS, "BIT"),), COUNTED_BITS, stored=False)

    def render(arguments: Sequence[Argument], fractions: Sequence[float]) -> str:
        merged = state(arguments, fractions)
        return merged.answer.format(merged.parts[0].sql)

    return replace(measure, aggregation=replace(measure.aggregation, render=render, state=state, counts_distinct=False))


def _range(low: int | None, high: int | None) -> tuple[int, int] | None:
    """Return the range of the values, None if there are none or if they need more than 64 bits with a sign."""
    return None if low is None or high is None or high >= 2**63 else (low, high)


def _int(value: object) -> int | None:
    return value if isinstance(value, int) else None
