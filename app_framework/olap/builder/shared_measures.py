"""Measures that several parts of a cube have. The whole computes them over the rows of all these parts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from app_framework.database.errors import ModelProblem
from app_framework.errors import near_matches
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.model.definition import PartOf


def check_shared_measures(models: Sequence[CubeModel]) -> Iterator[ModelProblem]:
    """Yield a problem for each name in `shared-measures` that is not a measure of several parts."""
    for part_of in {own.whole: own for own in map(_find_whole, models) if own}.values():
        shared = _find_shared(part_of, models)
        for position, name in enumerate(part_of.shared_measures):
            if name not in shared:
                text = f"no two parts of cube {part_of.whole!r} aggregate a measure {name!r}."
                path = (*part_of.path, "shared-measures", position)
                yield ModelProblem(path, "UNKNOWN_MEASURE", text, near_matches(name, shared), word=name)


def list_merged_measures(model: CubeModel, models: Iterable[CubeModel]) -> Iterator[tuple[str, str]]:
    """Yield the whole with a warning for each measure that a part shares with earlier ones, unless that is meant."""
    if (part_of := _find_whole(model)) is None:
        return
    for name, parts in _find_shared(part_of, models).items():
        if parts[-1] == model.name and name not in part_of.shared_measures:
            warning = (
                f"measure {name!r}: the parts {' and '.join(map(repr, parts))} have it, so the cube computes it over"
                " the rows of all of them, and a sum adds them up. To keep them apart, give each another name. If this"
                f" is meant, add `shared-measures: [{', '.join([*part_of.shared_measures, name])}]` to the cube."
            )
            yield part_of.whole, warning


def _find_whole(model: CubeModel) -> PartOf | None:
    return model.definition._part_of if model.definition else None


def _find_shared(part_of: PartOf, models: Iterable[CubeModel]) -> dict[str, list[str]]:
    """Return the measures over rows that several parts of a whole have, each with these parts."""
    parts: dict[str, list[str]] = {}
    for model in models:
        if (own := _find_whole(model)) is not None and own.whole == part_of.whole:
            aggregates = (name for name, measure in model.measures.items() if isinstance(measure, AggregateMeasure))
            for name in dict.fromkeys(map(model._find_owner, aggregates)):
                parts.setdefault(name, []).append(model.name)
    return {name: having for name, having in parts.items() if len(having) > 1}
