"""Running totals that would add up values which are known not to add up. It is pure."""

from __future__ import annotations

from collections.abc import Sequence

from app_framework._internal.worklist import Worklist
from app_framework.olap.model.additivity import Additivity, list_divisors
from app_framework.olap.model.aggregation import SUM
from app_framework.olap.model.calculation import Ancestor, At, Cumulative, DateShift, Filtered, Per, Rank, Shift
from app_framework.olap.model.cube_model import (
    AggregateMeasure,
    CalculatedMeasure,
    CubeModel,
    FormulaMeasure,
    Measure,
    built_on,
    uses_of,
)
from app_framework.olap.model.dimension import Level, place_of, read_by
from app_framework.olap.model.merged_windows import is_of_rows, is_over_array_sums
from app_framework.olap.model.time_levels import is_along, is_date
from app_framework.olap.planner.each_windows import counts_rows_again

_DISTINCT_COUNTS = ("count_distinct", "approx_count_distinct")
_STATISTICS = ("avg", "median", "quantile", "quantile_disc", "min", "max", "stddev", "variance")


def explain_added_cells(model: CubeModel, measure: Measure, shown: Sequence[Level] = ()) -> str:
    """Return why a running total must say how it aggregates cells with some levels; "" for all other measures."""
    walk = measure.calculation if isinstance(measure, CalculatedMeasure) else None
    if not isinstance(walk, Cumulative) or walk.is_over_cells or counts_rows_again(walk, model.measures):
        return ""
    cause = _find_cause(model, walk, shown)
    if not cause:
        return ""
    return (
        f"measure {measure.name!r} would add up the value of {walk.of!r} for each {walk.level.name!r}, but {cause}"
        " If the sum of these values is meant, add `aggregate: sum`."
    )


def list_refused_levels(model: CubeModel, name: str, levels: Sequence[Level]) -> list[Level]:
    """Return those of some levels along which a running total of a measure is refused without `aggregate`."""
    if all(map(is_of_rows, built_on([name], model.measures))):
        return []
    walks = (Cumulative(name, level, SUM) for level in levels)
    return [
        walk.level for walk in walks if not counts_rows_again(walk, model.measures) and _find_cause(model, walk, ())
    ]


def _find_cause(model: CubeModel, walk: Cumulative, shown: Sequence[Level]) -> str:
    """Return the sentences about the first measure inside a running total that does not add up along its level."""
    additivity = Additivity(model.measures)
    # Each entry has a name, whether it may be a divisor, and whether the window is computed over its rows.
    left = Worklist([(walk.of, False, walk.merged)])
    for name, is_divided, is_merged in left:
        measure = model.measures[name]
        if additivity.adds_up(name, walk.level):
            continue
        if cause := _explain_part(model, measure, walk.level, is_divided=is_divided, is_merged=is_merged):
            return cause
        if cause := _explain_parents(measure, walk, shown, is_divided=is_divided):
            return cause
        divides = is_divided or (isinstance(measure, FormulaMeasure) and "/" in measure.text)
        merges = is_merged or _moves_window(measure, walk)
        left.add((used, divides, merges) for used in sorted(uses_of(measure)))
    if walk.merged or any(_moves_window(part, walk) for part in built_on([walk.of], model.measures)):
        return ""
    return _explain_ratios(model, walk, additivity)


def _explain_ratios(model: CubeModel, walk: Cumulative, additivity: Additivity) -> str:
    """Return the sentences about a mean or a ratio that is not computed over the rows of the window.

    As a factor, such as a price, either may be part of a sum.
    """
    left = Worklist([walk.of])
    for used in left:
        measure = _find_read_measure(model, used, walk.level)
        name = repr(model.find_owner(measure.name))
        if isinstance(measure, AggregateMeasure) and measure.kind in _STATISTICS:
            return (
                f"{name} is computed by `{measure.kind}`. For its value over the window, take `cumulative` of {name}"
                " itself, and calculate with the result."
            )
        if not isinstance(measure, FormulaMeasure) or measure.expression is None:
            continue
        for divisor in list_divisors(measure.expression.narrow_tree):
            if additivity.adds_up(_find_read_measure(model, divisor, walk.level).name, walk.level):
                return (
                    f"{name} is a ratio. For the ratio over the window, take `cumulative` of {divisor!r} and of the"
                    " other operands, then divide."
                )
        if len(measure.uses) == 1 or not {"*", "/"} & {*measure.text}:
            left.add(sorted(measure.uses))
    return ""


def _find_read_measure(model: CubeModel, name: str, way: Level) -> Measure:
    """Return the measure of which another one is only the value in some other cell, a new one at each step."""
    measure = model.measures[name]
    step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
    if isinstance(step, At):
        moves_along = not any(is_along(level, way) for one in step.conditions for level in read_by(one))
    elif isinstance(step, Ancestor):
        moves_along = not step.share and all(way not in hierarchy.levels for hierarchy in step.hierarchies)
    else:
        moves_along = isinstance(step, Filtered | Shift | DateShift)
    return _find_read_measure(model, uses_of(measure)[0], way) if moves_along else measure


def _explain_part(model: CubeModel, measure: Measure, level: Level, *, is_divided: bool, is_merged: bool) -> str:
    name = repr(model.find_owner(measure.name))
    if isinstance(measure, AggregateMeasure):
        if _is_repeated(model, measure, level):
            return f"{name} has no level {level.name!r} and repeats one value. Run along a level that it has."
        if measure.kind in _DISTINCT_COUNTS and not is_merged:
            return (
                f"{name} may count the same thing in several of them. To count it once, take `cumulative` of {name}"
                " itself, and calculate with the result."
            )
    if is_over_array_sums(measure.name, model.measures):
        return f"{name} is computed from the arrays of each, and a window cannot add up arrays."
    step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
    if isinstance(step, Per) and not _is_per_slice(step, level):
        return (
            f"{name} may count the same member of `per` in several of them. To count it once, take `cumulative` of the"
            " aggregation inside, and the `per` of the result."
        )
    if isinstance(step, Rank):
        return (
            f"{name} is a rank. For the rank of the running total, take `cumulative` of {step.of!r}, then its `rank`."
        )
    # Shares of one whole add up to 100 %, as in a Pareto chart.
    if (
        isinstance(step, Ancestor)
        and (step.share or is_divided)
        and all(level not in h.levels for h in step.hierarchies)
    ):
        kind = "parent_share" if measure.kind.startswith("parent") else "share"
        return (
            f"{name} has another whole for each, so the shares soon exceed 100 %. For the share of the running total,"
            f" take `cumulative` of {step.of!r}, then its `{kind}`."
        )
    return ""


def _explain_parents(measure: Measure, walk: Cumulative, shown: Sequence[Level], *, is_divided: bool) -> str:
    """Return the sentences about shares of a parent, if a running total continues from one parent to the next."""
    step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
    if not isinstance(step, Ancestor) or not step.parent or not (step.share or is_divided):
        return ""
    top = walk.partition.ordinal if walk.partition else -1
    own = (level for level in shown if place_of(level) == place_of(walk.level))
    crossed = [level for level in own if top < level.ordinal < walk.level.ordinal]
    if not crossed:
        return ""
    parent = max(crossed, key=lambda level: level.ordinal).name
    return (
        f"{measure.name!r} has another whole for each {parent!r}, so the shares soon exceed 100 %. To stay within one"
        f" whole, add `partition: {parent}`."
    )


def _is_repeated(model: CubeModel, measure: AggregateMeasure, level: Level) -> bool:
    """Return whether `replication` repeats the value of a measure for each member of a level."""
    foreign = (model.foreign_levels.get(application, ()) for application in measure.applications)
    return level.full_name in measure.lacks and not level.derived and not any(level.full_name in own for own in foreign)


def _is_per_slice(per: Per, level: Level) -> bool:
    """Return whether a sum has each member in one cell of a slicing level. Nothing else adds up along such a level."""
    return level.slicing and level in per.levels and per.aggregation.name in ("sum", "count")


def _moves_window(measure: Measure, walk: Cumulative) -> bool:
    """Return whether a measure is a shift by months, whose running total is the shift of a running total."""
    step = measure.calculation if isinstance(measure, CalculatedMeasure) else None
    if not isinstance(step, DateShift) or not step.period or not step.period.months:
        return False
    return step.level == walk.level and is_date(walk.level) and not walk.counts_members
