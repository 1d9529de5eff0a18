"""The model of opened files with the corrections that have been made on the page."""

from __future__ import annotations

import asyncio
from contextlib import closing
from dataclasses import asdict, replace
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelError
from app_framework.inference.corrections import CorrectionError, FieldSettings, correct_cube, list_fields
from app_framework.olap import Cube, CubeQuery, Manager
from app_framework.olap.builder.row_formulas import split_formulas

if TYPE_CHECKING:
    from app_framework.inference.application import InferredApplication
    from app_framework.inference.model import InferredCube
    from app_framework.studio.saving import Corrections, OwnField


class OpenedModel:
    """Keeps the running cube and the application that would be saved the same.

    Attributes:
        application: the inferred application with all corrections.
    """

    def __init__(self, inferred: InferredApplication) -> None:
        self.application = inferred
        self._inferred = inferred.cube
        self._fields = list_fields(inferred.cube)
        self._changing = asyncio.Lock()

    def describe(self) -> list[dict[str, object]]:
        """Return the settings of each field, with its path and the names that stand for it in queries."""
        names: dict[tuple[str, ...], list[str]] = {
            ("dimensions", dimension.name): [level.name for each in dimension.hierarchies for level in each.levels]
            for dimension in self._inferred.definition.dimensions
        }
        return [
            {"path": path, "names": names.get(path, path[-1:]), **asdict(each)} for path, each in self._fields.items()
        ]

    async def correct(self, corrections: Corrections, manager: Manager) -> None:
        """Apply all corrections to the running cube, or none of them.

        Raises:
            CorrectionError: one is impossible, or would break a field that the user has added.
        """
        async with self._changing:
            fields = dict(self._fields)
            for each in corrections.fields:
                if (path := tuple(each.path)) not in fields:
                    raise CorrectionError(f"The cube has no field {'.'.join(path)!r}.")
                given = each.model_dump(exclude={"path"}, exclude_none=True)
                cleared = {"level": None, "per": None} if each.aggregation else {}
                fields[path] = FieldSettings(**asdict(fields[path]) | cleared | given)
            try:
                cube = correct_cube(self._inferred, fields)
                await asyncio.to_thread(self._check_own_fields, cube, corrections.define, manager)
                await manager.replace(cube.definition)
            except ModelError as error:
                raise CorrectionError(" ".join(problem.sentence for problem in error.problems)) from None
            self._fields, self.application = fields, replace(self.application, cube=cube)

    def _check_own_fields(self, cube: InferredCube, own: dict[str, OwnField], manager: Manager) -> None:
        """Refuse a cube in which a formula or ranges would stop working."""
        running = manager.cube(cube.name)
        assert isinstance(running, Cube), "opened files are in the database of this node"
        for name, field in own.items():
            before, after = (each.measures.get(field.ranges or "", {}) for each in (self.application.cube, cube))
            if "closing" in after and "closing" not in before:
                raise CorrectionError(f"A closing balance has no ranges. Delete {name!r} first.")
        formulas = {name: {"formula": each.formula} for name, each in own.items() if each.formula is not None}
        if not formulas:
            return
        with closing(Cube.of(cube.definition, running.database)) as corrected:
            for name, part in split_formulas(formulas).items():
                query = CubeQuery([name], define={name: part.body})
                if (problems := corrected.check(query)) and not running.check(query):
                    raise CorrectionError(
                        f"Edit or delete {part.owner!r} first. With this change, {problems[0].detail}"
                    )
