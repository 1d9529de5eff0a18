"""The groups of a shared scan, in a temporary table from which its queries are answered."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.errors import DatabaseError
from app_framework._internal.tabular.quoting import quote
from app_framework.olap.optimizer.optimizer import Optimizer, ScanRewriter

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView
    from app_framework.olap.optimizer.shared_scan import ScanNeed, SharedScan
    from app_framework.olap.planner.plan import QueryPlan
    from app_framework.olap.planner.rewrites import AppliedRewrite

TABLE_ROWS_MAX = 1_000_000
"""The most groups of one scan, in case the estimates are wrong."""

_TABLE = quote("##shared scan")


@dataclass(frozen=True, slots=True)
class StoredGroups:
    """The groups of a scan that has run."""

    scan: SharedScan
    statement: tuple[str, tuple[object, ...]]  # the statement that has stored them, with its bound values
    applied: Sequence[AppliedRewrite]  # its rewrites

    def rewrite(self, need: ScanNeed) -> QueryPlan:
        """Return the plan of a query over the groups."""
        plan = self.scan.rewrite(need, f"temp.{_TABLE}")
        return replace(plan, rewritten=(*plan.rewritten, *self.applied))


@contextmanager
def store_groups(
    cursor: Cursor, view: DataView, optimizer: Optimizer, scan: SharedScan
) -> Iterator[StoredGroups | None]:
    """Run a scan and keep its groups during the block. Yield None if there are too many."""
    rewriter = ScanRewriter(optimizer, cursor.rows, view)
    text, parameters = scan.write(rewriter.rewrite(scan.find_scan()))
    create = f"CREATE OR REPLACE TEMP TABLE {_TABLE} AS {text}\nLIMIT {TABLE_ROWS_MAX + 1}"
    try:
        with cursor.grouping_in_arrays(rewriter.array_bits):
            fits = cursor.count(create, parameters) <= TABLE_ROWS_MAX
        if not fits:
            optimizer.statistics.forget_estimates()
        yield StoredGroups(scan, (create, tuple(parameters)), rewriter.applied) if fits else None
    finally:
        with suppress(DatabaseError):  # a failed transaction has removed it
            cursor.execute(f"DROP TABLE IF EXISTS temp.{_TABLE}")
