"""Hints: sentences about a result that is right, but is easily misread. It is pure.

They depend on the model and the query alone, so they reveal nothing about rows.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from app_framework.olap.calendars.levels import is_along
from app_framework.olap.model.calculation import Closing, Cumulative
from app_framework.olap.model.cube_model import CalculatedMeasure, CubeModel, built_on
from app_framework.olap.model.dimension import Condition, Level, read_by
from app_framework.olap.planner.foreign_levels import ForeignLevels


def list_hints(
    model: CubeModel,
    measures: Sequence[str],
    shown: Sequence[Level],
    conditions: Sequence[Condition],
    complete: Collection[Level],
) -> tuple[str, ...]:
    """Return the hints of a query. `complete` has the levels of its `all-members`."""
    return (
        *_describe_foreign_levels(model, measures, shown, conditions),
        *_describe_omitted_members(model, measures, shown, conditions, complete),
    )


def _describe_foreign_levels(
    model: CubeModel, measures: Sequence[str], shown: Sequence[Level], conditions: Sequence[Condition]
) -> Iterator[str]:
    foreign = ForeignLevels(model._foreign_levels, model.measures)
    by_level: dict[Level, list[str]] = {}
    for name in measures:
        for level in foreign.find(name, shown, conditions):
            by_level.setdefault(level, []).append(name)
    for level, names in by_level.items():
        yield (
            f"A fact table behind {_join_names(names)} has no level {_name_level(model, level)!r}, so it has no values"
            " for the members of this level, or under a filter on it."
        )


def _describe_omitted_members(
    model: CubeModel,
    measures: Sequence[str],
    shown: Sequence[Level],
    conditions: Sequence[Condition],
    complete: Collection[Level],
) -> Iterator[str]:
    read = [*shown, *(level for condition in conditions for level in read_by(condition))]
    names: dict[str, None] = {}
    omitted: set[Level] = set()
    for name in measures:
        for way in _list_carrying_ways(model, name):
            if any(is_along(level, way) for level in read):
                others = [one for one in shown if not (one in complete or one.derived or is_along(one, way))]
                omitted.update(others)
                if others:
                    names[name] = None
    if names:
        option = ", ".join(_name_level(model, level) for level in shown if level in omitted or level in complete)
        yield (
            f"Members without rows in a period are not shown, although {_join_names(names)} may have a value for them."
            f" To show them, add `all-members: [{option}]`."
        )


def _list_carrying_ways(model: CubeModel, name: str) -> Iterator[Level]:
    """Yield the levels along which a measure carries values into cells without rows."""
    for part in built_on([name], model.measures):
        step = part.calculation if isinstance(part, CalculatedMeasure) else None
        # A window that counts members is null where the member itself has no value.
        if isinstance(step, Closing) or (isinstance(step, Cumulative) and not step.counts_members):
            yield step.level


def _name_level(model: CubeModel, level: Level) -> str:
    return level.name if len(model.find_levels(level.name)) == 1 else level.full_name


def _join_names(names: Iterable[str]) -> str:
    *first, last = map(repr, names)
    return f"{', '.join(first)} and {last}" if first else last
