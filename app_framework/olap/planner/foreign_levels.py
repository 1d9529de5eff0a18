"""Levels of a query cube that the fact table of a measure lacks, such as the plan beside a count of events. It is pure.

Where a table could have rows but has none, a count is 0. Beside a foreign level, and under a filter on one, the table
says nothing at all, so a count is null like every other measure.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from app_framework._internal.worklist import Worklist
from app_framework.olap.model.calculation import (
    Ancestor,
    AnyCalculation,
    At,
    Closing,
    Cumulative,
    DateShift,
    ExtremeMember,
    Filtered,
    Per,
    Shift,
)
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, Measure, uses_of
from app_framework.olap.model.dimension import Condition, Level, list_named_levels, place_of, read_by


@dataclass(frozen=True, slots=True)
class _Place:
    """The levels that a cell shows and filters."""

    levels: tuple[Level, ...]
    conditions: tuple[Condition, ...]


@dataclass(frozen=True, slots=True)
class ForeignLevels:
    """Finds the levels because of which a measure has no rows to read."""

    # For each application, the full names of the levels that it lacks, and along which its values do not repeat.
    by_application: Mapping[str, frozenset[str]] = field(default_factory=dict)
    known: Mapping[str, Measure] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return any(self.by_application.values())

    def find(self, name: str, levels: Iterable[Level], conditions: Iterable[Condition]) -> list[Level]:
        """Return the levels that leave any aggregate of a measure without rows, in cells with these levels."""
        aggregates = self._check_aggregates(name, levels, conditions)
        return [*dict.fromkeys(found[0] for found in aggregates if found and found[0] and all(found))]

    def find_in_any_table(self, name: str, levels: Iterable[Level], conditions: Iterable[Condition]) -> list[Level]:
        """Return the levels like `find`, and those that take only some fact tables from a measure of several."""
        aggregates = self._check_aggregates(name, levels, conditions)
        return [*dict.fromkeys(level for found in aggregates for level in found if level)]

    def excludes(self, name: str, levels: Iterable[Level], conditions: Iterable[Condition]) -> bool:
        """Return whether all aggregates of a measure are left without rows, in cells with these levels."""
        aggregates = [*self._check_aggregates(name, levels, conditions)]
        return bool(aggregates) and all(found and all(found) for found in aggregates)

    def _check_aggregates(
        self, name: str, levels: Iterable[Level], conditions: Iterable[Condition]
    ) -> Iterator[list[Level | None]]:
        """Yield for each aggregate of a measure the level that leaves each of its fact tables without rows, or None."""
        if not self or name not in self.known:
            return
        left = Worklist([(name, _Place(tuple(levels), tuple(conditions)))])
        for part, place in left:
            measure = self.known[part]
            if isinstance(measure, AggregateMeasure):
                lacked = (self.by_application.get(one, frozenset()) for one in sorted(measure.applications))
                yield [_find_obstacle(place, names) for names in lacked]
            inner = _move(place, measure.calculation) if isinstance(measure, CalculatedMeasure) else place
            left.add((used, inner) for used in uses_of(measure))


def _move(place: _Place, calculation: AnyCalculation) -> _Place:
    """Return the place at which a calculation reads its measure."""
    if isinstance(calculation, Ancestor) and calculation.share:
        return place  # it also reads its own cell
    if isinstance(calculation, Ancestor | At):
        rolled_up = {(hierarchy.dimension, hierarchy.name) for hierarchy in calculation.hierarchies}
        place = replace(place, levels=tuple(level for level in place.levels if place_of(level) not in rolled_up))
    if isinstance(calculation, Filtered | At):
        return replace(place, conditions=(*place.conditions, *calculation.conditions))
    if isinstance(calculation, Per | ExtremeMember):
        return replace(place, levels=(*place.levels, *calculation.levels))
    is_along_finest = isinstance(calculation, Shift) and calculation.hierarchy is not None
    if isinstance(calculation, Closing | Cumulative | DateShift | Shift) and not is_along_finest:
        own = calculation.per if isinstance(calculation, Closing) else ()
        place = replace(place, levels=tuple(dict.fromkeys((*place.levels, calculation.level, *own))))
    ignored: frozenset[str] = getattr(calculation, "ignored", frozenset())
    held = (one for one in place.conditions if not all(level.full_name in ignored for level in list_named_levels(one)))
    return replace(place, conditions=tuple(held))


def _find_obstacle(place: _Place, lacked: frozenset[str]) -> Level | None:
    """Return a lacked level that a cell shows or filters, be it in only one alternative or path."""
    filtered = (level for condition in place.conditions for level in read_by(condition))
    levels = (level for level in (*place.levels, *filtered) if not level.measured)
    return next((source for level in levels for source in level.of_rows if source.full_name in lacked), None)
