"""The rewrite `top-cells`: of a long list, only the cells of the requested page get their costly measures.

Distinct counts and medians need all values of a cell, which takes thirty times as long as sums if there are thousands
of cells. So cheaper statements first find the members that the first cells can have, and these become filters. Any
superset of these members gives the same result, because the query keeps its order and its limit.

- If the order needs no costly measure, the query without such measures lists the members.
- If it begins with the largest distinct count, the number of values is an upper bound of that count. The cells with the
  most values are counted exactly. A cell with fewer values than the last of the best ones cannot be among them.

A `top` that is sorted by a level needs no further statement: see `planner/group_bounds.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import date
from typing import TYPE_CHECKING, cast

from app_framework.olap.model.aggregation import COUNT
from app_framework.olap.model.cube_model import AggregateMeasure, Measure
from app_framework.olap.model.dimension import Predicate
from app_framework.olap.optimizer.optimizer import CODED_ROWS_MIN, ScanRewriter, list_scans
from app_framework.olap.planner.group_bounds import count_sampled_values
from app_framework.olap.planner.plan import QueryPlan, TopPerGroup
from app_framework.olap.query import In, Order

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row

CANDIDATES_MAX = 5_000
"""The most cells whose members become a filter."""
CELLS_MIN = 500
CELLS_PER_WANTED_MIN = 5
"""The fewest cells, in all and for each requested one, at which further passes over the rows pay."""
INCLUDED_SHARE_MIN = 0.2
"""The smallest share of the rows that excluded members may leave. Each pass also reads the excluded rows."""
BOUNDED_COUNT_MAX = 100
"""The largest `top` for which a first pass keeps values of each group."""

_BOUNDED_FAMILIES = ("integer", "decimal", "float", "date", "timestamp", "zoned")
_MEMBER_TYPES: dict[str, type] = {"text": str, "integer": int, "boolean": bool, "date": date}
"""The families of levels whose members are the same after the way to Python and back."""


@dataclass(frozen=True, slots=True)
class TopCells:
    """Finds the candidates for the first detail rows of a plan."""

    rewriter: ScanRewriter
    read: Callable[[QueryPlan], Sequence[Row]]  # returns the rows of a plan, in the version that the query reads

    def find_filters(self, plan: QueryPlan) -> tuple[Predicate, ...]:
        """Return filters on the levels of a plan that all its requested detail rows pass, none if they do not pay."""
        if plan.limit is None or not _is_possible(plan) or not self.rewriter.allows("top-cells"):
            return ()
        wanted = plan.limit + plan.offset
        if not 0 < 2 * wanted <= CANDIDATES_MAX or not self._pays(plan, wanted):
            return ()
        details = replace(plan, totals="none", limit=wanted, offset=0)
        cells = self._list_candidates(details, wanted)
        if filters := _write_filters(plan, cells):
            self.rewriter.record("top-cells", f"{len(cells):,} candidates for the first {wanted:,} cells")
        return filters

    def _pays(self, plan: QueryPlan, wanted: int) -> bool:
        if self.rewriter.is_forced("top-cells"):
            return True
        [scan] = list_scans(plan)
        estimates = self.rewriter.estimate(scan)
        if estimates.count_rows() < CODED_ROWS_MIN:
            return False
        if estimates.count_cells(scan.keys) < max(CELLS_MIN, CELLS_PER_WANTED_MIN * wanted):
            return False
        return estimates.find_included_share() >= INCLUDED_SHARE_MIN

    def _list_candidates(self, plan: QueryPlan, wanted: int) -> Sequence[Row]:
        """Return cells among which the first ones are, or none if they cannot be distinguished from the others."""
        measures: dict[str, Measure] = {measure.name: measure for measure in (*plan.aggregates, *plan.measures)}
        levels = {key.shown for key in plan.keys}
        sorted_by = [measures[order.by] for order in plan.order if order.by not in levels]
        cheap = plan.only(*sorted_by)
        if not any(map(_is_costly, cheap.aggregates)):
            return self.read(_drop_unused_joins(replace(cheap, order=plan.order)))
        first = plan.order[0]
        count = None if first.by in levels else measures[first.by]
        if first.descending and isinstance(count, AggregateMeasure) and count.aggregation.counts_distinct:
            return self._list_by_bound(plan, count, wanted)
        return ()

    def _list_by_bound(self, plan: QueryPlan, count: AggregateMeasure, wanted: int) -> Sequence[Row]:
        """Return the cells that have enough values to be among those with the largest distinct counts."""
        bound = replace(count, aggregation=COUNT)
        if count.joins:  # the number of rows is a bound, too, and needs no join
            bound = replace(bound, arguments=(), joins=frozenset(), columns=frozenset())
        bounded = self.read(replace(_rank_by(plan, bound), limit=CANDIDATES_MAX))
        if not (probed := _write_filters(plan, bounded[: 2 * wanted])) or len(bounded) <= wanted:
            return ()
        best = self.read(replace(_rank_by(plan, count), conditions=(*plan.conditions, *probed)))
        if len(best) < wanted:  # a commit has come between the statements, and the read is retried
            return ()
        least = cast("int", best[-1][-1])
        candidates = [cell for cell in bounded if cast("int", cell[-1]) >= least]
        return candidates if len(candidates) < len(bounded) else ()


def bound_groups(plan: QueryPlan, rewriter: ScanRewriter) -> TopPerGroup | None:
    """Return the `top` of a plan with a bound for the rows of each group; None if that is impossible or slower."""
    top = plan.top
    if top is None or not top.keys or not 0 < top.count <= BOUNDED_COUNT_MAX or not _has_plain_cells(plan):
        return None
    groups = {key.shown for key in top.keys}
    order = next((order for order in plan.order if order.by not in groups), None)
    level = next((key.level for key in plan.keys if order is not None and key.shown == order.by), None)
    if order is None or level is None or plan.unnesting is not None or not rewriter.allows("top-cells"):
        return None
    if level.type.family not in _BOUNDED_FAMILIES or level.order.key or level.order.listed:
        return None
    # The join may compute a member before a filter or a rule has left out its row.
    compared = [level, *(key.level for key in top.keys)]
    if any(own.expression.tree.get("class") != "COLUMN_REF" for own in compared):
        return None
    if not rewriter.is_forced("top-cells"):
        [scan] = list_scans(plan)
        estimates = rewriter.estimate(scan)
        rows = estimates.count_rows()
        group_count = estimates.count_cells(key.level for key in top.keys)
        # With few members, the first values of a group are equal, and bound nothing.
        is_fine = estimates.count_members([level]) * group_count >= rows
        if (
            rows < CODED_ROWS_MIN
            or not is_fine
            or CELLS_PER_WANTED_MIN * group_count * count_sampled_values(top) > rows
        ):
            return None
    rewriter.record("top-cells", f"only the rows with the first {top.count:,} values of {order.by} in each group")
    return replace(top, bounded_by=(level, order.descending != level.order.descending))


def _has_plain_cells(plan: QueryPlan) -> bool:
    """Return whether each detail row depends only on the rows of its cell, and no condition removes it."""
    return plan.calculations is None and not (plan.measured or plan.has_derived or plan.having)


def _is_possible(plan: QueryPlan) -> bool:
    """Return whether a plan has costly measures, and plain cells whose members can become filters."""
    if not _has_plain_cells(plan) or plan.top is not None:
        return False
    if not plan.keys or any(key.level.type.family not in _MEMBER_TYPES for key in plan.keys):
        return False
    return any(map(_is_costly, plan.aggregates))


def _is_costly(measure: AggregateMeasure) -> bool:
    return measure.stored_state is None


def _rank_by(plan: QueryPlan, measure: AggregateMeasure) -> QueryPlan:
    """Return the plan of the cells with the largest values of a measure, which is their last column."""
    order = (Order(measure.name, descending=True),)
    return _drop_unused_joins(replace(plan, aggregates=(measure,), measures=(measure,), order=order))


def _drop_unused_joins(plan: QueryPlan) -> QueryPlan:
    """Return a plan without the tables that only its former measures have read."""
    [scan] = list_scans(plan)
    return replace(plan, joins=plan.tree.needed(scan.paths))


def _write_filters(plan: QueryPlan, cells: Sequence[Row]) -> tuple[Predicate, ...]:
    """Return the filters for the members of some cells, none without cells or if a member cannot be bound exactly."""
    if not cells:
        return ()
    filters = []
    for position, key in enumerate(plan.keys):
        members = tuple(dict.fromkeys(cell[position] for cell in cells))
        kind = _MEMBER_TYPES[key.level.type.family]
        # Python has the infinite dates as its first and last ones, and other dates outside its range as texts.
        if any(
            member is not None and (type(member) is not kind or member in (date.min, date.max)) for member in members
        ):
            return ()
        filters.append(Predicate(key.level, In(members)))
    return tuple(filters)
