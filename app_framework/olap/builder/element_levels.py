"""Building of levels whose members are the positions in the arrays of a measure: ``Scenario: {elements: pnl}``."""

from __future__ import annotations

from collections.abc import Iterable

from app_framework.database.errors import ModelProblem
from app_framework.errors import near_matches
from app_framework.olap.model.cube_model import CubeModel
from app_framework.olap.model.definition import DimensionDefinition
from app_framework.olap.model.dimension import ElementLevel


def find_element_problem(
    dimension: DimensionDefinition, model: CubeModel, others: Iterable[ElementLevel]
) -> ModelProblem | None:
    """Return why a model with some other levels of elements cannot have that of a dimension, None if it can."""
    elements = dimension.elements
    assert elements is not None, "the dimension has `elements`"
    path = (*dimension.path, "elements")
    measure = model.measures.get(elements.of)
    if measure is None:
        text = f"`elements` names a measure that is an array, and cube {model.name!r} has no measure {elements.of!r}."
        near = near_matches(elements.of, model.measure_names)
        return ModelProblem(path, "UNKNOWN_MEASURE", text, near, word=elements.of)
    if measure.type.family != "array":
        return ModelProblem(path, "TYPE_MISMATCH", f"`elements` needs an array; {measure.name} is {measure.type.name}.")
    level = ElementLevel(dimension.name, elements).level
    names = [*model.measures, *model.level_names, *(other.level.name for other in others)]
    is_taken = level.name in map(str.casefold, names) or level.name == "grouping" or level.name[:1] in "#@"
    if is_taken or any(dimension.name in (known.name, known.dimension) for known in model.hierarchies):
        text = f"the level of these elements would be called {level.name!r}, which is taken. Rename the dimension."
        return ModelProblem(dimension.path, "DUPLICATE_NAME", text, of_key=True)
    return None
