"""Measures that several parts of a cube have. The whole computes them over the rows of all these parts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from app_framework.database.errors import ModelProblem
from app_framework.errors import near_matches
from app_framework.olap.model.cube_model import AggregateMeasure, CubeModel
from app_framework.olap.model.definition import PartOf


def check_shared_measures(models: Sequence[CubeModel]) -> Iterator[ModelProblem]:
    """Yield a problem for each measure of several parts that `shared-measures` lacks, and for each other name in it."""
    for part_of in {own.whole: own for own in map(_find_whole, models) if own}.values():
        shared = _find_shared(part_of, models)
        for position, name in enumerate(part_of.shared_measures):
            if name not in shared:
                text = f"no two parts of cube {part_of.whole!r} aggregate a measure {name!r}."
                path = (*part_of.path, "shared-measures", position)
                yield ModelProblem(path, "UNKNOWN_MEASURE", text, near_matches(name, shared), word=name)
        for name, parts in shared.items():
            if name not in part_of.shared_measures:
                listed = ", ".join(dict.fromkeys([*part_of.shared_measures, *shared]))
                text = (
                    f"the parts {' and '.join(map(repr, parts))} have the measure {name!r}, so cube {part_of.whole!r}"
                    " would compute it over the rows of all of them, and a sum would add them up. To keep them apart,"
                    f" give each another name. If this is meant, add `shared-measures: [{listed}]` to the cube."
                )
                yield ModelProblem((*part_of.path, "parts"), "SHARED_MEASURE", text, of_key=True)


def _find_whole(model: CubeModel) -> PartOf | None:
    return model.definition.part_of if model.definition else None


def _find_shared(part_of: PartOf, models: Iterable[CubeModel]) -> dict[str, list[str]]:
    """Return the measures over rows that several parts of a whole have, each with these parts."""
    parts: dict[str, list[str]] = {}
    for model in models:
        if (own := _find_whole(model)) is not None and own.whole == part_of.whole:
            aggregates = (name for name, measure in model.measures.items() if isinstance(measure, AggregateMeasure))
            for name in dict.fromkeys(map(model.find_owner, aggregates)):
                parts.setdefault(name, []).append(model.name)
    return {name: having for name, having in parts.items() if len(having) > 1}
