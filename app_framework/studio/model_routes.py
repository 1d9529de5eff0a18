"""The routes with which pages read the columns of a cube, and correct and save the model of opened files."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from datetime import date
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fastapi import APIRouter
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from app_framework.boot import ApplicationContext
from app_framework.database.database import Database
from app_framework.olap import Manager
from app_framework.olap.http.section import CUBES_PAGE
from app_framework.studio.open_columns import list_open_columns
from app_framework.studio.saving import ApplicationToSave, Corrections
from app_framework.web.access import AccessCheck, access_of
from app_framework.web.autowired import Autowired
from app_framework.web.content.request_body import JsonBody
from app_framework.web.pages import json_page

if TYPE_CHECKING:
    from app_framework.studio.cube_warnings import CubeWarnings
    from app_framework.studio.opened_model import OpenedModel

INFERRED: Any = "app_framework.inference.application:InferredApplication"
"""Named, so that the first page does not wait until the modules of components that it lacks are imported."""
OPENED: Any = "app_framework.studio.opened_model:OpenedModel"
REVIEW: Any = "app_framework.studio.cube_review:CubeReview"
FILES: Any = "app_framework.inference.opened.opened_files:OpenedFiles"


class OpenedModels:
    """The models of the cubes of opened files. Each is made when it is first needed."""

    def __init__(self, context: ApplicationContext) -> None:
        self._context = context
        self._models: dict[str, OpenedModel] = {}
        self._warnings: CubeWarnings | None = None

    def find(self, cube: str) -> OpenedModel:
        """Return the model of a cube.

        Raises:
            HTTPException: the cube is a declared one.
        """
        if cube not in self._models:
            application = next(
                (inferred for inferred in self._context.all(INFERRED) if inferred.cube.name == cube), None
            )
            if application is None:
                raise HTTPException(404, f"Cube {cube!r} is not that of opened files.")
            from app_framework.studio.opened_model import OpenedModel

            given = self._context.all(OpenedModel)
            self._models[cube] = given[0] if given else OpenedModel(application, self._context.all(FILES)[0])
        return self._models[cube]

    def find_if_opened(self, cube: str) -> OpenedModel | None:
        """Return the model of a cube; None if the cube is a declared one."""
        is_inferred = any(inferred.cube.name == cube for inferred in self._context.all(INFERRED))
        return self.find(cube) if is_inferred else None

    @property
    def has_warnings(self) -> bool:
        """Whether the node has opened files, or is an application that was saved from some."""
        return bool(self._context.all(FILES))

    def find_warnings(self) -> CubeWarnings:
        """Return the warnings of the cubes. The node must have some."""
        from app_framework.studio.cube_warnings import CubeWarnings

        if self._warnings is None:
            given = self._context.all(CubeWarnings)
            self._warnings = (
                given[0] if given else CubeWarnings(self._context[Database], self._context.all(FILES)[0], {})
            )
        return self._warnings

    async def review(self) -> None:
        """Let the present warnings and answers take effect."""
        for review in self._context.all(REVIEW):
            await review.update()

    def describe_questions(self, cube: str, access: AccessCheck) -> list[dict[str, object]] | None:
        """Return those of the questions that stop a cube which a user may read; None if nothing stops it."""
        questions = [question for review in self._context.all(REVIEW) for question in review.list_questions(cube)]
        if not questions:
            return None
        return self.find_warnings().describe_questions(cube, questions, self.find_if_opened(cube), access)

    def list_currency_levels(self, fields: Mapping[str, Any]) -> dict[str, str]:
        """Return those measures in the description of a cube that have totals only by currency, each with its level."""
        hierarchies = (hierarchy for dimension in fields["dimensions"] for hierarchy in dimension["hierarchies"])
        levels = {level["name"] for hierarchy in hierarchies for level in hierarchy["levels"]}
        measures = {measure["name"] for measure in fields["measures"]}
        return {
            measure: level
            for review in self._context.all(REVIEW)
            for measure, level in review.list_currency_levels(fields["name"]).items()
            if measure in measures and level in levels
        }

    async def find_gaps(self, manager: Manager, cube: str, access: AccessCheck) -> list[tuple[date, date]]:
        """Return the periods whose files a cube lacks."""
        if not self.has_warnings:
            return []
        access.check("POST", f"/cubes/{cube}/query")
        manager.cube(cube)  # refuses a cube that does not exist for this user
        return await self.find_warnings().find_gaps(manager, cube, self.find_if_opened(cube), access)

    async def store(self) -> None:
        """Make the models last as long as the views that were just saved."""
        for model in self._context.all(OPENED):
            await model.store()

    def describe_own(self, cube: str) -> dict[str, dict[str, object]]:
        """Return the fields that the user has added to the model of a cube."""
        known = (*self._models.values(), *self._context.all(OPENED))  # a notebook has its model from the start
        return next((model.describe_own() for model in known if model.application.cube.name == cube), {})

    def describe_rights(self, cube: str, access: AccessCheck) -> dict[str, bool]:
        """Return whether a user may edit the model of a cube, and save it. Nobody may for a declared cube."""
        is_opened = any(inferred.cube.name == cube for inferred in self._context.all(INFERRED))
        path = f"{CUBES_PAGE}/{cube}/application"
        return {
            "may_edit_model": is_opened and access.may("PATCH", path),
            "may_save_model": is_opened and access.may("POST", path),
        }

    def describe_doubts(self, fields: Mapping[str, Any], access: AccessCheck) -> dict[str, object]:
        """Return those measures in the description of a cube that may be sums or averages. Empty without any."""
        model = self.find_if_opened(fields["name"])
        doubts = model.describe_doubts() if model else {}
        seen = {name: doubts[name] for measure in fields["measures"] if (name := measure["name"]) in doubts}
        if not seen:
            return {}
        may_switch = access.may("PATCH", f"{CUBES_PAGE}/{fields['name']}/application")
        return {"doubts": {name: {**doubt, "may_switch": may_switch} for name, doubt in seen.items()}}


def add_model_routes(
    router: APIRouter, context: ApplicationContext, models: OpenedModels, views_file: Path | None
) -> None:
    """Add the routes."""

    @router.get(CUBES_PAGE + "/{cube}/columns")
    async def list_columns(cube: str, request: Request, manager: Autowired[Manager]) -> Response:
        """Return the columns that the page suggests in formulas."""
        access_of(request).check("POST", f"/cubes/{cube}/query")
        columns = list_open_columns(manager, cube)
        model = models.find_if_opened(cube) if access_of(request).may_inspect(cube) else None
        conversions = model.describe_conversions() if model else []
        return json_page({"columns": columns, **({"conversions": conversions} if conversions else {})})

    @router.get(CUBES_PAGE + "/{cube}/warnings")
    async def list_warnings(cube: str, request: Request, manager: Autowired[Manager]) -> Response:
        """Return the doubts about the numbers of opened files, and the files that were read."""
        access = access_of(request)
        access.check("POST", f"/cubes/{cube}/query")
        manager.cube(cube)  # refuses a cube that does not exist for this user
        if not models.has_warnings:
            return json_page({"warnings": [], "files": []})
        await models.review()
        return json_page(await models.find_warnings().describe(manager, cube, models.find_if_opened(cube), access))

    @router.get(CUBES_PAGE + "/{cube}/application")
    async def show_model(cube: str) -> Response:
        """Return the model of opened files: its tables, its joins, those that were rejected, and its fields."""
        return json_page(models.find(cube).describe())

    @router.patch(CUBES_PAGE + "/{cube}/application")
    async def correct_model(cube: str, corrections: JsonBody[Corrections], manager: Autowired[Manager]) -> Response:
        """Correct the model of opened files, and return it."""
        model = models.find(cube)
        needs_warnings = corrections.changes_warnings or bool(model.accepted.entries)
        warnings = await models.find_warnings().find(manager, cube, model) if needs_warnings else []

        async def correct() -> None:
            await model.correct(corrections, manager, warnings)
            await models.review()

        await asyncio.shield(correct())  # the cube must not change without the application
        return json_page(model.describe())

    @router.post(CUBES_PAGE + "/{cube}/application")
    async def save(cube: str, wanted: JsonBody[ApplicationToSave], manager: Autowired[Manager]) -> Response:
        """Save the cube of opened files as an application in a folder, and return the file."""
        model = models.find(cube)
        from app_framework.inference.saved_application import folder_below

        folder = folder_below(context.environment.directory, wanted.folder)
        if model.accepted.entries:
            model.forget_gone_warnings(await models.find_warnings().find(manager, cube, model))
        remarks: list[str] = []
        file = await asyncio.to_thread(
            lambda: model.save(
                model.extend(wanted.define, manager),
                folder,
                overwrite=wanted.overwrite,
                views=views_file,
                warn=remarks.append,
            )
        )
        await model.store()  # the views of the application rely on today's names
        warning = {"warning": " ".join(remarks)} if remarks else {}
        return json_page({"file": str(file), "folder": str(file.parent), **warning})
