"""The check of the cubes over a database that does not have all its tables yet."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from app_framework.database import Database
from app_framework.database.errors import ModelError
from app_framework.olap.builder.cube_builder import ModelBuilder
from app_framework.olap.model.definition import CubeDefinition


@dataclass(frozen=True, slots=True)
class PartialCheck:
    """Finds the errors that no further table could correct."""

    cubes: Sequence[CubeDefinition]

    def run(self, database: Database, uncertain: Collection[str]) -> None:
        """Check the cubes that cannot read any of the uncertain tables.

        Raises:
            ModelError: they have errors.
        """
        left_out = self.list_left_out(uncertain)
        builder = ModelBuilder(database)
        builder.build([cube for cube in self.cubes if cube not in left_out])
        if builder.problems:
            raise ModelError(builder.problems)

    def list_left_out(self, uncertain: Collection[str]) -> list[CubeDefinition]:
        """Return the cubes that may read one of the uncertain tables."""
        # Lookups, trees and formulas name tables in many ways. A cube that is left out needlessly is checked later.
        words = "|".join(re.escape(repr(name)[1:-1]) for name in uncertain)
        named = re.compile(rf"(?<!\w)({words})(?!\w)", re.IGNORECASE)
        return [cube for cube in self.cubes if named.search(_spell_out(cube))]


def _spell_out(cube: CubeDefinition) -> str:
    return repr((cube.base, cube.calendars, cube.dimensions, cube.measures, cube.part_of))
