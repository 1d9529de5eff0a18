"""Measures that read another grouping, fewer rows, finer cells or a table, through a join on the members."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import COUNTS
from app_framework.olap.model.calculation import (
    Ancestor,
    AtEnd,
    Cumulative,
    DateShift,
    Earlier,
    ExtremeMember,
    FunctionCall,
    Lookup,
    Per,
    Shift,
    Signed,
    Unfiltered,
)
from app_framework.olap.model.cube_model import CalculatedMeasure, Measure
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.cells import EMPTY, listed
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, CuboidView, is_unfiltered
from app_framework.olap.planner.derivations.carried_cells import is_carried, list_fixed_operands
from app_framework.olap.planner.derivations.shifted_cells import name_found
from app_framework.olap.planner.first_cells import keep_first_cells
from app_framework.olap.planner.joins import SharedJoins
from app_framework.olap.planner.reach import write_found
from app_framework.olap.planner.stages.columns import CellColumns
from app_framework.olap.planner.stages.inputs import StatementRows
from app_framework.olap.planner.stages.tables import StatementTables
from app_framework.olap.planner.time_stages import TimeStageWriter, join_last_cell
from app_framework.olap.planner.windows import (
    CellReading,
    aggregate_finer,
    by_grouping,
    cell_join,
    counts_nothing,
    finer_join,
    lookup_join,
    lookup_rows,
    lookup_table,
    lookup_value,
    member_joins,
    members_before,
    only_if,
)


@dataclass(eq=False, repr=False)
class JoinWriter:
    """Writes the steps that join other tables to the cells of a view."""

    plan: CalculationPlan
    rows: StatementRows
    tables: StatementTables
    columns: CellColumns
    time: TimeStageWriter
    write_cells: Callable[[Cuboid], str]  # returns the table with the cells of a cuboid
    write_view: Callable[[CuboidView], str]  # returns the table with all measures of a view
    _lookups: dict[Lookup, tuple[str, list[str]]] = field(default_factory=dict, init=False)
    _shifted_members: dict[str, str] = field(default_factory=dict, init=False)

    def write_joins(self, view: CuboidView, measures: Sequence[CalculatedMeasure], name: str) -> str:
        """Write the table with the measures that join others."""
        joins = SharedJoins(self.tables.read)
        columns = ["c.*"]
        for measure in measures:
            if isinstance(measure.calculation, AtEnd):
                columns += self._join_end(view, measure.calculation, measure, name, joins)
            elif (earlier := self._find_earlier_end(view, measure)) is not None:
                columns += self._join_end(*earlier, name, joins, measure.name)
            else:
                value = self.columns.blank_zero(view, measure, self._join(view, measure, name, joins), "c.")
                columns.append(f"{value} AS {quote(measure.name)}")
        source = "\n".join([f"{self.tables.read(name)} AS c", *joins.write()])
        return self.tables.add("step", f"SELECT{listed(columns)}\nFROM {source}")

    def _find_earlier_end(
        self, view: CuboidView, measure: CalculatedMeasure
    ) -> tuple[CuboidView, AtEnd, Measure] | None:
        """Return where a shift reads a running total, if the cells of a view can be joined with that directly."""
        earlier = measure.calculation
        if not isinstance(earlier, Earlier) or not earlier.only_beside or self.plan.list_excluded(view, measure.name):
            return None
        moved = view.of(earlier)
        total = self.plan.views[moved][earlier.read]
        end = total.calculation if isinstance(total, CalculatedMeasure) else None
        return (moved, end, total) if isinstance(end, AtEnd) else None

    def _join(self, view: CuboidView, measure: CalculatedMeasure, own: str, joins: SharedJoins) -> str:
        """Join the table that a measure reads, and return the value of the measure."""
        calculation = measure.calculation
        cuboid = view.cuboid
        groupings = self.columns.list_groupings(view)
        if isinstance(calculation, Lookup):
            table, columns = self._write_lookup(calculation)
            alias = joins.add(partial(lookup_join, calculation, table, cuboid), table)
            return lookup_value(calculation, measure.type, alias, columns.index(calculation.column), cuboid)
        assert not isinstance(calculation, FunctionCall | Signed)
        inner = view.of(calculation)
        table = own if inner == view else self.write_view(inner)
        if isinstance(calculation, Per | ExtremeMember):
            return self._join_finer(view, calculation, table, joins)
        if isinstance(calculation, Shift):
            members = cuboid.only(cuboid.path(calculation.level))
            before = self._members_before(calculation, members)
            write = partial(member_joins, calculation, table, before, cuboid, members, groupings)
            return self._read_other_period(inner, calculation.of, joins.add(write, table, before))
        assert isinstance(calculation, CellReading)
        alias = joins.add(partial(cell_join, calculation, table, cuboid, groupings), table)
        if isinstance(calculation, Unfiltered):
            return self._write_unfiltered(view, calculation, measure, alias, groupings)
        if isinstance(calculation, DateShift):
            return self._read_other_period(inner, calculation.of, alias)
        value = f"{alias}.{quote(calculation.of)}"
        if isinstance(calculation, Cumulative):
            return measure.type.write_cast(value)
        if isinstance(calculation, Earlier):
            return self._choose_own_or_found(view, calculation.of, f"{alias}.{quote(calculation.read)}", groupings)
        if isinstance(calculation, Ancestor) and calculation.share:
            part = f"CAST(c.{quote(calculation.of)} AS DOUBLE)"
            return f"{part} / nullif(CAST({value} AS DOUBLE), 0)"
        return value

    def _read_other_period(self, view: CuboidView, name: str, alias: str) -> str:
        """Write the value of a joined cell. A count is not 0 just because that cell was added without rows."""
        is_added = view.cuboid.has_members_without_rows and not is_carried(name, self.plan.known, self.plan.filters)
        return only_if(f"{alias}.{quote(EMPTY)} IS NULL" if is_added else "", f"{alias}.{quote(name)}")

    def _join_finer(self, view: CuboidView, calculation: Per | ExtremeMember, table: str, joins: SharedJoins) -> str:
        """Join the finer cells of a table, and return their aggregate."""
        inner = view.of(calculation)
        of = self.plan.measure(calculation.of)
        if (walk := inner.cuboid.first_in) is not None:
            firsts = keep_first_cells(
                walk, of.name, inner.cuboid, self.columns.list_groupings(inner), self.tables.read(table)
            )
            table = self.tables.add("firsts", firsts)
        there = ""
        if isinstance(calculation, Per) and inner.cuboid.has_members_without_rows:
            known = [f"{quote(name)} IS NOT NULL" for name in self.plan.along_time(inner, of.name)]
            fixed = list_fixed_operands(calculation, self.plan.known)
            known += [write_found(one, self.plan.known) for one in fixed if one.name in self.plan.views[inner]]
            there = f"{quote(EMPTY)} IS NULL OR {' OR '.join(known)}" if known else ""
        write = partial(finer_join, calculation, table, view.cuboid, self.columns.list_groupings(view))
        value = joins.add_aggregate(write, table, aggregate_finer(calculation, of, inner.cuboid, there))
        is_count = isinstance(calculation, Per) and calculation.aggregation.name in COUNTS
        return f"coalesce({value}, 0)" if is_count else value

    def _join_end(
        self, view: CuboidView, end: AtEnd, measure: Measure, own: str, joins: SharedJoins, name: str = ""
    ) -> list[str]:
        """Join the cell at the last member, and return the columns of the measure, which may get another name."""
        inner, column = self._find_merged(view.of(end), end.read)
        groupings = self.columns.list_groupings(view)
        table = own if inner == view else self.write_view(inner)
        tables = self.time.write_last_members(view.cuboid, end.last), table
        alias = joins.add(partial(join_last_cell, end.last, tables, view.cuboid, inner.cuboid, groupings), *tables)
        found = [f"{alias}.{quote(GROUPING)} IS NOT NULL AS {name_found(measure.name)}"] if end.last.whole else []
        value = self.columns.blank_zero(
            view, measure, self._write_value_at_end(view, end, measure, alias, column), "c."
        )
        return [f"{value} AS {quote(name or measure.name)}", *found]

    def _find_merged(self, view: CuboidView, name: str) -> tuple[CuboidView, str]:
        """Return a view and a measure with the values of another one. Reading merged cells directly saves a join."""
        measure = self.plan.views[view].get(name)
        window = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if isinstance(window, Cumulative) and window.merged and not self.plan.list_excluded(view, name):
            return view.of(window), window.of
        return view, name

    def _members_before(self, shift: Shift, members: Cuboid) -> str:
        """Write the members of a level with those that a strict shift reads, unless that table exists."""
        cells = self.write_cells(members)
        sql = members_before(shift, members, cells)
        if sql not in self._shifted_members:
            self.tables.read(cells)
            self._shifted_members[sql] = self.tables.add("members", sql)
        return self._shifted_members[sql]

    def _write_value_at_end(self, view: CuboidView, end: AtEnd, measure: Measure, alias: str, column: str) -> str:
        """Write the value at the last member, or in the cell itself where it shows the level."""
        found = f"{alias}.{quote(column)}"
        if column != end.read:
            found = self.plan.measure(end.read).type.write_cast(found)
        running = self.plan.measure(measure.name)
        walk = running.calculation if isinstance(running, CalculatedMeasure) else None
        if isinstance(walk, Cumulative) and counts_nothing(walk, self.plan.valued(walk.of)):
            found = f"CASE WHEN {alias}.{quote(GROUPING)} IS NULL THEN 0 ELSE {found} END"
        return self._choose_own_or_found(view, end.of, found, self.columns.list_groupings(view))

    def _choose_own_or_found(self, view: CuboidView, name: str, found: str, groupings: Sequence[int]) -> str:
        """Write a value found elsewhere, or that of a measure of the cell itself at the groupings that need it."""
        own = self.plan.required_at(view, name)
        return by_grouping(groupings, lambda one: f"c.{quote(name)}" if one in own else found, "c.")

    def _write_unfiltered(
        self, view: CuboidView, walk: Unfiltered, measure: CalculatedMeasure, alias: str, groupings: Sequence[int]
    ) -> str:
        """Write the value found without filters. Filters apply where the path of the level is rolled up."""
        found = f"{alias}.{quote(walk.walk)}"
        filtered = measure.type.write_cast("NULL")
        if walk.of in self.plan.views[view]:
            filtered = f"c.{quote(walk.of)}"
        return by_grouping(groupings, lambda one: found if is_unfiltered(walk, view.cuboid, one) else filtered, "c.")

    def _write_lookup(self, lookup: Lookup) -> tuple[str, list[str]]:
        """Write the table with all columns that lookups read in the same row, unless it exists, and return both."""
        row = replace(lookup, column="")
        if row not in self._lookups:
            columns = sorted({other.column for other in self.plan.lookups if replace(other, column="") == row})
            if self.rows.aggregate is not None and lookup.engine == self.rows.tree.base.engine:
                rows = self.rows.aggregate(lookup_rows(lookup, columns), ())
                sql = lookup_table(replace(lookup, fixed=()), columns, f"({rows})")
            else:
                sql = lookup_table(lookup, columns, self.rows.tree.source(lookup.table))
            self._lookups[row] = self.tables.add("lookup", sql), columns
        return self._lookups[row]
