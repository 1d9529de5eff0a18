"""`at`: a measure has the value that the cell of a fixed member shows. It is pure.

For an aggregate, the rows of that member suffice. A share, a rank or a running total also reads other members, so it is
computed for each of them, and the cell of the fixed one is picked.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from app_framework._internal.tabular.quoting import literal, quote
from app_framework.olap.model.aggregation import SINGLE_VALUE
from app_framework.olap.model.calculation import AnyCalculation, At, Lookup, Per, Shift
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, Measure, built_on
from app_framework.olap.model.dimension import (
    AnyOf,
    AnyPath,
    Condition,
    Level,
    Predicate,
    Slice,
    Subtrees,
    list_named_levels,
    place_of,
    read_by,
    restore_ranges,
)
from app_framework.olap.model.time_levels import is_along
from app_framework.olap.planner.cuboids import Cuboid, Key
from app_framework.olap.planner.derivations.demand import list_calculations, refuse_measures
from app_framework.olap.planner.look_back_filters import Walk, refuse_alternatives
from app_framework.olap.planner.reach import is_compared
from app_framework.olap.query import In, member_text


def move_to_members(
    names: Iterable[str], known: Mapping[str, Measure], filters: Sequence[Condition]
) -> Mapping[str, Measure]:
    """Return the measures of a cube, in which each `at` knows the filters that it replaces and the cell that it reads.

    Raises:
        QueryError: a measure compares the nodes of a tree, and `at` fixes one of them. Or alternatives tie a level
            of `at` to another dimension.
    """
    steps: dict[str, At] = {}
    for measure in built_on(names, known):
        step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
        if isinstance(step, At) and not step.picked:
            steps[measure.name] = step
    inside = {name: {part.name for part in built_on([at.of], known)} & steps.keys() for name, at in steps.items()}
    # An inner `at` also meets what the outer ones leave of paths and alternatives, so these come first.
    met = {name: dict.fromkeys(filters) for name in steps}
    changed: dict[str, Measure] = {}
    for name in sorted(steps, key=lambda name: -len(inside[name])):
        at = steps[name]
        changed |= {moved.name: moved for moved in _move_to_member(known[name], at, known, [*met[name]])}
        own = {level.full_name for condition in at.conditions for level in read_by(condition)}
        for inner in inside[name]:
            met[inner] |= dict.fromkeys(left for filter_ in met[name] for left in _drop_filters(filter_, own))
    return {**known, **changed} if changed else known


def _move_to_member(
    measure: Measure, at: At, known: Mapping[str, Measure], filters: Sequence[Condition]
) -> list[Measure]:
    assert isinstance(measure, CalculatedMeasure)
    steps = [*list_calculations(built_on([at.of], known))]
    named = [level for condition in at.conditions for level in read_by(condition)]
    left = {place_of(level) for level in named if any(_reads_other_members(step, level) for step in steps)}
    picked = tuple(condition for condition in at.conditions if place_of(read_by(condition)[0]) in left)
    if any(isinstance(condition, Subtrees) for condition in picked):
        raise refuse_measures(
            f"measure {measure.name!r}: {at.of!r} reads other nodes of the tree, and `at` does not know the depth of"
            " its node. Name the level of that depth in `members`."
        )
    if not all(isinstance(condition, Predicate) and isinstance(condition.filter, In) for condition in picked):
        raise refuse_measures(
            f"measure {measure.name!r}: {at.of!r} reads other times, so `at` needs one member, and a day has many"
            " timestamps. Name a member of a level of dates in `members`, or the time of day."
        )
    compared = {place_of(level) for level in named if any(_depends_on_filters(step, level) for step in steps)}
    own = {level.full_name for level in named}
    replaced = own | at.ignored
    without = []
    instead = []
    for filter_ in filters:
        written = restore_ranges(filter_)
        levels = read_by(written)
        rest: tuple[Condition, ...] = ()
        if not all(level.full_name in replaced for level in levels):
            # Periods would hide a picked cell outside them, which a range of days does not.
            kept = written if picked and written != filter_ and _has_levels(at.of, levels, known) else filter_
            rest = _drop_filters(kept, own)
            if rest == (kept,):
                if kept != filter_:
                    instead.append((filter_, kept))
                continue
            levels, others = (tuple(one for one in levels if (one.full_name in own) == side) for side in (True, False))
            if not all(is_along(other, level) for other in others for level in levels):
                raise refuse_alternatives(f"measure {measure.name!r} must replace", levels[0])
        joined = compared & {place_of(level) for level in levels if level.full_name not in at.ignored}
        if joined and not isinstance(filter_, Slice):
            member = tuple(condition for condition in picked if place_of(read_by(condition)[0]) in joined)
            instead.append((filter_, AnyOf(((filter_,), (*member, *rest)))))
        elif rest:
            instead.append((filter_, rest[0]))
        else:
            without.append(filter_)
    at = replace(at, without=tuple(without), instead=tuple(instead), picked=picked)
    if not picked:
        return [replace(measure, calculation=at)]
    levels = tuple(read_by(condition)[0] for condition in picked)
    cell = replace(measure, name=f"#cell {measure.name}", calculation=Per(at.of, levels, SINGLE_VALUE, picked=picked))
    return [cell, replace(measure, calculation=replace(at, of=cell.name))]


def _drop_filters(condition: Condition, names: Collection[str]) -> tuple[Condition, ...]:
    """Return a condition without what its paths or alternatives say about some levels; none if all rows pass then."""
    named = {level.full_name for level in list_named_levels(condition)}
    if named.isdisjoint(names):
        return (condition,)
    if named.issubset(names):
        return ()
    if isinstance(condition, AnyPath):
        pairs = (zip(condition.levels, path, strict=False) for path in condition.paths)
        condition = AnyOf(tuple(tuple(Predicate(level, In((one,))) for level, one in pair) for pair in pairs))
    if not isinstance(condition, AnyOf) or isinstance(condition, Subtrees):
        return (condition,)
    left = dict.fromkeys(
        tuple(kept for part in parts for kept in _drop_filters(part, names)) for parts in condition.alternatives
    )
    if not all(left):
        return ()
    only = next(iter(left), ())
    return only if len(left) == len(only) == 1 else (AnyOf(tuple(left)),)


def _has_levels(name: str, levels: Sequence[Level], known: Mapping[str, Measure]) -> bool:
    """Return whether all fact tables behind a measure have some levels."""
    aggregates = (measure for measure in built_on([name], known) if isinstance(measure, AggregateMeasure))
    return not any(level.full_name in aggregate.lacks for aggregate in aggregates for level in levels)


def _reads_other_members(step: AnyCalculation, level: Level) -> bool:
    """Return whether a calculation needs a cell that shows a level, instead of only the rows of one member."""
    if isinstance(step, Lookup):
        return any(level == by for by, _ in step.by)
    return is_compared(step, level) or (isinstance(step, Walk) and is_along(level, step.level))


def _depends_on_filters(step: AnyCalculation, level: Level) -> bool:
    """Return whether a calculation compares only the members of a level that pass the filters, as a share does."""
    return is_compared(step, level) and not isinstance(step, Shift)


def write_picked_members(per: Per, cuboid: Cuboid) -> dict[Key, str]:
    """Write the members that the picked cell has for those keys of a cuboid that `at` names."""
    found = {}
    for condition in per.picked:
        assert isinstance(condition, Predicate)
        assert isinstance(condition.filter, In)
        (member,) = condition.filter.members
        text = "NULL" if member is None else literal(member_text(member))
        for key in cuboid.keys:
            if key.level.full_name == condition.level.full_name:
                found[key] = f"CAST({text} AS {key.level.type.sql})"
    return found


def write_is_picked(per: Per, cuboid: Cuboid) -> str:
    """Write the condition that a cell of a cuboid has the picked members."""
    members = write_picked_members(per, cuboid)
    return " AND ".join(f"{quote(key.name)} IS NOT DISTINCT FROM {sql}" for key, sql in members.items()) or "true"
