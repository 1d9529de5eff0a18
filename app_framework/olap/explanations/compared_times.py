"""The levels that only tell which of two compared periods a row is in. July did not rise because it is July."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from app_framework.olap.model.cube_model import CubeModel
from app_framework.olap.model.dimension import Level
from app_framework.olap.periods.date_levels import DateLevels

_RANKS = {"day": 0, "dayofyear": 0, "week": 1, "month": 2, "monthname": 2, "quarter": 3, "year": 4, "isoyear": 4}
"""The units and parts of a date that are periods, the shortest first. A weekday or an hour can be a reason."""


def list_source_levels(model: CubeModel, filters: Mapping[str, object]) -> set[str]:
    """Return the full names of the levels from which a query computes those that some filters name."""
    named = (level for name in filters for level in model.find_levels(name))
    return {source.full_name for level in named if level.computed for source in level.of_rows}


def list_compared_times(model: CubeModel, filters: Mapping[str, object]) -> set[str]:
    """Return the full names of the periods of the same date that are at least as long as those of some filters."""
    dates = DateLevels(model)
    found: set[str] = set()
    for name, kept in filters.items():
        for compared in model.find_levels(name):
            rank = _rank_period(dates, compared)
            if rank is None:
                continue
            if isinstance(kept, Mapping):  # a range may begin and end on any day
                rank = 0
            keys = {key for source in compared.of_rows for key in _identify_date(dates, source)}
            for level in model.levels:
                own_rank = _rank_period(dates, level)
                if own_rank is not None and own_rank >= rank and not keys.isdisjoint(_identify_date(dates, level)):
                    found.add(level.full_name)
    return found


def _rank_period(dates: DateLevels, level: Level) -> int | None:
    if level.measured:
        return None
    part = level.part or dates.read_part(level)
    return _RANKS.get(dates.find_span(level) or (part[0] if part else ""))


def _identify_date(dates: DateLevels, level: Level) -> Iterator[tuple[str, str]]:
    """Yield what the levels of one date may have in common."""
    yield "dimension", level.dimension
    if level.date:
        yield "calendar", level.date
    if days := dates.find(level.full_name):
        yield "days", days.levels[-1].full_name
