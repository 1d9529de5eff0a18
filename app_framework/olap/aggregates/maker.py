"""The statements that store an aggregate: from the rows, from a finer aggregate, or from its own earlier version."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from app_framework._internal.tabular.errors import EngineError
from app_framework._internal.tabular.quoting import quote
from app_framework.database.errors import ResultTooLargeError
from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.database.versions.history import DataView
from app_framework.olap.aggregates.aggregate import (
    VALUE_BYTES,
    Aggregate,
    AggregateShape,
    groups_of_groups,
    groups_of_rows,
    groups_of_scan,
)
from app_framework.olap.aggregates.array_sums import ELEMENTS_MAX
from app_framework.olap.aggregates.correction import write_with_added
from app_framework.olap.aggregates.joined_changes import JoinedChanges
from app_framework.olap.aggregates.materialized import MaterializedAggregate, count_changes
from app_framework.olap.aggregates.stored_codes import CODED_GROUPS_MIN, store_codes
from app_framework.olap.aggregates.used_columns import find_used_columns
from app_framework.olap.errors import TooLargeError
from app_framework.olap.execution.attempt import Attempt
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.optimizer.optimizer import Optimizer, ScanRewriter
from app_framework.olap.optimizer.scan import Scan

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor

_log = logging.getLogger("app_framework.olap.aggregates.store")


@dataclass(frozen=True, slots=True)
class Build:
    """A request for an aggregate of the newest version."""

    shape: AggregateShape
    rows_max: int  # the largest number of its groups
    old: MaterializedAggregate | None = None  # its earlier version


@dataclass(eq=False, repr=False)
class AggregateMaker:
    """Makes the tables of the aggregates of one cube, in background jobs."""

    model: CubeModel
    database: Database
    optimizer: Optimizer
    list_materialized: Callable[[], Sequence[MaterializedAggregate]]  # returns the possible sources of others
    # the levels for which sums of arrays could not be stored
    without_arrays: set[frozenset[str]] = field(default_factory=set, init=False)

    def make(self, cursor: Cursor, build: Build) -> MaterializedAggregate:
        """Make an aggregate. Arrays that it cannot store do not hinder the other measures.

        Raises:
            TooLargeError, ResultTooLargeError, EngineError: it cannot be made.
        """
        if build.shape.arrays:
            try:
                return self._make_table(cursor, build, Attempt())
            except (EngineError, ResultTooLargeError, _TooManyElementsError) as error:
                if isinstance(error, EngineError) and error.kind == "interrupted":
                    raise
                _log.warning("aggregate %s of cube %r stores no arrays: %s", build.shape, self.model.name, error)
            self.without_arrays.add(build.shape.names)
            build = replace(build, shape=self.remove_arrays(build.shape), old=None)
        attempt = Attempt()
        return attempt.run(lambda: self._make_table(cursor, build, attempt))

    def remove_arrays(self, shape: AggregateShape) -> AggregateShape:
        """Return a shape without sums of arrays."""
        return AggregateShape.of(
            shape.levels, (measure for measure in self._list_measures(shape) if not measure.by_element)
        )

    def _list_measures(self, shape: AggregateShape) -> list[AggregateMeasure]:
        measures = self.model.measures.values()
        return [
            measure for measure in measures if isinstance(measure, AggregateMeasure) and measure.name in shape.answers
        ]

    def _make_table(self, cursor: Cursor, build: Build, attempt: Attempt) -> MaterializedAggregate:
        shape = build.shape
        tree = self.model.joins
        database = self.database
        columns = find_used_columns(shape, tree)
        joined = build.old.joined if build.old else JoinedChanges(tree, shape.joins, columns)
        hold = database.snapshots.holds.add(joined.tables, database.version)
        changes = count_changes(database, joined)
        elements = 0
        with database.scratch(cursor) as table:
            if shape.arrays:
                bare = replace(shape, arrays={})
                groups = self._write_from_materialized(cursor, bare, table.version, build.old) or groups_of_rows(
                    bare, tree
                )
                elements = _count_elements(cursor, shape, groups)
            sql = self._write_from_materialized(cursor, shape, table.version, build.old)
            array_bits = 0
            if sql is None:
                sql, array_bits = self._write_from_rows(cursor, shape, table.version, attempt)
            cursor.use_group_arrays(array_bits)
            rows = cursor.count(f"CREATE TABLE {table.name} AS FROM ({sql}) LIMIT {build.rows_max + 1}")
            cursor.use_group_arrays(0)
            if rows > build.rows_max:
                raise TooLargeError(build.rows_max)
            adds_codes = self.optimizer.rewrites.applies("member-codes", pays=rows >= CODED_GROUPS_MIN)
            coded = store_codes(cursor, table.name, shape.levels, adds_codes=adds_codes)
        others = joined.tables - {tree.base.name}
        made = Aggregate(self.model.name, shape, table.name, table.version, rows, others, coded)
        size = rows * shape.group_bytes + elements * VALUE_BYTES
        return MaterializedAggregate(made, joined, hold, changes, shape, columns[tree.base.name], size)

    def _write_from_materialized(
        self, cursor: Cursor, shape: AggregateShape, version: int, old: MaterializedAggregate | None
    ) -> str | None:
        """Return the SQL of the groups over other aggregates. It never subtracts, so rounding errors do not add up."""
        tree = self.model.joins
        for materialized in self.list_materialized():
            other = materialized.aggregate
            if (
                other.shape.names > shape.names
                and other.shape.covers(shape)
                and materialized.is_current(self.database, version)
            ):
                return groups_of_groups(shape, other.table, other.shape)
        if old is None or not old.aggregate.shape.covers(shape):
            return None
        changed = ChangedRows(self.database, old.aggregate.version, DataView(version))
        if not old.joined.allow_correction(changed, cursor.rows):
            return None
        if not changed.may_differ(tree.base.name):
            return f"FROM {old.aggregate.table}"
        if (rows := old.find_additions(tree.base.name, changed, cursor.rows)) is None:
            return None
        return groups_of_groups(shape, f"({write_with_added(old.aggregate, shape, tree.at({tree.base.name: rows}))})")

    def _write_from_rows(
        self, cursor: Cursor, shape: AggregateShape, version: int, attempt: Attempt
    ) -> tuple[str, int]:
        """Return the SQL of the groups over the rows, and the size of the arrays in which it may keep them."""
        if shape.arrays or not attempt.may_rewrite:
            return groups_of_rows(shape, self.model.joins), 0
        attempt.has_rewritten = True  # the statements that choose a rewrite may fail, too
        measures = tuple(measure for measure in self._list_measures(shape) if measure.stored_state is not None)
        parts = tuple(part for part, _ in shape.parts.values())
        rewriter = ScanRewriter(self.optimizer, cursor.rows, DataView(version))
        facts = rewriter.rewrite(Scan(self.model.joins, shape.levels, (), measures, parts=parts, time_zone=""))
        attempt.has_rewritten = bool(rewriter.applied)
        return groups_of_scan(shape, facts), rewriter.array_bits


class _TooManyElementsError(Exception):
    """Raised when the arrays of an aggregate would take too much memory."""


def _count_elements(cursor: Cursor, shape: AggregateShape, groups: str) -> int:
    """Refuse too many elements before they are added up. `groups` is the SQL of the groups without their arrays."""
    lengths = (
        " // ".join(quote(shape.parts[part.sql][1]) for part in array_sum.parts) for array_sum in shape.arrays.values()
    )
    total = " + ".join(f"coalesce(sum({length}), 0)" for length in lengths)
    if (count := int(str(cursor.rows(f"SELECT {total} FROM ({groups})")[0][0]))) > ELEMENTS_MAX:
        raise _TooManyElementsError(f"they have {count:,} elements; the limit is {ELEMENTS_MAX:,}. Use fewer levels.")
    return count
