"""The calendars of a cube, which follow the commits to its data, and the spans of recent queries.

A calendar depends on all rows, but on no filter except those on slicing hierarchies. Computing it would take longer
than the rest of most queries.
"""

# ruff: noqa: S608 - names are quoted, values are bound

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, cast

from app_framework._internal.recent import RecentValues
from app_framework._internal.tabular.quoting import quote
from app_framework.database.versions.branches import MASTER
from app_framework.database.versions.changed_rows import ChangedRows
from app_framework.olap.calendars.day_sets import READ, write_pairs, write_reach
from app_framework.olap.calendars.days import DAYS_MAX, TRUE, Bind, DayTable, can_keep, list_columns, valued_column
from app_framework.olap.calendars.layout import COUNTS, HAS_FACTS, NUMBER, UNDATED
from app_framework.olap.calendars.spans import DaySpans, Pairs, find_spans
from app_framework.olap.calendars.table import write_calendar
from app_framework.olap.execution.dated_members import Choose, DatedMembers, MemberReader
from app_framework.olap.model.calculation import DateShift
from app_framework.olap.model.cube_model import AggregateMeasure
from app_framework.olap.model.dimension import Condition, Slice, levels_of, read_by
from app_framework.olap.planner.along_time import CalendarSource
from app_framework.olap.planner.calculation_plan import CalculationPlan
from app_framework.olap.planner.cells import (
    BaseRows,
    ConditionWriter,
    select_cells,
    with_rowless_members,
)
from app_framework.olap.planner.cuboids import Cuboid
from app_framework.olap.planner.derivations.carried_cells import ALL_SHOWN, SHOWN
from app_framework.olap.planner.plan import QueryPlan
from app_framework.olap.planner.span_cells import SpanCells, SpanPlan, plan_spans
from app_framework.olap.planner.time_stages import CalendarRows, read_columns

if TYPE_CHECKING:
    from app_framework.database import Database
    from app_framework.database.engine.duckdb import Cursor
    from app_framework.database.versions.history import DataView
    from app_framework.database.versions.holds import Hold

CALENDARS_MAX = 16
SPANS_MAX = 64
_FACTS = quote("#facts")
_LISTED = quote("#listed")
_DAYS = quote("#days")


@dataclass(frozen=True, slots=True)
class _KnownMembers:
    """The members that the facts of master had in the version of a hold, and their calendar."""

    hold: Hold
    members: DatedMembers
    days: DayTable


class CalendarCache:
    """The calendars and spans of one cube that were used last. None in a tuple stands for one that is too large."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self.days = RecentValues[Hashable, tuple[DayTable | None]](CALENDARS_MAX)
        self.spans = RecentValues[Hashable, tuple[DaySpans | None]](SPANS_MAX)
        self.members = RecentValues[Hashable, _KnownMembers](CALENDARS_MAX)


@dataclass(eq=False, repr=False)
class CalendarReader:
    """Finds the calendars of one query in one version."""

    cache: CalendarCache
    cursor: Cursor
    view: DataView
    branch: str
    choose: Choose
    _days: dict[Hashable, tuple[DayTable | None]] = field(default_factory=dict, init=False)
    _members: dict[Hashable, _KnownMembers] = field(default_factory=dict, init=False)
    _spans: dict[Hashable, tuple[DaySpans | None]] = field(default_factory=dict, init=False)

    def keep(self) -> None:
        """Keep what was computed. Call this only when it is certain that no commit came between the statements."""
        for key, days in self._days.items():
            self.cache.days.keep(key, days)
        for key, members in self._members.items():
            self.cache.members.keep(key, members)
        for key, spans in self._spans.items():
            self.cache.spans.keep(key, spans)

    @contextmanager
    def prepare(self, plan: QueryPlan) -> Iterator[QueryPlan]:
        """Yield a plan like `choose`, with its spans if it can use them, and else with its calendars."""
        assert plan.calculations is not None
        names = [measure.name for measure in plan.computed]
        if self._has_rows_in_all_periods(plan, plan.calculations):
            plan = replace(plan, calculations=plan.calculations.measuring({SHOWN: ALL_SHOWN}, [*names, SHOWN]))
        assert plan.calculations is not None
        may_use_spans = plan.calculations.calendars and not (plan.has_derived or plan.has_bridge)
        steps = plan_spans(plan.calculations, names) if may_use_spans else None
        if steps is None or (spans := self._find_spans(plan, steps)) is None:
            sources = plan.calculations.calendars.items()
            found = {source: self._find_days(plan, source, tuple(valued.values())) for source, valued in sources}
            with self.choose(
                replace(plan, calendars={source: days for source, days in found.items() if days})
            ) as chosen:
                yield chosen
            return
        # An aggregate with all levels of the calendar also has the calendar itself, and no more groups for that.
        cuboid = steps.cuboid.plus(steps.source.calendar.levels)
        conditions = tuple(condition for condition in plan.conditions if condition not in steps.filters)
        rows = _plan_groups(plan, cuboid, conditions, (measure.base for measure in steps.measures.values()))
        with self.choose(rows) as chosen:
            cells = SpanCells(steps, spans, conditions, frozenset(join.path for join in rows.joins))
            yield replace(
                plan,
                tree=chosen.tree,
                joins=rows.joins,
                aggregates=rows.aggregates,
                calculations=steps.calculations,
                facts={steps.cuboid: chosen.facts[Cuboid(cuboid.keys)]} if chosen.facts else None,
                spans=cells,
            )

    def _has_rows_in_all_periods(self, plan: QueryPlan, calculations: CalculationPlan) -> bool:
        """Return whether a result has only periods, none of which lacks rows, so that shifts need not fill any."""
        top = calculations.top
        if not top.cuboid.has_carried_cells or top.context or calculations.time.complete:
            return False
        filtered = (level for condition in calculations.filters for level in read_by(condition))
        levels = [*(key.level for key in plan.keys), *filtered]
        sources = [source for source in calculations.calendars if source.calendar.moves]
        if not sources or not all(source.calendar.has(level) for source in sources for level in levels):
            return False
        tables = (self._find_days(plan, source, tuple(calculations.calendars[source].values())) for source in sources)
        return all(days is not None and {*days.columns[HAS_FACTS]} == {TRUE} for days in tables)

    def _find_spans(self, plan: QueryPlan, steps: SpanPlan) -> DaySpans | None:
        valued = tuple(
            {measure.base.name: measure.base for measure in steps.measures.values() if measure.route.end}.values()
        )
        shown = tuple(dict.fromkeys(steps.shown.values()))
        routes = steps.routes
        key = self._name_days(plan, steps.source, valued), steps.filters, shown, routes
        if (found := self.cache.spans.get(key)) is None:
            days = self._find_days(plan, steps.source, valued)
            placed = {move: self._find_days(plan, source, ()) for move, source in steps.placed.items()}
            spans = None
            if days and all(placed.values()):
                chosen = _filter_days(self.cursor, days, steps.filters)
                spans = find_spans(
                    days, chosen, shown, routes, lambda move, single: self._pair(placed.get(move) or days, move, single)
                )
            found = self._spans[key] = (spans,)
        return found[0]

    def _pair(self, days: DayTable, move: DateShift, is_single: bool) -> Pairs:
        """Return the days that a shift reads for each day. They are counted from the first one with facts."""
        if (found := days.pairs.get((move, is_single))) is None:
            where = ConditionWriter(CalendarRows(days.calendar, {}))
            calendar = days.calendar
            reach = f"({write_reach(calendar, move.path, _DAYS, '', ())})"
            pairs = write_pairs(calendar, move, (_DAYS, reach), (), is_single=is_single)
            sql = (
                f"WITH {_DAYS} AS MATERIALIZED ({days.write_table(where.bind)})\n"
                f"SELECT {NUMBER} - first, list({READ} - first)"
                f" FROM ({pairs}), (SELECT min({NUMBER}) AS first FROM {_DAYS} WHERE {HAS_FACTS}) GROUP BY ALL"
            )
            rows = cast("list[tuple[int, list[int]]]", self.cursor.rows(sql, where.parameters))
            found = days.pairs.keep((move, is_single), dict(rows))
        return found

    def _name_days(self, plan: QueryPlan, source: CalendarSource, valued: Sequence[AggregateMeasure]) -> Hashable:
        """Return everything on which the rows of a calendar depend."""
        return self.branch, self.view.version, _name_calendar(plan, source, valued)

    def _find_days(
        self, plan: QueryPlan, source: CalendarSource, valued: Sequence[AggregateMeasure]
    ) -> DayTable | None:
        if not can_keep(source.calendar):
            return None
        if selected := source.calendar.selected:  # most filters select days of the calendar that all queries share
            shared = self._find_days(plan, replace(source, calendar=replace(source.calendar, selected=())), valued)
            if shared is None or not selects_later_days(self.cursor, shared, selected):
                return shared
        key = self._name_days(plan, source, valued)
        if (found := self._days.get(key) or self.cache.days.get(key)) is None:
            found = self._days[key] = (self._read_days(plan, source, valued),)
        return found[0]

    def _read_days(
        self, plan: QueryPlan, source: CalendarSource, valued: Sequence[AggregateMeasure]
    ) -> DayTable | None:
        rows = _plan_groups(plan, Cuboid(()).plus(source.calendar.levels), source.facts.held(plan.conditions), valued)
        reader = MemberReader(self.cursor, rows, self.choose)
        database = self.cache.database
        name = _name_calendar(plan, source, valued)
        members = None
        days = None
        is_newest = self.branch == MASTER and not self.view.sources
        if (is_newest or self.view.branch) and (known := self.cache.members.get(name)):
            changed = ChangedRows(database, known.hold.version, self.view)
            members = reader.correct(known.members, changed) if changed.is_readable else None
            days = known.days if members == known.members else None
        members = reader.read() if members is None else members
        if days is None and len(members) <= DAYS_MAX:
            days = compute_days(self.cursor, rows, source, partial(reader.write_table, members))
        # Under a rule, the facts also decide which rows a calendar table has.
        if days is not None and is_newest and not (source.listed and plan.tree.rule and rows.conditions):
            hold = database.snapshots.holds.add([plan.tree.base.name], self.view.version)
            self._members[name] = _KnownMembers(hold, members, days)
        return days


def compute_days(
    cursor: Cursor, rows: QueryPlan, source: CalendarSource, write_facts: Callable[[Bind], str], others: str = ""
) -> DayTable | None:
    """Return the calendar of the members that a plan groups by, None if it has too many days to be cached.

    `others` is the query for the members of `CalendarSource.others`.
    """
    where = ConditionWriter(BaseRows(rows.tree))
    names = tuple(measure.name for measure in rows.aggregates)
    found = cursor.rows(_write_days(rows, source, write_facts(where.bind), others, where), where.parameters)
    if len(found) > DAYS_MAX:
        return None
    columns = enumerate(list_columns(source.calendar, names))
    texts = {name: [None if row[i] is None else str(row[i]) for row in found] for i, name in columns}
    return DayTable(source.calendar, names, texts)


def selects_later_days(cursor: Cursor, days: DayTable, filters: Sequence[Condition]) -> bool:
    """Return whether filters select no day from the first to the last one with facts."""
    numbers = days.columns[NUMBER]
    counts = days.columns[COUNTS]
    chosen = _filter_days(cursor, days, filters)
    if any(counts[day] == TRUE for day in chosen):
        return False
    dated = [day for day, text in enumerate(counts) if text == TRUE and int(numbers[day] or 0) < UNDATED]
    return bool(dated) and not any(dated[0] <= day <= dated[-1] for day in chosen)


def _filter_days(cursor: Cursor, days: DayTable, filters: Sequence[Condition]) -> Sequence[int]:
    """Return the positions of the days that pass some filters."""
    numbers = days.columns[NUMBER]
    if not filters:
        return range(len(numbers))
    if (known := days.chosen.get(tuple(filters))) is not None:
        return known
    where = ConditionWriter(CalendarRows(days.calendar, {}))
    source = f"({days.write_table(where.bind)}) AS t"
    sql = select_cells([f"CAST({NUMBER} AS VARCHAR)"], source, [*map(where.write, filters)], "")
    passing = {number for (number,) in cursor.rows(sql, where.parameters)}
    return days.chosen.keep(tuple(filters), [day for day, number in enumerate(numbers) if number in passing])


def _name_calendar(plan: QueryPlan, source: CalendarSource, valued: Sequence[AggregateMeasure]) -> Hashable:
    """Return everything but the data on which the rows of a calendar depend."""
    measures = tuple((measure.name, measure.kind, measure.sql) for measure in valued)
    return plan.roles, plan.time_zone, source.calendar, source.facts.held(plan.conditions), measures


def _plan_groups(
    plan: QueryPlan, cuboid: Cuboid, conditions: Iterable[Condition], measures: Iterable[AggregateMeasure]
) -> QueryPlan:
    """Return the plan that groups the rows of another one, without any calculation."""
    held = tuple(condition.default if isinstance(condition, Slice) else condition for condition in conditions)
    aggregates = tuple({measure.name: measure for measure in measures}.values())
    paths = {path for key in cuboid.keys for path in key.level.joins | key.level.order.joins}
    paths |= {path for condition in held for level in levels_of(condition) for path in level.joins}
    paths |= {path for measure in aggregates for path in measure.joins}
    return QueryPlan(
        plan.cube, plan.tree, plan.tree.needed(paths), held, cuboid.keys, "none", aggregates, time_zone=plan.time_zone
    )


def _write_days(rows: QueryPlan, source: CalendarSource, facts: str, others: str, where: ConditionWriter) -> str:
    """Write the query for the columns of a calendar as texts, given the plan and the query of its facts' members."""
    calendar = source.calendar
    values = [*map(valued_column, range(len(rows.aggregates)))]
    tables = [f"{_FACTS} AS MATERIALIZED ({facts})"]
    listed = None
    if source.listed and (members := with_rowless_members("", source.listed.keys, rows.tree, (), where, alone=True)):
        tables.append(f"{_LISTED} AS ({members})")
        listed = _LISTED, read_columns(source.listed)
    days = write_calendar(
        calendar,
        (_FACTS, read_columns(Cuboid(rows.keys))),
        listed,
        where.over(CalendarRows(calendar, {})).write,
        others=(f"({others})", read_columns(source.others)) if source.others else None,
    )
    same = [f"f.{quote(key.name)} IS NOT DISTINCT FROM d.{calendar.column(key.level)}" for key in rows.keys]
    flags = {column: f"d.{HAS_FACTS} AND f.{column} IS TRUE" for column in values}
    texts = [f"CAST({flags.get(name, f'd.{name}')} AS VARCHAR)" for name in list_columns(calendar, flags)]
    join = f" LEFT JOIN {_FACTS} AS f ON {' AND '.join(same)}" if values else ""
    return (
        f"WITH {', '.join(tables)}\nSELECT {', '.join(texts)}\nFROM ({days}) AS d{join}"
        f"\nORDER BY d.{NUMBER} LIMIT {DAYS_MAX + 1}"
    )
