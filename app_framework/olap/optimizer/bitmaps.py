"""Exact distinct counts with bitmaps: one bit per value between the smallest and the largest, instead of a hash table.

DuckDB sets bits several times as fast as it collects values. It needs the range of the values and
refuses a value outside it. If the range has become too narrow, the statement fails instead of returning a wrong result,
and is retried without bitmaps. So is one that runs out of memory, because it has more cells than were estimated.
"""

# ruff: noqa: S608 - the expressions come from the model

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from app_framework._internal.recent import RecentValues
from app_framework.database import Database, EngineError
from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.database.versions.history import DataView
from app_framework.olap.model.aggregation import COUNTED_BITS, MERGED_BITS, Argument, BitmapPart, PartialState
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import JoinTree, Path
from app_framework.olap.optimizer.optimizer import ScanRewriter, list_scans
from app_framework.olap.optimizer.scan import Scan
from app_framework.olap.optimizer.statistics import Run
from app_framework.olap.optimizer.value_codes import Span, count_numbers, number_texts
from app_framework.olap.planner.plan import QueryPlan
from app_framework.olap.planner.requirements import asked_groupings

BITMAPS_FROM = 100_000
"""The number of rows of the base table from which it is worth finding the range of the values."""
BYTES_PER_ROW_MAX = 50
"""The most bytes of bitmaps for each grouped row. Clearing and counting more takes longer than a hash table."""
FREE_BYTES = 1024 * 1024
"""The size of bitmaps that takes no noticeable time, however few rows there are."""
NUMBERING_PASSES = 2
"""Numbering the values of all rows and looking them up takes as long as collecting them so many times."""
CHANGED_SHARE_MAX = 0.01
"""The share of changed rows from which all rows are read again, because ranges and counts may have become too large."""
FINDINGS_MAX = 1_000


@dataclass(frozen=True, slots=True)
class _Statistic:
    """A number that is read from the rows: an end of a range, or a count of rows or values."""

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
        rows_min: the smallest base table, in rows, for which bitmaps are used. With 0, they are used wherever they fit.
        database: has the rows.
    """

    def __init__(self, rows_min: int, database: Database) -> None:
        self._database = database
        self._rows_min = rows_min
        self._findings = RecentValues[_Statistic, _Finding](FINDINGS_MAX)
        self._recent = RecentValues[Hashable, _Values](FINDINGS_MAX)

    def rewrite(self, plan: QueryPlan, rewriter: ScanRewriter) -> QueryPlan:
        """Return the plan with bitmaps for its distinct counts, or the same plan if none of them can use bitmaps.

        The range of the values is read once, and widened by later rows.
        """
        if not any(map(_is_distinct_count, plan.aggregates)):
            return plan
        plan, known = number_texts(plan, rewriter)
        if not self._is_large(plan.tree, rewriter):
            return plan
        scans = list_scans(plan)
        windowed = _list_windowed(plan)
        unknown = [measure for measure in plan.aggregates if measure.name not in known]
        ranges = self._read_ranges(plan.tree, unknown, rewriter)
        spans = known | ranges
        if not self._pays(scans, spans, rewriter, has_windows=bool(windowed)):
            spans = {}
        measures = {measure.name: measure for measure in plan.aggregates}
        sparse = [
            measure
            for measure in unknown
            if _is_distinct_count(measure)
            and measure.name not in spans
            and (measure.name in windowed or _pays_to_number(measure, ranges.get(measure.name), plan, rewriter))
        ]
        numbered = self._read_counts(plan.tree, sparse, rewriter)
        if numbered and self._pays(scans, spans | numbered, rewriter, has_windows=bool(windowed)):
            spans |= numbered
            measures |= {name: _count_numbered_values(measures[name], plan.tree) for name in numbered}
        return (
            plan.measuring({name: _count_with_bitmap(measures[name], span) for name, span in spans.items()})
            if spans
            else plan
        )

    def spans(self, scan: Scan, rewriter: ScanRewriter) -> Mapping[str, Span]:
        """Return the distinct counts of a scan that can use bitmaps, each with its smallest and largest value."""
        if not any(map(_is_integer_distinct_count, scan.measures)) or not self._is_large(scan.tree, rewriter):
            return {}
        spans = self._read_ranges(scan.tree, scan.measures, rewriter)
        return spans if rewriter.optimizer.has_room_for_bitmaps(_count_bytes(scan, spans, rewriter)) else {}

    def _is_large(self, tree: JoinTree, rewriter: ScanRewriter) -> bool:
        return rewriter.optimizer.statistics.estimate_rows(rewriter.run, tree.base.name) >= self._rows_min

    def _pays(
        self, scans: Sequence[Scan], spans: Mapping[str, Span], rewriter: ScanRewriter, *, has_windows: bool
    ) -> bool:
        """Return whether bitmaps fit into the memory, and are expected to be faster. In windows, they always are."""
        sizes = [_count_bytes(scan, spans, rewriter) for scan in scans]
        with_totals = sum(2 * size if scan.has_totals else size for scan, size in zip(scans, sizes, strict=True))
        if not rewriter.optimizer.has_room_for_bitmaps(with_totals):
            return False
        if has_windows or not self._rows_min:
            return True
        rows = sum(rewriter.estimate(scan).count_rows() * (2 if scan.has_totals else 1) for scan in scans)
        return sum(sizes) <= FREE_BYTES + BYTES_PER_ROW_MAX * rows

    def _read_ranges(
        self, tree: JoinTree, measures: Iterable[AggregateMeasure], rewriter: ScanRewriter
    ) -> dict[str, Span]:
        """Return the range of each of the measures that counts distinct integers and has values."""
        ends = {
            measure.name: [_Statistic(end, measure.arguments[0].sql, measure.joins) for end in ("min", "max")]
            for measure in measures
            if _is_integer_distinct_count(measure)
        }
        values = self._find(tree, [end for pair in ends.values() for end in pair], rewriter)
        return {
            name: span for name, (low, high) in ends.items() if (span := _build_span(values.get(low), values.get(high)))
        }

    def _read_counts(
        self, tree: JoinTree, measures: Iterable[AggregateMeasure], rewriter: ScanRewriter
    ) -> dict[str, Span]:
        """Return the range of the numbers that `_count_numbered_values` gives to the values of each measure."""
        counts = {m.name: _Statistic("count", f"DISTINCT {m.arguments[0].sql}", m.joins) for m in measures}
        values = self._find(tree, [*counts.values()], rewriter)
        return {name: (1, last) for name, count in counts.items() if (last := values.get(count))}

    def _find(self, tree: JoinTree, statistics: Sequence[_Statistic], rewriter: ScanRewriter) -> _Values:
        """Return some statistics, or none if they cannot be computed. The statement itself then reports that."""
        if not statistics:
            return {}
        wanted = (_ROWS, *dict.fromkeys(statistics))
        key = rewriter.view.state, wanted
        if (values := self._recent.get(key)) is not None:
            return values
        try:
            return self._recent.keep(key, self._look(tree, wanted, rewriter.run, rewriter.view))
        except EngineError as error:
            if error.kind != "value":
                raise
            return {}

    def _look(self, tree: JoinTree, wanted: Sequence[_Statistic], run: Run, view: DataView) -> _Values:
        """Return some statistics of a view. Those that are known for master need only the added rows."""
        base = tree.base.name
        values = _Values()
        changes = (last := self._database.changes(base)).rows_added + last.rows_removed
        by_version: dict[int, _Values] = {}
        for requested in wanted:
            if (found := self._findings.get(requested)) and changes <= found.changes_max:
                changed = ChangedRows(self._database, found.version, view)
                joined = {*tree.base_tables, *(join.table.name for join in tree.needed(requested.joins))} - {base}
                if changed.is_readable and not any(map(changed.may_differ, joined)):
                    by_version.setdefault(found.version, {})[requested] = found.value
        for version, known in by_version.items():
            changed = ChangedRows(self._database, version, view)
            added = _Values()
            if changed.may_differ(base):
                added = _read(run, tree.at({**view.sources, base: changed.write_added(base)}), [*known])
            values |= {statistic: statistic.widen(value, added.get(statistic)) for statistic, value in known.items()}
        if missing := [statistic for statistic in wanted if statistic not in values]:
            values |= _read(run, tree, missing)
            changes_max = changes + CHANGED_SHARE_MAX * (values[_ROWS] or 0)
            if not (view.sources or view.branch):
                for statistic in missing:
                    self._findings.keep(statistic, _Finding(view.version, values[statistic], changes_max))
        return values

    def __repr__(self) -> str:
        return f"<DistinctBitmaps from {self._rows_min:,} rows>"


def _read(run: Run, tree: JoinTree, statistics: Sequence[_Statistic]) -> _Values:
    columns = ", ".join(f"{statistic.function}({statistic.argument})" for statistic in statistics)
    source = tree.from_clause(tree.needed(path for statistic in statistics for path in statistic.joins))
    return dict(zip(statistics, map(_keep_integer, run(f"SELECT {columns}\nFROM {source}", ())[0]), strict=True))


def _is_distinct_count(measure: AggregateMeasure) -> bool:
    return measure.aggregation.counts_distinct


def _is_integer_distinct_count(measure: AggregateMeasure) -> bool:
    return _is_distinct_count(measure) and measure.arguments[0].type.family == "integer"


def _list_windowed(plan: QueryPlan) -> set[str]:
    """Return the names of the distinct counts whose cells are merged by windows."""
    cuboids = plan.calculations.cuboids.values() if plan.calculations else ()
    return {key[1] for needs in cuboids for key in needs.merged if _is_distinct_count(needs.aggregates[key])}


def _pays_to_number(measure: AggregateMeasure, span: Span | None, plan: QueryPlan, rewriter: ScanRewriter) -> bool:
    """Return whether totals would collect the values so often that it is faster to number them once."""
    all_rows = rewriter.optimizer.statistics.estimate_rows(rewriter.run, plan.tree.base.name)
    is_narrow = span is not None and span[1] - span[0] < all_rows  # numbers would hardly need fewer bits
    if is_narrow or measure.arguments[0].type.family in ("array", "other"):
        return False
    scans = list_scans(plan)
    groupings = len(asked_groupings(len(plan.keys), plan.totals))
    rows = sum(rewriter.estimate(scan).count_rows() * (max(2, groupings) if scan.has_totals else 1) for scan in scans)
    return rows >= NUMBERING_PASSES * all_rows


def _count_numbered_values(measure: AggregateMeasure, tree: JoinTree) -> AggregateMeasure:
    """Return a distinct count over numbers of its values, such as those of texts.

    Windows and totals merge bitmaps several times as fast as values, which is worth numbering them in each statement.
    """
    value = measure.arguments[0].sql
    values = f"SELECT DISTINCT {value} AS value FROM {tree.from_clause(tree.needed(measure.joins))}"
    numbers = f"SELECT value, row_number() OVER (ORDER BY value) AS number FROM ({values} WHERE ({value}) IS NOT NULL)"
    return count_numbers(measure, f'(SELECT number FROM ({numbers}) AS "#numbers" WHERE "#numbers".value = ({value}))')


def _count_bytes(scan: Scan, spans: Mapping[str, Span], rewriter: ScanRewriter) -> int:
    """Return about how large the bitmaps of the finest cells are."""
    size = sum(_find_size(spans[measure.name]) for measure in scan.measures if measure.name in spans)
    return size and size * rewriter.estimate(scan).count_cells(scan.keys)


def _find_size(span: Span) -> int:
    """Return the bytes that a bitmap takes in a group."""
    return (span[1] - span[0]) // 8 + 32


def _count_with_bitmap(measure: AggregateMeasure, span: Span) -> AggregateMeasure:
    def state(arguments: Sequence[Argument], _: Sequence[float]) -> PartialState:
        bits = f"bitstring_agg({arguments[0].sql}, {span[0]}, {span[1]})"
        part = BitmapPart("bitmap", bits, MERGED_BITS, "BIT", size=_find_size(span))
        return PartialState((part,), COUNTED_BITS, stored=False)

    def render(arguments: Sequence[Argument], fractions: Sequence[float]) -> str:
        merged = state(arguments, fractions)
        return merged.answer.format(merged.parts[0].sql)

    return replace(measure, aggregation=replace(measure.aggregation, render=render, state=state, counts_distinct=False))


def _build_span(low: int | None, high: int | None) -> Span | None:
    """Return the range of the values, None if there are none or if they need more than 64 bits with a sign."""
    return None if low is None or high is None or high >= 2**63 else (low, high)


def _keep_integer(value: object) -> int | None:
    return value if isinstance(value, int) else None
