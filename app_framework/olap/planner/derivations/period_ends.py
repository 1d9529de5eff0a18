"""Measures that are read at the last member of a cell: running totals, balances and the latest row. It is pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from hashlib import blake2b

from app_framework._internal.tabular.datatype import BIGINT
from app_framework._internal.tabular.quoting import quote
from app_framework.olap.model.aggregation import COUNT, COUNTS, SUM
from app_framework.olap.model.calculation import (
    At,
    AtEnd,
    Closing,
    Cumulative,
    DateShift,
    Earlier,
    Filtered,
    LastMember,
    Lookup,
    Per,
    Signed,
)
from app_framework.olap.model.calendar import TIMES
from app_framework.olap.model.cube_model import (
    AggregateMeasure,
    CalculatedMeasure,
    FormulaMeasure,
    Measure,
    applications_of,
    built_on,
)
from app_framework.olap.model.dimension import Level, place_of, read_by
from app_framework.olap.model.language import ROWS_OF
from app_framework.olap.model.time_levels import decides, divides, holds_along, is_above, is_in_calendar
from app_framework.olap.planner.cuboids import ROWS, lifted_hierarchies, target
from app_framework.olap.planner.derivations.cells_without_rows import mask_window
from app_framework.olap.planner.derivations.demand import (
    Demand,
    Derivation,
    LastMembers,
    Read,
    find_valued,
    write_is_grouping,
)
from app_framework.olap.planner.derivations.ignored_filters import find_left_filters
from app_framework.olap.planner.derivations.own_calendars import mask_foreign_cells
from app_framework.olap.planner.derivations.own_levels import OwnLevels
from app_framework.olap.planner.derivations.valued_days import mark_values, search_with_lookups
from app_framework.olap.planner.reach import needs_no_rows
from app_framework.olap.planner.running_totals import is_running_total
from app_framework.olap.planner.windows import has_value


def read_window_at_ends(demand: Demand, walk: Cumulative) -> Derivation | None:
    """Read a window at the last member of each cell. Return None if each cell is that member."""
    cuboid = demand.cuboid
    moves = cuboid.moves_along(walk.level)
    lacks_partition = walk.level.type.family in TIMES and cuboid.plus(walk.coarser) != cuboid
    shown: frozenset[int] = frozenset()  # the groupings whose cells are their own last member
    if not moves and not lacks_partition:
        shown = frozenset(grouping for grouping in demand.groupings if cuboid.path(walk.level, grouping))
    if shown == demand.groupings:
        return None
    last = _define_last_member(demand, walk)
    demand, base, look_back = mask_window(demand, walk, last.path)
    if walk.merged:
        demand, base = _mark_valued_in_any(demand, base)
    else:
        demand, base = mark_values(demand, base)
    last = _fit_last_member(demand, replace(last, base=walk.valued_by or base, look_back=look_back))
    if walk.counts_members and find_valued(last.base, demand.known).kind in COUNTS:
        last = replace(last, counts_zero=True)
    end = AtEnd(f"#each {demand.name}", demand.name, last)
    if not moves and not cuboid.windows:  # each cell gets its last day anyway, whoever has rows on it
        end = replace(end, applications=last.applications)
    # Otherwise, the measure leaves the filters behind itself, in a further view.
    if moves or (is_running_total(walk, demand.known) and not cuboid.windows):
        end = _leave_filters(demand, walk, end)
    return _read_at_end(demand, end, shown)


def _mark_valued_in_any(demand: Demand, name: str) -> tuple[Demand, str]:
    """Return a measure that has a value wherever an operand of a formula over several applications has one.

    A window over the rows of `sold - target` still changes in a month that has only a target, where the formula itself
    is null. Any other measure is returned as it is.
    """
    measure = demand.known[name]
    aggregates = (part for part in built_on([name], demand.known) if isinstance(part, AggregateMeasure))
    if len({aggregate.applications for aggregate in aggregates}) <= 1:
        return demand, name
    marked = f"#any {name}"
    if isinstance(measure, FormulaMeasure):
        operands = []
        for used in measure.uses:
            demand, operand = _mark_valued_in_any(demand, used)
            operands.append(operand)
        tests = " OR ".join(has_value(find_valued(operand, demand.known)) for operand in operands)
        sql = f"CASE WHEN {tests} THEN 1 END"
        formula = FormulaMeasure(marked, "formula", measure.text, BIGINT, "derived", sql=sql, uses=(*operands,))
        return demand.with_derived(formula), marked
    if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Filtered):
        demand, of = _mark_valued_in_any(demand, measure.calculation.of)
        filtered = replace(measure, name=marked, type=BIGINT, calculation=replace(measure.calculation, of=of))
        return demand.with_derived(filtered), marked
    return demand, name


def empty_cells_within_one_period(demand: Demand, closing: Closing) -> Derivation | None:
    """Give no opening balance to cells whose members no earlier period has, such as a date. None if there are none.

    A running total would find the date all the same, and return its own value.
    """
    if not closing.before or demand.measure.is_final or not needs_no_rows(closing.of, demand.known, closing.level):
        return None
    way = closing.level
    own = {key for key in demand.cuboid.keys if divides(key.level, way) and decides((key.level,), way)}
    empty = {one for one in demand.groupings if any(key in own for _, key in demand.cuboid.shown(one))}
    if not empty:
        return None
    balance = demand.copy_measure(f"#before {demand.name}", is_final=True)
    sql = f"CASE WHEN NOT {write_is_grouping(empty)} THEN {quote(balance.name)} END"
    read = Read(demand.view, balance.name, demand.groupings)
    return demand.with_derived(balance).compute_by_formula(sql, [balance.name], read)


def read_balance(demand: Demand, closing: Closing) -> Derivation:
    """Read a closing or opening balance at the last member with a value."""
    steps = demand.list_calculations(closing.of)
    last = replace(
        _define_last_member(demand, closing),
        carried=True,
        before=closing.before,
        alone=all(isinstance(step, Filtered | Signed) for step in steps),
        own=closing.own,
        empty=needs_no_rows(closing.of, demand.known, closing.level),
    )
    if any(isinstance(step, DateShift) for step in steps):  # it also has values on days without any rows
        demand, base, look_back = mask_window(demand, closing, last.path)
        last = replace(last, base=base, look_back=look_back)
    last = _fit_last_member(demand, last)
    if find_valued(closing.of, demand.known).kind in COUNTS:
        demand, last = _end_with_rows(demand, last)
    else:
        demand, last = search_with_lookups(demand, last)
    demand, read = mask_foreign_cells(demand, closing.of)
    end = _leave_filters(demand, closing, AtEnd(f"#each {demand.name}", read, last))
    if not closing.merged:
        return _read_at_end(demand, end, frozenset())
    accounts = replace(demand.cuboid, ends=None, reached=None).plus(last.own)
    merged = Earlier("", read, replace(end, of="", read=""))
    rows = Read(demand.view.of(merged), read, demand.groupings)
    return demand.compute_as(merged, LastMembers(accounts, last, is_joined=False), rows)


def _end_with_rows(demand: Demand, last: LastMember) -> tuple[Demand, LastMember]:
    """Return the last member of a count, which has a value wherever there are rows, be it 0.

    Under a condition on time or on a slicing level, only the rows that pass it count: a plan has days of its own.
    """
    steps = []
    count = demand.known[last.base]
    while isinstance(count, CalculatedMeasure) and isinstance(count.calculation, Filtered | At):
        step = count.calculation
        held = tuple(condition for condition in step.conditions if holds_along(condition, last.level))
        steps += [replace(step, conditions=held)] if held else []
        count = demand.known[step.of]
    if not isinstance(count, AggregateMeasure) or not (steps or last.context):
        return demand, replace(last, counts_zero=True)
    rows: Measure = _find_row_count(count, demand.known)
    demand = demand.with_derived(rows)
    for step in reversed(steps):
        rows = demand.copy_measure(f"#rows {rows.name} {demand.name}", replace(step, of=rows.name))
        demand = demand.with_derived(rows)
    return demand, replace(last, base=rows.name)


def _find_row_count(count: AggregateMeasure, known: Mapping[str, Measure]) -> AggregateMeasure:
    """Return the number of rows in the table of a count. One that data cubes have may be in their aggregates."""
    if not count.applications:
        return ROWS
    aggregates = (measure for measure in known.values() if isinstance(measure, AggregateMeasure))
    alike = (measure for measure in aggregates if measure.applications == count.applications)
    if own := next((measure for measure in alike if measure.kind == COUNT.name and not measure.arguments), None):
        return own
    # The names of applications may have characters that those of measures cannot have.
    name = ROWS_OF + blake2b(repr(sorted(count.applications)).encode(), digest_size=8).hexdigest()
    return replace(ROWS, name=name, applications=count.applications, lacks=count.lacks, periods=count.periods)


def close_per_member(demand: Demand, closing: Closing) -> Demand:
    """Return the demand for a balance, as a sum over members if each of them has its own last day."""
    if not closing.per:
        return demand
    of_member = replace(closing, per=(), own=closing.per)
    if closing.merged:
        return demand.with_calculation(of_member)
    inner = demand.copy_measure(f"#own {demand.name}", of_member)
    return demand.with_derived(inner).with_calculation(Per(inner.name, closing.per, SUM))


def read_latest_row(demand: Demand, lookup: Lookup) -> Derivation | None:
    """Read a lookup of the latest row on the last day with rows in the cube. Return None if all cells show the date."""
    if not lookup.latest:
        return None
    cuboid = demand.cuboid
    level = next(level for level, column in lookup.by if column.name == lookup.latest)
    shown = frozenset(one for one in demand.groupings if cuboid.path(level, one) and not cuboid.list_displaced([level]))
    if shown == demand.groupings or level.type.family not in TIMES:
        return None
    dated = demand.time.list_applications([level])  # the day must not depend on the other measures of the query
    rows = _find_row_count(replace(ROWS, applications=dated), demand.known)
    demand = demand.with_derived(rows)
    last = _fit_last_member(demand, LastMember((level,), rows.name, empty=True, applications=dated))
    return _read_at_end(demand, AtEnd(f"#each {demand.name}", demand.name, last, applications=dated), shown)


def _read_at_end(demand: Demand, end: AtEnd, shown: frozenset[int]) -> Derivation:
    """Read a measure at the last member of each cell, except in the groupings that show this member themselves."""
    in_cell = []
    if shown:
        demand = demand.with_derived(demand.copy_measure(end.of))
        in_cell.append(Read(demand.view, end.of, shown))
    finer = {target(end, demand.cuboid, grouping) for grouping in demand.groupings - shown}
    at_end = Read(demand.view.of(end), end.read, finer)
    return demand.compute_as(end, LastMembers(demand.cuboid, end.last), *in_cell, at_end)


def _leave_filters(demand: Demand, walk: Cumulative | Closing, end: AtEnd) -> AtEnd:
    """Return the way to the last member without the filters that a measure looks past."""
    path = demand.cuboid.plus(end.last.path).path(walk.level)
    without, instead = find_left_filters(demand, walk, path, demand.cuboid.moves_along(walk.level))
    return replace(end, without=without, instead=instead)


def _define_last_member(demand: Demand, walk: Cumulative | Closing) -> LastMember:
    path = (*_list_coarser(demand, walk), walk.level)
    return LastMember(path, walk.of, empty=True, applications=demand.find_own_applications(demand.name))


def _list_coarser(demand: Demand, walk: Cumulative | Closing) -> list[Level]:
    """Return the levels above the last member. A year to date inside the measure needs its year also in totals."""
    levels = {*walk.coarser}
    for step in demand.list_calculations(walk.of):
        if isinstance(step, Cumulative):
            levels |= {level for level in step.coarser if is_above(level, walk.level)}
    return sorted(levels, key=lambda level: level.ordinal)


def _fit_last_member(demand: Demand, last: LastMember) -> LastMember:
    """Return a last member with what else decides which one it is in a view."""
    context = tuple(condition for condition in demand.view.context if holds_along(condition, last.level))
    chosen = lifted_hierarchies([last.base], demand.known)
    key_levels = [key.level for key in demand.cuboid.keys]
    slicing = [level for level in key_levels if level.slicing and place_of(level) not in chosen]
    accounts = (*last.own, *(level for level in slicing if not is_in_calendar(level, last.level)))
    if last.carried:  # the balance of weekends is that of the last weekend
        own_levels = OwnLevels.of(applications_of(last.base, demand.known), demand.known)
        accounts += tuple(level for level in key_levels if level.is_kept and not own_levels.lacks(level))
        context += tuple(filter_ for filter_ in demand.filters if all(level.is_kept for level in read_by(filter_)))
    calendar = demand.time.find_calendar(demand.cuboid.of(last.applications), last.path).calendar
    computed = [level for filter_ in demand.filters for level in read_by(filter_) if level.computed]  # not columns
    decided = frozenset(level for level in (*calendar.levels, *key_levels, *computed) if decides(last.path, level))
    return replace(last, context=context, own=tuple(dict.fromkeys(accounts)), decided=decided)
