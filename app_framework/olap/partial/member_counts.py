"""The members of a data cube, kept up to date by counting their rows. A member leaves with its last row."""

# ruff: noqa: S608 - names are quoted, and the expressions come from the model

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, cast

import pyarrow as pa

from app_framework._internal.tabular.datatype import BIGINT
from app_framework._internal.tabular.errors import EngineError
from app_framework.database.errors import ResultTooLargeError
from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.olap.aggregates.joined_changes import JoinedChanges
from app_framework.olap.errors import QueryError
from app_framework.olap.model.aggregation import COUNT
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.model.dimension import JoinTree, Level
from app_framework.olap.partial.executor import PartialExecutor
from app_framework.olap.partial.paths import CountedPaths, PathLevel, Paths, WrongPathsError
from app_framework.olap.partial.query import PartialCell, PartialCuboid, PartialQuery
from app_framework.olap.planner.guards import can_fail

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView
    from app_framework.database.versions.holds import Hold

_log = logging.getLogger(__name__)

_ROWS = AggregateMeasure(
    name="rows", kind="count", text="count(*)", type=BIGINT, partial="mergeable", aggregation=COUNT
)


@dataclass(frozen=True, slots=True)
class _Counts:
    version: int
    hierarchies: Mapping[str, CountedPaths]


class MemberCounts:
    """Reads the paths of hierarchies: first from all rows, and then from the changed ones. One task may use it.

    Args:
        model: the model of the cube.
        database: has its rows.
        hierarchies: the levels of each hierarchy, by its full name.
        members_max: the largest number of paths in one hierarchy.
        timeout_s: the time for reading them.
    """

    def __init__(
        self,
        model: CubeModel,
        database: Database,
        hierarchies: Mapping[str, Sequence[PathLevel]],
        members_max: int,
        timeout_s: float,
    ) -> None:
        self._tree = model.joins
        self._database = database
        self._hierarchies = hierarchies
        self._members_max = members_max
        self._timeout_s = timeout_s
        self._use_model(replace(model, measures={_ROWS.name: _ROWS}))
        self._is_tolerant = False
        self._joins = {path for levels in self._levels for level in levels for path in level.joins | level.order.joins}
        self._joined = JoinedChanges(self._tree, self._joins)
        self._counts: _Counts | None = None
        self._hold: Hold | None = None

    def _use_model(self, model: CubeModel) -> None:
        self._model = model
        self._executor = PartialExecutor(model, self._database, rows_max=self._members_max)
        by_name = {level.full_name: level for level in model.levels}
        self._levels = [[by_name[level.name] for level in levels] for levels in self._hierarchies.values()]

    async def read(self) -> tuple[int, dict[str, Paths]]:
        """Return the newest version and the paths in it. Unchanged paths are the same objects as before.

        Raises:
            TooLargeError: a hierarchy has too many paths.
            OverloadedError, QueryTimeoutError, IncompleteTableError: the database cannot read them now.
        """
        database = self._database
        known = self._counts
        counts = None
        database.require_complete(join.table.name for join in self._tree.joins.values())
        hold = database.snapshots.holds.add(self._joined.tables, database.version)
        if known is not None:
            # Reading all rows finds the cause of an error.
            with suppress(EngineError, ResultTooLargeError, WrongPathsError):
                counts = await database.submit_job(
                    lambda cursor: database.read(cursor, partial(self._correct, known, cursor)), self._timeout_s
                ).wait()
        counts = counts or await self.count([*self._hierarchies])
        self._counts = counts
        self._hold = hold
        return counts.version, {name: hierarchy.paths for name, hierarchy in counts.hierarchies.items()}

    async def count(self, hierarchies: Sequence[str]) -> _Counts:
        """Read the paths of some hierarchies from all rows. It raises the errors of `read`."""
        cells = (PartialCell(_ROWS.name),)
        cuboids = (
            PartialCuboid(tuple(other_level.name for other_level in self._hierarchies[name]), cells=cells)
            for name in hierarchies
        )
        query = PartialQuery(tuple(cuboids), timeout_s=self._timeout_s, rows_max=self._members_max)
        try:
            result = await self._executor.answer(query)
        except QueryError as error:
            if self._is_tolerant:
                raise
            # Without published members, the data cube would answer nobody, because of one value of one tenant.
            _log.warning("cube %r publishes the member null for some rows. Correct them: %s", self._model.name, error)
            self._is_tolerant = True
            self._use_model(_tolerate_values(self._model))
            result = await self._executor.answer(query)
        found = {}
        for name, table in zip(hierarchies, result.tables, strict=True):
            found[name] = CountedPaths.read(self._hierarchies[name], table)
            if self._counts and not len((before := self._counts.hierarchies[name].paths).delta(found[name].paths)):
                found[name] = replace(found[name], paths=before)
        return _Counts(result.version, found)

    def _correct(self, known: _Counts, cursor: Cursor, view: DataView) -> _Counts | None:
        """Return the counts in a later version, None if all rows must be read."""
        changed = ChangedRows(self._database, known.version, view)
        if self._tree.list_bridges(self._joins):
            is_changed = any(changed.may_differ(name) for name in {self._tree.base.name, *self._joined.tables})
            return None if is_changed else replace(known, version=view.version)
        if not self._joined.allow_correction(changed, cursor.rows):
            return None
        if not (self._levels and changed.may_differ(self._tree.base.name)):
            return replace(known, version=view.version)
        changes = cast("pa.Table", cursor.arrow(self._write_changes(changed), (), self._members_max))
        found = {}
        for i, (name, counted) in enumerate(known.hierarchies.items()):
            names = counted.paths.table.column_names
            own = changes.select([*(f"k{i}_{j}" for j in range(len(names))), "n"]).filter(changes[f"h{i}"])
            found[name] = counted.add_rows(own.rename_columns([*names, "#n"]))
        fits = all(len(counted.paths) <= self._members_max for counted in found.values())
        return _Counts(view.version, found) if fits else None

    def _write_changes(self, changed: ChangedRows) -> str:
        """Write one statement for the number of rows that each path of each hierarchy has gained."""
        columns = list[str]()
        groupings = []
        for i, levels in enumerate(self._levels):
            values = [
                sql
                for level in levels
                for sql in (level.sql, level.order.key and level.order.row_key(level.sql))
                if sql
            ]
            columns += [f"{sql} AS k{i}_{j}" for j, sql in enumerate(values)]
            groupings.append(", ".join(f"k{i}_{j}" for j in range(len(values))))
        base = self._tree.base.name
        joins = self._tree.needed(self._joins)
        rows = " UNION ALL ".join(
            f"SELECT {', '.join(columns)}, {sign} AS sign FROM {self._tree.at({base: source}).from_clause(joins)}"
            for sign, source in ((1, changed.write_added(base)), (-1, changed.write_removed(base)))
        )
        keys = ", ".join(f"GROUPING(k{i}_0) = 0 AS h{i}, {grouping}" for i, grouping in enumerate(groupings))
        return (
            f"SELECT {keys}, CAST(sum(sign) AS BIGINT) AS n FROM ({rows})"
            f" GROUP BY GROUPING SETS ({', '.join(f'({grouping})' for grouping in groupings)})"
            f" HAVING n <> 0 LIMIT {self._members_max + 1}"
        )


def _tolerate_values(model: CubeModel) -> CubeModel:
    """Return a model whose levels have the member null where they cannot be computed."""
    dimensions = []
    for dimension in model.dimensions:
        hierarchies = (
            replace(hierarchy, levels=tuple(_tolerate_level(level, model.joins) for level in hierarchy.levels))
            for hierarchy in dimension.hierarchies
        )
        dimensions.append(replace(dimension, hierarchies=tuple(hierarchies)))
    return replace(model, dimensions=tuple(dimensions))


def _tolerate_level(level: Level, tree: JoinTree) -> Level:
    if not can_fail(level, tree):
        return level
    order = replace(level.order, key=f"TRY({level.order.key})") if level.order.key else level.order
    return replace(level, sql=f"TRY({level.sql})", order=order)
