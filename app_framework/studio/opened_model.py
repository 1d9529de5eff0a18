"""The model of opened files with the corrections that were made on the page, and the fields that Python defined."""

from __future__ import annotations

import asyncio
from contextlib import closing
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING

from app_framework.database.errors import ModelError
from app_framework.inference.corrections import CorrectionError, FieldSettings, correct_cube, list_fields
from app_framework.inference.definitions import Definitions, define_fields
from app_framework.inference.saved_application import save_application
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
        self._inferred = self._defined = inferred.cube  # without and with the definitions, both without corrections
        self._definitions: Definitions = {}
        self._fields = list_fields(inferred.cube)
        self._changing = asyncio.Lock()

    def describe(self) -> list[dict[str, object]]:
        """Return the settings of each field, with its path and the names that stand for it in queries."""
        names: dict[tuple[str, ...], list[str]] = {
            ("dimensions", dimension.name): [level.name for each in dimension.hierarchies for level in each.levels]
            for dimension in self._defined.definition.dimensions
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
                cube = correct_cube(self._defined, fields)
                await asyncio.to_thread(self._check_own_fields, cube, corrections.define, manager)
                await manager.replace(cube.definition)
            except ModelError as error:
                raise CorrectionError(" ".join(problem.sentence for problem in error.problems)) from None
            self._fields, self.application = fields, replace(self.application, cube=cube)

    async def define(self, given: Definitions, manager: Manager) -> None:
        """Add or replace measures and levels, all or none of them. The corrections of other fields stay.

        Raises:
            CorrectionError: one has a mistake, or would break another field.
        """
        async with self._changing:
            definitions, before = {**self._definitions, **given}, list_fields(self._defined)
            corrected = {
                path: each for path, each in self._fields.items() if each != before[path] and path[-1] not in given
            }
            try:
                defined = define_fields(self._inferred, definitions)
                fields = {path: corrected.get(path, each) for path, each in list_fields(defined).items()}
                cube = correct_cube(defined, fields)
                await manager.replace(cube.definition)
            except ModelError as error:
                owners = {name: f"{part.owner}: " for name, part in split_formulas(definitions).items()}
                lines = (
                    next((owners[key] for key in each.path[::-1] if key in owners), "") + each.sentence
                    for each in error.problems
                )
                raise CorrectionError("\n".join([*lines, "Nothing was changed."])) from None
            self._definitions, self._defined = definitions, defined
            self._fields, self.application = fields, replace(self.application, cube=cube)

    def save(self, application: InferredApplication, folder: Path, *, overwrite: bool, views: Path | None) -> Path:
        """Save this application, or one with further fields, as `save_application` does."""
        return save_application(application, folder, overwrite=overwrite, views=views)

    def describe_unsaved(self) -> str:
        """Return a warning about work that a saved application lacks, or an empty text."""
        return ""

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
