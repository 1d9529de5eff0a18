"""The automatic choice of aggregates: after a query has read rows, the cube builds one for it and for those ahead.

`misses.py` decides for which query, `advisor.py` with which levels, and `build_queue.py` when.

An aggregate gets the levels of its query and further ones up to about 120,000 groups. It stores the measures that
queries have used, and 32 others.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.errors import EngineError
from app_framework.database.errors import ResultTooLargeError
from app_framework.olap.aggregates.advisor import Advice, Adviser
from app_framework.olap.aggregates.maker import Build
from app_framework.olap.aggregates.misses import ESTIMATE_COST, Miss, Misses

if TYPE_CHECKING:
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.olap.aggregates.materialized import MaterializedAggregate
    from app_framework.olap.optimizer.statistics import Run
    from app_framework.olap.planner.plan import QueryPlan

UNFIT_MAX = 1_000


@dataclass(eq=False, repr=False)
class AheadBuilder:
    """Builds aggregates for the queries of one cube that had to read rows."""

    adviser: Adviser  # chooses their levels
    list_materialized: Callable[[], Sequence[MaterializedAggregate]]  # returns the aggregates of the cube
    refused: Collection[frozenset[str]]  # the levels of the aggregates that could not be materialized
    # Makes and keeps an aggregate for some advice, or adds it to `refused`.
    keep: Callable[[Cursor, Build, Advice], None]

    def __post_init__(self) -> None:
        self._misses = Misses(self.adviser.limits.questions)
        self._unfit = RecentValues[Miss, int](UNFIT_MAX)  # the misses without an aggregate, with the rows at that time

    @property
    def is_due(self) -> bool:
        """Whether an aggregate may be built now."""
        return self._misses.is_due

    @property
    def is_overdue(self) -> bool:
        """Whether it must not wait for an idle period any longer."""
        return self._misses.is_overdue

    def note_query(self, miss: Miss | None, plan: QueryPlan, run: Run) -> None:
        """Record a query, with its kind if it reads rows that an aggregate could save."""
        if miss is not None:
            rows = self.adviser.count_rows(run)
            rows_then = self._unfit.get(miss)
            is_unfit = rows_then is not None and rows_then / 2 <= rows <= rows_then * 2
            if is_unfit or not self.adviser.may_be_large(run):
                miss = None
        self._misses.note_query(miss, is_quick=miss is not None and self.adviser.is_quick(plan, miss.measures, run))

    def forget_misses(self) -> None:
        """Build nothing for the queries so far."""
        self._misses.discard(lambda _: True)

    def build_next(self, cursor: Cursor) -> None:
        """Build the aggregate for one miss.

        Raises:
            EngineError: the build was interrupted. The miss stays.
        """
        self._misses.discard(self._is_covered)
        if (miss := self._misses.find_next()) is None:
            return
        rows = 0
        stays = False
        try:
            rows = self.adviser.count_rows(cursor.rows)
            stays = self._build(cursor, miss, rows)
        except (EngineError, ResultTooLargeError) as error:  # such as a level that cannot be computed
            self._misses.charge(1)
            if isinstance(error, EngineError) and error.kind == "interrupted":
                stays = True
                raise
        finally:
            if not (stays or self._is_covered(miss)):
                self._unfit.keep(miss, rows)
                self._misses.discard(miss.__eq__)
            self._misses.discard(self._is_covered)

    def _build(self, cursor: Cursor, miss: Miss, rows: int) -> bool:
        """Build an aggregate if one fits. Return whether it was refused, so that a narrower one may follow."""
        adviser = self.adviser
        run = cursor.rows
        declared = [materialized.aggregate for materialized in self.list_materialized() if not materialized.chosen]
        if rows * adviser.estimate_width(run) < adviser.limits.rows_min:
            return False
        limit = adviser.find_limit(run, declared)
        advice = adviser.advise_one(run, miss.levels, limit, self.refused, miss.avoided)
        if not advice.choices:
            self._misses.charge(ESTIMATE_COST)
            return False
        shape = adviser.shape(advice.choices[0].levels, miss.avoided)
        self.keep(cursor, Build(shape, limit), advice)
        self._misses.charge(1)
        return shape.names in self.refused

    def _is_covered(self, miss: Miss) -> bool:
        return any(
            miss.levels <= aggregate.shape.names
            and miss.measures <= aggregate.shape.answers
            and not miss.avoided & aggregate.tables
            for aggregate in (materialized.aggregate for materialized in self.list_materialized())
        )
