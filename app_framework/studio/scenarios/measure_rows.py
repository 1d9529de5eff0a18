"""Narrows a cell to the rows that one measure counts, so that a change of the plan leaves the actual amounts alone."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from app_framework.database.errors import WriteRefusedError
from app_framework.olap.model.cube_model import AggregateMeasure, built_on, uses_of

if TYPE_CHECKING:
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.definition import MeasureDefinition

Filters = Mapping[str, object]
_OF_OTHER_CELL = ("at", "shift", "date_shift", "opening")


def narrow_cell(model: CubeModel, measure: str, cell: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a drillthrough with the filters that hold for all rows which a measure reads.

    Raises:
        WriteRefusedError: the measure reads only the rows of another cell.
    """
    narrowed = dict(cell)
    if model.definition is None or measure not in model.measures:
        return narrowed
    on_every_path = _find_common_steps(model, measure)
    for step in model.definition.measures:
        if step.name not in on_every_path:
            continue
        if step.kind in _OF_OTHER_CELL:
            raise WriteRefusedError(
                f"This number comes from the rows of another cell. Edit them behind {step.argument!r} in that cell."
            )
        if step.kind == "filter":
            _add_filters(narrowed, step)
    return narrowed


def _find_common_steps(model: CubeModel, name: str) -> set[str]:
    """Return the measures through which every path from a measure to rows leads. Lookups and constants read none."""
    paths = [
        _find_common_steps(model, used)
        for used in uses_of(model.measures[name])
        if any(isinstance(measure, AggregateMeasure) for measure in built_on([used], model.measures))
    ]
    return {name}.union(set.intersection(*paths) if paths else ())


def _add_filters(cell: dict[str, Any], measure: MeasureDefinition) -> None:
    options: Mapping[str, Any] = measure.options
    where = dict(cell.get("where") or {})
    alternatives = cell.get("any") or []
    for level, filter_ in options.get("where", {}).items():
        if level in where:  # a mapping has room for one filter of a level
            alternatives = _intersect(alternatives, [{level: filter_}], measure.name)
        else:
            where[level] = filter_
    if options.get("any"):
        alternatives = _intersect(alternatives, options["any"], measure.name)
    cell["where"] = where
    cell["any"] = alternatives


def _intersect(first: Sequence[Filters], second: Sequence[Filters], measure: str) -> list[Filters]:
    """Return the alternatives that a row matches if it matches one of each list. An empty `first` admits all rows."""
    combined: list[Filters] = []
    for one in first or [{}]:
        for other in second:
            if shared := one.keys() & other.keys():
                raise WriteRefusedError(
                    f"Measure {measure!r} filters by {min(shared)!r}, as this table does. Remove the table's filter."
                )
            combined.append({**one, **other})
    return combined
