"""Exact distinct counts with bitmaps: one bit per value between the smallest and the largest, instead of a hash table.

DuckDB sets bits several times as fast as it collects values. It needs the range of the values and
refuses a value outside it. If the range has become too narrow, the statement fails instead of returning a wrong answer,
and is repeated without bitmaps.
"""

# ruff: noqa: S608 - the expressions come from the model

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework._internal.system.machine import data_memory_bytes, data_threads
from app_framework.database import Database, EngineError, ResultTooLargeError
from app_framework.database.model.datatype import BIGINT
from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.database.versions.history import DataView
from app_framework.olap.model.aggregation import COUNTED_BITS, MERGED_BITS, Argument, PartialState, StatePart
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import JoinTree, Level, Path, place_of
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

CHANGED_SHARE_MAX = 0.01
"""The share of changed rows from which all rows are read again, because ranges and counts may have become too large."""
FINDINGS_MAX = 1_000


@dataclass(frozen=True, slots=True)
class _Statistic:
    """A number that is read from the rows: an end of a range, or a count of rows or members."""

    function: str
    argument: str
    joins: frozenset[Path] = frozenset()

    def widen(self, known: int | None, of_added: int | None) -> int | None:
        """Return a bound of the number after rows were added. A range that is too wide does no harm."""
        if known is None or of_added is None:
            return of_added if known is None else known
        return {"min": min(known, of_added), "max": max(known, of_added)}.get(self.function, known + of_added)


_ROWS = _Statistic("count", "*")
_Values = dict[_Statistic, int | None]


@dataclass(frozen=True, slots=True)
class _Finding:
    """The value of a statistic over all rows of a version of master."""

    version: int
    value: int | None
    changes_max: float  # the count of the base table's changed rows up to which it is widened


class DistinctBitmaps:
    """Chooses the distinct counts of one cube that are computed with bitmaps.

    Args:
        rows_min: the smallest base table, in rows, for which bitmaps are used.
        database: has the rows. Each of its threads has bitmaps of its own.
    """

    def __init__(self, rows_min: int, database: Database) -> None:
        limits = database.limits
        self._database = database
        self._rows_min = rows_min
        self._bytes_max = min(BYTES_MAX, (limits.memory_limit or data_memory_bytes()) // 4)
        self._threads = limits.threads or data_threads(limits.memory_limit)
        self._findings = RecentValues[_Statistic, _Finding](FINDINGS_MAX)
        self._recent = RecentValues[Hashable, _Values](FINDINGS_MAX)

    def chosen(self, plan: QueryPlan, cursor: Cursor, view: DataView) -> QueryPlan:
        """Return the plan with bitmaps for its distinct counts, or the same plan if none of them can use bitmaps.

        The range of the values and the number of members of the levels are read once, and widened by later rows.
        """
        spans = self.spans(plan, cursor, view)
        merged = {name for needs in _cuboids(plan).values() for _, name in needs.merged} - spans.keys()
        if numbered := {m.name: _numbered(m, plan) for m in plan.aggregates if m.name in merged and _counts(m)}:
            spans = self.spans(plan.measuring(numbered), cursor, view) or spans
        measures = [numbered.get(measure.name, measure) for measure in plan.aggregates if measure.name in spans]
        return plan.measuring({m.name: _bitmap(m, *spans[m.name]) for m in measures}) if measures else plan

    def spans(self, plan: QueryPlan, cursor: Cursor, view: DataView, times: int = 1) -> Mapping[str, tuple[int, int]]:
        """Return the distinct counts of a plan that can use bitmaps, each with its smallest and largest value.

        Args:
            plan: the plan of the query.
            cursor: reads the ranges.
            view: the version of the data.
            times: the largest number of times that one is counted in a cell.
        """
        measures = [measure for measure in plan.aggregates if _dense(measure)]
        ends = {m.name: [_Statistic(end, m.arguments[0].sql, m.joins) for end in ("min", "max")] for m in measures}
        members = [_Statistic("approx_count_distinct", f"hash({sql})", joins) for sql, joins in _members(plan).items()]
        if not ends:
            return {}
        wanted = (_ROWS, *members, *(end for pair in ends.values() for end in pair))
        if (values := self._recent.get((view._state, wanted))) is None:
            try:
                values = self._recent.keep((view._state, wanted), self._look(plan.tree, wanted, cursor, view))
            except EngineError as error:
                if error.kind != "value":
                    raise
                return {}  # the statement itself reports what cannot be computed
        if (rows := values[_ROWS] or 0) < self._rows_min:
            return {}
        spans = {name: span for name, (low, high) in ends.items() if (span := _range(values[low], values[high]))}
        taken = self._bytes(plan, rows, [values[each] or 0 for each in members], spans)
        return spans if times * taken <= self._bytes_max else {}

    def _look(self, tree: JoinTree, wanted: Sequence[_Statistic], cursor: Cursor, view: DataView) -> _Values:
        """Return some statistics of a view. Those that are known for master need only the added rows."""
        base = tree.base.name
        values = _Values()
        changes = (last := self._database.changes(base)).rows_added + last.rows_removed
        by_version: dict[int, _Values] = {}
        for each in wanted:
            if (found := self._findings.get(each)) and changes <= found.changes_max:
                changed = ChangedRows(self._database, found.version, view)
                joined = {*tree.base_tables, *(join.table.name for join in tree.needed(each.joins))} - {base}
                if changed.is_readable and not any(map(changed.may_differ, joined)):
                    by_version.setdefault(found.version, {})[each] = found.value
        for version, known in by_version.items():
            changed = ChangedRows(self._database, version, view)
            added = _Values()
            if changed.may_differ(base):
                added = _read(cursor, tree.at({**view.sources, base: changed.write_added(base)}), [*known])
            values |= {each: each.widen(value, added.get(each)) for each, value in known.items()}
        if missing := [each for each in wanted if each not in values]:
            values |= _read(cursor, tree, missing)
            changes_max = changes + CHANGED_SHARE_MAX * (values[_ROWS] or 0)
            for each in missing:
                is_numbered = each.argument.startswith("(SELECT ")  # a new value changes the numbers of others
                if not (view.sources or view._branch or is_numbered):
                    self._findings.keep(each, _Finding(view.version, values[each], changes_max))
        return values

    def _bytes(self, plan: QueryPlan, rows: int, members: Sequence[int], spans: Mapping[str, tuple[int, int]]) -> int:
        """Return the largest size of the bitmaps, as if every combination of members existed."""
        cells = 1
        for count in members:
            cells *= count * 11 // 10 + 2  # an estimate with an error of a few percent
        cells = min(cells, rows) * (1 if plan.totals == "none" else 2)
        names = [name for needs in _cuboids(plan).values() for _, name in needs.aggregates] or [*spans]
        taken = sum((spans[name][1] - spans[name][0]) // 8 + 32 for name in names if name in spans)
        return cells * self._threads * taken

    def __repr__(self) -> str:
        return f"<DistinctBitmaps from {self._rows_min:,} rows, up to {self._bytes_max:,} bytes>"


def hindered_by(error: EngineError | ResultTooLargeError) -> bool:
    """Return whether bitmaps may have caused an error: a commit added values outside their range, or memory ran out."""
    return error.kind == "value" if isinstance(error, EngineError) else error.limit is None


def _read(cursor: Cursor, tree: JoinTree, statistics: Sequence[_Statistic]) -> _Values:
    columns = ", ".join(f"{each.function}({each.argument})" for each in statistics)
    source = tree.from_clause(tree.needed(path for each in statistics for path in each.joins))
    return dict(zip(statistics, map(_int, cursor.rows(f"SELECT {columns}\nFROM {source}")[0]), strict=True))


def _counts(measure: AggregateMeasure) -> bool:
    return measure.aggregation.counts_distinct


def _dense(measure: AggregateMeasure) -> bool:
    return _counts(measure) and measure.arguments[0].type.family == "integer"


def _numbered(measure: AggregateMeasure, plan: QueryPlan) -> AggregateMeasure:
    """Return a distinct count over numbers of its values, such as those of texts.

    A window merges bitmaps several times as fast as lists, which is worth numbering the values in each statement.
    """
    value = measure.arguments[0].sql
    source = plan.tree.from_clause(plan.tree.needed(measure.joins))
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
