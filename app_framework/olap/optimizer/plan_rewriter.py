"""The rewrites of a plan over rows in their order: fewer cells, then bitmaps, then faster scans."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework.olap.optimizer.optimizer import Optimizer, ScanRewriter, list_scans
from app_framework.olap.optimizer.top_cells import TopCells, bound_groups
from app_framework.olap.planner.statement import write_sql

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import Row
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView
    from app_framework.olap.optimizer.bitmaps import DistinctBitmaps
    from app_framework.olap.planner.plan import QueryPlan


@dataclass(frozen=True, slots=True)
class PlanRewriter:
    """Rewrites plans for one read of one version."""

    optimizer: Optimizer
    bitmaps: DistinctBitmaps
    cursor: Cursor
    view: DataView

    def rewrite(self, plan: QueryPlan) -> QueryPlan:
        """Return the fastest plan with the same result, which is the same object if no rewrite applies."""
        narrowed = self.keep_top_cells(plan)
        if narrowed is plan or plan.totals == "none":
            return self._rewrite_scans(narrowed)
        details = self._rewrite_scans(replace(narrowed, totals="none"))
        totals = self._rewrite_scans(_plan_totals(plan))
        rewritten = tuple(dict.fromkeys([*details.rewritten, *totals.rewritten]))
        array_bits = min(filter(None, [details.array_bits, totals.array_bits]), default=0)
        return replace(details, totals=plan.totals, rewritten=rewritten, array_bits=array_bits, totals_plan=totals)

    def keep_top_cells(self, plan: QueryPlan) -> QueryPlan:
        """Return the plan with filters that its requested detail rows pass, or the same plan. They falsify totals."""
        if not plan.of_rows or plan.has_bridge:
            return plan
        rewriter = ScanRewriter(self.optimizer, self.cursor.rows, self.view)
        if filters := TopCells(rewriter, self._read).find_filters(plan):
            return replace(
                plan, conditions=(*plan.conditions, *filters), rewritten=(*plan.rewritten, *rewriter.applied)
            )
        if top := bound_groups(plan, rewriter):
            return replace(plan, top=top, rewritten=(*plan.rewritten, *rewriter.applied))
        return plan

    def _rewrite_scans(self, plan: QueryPlan) -> QueryPlan:
        if plan.of_rows:
            rewriter = ScanRewriter(self.optimizer, self.cursor.rows, self.view)
            plan = self.bitmaps.rewrite(plan, rewriter)
            if rewriter.applied:
                plan = replace(plan, rewritten=(*plan.rewritten, *rewriter.applied))
        return self.optimizer.rewrite_plan(plan, self.cursor.rows, self.view)

    def _read(self, plan: QueryPlan) -> list[Row]:
        plan = self._rewrite_scans(plan)
        statement = write_sql(plan)
        with self.cursor.grouping_in_arrays(plan.array_bits):
            return self.cursor.rows(statement.text, statement.parameters)


def _plan_totals(plan: QueryPlan) -> QueryPlan:
    """Return the plan whose cells are the totals of another one."""
    totals = replace(plan, keys=plan.keys[:-1] if plan.totals == "all" else ())
    if not totals.keys:
        totals = replace(totals, totals="none")
    [scan] = list_scans(totals)
    return replace(totals, joins=plan.tree.needed(scan.paths))
