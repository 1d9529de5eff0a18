"""The levels of a query cube as some of its applications see them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from app_framework.olap.model.cube_model import AggregateMeasure, Measure
from app_framework.olap.model.dimension import Level


@dataclass(frozen=True, slots=True)
class OwnLevels:
    """The levels of a query cube as some of its applications publish them."""

    aggregates: tuple[AggregateMeasure, ...]  # those that only these applications have

    @staticmethod
    def of(applications: frozenset[str], known: Mapping[str, Measure]) -> OwnLevels:
        """Return the levels of some applications."""
        if not applications:
            return OwnLevels(())
        aggregates = [one for one in known.values() if isinstance(one, AggregateMeasure) and one.applications]
        return OwnLevels(tuple(aggregate for aggregate in aggregates if aggregate.applications <= applications))

    def adopt(self, level: Level) -> Level:
        """Return a level of time without its date if an application lacks that, and with what their own tables show."""
        if level.day is None:
            return level
        name = level.full_name
        for aggregate in self.aggregates:
            if level.day.full_name in aggregate.lacks:
                return replace(level, day=None, period=aggregate.periods.get(name, level.period))
        # The query cube has the traits of all its applications, among which may be one without the date.
        own = [aggregate.periods[name] for aggregate in self.aggregates if name in aggregate.periods]
        if not own:
            return level
        traits = replace(level.period, months=own[0].months)
        if len({(one.day_part, one.order_part) for one in own}) == 1:
            traits = replace(traits, day_part=own[0].day_part, order_part=own[0].order_part)
        return replace(level, period=traits)

    def lacks(self, level: Level) -> bool:
        """Return whether one of the applications lacks a level."""
        return not level.derived and any(level.full_name in aggregate.lacks for aggregate in self.aggregates)
