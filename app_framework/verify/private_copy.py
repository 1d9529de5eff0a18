"""A copy of some rows of a cube, and the same cube over them. Its commits and aggregates touch no other data."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, cast

from app_framework._internal.tabular.quoting import names, quote
from app_framework.database.database import Database
from app_framework.database.errors import ModelError
from app_framework.database.limits import DatabaseLimits
from app_framework.database.model.changes import Condition, Delete, Insert
from app_framework.database.model.schema import Table
from app_framework.olap.cube import Cube
from app_framework.olap.model.calculation import Lookup
from app_framework.olap.model.cube_model import CalculatedMeasure, built_on
from app_framework.olap.model.definition import AggregatesDefinition, CubeDefinition, LevelDefinition, OrderDefinition
from app_framework.olap.model.reached_tables import list_marker_tables
from app_framework.verify.naive_model import TIMES

if TYPE_CHECKING:
    from app_framework._internal.tabular.rows import ArrowStream
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView
    from app_framework.olap.query import CubeQuery
    from app_framework.verify.laws.counterparts import Variant
    from app_framework.verify.raw_rows import RawRows

ROWS_MAX = 30_000
"""The rows of the base table that are copied, chosen at random. Numbers that differ do so with few rows, too."""

REFERENCED_MAX = 500_000
"""The rows of every other table that are copied. For rows that refer to others, there is no match."""

LATER = 10
"""One of so many rows is inserted later, when there are aggregates."""

REMOVED = 7
"""One of so many rows is removed in the end."""


class PrivateCopy:
    """A cube over a copy of some rows. Close it after use.

    Args:
        cube: the cube.
        seed: decides which rows are copied.
        rows_max: the most rows of the base table.

    Attributes:
        cube: the same cube over the copy.
        changes: what changes the rows during a verification.
        versions: nothing, because the newest rows are read.
    """

    versions: Mapping[str, int] | None = None

    def __init__(self, cube: Cube, seed: int, rows_max: int = ROWS_MAX) -> None:
        source = cube.database
        tables = {join.table.name: join.table for join in cube.model.joins.joins.values()}
        self._base = cube.model.joins.base
        steps = (
            measure.calculation for measure in cube.model.measures.values() if isinstance(measure, CalculatedMeasure)
        )
        tables |= {step.table: source.tables[step.table] for step in steps if isinstance(step, Lookup)}
        tables |= {name: source.tables[name] for name in list_marker_tables(cube.model)}

        def read(cursor: Cursor, view: DataView) -> tuple[dict[str, ArrowStream], ArrowStream]:
            # Of a cube that shows only some rows to a user, these are the rows.
            some = partial(_sample_rows, cursor, cube.model.joins.at(view.sources).sources, seed)
            copied = [name for name, table in tables.items() if name != self._base.name and not table.engine]
            others = {name: some(name, REFERENCED_MAX) for name in copied}
            first = some(self._base.name, rows_max, f"% {LATER} <> 0")
            return {self._base.name: first, **others}, some(self._base.name, rows_max // LATER, f"% {LATER} = 0")

        rows, self._later = source.submit_job(lambda cursor: source.read(cursor, partial(read, cursor))).result()
        self._database = Database.open(
            tables=[
                Table(
                    name, key=table.key, columns={column: schema.type.sql for column, schema in table.columns.items()}
                )
                for name, table in tables.items()
            ],
            references=[
                reference for reference in source.references if {reference.source, reference.target} <= tables.keys()
            ],
            limits=DatabaseLimits(threads=2),
        )
        self._database.commit([Insert(name, found) for name, found in rows.items()])
        # A sample of the rows must not decide anew which tables are calendars.
        self.cube = Cube(replace(cube.models.get(), roles=None), self._database)
        # The definition of a part also has what its user must not see, so no other model is built from it.
        self._definition = None if cube.is_part else cube.model.definition
        self._variants: dict[Variant, Cube | None] = {"same": self.cube}
        self.changes = [self._add_rows, self._remove_rows]

    def load(self, raw: RawRows) -> None:
        """Make the raw rows those of the copy."""
        raw.load_trees(self.cube)
        raw.load(self._rows())

    def prepare(self, levels: Sequence[str]) -> None:
        """Build an aggregate with some levels."""
        store = self.cube.aggregates
        store.build(store.shape(levels)).result()

    def find_variant(self, variant: Variant, raw: RawRows) -> Cube | None:
        """Return a cube over the same rows that must have the same numbers; None if it cannot be built."""
        if variant not in self._variants:
            self._variants[variant] = None
            if self._definition is not None:
                with suppress(ModelError):  # it has an aggregation of the application, or reads another table
                    self._variants[variant] = Cube.of(_vary(self._definition, variant, raw), self._database)
        return self._variants[variant]

    def explain(self, query: CubeQuery) -> str:
        """Return the statement with which the cube answers a query."""
        with ThreadPoolExecutor(1) as thread:  # this thread may have an event loop
            return str(thread.submit(asyncio.run, self.cube.explain(query)).result()["sql"])

    def _rows(self) -> dict[str, ArrowStream]:

        def read(cursor: Cursor, view: DataView) -> dict[str, ArrowStream]:
            return {
                name: _read_arrow(cursor, f"FROM {view.sources.get(name) or quote(name)}")
                for name in self._database.tables
            }

        return self._database.submit_job(lambda cursor: self._database.read(cursor, partial(read, cursor))).result()

    def _add_rows(self) -> None:
        """Insert the rows that were left out at first."""
        self._database.commit([Insert(self._base.name, self._later)])

    def _remove_rows(self) -> None:
        """Remove some rows of the base table."""
        row = f"hash({names(self._base.columns)})"
        self._database.commit([Delete(self._base.name, Condition(f"{row} % {REMOVED} = 0"))])

    def close(self) -> None:
        """Close the cube, its variants and their database."""
        for cube in filter(None, self._variants.values()):
            cube.close()
        self._database.close()


def find_refused_measures(cube: Cube) -> dict[str, str]:
    """Return the measures that are built on a lookup in an engine, each with the reason. A copy lacks these rows."""
    refused = {}
    for name in cube.model.measure_names:
        for measure in built_on([name], cube.model.measures):
            step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
            if isinstance(step, Lookup) and step.engine:
                refused[name] = f"the cube refuses its `lookup` in table {step.table!r} of engine {step.engine!r}"
    return refused


def _vary(definition: CubeDefinition, variant: Variant, raw: RawRows) -> CubeDefinition:
    """Return a definition without aggregates, in which the levels of calendars may be written or sorted differently."""
    calendars = [raw.calendars.find(level) for level in raw.model.levels.values() if level.family in TIMES]
    times = {level for calendar in calendars if calendar for level in calendar.levels} - raw.model.slicing.keys()

    def vary_level(level: LevelDefinition, hierarchy: str) -> LevelDefinition:
        known = raw.model.levels[f"{hierarchy}.{level.name}"]
        if known in times and variant == "descending":
            return replace(level, order=OrderDefinition(level.path, descending=True))
        if known in times and variant == "respelled" and known.family not in TIMES:
            return replace(level, text=f"CASE WHEN true THEN {level.text} END")
        return level

    dimensions = []
    for dimension in definition.dimensions:
        hierarchies = (
            replace(
                hierarchy,
                levels=tuple(vary_level(level, f"{dimension.name}.{hierarchy.name}") for level in hierarchy.levels),
            )
            for hierarchy in dimension.hierarchies
        )
        dimensions.append(replace(dimension, hierarchies=tuple(hierarchies)))
    return replace(definition, dimensions=tuple(dimensions), aggregates=AggregatesDefinition(automatic=False))


def _sample_rows(
    cursor: Cursor, sources: Mapping[str, str], seed: int, name: str, rows_max: int, kept: str = ""
) -> ArrowStream:
    """Return some rows of a table, the same ones for the same seed."""
    row = f"hash(*COLUMNS(*), {seed})"
    where = f" WHERE {row} {kept}" if kept else ""
    sql = f"SELECT * FROM {sources.get(name) or quote(name)}{where} ORDER BY {row} LIMIT {rows_max}"  # noqa: S608
    return _read_arrow(cursor, sql)


def _read_arrow(cursor: Cursor, sql: str) -> ArrowStream:
    return cast("ArrowStream", cursor.arrow(sql))
