"""Decides whether a measure over several days is computed from their rows, or from the values of these days."""

from __future__ import annotations

from collections.abc import Mapping

from app_framework.olap.model.aggregation import ADDITIVE
from app_framework.olap.model.calculation import Filtered, Signed
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, FormulaMeasure, Measure, built_on
from app_framework.olap.model.tree import find_owner


def is_merged(name: str, known: Mapping[str, Measure], *, is_additive: bool = True) -> bool:
    """Return whether a window over a measure is computed from its rows. Sums and counts are simply added up."""
    parts = [*built_on([name], known)]
    aggregates = [part for part in parts if isinstance(part, AggregateMeasure)]
    formulas = not is_additive or any(isinstance(part, FormulaMeasure) for part in parts)
    aggregates = [part for part in aggregates if part.kind in ADDITIVE or find_owner(part.name) == part.name]
    needs_rows = formulas or any(part.kind not in ADDITIVE for part in aggregates)
    return all(map(is_of_rows, parts)) and bool(aggregates) and needs_rows


def is_over_array_sums(name: str, known: Mapping[str, Measure]) -> bool:
    """Return whether a formula could be computed over the rows of several cells, if only windows merged arrays."""
    others = [part for part in built_on([name], known) if not is_of_rows(part)]
    is_of_arrays = bool(others) and all(isinstance(part, AggregateMeasure) and part.by_element for part in others)
    return is_of_arrays and isinstance(known[name], FormulaMeasure)


def is_of_rows(measure: Measure) -> bool:
    """Return whether a measure can be computed over the rows of several cells, if those that it reads can."""
    if isinstance(measure, AggregateMeasure):
        return measure.state is not None and not measure.by_element
    return not isinstance(measure, CalculatedMeasure) or isinstance(measure.calculation, Filtered | Signed)
