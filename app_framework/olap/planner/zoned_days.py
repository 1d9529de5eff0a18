"""Moves the days in the filters of a model's measures to the time zone of a query, whose days its rows show."""

from __future__ import annotations

from dataclasses import replace

from app_framework.olap.model.calculation import At, Filtered
from app_framework.olap.model.cube_model import CalculatedMeasure, CubeModel
from app_framework.olap.model.dimension import AnyOf, AnyPath, Condition, Predicate, WholeDays
from app_framework.olap.model.whole_days import DayStart
from app_framework.olap.query import Between, In, NotIn


def move_days_to_zone(model: CubeModel, zone: str) -> CubeModel:
    """Return a model whose measures filter the days of a zone. It is the same one if none names a day."""
    moved = {}
    for name, measure in model.measures.items():
        if isinstance(measure, CalculatedMeasure) and isinstance(step := measure.calculation, Filtered | At):
            conditions = tuple(_move_condition(condition, zone) for condition in step.conditions)
            if conditions != step.conditions:
                moved[name] = replace(measure, calculation=replace(step, conditions=conditions))
    return replace(model, measures={**model.measures, **moved}) if moved else model


def _move_condition(condition: Condition, zone: str) -> Condition:
    if isinstance(condition, AnyOf):
        alternatives = tuple(tuple(_move_condition(part, zone) for part in parts) for parts in condition.alternatives)
        if isinstance(condition, WholeDays) and condition.hull is not None:
            condition = replace(condition, hull=_move_range(condition.hull, zone))
        return replace(condition, alternatives=alternatives)
    if isinstance(condition, AnyPath):
        if all(level.type.family != "zoned" for level in condition.levels):
            return condition
        return replace(condition, paths=tuple(_move_members(path, zone) for path in condition.paths))
    if not isinstance(condition, Predicate) or condition.level.type.family != "zoned":
        return condition
    filter_ = condition.filter
    if isinstance(filter_, In | NotIn):
        return replace(condition, filter=type(filter_)(_move_members(filter_.members, zone)))
    return replace(condition, filter=_move_range(filter_, zone)) if isinstance(filter_, Between) else condition


def _move_range(bounds: Between, zone: str) -> Between:
    low, high = _move_members((bounds.low, bounds.high), zone)
    return replace(bounds, low=low, high=high)


def _move_members(members: tuple[object, ...], zone: str) -> tuple[object, ...]:
    return tuple(DayStart.of(member.day_named, zone) if isinstance(member, DayStart) else member for member in members)
