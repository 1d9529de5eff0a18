"""The table with the cells of each cuboid, which all of its views share."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import COUNTS, PartialState
from app_framework.olap.model.calculation import DateShift
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.cells import EMPTY, ConditionWriter, columns_of, join_arrays
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, CuboidView
from app_framework.olap.planner.derivations.cells_without_rows import list_completing
from app_framework.olap.planner.listed_cells import find_finer, write_listed
from app_framework.olap.planner.missing_members import with_moved
from app_framework.olap.planner.period_texts import write_checked_order
from app_framework.olap.planner.span_cells import SpanCells
from app_framework.olap.planner.stages.columns import CellColumns, write_numbers
from app_framework.olap.planner.stages.grouped_cells import RowGrouper
from app_framework.olap.planner.stages.inputs import RunFunctions, StatementRows
from app_framework.olap.planner.stages.merged_cells import CellMerger
from app_framework.olap.planner.stages.rowless_cells import RowlessCellWriter
from app_framework.olap.planner.stages.tables import StatementTables
from app_framework.olap.planner.time_stages import TimeStageWriter


class CellWriter:
    """Chooses from what the cells of a cuboid are made, and writes them once.

    Args:
        plan: the measures to compute.
        where: writes conditions, and keeps their values in the order of the text.
        rows: the rows to aggregate.
        tables: receives the tables.
        time: writes the tables along time.
        run_functions: counts bitmaps.
        spans: the cells of the only cuboid, if they are merged from spans of days.
    """

    def __init__(
        self,
        plan: CalculationPlan,
        where: ConditionWriter,
        rows: StatementRows,
        tables: StatementTables,
        time: TimeStageWriter,
        run_functions: RunFunctions | None,
        spans: SpanCells | None,
    ) -> None:
        self._plan = plan
        self._where = where
        self._facts = rows.facts
        self._tables = tables
        self._time = time
        self._spans = spans
        self._columns = columns = CellColumns(plan)
        states: dict[tuple[Cuboid, str], PartialState] = {}
        self._grouper = RowGrouper(plan, where, rows, tables, columns, time, run_functions, states)
        self._merger = CellMerger(
            plan, tables, columns, time, run_functions, states, self.write_cells, self.with_arrays
        )
        self._rowless = RowlessCellWriter(plan, tables, columns, time, self.write_cells, self.with_arrays)
        self._cells_of: dict[Cuboid, str] = {}
        self._with_rows_of: dict[Cuboid, str] = {}

    def with_arrays(self, cuboid: Cuboid) -> str:
        """Write the cells of a cuboid, including the tables that aggregate arrays."""
        written = cuboid in self._cells_of
        cells = self.write_cells(cuboid)
        needs = self._plan.needs(cuboid)
        arrays = {key: measure for key, measure in needs.aggregates.items() if measure.by_element}
        if written or not arrays or cuboid.windows:
            return cells
        tables = {}
        for (context, name), measure in arrays.items():
            sql = self._grouper.aggregate_arrays(cuboid, measure, context)
            needed = (
                f"c.{quote(GROUPING)} IN ({write_numbers(self._plan.groupings_of(cuboid, context, name)) or 'NULL'})"
            )
            tables[self._columns.name_column(context, name)] = (
                measure,
                self._tables.read(self._tables.add("elements", sql)),
                needed,
            )
        self._cells_of[cuboid] = self._tables.add("cells", join_arrays(cuboid, self._tables.read(cells), tables))
        return self._cells_of[cuboid]

    def write_cells(self, cuboid: Cuboid) -> str:
        """Write the cells of a cuboid, unless they exist, with every aggregate that any of its views needs."""
        if cuboid in self._cells_of:
            return self._cells_of[cuboid]
        if self._spans is not None:
            self._cells_of[cuboid] = self._tables.add("cells", self._spans.write(self._facts(cuboid), self._where))
            return self._cells_of[cuboid]
        if cuboid.only_beside:
            self._cells_of[cuboid] = self._tables.add("shown", self._copy_members(cuboid))
            return self._cells_of[cuboid]
        if cuboid.windows:
            self._cells_of[cuboid] = self._tables.add("merged", self._merger.merge_cells(cuboid))
            return self._with_others(cuboid)
        self._cells_of[cuboid] = self._with_rows(cuboid)
        return self._with_others(cuboid)

    def _copy_members(self, cuboid: Cuboid) -> str:
        """Write the cells of a cuboid that has those of another one, without their measures."""
        columns = [column for key in cuboid.keys for column in columns_of(key)]
        columns += [quote(GROUPING), f"true AS {quote(EMPTY)}"]
        cells = self._tables.share(self.with_arrays(cuboid.origin))
        groupings = write_numbers(self._plan.needs(cuboid).groupings)
        return f"SELECT {', '.join(columns)} FROM {cells} WHERE {quote(GROUPING)} IN ({groupings})"

    def _with_rows(self, cuboid: Cuboid) -> str:
        """Write only the cells of a cuboid that have rows, unless they exist."""
        if cuboid not in self._with_rows_of:
            listed_cells, is_copy = self._list_cells(cuboid)
            cells = listed_cells or self._grouper.group_earliest_rows(cuboid) or self._grouper.group_rows(cuboid)
            self._with_rows_of[cuboid] = self._tables.add("cells", cells, is_copy=is_copy)
        return self._with_rows_of[cuboid]

    def _list_cells(self, cuboid: Cuboid) -> tuple[str, bool]:
        """Write the cells of a cuboid without aggregates from other cells, "" if it has to read the rows.

        Also return whether they are a copy of these cells.
        """
        if (moved := self._plan.find_shared_day_cells(cuboid)) is not None:
            days = self._tables.read(self.with_arrays(self._plan.time.find_merged_rows(moved)))
            return self._time.write_moved(moved, days, [], is_moved=False), False
        finer = find_finer(self._plan, cuboid)
        if finer is None or self._facts(finer).grouping:  # its totals may have members that its details lack
            return "", False
        groupings = sorted(self._plan.needs(cuboid).groupings)
        is_copy = groupings == [0] and len(cuboid.keys) == len(finer.keys)
        return write_listed(cuboid, groupings, finer, self._tables.share(self._with_rows(finer))), is_copy

    def _with_others(self, cuboid: Cuboid) -> str:
        """Write the cells of a cuboid together with those that have no rows, if it shows any."""
        rows_have_them = cuboid.windows and not isinstance(cuboid.windows[-1], DateShift)
        if cuboid.ends is not None and cuboid.has_ends and not rows_have_them:
            self._cells_of[cuboid] = self._tables.add("with_ends", self._rowless.with_ends(cuboid, *cuboid.ends))
        if cuboid.beside_of is not None and not rows_have_them:
            self._add_cells(cuboid, cuboid.beside_of)
        if completing := list_completing(cuboid, self._plan.time):
            members = [self._time.write_gaps(other, self._tables.read(self.write_cells(other))) for other in completing]
            self._cells_of[cuboid] = self._rowless.add_rowless_members(
                cuboid, self._cells_of[cuboid], completing, members
            )
        if (result := cuboid.carrying) is not None:
            self._add_cells(cuboid, result)
        elif cuboid.reached is not None and cuboid.has_members_without_rows and cuboid.window_periods:
            self._add_periods(cuboid, cuboid.reached[0])
        elif cuboid.reached is not None and cuboid.has_members_without_rows:
            self._cells_of[cuboid] = self._tables.add(
                "with_vanished", self._rowless.with_members_without_rows(cuboid, *cuboid.reached)
            )
        for order in self._plan.ordered.get(cuboid, ()):
            cells = self._time.write_order(cuboid, order, self._tables.read(self._cells_of[cuboid]))
            self._cells_of[cuboid] = self._tables.add("ordered", cells)
        self._blank_foreign_counts(cuboid)
        for key in cuboid.keys:
            if self._plan.is_walked_by_alphabet(key.level):
                cells = write_checked_order(key, self._tables.share(self._cells_of[cuboid]))
                self._cells_of[cuboid] = self._tables.add("checked", cells)
        return self._cells_of[cuboid]

    def _blank_foreign_counts(self, cuboid: Cuboid) -> None:
        """Replace 0 by null in the counts of a table that lacks a level of the cell."""
        needs = self._plan.needs(cuboid)
        columns = []
        for (context, name), measure in needs.aggregates.items():
            if measure.kind in COUNTS and (context, name) in needs.answered:
                column = quote(self._columns.name_column(context, name))
                if (blanked := self._columns.blank_zero(CuboidView(cuboid, context), measure, column)) != column:
                    columns.append(f"{blanked} AS {column}")
        if columns:
            sql = f"SELECT * REPLACE ({', '.join(columns)}) FROM {self._tables.read(self._cells_of[cuboid])}"
            self._cells_of[cuboid] = self._tables.add("blanked", sql)

    def _add_cells(self, cuboid: Cuboid, other: Cuboid) -> None:
        """Add the cells that only another cuboid with the same keys has."""
        own = self._tables.share(self._cells_of[cuboid])
        shown = self._tables.share(self.with_arrays(other))
        others = with_moved(
            cuboid, own, self._columns.select_groupings(cuboid, shown), self._columns.list_counts(cuboid)
        )
        self._cells_of[cuboid] = self._tables.add("with_shown", f"SELECT * FROM {own}\nUNION ALL BY NAME\n({others})")

    def _add_periods(self, cuboid: Cuboid, shown: Cuboid) -> None:
        """Add the cells without rows at which a window is read, and those in which its measure may have a value."""
        for other in (shown, *self._plan.time.list_window_moves(cuboid)):
            self._add_cells(cuboid, other)
        if (source := self._plan.time.find_window(cuboid)) is not None:
            own = self._tables.share(self._cells_of[cuboid])
            others = self._time.write_empty_periods(cuboid, source, own, self._columns.list_counts(cuboid))
            self._cells_of[cuboid] = self._tables.add(
                "with_periods", f"SELECT * FROM {own}\nUNION ALL BY NAME\n({others})"
            )
