"""The chain of tables that adds the measures of each view to its cells."""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.calendars.days import DayTable
from app_framework.olap.model.aggregation import FORMULA
from app_framework.olap.model.calculation import (
    Ancestor,
    AtEnd,
    Calculation,
    Closing,
    Cumulative,
    DateShift,
    Earlier,
    FunctionCall,
    Lookup,
    Rank,
    Shift,
    Siblings,
    Unfiltered,
)
from app_framework.olap.model.cube_model import CalculatedMeasure, FormulaMeasure
from app_framework.olap.planner.along_time import CalendarSource
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.cells import EMPTY, ROW, ConditionWriter, in_level_order, listed, sort_key
from app_framework.olap.planner.cuboids import GROUPING, Cuboid, CuboidView
from app_framework.olap.planner.derivations.carried_cells import SHOWN, write_is_carried
from app_framework.olap.planner.span_cells import SpanCells
from app_framework.olap.planner.stages.columns import CellColumns, write_numbers
from app_framework.olap.planner.stages.cuboid_cells import CellWriter
from app_framework.olap.planner.stages.inputs import RunFunctions, StatementRows
from app_framework.olap.planner.stages.joined_measures import JoinWriter
from app_framework.olap.planner.stages.missing_lookups import LookupCheck
from app_framework.olap.planner.stages.tables import StatementTables
from app_framework.olap.planner.time_stages import TimeStageWriter
from app_framework.olap.planner.windows import by_grouping, cumulative, keys_of, only_if, rank, shift, siblings, time_of


class StageWriter:
    """Writes the tables in which the measures of a plan are computed.

    Args:
        plan: the measures to compute.
        where: writes conditions, and keeps their values in the order of the text.
        rows: the rows to aggregate.
        tables: receives the tables.
        run_functions: runs Python functions. Without it the text only shows where they would run.
        calendars: the calendars that are known already.
        spans: the cells of the only cuboid, if they are merged from spans of days.
        choosing: the measures by whose values cells are left out or grouped.
    """

    def __init__(
        self,
        plan: CalculationPlan,
        where: ConditionWriter,
        rows: StatementRows,
        tables: StatementTables,
        *,
        run_functions: RunFunctions | None = None,
        calendars: Mapping[CalendarSource, DayTable] | None = None,
        spans: SpanCells | None = None,
        choosing: Iterable[str] = (),
    ) -> None:
        self._plan = plan
        self._tables = tables
        self._run_functions = run_functions
        self._spans = spans
        self._columns = CellColumns(plan)
        self._lookups = LookupCheck(plan, choosing)
        self._time: TimeStageWriter = TimeStageWriter(
            plan,
            where,
            lambda name, sql: tables.share(tables.add(name, sql)),
            lambda cuboid: tables.share(self._cells.with_arrays(cuboid)),
            lambda view: tables.read(self._write_view(view)),
            calendars or {},
        )
        self._cells = CellWriter(plan, where, rows, tables, self._time, run_functions, spans)
        self._joins = JoinWriter(
            plan, rows, tables, self._columns, self._time, self._cells.write_cells, self._write_view
        )
        self._ends: dict[CuboidView, str] = {}
        self._applications = 0

    def write(self, readers: int) -> tuple[list[str], str]:
        """Return the tables, and the name of the table with the result, which is read `readers` times."""
        self._time.write_first_members()
        name = self._write_view(self._plan.top)
        asked = self._plan.asked
        known = self._columns.list_groupings(self._plan.top)
        if set(known) != asked:
            selected = f"SELECT * FROM {self._tables.read(name)} WHERE {quote(GROUPING)} IN ({write_numbers(asked)})"
            name = self._tables.add("answer", selected)
        if SHOWN in self._plan.views[self._plan.top]:
            name = self._tables.add("answer", _keep_shown(self._plan.top.cuboid, asked, self._tables.read(name)))
        elif self._spans is not None and self._spans.plan.has_compared_members:
            name = self._tables.add("answer", f"SELECT * FROM {self._tables.read(name)} WHERE {quote(EMPTY)} IS NULL")
        return self._tables.finish(name, readers), name

    def _write_view(self, view: CuboidView) -> str:
        """Write the tables of a view, unless they exist, and return the one with all its measures."""
        if view not in self._ends:
            self._ends[view] = self._write_steps(view)
        return self._ends[view]

    def _write_steps(self, view: CuboidView) -> str:
        """Write the chain of tables that adds the measures of a view to its cells, and return the last one."""
        table = self._write_first_table(view)
        missing = dict(self._plan.views[view])
        while missing:
            ready = {name: measure for name, measure in missing.items() if not self._is_blocked(view, measure, missing)}
            table, added = self._write_step(view, ready, table)
            for name in added:
                del missing[name]
        return table

    def _write_step(
        self, view: CuboidView, ready: Mapping[str, FormulaMeasure | CalculatedMeasure], table: str
    ) -> tuple[str, Collection[str]]:
        """Write the table that adds some measures to another one, and return it with the names of these measures.

        Those that read only that table come first, then those that join others, and last those of Python functions.
        """
        direct: dict[str, str] = {}
        joined: dict[str, CalculatedMeasure] = {}
        called: dict[str, CalculatedMeasure] = {}
        for name, measure in ready.items():
            if (sql := self._direct_sql(view, measure)) is not None:
                direct[name] = self._columns.blank_zero(view, measure, sql)
            elif isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, FunctionCall):
                called[name] = measure
            elif isinstance(measure, CalculatedMeasure):
                joined[name] = measure
        if direct:
            columns = [f"{sql} AS {quote(name)}" for name, sql in direct.items()]
            return self._tables.add("step", f"SELECT{listed(['*', *columns])}\nFROM {self._tables.read(table)}"), direct
        if joined:
            return self._joins.write_joins(view, [*joined.values()], table), joined
        if not view.cuboid.has_carried_cells:
            return self._apply_functions(view, [*called.values()], table), called
        # A function receives the cells that the result would have without the other measures.
        measure = next(iter(called.values()))
        is_own = f"({write_is_carried(measure.name, self._plan.known, self._plan.filters)}) IS TRUE"
        own = self._tables.add("own", f"SELECT * FROM {self._tables.share(table)} WHERE {is_own}")
        applied = self._tables.read(self._apply_functions(view, [measure], own))
        both = f"SELECT * FROM {applied}\nUNION ALL BY NAME\nSELECT * FROM {table} WHERE NOT {is_own}"
        return self._tables.add("step", both), [measure.name]

    def _is_blocked(
        self, view: CuboidView, measure: FormulaMeasure | CalculatedMeasure, missing: Iterable[str]
    ) -> bool:
        """Return whether a measure uses another measure of its view that has not been computed yet."""
        calculation = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        reads_own_cell = isinstance(calculation, Lookup | FunctionCall | Unfiltered | Ancestor | AtEnd | Earlier)
        if isinstance(calculation, Calculation) and not reads_own_cell and view.of(calculation) != view:
            return False
        return any(name in missing for name in measure.uses)

    def _write_first_table(self, view: CuboidView) -> str:
        """Return the table with the aggregates of a view under the names of their measures."""
        cells = self._cells.with_arrays(view.cuboid)
        if not view.context:
            return cells
        columns = [quote(key.name) for key in view.cuboid.keys] + [quote(GROUPING)]
        if view.cuboid.has_empty:
            columns.append(quote(EMPTY))
        if not view.cuboid.is_at_ends:
            columns += [quote(sort_key(key.name)) for key in view.cuboid.keys if key.level.order.key]
        columns += [order.column for order in self._plan.ordered.get(view.cuboid, ())]
        # Filtered measures of this view read columns of other contexts, which keep their names among the cells.
        read = dict.fromkeys(
            self._columns.find_filtered_column(view, measure) for measure in self._plan.views[view].values()
        )
        columns += [quote(column) for column in read if column]
        needs = self._plan.needs(view.cuboid)
        for context, name in needs.aggregates:
            if context == view.context and (context, name) in needs.answered:
                columns.append(f"{quote(self._columns.name_column(context, name))} AS {quote(name)}")
        return self._tables.add("filtered", f"SELECT{listed(columns)}\nFROM {self._tables.read(cells)}")

    def _direct_sql(self, view: CuboidView, measure: FormulaMeasure | CalculatedMeasure) -> str | None:
        """Return the SQL of a measure that reads only one table of its view, None if it needs other tables."""
        if isinstance(measure, FormulaMeasure):
            # The budget of half a month is unknown. `coalesce` must not take it for no budget.
            is_written = measure.kind == FORMULA and not measure.name.startswith("#")
            unknown = self._plan.list_cut_periods(view, measure.name) if is_written else ()
            sql = self._lookups.write_checked(view, measure)
            return only_if(f"{quote(GROUPING)} NOT IN ({write_numbers(unknown)})" if unknown else "", sql)
        calculation = measure.calculation
        cuboid = view.cuboid
        groupings = self._columns.list_groupings(view)
        if isinstance(calculation, Lookup):
            has_keys = not calculation.by or keys_of(calculation, cuboid)
            return None if has_keys else measure.type.write_cast("NULL")
        if isinstance(calculation, FunctionCall | Unfiltered | AtEnd | Earlier):
            return None
        assert not isinstance(calculation, Closing), "it is read at the last member of each cell"
        of = self._plan.valued(calculation.of)
        has_no_time = isinstance(calculation, DateShift) and not (
            calculation.period and time_of(cuboid.path(calculation.level))
        )
        if has_no_time or (isinstance(calculation, Shift) and not cuboid.path(calculation.level)):
            return measure.type.write_cast("NULL")
        if isinstance(calculation, Rank):
            return rank(calculation, of, cuboid, groupings)
        if isinstance(calculation, Siblings):
            return siblings(calculation, of, measure.type, cuboid, groupings, self._plan.ordered.get(cuboid, ()))
        if isinstance(calculation, Cumulative):
            if calculation.merged:
                return None
            return cumulative(calculation, of, measure.type, cuboid, groupings)
        if isinstance(calculation, Shift) and not calculation.strict:
            return shift(calculation, cuboid, groupings)
        column = self._columns.find_filtered_column(view, measure)
        return quote(column) if column else None

    def _apply_functions(self, view: CuboidView, measures: Sequence[CalculatedMeasure], name: str) -> str:
        """Write the table with the measures that Python functions compute from the cells of another table."""
        terms = [quote(GROUPING), *(t for key in view.cuboid.keys for t in in_level_order(key.name, key.level))]
        row = f"row_number() OVER (ORDER BY {', '.join(terms)}) AS {quote(ROW)}"
        text, parameters = self._tables.make_statement(f"SELECT *, {row} FROM {self._tables.read(name)}")
        self._applications += 1
        applied = quote(f"##applied {self._applications}")
        if self._run_functions is not None:
            applied = self._run_functions(text, parameters, measures)
        results = {quote(measure.name): self._lookups.write_checked_result(view, measure) for measure in measures}
        checked = ", ".join(f"{sql} AS {column}" for column, sql in results.items() if sql != column)
        return self._tables.add("applied", f"SELECT *{checked and f' REPLACE ({checked})'} FROM {applied}")


def _keep_shown(cuboid: Cuboid, groupings: Collection[int], cells: str) -> str:
    """Write the cells that have rows or a value. A subtotal is also kept if any of its detail rows is."""

    def is_shown(grouping: int) -> str:
        keys = ", ".join(quote(key.name) for _, key in cuboid.shown(grouping))
        if not grouping or not keys:
            return quote(SHOWN)
        return f"({quote(SHOWN)} OR bool_or({quote(SHOWN)} AND {quote(GROUPING)} = 0) OVER (PARTITION BY {keys}))"

    test = by_grouping(sorted(groupings), is_shown)
    return f"SELECT * FROM {cells} {'WHERE' if test == quote(SHOWN) else 'QUALIFY'} {test}"
