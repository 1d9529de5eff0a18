"""Finds out whether a result needs a date that `keep` has dropped on one node, while another node still has it.

That is so at every change of the day, so the check must not refuse measures that only look a few days back.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date
from typing import TYPE_CHECKING, Any

from app_framework._internal.result_warnings import DROPPED, ResultWarning
from app_framework.distribution.discovery.view import View, missing_of
from app_framework.distribution.errors import DataNodeUnavailableError
from app_framework.distribution.querying.routing import DistributingLevel, select_members
from app_framework.olap.model.calculation import (
    Ancestor,
    At,
    Closing,
    Cumulative,
    DateShift,
    ExtremeMember,
    Filtered,
    FunctionCall,
    Lookup,
    Per,
    Rank,
    Shift,
    Siblings,
    Signed,
)
from app_framework.olap.model.calendar import TimeWindow
from app_framework.olap.model.cube_model import CalculatedMeasure, Measure, uses_of
from app_framework.olap.model.dimension import Condition, Level, place_of
from app_framework.olap.partial.plan_splitter import Split, restrictions
from app_framework.olap.partial.query import changes_members

if TYPE_CHECKING:
    from app_framework.distribution.protocol.contribution import Contribution
    from app_framework.distribution.querying.member_finder import MemberFinder
    from app_framework.olap.query import CubeQuery

Dates = frozenset[Any]


async def warn_of_dropped(
    members: MemberFinder, view: View, split: Split, asked: Collection[str], query: CubeQuery, deadline_s: float
) -> list[ResultWarning]:
    """Return a warning for each data cube that was asked, and has dropped dates which a split plan reads."""
    warnings: list[ResultWarning] = []
    cubes = [*view.topology.contributions.values()]
    for name in sorted({name for cube in cubes if str(cube.id) in asked for name in cube.retained_from}):
        levels = [level for level in view.federated.model.levels if level.full_name == name]
        having = [cube for cube in cubes if name in cube.published_model.levels]
        firsts = {cube.retained_from.get(name) for cube in having}
        if not levels or len(firsts) == 1:
            continue
        try:
            found = await members.find_paths(view, [name], query, deadline_s)
            dates = frozenset[Any]().union(*(paths.held(name) for _, paths in found))
        except DataNodeUnavailableError:  # the result does not need that node, or says that it is missing
            dates = frozenset(firsts)
        read = _list_read(split, levels[0], dates - {None})
        warnings += _list_warnings([cube for cube in having if str(cube.id) in asked], levels[0], read)
    return warnings


def _list_warnings(cubes: Iterable[Contribution], level: Level, read: Dates) -> Iterable[ResultWarning]:
    for cube in cubes:
        first = cube.retained_from.get(level.full_name)
        if first is not None and (dropped := [day for day in read if day < first]):
            yield {**missing_of(cube.id.node, {level.name: dropped}), "reason": DROPPED, "table": cube.facts}


def _list_read(split: Split, level: Level, dates: Dates) -> Dates:
    """Return the dates on which the result of a plan may depend."""
    reach = _Reach(level, sorted(dates))
    requested = frozenset[Any]().union(
        *(
            dates if any(map(changes_members, cuboid.where)) else select_members(reach.routed, dates, cuboid.where)
            for cuboid in split.asked
        )
    )
    plan = split.plan
    if plan.calculations is not None and not plan.time_zone:
        # Nodes send all dates for a measure along time, which then reads only some of them.
        shown = reach.select(dates, plan.conditions)
        known = plan.calculations.request.measures
        requested &= shown.union(*(reach.follow(measure, shown, known) for measure in plan.computed))
    return requested.union(*(_list_read(inner, level, dates) for inner, _ in split.measured))


@dataclass(eq=False, repr=False)
class _Reach:
    """Follows measures from the dates of their cells to those of their rows. In doubt, they read all dates."""

    level: Level
    dates: Sequence[Any]  # of all nodes, ascending
    _followed: dict[tuple[str, Dates], Dates] = field(default_factory=dict)

    @property
    def routed(self) -> DistributingLevel:
        """The level in the form that `select_members` takes."""
        level = self.level
        return DistributingLevel(level.full_name, ".".join(place_of(level)), level.ordinal, level.name)

    def select(self, dates: Dates, conditions: Iterable[Condition]) -> Dates:
        """Return the dates that may pass some conditions."""
        return select_members(self.routed, dates, restrictions(conditions))

    def follow(self, measure: Measure, shown: Dates, known: Mapping[str, Measure]) -> Dates:
        """Return the dates that a measure reads for cells of some dates."""
        key = measure.name, shown
        if key not in self._followed:
            moved = self._move(measure.calculation, shown) if isinstance(measure, CalculatedMeasure) else shown
            self._followed[key] = moved.union(*(self.follow(known[name], moved, known) for name in uses_of(measure)))
        return self._followed[key]

    def _move(self, calculation: object, shown: Dates) -> Dates:
        everything = frozenset(self.dates)
        if self.level.full_name in getattr(calculation, "ignored", ()):
            return everything
        match calculation:
            case Filtered() | Lookup() | FunctionCall() | Signed() | Rank(hierarchy=None):
                return shown
            case Per(look_back=()) | ExtremeMember(look_back=()):
                return shown
            case Rank(hierarchy=hierarchy) | Siblings(hierarchy=hierarchy, window=None) if hierarchy is not None:
                return everything if any(map(self._is_of_date, hierarchy.levels)) else shown
            case Ancestor(hierarchies=hierarchies) | At(hierarchies=hierarchies):
                if not any(self._is_of_date(level) for hierarchy in hierarchies for level in hierarchy.levels):
                    return shown
                return self.select(everything, calculation.conditions) if isinstance(calculation, At) else everything
            case Shift(level=level) | DateShift(level=level) | Cumulative(level=level) | Closing(level=level):
                if level == self.level:
                    return self._move_along(calculation, shown)
                return everything if self._is_of_date(level) else shown
            case _:
                return everything

    def _move_along(self, calculation: Shift | DateShift | Cumulative | Closing, shown: Dates) -> Dates:
        match calculation:
            case Shift(offset=offset):
                return self._widen(shown, abs(offset))
            case DateShift(members=(level, offset)) if level == self.level:
                return self._widen(shown, abs(offset))
            case DateShift(period=period) if period is not None and all(isinstance(day, date) for day in shown):
                return frozenset(map(period.subtract_from, shown)).intersection(self.dates)
            case Cumulative(window=window) if not isinstance(window, TimeWindow) and None not in window:
                return self._widen(shown, max(abs(end or 0) for end in window))
            case Closing(per=(), before=before):
                return self._widen(shown, int(before))
            case _:
                return frozenset(self.dates)

    def _widen(self, shown: Dates, members: int) -> Dates:
        """Return the dates from some members before a cell to as many after it, because a level may be descending."""
        if not shown:
            return shown
        start = max(0, bisect_left(self.dates, min(shown)) - members)
        return frozenset(self.dates[start : bisect_right(self.dates, max(shown)) + members])

    def _is_of_date(self, level: Level) -> bool:
        return level.dimension == self.level.dimension or bool(level.date and level.date == self.level.date)
