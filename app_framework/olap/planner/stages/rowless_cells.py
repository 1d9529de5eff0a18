"""Cells without rows, which a measure needs or a result shows."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.olap.model.calculation import AtEnd, ComparedMembers, ExtremeMember, LastMember, Per
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.cells import COMBINATIONS_MAX, TOO_MANY_MEMBERS, columns_of
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, target
from app_framework.olap.planner.derivations.cells_without_rows import (
    find_days_with_rows,
    find_members_without_rows,
    find_times_of_per,
    list_times,
)
from app_framework.olap.planner.fixed_members import write_is_picked, write_picked_members
from app_framework.olap.planner.missing_members import (
    with_all,
    with_moved,
    write_empty_totals,
    write_near_days,
    write_periods,
)
from app_framework.olap.planner.stages.columns import CellColumns
from app_framework.olap.planner.stages.tables import StatementTables
from app_framework.olap.planner.time_stages import TimeStageWriter, write_empty_ends


@dataclass(eq=False, repr=False)
class RowlessCellWriter:
    """Adds cells without rows to those of a cuboid, which must be written already."""

    plan: CalculationPlan
    tables: StatementTables
    columns: CellColumns
    time: TimeStageWriter
    write_cells: Callable[[Cuboid], str]  # returns the table with the cells of a cuboid
    with_arrays: Callable[[Cuboid], str]  # the same, with its aggregates of arrays

    def with_members_without_rows(
        self, cuboid: Cuboid, coarse: Cuboid, per: Per | ExtremeMember | ComparedMembers
    ) -> str:
        """Write the cells of a cuboid with those of members of which a measure reads only rows of other times."""
        own = self.write_cells(cuboid)
        counts = self.columns.list_counts(cuboid)
        moved, crossed = find_members_without_rows(cuboid, self.plan.time)
        earlier = [self.columns.select_groupings(cuboid, self.tables.read(self.write_cells(other))) for other in moved]
        if moved and isinstance(per, ComparedMembers) and coarse.has_carried_cells:  # such a cell has siblings, too
            earlier.append(self.columns.select_groupings(cuboid, self.tables.share(self.with_arrays(coarse))))
        parts = [with_moved(cuboid, self.tables.read(own), cells, counts) for cells in earlier]
        for members in crossed:
            if isinstance(per, ComparedMembers):
                parts.append(self._write_compared_members(cuboid, coarse, per, members))
            else:
                parts.append(self._write_absent_members(cuboid, own, coarse, per, members))
        others = "\nUNION BY NAME\n".join(parts)
        return f"SELECT * FROM {self.tables.read(own)}\nUNION ALL BY NAME\n({others})"

    def _write_absent_members(
        self, cuboid: Cuboid, own: str, coarse: Cuboid, per: Per | ExtremeMember, members: Cuboid
    ) -> str:
        """Write the cells of all members within each coarse cell that the table `own` of a finer cuboid lacks."""
        times = find_times_of_per(cuboid, members, self.plan.time)
        groupings = []  # of the outer cells, of the finer ones, and of the members
        for outer in sorted(self.plan.needs(coarse).groupings):
            finer = target(per, coarse, outer)
            if finer in self.plan.needs(cuboid).groupings:
                of_outer = outer if times is None else cuboid.projected(finer, times)
                groupings.append((of_outer, finer, cuboid.projected(finer, members)))
        outer_cuboid = coarse if times is None else times
        outer_cells = self.write_cells(outer_cuboid)
        if times is not None and isinstance(per, Per) and per.picked:
            outer_cells = self.tables.add("picked", self._write_picked_times(per, times, self.tables.read(outer_cells)))
        elif times is not None and per.fills:
            filled = [self.tables.share(self.write_cells(one)) for one in list_times(cuboid, members, self.plan.time)]
            sources = [(cells, of_times, of_times) for cells in filled for of_times, _, _ in groupings]
            outer_cells = self.tables.add("periods", write_periods(times, sources))
        tables = own, outer_cells, self.write_cells(members)
        for table in tables:
            self.tables.read(table, max(1, len(groupings)))
        return with_all(outer_cuboid, cuboid, members, groupings, tables, self.columns.list_counts(cuboid))

    def _write_picked_times(self, per: Per, times: Cuboid, cells: str) -> str:
        """Write those periods of a table that `at` names. If it names one completely, that one needs no rows."""
        members = write_picked_members(per, times)
        if len(members) < len(times.keys) or any(key.level.order.key for key in times.keys):
            return f"SELECT * FROM {cells} WHERE {write_is_picked(per, times)}"
        columns = [f"{sql} AS {quote(key.name)}" for key, sql in members.items()]
        return f"SELECT {', '.join(columns)}, 0 AS {quote(GROUPING)}"

    def _write_compared_members(self, cuboid: Cuboid, shown: Cuboid, compared: ComparedMembers, members: Cuboid) -> str:
        """Write the missing cells of all members in the periods that another cuboid with the same keys shows."""
        periods = Cuboid(tuple(key for key in cuboid.keys if key not in members.keys))
        groupings = [
            (cuboid.projected(grouping, periods), grouping, cuboid.projected(grouping, members))
            for grouping in sorted(self.plan.needs(cuboid).groupings)
        ]
        sources = []
        if not periods.keys:  # the filters select one period, even if it has no rows at all
            sources = [(f"(SELECT 0 AS {quote(GROUPING)})", 0, 0)]
        elif not compared.in_result or self.plan.time.complete:  # otherwise `list_times` has all its periods
            cells = self.tables.share(self.with_arrays(shown))
            sources = [(cells, grouping, of_periods) for of_periods, grouping, _ in groupings]
        for times in list_times(cuboid, members, self.plan.time):
            sources += [
                (self.tables.share(self.write_cells(times)), of_periods, of_periods) for of_periods, _, _ in groupings
            ]
        own = self.tables.share(self.write_cells(cuboid))
        of_periods = self.tables.share(self.tables.add("periods", write_periods(periods, sources)))
        counts = self.columns.list_counts(cuboid)
        parts = []
        if compared.reach is not None and (days := find_days_with_rows(cuboid, members)) is not None:
            near = write_near_days(
                cuboid, compared.reach, days, (self.tables.share(self.write_cells(days)), of_periods)
            )
            by_day = [pair for pair in groupings if not pair[1] & cuboid.bits([compared.reach.level])]
            groupings = [pair for pair in groupings if pair not in by_day]
            by_day = [(coarse, grouping, cuboid.projected(grouping, days)) for coarse, grouping, _ in by_day]
            tables = own, of_periods, self.tables.share(self.tables.add("near", near))
            parts.append(with_all(periods, cuboid, days, by_day, tables, counts))
        if groupings:
            tables = own, of_periods, self.tables.share(self.write_cells(members))
            parts.append(with_all(periods, cuboid, members, groupings, tables, counts))
        return "\nUNION BY NAME\n".join(parts)

    def with_ends(self, cuboid: Cuboid, coarse: Cuboid, last: LastMember) -> str:
        """Write the cells of a cuboid with those at the last members of coarse cells."""
        end = AtEnd("", "", last)
        known = self.plan.needs(cuboid).groupings
        groupings = [
            grouping for grouping in sorted(self.plan.needs(coarse).groupings) if target(end, coarse, grouping) in known
        ]
        own = self.tables.share(self.write_cells(cuboid))
        rough = self.tables.share(self.write_cells(coarse))
        tables = [self.time.write_last_members(reader, last) for reader in self.plan.end_readers[coarse, last]]
        ends = tables[0] if len(tables) == 1 else f"(FROM {' UNION ALL BY NAME FROM '.join(tables)})"
        cells = write_empty_ends(last, coarse, groupings, cuboid, (own, rough, ends))
        read = {target(end, coarse, grouping) for grouping in groupings}
        # A share in such a cell also needs its total, which may have no rows on that day either.
        totals = [total for total in sorted(known - read) if any(total | finer == total for finer in read)]
        if not totals:
            return cells
        table = self.tables.share(self.tables.add("ends", cells))
        missing = with_moved(cuboid, table, f"({write_empty_totals(cuboid, totals, table)})", ())
        return f"SELECT * FROM {table}\nUNION ALL BY NAME\n{missing}"

    def add_rowless_members(
        self, cuboid: Cuboid, cells: str, completing: Sequence[Cuboid], members: Sequence[str]
    ) -> str:
        """Write cells together with those of members without rows. Their measures are null, and counts are 0."""
        combinations = self._combine_members(cuboid, cells, completing, members)
        parts = [f"SELECT * FROM {self.tables.read(cells)}"]
        zero_counts = [f"0 AS {quote(name)}" for name in self.columns.list_counts(cuboid)]
        for grouping in sorted(self.plan.cuboids[cuboid].groupings):
            keys = [key for _, key in cuboid.shown(grouping)]
            if not keys:
                continue
            columns = [column for key in keys for column in columns_of(key)]
            columns += [*zero_counts, f"{grouping} AS {quote(GROUPING)}"]
            is_same_cell = [f"c.{quote(GROUPING)} = {grouping}"]
            is_same_cell += [f"c.{quote(key.name)} IS NOT DISTINCT FROM a.{quote(key.name)}" for key in keys]
            parts.append(
                f"SELECT DISTINCT {', '.join(columns)}"
                f"\nFROM {self.tables.read(combinations)} AS a"
                f"\nWHERE NOT EXISTS (SELECT 1 FROM {self.tables.read(cells)} AS c WHERE {' AND '.join(is_same_cell)})"
            )
        return self.tables.add("completed", "\nUNION ALL BY NAME\n".join(parts))

    def _combine_members(self, cuboid: Cuboid, cells: str, completing: Sequence[Cuboid], members: Sequence[str]) -> str:
        """Write every combination of the tables of members with the members of the other keys that have cells."""
        complete_keys = {key for hierarchy in completing for key in hierarchy.keys}
        tables = [*members]
        if other_keys := [key for key in cuboid.keys if key not in complete_keys]:
            columns = ", ".join(column for key in other_keys for column in columns_of(key))
            shown = f"SELECT DISTINCT {columns} FROM {self.tables.read(cells)} WHERE {quote(GROUPING)} = 0"
            tables.append(self.tables.add("shown", shown))
        sources = [f"{self.tables.read(table)} AS m{i}" for i, table in enumerate(tables)]
        size = " * ".join(f"(SELECT count(*)::DOUBLE FROM {self.tables.read(table)})" for table in tables)
        size_check = f"CASE WHEN {size} > {COMBINATIONS_MAX} THEN error({literal(TOO_MANY_MEMBERS)}) ELSE true END"
        return self.tables.add("all_cells", f"SELECT * FROM {' CROSS JOIN '.join(sources)}\nWHERE {size_check}")
