"""Cells that are aggregated from rows."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import AS_IT_IS, COUNT, COUNTED_BITS, PartialState
from app_framework.olap.model.calendar import TIMES
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Condition, place_of
from app_framework.olap.planner.bridges.first_marks import list_first_marks
from app_framework.olap.planner.calculation_plan import CalculationPlan, CuboidNeeds
from app_framework.olap.planner.cells import (
    BaseRows,
    ConditionWriter,
    ReferencedRows,
    RowSource,
    element_cells,
    indented,
    key_expressions,
    select_cells,
    with_rowless_members,
    write_group_keys,
    write_key_columns,
)
from app_framework.olap.planner.cuboids import GROUPING, Cuboid
from app_framework.olap.planner.first_cells import list_earliest_keys, roll_up_earliest, write_earliest
from app_framework.olap.planner.stages.columns import CellColumns, name_part
from app_framework.olap.planner.stages.inputs import RunFunctions, StatementRows, aggregated
from app_framework.olap.planner.stages.tables import StatementTables
from app_framework.olap.planner.time_stages import TimeStageWriter, keep_last_rows


@dataclass(eq=False, repr=False)
class RowGrouper:
    """Writes the queries that group the rows of a statement."""

    plan: CalculationPlan
    where: ConditionWriter
    rows: StatementRows
    tables: StatementTables
    columns: CellColumns
    time: TimeStageWriter
    run_functions: RunFunctions | None
    states: dict[tuple[Cuboid, str], PartialState]  # receives the partial states that windows merge, by column

    @cached_property
    def _merges_bitmaps(self) -> bool:
        merged = [needs.aggregates[key].state for needs in self.plan.cuboids.values() for key in needs.merged]
        return any(state is not None and state.answer == COUNTED_BITS for state in merged)

    def group_rows(self, cuboid: Cuboid) -> str:
        """Write the cells of a cuboid with every aggregate that it needs, except those of arrays."""
        needs = self.plan.cuboids[cuboid]
        facts = self.rows.facts(cuboid)
        ends = self._filter_last_days(cuboid, facts)
        bound = len(self.where.parameters)
        keys = write_group_keys(cuboid.keys, facts)
        sets = sorted(needs.groupings)
        details = sets == [0]
        rolled_up = not details and not facts.grouping
        columns = write_key_columns(cuboid.keys, keys, facts, grouped=rolled_up)
        columns += [
            f"{self._write_aggregate(measure, context, facts)} AS {quote(self.columns.name_column(context, name))}"
            for (context, name), measure in self._simplify_counts(needs, facts).items()
            if (context, name) in needs.answered
        ]
        columns += self._write_state_columns(cuboid, needs, facts)
        # Without aggregates, there is still one row without keys. ClickHouse would leave out such a grand total, too.
        if not needs.aggregates and (not cuboid.keys or (rolled_up and self.rows.aggregate is not None)):
            columns.append(f"count(*) AS {quote('#rows')}")
        bits = facts.grouping or ("0" if details else f"GROUPING({', '.join(reversed(keys))})")
        columns.append(f"{bits} AS {quote(GROUPING)}")
        group_by = ", ".join([*keys, *filter(None, [facts.grouping])])
        if rolled_up:
            group_by = _write_grouping_sets(cuboid, keys, sets, facts)
        source, conditions = self.rows.source(cuboid)
        if ends:
            conditions = [*conditions, ends]
        cells = select_cells(columns, source, conditions, group_by)
        if cuboid.members:
            held = self.rows.conditions(cuboid)
            zero = [f"0 AS {quote(GROUPING)}"]
            alone = cuboid.only_listed and bool(ReferencedRows.of(self.rows.tree, (key.level for key in cuboid.keys)))
            if alone:  # such as the default of a slicing hierarchy
                del self.where.parameters[bound:]
            cells = with_rowless_members(cells, cuboid.keys, self.rows.tree, held, self.where, zero, alone=alone)
        cells = aggregated(cells, self.where.parameters, bound, self.rows.aggregate)
        if self.run_functions is not None and self._merges_bitmaps:
            cells = f"SELECT * FROM {self.run_functions.cells(*self.tables.make_statement(cells))}"
            del self.where.parameters[bound:]
        return cells

    def group_earliest_rows(self, cuboid: Cuboid) -> str:
        """Write the cells of a cuboid that needs only the first day of each member, "" unless a scan can find it."""
        needs = self.plan.cuboids[cuboid]
        earliest = list_earliest_keys(cuboid)
        if not earliest or len(needs.aggregates) != 1 or needs.merged or self.rows.aggregate is not None:
            return ""
        facts = self.rows.facts(cuboid)
        (((context, name), measure),) = needs.aggregates.items()
        if facts.grouping or (context and not isinstance(facts, BaseRows)):
            return ""
        column = quote(self.columns.name_column(context, name))
        source, conditions = self.rows.source(cuboid)
        conditions = [*conditions, *map(self.where.over(facts).write, context)]
        cells = write_earliest(cuboid, earliest, f"{facts.measure(measure)} AS {column}", facts, source, conditions)
        table = self.tables.share(self.tables.add("earliest", cells))
        return roll_up_earliest(cuboid, sorted(needs.groupings), column, table)

    def aggregate_arrays(self, cuboid: Cuboid, measure: AggregateMeasure, context: Sequence[Condition]) -> str:
        """Write the cells of a cuboid with one array each. Totals over bridges read other rows than the details."""
        facts = self.rows.facts(cuboid)
        keys = key_expressions(cuboid.keys, facts)
        by_marks: dict[tuple[str, ...], list[int]] = {}
        for grouping in sorted(self.plan.needs(cuboid).groupings):
            marks = () if facts.grouping else tuple(map(facts.level, list_first_marks(cuboid, grouping)))
            by_marks.setdefault(marks, []).append(grouping)
        parts = []
        for marks, groupings in by_marks.items():
            # The aggregation "as it is" writes the array of a single row, and a filter turns it into null.
            value = self._write_aggregate(replace(measure, aggregation=AS_IT_IS), context, facts)
            source, conditions = self.rows.source(cuboid)
            parts.append(element_cells(cuboid, keys, groupings, measure, value, (source, [*conditions, *marks]), facts))
        return parts[0] if len(parts) == 1 else "\nUNION ALL\n".join(f"(\n{indented(part)}\n)" for part in parts)

    def _simplify_counts(
        self, needs: CuboidNeeds, facts: RowSource
    ) -> Mapping[tuple[tuple[Condition, ...], str], AggregateMeasure]:
        """Return the aggregates, with a plain count instead of a distinct one where any count but 0 is as good."""
        plain = {key: replace(needs.aggregates[key], aggregation=COUNT) for key in needs.any_value}
        return {**needs.aggregates, **plain} if isinstance(facts, BaseRows) else needs.aggregates

    def _write_state_columns(self, cuboid: Cuboid, needs: CuboidNeeds, facts: RowSource) -> list[str]:
        """Write the partial states that windows merge, as columns of the cells."""
        columns = []
        for (context, name), measure in needs.aggregates.items():
            if (context, name) not in needs.merged:
                continue
            column = self.columns.name_column(context, name)
            found = facts.parts_within(measure, context)
            if found is None:
                condition, values = self._write_context(context, facts)
                state, parts = facts.parts(measure, condition)
                if condition:
                    self.where.parameters.extend(values * sum(sql.count(condition) for sql in parts))
            else:
                state, parts = found
            self.states[cuboid, column] = state
            columns += [f"{sql} AS {quote(name_part(i, column))}" for i, sql in enumerate(parts)]
        return columns

    def _filter_last_days(self, cuboid: Cuboid, facts: RowSource) -> str:
        """Write the condition that leaves out rows of which no cell has the last day, if a cuboid needs no others."""
        if self.rows.aggregate is not None:  # rows elsewhere cannot be compared with a table of this statement
            return ""
        if cuboid.ends is None or not cuboid.ends[1].alone or cuboid.ends[1].level.type.family not in TIMES:
            return ""
        last = cuboid.ends[1]
        return keep_last_rows(
            last, facts.level(last.level), self.tables.read(self.time.write_last_members(*cuboid.ends))
        )

    def _write_aggregate(self, measure: AggregateMeasure, context: Sequence[Condition], facts: RowSource) -> str:
        if not context:
            return facts.measure(measure)
        if (apart := facts.within(measure, context)) is not None:
            return apart
        condition, values = self._write_context(context, facts)
        sql, occurrences = facts.filtered(measure, condition)
        self.where.parameters.extend(values * occurrences)
        return sql

    def _write_context(self, context: Sequence[Condition], facts: RowSource) -> tuple[str, list[object]]:
        """Return the SQL of some conditions and their values, which are not bound yet.

        An aggregation may contain the conditions several times, so the caller binds the values as often.
        """
        first = len(self.where.parameters)
        where = self.where.over(facts)
        sql = " AND ".join(where.write(condition) for condition in context)
        values = self.where.parameters[first:]
        del self.where.parameters[first:]
        return sql, values


def _write_grouping_sets(cuboid: Cuboid, keys: Sequence[str], groupings: Sequence[int], facts: RowSource) -> str:
    """Write the text after GROUP BY. A total over a level in a bridge table keeps only the group of first members."""
    sets = []
    by_hierarchy: dict[tuple[str, str], dict[str, None]] = {}
    for grouping in groupings:
        marks = list_first_marks(cuboid, grouping)
        sets.append([*(key for i, key in enumerate(keys) if not grouping >> i & 1), *map(facts.level, marks)])
        for mark in marks:
            by_hierarchy.setdefault(place_of(mark), {})[facts.level(mark)] = None
    tests = []
    for hierarchy, written_marks in by_hierarchy.items():
        member = next(sql for key, sql in zip(cuboid.keys, keys, strict=True) if place_of(key.level) == hierarchy)
        cases = " ".join(f"WHEN GROUPING({sql}) = 0 THEN {sql}" for sql in written_marks)
        tests.append(f"CASE {cases} ELSE GROUPING({member}) = 0 OR count(*) = 0 END")
    if tests and (1 << len(keys)) - 1 in groupings:
        sets.append([])  # without rows, there is no group of first members, but there is a grand total
    written = ", ".join(f"({', '.join(grouping_set)})" for grouping_set in sets)
    return f"GROUPING SETS ({written})" + (f"\nHAVING {' AND '.join(tests)}" if tests else "")
