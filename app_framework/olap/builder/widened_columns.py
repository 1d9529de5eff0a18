"""The check that the columns which a start has widened mean the same to a cube as before."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from app_framework._internal.tabular.quoting import quote
from app_framework.olap.builder.advice import list_ways
from app_framework.olap.model.calculation import Lookup
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, CubeModel

if TYPE_CHECKING:
    from app_framework.database.errors import ModelProblem
    from app_framework.database.loading.widening import Widening

_COMPARISON = re.compile(r"[<>=]|\b(?:case|in|between|nullif)\b", re.IGNORECASE)


def check_widened_columns(model: CubeModel, widenings: Iterable[Widening]) -> Iterator[ModelProblem]:
    """Yield a problem for each widened column that would change the numbers of stored rows."""
    for widening in widenings:
        if use := next(_list_uses(model, widening), None):
            yield widening.refuse(f"{use} of cube {model.name!r}")


def _list_uses(model: CubeModel, widening: Widening) -> Iterator[str]:
    table = widening.table.name
    column = widening.column
    family = widening.old.family
    keys = {(path, column) for path, join in model.joins.joins.items() if join.table.name == table}
    levels = [level for level in model.levels if keys & level.expression.names]
    steps = {
        name: measure.calculation for name, measure in model.measures.items() if isinstance(measure, CalculatedMeasure)
    }
    lookups = {name: step for name, step in steps.items() if isinstance(step, Lookup)}
    if family == "date":
        times = [level for level in levels if level.type.family in ("timestamp", "zoned")]
        joined = {
            path
            for path, join in model.joins.joins.items()
            if (path, column) in keys and join.reference and join.reference.target_columns == (column,)
        }
        for name, way in list_ways(model).items():
            # A table is no longer a calendar if times join it.
            if way in times or joined or any(way.date == time.date and any(time.joins) for time in times):
                yield f"measure {name!r}"
        for name, lookup in lookups.items():
            if any(level in times and by.name == lookup.latest and by.type.family != "date" for level, by in lookup.by):
                yield f"measure {name!r}"
    elif family == "float":
        yield from (f"level {level.name!r}" for level in levels if level.type != widening.old)
        for name, measure in model.measures.items():
            if isinstance(measure, AggregateMeasure) and keys & measure.columns and _COMPARISON.search(measure.text):
                yield f"measure {name!r}"
        for name, lookup in lookups.items():
            compared = [*(quote(by.name) for _, by in lookup.by), *lookup.fixed]
            if lookup.table == table and any(text.startswith(quote(column)) for text in compared):
                yield f"measure {name!r}"
