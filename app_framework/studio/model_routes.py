"""The routes with which pages read the columns of a cube, and correct and save the model of opened files."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fastapi import APIRouter
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from app_framework.boot import ApplicationContext
from app_framework.olap import Manager
from app_framework.olap.http.section import CUBES_PAGE
from app_framework.studio.open_columns import list_open_columns
from app_framework.studio.saving import ApplicationToSave, Corrections
from app_framework.web.access import access_of
from app_framework.web.autowired import Autowired
from app_framework.web.content.request_body import JsonBody
from app_framework.web.pages import json_page

if TYPE_CHECKING:
    from app_framework.studio.opened_model import OpenedModel

INFERRED: Any = "app_framework.inference.application:InferredApplication"
"""Named, so that the first page does not wait until the modules of components that it lacks are imported."""


def add_model_routes(router: APIRouter, context: ApplicationContext, views_file: Path | None) -> None:
    """Add the routes."""
    models: dict[str, OpenedModel] = {}

    def find_model(cube: str) -> OpenedModel:
        if cube not in models:
            application = next((each for each in context.all(INFERRED) if each.cube.name == cube), None)
            if application is None:
                raise HTTPException(404, f"Cube {cube!r} is not that of opened files.")
            from app_framework.studio.opened_model import OpenedModel

            models[cube] = next(iter(context.all(OpenedModel)), None) or OpenedModel(application)
        return models[cube]

    @router.get(CUBES_PAGE + "/{cube}/columns")
    async def list_columns(cube: str, request: Request, manager: Autowired[Manager]) -> Response:
        """Return the columns that the page suggests in formulas."""
        access_of(request).check("POST", f"/cubes/{cube}/query")
        return json_page({"columns": list_open_columns(manager, cube)})

    @router.get(CUBES_PAGE + "/{cube}/application")
    async def show_fields(cube: str) -> Response:
        """Return the fields of opened files that can be corrected."""
        return json_page({"fields": find_model(cube).describe()})

    @router.patch(CUBES_PAGE + "/{cube}/application")
    async def correct_fields(cube: str, corrections: JsonBody[Corrections], manager: Autowired[Manager]) -> Response:
        """Correct fields of opened files, and return all of them."""
        model = find_model(cube)
        await asyncio.shield(model.correct(corrections, manager))  # the cube must not change without the application
        return json_page({"fields": model.describe()})

    @router.post(CUBES_PAGE + "/{cube}/application")
    async def save(cube: str, wanted: JsonBody[ApplicationToSave], manager: Autowired[Manager]) -> Response:
        """Save the cube of opened files as an application in a folder, and return the file."""
        model = find_model(cube)
        from app_framework.inference.saved_application import folder_below

        folder = folder_below(context.environment.directory, wanted.folder)
        file = await asyncio.to_thread(
            lambda: model.save(
                wanted.extend(model.application, manager), folder, overwrite=wanted.overwrite, views=views_file
            )
        )
        warning = {"warning": text} if (text := model.describe_unsaved()) else {}
        return json_page({"file": str(file), "folder": str(file.parent), **warning})
