"""The cells, aggregates and steps that the calculated measures of a query need. It is pure.

Each measure of a view requires others: a share requires its measure at a coarser grouping of the same view, a filter
the same grouping of a view with fewer rows, and a measure per product a finer cuboid.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import cast

from app_framework.database.model.quoting import quote
from app_framework.olap.calendars.levels import (
    decides,
    determines_time,
    divides,
    filters_calendar,
    holds_along,
    is_above,
    is_along,
    is_in_calendar,
    is_placed,
)
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.model.aggregation import COUNT_DISTINCT, COUNTS, SINGLE_VALUE, SUM
from app_framework.olap.model.calculation import (
    Ancestor,
    AnyCalculation,
    At,
    AtEnd,
    Calculation,
    Closing,
    Cumulative,
    DateShift,
    Earlier,
    ExtremeMember,
    Filtered,
    FunctionCall,
    LastMember,
    Lookup,
    Per,
    Rank,
    Reach,
    Rivals,
    Shift,
    Siblings,
    Signed,
    Unfiltered,
)
from app_framework.olap.model.calendar import TIMES
from app_framework.olap.model.cube_model import (
    AggregateMeasure,
    CalculatedMeasure,
    FormulaMeasure,
    Measure,
    applications_of,
    built_on,
    uses_of,
)
from app_framework.olap.model.dimension import (
    Condition,
    Level,
    Slice,
    place_of,
    read_by,
    shown,
)
from app_framework.olap.planner.along_time import (
    CalendarSource,
    TimeOrder,
    TimePlanner,
    find_rows_at_ends,
    group_at_ends,
    is_valued_by_day,
    needs_order,
    use_own_calendars,
)
from app_framework.olap.planner.cuboids import (
    GROUPING,
    OTHER_CELLS,
    ROWS,
    VIEWS_MAX,
    Cuboid,
    CuboidView,
    Key,
    OneMeasure,
    is_among,
    is_unfiltered,
    lifted_hierarchies,
    target,
)
from app_framework.olap.planner.look_back_filters import Walk, left_behind
from app_framework.olap.planner.reach import (
    find_reach,
    is_compared,
    list_ways,
    mask_absent,
    mask_for_window,
    needs_no_rows,
)
from app_framework.olap.planner.signs import write_signed


@dataclass(slots=True)
class CuboidNeeds:
    """The groupings of a cuboid, and its aggregates, each with the conditions on their rows."""

    groupings: set[int] = field(default_factory=lambda: {0})
    aggregates: dict[tuple[tuple[Condition, ...], str], AggregateMeasure] = field(default_factory=dict)
    # those whose answers are needed, and those whose partial states are needed because windows merge them
    answered: set[tuple[tuple[Condition, ...], str]] = field(default_factory=set)
    merged: set[tuple[tuple[Condition, ...], str]] = field(default_factory=set)
    # the distinct counts of which it only matters whether they are 0
    any_value: set[tuple[tuple[Condition, ...], str]] = field(default_factory=set)


class CalculationPlan:
    """The cells and aggregates that the calculated measures of a query need.

    Args:
        known: the measures of the cube.
        keys: the levels of the answer.
        asked: the groupings of the answer.
        names: the measures of the answer.
        slices: the defaults of slicing hierarchies that do not hold for some of the measures.
        filters: the filters of the query.
        complete: the levels of which all members are shown.

    Attributes:
        cuboids: the cuboids that are aggregated from rows, with their groupings and aggregates.
        windows: the same for cuboids whose cells are merged from the cells of others.
        views: for each view, the measures that are not aggregates, in an order in which they can be computed.
        filters: the filters of the query.
        time: finds calendars.
        calendars: the calendars, each with the aggregates for which it can say on which days they have a value.
        ordered: for each cuboid, the columns that its cells take from a calendar.
    """

    def __init__(
        self,
        known: Mapping[str, Measure],
        keys: tuple[Key, ...],
        asked: frozenset[int],
        names: Iterable[str],
        slices: tuple[Condition, ...] = (),
        filters: tuple[Condition, ...] = (),
        complete: tuple[Level, ...] = (),
    ) -> None:
        names = tuple(names)
        applications = [applications_of(name, known) for name in names]
        self.top = CuboidView(Cuboid(keys, applications=frozenset().union(*applications)), slices)
        self.asked = asked
        self.cuboids: dict[Cuboid, CuboidNeeds] = {}
        self.windows: dict[Cuboid, CuboidNeeds] = {}
        self.views: dict[CuboidView, dict[str, FormulaMeasure | CalculatedMeasure]] = {}
        self._known = use_own_calendars(names, known) if any(applications) else known
        self._complete = complete
        self.calendars: dict[CalendarSource, dict[str, AggregateMeasure]] = {}
        self.time = TimePlanner(filters, complete, known)
        self.ordered: dict[Cuboid, dict[TimeOrder, None]] = {}
        self.filters = filters
        self._required: dict[tuple[CuboidView, str], set[int]] = {}
        self._final: set[str] = set()  # derived measures that are computed from the cells of their view as they are
        self._beside_total: set[str] = set()  # derived windows whose grand total is already kept apart
        self._need(self.top, asked)
        for name in names:
            self._require(self.top, name, set(asked))

    def only(self, *names: str) -> CalculationPlan:
        """Return the plan for the same cells with other measures."""
        return self._of(self._known, names, self.top.context)

    def measuring(self, others: Mapping[str, Measure], names: Iterable[str]) -> CalculationPlan:
        """Return the plan with measures replaced by `others` of the same names."""
        return self._of({**self._known, **others}, names, self.top.context)

    def within(self, slices: tuple[Condition, ...], names: Iterable[str]) -> CalculationPlan:
        """Return the plan with other defaults of the slicing hierarchies."""
        return self._of(self._known, names, slices)

    def _of(self, known: Mapping[str, Measure], names: Iterable[str], slices: tuple[Condition, ...]) -> CalculationPlan:
        keys = self.top.cuboid.keys
        filters = self.filters
        return CalculationPlan(known, keys, self.asked, names, slices, filters, self._complete)

    def completing(self, cuboid: Cuboid) -> tuple[Cuboid, ...]:
        """Return the cuboids with the members that a cuboid shows although no row has them, one per hierarchy."""
        if cuboid.members or cuboid.everything or cuboid.windows or cuboid.apart or cuboid.keys != self.top.cuboid.keys:
            return ()
        if cuboid.window_periods:  # it gets them as cells without rows
            return ()
        found: dict[tuple[str, str], Cuboid] = {}
        for level in self._complete:
            place = place_of(level)
            keys = tuple(key for key in self.top.cuboid.keys if place_of(key.level) == place)
            others = (one for one in self.filters if any(place_of(each) != place for each in read_by(one)))
            without = tuple(dict.fromkeys((*cuboid.without, *others)))
            found[place] = Cuboid(keys, without=without, members=True, holding=cuboid.holding)
        return tuple(found.values())

    @property
    def aggregates(self) -> tuple[AggregateMeasure, ...]:
        """The aggregated measures, each once even if it is aggregated under several conditions."""
        found = {name: a for needs in self.cuboids.values() for (_, name), a in needs.aggregates.items()}
        return tuple(found.values())

    def lines(self) -> Iterator[str]:
        """Yield the steps of the plan, the last step first."""
        for view, measures in self.views.items():
            over = f" where {' and '.join(map(shown, view.context))}" if view.context else ""
            within = "" if view.cuboid.keys == self.top.cuboid.keys else f" by {_names(view.cuboid.keys)}"
            within += " without filters" if view.cuboid.without else ""
            for name, measure in reversed(measures.items()):
                text = measure.written if isinstance(measure, FormulaMeasure) else f"{measure.kind}({measure.text})"
                yield f"Compute {name} = {text}{within}{over}"
        for levels in dict.fromkeys(source.calendar.levels for source in self.calendars):
            yield f"Calendar of {', '.join(level.full_name for level in levels)}"
        for cuboid, needs in self.cuboids.items():
            numbers = [
                f"{name} = {a.kind}({a.text})" + (f" where {' and '.join(map(shown, context))}" if context else "")
                for (context, name), a in needs.aggregates.items()
            ]
            by = f" by {_names(cuboid.keys)}" if cuboid.keys else ""
            totals = f", {len(needs.groupings)} groupings" if len(needs.groupings) > 1 else ""
            rows = " of all rows" if cuboid.everything else " with members that no row has" if cuboid.members else ""
            rows += "".join(f" without the filter {shown(one)}" for one in cuboid.without)
            rows += "".join(f" where {shown(one)}" for one in cuboid.holding)
            yield f"Aggregate {', '.join(numbers) or 'nothing'}{by}{totals}{rows}"

    def groupings_of(self, cuboid: Cuboid, context: tuple[Condition, ...], name: str) -> frozenset[int]:
        """Return the groupings of a cuboid at which one of its aggregates is needed."""
        views = {view: found for (view, each), found in self._required.items() if each == name}
        return frozenset(
            one for view, found in views.items() if (view.cuboid, view.context) == (cuboid, context) for one in found
        )

    def measure(self, name: str) -> Measure:
        """Return a measure of the cube, or one that the plan has derived from it."""
        return self._known[name]

    def list_parts(self, name: str) -> Iterable[Measure]:
        """Return a measure with all that it is computed from."""
        return built_on([name], self._known)

    def valued(self, name: str) -> Measure:
        """Return a measure with the kind of the one whose values it has: a filtered count is a count."""
        found = measure = self.measure(name)
        while isinstance(found, CalculatedMeasure) and isinstance(found.calculation, Filtered | At | Closing | Shift):
            found = self.measure(found.calculation.of)
        return replace(measure, kind=found.kind)

    def required_at(self, view: CuboidView, name: str) -> Collection[int]:
        """Return the groupings of a view at which a measure is needed."""
        return self._required.get((view, name), ())

    def needs(self, cuboid: Cuboid) -> CuboidNeeds:
        """Return what a cuboid is needed for."""
        return self.windows[cuboid] if cuboid.windows else self.cuboids[cuboid]

    @property
    def lookups(self) -> frozenset[Lookup]:
        """The lookups, which read tables beside the cells."""
        return frozenset(calculation for calculation in self._calculated() if isinstance(calculation, Lookup))

    @property
    def has_functions(self) -> bool:
        """Return whether Python functions compute some of the measures."""
        return any(isinstance(calculation, FunctionCall) for calculation in self._calculated())

    def _calculated(self) -> Iterator[AnyCalculation]:
        for measures in self.views.values():
            yield from (m.calculation for m in measures.values() if isinstance(m, CalculatedMeasure))

    @property
    def contexts(self) -> list[tuple[Condition, ...]]:
        """The sets of conditions under which measures are aggregated, beginning with the empty one."""
        found = dict.fromkeys(context for needs in self.cuboids.values() for context, _ in needs.aggregates)
        return [(), *(context for context in found if context)]

    def _need(self, view: CuboidView, groupings: Iterable[int]) -> CuboidNeeds:
        cuboids = self.windows if view.cuboid.windows else self.cuboids
        if view.cuboid not in cuboids:
            for members in self.completing(view.cuboid):
                self.cuboids.setdefault(members, CuboidNeeds())
                if (gaps := self.time.find_gaps(members)) is not None:
                    self._need_calendar(gaps)
        needs = cuboids.setdefault(view.cuboid, CuboidNeeds())
        groupings = set(groupings)
        needs.groupings.update(groupings)
        if view.cuboid.windows:
            self._need(*self._rows_of(view, groupings))
        if view.cuboid.beside_of is not None:
            self._need(CuboidView(view.cuboid.beside_of), groupings)
        if view.cuboid.reached is not None and view.cuboid.has_vanished:
            if isinstance(view.cuboid.reached[1], Rivals):
                self._need(CuboidView(view.cuboid.reached[0]), groupings)
            if (periods := self.time.find_window(view.cuboid)) is not None:
                self._need_calendar(periods)
            moved, known = self.vanished(view.cuboid)
            for each in moved:
                self._need(CuboidView(each), groupings)
            if known is not None:
                self._need(CuboidView(known), {view.cuboid.projected(one, known) for one in groupings})
                if (times := self.times_of_per(view.cuboid, known)) is not None:
                    self._need(CuboidView(times), {view.cuboid.projected(one, times) for one in groupings})
        self.views.setdefault(view, {})
        if len(self.views) > VIEWS_MAX:
            text = f"these measures filter rows in more than {VIEWS_MAX} different ways; request fewer in one query."
            raise QueryError.of([QueryProblem(INVALID_QUERY, "measures", text)])
        return needs

    def _need_calendar(self, source: CalendarSource) -> None:
        self.calendars.setdefault(source, {})
        for cuboid in filter(None, (source.facts, source.listed)):
            self.cuboids.setdefault(cuboid, CuboidNeeds())

    def _require(self, view: CuboidView, name: str, groupings: set[int]) -> None:
        """Record that a measure of a view is needed at some groupings, after the measures that it uses."""
        required = self._required.setdefault((view, name), set())
        new = groupings - required
        if not new and required:
            return
        required |= new
        needs = self._need(view, new)
        measure = self.measure(name)
        if isinstance(measure, AggregateMeasure):
            needs.aggregates[view.context, name] = measure
            needs.answered.add((view.context, name))
            needs.any_value.discard((view.context, name))
            self._merge(view, name, measure, new)
            return
        assert isinstance(measure, FormulaMeasure | CalculatedMeasure)
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Signed):
            conditions = (*view.cuboid.held(self.filters), *view.context)
            measure = write_signed(measure, measure.calculation, view.cuboid, required, conditions)
            self.views[view].pop(name, None)
        if isinstance(measure, CalculatedMeasure) and (kept := self._find_kept(view.cuboid, measure)) is not None:
            self._require(view.of(kept), name, new)
            self.views[view].setdefault(name, replace(measure, calculation=kept))
            return
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Shift):
            measure = self._of_finest(view, measure, measure.calculation)
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Closing):
            measure = self._of_each(measure, measure.calculation)
        if isinstance(measure, CalculatedMeasure) and (alone := self._alone(view, measure)) is not None:
            self._require(view.of(alone), name, new)
            self.views[view].setdefault(name, replace(measure, calculation=alone))
            return
        if isinstance(measure, CalculatedMeasure) and (
            self._require_own_total(view, name, measure)
            or self._require_ends(view, name, measure)
            or self._require_read_period(view, name, measure)
            or self._require_earlier(view, name, measure)
            or self._require_latest(view, name, measure)
            or self._require_read_members(view, name, measure)
            or self._require_rivals(view, name, measure)
            or self._require_periods(view, name, measure)
        ):
            return
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Cumulative):
            measure = replace(measure, calculation=self._over_cells_with_rows(view.cuboid, measure.calculation))
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, OTHER_CELLS):
            measure = replace(measure, calculation=self._over_own_cells(view.cuboid, measure.calculation))
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Per | ExtremeMember):
            measure = replace(measure, calculation=self._add_reach(view.cuboid, measure.calculation))
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Ancestor):
            without = self._without(view.cuboid, measure.calculation.ignored)
            measure = replace(measure, calculation=replace(measure.calculation, without=without))
        if isinstance(measure, CalculatedMeasure) and (walk := self._unfiltered(view.cuboid, measure)) is not None:
            whole = {one for one in new if is_unfiltered(walk, view.cuboid, one)}
            self._require(view.of(walk), name, whole)
            if whole != new:
                self._require_of(view, cast("Calculation", measure.calculation), new - whole)
                self.views[view].setdefault(walk.of, replace(measure, name=walk.of))
            self.views[view].setdefault(name, replace(measure, calculation=walk))
            return
        if isinstance(measure, FormulaMeasure) or isinstance(measure.calculation, FunctionCall):
            for used in measure.uses:
                self._require(view, used, new)
        elif not isinstance(measure.calculation, Lookup | Signed):
            self._require_of(view, measure.calculation, new)
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Shift | Cumulative | DateShift):
            self._require_order(view.cuboid, measure.calculation)
        self.views[view].setdefault(name, measure)

    def _list_read(self, cuboid: Cuboid) -> list[Level]:
        """Return the levels that the cells of a cuboid show or filter."""
        return [*(key.level for key in cuboid.keys), *(e for one in cuboid.held(self.filters) for e in read_by(one))]

    def _find_kept(self, cuboid: Cuboid, measure: CalculatedMeasure) -> Unfiltered | None:
        """Return how a measure is read in cells whose levels of `keep` are outside the calendar, None if they are."""
        kept = measure.calculation.kept if isinstance(measure.calculation, Walk) else None
        if not kept or not any(is_among(level, kept) and not level.is_kept for level in self._list_read(cuboid)):
            return None
        return Unfiltered(f"#filtered {measure.name}", measure.name, None, (), kept=kept)

    def _add_reach(self, cuboid: Cuboid, finer: Per | ExtremeMember) -> Per | ExtremeMember:
        """Return a calculation over finer cells that also has the members with rows at other times."""
        reach = find_reach(finer.of, self._known, with_totals=isinstance(finer, ExtremeMember))
        # A customer has one member of a level such as her rank, and no value at the others.
        own = [e for e in finer.levels if e.measured and {*e.measured.per} <= {key.level for key in cuboid.keys}]
        reach = tuple(way for way in reach if way not in own)
        if isinstance(finer, Per) or not reach:
            return replace(finer, reach=reach)
        self._derive(present := mask_absent(finer.of, self._known))
        return replace(finer, of=present.name, reach=reach)

    def _require_rivals(self, view: CuboidView, name: str, measure: CalculatedMeasure) -> bool:
        """Require a comparison with the members that have a value but no rows. Return False if there are none."""
        step = measure.calculation
        cuboid = view.cuboid
        if not isinstance(step, Rank | Siblings) or step.of in self._final:
            return False
        reach = find_reach(step.of, self._known, with_totals=True)
        levels = tuple(key.level for key in cuboid.keys if is_compared(step, key.level))
        is_cut = any(is_along(level, way) for way in list_ways(reach) for level in self._list_read(cuboid))
        if not reach or not levels or not (is_cut or cuboid.windows) or (isinstance(step, Siblings) and step.window):
            return False
        among = Unfiltered(f"#filtered {name}", f"#among {name}", None, (), rivals=Rivals(levels, reach))
        self._derive(present := mask_absent(step.of, self._known))
        self._derive(replace(measure, name=among.walk, calculation=replace(step, of=present.name)))
        self._final |= {present.name, among.walk}
        self._require(view.of(among), among.walk, self._required[view, name])
        self.views[view][name] = replace(measure, calculation=among)
        return True

    def _require_periods(self, view: CuboidView, name: str, measure: CalculatedMeasure) -> bool:
        """Require a window over the periods in which its measure has a value, whichever of them the query shows.

        Return False if these are the cells themselves.
        """
        walk = measure.calculation
        cuboid = view.cuboid
        if not isinstance(walk, Cumulative) or walk.merged or walk.with_empty or not walk.level.date:
            return False
        if self._unfiltered(cuboid, measure) is not None:
            return False
        path = tuple(key.level for key in cuboid.path(walk.level))
        of, reach = self._find_windowed(cuboid, walk, path)
        base = self.measure(walk.of)
        is_plain = isinstance(base, AggregateMeasure) and (base.kind not in COUNTS or walk.aggregation.name == SUM.name)
        own = self._own(cuboid, name)
        if not reach and (is_plain or not (self.completing(cuboid) or (own and cuboid.has_empty))):
            return False
        read = f"#among {name}" if reach else name
        if reach:
            self._derive(replace(measure, name=read, calculation=replace(walk, of=of, with_empty=True)))
        periods = Rivals(path, reach, in_window=True)
        among = Unfiltered(f"#filtered {name}", read, None, (), applications=own, rivals=periods)
        self._require(view.of(among), read, self._required[view, name])
        self.views[view][name] = replace(measure, calculation=among)
        return True

    def _find_windowed(self, cuboid: Cuboid, walk: Cumulative, path: Sequence[Level]) -> tuple[str, Reach]:
        """Return the measure whose values a window aggregates, with its ways to periods without rows."""
        if cuboid.kept or not is_placed(path) or not (found := mask_for_window(walk.of, self._known, walk.level)):
            return walk.of, ()
        masked, reach = found
        self._derive(replace(masked, kind=self.valued(walk.of).kind))
        return masked.name, reach

    def _require_read_members(self, view: CuboidView, name: str, measure: CalculatedMeasure) -> bool:
        """Require a lookup by the members of the days that cells read. Return False if these are their own."""
        lookup = measure.calculation
        cuboid = view.cuboid
        if not isinstance(lookup, Lookup) or not (levels := cuboid.list_displaced(level for level, _ in lookup.by)):
            return False
        read = replace(measure, name=f"#read {name}", calculation=Per(name, tuple(levels), SINGLE_VALUE))
        shown = {one for one in self._required[view, name] if not one & cuboid.bits(levels)}
        self._require_of(view, cast("Per", read.calculation), shown)
        self.views[view][read.name] = read
        sql = f"CASE WHEN {quote(GROUPING)} & {cuboid.bits(levels)} = 0 THEN {quote(read.name)} END"
        self.views[view][name] = _as_formula(measure, sql, [read.name])
        return True

    def _require_read_period(self, view: CuboidView, name: str, measure: CalculatedMeasure) -> bool:
        """Require a comparison of periods at the period that a moved cell reads. Return False for other measures.

        January reads December, which has its rank in its own year. Cells that read no single period are compared with
        each other.
        """
        cuboid = view.cuboid
        found = dict[tuple[Level, ...], list[int]]()
        if not cuboid.windows or name in self._final:
            return False
        filters = tuple(one for one in cuboid.held(self.filters) if any(map(cuboid.count_shifts, read_by(one))))
        if self._require_all_days(view, name, measure, filters):
            return True
        # The cells of a second shift may read no single period, so the first one has to find it.
        parts = self.list_parts(name) if isinstance(measure.calculation, DateShift) else [measure]
        steps = [part.calculation for part in parts if isinstance(part, CalculatedMeasure)]
        for grouping in sorted(self._required[view, name]):
            if path := max((_find_compared_path(step, cuboid, grouping, filters) for step in steps), key=len):
                found.setdefault(path, []).append(grouping)
        if not found:
            return False
        names = [f"#moved {name}"]
        cases = []
        self._derive(replace(measure, name=names[0]))
        self._final.add(names[0])
        self._require(view, names[0], self._required[view, name])
        for path, at in found.items():
            names.append(f"#at {' '.join(level.full_name for level in path)} {name}")
            self._derive(read := replace(measure, name=names[-1]))
            last = LastMember(path, name, whole=True)
            end = AtEnd(f"#each {read.name}", name, last, filters)
            self._need_calendar(self.time.find_calendar(cuboid, path))
            self._require(view.of(end), name, {*at})
            self.views[view][read.name] = replace(read, calculation=end)
            is_found = name_found(read.name)
            cases.append(
                f"WHEN {quote(GROUPING)} IN ({', '.join(map(str, at))}) AND {is_found} THEN {quote(read.name)}"
            )
        self.views[view][name] = _as_formula(measure, f"CASE {' '.join(cases)} ELSE {quote(names[0])} END", names)
        return True

    def _require_all_days(
        self, view: CuboidView, name: str, measure: CalculatedMeasure, filters: Sequence[Condition]
    ) -> bool:
        """Require the total of all days for moved periods, which does not move. Return False for other measures."""
        total = measure.calculation
        cuboid = view.cuboid
        if not isinstance(total, Ancestor) or total.parent or {*filters} - {*self._without(cuboid, total.ignored)}:
            return False
        times = [key for key in cuboid.keys if cuboid.count_shifts(key.level)]
        required = self._required[view, name]
        periods = {one for one in required if ~one & cuboid.bits(key.level for key in times if not key.shifts)}
        if not periods or not all(is_compared(total, key.stands_for or key.level) for key in times):
            return False
        whole = f"#all days {times[0].level.date} {name}"
        moved = f"#moved {name}"
        way = cuboid.moves_along(times[0].level)[0].level
        self._derive(replace(measure, name=whole, calculation=replace(total, unmoved=way)))
        self._derive(replace(measure, name=moved))
        self._final |= {whole, moved}
        parts = {each: at for each, at in ((whole, periods), (moved, required - periods)) if at}
        for each, at in parts.items():
            self._require(view, each, at)
        self.views[view][name] = _choose_by_grouping(measure, parts)
        return True

    def _require_order(self, cuboid: Cuboid, walk: Shift | Cumulative | DateShift) -> None:
        """Require the calendar for a way along the cells themselves, if it has their order or must check levels."""
        is_unordered = isinstance(walk, Cumulative) and needs_order(cuboid, TimeOrder.of(walk))
        if is_unordered or (cuboid.path(walk.level) and self.time.list_doubtful(cuboid, walk.level)):
            order = TimeOrder.of(walk) if is_unordered and isinstance(walk, Cumulative) else TimeOrder(walk.level)
            self.ordered.setdefault(cuboid, {})[order] = None
            self._need_calendar(self.time.find_order(cuboid, order))

    def _merge(self, view: CuboidView, name: str, measure: AggregateMeasure, groupings: set[int]) -> None:
        """Record that the cells of a cuboid are merged from those of other rows, if they are."""
        if not view.cuboid.windows:
            return
        window = view.cuboid.windows[-1]
        rows, groupings = self._rows_of(view, groupings)
        needs = self._need(rows, groupings)
        needs.aggregates[view.context, name] = measure
        if not measure.by_element:
            needs.merged.add((view.context, name))
        if measure.by_element or (isinstance(window, Cumulative) and window.counts_members):
            needs.answered.add((view.context, name))
        self._merge(rows, name, measure, groupings)

    def _rows_of(self, view: CuboidView, groupings: set[int]) -> tuple[CuboidView, set[int]]:
        """Return the view from which that of a window or of an earlier period is merged, and its groupings."""
        rows = self.rows_of(view.cuboid)
        window = view.cuboid.windows[-1]
        if isinstance(window, DateShift):
            groupings = {self.time.group_moved(view.cuboid, one) for one in groupings}
            self._need_calendar(self.time.find_moved(view.cuboid)[0])
        if isinstance(window, AtEnd):
            groupings = {group_at_ends(view.cuboid, window.last, rows, one) for one in groupings}
        return replace(view, cuboid=rows), groupings

    def rows_of(self, cuboid: Cuboid) -> Cuboid:
        """Return the cuboid from which the cells of a window or of an earlier period are merged."""
        window = cuboid.windows[-1]
        if isinstance(window, DateShift):
            return self.time.find_moved(cuboid)[1]
        if isinstance(window, AtEnd):
            return find_rows_at_ends(cuboid, window)
        return replace(cuboid, windows=cuboid.windows[:-1])

    def find_moved_twin(self, cuboid: Cuboid) -> Cuboid | None:
        """Return the moved cuboid whose single days also have all members of a cuboid, so that rows are read once."""
        needs = self.cuboids[cuboid]
        if needs.aggregates or needs.groupings != {0} or not cuboid.keys or cuboid.applications:
            return None
        cuboid = replace(cuboid, reached=None)
        for each in self.windows:
            if isinstance(each.windows[-1], DateShift) and replace(each, windows=(), beside_of=None) == cuboid:
                source, rows = self.time.find_moved(each)
                if (
                    rows != cuboid
                    and not rows.windows
                    and all(level.role != "stored" for level in source.calendar.levels)
                ):
                    return each if source.calendar.is_exact else None
        return None

    def _require_earlier(self, view: CuboidView, name: str, measure: CalculatedMeasure) -> bool:
        """Require a measure over the moved days of each cell. Return False if all cells simply read one other cell."""
        walk = measure.calculation
        cuboid = view.cuboid
        if not isinstance(walk, DateShift):
            return False
        if any(is_along(level, walk.level) for one in view.chosen for level in read_by(one)):
            return False  # `at` reads only the rows of its member, and none of them comes from another period
        left = self._without(cuboid, walk.ignored)
        empty = needs_no_rows(walk.of, self._known, walk.level)
        why = self._why_apart(walk.of) or self.time.explain_fixed(
            replace(cuboid, without=(*cuboid.without, *left)), walk
        )
        finer = {level for one in cuboid.held(self.filters) for level in read_by(one)}

        def is_joined(grouping: int) -> bool:
            path = cuboid.path(walk.level, grouping)
            own = {key.level for _, key in cuboid.shown(grouping)}
            if walk.period is None or not path or not determines_time([key.level for key in path]):
                return False
            is_whole = not any(divides(each, walk.level) for each in finer | own)
            return is_whole and (bool(why) or not (empty or cuboid.window_periods or cuboid.moves_along(walk.level)))

        required = self._required[view, name]
        shown = set(filter(is_joined, required))
        moved = required - shown
        if why and 0 in moved and self.time.find_fixed_time(cuboid, walk):
            text = f"{measure.kind}({measure.text}) cannot be computed: {why}."
            raise QueryError.of([QueryProblem(INVALID_QUERY, "measures", text)])
        # Totals without a value stay empty, because the rows beside them are right.
        has_details = 0 not in moved or (
            walk.period is not None and determines_time(walk.path) and bool(cuboid.path(walk.level))
        )
        if not moved or (why and has_details):
            return False
        if why:
            text = f"{measure.kind}({measure.text}) has no value in cells without level {walk.level.name!r}: {why}."
            raise QueryError.of([QueryProblem(INVALID_QUERY, "measures", text)])
        earlier = Earlier(f"#each {name}", self._over_own_cells(cuboid, walk).of, walk, left, empty)
        if shown:
            self._derive(replace(measure, name=earlier.of))
            self._require(view, earlier.of, shown)
        self._require(view.of(earlier), earlier.read, moved)
        self.views[view][name] = replace(measure, calculation=earlier)
        return True

    def _looks_along(self, name: str) -> bool:
        """Return whether a measure, or one in its formula, reads other days, so that it needs no rows in a cell."""
        measure = self._known[name]
        if isinstance(measure, CalculatedMeasure) and not isinstance(measure.calculation, Filtered):
            return isinstance(measure.calculation, Cumulative | Closing | DateShift)
        return any(map(self._looks_along, uses_of(measure)))

    def _why_apart(self, name: str) -> str:
        """Return why a measure cannot be computed from the cells of several dates, "" if it can."""
        parts = (part for part in built_on([name], self._known) if isinstance(part, AggregateMeasure))
        apart = (part for part in parts if part.state is None or (part.by_element and part.kind != "sum"))
        return next((f"{part.kind}({part.text}) cannot be merged over several dates" for part in apart), "")

    def _derive(self, measure: Measure) -> None:
        """Add a measure that only this plan has."""
        self._known = {**self._known, measure.name: measure}

    def _alone(self, view: CuboidView, measure: CalculatedMeasure) -> Unfiltered | None:
        """Return how a measure is read without the cells that exist only for other measures of the query.

        It matters if a measure reads other cells. Defaults of slicing hierarchies that it does not choose itself apply
        to them, and a window that counts members has only those of its own applications.
        """
        if not isinstance(measure.calculation, OTHER_CELLS):
            return None
        chosen = lifted_hierarchies(measure.uses, self._known)
        holding = tuple(one for one in view.context if isinstance(one, Slice) and place_of(one.level) not in chosen)
        counts = isinstance(measure.calculation, Cumulative) and measure.calculation.counts_members
        own = self._own(view.cuboid, measure.name) if counts else frozenset[str]()
        return (
            Unfiltered(f"#filtered {measure.name}", measure.name, None, (), holding=holding, applications=own)
            if holding or own
            else None
        )

    def _over_own_cells(self, cuboid: Cuboid, calculation: OneMeasure) -> OneMeasure:
        """Return a calculation that reads its measure only in cells of the applications on which that is built.

        In cells of other applications, most aggregates are null and leave no trace. A count is 0 there, and a formula
        may have any value.
        """
        own = self._own(cuboid, calculation.of)
        of = self.valued(calculation.of)
        if own and isinstance(calculation, Per | ExtremeMember):
            return replace(calculation, applications=own)
        if not own or (isinstance(of, AggregateMeasure) and of.kind not in COUNTS):
            return calculation
        name = f"#own {of.name}"
        alone = Unfiltered(of.name, of.name, None, (), applications=own)
        measure = CalculatedMeasure(name, of.kind, of.text, of.type, of.partial, calculation=alone)
        self._derive(measure)
        return replace(calculation, of=name)

    def _over_cells_with_rows(self, cuboid: Cuboid, walk: Cumulative) -> Cumulative:
        """Return a window whose measure, such as a rank, is not compared with the empty cells at which it is read."""
        steps = (each.calculation for each in built_on([walk.of], self._known) if isinstance(each, CalculatedMeasure))
        has_added = (cuboid.has_ends or cuboid.window_periods) and not (walk.with_empty or cuboid.windows)
        if not has_added or not any(isinstance(step, Rank | Siblings | Shift) for step in steps):
            return walk
        of = self.valued(walk.of)
        name = f"#with rows {of.name}"
        alone = Unfiltered(of.name, of.name, None, (), with_rows=True)
        self._derive(CalculatedMeasure(name, of.kind, of.text, of.type, of.partial, calculation=alone))
        return replace(walk, of=name)

    def _own(self, cuboid: Cuboid, name: str) -> frozenset[str]:
        """Return the applications on which a measure is built, none if a cuboid has only their cells."""
        own = applications_of(name, self._known) if cuboid.applications else frozenset[str]()
        return frozenset() if own == cuboid.applications else own

    def _unfiltered(self, cuboid: Cuboid, measure: CalculatedMeasure) -> Unfiltered | None:
        """Return a calculation over other cells without the filters that it ignores, None if there are none.

        A calculation that moves along a level ignores the filters on its path.
        """
        walk = measure.calculation
        name = f"#filtered {measure.name}"
        if isinstance(walk, Rank):
            without = self._without(cuboid, walk.ignored)
            return Unfiltered(name, measure.name, walk.hierarchy, without) if without else None
        if not isinstance(walk, Shift | Cumulative | DateShift) or not (path := cuboid.path(walk.level)):
            return None
        without, instead = self._beyond(cuboid, walk, path)
        return Unfiltered(name, measure.name, walk.level, without, instead) if without or instead else None

    def _beyond(
        self, cuboid: Cuboid, walk: Walk, path: Iterable[Key], moves: Sequence[DateShift] = ()
    ) -> tuple[tuple[Condition, ...], tuple[tuple[Condition, Condition], ...]]:
        """Return the filters that do not hold where a measure looks back, and those of which only a part does."""
        is_moved = bool(cuboid.moves_along(walk.level))
        left = left_behind(cuboid.held(self.filters), walk, (key.level for key in path), moves, is_moved=is_moved)
        return tuple(one for one, end in left.items() if not end), tuple((one, end) for one, end in left.items() if end)

    def _require_own_total(self, view: CuboidView, name: str, measure: CalculatedMeasure) -> bool:
        """Require the grand total of a window without the days of other applications. Return False if it has none.

        If filters select only days without rows, the total would otherwise end on the last day of other measures.
        """
        walk = measure.calculation
        cuboid = view.cuboid
        required = self._required[view, name]
        total = (1 << len(cuboid.keys)) - 1
        if not isinstance(walk, Cumulative) or name in self._beside_total or total not in required:
            return False
        own = self._own(cuboid, name)
        if not own or not any(filters_calendar(one, walk.level) for one in cuboid.held(self.filters)):
            return False
        alone = f"#own total {name}"
        cells = f"#cells {name}"
        self._derive(replace(measure, name=cells))
        self._derive(replace(measure, name=alone, calculation=Unfiltered(cells, cells, None, (), applications=own)))
        self._beside_total.add(cells)
        parts = {each: at for each, at in ((alone, {total}), (cells, required - {total})) if at}
        for each, at in parts.items():
            self._require(view, each, at)
        self.views[view].pop(name, None)
        self.views[view][name] = _choose_by_grouping(measure, parts)
        return True

    def _require_ends(self, view: CuboidView, name: str, measure: CalculatedMeasure) -> bool:
        """Require a running measure at the last member of each cell. Return False if each cell is that member."""
        walk = measure.calculation
        cuboid = view.cuboid
        if not isinstance(walk, Cumulative | Closing):
            return False
        required = self._required[view, name]
        moves = cuboid.moves_along(walk.level)
        carried = isinstance(walk, Closing)
        merged = isinstance(walk, Closing) and walk.merged
        lacks_partition = walk.level.type.family in TIMES and cuboid.plus(walk.coarser) != cuboid
        shown = {one for one in required if not (carried or moves or lacks_partition) and cuboid.path(walk.level, one)}
        if shown == required and not carried:
            return False
        last = LastMember((*self._list_coarser(walk), walk.level), walk.of, empty=True)
        if isinstance(walk, Closing):
            parts = (each for each in built_on([walk.of], self._known) if isinstance(each, CalculatedMeasure))
            alone = all(isinstance(each.calculation, Filtered | Signed) for each in parts)
            empty = self._looks_along(walk.of)
            last = replace(last, carried=True, before=walk.before, alone=alone, own=walk.own, empty=empty)
        else:
            base, reach = self._find_windowed(cuboid, walk, last.path)
            last = replace(last, base=base, reach=reach)
            if not isinstance(self.measure(base), AggregateMeasure):  # it may have a value in cells of others
                last = replace(last, applications=self._own(cuboid, name), own_days=walk.merged)
        last = self._last(view, last)
        end = AtEnd(f"#each {name}", self._over_own_cells(cuboid, walk).of if carried else name, last)
        if carried or moves:  # otherwise the measure leaves them behind itself
            without, instead = self._beyond(cuboid, walk, cuboid.plus(last.path).path(walk.level), moves)
            end = replace(end, without=without, instead=instead)
        if merged:
            self._require_last(replace(cuboid, ends=None, reached=None).plus(last.own), last)
            latest = Earlier("", end.read, replace(end, of="", read=""))
            self._require(view.of(latest), latest.read, required)
            self.views[view][name] = replace(measure, calculation=latest)
            return True
        self._require_at(view, name, measure, end, shown)
        return True

    def _list_coarser(self, walk: Cumulative | Closing) -> list[Level]:
        """Return the levels above the last member. A year to date inside the measure needs its year also in totals."""
        found = {*walk.coarser}
        for each in built_on([walk.of], self._known):
            if isinstance(each, CalculatedMeasure) and isinstance(each.calculation, Cumulative):
                found |= {level for level in each.calculation.coarser if is_above(level, walk.level)}
        return sorted(found, key=lambda level: level.ordinal)

    def _require_latest(self, view: CuboidView, name: str, measure: CalculatedMeasure) -> bool:
        """Require a lookup of the latest row where cells do not show the date. Return False if all cells show it.

        Such cells have the value on their last day with rows in the cube.
        """
        lookup = measure.calculation
        if not isinstance(lookup, Lookup) or not lookup.latest:
            return False
        level = next(level for level, column in lookup.by if column.name == lookup.latest)
        required = self._required[view, name]
        shown = {one for one in required if view.cuboid.path(level, one) and not view.cuboid.list_displaced([level])}
        if shown == required or level.type.family not in TIMES:
            return False
        self._derive(ROWS)
        last = self._last(view, LastMember((level,), ROWS.name, empty=True))
        self._require_at(view, name, measure, AtEnd(f"#each {name}", name, last), shown)
        return True

    def _last(self, view: CuboidView, last: LastMember) -> LastMember:
        """Return a last member with what else decides which one it is in a view."""
        context = tuple(one for one in view.context if holds_along(one, last.level))
        chosen = lifted_hierarchies([last.base], self._known)
        slicing = [level for key in view.cuboid.keys if (level := key.level).slicing and place_of(level) not in chosen]
        own = (*last.own, *(level for level in slicing if not is_in_calendar(level, last.level)))
        if last.carried:  # the balance of weekends is that of the last weekend
            own += tuple(key.level for key in view.cuboid.keys if key.level.is_kept)
            context += tuple(one for one in view.cuboid.held(self.filters) if all(e.is_kept for e in read_by(one)))
        calendar = self.time.find_calendar(view.cuboid, last.path).calendar
        levels = (*calendar.levels, *(key.level for key in view.cuboid.keys))
        decided = frozenset(level for level in levels if decides(last.path, level))
        return replace(last, context=context, own=tuple(dict.fromkeys(own)), decided=decided)

    def _require_last(self, cuboid: Cuboid, last: LastMember) -> None:
        """Require the calendar in which the last members of a cuboid are found, and the members with a value."""
        source, valued = self.time.find_valued(cuboid, last)
        self._need_calendar(source)
        if isinstance(base := self.measure(last.base), AggregateMeasure) and is_valued_by_day(source, last, base):
            self.calendars[source][base.name] = base
        needs = self._need(valued, {0})
        key = (valued.context, last.base)
        is_new = key not in needs.answered
        self._require(valued, last.base, {0})
        if is_new and key in needs.answered and self.measure(last.base).kind == COUNT_DISTINCT.name:
            needs.any_value.add(key)

    def _require_at(self, view: CuboidView, name: str, measure: CalculatedMeasure, end: AtEnd, shown: set[int]) -> None:
        """Require a measure at the last member of each cell, except in the groupings that show it themselves."""
        self._require_last(view.cuboid, end.last)
        if shown:
            self._derive(replace(measure, name=end.of))
            self._require(view, end.of, shown)
        groupings = self._required[view, name] - shown
        self._require(view.of(end), end.read, {target(end, view.cuboid, one) for one in groupings})
        self.views[view][name] = replace(measure, calculation=end)

    def _of_finest(
        self, view: CuboidView, measure: CalculatedMeasure, shift: Shift
    ) -> CalculatedMeasure | FormulaMeasure:
        """Return a shift along the finest level of a hierarchy that each cell shows."""
        if shift.hierarchy is None:
            return measure
        found: dict[Level, list[int]] = {}
        for grouping in sorted(self._required[view, measure.name]):
            finest = view.cuboid.finest(shift.hierarchy, grouping)
            found.setdefault(shift.level if finest is None else finest.level, []).append(grouping)
        names = {level: f"#{level.name} {measure.name}" for level in found}
        for level, name in names.items():
            self._derive(replace(measure, name=name, calculation=replace(shift, level=level, hierarchy=None)))
        self.views[view].pop(measure.name, None)
        return _choose_by_grouping(measure, {names[level]: at for level, at in found.items()})

    def _of_each(self, measure: CalculatedMeasure, closing: Closing) -> CalculatedMeasure:
        """Return a closing balance, as a sum over members if each of them has its own last day."""
        if not closing.per:
            return measure
        if closing.merged:
            return replace(measure, calculation=replace(closing, per=(), own=closing.per))
        name = f"#own {measure.name}"
        self._derive(replace(measure, name=name, calculation=replace(closing, per=(), own=closing.per)))
        return replace(measure, calculation=Per(name, closing.per, SUM))

    def vanished(self, cuboid: Cuboid) -> tuple[list[Cuboid], Cuboid | None]:
        """Return the cuboids with the members that a cuboid must have, although it may have no rows of theirs.

        These are the cells of earlier periods and, if a measure may read any earlier row, all members of any time.
        """
        assert cuboid.reached is not None, "only the cells of `per` have members without rows"
        if cuboid.window_periods:
            return self.time.list_window_moves(cuboid), None
        reach = cuboid.reached[1].reach
        plain = replace(cuboid, reached=None)
        shifts = [way for way in reach if isinstance(way, DateShift) and not self.time.explain_fixed(plain, way)]
        ways = list_ways(reach)
        keys = tuple(key for key in cuboid.keys if not any(is_along(key.level, way) for way in ways))
        # Periods are compared only with those that have rows somewhere, not with all to which a shift leads.
        is_across = isinstance(cuboid.reached[1], Per) or {*cuboid.reached[1].levels} <= {key.level for key in keys}
        if len(shifts) == len(reach) and is_across:
            return [*map(plain.over, shifts)], None
        held = cuboid.held(self.filters)
        times = tuple(one for one in held if any(is_along(each, way) for each in read_by(one) for way in ways))
        for way in ways:
            plain = plain.unmoved(way)
        return [], replace(plain, keys=keys, without=(*cuboid.without, *times), apart=cuboid.apart + 1, ends=None)

    def times_of_per(self, cuboid: Cuboid, members: Cuboid) -> Cuboid | None:
        """Return the cuboid with the times for which `per` computes a measure, None if it lists other levels only.

        These are all times of the cells, also those on which only other shops have rows.

        Args:
            cuboid: the cuboid of the finer cells.
            members: the cuboid with their members of other hierarchies.
        """
        assert cuboid.reached is not None, "only the cells of `per` have members without rows"
        keys = tuple(key for key in cuboid.keys if key not in members.keys)
        if not {key.level for key in keys} & {*cuboid.reached[1].levels}:
            return None
        others = tuple(one for one in self.filters if not holds_along(one, keys[0].level))
        without = (*cuboid.without, *others)
        return replace(
            cuboid, reached=None, keys=keys, without=without, apart=cuboid.apart + 1, ends=None, beside_of=None
        )

    def along_time(self, view: CuboidView, name: str) -> list[str]:
        """Return the measures of a view with which another one reads rows of other times."""
        parts = (part for part in built_on([name], self._known) if isinstance(part, CalculatedMeasure))
        names = [
            part.name for part in parts if isinstance(part.calculation, Walk) and _reads_elsewhere(part.calculation)
        ]
        return [each for each in names if each in self.views[view]]

    def _without(self, cuboid: Cuboid, ignored: frozenset[str]) -> tuple[Condition, ...]:
        """Return the filters of the query that are only on ignored levels."""
        if not ignored:
            return ()
        filters = cuboid.held(self.filters)
        return tuple(one for one in filters if all(level.full_name in ignored for level in read_by(one)))

    def _require_of(self, view: CuboidView, calculation: Calculation, groupings: set[int]) -> None:
        inner = view.of(calculation)
        cuboid = view.cuboid
        read = {target(calculation, cuboid, grouping) for grouping in groupings}
        if isinstance(calculation, Ancestor):
            self._require(view, calculation.of, groupings)
        self._require(inner, calculation.of, read)
        if isinstance(calculation, Shift) and calculation.strict and (path := cuboid.path(calculation.level)):
            members = cuboid.only(path)
            shown = [grouping for grouping in groupings if cuboid.path(calculation.level, grouping)]
            self._need(CuboidView(members), {cuboid.projected(grouping, members) for grouping in shown})


def name_found(measure: str) -> str:
    """Return the column that says whether a moved cell reads one period, in which it has found a measure."""
    return quote(f"#found {measure}")


def _find_compared_path(
    step: AnyCalculation, cuboid: Cuboid, grouping: int, filters: Iterable[Condition]
) -> tuple[Level, ...]:
    """Return the levels of the periods that a calculation compares in moved cells.

    There are none if filters on time choose among these periods, because the filters move with the cells.
    """
    keys = [key for _, key in cuboid.shown(grouping) if cuboid.count_shifts(key.level) and not key.shifts]
    path = tuple(sorted((key.level for key in keys), key=lambda level: level.ordinal))
    places = {*map(place_of, path)}
    divided = {place_of(key.level) for key in cuboid.keys if key.shifts}
    if len(places) != 1 or places & divided or not is_compared(step, path[-1]):
        return ()
    has_all = (isinstance(step, Ancestor) and not step.parent) or (isinstance(step, Rank) and step.hierarchy is None)
    if isinstance(step, Ancestor) and step.parent and not target(step, cuboid, grouping) & cuboid.bits(path):
        return ()
    free = () if has_all else path if isinstance(step, Shift) else path[:-1]
    is_period = is_placed(path) or not path[0].ordinal
    return path if is_period and all(level in free for one in filters for level in read_by(one)) else ()


def _reads_elsewhere(walk: Walk) -> bool:
    return not isinstance(walk, Shift) or walk.strict


def _as_formula(measure: Measure, sql: str, uses: Iterable[str]) -> FormulaMeasure:
    return FormulaMeasure(
        measure.name, measure.kind, measure.text, measure.type, measure.partial, sql=sql, uses=(*uses,)
    )


def _choose_by_grouping(measure: Measure, parts: Mapping[str, Iterable[int]]) -> FormulaMeasure:
    """Return a measure as the choice among others, given the groupings at which each of them is read."""
    cases = [
        f"WHEN {quote(GROUPING)} IN ({', '.join(map(str, sorted(at)))}) THEN {quote(name)}"
        for name, at in parts.items()
    ]
    return _as_formula(measure, f"CASE {' '.join(cases)} END", parts)


def asked_groupings(keys: int, totals: str) -> frozenset[int]:
    """Return the groupings of an answer with this number of keys."""
    every = (1 << keys) - 1
    if totals == "all":
        return frozenset(every >> length << length for length in range(keys + 1))
    return frozenset({0, every} if totals == "grand" else {0})


def _names(keys: Iterable[Key]) -> str:
    return ", ".join(key.level.full_name for key in keys)
