"""The origins of levels from measures: which measure has their members, and for which levels it is computed."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from app_framework._internal.tabular.datatype import DataType
from app_framework.errors import near_matches
from app_framework.olap.model.calculation import FunctionCall
from app_framework.olap.model.cube_model import CalculatedMeasure, CubeModel, built_on, unknown_level
from app_framework.olap.model.definition import ConfigurationPath, CubeDefinition, LevelDefinition
from app_framework.olap.model.dimension import Measured
from app_framework.olap.model.expressions import ExpressionReader

Origins = Mapping[ConfigurationPath, tuple[Measured, DataType]]
"""The origin and the type of levels from measures, by their places in the configuration."""


@dataclass(eq=False, repr=False)
class OriginFinder:
    """Finds the origins of the levels of one cube.

    A measure needs the levels of the cube, and may filter other levels from measures. So the cube is built several
    times, each time with the levels whose measure was found before.
    """

    cube: CubeDefinition
    # Returns the model with only some of the levels from measures, and whether it has no errors otherwise.
    draft: Callable[[Origins], tuple[CubeModel, bool]]
    reader: ExpressionReader  # collects the problems

    def found(self) -> Origins:
        """Return all origins. A level with a problem has none."""
        measured = {level.path: level for level in self.cube.levels if level.of}
        known: dict[ConfigurationPath, tuple[Measured, DataType]] = {}
        while waiting := [level for path, level in measured.items() if path not in known]:
            model, is_right = self.draft(known)
            new = {level.path: origin for level in waiting if (origin := _find_origin(model, level)) is not None}
            if not new:
                for level in waiting:
                    self._refuse(model, level, {other.name for other in measured.values()}, is_right)
                break
            known |= new
        return known

    def _refuse(self, model: CubeModel, level: LevelDefinition, measured: set[str], is_right: bool) -> None:
        """Report why a level has no origin, unless the error is in the measure, which is reported anyway."""
        before = len(self.reader.problems)
        for i, name in enumerate(level.per):
            found = model.find_levels(name)
            if name in measured or any(other.measured for other in found):
                text = f"level {name!r} comes from a measure; `per` names levels of rows."
                self.reader.add((*level.path, "per", i), "MEASURED_LEVEL", text)
            elif len(found) != 1:
                text, near = unknown_level(model, name)
                if found:
                    near = tuple(other.full_name for other in found)
                    text = f"level {name!r} is ambiguous: it may be {', '.join(near)}."
                self.reader.add(
                    (*level.path, "per", i), "UNKNOWN_LEVEL", text, near, word=name, is_ambiguous=bool(found)
                )
        path = (*level.path, "of")
        measure = model.measures.get(level.of)
        names = {definition.name for definition in self.cube.measures}
        if measure is not None and len(self.reader.problems) == before:
            text = f"measure {level.of!r} is computed by a Python function; a level cannot have its values."
            self.reader.add(path, "MEASURED_LEVEL", text)
        elif level.of not in names | self.cube.refused:
            near = near_matches(level.of, names)
            text = f"cube {self.cube.name!r} has no measure {level.of!r}."
            self.reader.add(path, "UNKNOWN_MEASURE", text, near, word=level.of)
        elif is_right and len(self.reader.problems) == before:
            text = f"measure {level.of!r} filters level {level.name!r}, which is computed from it."
            self.reader.add(path, "MEASURED_LEVEL", text)


def _find_origin(model: CubeModel, level: LevelDefinition) -> tuple[Measured, DataType] | None:
    """Return the origin of a level and the type of its members, None if the model lacks the measure or a level."""
    measure = model.measures.get(level.of)
    per = [model.find_levels(name) for name in level.per]
    if measure is None or any(len(found) != 1 or found[0].measured is not None for found in per):
        return None
    used = (
        used_measure.calculation
        for used_measure in built_on([level.of], model.measures)
        if isinstance(used_measure, CalculatedMeasure)
    )
    if any(isinstance(calculation, FunctionCall) for calculation in used):
        return None
    return Measured(level.of, tuple(dict.fromkeys(found[0] for found in per))), measure.type
