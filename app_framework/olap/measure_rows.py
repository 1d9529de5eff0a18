"""Narrows a cell to the rows that one measure counts, so that a change of the plan leaves the actual amounts alone."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from app_framework.olap.builder.computed_levels import EXPRESSION
from app_framework.olap.errors import INVALID_QUERY, QueryError, QueryProblem
from app_framework.olap.model.aggregation import AGGREGATIONS
from app_framework.olap.model.cube_model import AggregateMeasure, built_on, uses_of
from app_framework.olap.model.reader import MeasureReader
from app_framework.olap.query import CubeQuery

if TYPE_CHECKING:
    from app_framework.olap.interfaces import Queryable
    from app_framework.olap.model.cube_model import CubeModel
    from app_framework.olap.model.definition import MeasureDefinition

Filters = Mapping[str, object]
_OF_OTHER_CELL = ("at", "shift", "date_shift", "opening")


def narrow_cell(cube: Queryable, part: str | None, measure: object, cell: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a drillthrough with the filters that hold for all rows which a measure reads.

    Args:
        cube: the cube with the measure, as the user sees it.
        part: the part of that cube whose rows are wanted, if it has parts.
        measure: the name of a measure of the cube, or of one that the cell defines.
        cell: the fields of a valid drillthrough.

    Raises:
        QueryError: there is no such measure, or it reads only the rows of another cell.
    """
    if not isinstance(measure, str):
        raise _refuse("`measure` is the name of a measure.")
    narrowed = dict(cell)
    define = cell.get("define") or {}
    narrowed["define"] = {name: body for name, body in define.items() if EXPRESSION in body}
    if cube.dates is None:  # a cube of user code shows no model
        return narrowed
    query = CubeQuery([measure], define=define)
    # The check also applies the user's rights to the definitions. Its other errors concern levels that a query needs.
    problems = cube.check(query)
    model = cube.dates.model_for(query)
    if measure not in model.measures or any(problem.field.startswith("define") for problem in problems):
        raise QueryError.of(problems) if problems else _refuse(f"{measure!r} is an alias. Name the measure itself.")
    on_every_path = _find_common_steps(model, measure, part, {})
    for step in _list_definitions(model, define):
        if step.name not in on_every_path:
            continue
        if step.kind in _OF_OTHER_CELL:
            raise _refuse(f"this number comes from the rows of another cell. They are behind {step.argument!r} there.")
        if step.kind == "filter":
            _add_filters(narrowed, step)
    return narrowed


def _find_common_steps(model: CubeModel, name: str, part: str | None, known: dict[str, set[str]]) -> set[str]:
    """Return the measures through which every path from a measure to rows leads. Lookups and constants read none."""
    if name not in known:
        reading = [used for used in uses_of(model.measures[name]) if _reads_rows(model, used, part)]
        paths = [_find_common_steps(model, used, part, known) for used in reading]
        known[name] = {name}.union(set.intersection(*paths) if paths else ())
    return known[name]


def _reads_rows(model: CubeModel, name: str, part: str | None) -> bool:
    return any(
        isinstance(measure, AggregateMeasure) and (part is None or part in measure.applications)
        for measure in built_on([name], model.measures)
    )


def _list_definitions(model: CubeModel, define: Mapping[str, Mapping[str, object]]) -> list[MeasureDefinition]:
    """Return those of a model and a query. The query's formulas are left out, because they select no rows."""
    assert model.definition is not None, "every model that was built has its definition"
    reader = MeasureReader([], AGGREGATIONS)
    selecting = {name: body for name, body in define.items() if body.keys() & {"filter", *_OF_OTHER_CELL}}
    own = (reader.measure(name, body, ("define", name)) for name, body in selecting.items())
    return [*model.definition.measures, *filter(None, own)]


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
                raise _refuse(f"measure {measure!r} filters by {min(shared)!r}, as this cell does. Remove that filter.")
            combined.append({**one, **other})
    return combined


def _refuse(reason: str) -> QueryError:
    return QueryError.of([QueryProblem(INVALID_QUERY, "measure", reason)])
