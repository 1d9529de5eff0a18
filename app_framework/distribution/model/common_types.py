"""Common types of data cubes with the same names: a key may be `int32` in one table and `int64` in another.

Values of both are equal, so the query cube uses a type that has all of them. There is none for a date and a time, or
for a number and a text. Such definitions stay different. Measures may also aggregate whole numbers on one node and
fractions on another, because the types of a file depend on its values.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from app_framework._internal.tabular.datatype import DataType
from app_framework.distribution.model.published_model import (
    COMPUTED,
    PublishedHierarchy,
    PublishedLevel,
    PublishedMeasure,
    PublishedModel,
)
from app_framework.olap.model.aggregation import AGGREGATIONS

DECIMAL_DIGITS_MAX = 38
TypedName = tuple[str, ...]
"""The name of a level or measure, and which of its types is meant."""


def in_common_types(models: Sequence[PublishedModel]) -> list[PublishedModel]:
    """Return published models in which equal names have equal types, if there is a type with the values of all.

    Models without such differences stay the same objects.
    """
    if all(model is models[0] or model == models[0] for model in models):
        return [*models]
    found: dict[TypedName, str] = {}
    differing: set[TypedName] = set()
    for place, kind in (pair for model in models for pair in _list_types(model)):
        known = found.setdefault(place, kind)
        if known != kind:
            differing.add(place)
            found[place] = _find_common_type(place, known, kind)
    common = {place: found[place] for place in differing if found[place]}
    return [_convert_model(model, common) for model in models] if common else [*models]


def widen_type(one: DataType, other: DataType) -> DataType | None:
    """Return the type of a column with the values of two columns, None if there is none.

    >>> print(widen_type(DataType.parse("int64"), DataType.parse("decimal(6,2)")))
    decimal(21,2)
    """
    kinds = {kind.family: kind for kind in (one, other)}
    if len(kinds) == 1 or not (one.numeric and other.numeric):
        return one.together(other)
    if "float" in kinds:
        return DataType.parse("double")
    digits = min(DECIMAL_DIGITS_MAX, len(str(kinds["integer"].integer_range[1])))
    return kinds["decimal"].together(DataType.parse(f"decimal({digits},0)"))


def widen_columns(models: Iterable[PublishedModel]) -> dict[str, str]:
    """Return the columns with a type for all models. One with numbers here and texts there is left out."""
    types: dict[str, DataType | None] = {}
    for column, kind in (pair for model in models for pair in (model.columns or {}).items()):
        own = DataType.parse(kind)
        known = types.setdefault(column, own)
        types[column] = known and widen_type(known, own)
    return {column: kind.sql for column, kind in types.items() if kind}


def _list_types(model: PublishedModel) -> Iterator[tuple[TypedName, str]]:
    for full, level in model.levels.items():
        yield (full,), level.type
        if level.order.key:
            yield (full, "by"), level.order.key
    for measure in model.measures:
        if _is_of_values(measure):
            yield from (((measure.name, measure.kind, str(i)), kind) for i, kind in enumerate(measure.types))
            yield (measure.name, measure.kind, "result"), measure.result


def _is_of_values(measure: PublishedMeasure) -> bool:
    """Return whether equal values of two types give the same result. The hashes of a sketch depend on the type."""
    known = AGGREGATIONS.get(measure.kind)
    return measure.kind in COMPUTED or (known is not None and known.partial != "sketch")


def _find_common_type(place: TypedName, one: str, other: str) -> str:
    """Return the type with all values of two, "" if there is none."""
    if not one:
        return ""
    kinds = DataType.parse(one), DataType.parse(other)
    both = widen_type(*kinds) if len(place) > 2 else kinds[0].together(kinds[1])
    if both is None and place[-1] == "result" and all(kind.numeric for kind in kinds):
        both = max(kinds, key=lambda kind: (kind.scale, kind.sql))  # it follows from the types of the values
    return both.sql if both else ""


def _convert_model(model: PublishedModel, common: Mapping[TypedName, str]) -> PublishedModel:
    def level(full: str, known: PublishedLevel) -> PublishedLevel:
        order = replace(known.order, key=common.get((full, "by"), known.order.key))
        return replace(known, type=common.get((full,), known.type), order=order)

    def hierarchy(known: PublishedHierarchy) -> PublishedHierarchy:
        return replace(known, levels=tuple(level(full, known_level) for full, known_level in known.full_names()))

    def measure(known: PublishedMeasure) -> PublishedMeasure:
        place = known.name, known.kind
        types = tuple(common.get((*place, str(i)), kind) for i, kind in enumerate(known.types))
        return replace(known, types=types, result=common.get((*place, "result"), known.result))

    if not common.keys() & {place for place, _ in _list_types(model)}:
        return model
    return replace(
        model, hierarchies=tuple(map(hierarchy, model.hierarchies)), measures=tuple(map(measure, model.measures))
    )
