"""Models that would count rows twice or combine the wrong ones, unless they say which of two meanings they have."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from app_framework.database.errors import ModelProblem
from app_framework.database.expressions.parser import column_text
from app_framework.olap.model.calculation import Cumulative
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, CubeModel
from app_framework.olap.model.definition import MeasureDefinition
from app_framework.olap.model.dimension import Hierarchy, Path, why_cut
from app_framework.olap.model.language import SIGNS


def check_double_counting(model: CubeModel) -> Iterator[ModelProblem]:
    """Yield the problems of a complete model."""
    definition = model.definition
    assert definition is not None, "every model that was built has its definition"
    places = {
        f"{dimension.name}.{hierarchy.name}": hierarchy.path
        for dimension in definition.dimensions
        for hierarchy in dimension.hierarchies
    }
    for hierarchy in model.hierarchies:
        if why := why_cut(hierarchy.levels):
            text = f"{why} To cut weeks where these periods end, put the week into a hierarchy of its own."
            yield ModelProblem(places[hierarchy.full_name], "CUT_WEEKS", text, of_key=True)
    for hierarchy, text in _list_independent_bridges(model):
        yield ModelProblem((*places[hierarchy.full_name], "through"), "INVALID_BRIDGE", text, of_key=True)
    yield from check_repeated_sums(model, definition.measures)
    yield from check_running_totals(model, definition.measures)


def _list_independent_bridges(model: CubeModel) -> Iterator[tuple[Hierarchy, str]]:
    """Yield the last hierarchy and the reason for each bridge table of which hierarchies read different columns."""
    by_table: dict[str, list[Hierarchy]] = {}
    for hierarchy in (one for one in model.hierarchies if one.levels):
        for bridge in model.joins.list_bridges(hierarchy.levels[0].joins):
            by_table.setdefault(bridge.table.name, []).append(hierarchy)
    for table, hierarchies in by_table.items():
        if len({frozenset(level.expression.text for level in one.levels) for one in hierarchies}) > 1:
            columns = dict.fromkeys(level.expression.text for one in hierarchies for level in one.levels)
            text = (
                f"hierarchies {' and '.join(one.full_name for one in hierarchies)} each choose their own rows of"
                f" {table!r}, so queries would combine members that are in different rows. To match them in the same"
                f" row, write one hierarchy: `{{through: {table}, levels: [{', '.join(columns)}]}}`. To combine"
                " different rows, give each hierarchy all of these levels, with its own first."
            )
            yield hierarchies[-1], text


def check_running_totals(model: CubeModel, definitions: Iterable[MeasureDefinition]) -> Iterator[ModelProblem]:
    """Yield a problem for each running total among some measures that needs `aggregate`."""
    for written in definitions:
        measure = model.measures.get(written.name)
        if isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Cumulative):
            from app_framework.olap.planner.added_cells import explain_added_cells  # many cubes have no running total

            if text := explain_added_cells(model, measure):
                yield ModelProblem(written.path, "AGGREGATE_REQUIRED", text)


def check_repeated_sums(model: CubeModel, definitions: Iterable[MeasureDefinition]) -> Iterator[ModelProblem]:
    """Yield a problem for each aggregation that a join repeats, unless `each` says that this is meant."""
    for written in definitions:
        measure = model.measures.get(written.name)
        if written.each or not isinstance(measure, AggregateMeasure):
            continue
        path = _find_repeated_path(measure)
        if _is_repeated(model, path):
            yield ModelProblem(written.path, "EACH_REQUIRED", _explain_repeated_sum(model, written, measure, path))


def _explain_repeated_sum(model: CubeModel, written: MeasureDefinition, measure: AggregateMeasure, path: Path) -> str:
    base = model.joins.base.name
    table = model.joins.joins[path].table.name
    is_ambiguous = sum(join.table.name == table for join in model.joins.joins.values() if join.has_columns) > 1
    each = ".".join(path) if is_ambiguous else table
    once = f"add `each: {each}`"
    known = measure.aggregation
    if SIGNS in written.options or known.columns or not known.factors == known.power == 1:
        once = f"use a cube or a part with `base: {table}`"
    text = (
        f"{measure.kind} of {written.argument} would count a row of {table!r} once for each row of {base!r} that refers"
        f" to it. To count it once, {once}. If the repetition is meant, add `each: {base}`."
    )
    if not known.in_row_formulas:
        return text
    calls = (f"`{measure.kind}({written.argument} each {column_text(name)})`" for name in (each, base))
    return f"{text} In a formula over rows, write {' or '.join(calls)}."


def _find_repeated_path(measure: AggregateMeasure) -> Path:
    """Return the join behind which all columns of a measure lie, if repeated rows change it; otherwise nothing."""
    if not measure.aggregation.changed_by_repetition or not measure.joins:
        return ()
    path = min(measure.joins, key=len)
    while any(join[: len(path)] != path for join in measure.joins):
        path = path[:-1]
    return path


def _is_repeated(model: CubeModel, path: Path) -> bool:
    """Return whether several facts may lead to the same row. Keys rule this out, also for rows that are added later."""
    for length in range(len(path)):
        source = model.joins.joins[path[:length]].table
        reference = model.joins.joins[path[: length + 1]].reference
        if reference is None or reference.latest or not source.key or not {*source.key} <= {*reference.source_columns}:
            return True
    return False
