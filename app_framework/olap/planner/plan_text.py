"""The steps of a `CalculationPlan` as the lines that `explain` shows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from app_framework.olap.model.cube_model import FormulaMeasure
from app_framework.olap.model.dimension import Condition, shown
from app_framework.olap.planner.calculation_plan import CalculationPlan, CuboidNeeds
from app_framework.olap.planner.cuboids import Cuboid, CuboidView, Key


def describe_steps(plan: CalculationPlan) -> Iterator[str]:
    """Yield the steps of a plan, the last step first."""
    for view in plan.views:
        yield from _describe_view(plan, view)
    for levels in dict.fromkeys(source.calendar.levels for source in plan.calendars):
        yield f"Calendar of {', '.join(level.full_name for level in levels)}"
    for cuboid, needs in plan.cuboids.items():
        yield _describe_cuboid(cuboid, needs)


def _describe_view(plan: CalculationPlan, view: CuboidView) -> Iterator[str]:
    """Yield the steps that compute the measures of a view, the last step first."""
    scope = ""
    if view.cuboid.keys != plan.top.cuboid.keys:
        scope += f" by {_names(view.cuboid.keys)}"
    if view.cuboid.without:
        scope += " without filters"
    scope += _describe_context(view.context)
    for name, measure in reversed([*plan.views[view].items()]):
        text = measure.written if isinstance(measure, FormulaMeasure) else f"{measure.kind}({measure.text})"
        yield f"Compute {name} = {text}{scope}"


def _describe_cuboid(cuboid: Cuboid, needs: CuboidNeeds) -> str:
    """Return the step that aggregates the rows of a cuboid."""
    aggregates = [
        f"{name} = {measure.kind}({measure.text}){_describe_context(context)}"
        for (context, name), measure in needs.aggregates.items()
    ]
    step = f"Aggregate {', '.join(aggregates) or 'nothing'}"
    if cuboid.keys:
        step += f" by {_names(cuboid.keys)}"
    if len(needs.groupings) > 1:
        step += f", {len(needs.groupings)} groupings"
    if cuboid.everything:
        step += " of all rows"
    elif cuboid.members:
        step += " with members that no row has"
    step += "".join(f" without the filter {shown(filter_)}" for filter_ in cuboid.without)
    return step + "".join(f" where {shown(condition)}" for condition in cuboid.holding)


def _describe_context(context: Sequence[Condition]) -> str:
    return f" where {' and '.join(map(shown, context))}" if context else ""


def _names(keys: Iterable[Key]) -> str:
    return ", ".join(key.level.full_name for key in keys)
