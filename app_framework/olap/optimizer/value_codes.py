"""The rewrite `member-codes` for counted texts. Numbers in their place fit into bitmaps, and are hashed faster.

The texts of a joined table are numbered there, before the join. Those of the base table have the codes of members.
"""

# ruff: noqa: S608 - names and texts are quoted

from __future__ import annotations

from dataclasses import replace

from app_framework._internal.tabular.datatype import BIGINT
from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import Argument
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Join
from app_framework.olap.optimizer.member_codes import TextColumn, add_columns, write_enum
from app_framework.olap.optimizer.optimizer import CODED_ROWS_MIN, ROWS_PER_GROUP_MIN, ScanRewriter, list_scans
from app_framework.olap.planner.plan import QueryPlan

Span = tuple[int, int]
"""The smallest and the largest value."""


def number_texts(plan: QueryPlan, rewriter: ScanRewriter) -> tuple[QueryPlan, dict[str, Span]]:
    """Return the plan that counts numbers instead of texts, and the range of the numbers of each such measure."""
    numbers: dict[str, str] = {}
    ranks: dict[str, tuple[Join, str]] = {}
    spans: dict[str, Span] = {}
    for measure in plan.aggregates:
        column = TextColumn.of_argument(measure, plan.tree) if measure.aggregation.counts_distinct else None
        if column is None or not _pays(plan, column, rewriter):
            continue
        if column.join.path:
            name = quote(column.name)
            ranks[measure.name] = (
                column.join,
                f"CASE WHEN {name} IS NOT NULL THEN dense_rank() OVER (ORDER BY {name}) END",
            )
            [(rows,)] = rewriter.run(f"SELECT count(*) FROM {plan.tree.source(column.join.table.name)}", ())
            spans[measure.name] = 0, int(str(rows))
        elif texts := rewriter.find_texts(plan.tree, column):
            numbers[measure.name] = f"enum_code(TRY_CAST({measure.arguments[0].sql} AS {write_enum(texts)}))"
            spans[measure.name] = 0, len(texts) - 1
    if not spans:
        return plan, {}
    tree, ranked = add_columns(plan.tree, "number", ranks)
    numbers |= ranked
    rewriter.record("member-codes", f"the values of {', '.join(spans)}")
    measures = {old.name: count_numbers(old, numbers[old.name]) for old in plan.aggregates if old.name in numbers}
    return replace(plan.measuring(measures), tree=tree), spans


def count_numbers(measure: AggregateMeasure, number: str) -> AggregateMeasure:
    """Return a distinct count over the SQL of a number that each of its values has for itself."""
    return replace(measure, arguments=(Argument(number, BIGINT),))


def _pays(plan: QueryPlan, column: TextColumn, rewriter: ScanRewriter) -> bool:
    if rewriter.is_forced("member-codes"):
        return True
    if not rewriter.allows("member-codes"):
        return False
    statistics = rewriter.optimizer.statistics
    rows = max((rewriter.estimate(scan).count_rows() for scan in list_scans(plan)), default=0)
    if rows < CODED_ROWS_MIN:
        return False
    if column.join.path:
        return statistics.estimate_rows(rewriter.run, column.join.table.name) * ROWS_PER_GROUP_MIN <= rows
    return statistics.is_compressed(column.join.table.name)  # otherwise, each row is converted
