"""Cells that merge the partial states of other cells: those of a window, an earlier period or a last day."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from types import MappingProxyType

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import COUNTED_BITS, COUNTED_VALUES, PartialState, StatePart, element_wise
from app_framework.olap.model.calculation import AtEnd, Cumulative, DateShift
from app_framework.olap.planner.calculation_plan import CalculationPlan, CuboidNeeds
from app_framework.olap.planner.cells import EMPTY, columns_of, listed
from app_framework.olap.planner.cuboids import GROUPING, Cuboid
from app_framework.olap.planner.stages.columns import CellColumns, name_part
from app_framework.olap.planner.stages.inputs import RunFunctions
from app_framework.olap.planner.stages.tables import StatementTables
from app_framework.olap.planner.time_stages import TimeStageWriter, write_cells_at_ends
from app_framework.olap.planner.window_distinct import (
    bitmaps_around,
    counted_values,
    places_around,
    reached,
    total_join,
    total_of,
    with_places,
)
from app_framework.olap.planner.windows import merged_over, only_if, places


@dataclass(eq=False, repr=False)
class CellMerger:
    """Writes the cells of cuboids with windows."""

    plan: CalculationPlan
    tables: StatementTables
    columns: CellColumns
    time: TimeStageWriter
    run_functions: RunFunctions | None
    states: dict[tuple[Cuboid, str], PartialState]  # the partial states of the cells so far, by column
    write_cells: Callable[[Cuboid], str]  # returns the table with the cells of a cuboid
    with_arrays: Callable[[Cuboid], str]  # the same, with its aggregates of arrays

    def merge_cells(self, cuboid: Cuboid) -> str:
        """Write the cells of a cuboid that have the rows of a window or of an earlier period."""
        rows = self.plan.time.find_merged_rows(cuboid)
        needs = self.plan.needs(cuboid)
        window = cuboid.windows[-1]
        cells = self.with_arrays(rows)
        if isinstance(window, DateShift):
            columns = self._merged_columns(cuboid, rows, needs, lambda part, part_columns: part.merged(part_columns))
            return self.time.write_moved(cuboid, self.tables.share(cells), columns)
        if isinstance(window, AtEnd):
            coarse = replace(cuboid, windows=cuboid.windows[:-1], ends=None, reached=None).plus(window.last.own)
            columns = self._merged_columns(cuboid, rows, needs, lambda part, part_columns: part.merged(part_columns))
            account_bits = coarse.bits(window.last.accounts)
            pairs = [(grouping, grouping & ~account_bits) for grouping in sorted(needs.groupings)]
            ends = self.time.write_last_members(coarse, window.last, {by_account for _, by_account in pairs})
            return write_cells_at_ends(cuboid, window.last, rows, pairs, columns, (self.tables.share(cells), ends))
        return self._merge_window(cuboid, rows, window)

    def _merge_window(self, cuboid: Cuboid, rows: Cuboid, window: Cumulative) -> str:
        """Write the cells of a cuboid that each merge the cells of `rows` in a window around them."""
        needs = self.plan.needs(cuboid)
        groupings = sorted(needs.groupings)
        is_member = ""  # the condition under which the window counts a cell
        if window.counts_members:
            is_member = (
                f"({' OR '.join(f'{quote(self.columns.name_column(*key))} IS NOT NULL' for key in needs.aggregates)})"
            )
            is_member = f"({is_member} AND {quote(EMPTY)} IS NULL)" if rows.has_empty else is_member

        def merge(part: StatePart, part_columns: Mapping[str, str]) -> str:
            return merged_over(part, part_columns, window, cuboid, groupings, is_member)

        columns = [column for key in cuboid.keys for column in columns_of(key)]
        if cuboid.has_empty:
            columns.append(quote(EMPTY))
        source, counts = self._count_distinct(rows, needs, partial(places, window, cuboid, groupings, is_member))
        columns += self._merged_columns(cuboid, rows, needs, merge, counts, is_member)
        return f"SELECT{listed([*columns, quote(GROUPING)])}\nFROM {source}"

    def _count_distinct(
        self, rows: Cuboid, needs: CuboidNeeds, write_places: Callable[[], tuple[str, str, str]]
    ) -> tuple[str, Mapping[str, str]]:
        """Count the distinct values in windows whose cells have all of them, unless the merged values are needed.

        Returns:
            The source of the cells, and the counts as SQL by the column of their measure.
        """
        cells = self.tables.read(self.write_cells(rows))
        functions = self.run_functions
        unmerged = [self.columns.name_column(*key) for key in needs.aggregates.keys() - needs.merged]
        in_lists = {name for name in unmerged if self.states[rows, name].answer == COUNTED_VALUES}
        in_bitmaps = {name for name in unmerged if self.states[rows, name].answer == COUNTED_BITS}
        names = sorted(in_lists if functions is None else in_lists | in_bitmaps)  # only Python counts bitmaps
        if not names:
            return cells, {}
        own, first, last = write_places()
        values = {name: quote(name_part(0, name)) for name in names}
        placing = with_places(cells, own, values.values())
        if functions is not None and in_bitmaps:
            # Several statements read the places, and each would number the cells in another order.
            placing = f"SELECT * FROM {functions.cells(*self.tables.make_statement(placing))}"
        placed = self.tables.read(self.tables.add("placed", placing))
        around = self.tables.add("around", places_around(self.tables.read(placed), first, last))
        cell_columns = [quote(GROUPING), *(quote(key.name) for key in rows.keys)]
        is_same_cell = " AND ".join(f"c.{column} IS NOT DISTINCT FROM p.{column}" for column in cell_columns)
        source = f"{self.tables.read(cells)} AS c JOIN {self.tables.read(placed)} AS p ON {is_same_cell}"
        reach = ""  # the table is written when the first list needs it
        count_tables = {}
        for name in names:
            if functions is not None and name in in_bitmaps:
                windows = bitmaps_around(source, self.tables.read(around), values[name])
                sql = f"SELECT * FROM {functions.union_sizes(*self.tables.make_statement(windows))}"
            else:
                reach = reach or self.tables.add("reach", reached(self.tables.read(around)))
                sql = counted_values(source, self.tables.read(reach), values[name])
            count_tables[name] = self.tables.read(self.tables.add("counted", sql))
        self.tables.share(around)
        joined = "\n".join([placed, *(total_join(placed, table) for table in count_tables.values())])
        return joined, {name: total_of(table) for name, table in count_tables.items()}

    def _merged_columns(
        self,
        cuboid: Cuboid,
        rows: Cuboid,
        needs: CuboidNeeds,
        merge: Callable[[StatePart, Mapping[str, str]], str],
        known: Mapping[str, str] = MappingProxyType({}),
        there: str = "",
    ) -> list[str]:
        """Write the measures of a cuboid over the merged partial states of other cells, and these states if needed.

        The SQL of `known` ones is written already. Measures are null where the condition `there` fails.
        """
        columns = []
        for key, measure in needs.aggregates.items():
            name = self.columns.name_column(*key)
            if measure.by_element:
                columns.append(f"{element_wise('list_sum', quote(name), measure.type)} AS {quote(name)}")
                continue
            state = self.states[cuboid, name] = self.states[rows, name]
            read = {part.sql: quote(name_part(i, name)) for i, part in enumerate(state.sent)}
            parts = [merge(part, read) for part in state.sent]
            if key in needs.answered:
                value = known.get(name) or state.answer.format(*parts)
                columns.append(f"{only_if(there, value)} AS {quote(name)}")
            if key in needs.merged:
                columns += [f"{sql} AS {quote(name_part(i, name))}" for i, sql in enumerate(parts)]
        return columns
