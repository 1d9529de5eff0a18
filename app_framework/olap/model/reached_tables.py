"""The tables that the queries of a cube can reach."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from app_framework.olap.model.calculation import Lookup
from app_framework.olap.model.cube_model import AggregateMeasure, CalculatedMeasure, CubeModel, Measure
from app_framework.olap.model.dimension import MaxDefault

Origins = Mapping[str, Collection[str]]
"""The files, collections or queries from which each table is filled. Tables that share one have the same rows."""


def tables_behind(model: CubeModel, origins: Origins) -> set[str]:
    """Return the tables that queries of a cube can reach, and the other tables with the same rows."""
    joined = {join.table.name for join in model.joins.joins.values()}
    return add_copies(joined | list_looked_up(model.measures.values()) | list_marker_tables(model), origins)


def list_looked_up(measures: Iterable[Measure]) -> set[str]:
    """Return the tables in which some measures look up values."""
    calculations = (measure.calculation for measure in measures if isinstance(measure, CalculatedMeasure))
    return {calculation.table for calculation in calculations if isinstance(calculation, Lookup)}


def list_measured_columns(model: CubeModel) -> set[tuple[str, str]]:
    """Return the columns whose values measures aggregate or look up, each as its table and its name."""
    found = set()
    for measure in model.measures.values():
        if isinstance(measure, AggregateMeasure):
            found |= {(model.joins.joins[path].table.name, column) for path, column in measure.columns}
        elif isinstance(measure, CalculatedMeasure) and isinstance(measure.calculation, Lookup):
            found.add((measure.calculation.table, measure.calculation.column))
    return found


def list_marker_tables(model: CubeModel) -> set[str]:
    """Return the tables from which slicing hierarchies read their defaults."""
    return {hierarchy.default.table for hierarchy in model.hierarchies if isinstance(hierarchy.default, MaxDefault)}


def add_copies(tables: set[str], origins: Origins) -> set[str]:
    """Return some tables, and the others with the same rows."""
    places = {place for table in tables for place in origins.get(table, ())}
    return tables | {table for table, own in origins.items() if not places.isdisjoint(own)}
