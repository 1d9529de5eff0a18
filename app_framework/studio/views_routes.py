"""The routes that read and change the views in `studio.views-file`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from fastapi import APIRouter
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from app_framework.olap import Manager
from app_framework.olap.http.section import VIEWS_PAGE
from app_framework.security import CubeRules
from app_framework.security.access_rules import VIEWS_DATABASE
from app_framework.studio.embed.dashboards import check_change
from app_framework.studio.properties import StudioProperties
from app_framework.studio.views_file import ViewChanges, ViewsFile
from app_framework.web.access import AccessCheck, access_of
from app_framework.web.autowired import Autowired
from app_framework.web.content.request_body import JsonBody
from app_framework.web.pages import json_page

_DOCUMENTS = f"/databases/{VIEWS_DATABASE}/docs/views"
"""The address of views in a database. Its access rules also hold for the file."""


def may_change_views(access: AccessCheck) -> bool:
    """Return whether a user may save, rename and delete shared views."""
    return access.may("PUT", _DOCUMENTS)


def add_file_routes(router: APIRouter, path: Path | None, on_change: Callable[[], Awaitable[None]]) -> None:
    """Add the routes that read and change the views in a file."""
    known = None if path is None else ViewsFile(path)

    def open_file(request: Request, method: str) -> ViewsFile:
        access_of(request).check(method, _DOCUMENTS)
        if known is None:
            raise HTTPException(404, "This node keeps no views in a file. Set studio.views-file.")
        return known

    @router.get(f"{VIEWS_PAGE}/file")
    async def list_views(request: Request, manager: Autowired[Manager]) -> Response:
        """Return the views in the file."""
        file = open_file(request, "GET")
        views = await asyncio.to_thread(file.read)
        file.warn_of_missing_cubes(views, manager.unrestricted().cubes)
        return json_page([{**view.model_dump(), "layout": view.address} for view in views])

    @router.post(f"{VIEWS_PAGE}/file")
    async def change_view(
        change: JsonBody[ViewChanges],
        request: Request,
        properties: Autowired[StudioProperties],
        rules: Autowired[CubeRules | None],
        manager: Autowired[Manager],
    ) -> Response:
        """Save or delete views in the file."""
        check = partial(check_change, properties, rules, manager.unrestricted())
        await asyncio.to_thread(open_file(request, "PUT").change, change, check)
        await on_change()
        return json_page({"name": change.name})
